"""Commands, retained and expiring messages on paths with the real program of the previous release."""
import contextlib

import pytest

from harness import previous
from harness.outcomes import OUTCOMES, expect_outcomes, send
from harness.previous import switch
from harness.shops import DOOR, RELAY, SHOPS, Shops, expect, wait_subscribed
from harness.sites import Sites, connect, publish, wait_retained

STATE, LAMP, BELL = (f"shops/shop-1/{name}" for name in ("state", "lamp", "bell"))
each_position = pytest.mark.parametrize("older", ["dc", "relay", "gateway"])


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@each_position
def test_commands_and_their_outcomes_pass_and_no_shop_commands_another(net, shops, program, old, older):
    def made(role, make, *arguments, **keys):
        net.program = old if role == older else program
        return make(*arguments, **keys)
    dc = made("dc", shops.datacenter, SHOPS, RELAY)
    relay = made("relay", shops.relay, dc)
    own, other = made("gateway", shops.gateway, relay), made("gateway", shops.gateway, relay, name="shop-2")
    wait_subscribed(own, other)
    watcher, door, application = shops.client(dc, DOOR), shops.client(own, DOOR), shops.client(dc, OUTCOMES)
    shops.client(other).publish(DOOR, b"forged", 1)
    expect(watcher, b"forged")
    send(application, "open")
    expect(door, b"open")
    expect_outcomes(application, "open", "at_gateway", "acknowledged")


def test_waiting_commands_survive_an_upgrade_and_a_rollback(net, shops, program, old):
    """These commands have a lifetime, unlike those of the recordings. They wait for the device, and for its gateway."""
    net.program = old
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    shops.client(gateway, DOOR, "door").close()
    sent = []
    for number, next_program in enumerate((program, old)):
        application = shops.client(dc, OUTCOMES)
        send(application, at_gateway := f"at the gateway {number}", qos=2)
        expect_outcomes(application, at_gateway, "at_gateway")
        gateway.stop()
        send(application, at_dc := f"in the datacenter {number}", qos=2)
        sent += at_gateway.encode(), at_dc.encode()
        switch(dc, next_program)
        gateway.program = next_program
        wait_subscribed(gateway.start())
    expect(shops.client(gateway, name="door"), *sent)


@each_position
def test_retained_and_expiring_messages_pass_in_both_directions(net, program, old, older):
    def make(role, *to):
        net.program = old if role == older else program
        return {"dc": sites.datacenter, "relay": sites.relay, "gateway": sites.gateway}[role](*to)

    with contextlib.closing(Sites(net)) as sites:
        dc = make("dc")
        relay = make("relay", dc)
        gateway = make("gateway", relay)
        sites.wait_subscribed(dc, gateway)
        for source, target in (gateway, dc), (dc, gateway):
            reader = connect(target)
            assert reader.subscribe(BELL, 1) == [1]
            publish(source, {BELL: "ring"}, retain=False, message_expiry=600)
            assert 0 < reader.message(BELL, "ring").props.get("message_expiry") <= 600
            reader.disconnect()
            for values in {STATE: source.name, LAMP: "ON"}, {STATE: f"{source.name} again", LAMP: ""}:
                publish(source, values)
                wait_retained(target, {topic: text for topic, text in values.items() if text})

        sites.cut(gateway, relay)
        publish(gateway, {STATE: "after the outage"})
        publish(dc, {LAMP: "OFF"})
        sites.mend(gateway, relay)
        for node in dc, gateway:
            wait_retained(node, {STATE: "after the outage", LAMP: "OFF"})
            assert [row for row in node.status()["routes"] if row["dead_lettered"] or row["dropped"]] == []  # once
