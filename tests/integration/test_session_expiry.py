"""A session expires only while its broker runs, and offline sessions keep no client out."""
import pytest

from harness import wire
from harness.client import Client, Session
from harness.clocks import needs_faketime
from harness.consuming import reload
from harness.devices import connect
from harness.faketime import shifted_clock
from harness.offline_sessions import DAY, NO_EXPIRY, VERSION_5, check_kept, drops, expiry_of, subscriber
from harness.sessions import publish_all
from harness.waiting import wait_until


def alarm_codes(node):
    return [alarm["code"] for alarm in node.status()["alarms"]]


@needs_faketime
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_downtime_of_the_broker_does_not_count(net, end):
    node = net.node("broker", listener=True).start()
    kinds = {"old-away": {}, "old-here": {}, "new-away": VERSION_5, "new-here": VERSION_5}
    clients = {name: subscriber(node, name, **how) for name, how in kinds.items()}
    for name in ("old-away", "new-away"):
        clients[name].disconnect()
    publish_all(node, 20)
    for days in (40, 80):
        getattr(node, end)()
        node.launch(**shifted_clock(f"+{days}d")).wait_ready()
    assert expiry_of(node, "old-away") == NO_EXPIRY
    for name, how in kinds.items():
        check_kept(node, name, 20, **how)
    assert not drops(node)


@needs_faketime
def test_the_absence_before_a_restart_counts(net, clock):
    environment = {**clock.environment, "FAKETIME_DONT_FAKE_MONOTONIC": "0"}
    clock.set("+0")
    node = net.node("broker", listener=True, broker={"session_expiry": "30d"}).launch(**environment).wait_ready()
    subscriber(node).disconnect()
    publish_all(node, 20)
    clock.set("+20d")
    subscriber(node, "later").disconnect()
    node.stop()
    clock.set("+100d")
    node.launch(**environment).wait_ready()
    assert node.status()["mqtt"]["sessions"] == 2  # once
    clock.set("+111d")
    wait_until(lambda: drops(node) == [("session_expired_by_setting", "session pump", 20)], 30, lambda: str(drops(node)))
    assert Session(node.mqtt_port, "later").connack.present


@needs_faketime
@pytest.mark.parametrize("topic", ["t/#", "$share/pumps/t/#"])
def test_a_session_of_version_3_keeps_its_messages_until_an_operator_sets_an_expiry(net, clock, topic):
    clock.set("+0")
    node = net.node("broker", listener=True)
    node.launch(**{**clock.environment, "FAKETIME_DONT_FAKE_MONOTONIC": "0"}).wait_ready()
    client = Session(node.mqtt_port, "pump")
    client.subscribe(topic, 1)
    client.disconnect()
    subscriber(node, "forgotten").disconnect()
    subscriber(node, "witness", **VERSION_5).disconnect()
    publish_all(node, 20)
    clock.set("+400d")
    wait_until(lambda: drops(node), 30)
    check_kept(node, "pump", 20)
    node.tables.setdefault("broker", {})["session_expiry"] = "365d"
    reload(node)
    expected = {("session_expired", "session witness", 20), ("session_expired_by_setting", "session forgotten", 20)}
    wait_until(lambda: set(drops(node)) == expected, 30, lambda: str(drops(node)))


@pytest.mark.parametrize("change", [reload, lambda node: node.restart()], ids=["reload", "restart"])
def test_a_new_setting_applies_to_offline_sessions_of_version_3(net, change):
    node = net.node("broker", listener=True, broker={"session_expiry": "1h"}).start()
    subscriber(node, "old").disconnect()
    subscriber(node, "new", **VERSION_5).disconnect()
    node.tables["broker"]["session_expiry"] = "90d"
    node.write_config()
    change(node)
    wait_until(lambda: expiry_of(node, "old") == 90 * DAY, 10)
    assert expiry_of(node, "new") == 3600  # once


@needs_faketime
def test_the_downtime_of_a_cluster_does_not_count_at_a_failover(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True, peer_timeout=None).start()
    subscriber(a, **VERSION_5).disconnect()
    publish_all(a, 20)
    for node in cluster:
        node.kill(mid_flight=True)
    for node in (b, c):
        node.launch(**shifted_clock("+3h"))
    for node in (b, c):
        node.wait_ready(60)
    client = connect(b, "pump")
    assert client.connack.present
    for number in range(1, 21):
        client.message("t/1", str(number))


def test_the_longest_absent_session_makes_room_with_an_alarm(net):
    node = net.node("broker", listener=True, broker={"sessions_max": 4}).start()
    for name in ("first", "second", "third"):
        subscriber(node, name).disconnect()
    publish_all(node, 20)
    node.kill(mid_flight=True)
    newcomers = [subscriber(node.start(), "new-0"), subscriber(node, "new-1")]
    wait_until(lambda: drops(node) == [("session_evicted", "session first", 20)], 20, lambda: str(drops(node)))
    wait_until(lambda: "mqtt_session_evicted" in alarm_codes(node), 20)
    for name in ("second", "third"):
        check_kept(node, name, 20)
    for client in newcomers:
        client.nothing()


def test_without_a_chosen_limit_a_new_client_costs_no_message(net):
    """The share of one user stands for the limits that follow from the default of sessions_max."""
    node = net.node("broker", listener=True, broker={"sessions_per_user_max": 4}).start()
    names = ("first", "second", "third")
    for name in names:
        subscriber(node, name).disconnect()
    publish_all(node, 20)
    node.kill(mid_flight=True)
    resident = subscriber(node.start(), "resident")
    assert Client(node.mqtt_port, 5).send(wire.connect(5, "new")).expect("connack").reason == 0x97  # quota exceeded
    wait_until(lambda: alarm_codes(node) == ["mqtt_connect_refused"], 20, node.status)
    for name in names:
        check_kept(node, name, 20)
    assert not drops(node)
    resident.nothing()


@pytest.mark.parametrize("keys, seconds", [({}, 2**32 - 1), ({"session_expiry": "7d"}, 7 * DAY)])
def test_a_bridge_asks_for_an_expiry_only_if_it_is_set(net, keys, seconds):
    broker = net.node("broker", listener=True).start()
    upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{broker.mqtt_port}"], "client_id": "bridge", **keys}
    net.node("gw", listener=True, upstreams={"hq": upstream}, routes=[{"name": "up", "topics": ["s/#"], "to": ["hq"]}]).start()
    wait_until(lambda: broker.status()["mqtt"]["clients"] == 1, 30)
    assert expiry_of(broker, "bridge") == seconds  # once
