"""Changes of a regular table through random nodes of a cluster, with a record of those that were acknowledged."""
import contextlib
import http.client
import itertools
import random
import threading


def ban(node, who, **how):
    return node.request("POST", "/banned", {"as": "clientid", "who": who}, **how)


def banned(node):
    return {row["who"] for row in node.request("GET", "/banned").document["data"]}


class TableWriter(threading.Thread):
    """Adds and removes bans during a `with` block. A change without an acknowledgement may or may not be committed."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.added, self.removed = list(nodes), set(), set()
        self.paused, self.stopping = threading.Lock(), threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()

    def run(self):
        for number in itertools.takewhile(lambda _: not self.stopping.wait(0.3), itertools.count()):
            with self.paused, contextlib.suppress(OSError, http.client.HTTPException):
                node = random.choice(self.nodes)
                if number % 3 == 0 and self.added:
                    who = self.added.pop()
                    if node.request("DELETE", f"/banned/clientid/{who}", seconds=3).status == 204:
                        self.removed.add(who)
                elif ban(node, f"ban-{number}", seconds=3).status == 200:
                    self.added.add(f"ban-{number}")

    def lost(self):
        """Returns the acknowledged changes that a node lacks. Requires that the writer is paused or has ended."""
        copies = {node.name: banned(node) for node in self.nodes}
        return [(name, who) for name, rows in copies.items() for who in (self.added - rows) | (self.removed & rows)]
