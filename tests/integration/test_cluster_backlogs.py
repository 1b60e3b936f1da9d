"""Sessions that move with a long queue, and clean starts that another node misses (appliance/service/cluster/docs/moves.md)."""
import contextlib
import subprocess

import pytest
from harness.cluster import PATIENT, wait_status
from harness.cluster_sessions import QUEUED, leave_queue
from harness.devices import connect


@contextlib.contextmanager
def throttled(cluster, node):
    """The queue would need 40 s to leave the node, so a test can act in the middle of it however slow the machine is."""
    def tc(command):
        with cluster.namespaces.inside(node.name):
            subprocess.run(["tc", "qdisc", *command.split()], check=True)
    tc("add dev eth0 root tbf rate 4mbit burst 32kb latency 50ms")
    yield
    tc("delete dev eth0 root")


@pytest.mark.parametrize("qos, etcd", [(2, False), (1, True)])
def test_other_subscribers_overtake_a_long_queue_and_new_messages_do_not(make_cluster, device, qos, etcd):
    a, b, c = cluster = make_cluster("abc", etcd=etcd, namespaces=True, peer_timeout=PATIENT).start()
    bystanders = [device(b, f"bystander-{durable}", ["other"], durable) for durable in (True, False)]
    publishers = [device(node, f"publisher-{node.name}", durable=False) for node in cluster]
    leave_queue(cluster, a, qos, routes=3)
    with throttled(cluster, a):
        mover = device(b, "mover")
        mover.wait(lambda: mover.received)
        publishers[0].publish("other", [1], 1).wait_idle()
        for one in bystanders:
            one.wait(lambda: one.received)
        assert len(mover.received) < QUEUED * 3 // 4
        for number, one in enumerate(publishers):
            one.publish("queue", [QUEUED + number], qos).wait_idle()
    mover.wait(lambda: len(mover.received) >= QUEUED + 3)
    assert mover.numbers("queue") == list(range(QUEUED + 3))
    cluster.wait_drained()


def test_a_long_queue_arrives_once_after_a_second_move_and_a_crash(make_cluster, device):
    a, b, c = cluster = make_cluster("abc", namespaces=True, peer_timeout=PATIENT).start()
    leave_queue(cluster, a, 2)
    with throttled(cluster, a):
        mover = device(b, "mover")
        mover.wait(lambda: mover.received)
        mover.move(c)
        mover.wait(lambda: mover.connections[-1].node == "c")
        device(b, "publisher", durable=False).publish("queue", range(QUEUED, QUEUED + 10), 2).wait_idle()
        assert len(mover.received) < QUEUED
        a.kill(mid_flight=True)
    cluster.start()
    mover.wait(lambda: len(mover.received) >= QUEUED + 10)
    cluster.wait_drained()
    assert mover.numbers("queue") == list(range(QUEUED + 10))


def start_clean_unknown_to(cluster, old, new, witness):
    """Leaves a session on `old`, and makes a clean start on `new` that only `witness` learns of."""
    client = connect(old, "subscriber")
    client.subscribe("t", 1)
    client.disconnect()
    cluster.wait_agreed(routes=1)
    cluster.cut(old, new)
    connect(new, "subscriber", clean=True).disconnect()
    wait_status(lambda: witness.peer(new)["sessions"] == 1, cluster.describe)


def test_a_session_that_outlasts_a_clean_start_gets_the_messages_of_a_third_node(make_cluster, device):
    a, b, c = cluster = make_cluster("abc", namespaces=True).start()
    start_clean_unknown_to(cluster, a, b, c)
    device(c, "publisher", durable=False).publish("t", range(10), 1).wait_idle()
    subscriber = device(a, "subscriber").wait_idle()
    assert subscriber.connections[0].present
    device(c, "publisher2", durable=False).publish("t", [10], 1).wait_idle()
    subscriber.wait(lambda: ("t", 10) in subscriber.received)
    assert subscriber.numbers("t") == list(range(11))
