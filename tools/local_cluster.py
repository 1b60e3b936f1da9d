"""A cluster on this machine. As root, each node has a network namespace; otherwise the nodes listen on loopback.
Configurations, logs and data are in build/cluster, or in $PH_CLUSTER_DIR. `up` and `chaos` delete those of their last run."""
import argparse
import contextlib
import json
import multiprocessing
import os
import pathlib
import random
import shutil
import signal
import socket
import string
import sys

TREE = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(TREE / "tests"))

from harness import namespaces  # noqa: E402
from harness.accident_chaos import AccidentChaos  # noqa: E402
from harness.chaos import Chaos  # noqa: E402
from harness.cluster import LOSSLESS, Cluster  # noqa: E402
from harness.transports import read_all  # noqa: E402
from harness.net import Net  # noqa: E402
from harness.node import binary  # noqa: E402

FOLDER = pathlib.Path(os.environ.get("PH_CLUSTER_DIR") or TREE / "build/cluster").resolve()
CONTROL = FOLDER / "control"
POLICIES = ("auto", "new", "refuse")


@contextlib.contextmanager
def new_cluster(folder, *arguments, **options):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    cluster = Cluster(Net(binary(), folder, random.Random()), *arguments, **options)
    try:
        yield cluster
    finally:
        cluster.end()


class Supervisor:
    """The background process that owns nodes and namespaces. It executes one verb for each connection to CONTROL."""

    def __init__(self, cluster):
        self.cluster, self.frozen = cluster, set()

    def node(self, name):
        nodes = {node.name: node for node in self.cluster}
        assert name in nodes, f"there is no node {name}, only {', '.join(nodes)}"
        return nodes[name]

    def execute(self, verb, node=None, to=None, one_way=None):
        if verb == "down":
            self.cluster.end()
            CONTROL.unlink()
            return "all nodes have ended"
        if verb in ("cut", "heal"):
            assert self.cluster.namespaces, f"`{verb}` needs network namespaces: run `up` as root, without --loopback"
        if verb == "cut":
            self.cluster.cut(self.node(node), self.node(to), one_way)
        elif verb == "heal":
            self.cluster.heal()
        elif node:
            self.change(self.node(node), verb)
        return self.status()

    def change(self, node, verb):
        if not node.running():
            assert verb == "start", f"{node.name} does not run"
            node.end()
        getattr(node, verb)()
        self.frozen = self.frozen | {node} if verb == "freeze" else self.frozen - {node}

    def status(self):
        lines, active = [], [node for node in self.cluster if node.running() and node not in self.frozen]
        for node in self.cluster:
            state = "frozen" if node in self.frozen else "stopped"
            if node in active:
                state = "peers: " + ", ".join(sorted(f"{peer['name']} {peer['state']}" for peer in node.view()["peers"]))
                state += "; no quorum" if self.cluster.etcd and not node.membership()["quorum"] else ""
            lines.append(f"{node.name}  {node.host}:{node.mqtt_port}  {state}")
        cuts = sorted(self.cluster.namespaces.cuts) if self.cluster.namespaces else []
        lines += [f"cut from {source} to {to}" for source, to in cuts]
        if not cuts and active == self.cluster.nodes and self.cluster.agreed():
            lines.append("the digests are equal")
        return "\n".join(lines)

    def serve(self, listener):
        while CONTROL.exists():
            with contextlib.suppress(OSError, ValueError), listener.accept()[0] as connection:
                request = json.loads(read_all(connection))
                try:
                    answer = {"text": self.execute(**request)}
                except (AssertionError, OSError) as error:
                    answer = {"error": str(error)}
                connection.sendall(json.dumps(answer).encode())


def ask(**request):
    """Returns the answer of the supervisor, or None if there is none."""
    with contextlib.suppress(OSError, ValueError), socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(CONTROL))
        connection.sendall(json.dumps(request).encode())
        connection.shutdown(socket.SHUT_WR)
        return json.loads(read_all(connection))
    return None


def supervise(listener, options):
    os.setsid()
    with open(FOLDER / "log", "w") as log:
        for descriptor in range(3):
            os.dup2(log.fileno(), descriptor)
    with new_cluster(FOLDER / "nodes", string.ascii_lowercase[:options.nodes], default_ports=True,
                     etcd=not options.no_etcd, replicants=[f"r{n + 1}" for n in range(options.replicants)],
                     namespaces=not options.loopback and namespaces.available()) as cluster:
        Supervisor(cluster.start()).serve(listener)


