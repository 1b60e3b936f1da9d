"""Faults in random order, several at a time, while lines and MQTT messages flow from an edge over a relay to a receiver.
`audit` finds no difference at any node during the faults and after them, and its sums are those of the producers.

PH_SOAK_SECONDS sets the duration, such as 28800 for a night. The short form applies each fault once to each node."""
import collections
import contextlib
import itertools
import json
import os
import signal
import threading
import time

from harness import readers, wire, writers
from harness.client import Closed, Session
from harness.node import READY
from harness.proxy import DelayProxy
from harness.reloads import EDGE, FAR, RELAY, changed
from harness.waiting import patience, wait_until

FAULTS_AT_ONCE = 2
LINES_OF_FILE = 500
LINE_BYTES = 60


class Publisher(threading.Thread):
    """Publishes with QoS 2 in a durable session. After a lost connection it continues the open exchange."""

    def __init__(self, port):
        super().__init__(daemon=True)
        self.port, self.stopping = port, threading.Event()
        self.completed, self.awaited, self.finished = 0, None, False

    def run(self):
        while self.awaited or not self.completed or not self.stopping.is_set():
            try:
                client = Session(self.port, "meter")
                with client.socket:
                    self.exchange(client)
                    while not self.stopping.wait(0.2):
                        self.exchange(client)
            except (Closed, OSError):
                time.sleep(0.1)
        self.finished = True

    def exchange(self, client):
        packet_id = self.completed % 60000 + 1
        if self.awaited != wire.PUBCOMP:
            again, self.awaited = self.awaited == wire.PUBREC, wire.PUBREC
            client.send_publish("m/x", writers.line("mqtt", self.completed, LINE_BYTES).decode()[:-1], 2, packet_id, dup=again)
            client.expect("pubrec", id=packet_id)
            self.awaited = wire.PUBCOMP
        client.ack(wire.PUBREL, packet_id)
        client.expect("pubcomp", id=packet_id)
        self.completed, self.awaited = self.completed + 1, None


class Lines:
    """Appends to the source files of a category. Each append is a source for readers.check_once, because the agent may
    have rotated the file before it."""

    def __init__(self, folder):
        self.folder, self.written, self.total = folder, {}, 0

    def append(self, count):
        source = f"s{len(self.written)}"
        writers.append_lines(self.folder / f"{self.total // LINES_OF_FILE:08d}.log", source, 0, count, LINE_BYTES)
        self.written[source] = count
        self.total += count


# Each fault is a generator: it begins before `yield` and ends behind it.
def kill(node):
    node.kill(mid_flight=True)
    yield
    node.launch()  # the next kill may hit the recovery


def stop(node):
    node.wait_ready(60).stop()
    yield
    node.launch()


def freeze(node):
    node.freeze(mid_flight=True)
    yield
    node.thaw()


def reload(node):
    node.wait_ready(60)
    usual, node.tables = node.tables, changed(node.tables, next(node.changes))
    node.write_config()
    node.tables = usual
    node.process.send_signal(signal.SIGHUP)
    yield


def cut(proxy):
    proxy.say("cut")
    yield
    proxy.say("open")


def hole(proxy):
    proxy.say("hole")
    yield
    proxy.say("open")


def audit(node):
    """Returns the rows by route, after checking that none has a difference."""
    done = node.command("audit", "--json", "-c", str(node.config_path))
    assert done.returncode == 0, f"audit of {node.name}: {done.stdout} {done.stderr}"
    rows = json.loads(done.stdout)["data"]
    assert all(row["difference"] == 0 for row in rows), (node.name, rows)
    return {row["route"]: row for row in rows}


def apply_faults(nodes, proxies, rng, seconds, write):
    """Applies all faults in rounds until `seconds` are over, and returns their numbers by name."""
    faults = [*itertools.product((kill, stop, freeze, reload), nodes), *itertools.product((cut, hole), proxies)]
    until, counts, active = time.monotonic() + seconds, collections.Counter(), {}
    while not counts or time.monotonic() < until:
        for fault, victim in rng.sample(faults, len(faults)):
            while victim in active or len(active) >= rng.randint(1, FAULTS_AT_ONCE):
                next(active.pop(next(iter(active))), None)
                write()
                time.sleep(rng.uniform(0, 0.8))
            write()
            time.sleep(rng.uniform(0, 0.02))  # the fault finds events on their way
            active[victim] = fault(victim)
            next(active[victim])
            counts[fault.__name__] += 1
            time.sleep(rng.uniform(0, 0.8))
        for node in nodes:
            if node not in active and READY in node.log():
                audit(node)
    for fault in active.values():
        next(fault, None)
    return dict(counts)


def test_audit_finds_no_difference_after_faults(net, rng, full):
    seconds = int(os.environ.get("PH_SOAK_SECONDS") or (600 if full else 0))
    with contextlib.ExitStack() as stack:
        far = net.receiver("far", categories_max=2, peer_categories_max=2)
        second = stack.enter_context(DelayProxy(far.link_port, net.ports.take(), delay_ms=10))
        relay = net.relay("relay", [], upstream={"addresses": [second.address]})
        first = stack.enter_context(DelayProxy(relay.link_port, net.ports.take(), delay_ms=10))
        edge = net.edge("edge", [], upstream={"addresses": [first.address]}, listener=True, routes=[
            {"name": "messages", "topics": ["m/#"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
        edge.changes, relay.changes, far.changes = (itertools.cycle(rng.sample(of, len(of))) for of in (EDGE, RELAY, FAR))
        net.start()
        # The receiver has no room for the second category, so its lines become dead letters of the relay.
        clicks, unwanted = Lines(edge.source_dir / "clicks"), Lines(edge.source_dir / "unwanted")
        publisher = Publisher(edge.mqtt_port)
        publisher.start()
        stack.callback(publisher.stopping.set)
        clicks.append(1)
        wait_until(lambda: all(readers.lines_so_far(far.events_dir, name) for name in ("clicks", "messages")), 60)

        def write():
            clicks.append(rng.randint(1, 40))
            if len(clicks.written) % 10 == 1:
                unwanted.append(1)

        counts = apply_faults(net.nodes, (first, second), rng, seconds, write)
        for node in net.nodes:
            node.wait_ready(60)
        publisher.stopping.set()
        publisher.join(patience(120))
        assert publisher.finished
        print(f"{counts}; {clicks.total} lines, {publisher.completed} messages, {unwanted.total} rejected lines")
        wait_until(lambda: edge.route("all")["in"] >= clicks.total + unwanted.total, 120, "the agent has read all lines")
        net.wait_drained(120, flush=False)

        readers.check_once([readers.lines(far.events_dir, "clicks")], clicks.written)
        readers.check_once([readers.lines(far.events_dir, "messages")], {"mqtt": publisher.completed})
        arrived = clicks.total + publisher.completed
        for node, route, delivered, dead in ((edge, "all", clicks.total + unwanted.total, 0),
                                             (edge, "messages", publisher.completed, 0),
                                             (relay, "all", arrived, unwanted.total), (far, "all", arrived, 0)):
            row = audit(node)[route]
            assert (row["in"], row["delivered"], row["dead_lettered"]) == (delivered + dead, delivered, dead), (node.name, row)
        net.stop()
