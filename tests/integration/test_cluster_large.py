"""Large messages between nodes (appliance/service/cluster/docs/preload.md), and the indexes that workers and hub share."""
import concurrent.futures
import os
import re
import subprocess

from harness.cluster import PATIENT, wait_status
from harness.devices import connect, wire
import pytest

LARGE = 900_000


def bytes_sent(cluster):
    """Returns the bytes on the connections between the nodes, as the kernel counts them."""
    ports = " or ".join(f"{end} = :{node.ports[kind]}" for node in cluster
                        for kind in ("metadata", "messages") for end in ("sport", "dport"))
    return sum(map(int, re.findall(r"bytes_received:(\d+)", subprocess.check_output(["ss", "-tin", ports], text=True))))


@pytest.mark.parametrize("durable", [False, True])
def test_large_and_small_messages_keep_their_order(make_cluster, durable):
    a, b = cluster = make_cluster("ab", peer_timeout=PATIENT, broker={"workers": 2}).start()
    subscribers = [connect(node, node.name, durable) for node in cluster]
    for subscriber in subscribers:
        subscriber.subscribe("t", 1)
    cluster.wait_agreed(routes=2)
    publisher = connect(a, "publisher", durable)
    for qos in range(3):
        payloads = [b"first", os.urandom(300_000), b"between", bytes(300_000), b"last"]
        publisher.send(*(wire.publish(5, "t", one, qos, number if qos else None, retain=True)
                         for number, one in enumerate(payloads, 1)))
        for number, payload in enumerate(payloads, 1):
            for subscriber in subscribers:
                subscriber.message("t", payload)
            if qos:
                publisher.expect("puback" if qos == 1 else "pubrec", id=number, reason=0)
    wait_status(lambda: cluster.total("preloads_completed") + cluster.total("preloads_failed") == 6, cluster.describe)


def test_a_preloaded_payload_is_not_sent_again_and_survives_a_failover(make_cluster):
    a, b, c = cluster = make_cluster("abc", etcd=True).start()
    subscriber = connect(b, "subscriber")
    subscriber.subscribe("t", 1)
    subscriber.disconnect()
    cluster.wait_agreed(routes=1)
    before, payload = bytes_sent(cluster), os.urandom(LARGE)
    connect(a, "publisher", False).publish("t", payload, 1)

    def each_copy_was_preloaded():
        assert cluster.total("preloads_failed") == 0, cluster.describe()
        return b.view()["preloads_completed"] and cluster.total("preloads_completed") == (bytes_sent(cluster) - before) // LARGE
    wait_status(each_copy_was_preloaded, cluster.describe)
    b.kill(mid_flight=True)
    connect(c, "subscriber").message("t", payload)


@pytest.mark.parametrize("end", ["none", "close", "takeover"])
def test_a_message_outlives_a_frozen_peer_and_the_connection_of_its_publisher(make_cluster, end):
    a, b = cluster = make_cluster("ab", peer_timeout=PATIENT).start()
    near, far = (connect(node, node.name, False) for node in cluster)
    for subscriber in (near, far):
        subscriber.subscribe("t")
    cluster.wait_agreed(routes=2)
    publisher, payload = connect(a, "publisher", False), os.urandom(LARGE)
    b.freeze()
    publisher.send(wire.publish(5, "t", payload))
    wait_status(lambda: a.status()["mqtt"]["messages_in"] == 1, "the whole PUBLISH")
    if end == "close":
        publisher.drop()
    if end == "takeover":
        connect(a, "publisher", False)
    near.message("t", payload)
    b.thaw()
    far.message("t", payload)
    near.nothing()


def test_subscribers_on_all_workers_follow_retained_values_of_both_nodes(make_cluster):
    a, b = cluster = make_cluster("ab", peer_timeout=PATIENT, broker={"workers": 4}).start()
    anchor, last = connect(b, "anchor", False), 400
    anchor.subscribe("+")  # b gets each value live, whenever the other routes reach a
    cluster.wait_agreed(routes=1)

    def publish(node):
        client = connect(node, f"publisher-{node.name}", False)
        for first in range(1, last, 10):
            client.send(*(wire.publish(5, node.name, str(value), retain=True) for value in range(first, first + 9)))
            client.publish(node.name, str(first + 9), 1, retain=True)

    def follow(number):
        values = [0]
        while values[-1] != last:
            client, values = connect(b, f"follower-{number}", False), [0]
            client.send(wire.subscribe(5, [("ab"[number % 2], 0)]))
            while len(values) < 15 and values[-1] != last:
                if (packet := client.receive()).type == "publish":
                    values.append(int(packet.payload))
            assert values == sorted(values)
            client.drop()

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        for job in [pool.submit(follow, number) for number in range(6)] + [pool.submit(publish, node) for node in cluster]:
            job.result()
