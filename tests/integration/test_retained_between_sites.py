"""Retained values and their deletions are the same at both ends of a link (docs/mirroring.md)."""
import contextlib
import time

import pytest

from harness import readers
from harness.devices import Device
from harness.reloads import changed, reload
from harness.sites import WAIT, Sites, broker_at, publish, retained, wait_retained
from harness.waiting import holds_for, wait_until

DOOR, LAMP, MARK = (f"shops/shop-1/{name}" for name in ("door", "lamp", "mark"))
VALUES = {f"shops/shop-1/sensor/{number}": str(number) for number in range(20)}


@pytest.fixture
def sites(net):
    with contextlib.closing(Sites(net)) as made:
        yield made


def linked(sites, **keys):
    """Returns a datacenter and a gateway that mirror shops/shop-1/#."""
    dc = sites.datacenter()
    gateway = sites.gateway(dc, **keys)
    sites.wait_subscribed(dc, gateway)
    return dc, gateway


def wait_everywhere(nodes, values):
    for node in nodes:
        wait_retained(node, values)


def stays_everywhere(nodes, values):
    """Also gives a wrong value the time to arrive."""
    wait_everywhere(nodes, values)
    holds_for(lambda: all(retained(node, "shops/#") == values for node in nodes) and not time.sleep(0.2), 1,
              f"the retained values are {values}")


def test_a_new_route_copies_the_values_that_exist(sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, down=(), topics=["other/#"])
    publish(gateway, {**VALUES, "private/pin": "1234"})
    reload(gateway, changed(gateway.tables, {"route+": {"name": "sensors", "topics": ["shops/#"], "to": ["dc"]}}))
    wait_retained(dc, VALUES)
    assert retained(dc, "private/#") == {}


@pytest.mark.parametrize("has_relay", [False, True], ids=["direct", "behind a relay"])
def test_a_replaced_datacenter_gets_the_values_again(sites, has_relay):
    """Behind the relay, the gateway's own connection never breaks, and it has no subscription."""
    dc = sites.datacenter()
    path = [sites.relay(dc)] if has_relay else []
    gateway = sites.gateway(*path or [dc], down=())
    publish(gateway, VALUES)
    wait_retained(dc, VALUES)
    for node in gateway, *path:
        node.wait_idle(WAIT)
    wait_retained(sites.start(sites.wipe(dc)), VALUES)


@pytest.mark.parametrize("replaced", ["dc", "shop-1"])
def test_an_empty_replacement_erases_nothing_and_gets_the_values_of_both_ends(sites, replaced):
    dc, gateway = nodes = linked(sites)
    publish(gateway, {DOOR: "closed"})
    publish(dc, {LAMP: "ON"})
    wait_everywhere(nodes, {DOOR: "closed", LAMP: "ON"})
    gateway.wait_idle(WAIT)
    sites.start(sites.wipe(dc if replaced == "dc" else gateway))
    stays_everywhere(nodes, {DOOR: "closed", LAMP: "ON"})


def test_values_follow_the_direction_of_their_route_or_subscription(sites):
    dc, gateway = nodes = linked(sites, down=["all/#"])
    sites.cut(gateway)
    publish(dc, {LAMP: "ON", "all/prices": "new"}, qos=0)
    publish(gateway, {DOOR: "closed", "all/local": "mine"})
    dc.restart()
    sites.mend(gateway)
    wait_retained(gateway, {"all/prices": "new", "all/local": "mine"}, "all/#")
    wait_retained(dc, {DOOR: "closed", LAMP: "ON"})
    stays_everywhere(nodes[1:], {DOOR: "closed"})
    assert retained(dc, "all/#") == {"all/prices": "new"}


@pytest.mark.parametrize("text", ["OFF", ""], ids=["change", "deletion"])
def test_a_gateway_learns_what_it_has_missed_with_qos_0(sites, text):
    """QoS 0 waits only in memory, so after the restart only the comparison can tell. The gateway's old value must not win."""
    dc, gateway = nodes = linked(sites)
    publish(dc, {LAMP: "ON"})
    publish(gateway, {DOOR: "open"})
    wait_everywhere(nodes, {LAMP: "ON", DOOR: "open"})
    gateway.stop()
    publish(dc, {LAMP: text, DOOR: text}, qos=0)
    dc.restart()
    gateway.start()
    stays_everywhere(nodes, {LAMP: text, DOOR: text} if text else {})


