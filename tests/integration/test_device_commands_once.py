"""No command runs a second time, or at the wrong gateway: after a clone, a replacement, or a failover without a cluster."""
import contextlib
import shutil

import pytest

from harness.managed import wait_alarm
from harness.outcomes import OUTCOMES, Valve, expect_outcomes, send, wait_away, wait_drops
from harness.shops import DOOR, SHOPS, TO_MQTT, Shops, expect, link_of, wait_subscribed
from harness.waiting import wait_until

STRIPPED = [{"filter": "shops/{node}/#", "strip": "shops/{node}/"}]


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def test_a_clone_with_another_name_drops_the_commands_of_its_original(shops):
    dc = shops.datacenter(SHOPS)
    original = shops.gateway(dc, subscribe=STRIPPED)
    wait_subscribed(original)
    shops.client(original, "door/#", "door").close()
    application, local = shops.client(dc, OUTCOMES), shops.client(original)
    send(application, "open")
    send(application, "day", "shops/shop-1/mode", retain=True)
    wait_until(lambda: link_of(original)["commands"] == 2, 60)
    local.publish("door/set", b"local", 1)
    local.publish("name", b"local", 1, retain=True)
    local.close()
    original.stop()

    clone = shops.gateway(dc, name="shop-2", subscribe=STRIPPED)
    clone.stop()
    shutil.rmtree(clone.data)
    shutil.copytree(original.data, clone.data)
    expect(shops.client(clone.start(), name="door"), b"local")
    wait_drops(clone, command_of_former_name=2)
    device = shops.client(clone.restart(), "#")
    device.publish("end", b"end", 1)
    expect(device, b"local", b"end")

    for part in "key", "cert":
        original.tables["tls"][part].unlink()
    shops.issue("shop-1")
    expect(shops.client(original.start(), name="door"), b"open", b"local")
    expect(shops.client(original, "mode"), b"day")
    wait_drops(original)


def test_no_stale_command_runs_after_a_failover_between_two_datacenters(net, shops):
    first, second = [net.node(name, receiver={"peer": [SHOPS]}, routes=TO_MQTT, listener=True, tls=shops.issue(name))
                     for name in ("dc-1", "dc-2")]
    gateway = shops.gateway(first.start(), second)
    wait_subscribed(gateway)
    door = shops.client(gateway, DOOR)
    first.kill(mid_flight=True)
    second.start()
    wait_alarm(gateway, "commands_split", "came from 'dc-1', and now come from 'dc-2'")
    applications = [shops.client(node, OUTCOMES) for node in (first.start(), second)]
    twice = [str(number) for number in range(40)]  # more than a window
    for name in twice:
        for application in applications:
            send(application, name)
    expect_outcomes(applications[1], twice[-1], "at_gateway", "acknowledged")

    second.kill(mid_flight=True)
    wait_alarm(gateway, "commands_split", "came from 'dc-2', and now come from 'dc-1'")
    send(applications[0], "new")
    expect(door, *[name.encode() for name in twice], b"new")
    expect_outcomes(applications[0], "0", "dropped")
    wait_drops(first, command_stale=len(twice))


def test_a_replaced_datacenter_is_no_second_one(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    door = shops.client(gateway, DOOR)
    dc.kill()
    dc.data.rename(dc.folder / "replaced")
    dc.start()
    wait_until(lambda: gateway.log().count("commands_subscribed") == 2, 60)
    send(shops.client(dc), "open")
    expect(door, b"open")
    assert "commands_split" not in gateway.log()


@pytest.mark.parametrize("replaced, restarts", [(True, False), (True, True), (False, True)])
def test_unconfirmed_commands_with_qos_2_are_not_repeated(shops, replaced, restarts):
    dc = shops.datacenter(SHOPS)
    with contextlib.closing(Valve(dc)) as valve:
        gateway = shops.gateway(valve)
        wait_subscribed(gateway)
        application = shops.client(dc, OUTCOMES, "application")
        door = shops.client(gateway, DOOR, qos=1)  # Paho would hold back those with QoS 2 until PUBREL, and so change the order
        valve.upwards = False
        for name in "abc":
            send(application, name, qos=2)
        send(application, "at least once")
        expect(door, b"a", b"b", b"c", b"at least once")
        door.close()
        gateway.stop()
        wait_away(dc)
        send(application, "later", qos=2)
        if restarts:
            application.close()
            dc.kill(mid_flight=True)
            application = shops.client(dc.start(), name="application")
        if replaced:
            gateway.data.rename(gateway.folder / "replaced")
        valve.upwards = True
        door = shops.client(gateway.start(), DOOR)
        expect(door, *[b"at least once"] * replaced, b"later")
        for name in "abc":
            expect_outcomes(application, name, "unknown" if replaced else "at_gateway")
        wait_drops(dc, **{"command_unconfirmed": 3} if replaced else {})
