"""The rules of docs/outputs.md, for every output."""
import base64
import os

import pytest

from harness import mqtt
from harness.appending import alarms, append, audited, text_of, wait_total
from harness.forms import long_form
from harness.output_servers import DENYING, SERVERS, line, wait_arrived
from harness.reloads import reload
from harness.waiting import eventually, holds_for, wait_until

each_output = pytest.mark.parametrize("server", SERVERS, indirect=True)
each_denying_output = pytest.mark.parametrize("server", DENYING, indirect=True)


@pytest.fixture
def server(net, request):
    made = (SERVERS | DENYING)[request.param](net)
    yield made
    made.end()


def path_to(net, server, source="files", **route):
    """Returns the node with the source files, and the node with the output."""
    keys = {"upstreams": {"out": server.keys}, "routes": [{"name": "all", "to": ["out"], **route}]}
    one_file = {"rotate_size": "1GiB", "rotate_age": "1h"}  # different files have no promised order
    if source == "files":
        return (net.node("edge", agent=one_file, **keys),) * 2
    relay = net.node("relay", receiver={"dir": None}, **keys)
    return net.edge("edge", [relay], agent=one_file), relay


def write(edge, category, numbers, text="x"):
    lines = [line(category, number, text) for number in numbers]
    append(edge.source_dir / f"{category}.log", text_of(lines))
    return lines


def wait_held(server, node, topics):
    """Waits until a bridge only probes its denied topics. If a broker grants access while several messages of a topic are in
    flight, it denies one and accepts the next. That is the exception to the order in docs/bridge.md."""
    def held():
        receiver = node.status()["upstreams"][0]["receivers"][0]
        return (receiver["held_streams"], receiver["in_flight_batches"]) == (topics, 0)

    if server.keys["protocol"] == "mqtt":
        wait_until(held, 45, node.status)


@each_output
def test_nothing_is_pulled_before_it_can_be_sent(net, server):
    edge, _ = path_to(net, server)
    write(edge, "a", range(1000), "pw=secret")
    edge.start()
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "unreachable" and edge.waiting())
    holds_for(lambda: edge.total("in") == 0, 1)
    edge.kill(mid_flight=True)
    edge.tables["route"][0]["filter"] = [{"mask": r"pw=(?P<secret>\w+)"}]
    edge.write_config()
    server.start()
    wait_arrived(server, "a", [line("a", number, "pw=***") for number in range(1000)], edge.start())
    assert edge.total("maybe_duplicate") == 0  # once


@each_output
def test_reloads_and_crashes_keep_the_order_and_count_each_repeat(net, server):
    edge, relay = path_to(net, server, "spool")
    server.start()
    net.start()
    sent = []
    for turn in range(6):
        sent += write(edge, "a", range(len(sent), len(sent) + 2000))
        wait_until(lambda turn=turn: len(set(server.lines("a"))) > 2000 * turn, 30, relay.status, step=0.002)
        if turn % 2:
            relay.kill(mid_flight=True)
            relay.start()
        else:
            relay.tables["upstream"][0]["request_timeout"] = f"{40 + turn}s"
            assert reload(relay, relay.tables) is None
    wait_total(relay, "delivered", len(sent))
    wait_until(lambda: list(dict.fromkeys(server.lines("a"))) == sent, 30, "each line, first in order")
    assert len(server.lines("a")) - len(sent) <= relay.total("maybe_duplicate")  # once
    audited(relay)


@each_denying_output
@pytest.mark.parametrize("source", ["files", "spool"])
def test_a_denied_category_waits_and_delays_no_other(net, server, source):
    edge, node = path_to(net, server, source)
    server.deny("denied")
    server.start()
    denied = write(edge, "denied", range(3000), "x" * 1000)
    net.start()
    wait_until(lambda: "denied" in alarms(node).get("upstream_refuses", ""), 40, node.status)
    good = []
    for restart in (node.restart, lambda: None):
        denied += write(edge, "denied", range(len(denied), len(denied) + 100))
        good += write(edge, "good", range(len(good), len(good) + 300))
        wait_arrived(server, "good", good, node)
        wait_total(node, "delivered", len(good))  # their cursor does not wait either
        restart()
    wait_held(server, node, 1)
    server.allow("denied")
    denied += write(edge, "denied", range(len(denied), len(denied) + 100))
    wait_arrived(server, "denied", denied, node)
    wait_total(node, "delivered", len(good) + len(denied))
    wait_until(lambda: "upstream_refuses" not in alarms(node), 30, node.status)
    assert server.lines("good") == good and node.total("dead_lettered") == 0  # once
    audited(node)


@each_denying_output
def test_many_denied_categories_stop_no_other(net, server):
    edge, relay = path_to(net, server, "spool")
    denied = {category: write(edge, category, range(20)) for category in (f"denied{number}" for number in range(60))}
    for category in denied:
        server.deny(category)
    server.start()
    net.start()
    wait_total(relay, "in", 60 * 20)
    good = []
    for turn in range(10):
        good += write(edge, "good", [turn])
        wait_arrived(server, "good", good, relay)
    wait_total(relay, "delivered", len(good), 60)
    wait_held(server, relay, len(denied))
    server.allow("denied37")
    wait_arrived(server, "denied37", denied["denied37"], relay)


