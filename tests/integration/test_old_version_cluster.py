"""The real program of the previous release and this one in one cluster (appliance/service/link/docs/releases.md)."""
import itertools
import os
import shutil

from harness import levels, previous, recorded_cluster, tables
from harness.cluster import LOSSLESS, PATIENT
from harness.cluster_sessions import QUEUED, leave_queue
from harness.devices import connect
from harness.net import Net
from harness.recorded_site import publish, stored_numbers
from harness.waiting import wait_until
import pytest

BURST = 100


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@pytest.mark.parametrize("etcd", [False, True], ids=["peers", "cores"])
def test_a_rolling_upgrade_and_rollback_lose_nothing(net, device, program, old, etcd):
    with recorded_cluster.cluster_of(net, old, "abc", etcd=etcd, **LOSSLESS) as cluster:
        nodes = cluster.start().nodes
        subscribers = [device(node, f"subscriber-{node.name}", ["from/+"]) for node in nodes]
        mover = device(nodes[0], "mover", ["from/+"])
        publishers = [device(node, f"from/{node.name}") for node in nodes]
        cluster.wait_agreed(routes=4)
        sent, users = 0, set()

        def send():
            nonlocal sent
            for publisher in publishers:
                publisher.publish(publisher.name, range(sent, sent + BURST), 1)
            sent += BURST

        for version, (index, node) in itertools.product([program, old], enumerate(nodes)):
            send()
            node.stop()
            send()
            node.program = version
            cluster.start()
            for to in (node, nodes[(index + 1) % 3]):  # the session moves between the versions in both directions
                send()
                mover.move(to)
                mover.wait_idle()
                if etcd:
                    users.add(name := f"user-{len(users)}")
                    tables.change(to, "POST", tables.USERS, tables.user(name))
        for publisher in publishers:
            assert len(publisher.wait_idle().acknowledged) == sent
        expected = {message for publisher in publishers for message in publisher.acknowledged}
        for subscriber in (*subscribers, mover):
            subscriber.wait(lambda: set(subscriber.received) == expected)
            assert all(connection.present for connection in subscriber.connections[1:])
        cluster.wait_agreed(routes=4).wait_drained()
        if etcd:
            tables.wait_equal(cluster)
        assert [(node.status()["mqtt"]["damaged_records"], tables.user_names(node)) for node in nodes] == [(0, users)] * 3


@pytest.mark.parametrize("old_host", [True, False], ids=["old host", "new host"])
def test_a_session_fails_over_to_a_replica_of_the_other_version(net, program, old, old_host):
    host, replica = (old, program) if old_host else (program, old)
    with recorded_cluster.cluster_of(net, replica, "abc", etcd=True, **LOSSLESS) as cluster:
        a, b, c = cluster
        a.program = host
        cluster.start()
        recorded_cluster.fill_tables(a)
        recorded_cluster.fill_session(a, b)
        cluster.wait_agreed().wait_replicas().wait_drained()
        a.kill(mid_flight=True)
        recorded_cluster.check_session(c, 5)
        recorded_cluster.check_tables(b)


@pytest.mark.parametrize("record, check", [(recorded_cluster.record_peers, recorded_cluster.check_peers),
                                           (recorded_cluster.record_cores, recorded_cluster.check_cores)], ids=["peers", "cores"])
def test_a_rollback_of_all_nodes_after_a_crash_loses_nothing(net, program, old, tmp_path, rng, record, check):
    (tmp_path / "new").mkdir()
    record(Net(program, tmp_path / "new", rng), program, tmp_path, creator=old)
    check(net, old, tmp_path)


@pytest.mark.parametrize("old_node", [0, 1], ids=["old owner", "old holder"])
def test_a_node_of_the_other_version_delivers_the_copy_of_a_spool(net, program, old, old_node):
    far = net.receiver()
    with recorded_cluster.copying_peers(net, program, far.link) as cluster:
        cluster.nodes[old_node].program = old
        recorded_cluster.fill_copy(cluster.start())
        recorded_cluster.check_copy(cluster, far, disk_lost=True)


def test_cores_of_the_previous_release_hold_the_default_copy_of_a_spool(net, program, old):
    far = net.receiver()
    with recorded_cluster.cluster_of(net, old, "abc", etcd=True, **recorded_cluster.event_tables(far.link)) as cluster:
        a = cluster.start().nodes[0]
        a.stop()
        a.program = program
        cluster.start().wait_replicas()
        publish(a, "queued", range(5))
        a.kill(mid_flight=True)
        shutil.rmtree(a.data)
        assert stored_numbers(far.start(), "events", 5) == list(range(5))


def test_large_messages_pass_between_the_versions(net, program, old):
    with recorded_cluster.cluster_of(net, old, "abc", etcd=True) as cluster:
        for node in cluster.start().nodes[:2]:
            node.stop()
            node.program = program
            cluster.start()
        clients = [connect(node, node.name) for node in cluster]
        for client in clients:
            client.subscribe("t", 1)
        cluster.wait_agreed(routes=3)
        for node in cluster:
            connect(node, "publisher", False).publish("t", payload := os.urandom(900_000), 1, retain=True)
            for client in clients:
                client.message("t", payload)


@pytest.mark.parametrize("older", "ab")
def test_a_long_queue_moves_between_releases(net, device, program, old, older):
    with recorded_cluster.cluster_of(net, program, "ab", peer_timeout=PATIENT) as cluster:
        a, b = cluster
        (a if older == "a" else b).program = old
        leave_queue(cluster.start(), a, 1)
        mover = device(b, "mover")
        mover.wait(lambda: len(mover.received) >= QUEUED)
        cluster.wait_drained()
        assert mover.numbers("queue") == list(range(QUEUED))


def test_a_cluster_finalizes_only_when_all_members_are_new_and_a_new_member_can_be_rolled_back(make_cluster, program, old):
    a, b = cluster = make_cluster("ab", peer_timeout=None)
    a.program = old
    cluster.start()
    wait_until(lambda: levels.level_of(b) == levels.OLD, 30)
    b.wait_log("data_level_changed")  # a lower level applies before it is stored
    for node, other in ((a, b), (b, a)):
        done = levels.upgrade(node, "finalize")
        assert done.returncode == 1 and f"node {other.name}: it runs another release" in done.stderr, done
    identity = b.status()["node_id"]
    assert previous.switch(b, old).status()["node_id"] == identity
    for node in cluster:
        cluster.wait_agreed()
        previous.switch(node, program)
    cluster.wait_agreed()
    levels.finalize(a)
    assert list(map(levels.level_of, cluster)) == [levels.CURRENT] * 2
