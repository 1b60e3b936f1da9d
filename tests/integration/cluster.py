"""A cluster of real processes, on loopback or in network namespaces. Tests get it from the fixture `make_cluster`:

    cluster = make_cluster("abc", broker={"workers": 2}).start()
    a, b, c = cluster
"""
import contextlib
import copy
import itertools
import json
import os
import re
import subprocess
import unittest

from namespaces import Namespaces
from node import Node, UnixConnection
from waiting import patience, wait_until

DEFAULT_PORTS = {"mqtt": 1883, "metadata": 4370, "messages": 5370, "api": 18083}
# With these tables, a durable session gets each message once, however slow the nodes are.
LOSSLESS = {"broker": {"mqueue_messages_max": 1_000_000, "mqueue_bytes_max": "256MiB"}, "cluster": {"absent_session": "refuse"}}
SILENT_PEER = re.compile("cluster_peer_changed.*(heartbeat|no answer)")


def wait_status(condition, what):
    wait_until(condition, 60, what, step=0.1)  # a node renews the status of its cluster at this interval


class ClusterNode(Node):
    def __init__(self, cluster, name, tables):
        super().__init__(cluster.net.program, cluster.net.folder, name, tables)
        self.namespaces, self.host, self.ports = cluster.namespaces, cluster.hosts[name], cluster.ports[name]

    def launch(self, **environment):
        with self.namespaces.inside(self.name) if self.namespaces else contextlib.nullcontext():
            return super().launch(**environment)

    def status(self):
        """Returns the status without a further process, because tests ask for it often."""
        assert self.running(), f"{self.name} has ended:\n{self.log()[-3000:]}"
        with contextlib.closing(UnixConnection(self.tables["api"]["socket"], patience(60))) as api:
            api.request("GET", "/api/v5/status")
            return json.load(api.getresponse())

    def view(self):
        """Returns the state of the cluster as this node sees it."""
        return self.status()["cluster"]

    def peer(self, other):
        return next(row for row in self.view()["peers"] if row["name"] == other.name)

    def wait_peer(self, other, *states):
        wait_status(lambda: self.peer(other)["state"] in states, lambda: f"{states} at {self.name}: {self.peer(other)}")

    def dropped_for(self, other):
        """Returns the number of messages that this process has not sent to the other node."""
        row = self.peer(other)
        return row["dropped_unreachable"] + row["dropped_queue_full"]


