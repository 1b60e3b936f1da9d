"""tools/dev bench bulk: how much large messages and a large import delay other work in a cluster. Needs root.

Three cores and a replicant run in network namespaces. Each sends 100 Mbit/s to the others, behind a queue of 200 ms."""
import argparse
import concurrent.futures
import itertools
import multiprocessing
import os
import pathlib
import statistics
import subprocess
import time
from typing import NamedTuple

from harness import config_api, wire
from harness.client import Client
from harness.cluster import Cluster
from harness.devices import connect
from harness.tables import HASH, change
from harness.waiting import wait_until
from servers import fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
PROBES_A_SECOND = 50


class Server(NamedTuple):
    host: str
    mqtt_port: int


def limit_rate(cluster: Cluster) -> None:
    """Packets to clients match no filter, and pass without a limit."""
    commands = ["qdisc add dev eth0 root handle 1: htb",
                "class add dev eth0 parent 1: classid 1:1 htb rate 100mbit burst 64k cburst 64k quantum 1514",
                "qdisc add dev eth0 parent 1:1 bfifo limit 2500000",
                *(f"filter add dev eth0 parent 1: protocol ip u32 match ip dst {node.host} flowid 1:1" for node in cluster)]
    for node in cluster:
        with cluster.namespaces.inside(node.name):
            subprocess.run(["tc", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def pair(source: Server, to: Server, topic: str, durable: bool) -> tuple[Client, Client]:
    subscriber = connect(to, f"to-{topic}", durable)
    subscriber.subscribe(topic, 1)
    return Client(source.mqtt_port, 4, source.host).connect(), subscriber


def send_large(source: Server, to: Server, durable: bool, size: int, until: float) -> int:
    publisher, subscriber = pair(source, to, topic := f"large-{until}", durable)
    count, rest = 0, os.urandom(size - 8)
    while time.monotonic() < until:
        publisher.publish(topic, payload := os.urandom(8) + rest, 1)
        subscriber.message(topic, payload)
        count += 1
    return count


def probe(source: Server, to: Server, durable: bool, seconds: int) -> str:
    """Sends at a fixed rate, without waiting for earlier messages."""
    publisher, subscriber = pair(source, to, topic := f"small-{time.monotonic()}", durable)
    numbers = range(1, seconds * PROBES_A_SECOND)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        delays = pool.submit(lambda: [-float(subscriber.message(topic).payload) + time.monotonic() for _ in numbers])
        for number in numbers:
            publisher.send(wire.publish(4, topic, str(time.monotonic()), 1, number))
            time.sleep(1 / PROBES_A_SECOND)
    percentiles = statistics.quantiles(delays.result(), n=100)
    return f"p50 {percentiles[49] * 1000:6.1f} ms, p99 {percentiles[98] * 1000:6.1f} ms"


def messages(cluster: Cluster, options: argparse.Namespace) -> None:
    source, to = (Server(node.host, node.mqtt_port) for node in cluster.nodes[:2])
    for durable in (False, True):
        print(f"  {'durable' if durable else 'memory'} sessions alone: {probe(source, to, durable, options.seconds)}")
        for stored in (False, True):
            # A thread would delay the probe.
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
                large = pool.submit(send_large, source, to, stored, options.bytes, time.monotonic() + options.seconds)
                result = probe(source, to, durable, options.seconds)
            print(f"    beside {large.result():2} large messages for a {'durable' if stored else 'memory '} session: {result}")


def changes(cluster: Cluster, number: int) -> tuple[float, float]:
    """Returns the seconds until a ban has ended a connection to the replicant, and until all nodes use a new setting."""
    first, *_, replicant = cluster
    client, text = connect(replicant, f"banned-{number}", False), config_api.edited(first, number)
    began = time.monotonic()
    change(first, "POST", "banned", {"as": "clientid", "who": f"banned-{number}"})
    client.expect("disconnect")
    banned = time.monotonic()
    config_api.answer(first, "/apply", {"text": text})
    wait_until(lambda: all(config_api.limit_of(node) == number for node in cluster), 60, step=0.05)
    return banned - began, time.monotonic() - banned


def imports(cluster: Cluster, options: argparse.Namespace) -> None:
    def report(title: str, rounds: list[tuple[float, float]]) -> None:
        ban, setting = (f"median {statistics.median(times):.2f} s, max {max(times):.2f} s" for times in zip(*rounds))
        print(f"  {title}, {len(rounds)} times: ban {ban}; setting {setting}")
    first, file, numbers = cluster.nodes[0], cluster.net.folder / "users", itertools.count(100)
    file.write_text("".join(f"user-{number}:{HASH}\n" for number in range(options.users)))
    report("alone", [changes(cluster, next(numbers)) for _ in range(3)])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        began, rounds = time.monotonic(), []
        running = pool.submit(first.command, "users", "import", file, "-c", first.config_path, seconds=450)
        while not rounds or not concurrent.futures.wait([running], 3).done:
            rounds.append(changes(cluster, next(numbers)))
    report(f"beside an import of {time.monotonic() - began:.0f} s", rounds)
    assert running.result().returncode == 0, running.result().stderr


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench bulk", description=__doc__)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--only", choices=["messages", "imports"])
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--bytes", type=int, default=8_000_000)
    parser.add_argument("--users", type=int, default=100_000)
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    with fresh_net(options.program, "bulk") as net:
        cluster = Cluster(net, "abc", replicants="r", namespaces=True, broker={"packet_max": "16MiB"})
        try:
            limit_rate(cluster)
            cluster.start()
            for part in (messages, imports):
                if options.only in (None, part.__name__):
                    part(cluster, options)
        finally:
            cluster.end()


if __name__ == "__main__":
    main()
