"""One of two nodes is gone for good: the other keeps working, and its alarm names a remedy that works."""
import os

from harness.cluster import wait_status
from harness.cluster_sessions import leave_session
from harness.disks import free_bytes, needs_root, small_disk  # noqa: F401 (a fixture)
from harness.node import MIB
from harness.waiting import eventually
import pytest

MESSAGES = 1500
TOPIC = "t/" + "x" * 20_000


def alarms(node):
    return {alarm["code"]: alarm["text"] for alarm in node.status()["alarms"]}


@needs_root
@pytest.mark.parametrize("etcd", [False, True], ids=["peers", "cores"])
def test_local_traffic_continues_when_kept_messages_and_spool_are_full(make_cluster, device, small_disk, etcd):  # noqa: F811
    a, b = cluster = make_cluster("ab", etcd=etcd, peer_timeout=None, cluster={"spool_max": "1MiB"})
    small_disk(a.data, "500m")
    cluster.start()
    leave_session(cluster, b)
    b.kill()
    a.wait_peer(b, "down")
    subscriber = device(a, "local", ["t/#"], durable=False).wait_idle()
    with open(a.data / "ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, free_bytes(a.data) - 150 * MIB)
    publisher = device(a, "publisher", durable=False).publish(TOPIC, range(MESSAGES), 1).wait_idle()
    assert not publisher.refused
    subscriber.wait(lambda: len(subscriber.received) == MESSAGES)
    wait_status(lambda: {"cluster_kept_full", "cluster_messages_dropped"} <= set(alarms(a)), a.status)

    @eventually
    def _():
        dropped = {row["reason"]: row["amount"] for row in a.status()["drops"] if row["about"] == "node b"}
        assert 0 < dropped["peer_kept_full"] < MESSAGES - 100 and 0 < dropped["peer_queue_full"] < MESSAGES - 40

    advice = alarms(a)["cluster_kept_full"]
    if etcd:
        wait_status(lambda: "`posthouse cluster recover --running`" in alarms(a)["cluster_kept_full"], a.status)
        a.must("cluster", "recover", "--running")
    else:
        assert "delete it from cluster.peers" in advice
        a.stop()
        a.tables["cluster"]["peers"] = [cluster.seed("a")]
        a.write_config()
        a.start(60)
        wait_status(lambda: "cluster_spool_orphaned" in alarms(a), a.status)
        assert a.must("alarms", "resolve", "cluster_spool_orphaned")["resolved"] == 1
        wait_status(lambda: any(row["reason"] == "peer_session_ended" for row in a.status()["drops"]), a.status)
        wait_status(lambda: "cluster_spool_orphaned" not in alarms(a), a.status)
    wait_status(lambda: a.view()["kept_bytes"] == 0 and not {"cluster_kept_full", "cluster_peer_down"} & set(alarms(a)), a.status)
    assert "cluster_messages_dropped" in alarms(a)  # once
    # A recovery starts a second etcd, whose preallocated log fills this disk for a moment. The node refuses messages then.
    wait_status(lambda: free_bytes(a.data) > 100 * MIB and a.view()["ready"] and "disk_full" not in alarms(a), a.status)
    later = device(a, "later", ["after"]).wait_idle().publish("after", [0], 1)
    later.wait(lambda: later.received == [("after", 0)])
