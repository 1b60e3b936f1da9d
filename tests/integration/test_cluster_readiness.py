"""Subscriptions during faults, the health probes, and the restarts of a StatefulSet. All limits have their defaults."""
import os
import threading

from harness.api import Api
from harness.cluster import wait_status
from harness.cluster_admin import PLAIN_API, alarms
from harness.devices import UNAVAILABLE, connect, try_connect
from harness.disks import free_bytes, needs_root, small_disk  # noqa: F401 (a fixture)
from harness.waiting import eventually

MIB = 1024 * 1024
API = PLAIN_API | {"insecure_plain": True}
READY = (200, None)


def probe(node, path="/readyz"):
    status, document = Api(node.ports["api"], host=node.host).ask("GET", path)
    return status, document.get("code")


def leave_free(node, size):
    with open(node.data / "ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, free_bytes(node.data) - size)


def expect(subscriber, topic, count):
    subscriber.wait(lambda: len(subscriber.numbers(topic)) >= count)
    assert subscriber.numbers(topic) == list(range(count))


def test_subscriptions_during_packet_loss_and_isolation_get_all_messages(make_cluster, device):
    a, b, c = cluster = make_cluster(etcd=True, namespaces=True, api=API, peer_timeout=None).start()
    publisher = device(a, "publisher", durable=False).wait_idle()
    cluster.cut(a, b)
    healing = threading.Timer(1, cluster.heal)
    healing.start()
    first = device(b, "first", ["loss"]).wait_idle()
    publisher.publish("loss", range(20), 1).wait_idle()
    healing.join()
    expect(first, "loss", 20)

    cluster.start()
    local = device(a, "local", ["cut"], durable=False).wait_idle()
    cluster.split([a], [b, c])
    second = device(b, "second", ["cut"]).wait_idle()
    publisher.publish("cut", range(50), 1).wait_idle()
    wait_status(lambda: cluster.total("failovers"), cluster.describe)
    publisher.publish("cut", range(50, 100), 1).wait_idle()
    expect(local, "cut", 100)
    assert [probe(node) for node in cluster] == [READY] * 3
    sides = [(503, "PARTITIONED"), READY, READY]
    wait_status(lambda: [probe(node, "/readyz/sessions") for node in cluster] == sides, cluster.describe)
    cluster.heal()
    expect(second, "cut", 100)
    wait_status(lambda: cluster.total("kept_bytes") == 0 and probe(a, "/readyz/sessions") == READY, cluster.describe)


@needs_root
def test_a_new_subscription_gets_the_kept_messages_and_learns_of_the_rest(make_cluster, device, small_disk):  # noqa: F811
    a, b = cluster = make_cluster("ab", namespaces=True, peer_timeout=None)
    small_disk(a.data, "400m")
    cluster.start()
    topic = "t/" + "x" * 20_000
    cluster.cut(a, b)
    subscriber = device(b, "subscriber", ["t/#"]).wait_idle()
    leave_free(a, 150 * MIB)
    publisher = device(a, "publisher", durable=False).publish(topic, range(2000), 1).wait_idle()
    assert not publisher.refused
    wait_status(lambda: "cluster_kept_full" in alarms(a), a.view)
    given_up = sum(row["amount"] for row in a.status()["drops"] if row["reason"] == "peer_kept_full")  # once
    assert 0 < given_up < 2000
    cluster.heal()
    subscriber.wait(lambda: len(set(subscriber.received)) + given_up == 2000 and subscriber.connections[0].lost)
    wait_status(lambda: a.view()["kept_bytes"] == 0 and "cluster_kept_full" not in alarms(a), a.view)


@needs_root
def test_a_core_with_little_disk_is_unready_and_its_clients_continue_elsewhere(make_cluster, device, small_disk):  # noqa: F811
    a, b, c = cluster = make_cluster(etcd=True, api=API, peer_timeout="5s")
    small_disk(a.data, "400m")
    cluster.start()
    resident = device(a, "resident", ["t"]).wait_idle()
    device(b, "visitor", ["t"]).wait_idle().stop()
    resident.server = c  # as a balancer would choose
    leave_free(a, 100 * MIB)
    publisher = device(b, "publisher").publish("t", range(30), 2)
    wait_status(lambda: probe(a) == (503, "DISK_FULL"), a.view)
    assert try_connect(a, "visitor").connack.reason == UNAVAILABLE
    publisher.publish("t", range(30, 60), 2).wait_idle()
    for subscriber in (resident, device(c, "visitor")):
        expect(subscriber, "t", 60)
    assert probe(b) == probe(c) == READY
    (a.data / "ballast").unlink()
    wait_status(lambda: probe(a) == READY, a.view)


class Pods:
    """Cores that know each other by name, and get a new address at each start. Their names change only with update_dns()."""

    def __init__(self, cluster, folder):
        self.cluster, self.hosts = cluster, folder / "hosts"
        program = folder / "pod"
        program.write_text(f"#!/bin/sh\nexec unshare --mount sh -c 'mount --bind {self.hosts} /etc/hosts && exec \"$@\"' - "
                           f"{cluster.net.program} \"$@\"\n")
        program.chmod(0o755)
        for node in cluster:
            node.program = program
            own = node.tables["cluster"]
            own.update(seeds=[f"{other.name}@{other.name}.cores.test" for other in cluster], messages_bind="0.0.0.0:5370")
            for table in (own, own["store"], node.tables["api"], *node.tables["listener"]):
                table["bind"] = table["bind"].replace(node.host, "0.0.0.0")
            node.write_config()
        self.update_dns()
        cluster.start()

    def update_dns(self):
        self.hosts.write_text("".join(f"{node.host} {node.name}.cores.test\n" for node in self.cluster))

    def replace(self, node):
        node.stop()
        node.host = self.cluster.namespaces.renumber(node.name)
        node.start(60)


def test_pods_with_new_addresses_find_each_other_while_dns_is_stale(make_cluster, device, tmp_path):
    a, b, c = cluster = make_cluster(etcd=True, namespaces=True, api=API, peer_timeout=None)
    pods = Pods(cluster, tmp_path)
    for node in cluster:
        connect(node, f"of-{node.name}").disconnect()
    pods.replace(a)
    pods.replace(b)
    cluster.start()  # a and b have each other's address only from c
    pods.replace(c)
    assert probe(c) == (503, "STARTING")
    cluster.wait_members([a, b])  # their etcd members have it, too
    for node in cluster:
        assert connect(a, f"of-{node.name}").connack.present
    subscriber = device(b, "subscriber", ["t"]).wait_idle()
    publisher = device(c, "publisher", durable=False).publish("t", range(20), 1)
    pods.update_dns()
    publisher.wait_idle()
    subscriber.wait(lambda: {*publisher.acknowledged} <= {*subscriber.received})
    assert publisher.acknowledged
    wait_status(lambda: probe(c) == READY, c.view)


def test_a_rolling_update_that_follows_the_probe_always_has_all_replicas(make_cluster, tmp_path, full):
    cluster = make_cluster(etcd=True, namespaces=True, api=API, peer_timeout=None)
    pods, count = Pods(cluster, tmp_path), 60 if full else 10
    for node in cluster:
        for number in range(count):
            client = connect(node, f"{node.name}-{number}")
            client.subscribe(f"{node.name}/{number}", 1)
            client.disconnect()
            connect(node, "publisher", durable=False).publish(f"{node.name}/{number}", os.urandom(500_000), 1).disconnect()
    for node in reversed(cluster.nodes):
        pods.replace(node)
        wait_status(lambda: probe(node) == READY, node.view)
        assert not node.view()["replicas_missing"] and "cluster_ready_without_replicas" not in node.log()  # once

        @eventually
        def _():
            assert [probe(other) for other in cluster] == [READY] * 3
        pods.update_dns()
    for node in cluster:
        for number in range(count):
            client = connect(cluster.nodes[0], f"{node.name}-{number}")
            assert client.connack.present and len(client.message(f"{node.name}/{number}").payload) == 500_000
