"""tools/dev bench cluster: two nodes with mutual TLS on loopback, beside a single node in the same run."""
import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import random
import re
import select
import statistics
import subprocess
import sys
import tempfile
import time

from harness.cluster import LOSSLESS, Cluster
from harness.devices import connect, wire
from harness.net import Net
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
BROKER = {**LOSSLESS["broker"], "workers": 1, "subscriptions_max": 1_000_000}
KINDS = {"memory": False, "durable": True}
CLIENTS = 100
BATCH = 10  # SUBSCRIBE packets in one write; with fewer, this script limits the rate


@contextlib.contextmanager
def network(options):
    with tempfile.TemporaryDirectory(prefix="posthouse-bench-", dir="/var/tmp") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        try:
            yield net
        finally:
            net.end()


@contextlib.contextmanager
def nodes(options):
    """Yields a cluster of two nodes, and a node without a cluster."""
    with network(options) as net:
        single = net.node("single", listener=True, broker=BROKER).start()
        single.host = "127.0.0.1"
        yield Cluster(net, "ab", broker=BROKER).start(), single


def run_load(options, source, to, words):
    other = [f"subscribers_port={to.mqtt_port}", f"subscribers_pid={to.pid}"] if to is not source else []
    output = subprocess.check_output([options.load, f"127.0.0.1:{source.mqtt_port}", "pair", "qos=1", f"pid={source.pid}",
                                      f"seconds={options.seconds}", *words.split(), *other], text=True).split()
    return dict(zip(output[::2], map(float, output[1::2])))


def messages(options):
    print(f"QoS 1, 64 bytes, median of {options.runs} runs (target for memory sessions: 6 us on both nodes together)")
    for kind, publishers in (("memory", 4), ("memory", 50), ("durable", 50)):
        words = f"publishers={publishers} window=16 persistent={KINDS[kind]:d}"
        rows = {"one node": [], "two nodes": []}
        for _ in range(options.runs):
            with nodes(options) as (cluster, single):
                rows["one node"].append(run_load(options, single, single, words))
                rows["two nodes"].append(run_load(options, *cluster, words))
        for name, runs in rows.items():
            median = {key: statistics.median(run[key] for run in runs) for key in runs[0]}
            print(f"  {kind:8} {name:10} {publishers:2} pairs {1e6 / median['per_cpu_second']:6.2f} us of CPU per message, "
                  f"{median['delivered_per_s']:8,.0f} messages/s, p99 {median['p99_us'] / 1000:.1f} ms")


def subscribe_at_rate(options, source, to, durable):
    """Sends SUBSCRIBEs at an even rate; each latency counts from the time at which the packet was due. After every tenth
    SUBACK, publishes to that filter through `source` at once."""
    publisher = connect(source, "publisher", durable=False)
    clients = [connect(to, f"subscriber-{n}", durable) for n in range(CLIENTS)]
    by_descriptor = {client.socket.fileno(): client for client in clients}
    count, sent, published, arrived, latencies = min(options.rate * options.seconds, 65_000), 0, 0, 0, []
    packets = [wire.subscribe(5, f"t/{n}/+", n + 1) for n in range(count)]
    with select.epoll() as poll:
        for descriptor in by_descriptor:
            poll.register(descriptor, select.EPOLLIN)
        begun = time.monotonic()
        while (len(latencies) < count or arrived < published) and time.monotonic() < begun + options.seconds + 10:
            while sent < min(count, (time.monotonic() - begun) * options.rate):
                clients[sent // BATCH % CLIENTS].send(*packets[sent:sent + BATCH])
                sent += BATCH
            for descriptor, _ in poll.poll(0.001):
                for packet in by_descriptor[descriptor].receive_all():
                    if packet.type == "publish":
                        arrived += 1
                        continue
                    number = packet.id - 1
                    latencies.append(time.monotonic() - begun - number // BATCH * BATCH / options.rate)
                    if number % 10 == 0:
                        publisher.send(wire.publish(5, f"t/{number}/x"))
                        published += 1
    parts = statistics.quantiles(latencies, n=100)
    return (f"p50 {parts[49] * 1000:.1f} ms, p99 {parts[98] * 1000:.1f} ms, {len(latencies):,} of {count:,} answered, "
            f"{arrived:,} of {published:,} usable at once")


def subscriptions(options):
    print(f"SUBSCRIBE to SUBACK at {options.rate:,}/s (target: p99 under 50 ms)")
    for kind, durable in KINDS.items():
        with nodes(options) as (cluster, single):
            print(f"  {kind:8} one node   {subscribe_at_rate(options, single, single, durable)}")
            print(f"  {kind:8} two nodes  {subscribe_at_rate(options, *cluster, durable)}")


def pauses(client, topic, action):
    """Publishes each millisecond while the action runs. The longest wait for a PUBACK limits the worker's longest pause."""
    waits, begun = [], time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        done = pool.submit(action)
        while not waits or not done.done():
            sent = time.monotonic()
            client.send(wire.publish(5, topic, "x", 1)).expect("puback")
            waits.append(time.monotonic() - sent)
            time.sleep(0.001)
        done.result()
    return (f"longest wait {max(waits) * 1000:.1f} ms, {sum(wait > 0.01 for wait in waits)} of {len(waits):,} above 10 ms, "
            f"in {time.monotonic() - begun:.1f} s")


def anonymous_memory(node):
    return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[1]) * 1024


def filters(options):
    print(f"a node returns with {options.filters:,} filters (targets at the other node: pauses of 10 ms, 500 bytes per filter)")
    topic = f"load/c{options.filters // 2000 - 1}/x/none" if options.through_hub else "probe"
    for kind, durable in KINDS.items():
        with nodes(options) as (cluster, _):
            a, b = cluster
            probe, before = connect(a, "probe", durable=False), anonymous_memory(a)
            print(f"  {kind:8} at rest        {pauses(probe, topic, lambda: time.sleep(2))}")
            a.freeze()
            b.wait_peer(a, "down")
            clients = [connect(b, f"subscriber-{n}", durable) for n in range(options.filters // 2000)]
            for n, client in enumerate(clients):
                assert not any(client.subscribe([f"load/c{n}/+/f{f}" for f in range(2000)]))
            count = 2000 * len(clients)
            wait_until(lambda: b.view()["routes"] == count, 60, step=0.2)
            a.thaw()
            print(f"  {kind:8} first copy     {pauses(probe, topic, lambda: cluster.wait_agreed(routes=count))}")
            print(f"  {kind:8} memory         {(anonymous_memory(a) - before) / count:.0f} bytes per remote filter")
            b.kill()
            print(f"  {kind:8} after kill -9  {pauses(probe, topic, lambda: cluster.start().wait_agreed(routes=count * durable))}")


def main():
    parts = {part.__name__: part for part in (messages, subscriptions, filters)}
    parser = argparse.ArgumentParser(prog="tools/dev bench cluster", description=__doc__)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--through-hub", action="store_true", help="measure pauses with a topic that needs the routing table")
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--load", default=TREE / "build/release/tests/mqtt_load")
    for name, default in {"seconds": 2, "runs": 3, "rate": 10_000, "filters": 1_000_000}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    for name, part in parts.items():
        if options.only in (None, name):
            part(options)


if __name__ == "__main__":
    main()
