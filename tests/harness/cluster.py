"""A cluster of real processes, on loopback or in network namespaces. Tests get it from the fixture `make_cluster`:

    cluster = make_cluster("abc", broker={"workers": 2}).start()
    a, b, c = cluster
    a, b, c, r = make_cluster("abc", etcd=True, replicants="r").start()
"""
import contextlib
import copy
import itertools
import json
import pathlib
import re
import subprocess

from harness.namespaces import Namespaces
from harness.node import NoStatus, Node, status_at
from harness.waiting import wait_until

DEFAULT_PORTS = {"mqtt": 1883, "metadata": 4370, "messages": 5370, "etcd": 6370, "api": 18083}
# With these tables, a durable session gets each message once, however slow the nodes are.
LOSSLESS = {"broker": {"mqueue_messages_max": 1_000_000, "mqueue_bytes_max": "256MiB"}, "cluster": {"absent_session": "refuse"}}
# A longer election timeout than the default, so that a busy machine rarely changes the leader.
ETCD_TIMEOUTS = {"heartbeat_interval": "250ms", "election_timeout": "2s"}
TRANSIENT = re.compile("NO_QUORUM|is not up|has no quorum")  # refusals that a busy machine can cause
# With this peer_timeout, a busy machine makes no node suspect. The other nodes still notice a killed one at once.
PATIENT = "1m"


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
        if not self.running():
            raise NoStatus(f"{self.name} has ended:\n{self.log()[-3000:]}")
        return status_at(self.tables["api"]["socket"], 60)

    def view(self):
        """Returns the state of the cluster as this node sees it."""
        return self.status()["cluster"]

    def membership(self):
        return self.view()["membership"]

    def wait_membership(self, state, cause=""):
        wait_status(lambda: (seen := self.membership())["state"] == state and cause in seen["cause"],
                    lambda: f"{self.name} is {state}, {cause!r}: {self.membership()}\n{self.log()[-3000:]}")

    def verb(self, *arguments):
        """Runs a verb of the command line for this node, again while the cluster has no quorum. Returns the last run."""
        def attempt():
            done = self.command(*arguments, "-c", self.config_path, "--json", seconds=90)
            return not TRANSIENT.search(done.stdout + done.stderr) and done
        return wait_until(attempt, 90, f"a quorum for {arguments}", step=0.2)

    def must(self, *arguments):
        done = self.verb(*arguments)
        assert done.returncode == 0, f"{arguments} at {self.name}: {done.stdout}{done.stderr}\n{self.log()[-3000:]}"
        return json.loads(done.stdout)

    def etcd_pid(self):
        """Returns the process id of the node's etcd member, or None."""
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                if re.search(rf"\(etcd\) [^Z] {self.pid} ", stat.read_text()):
                    return int(stat.parent.name)
        return None

    def peer(self, other):
        return next(row for row in self.view()["peers"] if row["name"] == other.name)

    def wait_peer(self, other, *states):
        wait_status(lambda: any(row["name"] == other.name and row["state"] in states for row in self.view()["peers"]),
                    lambda: f"{other.name} {states} at {self.name}: {self.view()['peers']}")

    def dropped_for(self, other):
        """Returns the number of messages that this process has not sent to the other node."""
        row = self.peer(other)
        return row["dropped_unreachable"] + row["dropped_queue_full"]


class Cluster:
    def __init__(self, net, names="abc", *, etcd=False, replicants=(), namespaces=False, default_ports=False, peer_timeout=None,
                 **tables):
        """`tables` are added to the configuration of each node. cut() needs `namespaces`. Without them, the nodes have free
        ports of 127.0.0.1, or with `default_ports` the addresses from 127.0.0.11 on. With `etcd` or `replicants`, `names` are
        cores and seeds; otherwise they are static peers. Without `peer_timeout`, the nodes have its default."""
        self.etcd, self.seeds, self.replicants = etcd or bool(replicants), list(names), list(replicants)
        self.added, self.formed = tables, False
        names = self.seeds + self.replicants
        self.net, self.pki, self.peer_timeout = net, net.folder / "pki", peer_timeout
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

    def add(self, name, **keys):
        """Returns a further node on loopback, neither started nor invited. `keys` are added to its table [cluster]."""
        self.hosts[name], self.ports[name] = "127.0.0.1", {kind: self.net.ports.take() for kind in DEFAULT_PORTS}
        tables = self.configuration(name, self.added)
        tables["cluster"].update(keys)
        self.nodes.append(ClusterNode(self, name, tables))
        self.net.nodes.append(self.nodes[-1])
        return self.nodes[-1]

    def seed(self, name):
        return f"{name}@{self.address(name, 'metadata')}"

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
                        "seeds" if self.etcd else "peers": [self.seed(seed) for seed in self.seeds]},
        }
        if self.etcd:
            tables["cluster"].update(role="replicant" if name in self.replicants else "core",
                                     store={"bind": self.address(name, "etcd"), **ETCD_TIMEOUTS})
        if self.peer_timeout:
            tables["cluster"]["peer_timeout"] = self.peer_timeout
        for title, table in copy.deepcopy(added).items():
            tables[title] = {**tables.get(title, {}), **table} if isinstance(table, dict) else table
        return tables

    def start(self):
        """Starts the nodes that do not run, and waits until all nodes agree."""
        for node in [node.launch() for node in self if node.process is None]:
            node.wait_ready(60)
        if self.etcd and not self.formed:
            self.form()
        if self.etcd:
            self.wait_members().wait_replicas()
        self.wait_agreed()
        return self

    def form(self):
        first, self.formed = self.nodes[0], True
        if len(self.seeds) == 1:
            first.must("cluster", "init")
        first.wait_membership("member")
        for name in self.replicants:
            first.must("cluster", "invite", name, "--role", "replicant")

    def wait_members(self, nodes=None):
        """Waits until the nodes (default: the running ones) are active members of one cluster, and have a quorum."""
        nodes = nodes or self.running()
        names = {node.name for node in nodes}

        def complete(view):
            membership = view["membership"]
            return (membership["state"] == "member" and membership["quorum"]
                    and names <= {row["name"] for row in membership["members"] if row["state"] == "active"}
                    and names <= {view["node"], *(peer["name"] for peer in view["peers"] if peer["state"] == "up")})
        wait_until(lambda: all(complete(node.view()) for node in nodes), 120,
                   lambda: "members:\n" + "\n".join(f"{node.membership()}\n{node.log()[-2000:]}" for node in nodes), step=0.25)
        assert len({node.membership()["cluster_id"] for node in nodes}) == 1  # once
        return self

    def wait_replicas(self):
        """Waits until the running nodes serve durable sessions with all their replicas."""
        wait_status(lambda: all(view["owns_sessions"] and not view["replicas_missing"] for view in map(ClusterNode.view, self.running())),
                    lambda: f"replicas:\n{self.describe()}")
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
            for log in node.data.glob("cluster/etcd-*/member/wal/*"):  # 128 MB for each core
                log.unlink(missing_ok=True)
        if self.namespaces:
            self.namespaces.end()
