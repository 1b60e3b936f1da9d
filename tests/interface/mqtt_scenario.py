"""Topics below $SYS, limits of filters, and the verbs and routes for clients and messages."""
import concurrent.futures
import contextlib
import json

from harness import wire
from harness.client import Session
from harness.waiting import patience, wait_until

LISTS = ["clients", "clients?limit=1", "clients/meter", "clients/meter/subscriptions", "clients/meter/inflight_messages",
         "clients/away/mqueue_messages", "clients/none", "subscriptions", "topics", "topics/plant%2F%23",
         "mqtt/retainer/messages", "mqtt/retainer/message/plant%2F1"]


def next_message(client):
    """Returns topic and payload of a message with QoS 0."""
    client.socket.settimeout(patience(60))
    message = client.message()
    return message.topic, message.payload.decode()


def add_sys_topics(probe, node):
    """Reads until the uptime has come three times, so that a whole round of topics lies between two of them."""
    client, rounds = Session(node.mqtt_port, "sys", clean=True), 0
    client.subscribe("$SYS/#", 0)
    while rounds < 3:
        topic, payload = next_message(client)
        rounds += topic == "$SYS/broker/uptime"
        if "/alarms/" not in topic:
            probe.listing.add(f"topic {topic}", "number" if payload.replace(".", "", 1).isdigit() else "text")
    client.disconnect()


def add_alarm_topics(probe, edge, far):
    """Stops and starts the receiver."""
    def add_next(change):
        topic, payload = next_message(client)
        if found := topic.endswith(change) and "upstream_unreachable" in payload:
            probe.listing.add_document(f"topic {topic}", json.loads(payload))
        return found
    client = Session(edge.mqtt_port, "alarms", clean=True)
    client.subscribe("$SYS/brokers/+/alarms/+", 0)
    for action, change in ((far.stop, "/activate"), (far.start, "/deactivate")):
        action()
        wait_until(lambda change=change: add_next(change), 60, change)
    client.disconnect()
    probe.verb(edge.config_path, "alarms list", "--history", case="history")
    probe.request(edge, "GET", "alarms?history=true")
    probe.request(edge, "DELETE", "alarms")


def add_filter_limits(probe, node):
    client = Session(node.mqtt_port, "deep", clean=True)
    for levels in (16, 17, 128):
        for level in ("a", "+"):
            client.send(wire.subscribe(4, "/".join([level] * levels)))
            code = client.expect("suback").reasons[0]
            probe.listing.add(f"subscribe to a filter of {levels} levels '{level}'", "granted" if code == 0 else "refused")
    client.disconnect()


@contextlib.contextmanager
def sessions(node):
    """Makes a connected session with a message in flight, an offline session with a queue, and a retained message."""
    away, meter = Session(node.mqtt_port, "away"), Session(node.mqtt_port, "meter")
    for client in (away, meter):
        client.subscribe("plant/#", 1)
    away.disconnect()
    meter.send_publish("plant/1", "on", qos=1, pid=1, retain=True)
    meter.expect("puback")
    meter.message(answer=False)
    yield
    meter.drop()


def add_streams(probe, node):
    """The verbs `tap` and `trace` print only the events of their run time, so a client publishes until they end."""
    def while_publishing(*arguments, **options):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            result = pool.submit(probe.verb, node.config_path, *arguments, **options)

            def publish():
                client.send_publish("waits/3", "tapped", qos=1, pid=1)
                client.expect("puback")
                return result.done()
            wait_until(publish, 90, f"the end of {arguments}", step=0.1)
            result.result()
    client = Session(node.mqtt_port, "traced", clean=True)
    while_publishing("tap", "waits", "--count", 1)
    while_publishing("trace", "traced", "--for", "1s",
                     until=lambda done: '"publish"' in done.stdout and '"puback"' in done.stdout)
    client.disconnect()


def add(probe, node):
    config = node.config_path
    add_sys_topics(probe, node)
    add_filter_limits(probe, node)
    add_streams(probe, node)
    with sessions(node):
        for path in LISTS:
            probe.request(node, "GET", path)
        probe.request(node, "POST", "publish", {"topic": "plant/2", "payload": "on"})
        probe.request(node, "POST", "publish", {"topic": "other", "payload": "on"}, case="no subscriber")
        probe.request(node, "POST", "publish/bulk", [{"topic": "plant/2", "payload": "on"}])
        for verb, *arguments in (["clients list"], ["clients show", "meter"], ["subscriptions list"], ["topics list"],
                                 ["retained list"], ["retained show", "plant/1"], ["subscribe", "plant/1", "--count", 1],
                                 ["publish", "plant/2", "on"], ["retained remove", "plant/1"], ["clients kick", "meter"],
                                 ["clients remove", "away"]):
            probe.verb(config, verb, *arguments)
        for verb in ("clients show", "clients kick", "clients remove", "retained show"):
            probe.verb(config, verb, "none", case="unknown")
        probe.verb(config, "publish", "a/+", "on", case="invalid")
