"""The audit lists each drop of a broker, and one that nobody chose has a lasting alarm (docs/guarantees.md)."""
import contextlib

import pytest

from harness.appending import audited
from harness.client import Session
from harness.sessions import drain, publish_all
from harness.shops import DOOR, SHOPS, Shops, expect, wait_subscribed
from harness.waiting import eventually, wait_until

ACCOUNTED = "every event is accounted for"


def alarms(node):
    return [(alarm["code"], alarm["severity"], alarm["about"]) for alarm in node.status()["alarms"]]


def drops(node):
    return [(row["reason"], row["chosen_by"], row["about"], row["amount"]) for row in node.status()["drops"]]


def wait_balance(node, holder, **terms):
    def found():
        return [{name: value for name, value in row.items() if value} for row in node.status()["balances"]]
    wait_until(lambda: {"holder": holder, **terms} in found(), 30, lambda: str(found()))


def offline_session(node, topics="t/#", **how):
    """Leaves 37 acknowledged messages for the client "pump"."""
    client = Session(node.mqtt_port, "pump", **how)
    client.subscribe(topics, 1)
    publish_all(node, 37)
    client.drop()


def check_lasting(node, code, severity, about):
    wait_until(lambda: (code, severity, about) in alarms(node), 30, lambda: str(alarms(node)))
    lines = [line for line in node.log().splitlines() if "alarm_raised" in line and code in line]
    assert len(lines) == 1 and about in lines[0], lines
    node.restart()
    assert (code, severity, about) in alarms(node)
    assert f"ALARM {code} {about}: " in (text := audited(node)) and ACCOUNTED not in text
    assert node.command("alarms", "resolve", code, "-c", str(node.config_path)).returncode == 0
    assert ACCOUNTED in audited(node)


def evict_offline_session(node, *topics):
    offline_session(node, *topics)
    wait_until(lambda: node.status()["mqtt"]["clients"] == 0)
    return [Session(node.mqtt_port, f"new-{n}") for n in range(2)]


def test_an_eviction_is_a_lasting_alarm(net):
    node = net.node("broker", listener=True, broker={"sessions_max": 2}).start()
    newcomers = evict_offline_session(node)
    wait_balance(node, "sessions", **{"in": 37}, dropped=37)

    @eventually
    def _():
        assert node.status()["mqtt"]["dropped_session_ended"] == 37
    assert "37 messages dropped with an offline session that made room" in audited(node)  # once
    for client in newcomers:
        client.disconnect()
    check_lasting(node, "mqtt_session_evicted", "error", "session pump")


@pytest.mark.parametrize("reason", ["group_evicted", "peer_group_evicted"])
def test_the_eviction_of_the_last_member_of_a_group_is_an_alarm(net, make_cluster, reason):
    limit = {"sessions_max": 2}
    (node,) = make_cluster("a", broker=limit) if reason.startswith("peer") else [net.node("broker", listener=True, broker=limit)]
    newcomers = evict_offline_session(node.start(60), "$share/pumps/t/#")
    wait_until(lambda: sum(row[3] for row in drops(node)) == 37, 30, lambda: str(drops(node)))
    assert {row[:2] for row in drops(node)} == {(reason, "nobody")}  # once
    wait_until(lambda: ("mqtt_session_evicted", "error") in [row[:2] for row in alarms(node)], 30, lambda: str(alarms(node)))
    for client in newcomers:
        client.disconnect()


@pytest.mark.parametrize("reason, chooser, settings, how", [
    ("session_expired", "client", {}, {"v": 5, "props": {"session_expiry": 1}}),
    ("session_expired_by_setting", "operator", {"session_expiry": "1s"}, {})])
def test_a_chosen_expiry_is_listed_without_an_alarm(net, reason, chooser, settings, how):
    node = net.node("broker", listener=True, broker=settings).start()
    offline_session(node, **how)
    wait_balance(node, "sessions", **{"in": 37}, dropped=37)

    @eventually
    def _():
        assert drops(node) == [(reason, chooser, "session pump", 37)]
    assert not alarms(node)  # once
    assert "session pump: 37 messages dropped with a session that expired" in (text := audited(node))  # once
    assert ACCOUNTED in text


def test_a_crash_with_a_connected_session_causes_no_difference(net):
    node = net.node("broker", listener=True).start()
    client = Session(node.mqtt_port, "pump")
    client.subscribe("t/#", 1)
    publish_all(node, 100)
    node.kill(mid_flight=True)
    wait_balance(node.start(), "sessions", opening=100, held=100)
    assert drain(client := Session(node.mqtt_port, "pump"), 100) == list(range(1, 101))
    wait_balance(node, "sessions", opening=100, out=100)
    assert not drops(node) and ACCOUNTED in audited(node)  # once


def test_a_message_that_is_not_retained_raises_an_alarm(net):
    node = net.node("broker", listener=True, broker={"retained_max": 2}).start()
    client = Session(node.mqtt_port, "door", clean=True)
    for topic in ("a", "b", "a", "c"):
        client.publish(topic, b"open", 1, retain=True)
    wait_balance(node, "retained", **{"in": 4}, out=1, dropped=1, held=2)

    @eventually
    def _():
        assert node.status()["mqtt"]["dropped_retained_full"] == 1
    check_lasting(node, "mqtt_retained_full", "error", "topic c")
    wait_balance(node, "retained", opening=2, held=2)


def test_a_command_without_a_valid_topic_at_the_gateway_raises_an_alarm(net):
    with contextlib.closing(Shops(net)) as shops:
        dc = shops.datacenter(SHOPS)
        gateway = shops.gateway(dc, subscribe=[{"filter": "shops/{node}/#", "strip": "shops/{node}/"}])
        wait_subscribed(gateway)
        application, device = shops.client(dc), shops.client(gateway, "door/#")
        application.publish("shops/shop-1/$SYS/uptime", b"only the broker publishes there", 1)
        application.publish(DOOR, b"open", 1)
        expect(device, b"open")
        wait_balance(dc, "commands", **{"in": 2}, out=2)
        wait_balance(gateway, "commands", **{"in": 2}, out=1, dropped=1)

        @eventually
        def _():
            assert gateway.status()["upstreams"][0]["commands_dropped"] == 1
        check_lasting(gateway, "commands_dropped", "error", "upstream dc")


def test_messages_for_a_clean_session_on_a_dead_node_raise_an_alarm(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    client = Session(b.mqtt_port, "screen", clean=True)
    client.subscribe("t/#", 1)
    cluster.wait_agreed(routes=1)
    b.kill()
    a.wait_peer(b, "down")
    publish_all(a, 37)
    wait_until(lambda: ("cluster_messages_dropped", "error", "node b") in alarms(a), 30, lambda: str(alarms(a)))
    wait_until(lambda: a.dropped_for(b) == 37)

    @eventually
    def _():
        assert drops(a) == [("peer_unreachable", "nobody", "node b", 37)]
    assert "ALARM cluster_messages_dropped node b: 37 messages" in audited(a)  # once