def up(options):
    if ask(verb="status"):
        sys.exit("a cluster runs already; `tools/dev cluster down` ends it")
    if not options.no_etcd and not shutil.which("etcd"):
        sys.exit("cores need the package etcd-server; `up --no-etcd` starts static peers")
    FOLDER.mkdir(parents=True, exist_ok=True)
    CONTROL.unlink(missing_ok=True)
    listener = socket.create_server(str(CONTROL), family=socket.AF_UNIX)
    listener.settimeout(5)  # the supervisor also ends if its folder is deleted
    if os.fork() == 0:
        supervise(listener, options)
        return
    listener.close()
    report(ask(verb="status") or {"error": (FOLDER / "log").read_text()})
    print(f"details: {binary()} cluster status -c {FOLDER}/nodes/a/posthouse.toml")


def report(answer):
    if "error" in answer:
        sys.exit(answer["error"])
    print(answer["text"])


def run_chaos(policy, options):
    limits = {} if options.etcd else LOSSLESS["broker"]  # without a failover, a queue grows as long as its node is away
    with new_cluster(FOLDER / f"chaos-{policy}", namespaces=True, broker={**limits, "workers": 2},
                     cluster={"absent_session": policy}, replicants="rs" if options.etcd else "") as cluster:
        run = (AccidentChaos if options.etcd else Chaos)(cluster, random.Random(options.seed))
        run.run(options.seconds)
    slowest = max(run.agreement_seconds)
    if slowest > run.agreement_seconds_max:
        run.violations.append(f"the digests differed for more than {run.agreement_seconds_max} s")
    print("\n".join([f'absent_session = "{policy}", seed {options.seed}: {run.round} rounds, {len(run.violations)} violations',
                     f"{slowest:8.1f} s at most until the digests were equal",
                     *(f"{count:8} {name}" for name, count in sorted(run.figures.items())), *run.violations]))
    sys.exit(bool(run.violations))


def chaos(options):
    if not namespaces.available():
        sys.exit("`chaos` needs network namespaces: run it as root")
    print(f"seed {options.seed}, logs in {FOLDER}", flush=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    runs = [multiprocessing.get_context("fork").Process(target=run_chaos, args=(policy, options), daemon=True)
            for policy in set(options.absent_session)]
    for run in runs:
        run.start()
    for run in runs:
        run.join()
    sys.exit(any(run.exitcode for run in runs))


def parse_arguments():
    parser = argparse.ArgumentParser(prog="tools/dev cluster", description=__doc__)
    add = parser.add_subparsers(dest="verb", required=True, metavar="COMMAND").add_parser
    verb = add("up", help="start the cores a, b and c in the background")
    verb.add_argument("--nodes", type=int, default=3, choices=range(2, 10), help="number of cores")
    kind = verb.add_mutually_exclusive_group()
    kind.add_argument("--replicants", type=int, default=0, choices=range(10), help="add the replicants r1, r2, ...")
    kind.add_argument("--no-etcd", action="store_true", help="use static peers, each with its own users and sessions")
    verb.add_argument("--loopback", action="store_true", help="use the addresses from 127.0.0.11 on, also as root")
    add("status", help="print each node's address and the state of its peers")
    verb = add("cut", help="discard the packets between two nodes; with one-way, only those from the first to the second")
    verb.add_argument("node")
    verb.add_argument("to")
    verb.add_argument("one_way", nargs="?", choices=["one-way"])
    add("heal", help="end all cuts")
    for name, text in {"freeze": "stop a node with SIGSTOP", "thaw": "continue a frozen node",
                       "kill": "end a node with SIGKILL", "start": "start a killed node with its data"}.items():
        add(name, help=text).add_argument("node")
    add("down", help="end all nodes")
    verb = add("chaos", help="check the guarantees under random faults, in a separate cluster behind HAProxy")
    verb.add_argument("--seconds", type=int, default=1800)
    verb.add_argument("--etcd", action="store_true", help="three cores and two replicants, with joins, leaves, bad disks and clocks")
    verb.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    verb.add_argument("--absent-session", nargs="+", choices=POLICIES, default=["auto"], help="one cluster for each value")
    return parser.parse_args()


def main():
    options = parse_arguments()
    if options.verb == "up":
        up(options)
    elif options.verb == "chaos":
        chaos(options)
    else:
        report(ask(**vars(options)) or {"error": "no cluster runs; `tools/dev cluster up` starts one"})


if __name__ == "__main__":
    main()
