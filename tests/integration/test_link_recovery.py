"""Events arrive although sites have equal names, a relay loses them, or a sender is rolled back."""
import shutil

from harness import mqtt, readers, senders, writers
from harness.interest import far_node, near_node, wait_demand
from harness.net import QUICK_AGENT
from harness.pki import Pki
from harness.waiting import wait_until
import pytest

FAR = [{"name": "all", "to": ["next"], "ack": "far"}]


def write(edge, source, count):
    writers.append_lines(edge.source_dir / "clicks/a.log", source, 0, count)


def post(edge, source, count):
    assert senders.post(edge, "/events/web", b"".join(writers.line(source, n) for n in range(count))).status == 200


def http_input(net):
    return [{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}]


def arrive(far, category, **counts):
    def found():
        return len(set(readers.lines_so_far(far.events_dir, category)))
    wait_until(lambda: found() == sum(counts.values()), 30, lambda: f"{found()} of {counts} in {category}")
    expected = [writers.line(source, n)[:-1] for source, count in counts.items() for n in range(count)]
    assert sorted(readers.lines(far.events_dir, category)) == sorted(expected)


def delivered(node, count):
    wait_until(lambda: node.total("delivered") == count, 30, lambda: str(node.status()["routes"]))


def snapshot(node):
    """Copies the disk of a running node. Returns a function that kills the node and restores the disk."""
    copy = node.folder / "snapshot"
    node.freeze()
    shutil.copytree(node.data, copy)
    files = {path: path.read_bytes() for path in node.folder.glob("in/*/*.log")}
    node.thaw()

    def restore():
        node.kill()
        shutil.rmtree(node.data)
        shutil.copytree(copy, node.data)
        for path, content in files.items():
            path.write_bytes(content)
    return restore


@pytest.mark.parametrize("between", ["berlin", "cloud"])
def test_equal_sites_skip_nothing(net, between):
    far = far_node(net, node={"site": "berlin"})
    relay = net.relay("relay", [far], node={"site": between})
    edge = net.edge("edge", [relay], node={"site": "berlin"})
    near = near_node(net, relay)
    near.tables["node"]["site"] = "berlin"
    near.write_config()
    net.start()
    write(edge, "file", 100)
    arrive(far, "clicks", file=100)
    subscriber, publisher = mqtt.Client(far.mqtt_port), mqtt.Client(near.mqtt_port)
    wait_demand(near, 0)
    subscriber.subscribe("t", 1)
    wait_demand(near, 1)
    publisher.publish("t", b"1", 1)
    wait_until(lambda: subscriber.payloads() == [b"1"], 20, "the message")
    subscriber.close()
    publisher.close()


def test_a_ring_of_one_site_ends_although_each_node_adopts_the_events(net):
    pki = Pki(net, "pki")
    links = [f"127.0.0.1:{net.ports.take()}" for _ in range(3)]
    for n, name in enumerate("abc"):
        net.node(name, agent={}, receiver={"link": links[n]}, upstreams={"next": [links[n - 1]]}, tls=pki.issue(name),
                 routes=[{"name": "all", "to": ["files", "next"]}], node={"site": "berlin"})
    net.start()
    for node in net.nodes:
        write(node, node.name, 10)
    net.wait_drained(flush=False)
    for node in net.nodes:
        arrive(node, "clicks", a=10, b=10, c=10)


@pytest.mark.parametrize("accident, which, dedup", [("wipe", 0, "fast"), ("wipe", 1, "strict"), ("rollback", 0, "strict"),
                                                    ("rollback", 1, "fast"), ("removal", 0, "fast")])
def test_events_that_a_relay_has_lost_are_sent_again(net, accident, which, dedup):
    far = net.receiver("far")
    second = net.relay("second", [far]).start()
    first = net.relay("first", [second], upstream={"dedup": dedup})
    edge = net.edge("edge", [first], agent=QUICK_AGENT, listener=True, input=http_input(net), upstream={"dedup": dedup},
                    routes=[{**FAR[0], "name": "messages", "topics": ["m"]}, *FAR]).start()
    victim = (first.start(), second)[which]
    post(edge, "early", 10)
    delivered(first, 10)
    restore = snapshot(victim)
    if victim is first:
        second.stop()
    client = mqtt.Client(edge.mqtt_port)
    sent = [client.publish("m", writers.line("mqtt", n)[:-1], 1, wait=False) for n in range(10)]
    write(edge, "file", 1000)
    post(edge, "http", 100)
    delivered((edge, first)[which], 1120)
    restore()
    if accident == "wipe":
        shutil.rmtree(victim.data)
    if accident == "removal":
        edge.tables["upstream"][0]["addresses"] = [second.link]
        assert senders.reload(edge) is None
    for node in {victim, second, far}:
        node.start()
    wait_until(lambda: all(client.published.get(one) for one in sent), 30, "PUBACK")
    wait_until(lambda: edge.status()["agent"]["deleted"] == 1, 30, "the deletion of the source file")
    arrive(far, "clicks", file=1000)
    arrive(far, "web", early=10, http=100)
    arrive(far, "messages", mqtt=10)
    assert edge.total("in") == edge.total("delivered") == 1120
    client.close()


def test_only_the_share_of_a_relay_that_is_gone_is_sent_again(net):
    far = net.receiver("far")
    relays = [net.relay(f"relay-{n}", [far]).start() for n in range(3)]
    edge = net.edge("edge", relays, routes=FAR, upstream={"balance": "round_robin", "resume_timeout": "300ms"}).start()
    write(edge, "file", 9000)
    delivered(edge, 9000)
    gone = max(relays, key=lambda relay: relay.total("in"))
    share = gone.total("in")
    gone.kill()
    edge.restart()
    wait_until(lambda: edge.total("maybe_duplicate") >= share, 30, "the events are sent again")
    far.start()
    arrive(far, "clicks", file=9000)
    assert edge.status()["upstreams"][0]["resent"] == share


@pytest.mark.parametrize("count", [50, 200, 300])
def test_a_sender_that_is_rolled_back_loses_nothing_new(net, count):
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay], input=http_input(net))
    net.start()

    def produce(source, lines):
        write(edge, source, lines)
        post(edge, source, lines)

    produce("old", 100)
    delivered(edge, 200)
    edge.restart()  # stores its cursors
    restore = snapshot(edge)
    produce("mid", 200)
    delivered(edge, 600)
    relay.stop()
    restore()
    edge.start()
    produce("new", count)
    relay.start()
    for category in ("clicks", "web"):
        arrive(far, category, old=100, mid=200, new=count)


@pytest.mark.parametrize("fault", ["deleted", "flipped", "repaired"])
def test_events_that_are_damaged_at_a_relay_are_sent_again(net, fault):
    far = net.receiver()
    relay = net.relay("relay", [far]).start()
    edge = net.edge("edge", [relay], agent=QUICK_AGENT, routes=FAR, input=http_input(net)).start()
    write(edge, "file", 500)
    post(edge, "web", 100)
    delivered(edge, 600)
    relay.stop()
    (segment,) = relay.data.glob("spool/all/*.seg")
    if fault == "deleted":
        segment.unlink()
    else:
        segment.write_bytes(segment.read_bytes().replace(writers.line("file", 7), writers.line("evil", 7)))
    if fault == "repaired":
        assert relay.command("spool", "repair", "-c", str(relay.config_path)).returncode == 0
    far.start()
    relay.start()
    arrive(far, "clicks", file=500)
    arrive(far, "web", web=100)
    assert relay.total("dropped") > 0
