"""A category that `receiver.peer.categories` denies waits at its sender, and arrives in order after the repair."""
import contextlib
import itertools
import shutil
import threading

import pytest
from harness import readers, senders, writers
from harness.path_audit import delete_spare_copies
from harness.shops import RELAY, Shops, grant
from harness.waiting import holds_for, wait_until

TYPO = ["clicks", "ordres"]


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def receiver(shops, peer):
    return shops.net.node("dc", receiver={"peer": [peer]}, routes=[{"name": "all", "to": ["files"]}],
                          tls=shops.issue("dc")).start()


def edge_of(shops, to, upstream=None, **route):
    return shops.net.edge("shop-1", [to], upstream=upstream, tls=shops.issue("shop-1"),
                          routes=[{"name": "all", "to": ["next"], **route}],
                          input=[{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{shops.net.ports.take()}"}]).start()


def post(edge, first, count):
    """Alternates between the categories, so that they mix in the spool."""
    for number, category in itertools.product(range(first, first + count), ("orders", "clicks")):
        assert senders.post(edge, f"/events/{category}", b"%d\n" % number).status == 200


def expect(far, category, count):
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, category)) >= count, 60, far.status)
    assert [int(line) for line in readers.lines(far.events_dir, category)] == list(range(count))


def expect_denial(node):
    wait_until(lambda: any(alarm["code"] == "upstream_refuses" and "category orders: denied" in str(alarm)
                           for alarm in node.status()["alarms"]), 30, node.status)


@pytest.mark.parametrize("upstream", [{}, {"dedup": "strict"}, {"connections": 2}], ids=["default", "strict", "connections"])
def test_a_spool_parks_the_category_through_a_crash(shops, upstream):
    far = receiver(shops, {"name": "shop-*", "categories": TYPO})
    edge = edge_of(shops, far, upstream)
    post(edge, 0, 100)
    edge.kill(mid_flight=True)
    edge.start()
    post(edge, 100, 100)
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "clicks")) == 200, 60, edge.status)
    expect_denial(edge)
    wait_until(lambda: edge.route("all")["queued"] == 200, 20, edge.status)
    assert not readers.lines_so_far(far.events_dir, "orders")
    grant(far, {"name": "shop-*"})
    post(edge, 200, 100)
    edge.wait_idle()
    for category in "orders", "clicks":
        arrived = [int(line) for line in readers.lines(far.events_dir, category)]
        assert (sorted(arrived) if upstream else arrived) == list(range(300))  # only one connection keeps the order
    assert (edge.total("delivered"), edge.total("dead_lettered")) == (600, 0)
    edge.balanced()


def test_source_files_of_the_category_wait(shops):
    far = receiver(shops, {"name": "shop-*", "categories": TYPO})
    edge = edge_of(shops, far)
    for category in "orders", "clicks":
        writers.append(edge.source_dir / category / "a.log", b"".join(b"%d\n" % number for number in range(500)))
    expect(far, "clicks", 500)
    expect_denial(edge)
    grant(far, {"name": "shop-*"})
    expect(far, "orders", 500)
    assert edge.total("dead_lettered") == 0


@pytest.mark.parametrize("ack", ["local", "far"])
def test_the_edge_keeps_what_a_relay_has_parked(shops, ack):
    far = receiver(shops, {**RELAY, "categories": TYPO})
    relay = shops.relay(far)
    edge = edge_of(shops, relay, ack=ack)
    post(edge, 0, 100)
    expect(far, "clicks", 100)
    expect_denial(relay)
    holds_for(lambda: edge.route("all")["awaiting_far"] or ack == "local" or not edge.route("all")["delivered"], 3,
              "the edge keeps its events")
    rows = wait_until(lambda: far.request("GET", "/audit/path").document["data"], 30)
    assert not any(row["missing"] for row in rows), rows
    relay.kill()
    shutil.rmtree(relay.tables["node"]["data_dir"])
    grant(far, RELAY)
    relay.start()
    expect(far, "orders", 100)
    expect(far, "clicks", 100)
    wait_until(lambda: not edge.route("all")["awaiting_far"], 30, edge.status)


def test_the_audit_finds_the_loss_of_events_that_were_denied(shops):
    far = receiver(shops, {**RELAY, "categories": TYPO})
    relay = shops.relay(far)
    edge = edge_of(shops, relay)
    writers.append(edge.source_dir / "orders/a.log", b"order\n" * 7)
    expect_denial(relay)
    wait_until(edge.idle, 30, edge.status)  # it would send unacknowledged events again
    delete_spare_copies(edge)
    relay.kill()
    shutil.rmtree(relay.tables["node"]["data_dir"])
    relay.start()

    def missing():
        return {row["category"]: row["missing"] for row in far.request("GET", "/audit/path").document["data"]}
    holds_for(lambda: "orders" not in missing(), 12, "the last tally of the category is refused")
    grant(far, RELAY)
    wait_until(lambda: missing().get("orders") == 7, 40, missing)


@pytest.mark.parametrize("ack", ["local", "far"])
def test_parking_ends_under_steady_traffic(shops, ack):
    far = receiver(shops, {"name": "shop-*", "categories": TYPO})
    edge = edge_of(shops, far, ack=ack)
    done, sent = threading.Event(), []

    def send():
        while not done.wait(0.005) and len(sent) < 20_000:
            post(edge, len(sent), 1)
            sent.append(True)

    def parked_queues():
        return list((edge.tables["node"]["data_dir"] / "spool").glob("all~p*"))

    sender = threading.Thread(target=send)
    sender.start()
    try:
        expect_denial(edge)
        wait_until(parked_queues, 30)
        grant(far, {"name": "shop-*"})
        wait_until(lambda: not parked_queues(), 60, "the end of the parked queue")
    finally:
        done.set()
        sender.join()
    for category in "orders", "clicks":
        expect(far, category, len(sent))


def test_a_stream_is_released_when_another_receiver_has_taken_its_denied_events(shops):
    strict = receiver(shops, {"name": "shop-*", "categories": TYPO})
    other = shops.net.node("other", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=shops.issue("other")).start()
    edge = edge_of(shops, strict, {"addresses": [strict.link, other.link], "balance": "round_robin"})

    def parks():
        assert senders.post(edge, "/events/orders", b"0\n").status == 200
        return "events_parked" in edge.log()
    wait_until(parks, 60, edge.status)
    edge.wait_idle()
    other.stop()
    assert senders.post(edge, "/events/clicks", b"0\n").status == 200
    expect(strict, "clicks", 1)
