"""Nodes that send to a receiver under test, directly and through a relay, and a model of [[receiver.peer]] for them."""
import fnmatch
import re

from harness import readers, senders
from harness.waiting import wait_until

CATEGORIES = ("local_a", "local_b")
NAMES = ("edge-1", "edge-2", "stranger")


def table_of(tables, name):
    return next((table for table in tables if fnmatch.fnmatchcase(name, table["name"])), None)


def permits(tables, name, category):
    table = table_of(tables, name)
    if table is None:
        return not any("categories" in one or "topics" in one for one in tables)
    return category in table.get("categories", CATEGORIES)


class Senders:
    """edge-2 prefers the relay, and fails over to the receiver itself."""

    def __init__(self, net, receiver, issue):
        self.receiver, self.revoked, self.forbidden, self.rounds = receiver, set(), set(), 0
        self.relay = net.relay("relay-7", [receiver], tls=issue("relay-7")).start()
        self.nodes = {name: net.edge(name, [self.relay, receiver] if name == "edge-2" else [receiver], tls=issue(name),
                                     input=[{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}]).start()
                      for name in NAMES}

    def arrived(self):
        """A line may be in an envelope."""
        return {(*re.search(r"([\w-]+) round (\d+)", line.decode()).groups(), category) for category in CATEGORIES
                for line in readers.lines_so_far(self.receiver.events_dir, category)}

    def permitted(self, name, category):
        return name not in self.revoked and permits(self.receiver.tables["receiver"].get("peer", []), name, category)

    def probe(self):
        """Each node sends each category. A permitted event must arrive, and any other must wait while it is not permitted."""
        self.rounds += 1
        self.forbidden = {event for event in self.forbidden if not self.permitted(event[0], event[2])}
        expected = set()
        for name, node in self.nodes.items():
            for category in CATEGORIES:
                assert senders.post(node, f"/events/{category}", f"{name} round {self.rounds}\n".encode()).status == 200
                (expected if self.permitted(name, category) else self.forbidden).add((name, str(self.rounds), category))
        wait_until(lambda: expected <= self.arrived(), 90, lambda: f"permitted events wait: {expected - self.arrived()}")
        assert not self.forbidden & self.arrived(), "denied events have arrived"
        assert not any(node.total("dead_lettered") for node in (self.relay, *self.nodes.values()) if node.running())