def test_a_deletion_in_the_datacenter_outlasts_a_gateway_that_only_sends(sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, down=(), topics=[DOOR])
    publish(gateway, {DOOR: "open", MARK: "compared"})
    wait_retained(dc, {DOOR: "open"})
    publish(dc, {DOOR: ""})
    gateway.stop()
    dc.restart()
    gateway.tables["route"][0]["topics"].append(MARK)  # its value arrives only by a comparison
    gateway.write_config()
    gateway.start()
    stays_everywhere([dc], {MARK: "compared"})


def test_stranded_values_arrive_late_and_replace_neither_a_newer_value_nor_a_deletion(sites):
    dc = sites.datacenter()
    relays = [sites.relay(dc, name) for name in ("relay-1", "relay-2")]
    gateway = sites.gateway(*relays, down=())
    with contextlib.ExitStack() as stack:
        stack.callback((reader := Device(broker_at(dc.mqtt_port), "reader", ["shops/#"])).stop)
        stack.callback((writer := Device(broker_at(gateway.mqtt_port), "writer")).stop)
        reader.wait_idle()
        sites.cut(*relays)
        writer.publish(DOOR, [1], 1, retain=True).publish(LAMP, [1], 1, retain=True).wait_idle()
        gateway.wait_idle(WAIT)
        failed = wait_until(lambda: next((one for one in relays if one.waiting()), None), WAIT, "a relay has the values")
        failed.kill()
        sites.mend(*relays)
        writer.publish(DOOR, [2], 1, retain=True).publish(LAMP, [None], 1, retain=True)
        reader.wait(lambda: {(DOOR, 2), (LAMP, None)} <= set(reader.received))
        failed.start()
        reader.wait(lambda: {(DOOR, 1), (LAMP, 1)} <= set(reader.received))
        failed.wait_idle(WAIT)
        reader.wait(lambda: (reader.numbers(DOOR)[-1], reader.numbers(LAMP)[-1]) == (2, None))
    stays_everywhere([dc, gateway], {DOOR: "2"})


def test_a_subscriber_that_returns_after_a_start_gets_the_deletion_behind_a_stranded_value(sites):
    dc = sites.datacenter()
    relays = [sites.relay(dc, name) for name in ("relay-1", "relay-2")]
    gateway = sites.gateway(*relays, down=())
    with contextlib.ExitStack() as stack:
        stack.callback((writer := Device(broker_at(gateway.mqtt_port), "writer")).stop)
        stack.callback((reader := Device(broker_at(dc.mqtt_port), "reader", ["shops/#"], durable=False)).stop)
        reader.wait_idle()
        sites.cut(*relays)
        writer.publish(LAMP, [1], 1, retain=True).wait_idle()
        gateway.wait_idle(WAIT)
        failed = wait_until(lambda: next((one for one in relays if one.waiting()), None), WAIT, "a relay has the value")
        failed.kill()
        sites.mend(*relays)
        writer.publish(LAMP, [None], 1, retain=True)
        reader.wait(lambda: (LAMP, None) in reader.received)
    dc.restart()
    failed.start().wait_idle(WAIT)
    dc.wait_idle(WAIT)
    with contextlib.ExitStack() as stack:
        stack.callback((reader := Device(broker_at(dc.mqtt_port), "reader", ["shops/#"], durable=False)).stop)
        reader.wait(lambda: reader.numbers(LAMP) == [1, None])


