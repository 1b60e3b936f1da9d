"""The sites of a company with their traffic, for the tests of the dashboard.

    press-shop (Osaka), with a backlog behind a slow link ──► relay-jp (Tokyo) ──┐
    warehouse (Lyon) ────────────────────────────────────────────────────────────┴─► fra-1, fra-2, fra-3 ──► archive (Dublin)
"""
import collections
import contextlib
import os
import threading
import time

from harness import wire, writers
from harness.client import Closed, Session
from harness.cluster import PATIENT, Cluster
from harness.waiting import patience, wait_until

FLOOD = "vibration-0417"
TICK_SECONDS = 0.5
# Client id: (index of its node, messages for each tick).
PUBLISHERS = {FLOOD: (1, 120), "plc-line-1": (0, 9), "plc-line-2": (2, 7), "scanner-dock-4": (0, 4), "oven-12": (1, 2), "gate-east": (2, 1)}
BACKLOG_LINES = 200_000  # an hour at the rate of the slow link


class Company:
    def __init__(self, net):
        self.net, self.stopping, self.connects = net, threading.Event(), collections.Counter()
        self.cluster = Cluster(net, ["fra-1", "fra-2", "fra-3"], etcd=True, peer_timeout=PATIENT, node={"site": "Frankfurt"})
        # The archive takes one tree of topics, so events of the route "surplus" wait.
        self.archive = net.node("archive", receiver={"peer": [{"name": "fra-*", "topics": ["audit/#"]}]},
                                routes=[{"name": "all", "to": ["files"]}], **self.identity("archive", "Dublin"))
        for node in self.cluster:
            self.add_events(node)
        self.first = self.cluster.nodes[0]
        relay = net.relay("relay-jp", [self.first], **self.identity("relay-jp", "Tokyo"))
        self.behind = net.edge("press-shop", [relay], upstream={"rate": "16KiB/s", "compress": "none"},
                               routes=[{"name": "telemetry", "to": ["next"]}], **self.identity("press-shop", "Osaka"))
        self.healthy = net.edge("warehouse", [self.first], **self.identity("warehouse", "Lyon"))
        self.outside = [self.archive, relay, self.behind, self.healthy]

    def identity(self, name, site):
        return {"node": {"site": site}, "tls": self.cluster.certificate(name, "--ip", "127.0.0.1")}

    def add_events(self, node):
        (node.folder / "events").mkdir()
        node.tables["receiver"] = {"link": f"127.0.0.1:{self.net.ports.take()}", "dir": node.folder / "events",
                                   "peer": [{"name": "relay-jp", "relays": ["*"]}, {"name": "warehouse"}]}
        node.tables["upstream"] = [{"name": "archive", "addresses": [self.archive.link]}]
        node.tables["route"] = [*({"name": name, "topics": [f"{name}/#"], "category": name, "to": ["archive"]}
                                  for name in ("audit", "surplus")), {"name": "plants", "to": ["files"]}]
        node.write_config()

    def start(self):
        backlog = self.behind.source_dir / "presses/1.log"
        writers.append_lines(backlog, "press", 0, BACKLOG_LINES)
        os.utime(backlog, (time.time() - 2500,) * 2)
        for node in self.outside:
            node.start(60)
        self.cluster.start()
        historian = self.connect("historian")
        historian.subscribe("plant/+/state", 1)
        historian.disconnect()
        for line in ("line-1", "line-2", "paint"):
            self.publish(f"plant/{line}/state", '{"running": true}', retain=True)
        self.publish("surplus/1", "rejected by the archive")
        for name in PUBLISHERS:
            threading.Thread(target=self.run_publisher, args=(name,), daemon=True).start()
        threading.Thread(target=self.run_producer, daemon=True).start()
        return self

    def connect(self, name, index=0, **options):
        """Returns a client. A node refuses clients while a busy machine keeps it from its peers."""
        def attempt():
            with contextlib.suppress(OSError, Closed, AssertionError):
                return Session(self.cluster.nodes[index].mqtt_port, name, **options)
            return None
        return wait_until(attempt, 60, f"a connection for {name!r}", step=0.2)

    def publish(self, topic, payload, **options):
        client = self.connect("operator", clean=True)
        client.send_publish(topic, payload, 1, 1, **options)
        client.socket.settimeout(patience(60))
        client.expect("puback")
        client.disconnect()

    def run_publisher(self, name):
        index, count = PUBLISHERS[name]
        topic = f"audit/{name}" if name == "gate-east" else f"readings/{name}"
        while not self.stopping.wait(TICK_SECONDS):
            with contextlib.suppress(OSError, Closed, AssertionError):
                client = Session(self.cluster.nodes[index].mqtt_port, name, clean=True)
                self.connects[name] += 1
                with client.socket:
                    while not self.stopping.wait(TICK_SECONDS):
                        client.socket.sendall(wire.publish(4, topic, b"x" * 200) * count)

    def run_producer(self):
        while not self.stopping.wait(1):
            writers.append_lines(self.healthy.source_dir / "orders/1.log", "order", 0, 40)

    def close(self):
        self.stopping.set()
        self.cluster.end()
        self.net.end()
