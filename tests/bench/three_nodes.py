"""tools/dev bench scale: three nodes with mutual TLS on loopback while their routing table grows to a million routes.
appliance/service/cluster/docs/scale.md calculates a large cluster from the figures."""
import argparse
import contextlib
import os
import random
import resource
import statistics
import sys
import time

from events import cpu_seconds
from two_nodes import BROKER, KINDS, TREE, Cluster, anonymous_memory, connect, network, wire

FILTERS = 1000  # of one client
WINDOW = 32  # messages in flight while CPU time is measured; within the Receive Maximum of a node


@contextlib.contextmanager
def three_nodes(options):
    with network(options) as net:
        cluster = Cluster(net, "abc", broker={**BROKER, "sessions_per_user_max": 1_000_000, "sessions_per_address_max": 1_000_000})
        for node in cluster:
            node.tables["listener"][0]["connections_max"] = options.connections + options.routes // FILTERS
            node.write_config()
        yield cluster.start()


class Usage:
    """CPU time and memory that the nodes have used since the construction."""

    def __init__(self, cluster):
        self.before = {node: (cpu_seconds(node), anonymous_memory(node)) for node in cluster}

    def cpu(self, count):
        return " / ".join(f"{(cpu_seconds(node) - cpu) / count * 1e6:.1f}" for node, (cpu, _) in self.before.items()) + " us"

    def memory(self, count):
        return " / ".join(f"{(anonymous_memory(node) - size) / count:.0f}" for node, (_, size) in self.before.items()) + " bytes"


def latency(action, count):
    waits = []
    for number in range(count):
        begun = time.monotonic()
        action(number)
        waits.append((time.monotonic() - begun) * 1000)
    parts = statistics.quantiles(waits, n=100)
    return f"p50 {parts[49]:.2f} ms, p99 {parts[98]:.2f} ms"


def grow(nodes, clients, count, durable):
    """Adds clients to the nodes in turn until they have `count` filters. The nodes work at the same time."""
    while len(clients) * FILTERS < count:
        for node in nodes:
            first = len(clients) * FILTERS
            clients.append(connect(node, f"subscriber-{first}", durable))
            clients[-1].send(wire.subscribe(5, [(f"bench/{first + n}/#", 1) for n in range(FILTERS)], 1))
        for client in clients[-len(nodes):]:
            assert set(client.expect("suback").reasons) == {1}


def exchange(publisher, subscriber, topics):
    """Publishes with QoS 1, and waits for the messages and their acknowledgements."""
    publisher.send(*(wire.publish(5, topic, "x" * 256, 1, n + 1) for n, topic in enumerate(topics)))
    missing = len(topics)
    while missing:
        packets = list(subscriber.receive_all())
        subscriber.send(*(wire.ack(wire.PUBACK, packet.id) for packet in packets))
        missing -= len(packets)
    for _ in topics:
        publisher.expect("puback")


def publish_to_any(publisher, clients, count):
    """Publishes to random filters of a random client of the first node."""
    number = random.randrange(0, len(clients), 2)
    exchange(publisher, clients[number], [f"bench/{number * FILTERS + random.randrange(FILTERS)}/test" for _ in range(count)])


def propagate(publisher, subscriber, number):
    """Subscribes, and publishes on the other node until a message arrives. PUBACK shows whether that node has the route."""
    subscriber.subscribe([f"new/{number}/#"])
    for _ in range(10_000):
        if publisher.send(wire.publish(5, f"new/{number}/x", "x", 1)).expect("puback").reason == 0:
            break
    subscriber.expect("publish")


def routes(options, durable):
    """Nodes a and b have half of the subscribers each. Node c has only copies of their routes, and the publisher."""
    with three_nodes(options) as cluster:
        a, b, c = cluster
        publisher, clients, whole = connect(c, "publisher", durable=False), [], Usage(cluster)
        for count in (2 * FILTERS, options.routes // 10, options.routes):
            added, usage, begun = count - len(clients) * FILTERS, Usage(cluster), time.monotonic()
            grow((a, b), clients, count, durable)
            cluster.wait_agreed(routes=len(clients) * FILTERS)
            print(f"  {count:,} routes, load average {os.getloadavg()[0]:.1f}")
            if count == options.routes:
                print(f"    insert   {added / (time.monotonic() - begun):,.0f} routes/s; each {usage.cpu(added)}, {whole.memory(count)}")
            single, usage = latency(lambda _: publish_to_any(publisher, clients, 1), options.samples), Usage(cluster)
            for _ in range(options.samples):
                publish_to_any(publisher, clients, WINDOW)
            print(f"    publish  {single}; with {WINDOW} in flight each {usage.cpu(options.samples * WINDOW)}")
        late = connect(a, "late", durable)
        print(f"    SUBSCRIBE to the first message  {latency(lambda n: propagate(publisher, late, n), options.samples)}")


def connections(options, durable):
    """Connects clients to node a, then lets each subscribe to one filter."""
    with three_nodes(options) as cluster:
        count, usage = options.connections, Usage(cluster)
        clients = [connect(cluster.nodes[0], f"client-{n:013}", durable) for n in range(count)]
        cluster.wait_agreed()
        print(f"  {count:,} connections: each {usage.cpu(count)}, {usage.memory(count)}")
        for number, client in enumerate(clients):
            client.send(wire.subscribe(5, f"bench/{number}/#", 1))
        cluster.wait_agreed(routes=count)
        print(f"    with one filter: each {usage.memory(count)}")


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench scale", description=__doc__)
    parser.add_argument("--only", choices=KINDS, help="kind of sessions")
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    for name, default in {"routes": 1_000_000, "connections": 10_000, "samples": 1000}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    print(f"{os.cpu_count()} cores; CPU time and memory are those of the nodes a / b / c")
    for kind, durable in KINDS.items():
        if options.only in (None, kind):
            print(f"{kind} sessions")
            routes(options, durable)
            connections(options, durable)


if __name__ == "__main__":
    main()