@pytest.mark.parametrize("slow", [None, "shop-1", "dc"])
def test_the_later_write_wins_if_both_ends_write_during_an_outage(sites, slow):
    sites.clocks[slow] = "-5m"
    dc, gateway = nodes = linked(sites)
    up, down, deleted_up, deleted_down = list(VALUES)[:4]
    publish(gateway, before := dict.fromkeys([up, down, deleted_up, deleted_down], "before"))
    wait_everywhere(nodes, before)
    sites.cut(gateway)
    publish(dc, {up: "earlier", deleted_up: "earlier"})
    publish(gateway, {down: "earlier", deleted_down: "earlier"})
    time.sleep(4)  # values whose ages differ by less than 2 s count as simultaneous
    publish(gateway, {up: "later", deleted_up: ""})
    publish(dc, {down: "later", deleted_down: ""})
    sites.mend(gateway)
    stays_everywhere(nodes, {up: "later", down: "later"})


def test_a_replaced_gateway_with_a_slow_clock_replaces_the_values_of_its_predecessor(sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, down=())
    publish(gateway, {DOOR: "open", LAMP: "ON"})
    wait_retained(dc, {DOOR: "open", LAMP: "ON"})
    sites.cut(sites.wipe(gateway))
    sites.clocks[gateway.name] = "-5m"
    time.sleep(1)  # values whose ages differ by less count as simultaneous
    publish(sites.start(gateway), {DOOR: "closed"})  # before it has ever heard of another clock
    sites.mend(gateway)
    wait_retained(dc, {DOOR: "closed", LAMP: "ON"})
    publish(gateway, {LAMP: "OFF"})
    stays_everywhere([dc, gateway], {DOOR: "closed", LAMP: "OFF"})


def test_compared_values_are_redacted_and_are_no_events(sites):
    dc = sites.datacenter(to=[{"mqtt": "{topic}"}, "files"])
    gateway = sites.gateway(dc, topics=["other/#"], filter=[{"drop": "^debug"}, {"mask": "pin=(?P<secret>[0-9]+)"}])
    sites.wait_subscribed(dc, gateway)
    publish(gateway, own := {DOOR: "closed pin=1234", LAMP: "debug 1"})
    reload(gateway, changed(gateway.tables, {"route": {"topics": ["shops/#"]}}))
    wait_retained(dc, {DOOR: "closed pin=***"})
    publish(gateway, {MARK: "live"}, retain=False)
    wait_until(lambda: readers.lines_so_far(dc.events_dir, "shops"), WAIT, "the live message in a file")
    stays_everywhere([dc], {DOOR: "closed pin=***"})
    assert retained(gateway, "shops/#") == own, "the redacted value has come back"
    assert len(readers.lines(dc.events_dir, "shops")) == 1
    for node in gateway, dc:
        node.wait_idle(WAIT)
        assert {(row["in"], row["dropped"]) for row in node.status()["routes"] if row["route"] in ("shops", "all")} == {
            (1, 0)}  # once
        done = node.command("audit", "-c", str(node.config_path))  # once
        assert done.returncode == 0, done.stdout + done.stderr


def test_a_reconnect_with_equal_values_delivers_nothing_and_costs_few_bytes(sites, rng):
    dc, gateway = nodes = linked(sites)
    (cable,) = sites.cables[gateway.name]

    def reconnect():
        """Returns the bytes of a new connection that carries one message in each direction."""
        with contextlib.ExitStack() as stack:
            devices = [Device(broker_at(node.mqtt_port), "reader", ["shops/#"], durable=False) for node in nodes]
            for device in devices:
                stack.callback(device.stop)
                device.wait_idle().wait(lambda: len(device.received) == len(values))
            gateway.wait_idle(WAIT)
            sites.cut(gateway)
            before = cable.bytes
            sites.mend(gateway)
            for number, device in enumerate(devices):
                device.publish(MARK, [number], 2)
            for device in devices:
                device.wait(lambda: len(device.numbers(MARK)) >= 2)
            holds_for(lambda: all(len(device.received) == len(values) + 2 for device in devices), 2, "no value arrives again")
            return cable.bytes - before

    values = {}
    empty = reconnect()
    for node in nodes:
        publish(node, half := {f"shops/shop-1/{rng.randbytes(8).hex()}": str(rng.getrandbits(64)) for _ in range(1000)})
        values |= half
    wait_everywhere(nodes, values)
    assert reconnect() - empty < 4 * len(values), "even a list of short hashes is too much"