@long_form
@pytest.mark.parametrize("server", ["http"], indirect=True)
def test_more_denied_categories_than_queues_stop_no_other(net, server):
    """The backlog of the last ones exceeds the memory of the output."""
    edge, relay = path_to(net, server, "spool")
    names = [f"denied{number}" for number in range(270)]
    denied = {category: write(edge, category, range(3)) for category in names[:256]}
    for category in names:
        server.deny(category)
    server.start()
    net.start()
    wait_until(lambda: len(list(relay.data.glob("spool/all~p*"))) == 256, 90, relay.status)
    denied |= {category: write(edge, category, range(550), "x" * 10_000) for category in names[256:]}
    wait_total(relay, "in", sum(map(len, denied.values())), 60)
    good = write(edge, "good", range(300))
    wait_arrived(server, "good", good, relay)
    wait_total(relay, "delivered", len(good), 60)
    for category in names:
        server.allow(category)
    for category in names[250:]:
        denied[category] += write(edge, category, [1000])
    wait_total(relay, "delivered", len(good) + sum(map(len, denied.values())), 120)
    for category in (names[0], names[255], names[256], names[263], names[-1]):
        assert server.lines(category) == denied[category], category
    audited(relay)


@pytest.mark.parametrize("server", ["http", "kafka", "silent_kafka", "mqtt"], indirect=True)
def test_a_parked_backlog_may_exceed_the_memory_of_the_output(net, server):
    edge, relay = path_to(net, server, "spool")
    server.deny("denied")
    denied = write(edge, "denied", range(10_000), "x" * 10_000)
    net.start()
    wait_total(relay, "in", len(denied), 60)
    good = write(edge, "good", range(300))
    server.start()
    wait_arrived(server, "good", good, relay)
    relay.kill(mid_flight=True)
    server.allow("denied")
    wait_total(relay.start(), "delivered", len(denied) + len(good), 60)
    wait_arrived(server, "denied", denied, relay)


@pytest.mark.parametrize("server", ["http"], indirect=True)
def test_delivered_events_behind_parked_ones_free_their_space(net, server):
    edge, relay = path_to(net, server, "spool", spool={"size_max": "4MiB"})
    server.deny("denied")
    server.start()
    net.start()
    denied, good = [], []
    for turn in range(12):
        denied += write(edge, "denied", [turn])
        for number in range(len(good), len(good) + 20):
            good += write(edge, "good", [number], base64.b64encode(os.urandom(40_000)).decode())
        wait_total(relay, "delivered", len(good))
    wait_arrived(server, "good", good, relay)
    server.allow("denied")
    wait_arrived(server, "denied", denied, relay)


@pytest.mark.parametrize("server", ["http", "mqtt"], indirect=True)
def test_a_parked_backlog_slows_only_its_own_category(net, server):
    edge, relay = path_to(net, server, "spool", spool={"size_max": "8MiB"})
    server.deny("denied")
    server.start()
    net.start()
    denied, good = [], []
    for turn in range(30):
        for number in range(len(denied), len(denied) + 10):
            denied += write(edge, "denied", [number], base64.b64encode(os.urandom(40_000)).decode())
        good += write(edge, "good", [turn])
        wait_arrived(server, "good", good, relay)
    wait_until(lambda: "category denied" in alarms(edge).get("upstream_refuses", ""), 30, edge.status)
    assert "spool_full" not in alarms(relay)  # once
    wait_held(server, relay, 1)
    server.allow("denied")
    wait_arrived(server, "denied", denied, relay)
    assert relay.total("dead_lettered") + relay.total("dropped") == 0  # once


@pytest.mark.parametrize("server", ["http"], indirect=True)
def test_a_large_batch_accumulates_on_disk_until_it_is_full(net, server):
    server.keys.update(batch_interval="10m", batch_max="64KiB")
    edge, _ = path_to(net, server)
    server.start()
    sent = write(edge, "a", range(100))  # a running node may find the file empty, and its read then finds the lines
    edge.start()
    wait_until(edge.waiting)
    holds_for(lambda: edge.total("in") == 0 and not server.lines("a"), 2)
    sent += write(edge, "a", range(100, 7000))
    # The first lines can have a request of their own, because the next read fills a batch by itself.
    wait_until(lambda: len(server.lines("a")) > 1000)
    arrived = server.lines("a")
    assert len(arrived) < len(sent) and arrived == sent[:len(arrived)]


@pytest.mark.parametrize("server", ["http"], indirect=True)
def test_a_large_batch_closes_when_a_publisher_waits(net, server):
    node = net.node("gw", listener=True, upstreams={"out": {**server.keys, "batch_interval": "10m"}},
                    routes=[{"name": "a", "topics": ["t"], "to": ["out"], "ack": "far"}])
    server.start()
    client = mqtt.Client(node.start().mqtt_port)
    client.publish("t", line("a", 0).encode(), 1)
    client.close()
    assert server.lines("a") == [line("a", 0)]


@pytest.mark.parametrize("server", [name for name in SERVERS if name != "mqtt" and "syslog" not in name], indirect=True)
def test_an_event_above_message_max_becomes_a_dead_letter_and_holds_up_no_other(net, server):
    """MQTT has packet_max instead, and syslog splits such an event."""
    server.keys["message_max"] = "16KiB"
    edge, _ = path_to(net, server)
    write(edge, "alone", [0], "x" * 20_000)
    before = write(edge, "a", range(100))
    write(edge, "a", [100], "x" * 20_000)
    after = write(edge, "a", range(101, 200))
    server.start()
    wait_arrived(server, "a", before + after, edge.start())
    wait_total(edge, "dead_lettered", 2)
    assert server.lines("alone") == []

    @eventually
    def _():
        assert "message_max" in edge.command("dead-letter", "list", "-c", str(edge.config_path)).stdout
    audited(edge)
