"""Promises of docs/guarantees.md and docs/datacenters.md (tests/promises.toml). Only the files at the far end decide."""
import json
import shutil

import pytest

from harness import mqtt, readers, writers
from harness.appending import wait_lines, wait_total
from harness.net import QUICK_AGENT
from harness.senders import input_node, post
from harness.waiting import holds_for, wait_until


def write(node, first=0, category="clicks"):
    writers.append_lines(node.source_dir / category / "1.log", node.name, first, 100)


def expect(node, written, category="clicks"):
    wait_lines(node, category, sum(written.values()), 60)
    readers.check_once([readers.lines(node.events_dir, category)], written)


def wait_acknowledged(sender, target, count):
    """Lines are in the open chunk before their commit, so a crash can still remove them."""
    wait_until(lambda: sender.route("all", target)["delivered"] == count, 30, sender.status)


def crash(node):
    node.kill(mid_flight=True)
    node.start()


def destroy(node):
    node.kill(mid_flight=True)
    shutil.rmtree(node.data)


def datacenters(net):
    """Returns two receivers that send everything to each other."""
    fra, sin = (net.node(name, agent={}, receiver={}, node={"site": name}, routes=[{"name": "all", "to": ["files", "other"]}])
                for name in ("fra", "sin"))
    for one, other in ((fra, sin), (sin, fra)):
        one.tables["upstream"] = [{"name": "other", "addresses": [other.link]}]
        one.write_config()
    return fra, sin


def relay_to(net, fra, sin, name="relay"):
    return net.node(name, receiver={"dir": None}, upstreams={"fra": [fra.link], "sin": [sin.link]},
                    routes=[{"name": "all", "to": ["fra", "sin"]}])


def test_lines_that_a_relay_has_acknowledged_arrive_without_their_edge(net):
    far = net.receiver()
    relay = net.relay("relay", [far]).start()
    edge = net.edge("edge", [relay], agent=QUICK_AGENT).start()
    write(edge)
    wait_until(lambda: edge.total("delivered") == 100, 30)
    destroy(edge)
    crash(relay)
    expect(far.start(), {"edge": 100})


@pytest.mark.parametrize("protocol, ack", [("http", {"ack": "far"}), ("otlp", {})])
def test_a_request_with_status_200_arrives_after_a_crash(net, protocol, ack):
    far = net.receiver()
    node = input_node(net, protocol, routes=[{"name": "all", "to": ["far"], **ack}],
                      tables={"upstreams": {"far": [far.link]}}).start()
    for word in ("one", "two"):
        logs = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": word}}]}]}]}
        path, body = ("/v1/logs", logs) if protocol == "otlp" else ("/events/in", {"body": word})
        assert post(node, path, json.dumps(body), {"Content-Type": "application/json"}).status == 200
        crash(node)
    assert [json.loads(line)["body"] for line in wait_lines(far.start(), "in", 2)] == ["one", "two"]


@pytest.mark.parametrize("qos", [1, 2])
def test_acknowledged_messages_arrive_in_order_after_a_crash(net, qos):
    far = net.receiver()
    edge = net.node("edge", listener=True, upstreams={"far": [far.link]},
                    routes=[{"name": "pay", "topics": ["pay/#"], "to": ["far"]}]).start()
    publisher = mqtt.Client(edge.mqtt_port)
    for number in range(20):
        publisher.publish("pay/1", b"%d" % number, qos)
    edge.kill(mid_flight=True)
    publisher.close()
    net.start()
    assert wait_lines(far, "pay", 20) == [str(number) for number in range(20)]


def test_a_refusing_target_delays_no_other(net):
    fra, sin = net.receiver("fra"), net.receiver("sin", categories_max=1)
    relay = relay_to(net, fra, sin)
    edge = net.edge("edge", [relay])
    net.start()
    write(edge)
    expect(sin, {"edge": 100})
    write(edge, category="surplus")
    wait_total(relay, "dead_lettered", 100)
    write(edge, 100, "surplus")
    expect(fra, {"edge": 200}, "surplus")


def test_one_datacenter_has_every_event_after_the_loss_of_the_other(net):
    fra, sin = datacenters(net)
    edge = net.edge("edge", [relay_to(net, fra, sin)])
    net.start()
    write(fra)
    expect(sin, {"fra": 100})
    wait_acknowledged(fra, "other", 100)
    sin.kill(mid_flight=True)
    write(edge)
    expect(fra, {"fra": 100, "edge": 100})
    destroy(fra)
    write(edge, 100)
    expect(sin.start(), {"fra": 100, "edge": 200})


def test_the_events_of_an_absent_datacenter_also_wait_in_the_other(net):
    fra, sin = datacenters(net)
    relay = relay_to(net, fra, sin).start()
    edge = net.edge("edge", [relay]).start()
    write(edge)
    write(fra.start())
    expect(fra, {"fra": 100, "edge": 100})
    wait_acknowledged(relay, "fra", 100)
    destroy(relay)
    crash(fra)
    expect(sin.start(), {"fra": 100, "edge": 100})


def test_a_second_relay_takes_over(net):
    fra, sin = datacenters(net)
    relays = [relay_to(net, fra, sin, name) for name in ("relay-1", "relay-2")]
    edge = net.edge("edge", relays, upstream={"dedup": "strict", "resume_timeout": "1s"})
    net.start()
    for turn, relay in enumerate(relays):
        relay.kill()
        write(edge, 100 * turn)
        for far in (fra, sin):
            expect(far, {"edge": 100 * (turn + 1)})
        wait_total(edge, "delivered", 100 * (turn + 1))
        relay.start()


def test_a_source_file_stays_until_both_datacenters_have_its_lines(net):
    fra, sin = net.receiver("fra").start(), net.receiver("sin")
    relay = relay_to(net, fra, sin).start()
    edge = net.edge("edge", [relay], agent=QUICK_AGENT, routes=[{"name": "all", "to": ["next"], "ack": "far"}]).start()
    write(edge)
    expect(fra, {"edge": 100})
    holds_for(lambda: edge.status()["agent"]["deleted"] == 0, 4)
    crash(relay)
    expect(sin.start(), {"edge": 100})
    wait_until(lambda: edge.status()["agent"]["deleted"] == 1, 30)
    expect(fra, {"edge": 100})
