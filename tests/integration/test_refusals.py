"""The limits of the broker as its clients see them: a refusal makes no duplicates, and clients accept what CONNACK announces."""
import contextlib

import pytest

from harness import mqtt, readers, wire
from harness.client import Session
from harness.sessions import drain
from harness.waiting import wait_until

ACKS = {1: "puback", 2: "pubrec"}


def acknowledged_until_closed(client, qos=1):
    """Returns the packet ids. A reset instead of an orderly close fails the test."""
    ids = []
    while more := client.socket.recv(65536):
        client.buffer += more
        while packet := wire.take(4, client.buffer):
            assert packet.type == ACKS[qos], packet
            ids.append(packet.id)
    return ids


def refusal_alarms(node):
    return [alarm["about"] for alarm in node.status()["alarms"] if alarm["code"] == "mqtt_publish_refused"]


@pytest.mark.parametrize("qos", [1, 2])
def test_a_full_spool_acknowledges_exactly_the_stored_messages(net, qos):
    far = net.receiver("far")
    route = {"name": "mqtt", "topics": ["t/#"], "to": ["far"], "spool": {"size_max": "1MiB"}}
    edge = net.relay("edge", [far], listener=True, routes=[route, {"name": "all", "to": ["far"]}]).start()
    client = Session(edge.mqtt_port, "meter")
    client.send(*(wire.publish(4, "t/a", f"{n} " + "x" * 4000, qos, n) for n in range(1, 1001)))
    ids = acknowledged_until_closed(client, qos)
    assert 0 < len(ids) < 1000 and ids == list(range(1, len(ids) + 1))
    far.start()
    wait_until(lambda: edge.route("mqtt")["queued"] == 0 and far.total("delivered") >= len(ids), 60, edge.status)
    assert [int(line.split()[0]) for line in readers.lines(far.events_dir, "mqtt")] == ids
    wait_until(lambda: refusal_alarms(edge) == ["routes"], 20)
    edge.restart()
    assert refusal_alarms(edge) == ["routes"]
    assert edge.command("alarms", "resolve", "mqtt_publish_refused", "-c", str(edge.config_path)).returncode == 0
    assert not refusal_alarms(edge)


@pytest.mark.parametrize("qos", [1, 2])
def test_without_a_chosen_limit_each_acknowledged_retained_message_is_kept(net, qos):
    """The share of one user stands for the limits that follow from the default of retained_max."""
    node = net.node("one", listener=True, broker={"retained_per_user_max": 3}).start()
    client = Session(node.mqtt_port, "door")
    client.send(*(wire.publish(4, f"s/{n}", "open", qos, n, True) for n in range(1, 6)))
    assert acknowledged_until_closed(client, qos) == [1, 2, 3]
    wait_until(lambda: refusal_alarms(node) == ["retained"], 20)
    assert node.status()["mqtt"]["retained"] == 3 and not node.status()["drops"]  # once


def test_a_client_beyond_the_receive_maximum_is_slowed_down_and_loses_nothing(net):
    node = net.node("one", listener=True).start()
    away = Session(node.mqtt_port, "away")
    away.subscribe("t", 1)
    away.disconnect()
    client = Session(node.mqtt_port, "meter", clean=True, v=5)
    most = client.connack.props.get("receive_maximum")
    client.socket.sendall(b"".join(wire.publish(5, "t", str(n), 1, n) for n in range(1, 2 * most)))
    for n in range(1, 2 * most):
        client.expect("puback", id=n, reason=0)
    client.nothing()
    assert drain(Session(node.mqtt_port, "away"), 2 * most - 1) == list(range(1, 2 * most))


@pytest.mark.parametrize("topic, size", [("$delayed/5/t", 1), ("t/a", 2000), ("t/denied", 1)],
                         ids=["no_room", "too_large", "denied"])
def test_each_refusal_follows_the_acknowledgements_of_earlier_messages(net, topic, size):
    rules = {"authz": {"deny_action": "disconnect"}, "acl": [{"permission": "deny", "action": "publish", "topics": ["t/denied"]}]}
    node = net.node("broker", listener=True, broker={"delayed_max": 0, "packet_max": "1KiB", **rules}).start()
    archive = Session(node.mqtt_port, "archive")
    archive.subscribe("t/#", 1)
    archive.disconnect()
    client = Session(node.mqtt_port, "meter")
    client.send(*(wire.publish(4, topic, "0" * size, 1, n) if n == 21 else wire.publish(4, "t/a", str(n), 1, n)
                  for n in range(1, 41)))
    assert acknowledged_until_closed(client) == list(range(1, 21))
    Session(node.mqtt_port, "meter").publish("t/a", "99", 1)
    assert drain(Session(node.mqtt_port, "archive"), 21) == [*range(1, 21), 99]
    if topic.startswith("$"):
        wait_until(lambda: refusal_alarms(node) == ["delayed"], 20)


def test_paho_accepts_the_greatest_limits(net):
    limits = {"packet_max": "256MiB", "topic_alias_max": 65535, "awaiting_rel_max": 65535, "inflight_max": 65535,
              "keep_alive_max": "65535s", "client_id_max": 65535, "response_information": "answers/%c"}
    node = net.node("broker", listener=True, broker=limits).start()
    raw = Session(node.mqtt_port, "x" * 65535, v=5, props={"request_response_information": 1})
    assert raw.connack.props.get("maximum_packet_size") == 268_435_455 and not raw.connack.props.get("response_information")
    with contextlib.closing(mqtt.Client(node.mqtt_port, "paho", version=5)) as client:
        client.subscribe("t", 1)
        client.publish("t", b"hello", 1)
        wait_until(lambda: client.payloads() == [b"hello"], 20)
