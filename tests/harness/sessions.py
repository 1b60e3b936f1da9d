"""Numbered messages to and from a durable session."""
from harness import wire
from harness.client import Session


def publish_all(node, count, qos=1, topic="t/1", name="p"):
    """Publishes 1..count; returns once all are acknowledged."""
    p = Session(node.mqtt_port, name, clean=True)
    window = 50
    for n in range(1, count + 1):
        p.send_publish(topic, str(n), qos, n)
        if n > window:
            p.expect("puback", id=n - window)
    for n in range(max(1, count - window + 1), count + 1):
        p.expect("puback", id=n)
    p.disconnect()


def drain(client, count):
    got = []
    while len(got) < count:
        message = client.expect("publish")
        got.append(int(message.payload))
        if message.qos == 1:
            client.ack(wire.PUBACK, message.id)
    return got
