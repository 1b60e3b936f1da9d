"""tools/dev bench replicas: the cost of a replica and of the copy of a spool, and the time of a failover, with three cores on loopback."""
import argparse
import contextlib
import os
import pathlib
import random
import re
import statistics
import tempfile
import time

from harness.cluster import Cluster
from harness.devices import Client, connect, wire
from harness.net import Net
from harness.waiting import wait_until
from events import cpu_seconds
from two_nodes import BROKER, run_load

TREE = pathlib.Path(__file__).resolve().parents[2]
AT_ONCE = 200  # connections


@contextlib.contextmanager
def cores(options, replicas, **tables):
    with tempfile.TemporaryDirectory(prefix="posthouse-bench-", dir="/var/tmp") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        try:
            yield Cluster(net, "abc", etcd=True, broker=BROKER, cluster={"replicas": replicas}, **tables).start()
        finally:
            net.end()


def resident_mib(pid):
    return int(re.search(r"VmRSS:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def measure(options, cluster, persistent=True):
    """Returns the CPU time of all nodes per message, the rate, and the p99 of the latency."""
    before = [cpu_seconds(node) for node in cluster]
    run = run_load(options, cluster.nodes[0], cluster.nodes[0], f"publishers=50 window=16 persistent={persistent:d}")
    used = [cpu_seconds(node) - seconds for node, seconds in zip(cluster, before)]
    return 1e6 / run["per_cpu_second"] * sum(used) / used[0], run["delivered_per_s"], run["p99_us"] / 1000


def messages(options):
    print(f"QoS 1 to durable sessions of the publisher's node, 64 bytes, median of {options.runs} alternating runs")
    with cores(options, 0) as alone, cores(options, 1) as replicated:
        node = replicated.nodes[0]
        print(f"  idle core: {resident_mib(node.pid):.0f} MiB resident, its etcd member {resident_mib(node.etcd_pid()):.0f} MiB")
        runs = [(measure(options, alone), measure(options, replicated)) for _ in range(options.runs)]
    for replicas, rows in enumerate(zip(*runs)):
        cost, rate, p99 = map(statistics.median, zip(*rows))
        print(f"  replicas = {replicas}: {cost:5.1f} us of CPU on all nodes, {rate:7,.0f} messages/s, p99 {p99:.1f} ms")


def events(options):
    print(f"QoS 1 into the spool of an upstream that is away, and to a subscriber, 64 bytes, median of {options.runs} alternating runs")

    def spooling(copies):
        return cores(options, 1, upstream=[{"name": "far", "addresses": ["127.0.0.1:1"], "tls": False}],
                     route=[{"name": "all", "topics": ["#"], "to": ["far"], "spool": {"copies": copies}}])
    with spooling(1) as one, spooling(2) as two:
        runs = [(measure(options, one, False), measure(options, two, False)) for _ in range(options.runs)]
    for copies, rows in enumerate(zip(*runs), 1):
        cost, rate, p99 = map(statistics.median, zip(*rows))
        print(f"  copies = {copies}: {cost:5.1f} us of CPU on all nodes, {rate:7,.0f} events/s, p99 {p99:.1f} ms")


def add_sessions(node, count):
    for first in range(0, count, AT_ONCE):
        clients = [Client(node.mqtt_port, 5, node.host).send(
            wire.connect(5, f"s{n}", clean=False, props={"session_expiry": 3600}), wire.subscribe(5, f"t/{n}", 1))
            for n in range(first, min(count, first + AT_ONCE))]
        for client in clients:
            assert client.receive().reason == 0 and client.receive().type == "suback"
            client.drop()


def failover(options):
    print(f"failover of a node with {options.sessions:,} sessions")
    for fault in ("kill", "freeze"):
        with cores(options, 1) as cluster:
            failed, *others = cluster
            add_sessions(failed, options.sessions)
            cluster.wait_replicas()
            getattr(failed, fault)()
            began = time.monotonic()
            assert connect(others[0], f"s{options.sessions - 1}").connack.present
            resumed = time.monotonic() - began
            wait_until(lambda: not any(node.view()["stand_ins"] for node in others), 300, step=0.1)
            print(f"  {fault:6} the last session resumes after {resumed:.1f} s; "
                  f"{sum(node.view()['sessions'] for node in others):,} have moved after {time.monotonic() - began:.1f} s")


def main():
    parts = {part.__name__: part for part in (messages, events, failover)}
    parser = argparse.ArgumentParser(prog="tools/dev bench replicas", description=__doc__)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--load", default=TREE / "build/release/tests/mqtt_load")
    for name, default in {"seconds": 2, "runs": 3, "sessions": 5000}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    for name, part in parts.items():
        if options.only in (None, name):
            part(options)


if __name__ == "__main__":
    main()
