"""With several addresses and no hash, MQTT messages use one address at a time, also if lines take turns."""
import contextlib

import pytest
from harness import readers, writers
from harness.shops import TO_MQTT, Shops, expect
from harness.waiting import eventually, wait_until

UP = {"name": "up", "topics": ["doors/#"], "to": ["next"]}
REST = {"name": "rest", "to": ["next"]}


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def wait_connected(*senders):
    def ready(node):
        return all(one["state"] == "ready" for one in node.status()["upstreams"][0]["receivers"])
    wait_until(lambda: all(map(ready, senders)), 60)


def received(node):
    return node.status()["receiver"]["events"]


def publish(device, sent, count):
    """Waits for each acknowledgement, so that the messages are many batches."""
    for _ in range(count):
        sent.append(b"%d" % len(sent))
        device.publish("doors/1", sent[-1], 1)


@pytest.mark.parametrize("relayed", [False, True])
def test_messages_use_one_address_and_lines_all(net, shops, relayed):
    receivers = [net.receiver(name) for name in "ab"]
    turns = {"balance": "round_robin"}
    nexts = [net.relay("relay", receivers, upstream=turns)] if relayed else receivers
    gateway = net.edge("gw", nexts, routes=[UP, REST], listener=True, upstream={"connections": 2, **turns})
    net.start()
    wait_connected(gateway, *(nexts if relayed else []))
    publish(shops.client(gateway), [], 40)
    net.wait_drained()
    assert sorted(map(received, receivers)) == [0, 40]
    for number in range(8):
        writers.append(gateway.source_dir / "clicks/1.log", b"%d\n" % number)
        wait_until(lambda: sum(map(received, receivers)) == 41 + number, 60)
    wait_until(lambda: all(readers.lines_so_far(one.events_dir, "clicks") for one in receivers), 60)


def test_messages_stay_behind_the_backlog_of_their_relay(net, shops):
    dc = net.node("dc", receiver={}, routes=TO_MQTT, listener=True)
    relays = [net.relay(name, [dc]) for name in ("r1", "r2")]
    gateway = net.edge("gw", relays, routes=[UP, REST], listener=True)
    net.start()
    wait_connected(gateway)
    shops.client(dc, "doors/#", "application").close()
    device, sent = shops.client(gateway), []
    publish(device, sent, 5)
    net.wait_drained()
    first, second = sorted(relays, key=received, reverse=True)

    first.stop()
    dc.stop()
    publish(device, sent, 20)
    gateway.wait_idle()  # the second relay has them, and cannot pass them on
    first.start()
    wait_connected(gateway)
    before = received(first)
    publish(device, sent, 20)
    gateway.wait_idle()
    wait_connected(gateway.restart())
    publish(shops.client(gateway), sent, 20)
    gateway.wait_idle()

    @eventually
    def _():
        assert (received(first), received(second)) == (before, 60)
    expect(shops.client(dc.start(), name="application"), *sent)


def test_a_frozen_receiver_does_not_let_later_messages_overtake(net, shops):
    receivers = [net.node(name, receiver={}, routes=TO_MQTT, listener=True) for name in "ab"]
    gateway = net.edge("gw", receivers, routes=[UP, REST], listener=True)
    net.start()
    applications = {one: shops.client(one, "doors/#") for one in receivers}
    device, sent = shops.client(gateway), []
    publish(device, sent, 1)
    net.wait_drained()
    first, second = sorted(receivers, key=received, reverse=True)
    first.freeze()
    publish(device, sent, 20)
    first.kill(mid_flight=True)  # with batches that it has not answered
    publish(device, sent, 20)
    expect(applications[second], *sent[1:])
