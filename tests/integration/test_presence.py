"""The datacenter publishes the wills of a shop that it has lost, and ends with the true presence (docs/mirroring.md).
All timers are the defaults, so one outage serves all cases."""
import contextlib
import time

import pytest

from harness import devices, wire
from harness.devices import Device
from harness.reloads import changed, reload
from harness.sites import PEERS, WAIT, Sites, broker_at, publish, retained, wait_retained
from harness.waiting import wait_until

OFFLINE, ONLINE = 0, 1
STATE = "$SYS/broker/connection/shop-2/state"


@pytest.fixture
def cleanup(net):
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def sites(net, cleanup):
    return cleanup.enter_context(contextlib.closing(Sites(net)))


@pytest.fixture
def device(cleanup):
    def connect(node, name, topic=None, filters=(), payload=OFFLINE, **will):
        made = Device(broker_at(node.mqtt_port), name, filters, durable=bool(filters),
                      will=topic and {"topic": topic, "payload": str(payload), "qos": 1, **will})
        cleanup.callback(made.stop)
        return made.wait_idle()
    return connect


def wait_wills(node, count):
    def known():
        return node.status()["mqtt"]["remote_wills"]
    wait_until(lambda: known() == count, WAIT, lambda: f"{count} wills of other sites: {known()}")


def test_a_lost_shop_has_its_wills_published_and_its_presence_restored(sites, device):
    dc = sites.datacenter(to=({"mqtt": "{topic}"}, "files"))
    relay = sites.relay(dc)
    lost = sites.gateway(dc, topics=["shops/#", "all/#"], filter=[{"mask": "4711", "replace": "9"}])
    behind = sites.gateway(relay, name="shop-2")
    other = sites.gateway(dc, name="shop-3")
    sites.wait_subscribed(dc, lost, behind, other)
    application, bystander = device(dc, "application", filters=["shops/#", "all/#"]), device(other, "till", filters=["all/#"])

    lamps = {node.name: device(node, "lamp", f"shops/{node.name}/lamp", retain=True) for node in (lost, behind, other)}
    for name, lamp in lamps.items():
        lamp.publish(f"shops/{name}/lamp", [ONLINE], 1, retain=True).wait_idle()
    presses = [device(node, "press", f"shops/{node.name}/press") for node in (lost, behind)]
    device(lost, "masked", "shops/shop-1/masked/4711", payload=4711)
    device(lost, "shared", "all/status")
    device(lost, "patient", "shops/shop-1/patient", props={"will_delay": 3600})
    unrouted = device(lost, "unrouted", "local/status")
    rover = device(lost, "rover", "shops/rover", retain=True)
    wait_wills(dc, 9)
    leaving = devices.connect(broker_at(lost.mqtt_port), "leaving", will={"topic": "shops/shop-1/leaving", "payload": "0"})
    wait_wills(dc, 10)
    leaving.send(wire.disconnect(5)).drop()
    wait_wills(dc, 9)

    wait_until(lambda: retained(dc, STATE).get(STATE) == "1", WAIT, "the relay has reported its gateway", step=0.2)
    sites.cut(lost, behind)
    cut_at = time.monotonic()
    dc.stop()  # it knows the wills from its disk
    sites.start(dc)
    publish(lost, {"shops/shop-1/reading": "7"}, retain=False)
    rover.stop()
    wait_until(lambda: retained(lost, "shops/rover"), WAIT, "the will of the device that moves")
    publish(dc, {"shops/rover": str(ONLINE)})
    device(behind, "new", "shops/shop-2/new")
    wills = {("shops/shop-1/lamp", OFFLINE), ("shops/shop-1/press", OFFLINE),
             ("shops/shop-1/masked/9", 9), ("all/status", OFFLINE)}
    application.wait(lambda: wills & set(application.received))
    assert time.monotonic() - cut_at >= 60
    application.wait(lambda: ("shops/shop-2/press", OFFLINE) in application.received)
    wills |= {("shops/shop-2/lamp", OFFLINE), ("shops/shop-2/press", OFFLINE)}
    application.wait(lambda: wills <= set(application.received))
    assert sorted(one for one in application.received if one[1] != ONLINE) == sorted(wills)
    assert retained(dc, "shops/#") == {"shops/shop-1/lamp": "0", "shops/shop-2/lamp": "0", "shops/shop-3/lamp": "1",
                                       "shops/rover": "1"}
    assert bystander.received == []
    assert dc.route("all", "files")["in"] == 3  # once
    assert [alarm for alarm in dc.status()["alarms"] if "command" in alarm["code"]] == []  # once

    sites.mend(lost, behind)
    wait_retained(dc, {"shops/rover": "1", **{f"shops/{name}/lamp": "1" for name in lamps}})
    for press in presses:
        press.wait(lambda press=press: len(press.connections) == 2)
    application.wait(lambda: ("shops/shop-1/reading", 7) in application.received)
    application.wait(lambda: all(application.numbers(f"shops/{name}/lamp")[-1] == ONLINE for name in lamps))
    wait_wills(dc, 9)
    assert application.numbers("shops/shop-2/new") == []
    assert [len(one.connections) for one in (*lamps.values(), unrouted, *presses)] == [1, 1, 1, 1, 2, 2]
    assert retained(lost, "shops/shop-1/#") == {"shops/shop-1/lamp": "1"}


def test_the_datacenter_knows_just_the_wills_that_are_routed_and_granted(sites, device):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, topics=["other/#"])
    clients = [device(gateway, topic, topic) for topic in ("shops/shop-1/lamp", "all/lamp", "spBv1.0/STATE/scada")]
    reload(dc, changed(dc.tables, {"receiver": {"peer": [{**PEERS[0], "topics": ["shops/{node}/#", "spBv1.0/#"]}]}}))
    reload(gateway, {**gateway.tables, "route": [{**gateway.tables["route"][0], "topics": ["#"]}]})
    wait_wills(dc, 1)
    sites.start(sites.wipe(dc))
    wait_wills(dc, 1)
    gateway.kill()
    for client in clients:
        client.stop()
    sites.start(gateway)
    wait_wills(dc, 0)


def test_the_backlog_of_a_former_relay_brings_no_ended_will_back(sites, device):
    dc = sites.datacenter()
    relays = [sites.relay(dc, name) for name in ("relay-1", "relay-2")]
    gateway = sites.gateway(*relays)
    application = device(dc, "application", filters=["shops/#"])
    sites.cables[gateway.name][1].cut()
    device(gateway, "lamp", "shops/shop-1/lamp")
    wait_wills(dc, 1)

    sites.cut(relays[0])
    leaving = devices.connect(broker_at(gateway.mqtt_port), "leaving", will={"topic": "shops/shop-1/leaving", "payload": "0"})
    publish(gateway, {"shops/shop-1/backlog": "1"}, retain=False)
    gateway.wait_idle()
    sites.cut(gateway)
    sites.cables[gateway.name][1].open()
    leaving.send(wire.disconnect(5)).drop()
    device(gateway, "press", "shops/shop-1/press")
    device(gateway, "till", "shops/shop-1/till")
    wait_wills(dc, 3)

    sites.mend(relays[0])
    application.wait(lambda: ("shops/shop-1/backlog", 1) in application.received)
    wait_wills(dc, 3)
