"""A difference between two sites ends while their link stays open (docs/mirroring.md)."""
import contextlib
import time

import pytest

from harness.devices import Device
from harness.reloads import reload
from harness.sites import WAIT, Sites, broker_at, publish, retained, wait_retained
from harness.waiting import wait_until

LAMP, MARK = "shops/shop-1/lamp", "shops/shop-1/mark"


@pytest.fixture
def sites(net):
    with contextlib.closing(Sites(net)) as made:
        yield made


def prices(rng, count):
    return {f"shops/shop-1/price/{number}": str(rng.getrandbits(rng.randrange(1, 400))) for number in range(count)}


@pytest.mark.parametrize("direction", ["down", "up"])
def test_a_price_list_with_qos_0_arrives_whole_and_so_do_its_deletions(sites, rng, direction):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, topics=["shops/{node}/#"])
    sites.wait_subscribed(dc, gateway)
    writer, reader = (dc, gateway) if direction == "down" else (gateway, dc)
    publish(writer, values := prices(rng, rng.randrange(5000, 8000)), qos=0)
    wait_retained(reader, values)
    kept = rng.sample(sorted(values), 10)
    publish(writer, dict.fromkeys(values.keys() - kept, ""), qos=0)
    wait_retained(reader, {topic: values[topic] for topic in kept})


@pytest.mark.parametrize("has_relay", [False, True], ids=["direct", "behind a relay"])
@pytest.mark.parametrize("replaced", ["dc", "shop-1"])
def test_a_replacement_with_a_slow_clock_wins_where_values_go_only_one_way(sites, rng, replaced, has_relay):
    """The writer never sees the values of its predecessor. There are more of them than one report holds."""
    dc = sites.datacenter()
    first = sites.relay(dc) if has_relay else dc
    gateway = sites.gateway(first, **({"topics": ["other/#"]} if replaced == "dc" else {"down": ["all/#"]}))
    sites.wait_subscribed(dc, gateway)
    writer, reader = (dc, gateway) if replaced == "dc" else (gateway, dc)
    publish(writer, before := prices(rng, 600))
    wait_retained(reader, before)
    sites.wipe(writer)
    sites.clocks[writer.name] = "-5m"
    time.sleep(1)  # values whose ages differ by less count as simultaneous
    publish(sites.start(writer), after := {topic: "new" if number % 5 else "" for number, topic in enumerate(before)})
    values = {topic: text for topic, text in after.items() if text}
    wait_retained(reader, values)
    assert retained(writer, "shops/#") == values


def test_a_command_with_qos_0_does_not_run_late_but_a_retained_one_arrives(sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc)
    sites.wait_subscribed(dc, gateway)
    with contextlib.ExitStack() as stack:
        stack.callback((device := Device(broker_at(gateway.mqtt_port), "device", ["shops/#"])).stop)
        device.wait_idle()
        sites.cut(gateway)
        publish(dc, {LAMP: "1"}, qos=0, retain=False)
        publish(dc, {MARK: "2"}, qos=0)
        time.sleep(11)  # the life of a command with QoS 0
        sites.mend(gateway)
        device.wait(lambda: (MARK, 2) in device.received)
        assert device.received == [(MARK, 2)]
    assert [alarm for node in (dc, gateway) for alarm in node.status()["alarms"] if "command" in alarm["code"]] == []


@pytest.mark.parametrize("text", ["forged", ""], ids=["value", "deletion"])
def test_a_shop_does_not_replace_the_retained_command_of_another_one(sites, text):
    door = "shops/shop-2/door/set"
    dc = sites.datacenter()
    gateway = sites.gateway(dc, topics=["shops/#"])
    publish(dc, {door: "open", LAMP: "on"})
    wait_retained(gateway, {LAMP: "on"})
    publish(gateway, {door: text, LAMP: "off"})
    wait_retained(dc, {door: "open", LAMP: "off"})
    wait_retained(sites.gateway(dc, name="shop-2"), {door: "open"})
    assert f"command_denied sender=shop-1 topic={door}" in dc.log()


def test_a_deletion_outlasts_the_many_deletions_of_another_shop_and_a_restart(sites):
    dc = sites.datacenter()
    gateway, busy = sites.gateway(dc), sites.gateway(dc, name="shop-2")
    publish(dc, {LAMP: "on", MARK: "1"})
    wait_retained(gateway, {LAMP: "on", MARK: "1"})
    gateway.stop()
    publish(dc, {LAMP: ""}, qos=0)
    publish(busy, existing := {f"stock/{number}": "1" for number in range(50)})
    orders = [f"shops/shop-2/order/{number}" for number in range(40_000)]
    for text in ("open", ""):
        publish(busy, dict.fromkeys(orders, text))
    wait_until(lambda: dc.status()["mqtt"]["retained_deletions_evicted"] > 0 and busy.route("shops")["queued"] == 0, WAIT)
    dc.stop()
    sites.start(dc)
    wait_retained(sites.start(gateway), {MARK: "1"})
    reload(busy, {**busy.tables, "route": [*busy.tables["route"], {"name": "stock", "topics": ["stock/#"], "to": ["dc"]}]})
    wait_retained(dc, existing, "stock/#")