class Cluster:
    def __init__(self, net, names="abc", *, namespaces=False, default_ports=False, **tables):
        """`tables` are added to the configuration of each node. cut() needs `namespaces`. Without them, the nodes have free
        ports of 127.0.0.1, or with `default_ports` the addresses from 127.0.0.11 on."""
        self.net, self.pki, self.early_timeouts = net, net.folder / "pki", 0
        self.namespaces = Namespaces(names) if namespaces else None
        self.hosts = self.namespaces.addresses if namespaces else {
            name: f"127.0.0.{number if default_ports else 1}" for number, name in enumerate(names, 11)}
        self.ports = {name: DEFAULT_PORTS if namespaces or default_ports else {
            kind: net.ports.take() for kind in DEFAULT_PORTS} for name in names}
        self.run_pki("init")
        self.nodes = [ClusterNode(self, name, self.configuration(name, tables)) for name in names]
        net.nodes.extend(self.nodes)

    def __iter__(self):
        return iter(self.nodes)

    def run_pki(self, verb, *arguments):
        subprocess.run([self.net.program, "pki", verb, self.pki, *arguments], check=True, stdout=subprocess.DEVNULL)

    def certificate(self, name, *options):
        """Issues a certificate of the cluster's authority, and returns its table [tls]."""
        self.run_pki("issue", name, *options)
        return {"ca": self.pki / "ca.crt", "cert": self.pki / f"{name}.crt", "key": self.pki / f"{name}.key"}

    def address(self, name, kind):
        return f"{self.hosts[name]}:{self.ports[name][kind]}"

    def configuration(self, name, added):
        tables = {
            "node": {"site": "cluster"},
            "tls": self.certificate(name, "--ip", self.hosts[name]),
            "api": {"bind": self.address(name, "api")},
            "listener": [{"name": "plain", "bind": self.address(name, "mqtt"), "tls": False, "allow_anonymous": True}],
            "broker": {"workers": 1, "response_information": name},
            "cluster": {"bind": self.address(name, "metadata"), "messages_bind": self.address(name, "messages"),
                        "peers": [f"{peer}@{self.address(peer, 'metadata')}" for peer in self.hosts]},
        }
        for title, table in copy.deepcopy(added).items():
            tables[title] = {**tables.get(title, {}), **table} if isinstance(table, dict) else table
        return tables

    def start(self):
        """Starts the nodes that do not run, and waits until all nodes agree."""
        for node in [node.launch() for node in self if node.process is None]:
            node.wait_ready(60)
        self.wait_agreed()
        self.early_timeouts = self.timeouts()
        return self

    def running(self):
        return [node for node in self if node.process is not None]

    def agreed(self, nodes=None, routes=None):
        """Returns true if the nodes (default: the running ones) are up for each other and have equal digests. A status may
        be older than the last SUBACK, so `routes` gives the expected number of routes in the whole cluster."""
        views = {node.name: node.view() for node in nodes or self.running()}
        return len({(view["routes_digest"], view["retained_digest"]) for view in views.values()}) == 1 and all(
            view["ready"] and routes in (None, view["routes"] + sum(peer["routes"] for peer in view["peers"]))
            and all(peer["state"] == "up" and peer["in_sync"] for peer in view["peers"] if peer["name"] in views)
            for view in views.values())

    def wait_agreed(self, nodes=None, routes=None):
        wait_status(lambda: self.agreed(nodes, routes), lambda: f"agreement, routes={routes}:\n{self.describe(nodes)}")
        return self

    def wait_drained(self):
        """Waits until no spool has a record and all session moves have ended."""
        def drained(view):
            return not (view["forwarding_records"] or view["held"] or any(peer["spool_records"] for peer in view["peers"]))
        wait_status(lambda: all(drained(node.view()) for node in self), lambda: f"empty spools:\n{self.describe()}")

    def describe(self, nodes=None):
        return "\n".join(json.dumps(node.view()) for node in nodes or self.running())

    def total(self, counter):
        """Returns the sum of a counter of the hub, or of one for each peer, over the running nodes."""
        views = [node.view() for node in self.running()]
        return sum(view[counter] if counter in view else sum(peer[counter] for peer in view["peers"]) for view in views)

    def timeouts(self):
        return sum(len(SILENT_PEER.findall(node.log(whole=True))) for node in self)

    def starved(self):
        """Returns true if a timeout between the nodes has expired since start()."""
        return self.timeouts() > self.early_timeouts

    @contextlib.contextmanager
    def unless_starved(self):
        """Encloses checks of guarantees that apply only between reachable nodes. If a check of a short form fails after a
        node had no processor time for seconds, the test is skipped."""
        try:
            yield
        except (AssertionError, TimeoutError):
            if self.starved() and not os.environ.get("PH_FULL"):
                raise unittest.SkipTest("the machine is so busy that a node was unreachable") from None
            raise

    def cut(self, source, to, one_way=False):
        self.namespaces.cut(source.name, to.name)
        if not one_way:
            self.namespaces.cut(to.name, source.name)

    def split(self, *sides):
        """Cuts each list of nodes off from the other lists."""
        for one, other in itertools.combinations(sides, 2):
            for pair in itertools.product(one, other):
                self.cut(*pair)

    def heal(self):
        self.namespaces.heal()

    def end(self):
        for node in self:
            node.end()
        if self.namespaces:
            self.namespaces.end()
