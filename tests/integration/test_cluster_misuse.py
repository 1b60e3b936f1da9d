"""A cluster after mistakes of its operator, and with clients that try to use up its resources."""
import shutil

from harness.clocks import needs_faketime
from harness.cluster import wait_status
from harness.cluster_sessions import leave_session, retained
from harness.devices import UNAVAILABLE, connect, wire
from harness.faketime import shifted_clock

QUOTA_EXCEEDED = 0x97


def test_a_node_with_a_restored_disk_delivers_new_messages(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    leave_session(cluster, b)
    a.stop()
    snapshot = shutil.copytree(a.data, a.folder / "snapshot", ignore=shutil.ignore_patterns("*:0"))  # sockets of etcd
    cluster.start()
    subscriber, publisher = connect(b, "subscriber"), connect(a, "publisher", False)
    for _ in range(30):
        publisher.publish("t/before", "x", 1)
        subscriber.message("t/before")
    a.stop()
    shutil.rmtree(a.data)
    snapshot.rename(a.data)
    cluster.start()
    connect(a, "publisher", False).publish("t/after", "x", 1)
    subscriber.message("t/after")


def test_the_spool_for_a_mistyped_peer_is_reported_and_kept(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    leave_session(cluster, b)
    b.stop()
    connect(a, "publisher", False).publish("t/spooled", "x", 1)
    peers = a.tables["cluster"]["peers"]
    for name in ("z", "b"):
        a.stop()
        a.tables["cluster"]["peers"] = [peer.replace("b@", f"{name}@") for peer in peers]
        a.write_config()
        a.start()
        wait_status(lambda: any(x["code"] == "cluster_spool_orphaned" for x in a.status()["alarms"]) == (name == "z"), a.status)
    cluster.start()
    connect(b, "subscriber").message("t/spooled")


def test_a_retained_message_of_a_run_without_the_cluster_replaces_an_older_deletion(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    connect(a, "publisher", False).publish("r", "", 1, retain=True)
    a.stop()
    table = a.tables.pop("cluster")
    a.write_config()
    connect(a.start(), "publisher", False).publish("r", "new", 1, retain=True)
    assert "cluster_state_unused" in a.log()
    a.stop()
    a.tables["cluster"] = table
    a.write_config()
    cluster.start()
    assert retained(b, "r") == b"new"


@needs_faketime
def test_retained_messages_converge_after_a_run_with_a_clock_in_the_future(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    for node in cluster:
        node.stop()
    a.launch(**shifted_clock("+100d")).wait_ready(60)
    connect(a, "publisher", False).publish("kept", "future", 1, retain=True).publish("replaced", "future", 1, retain=True)
    a.stop()
    cluster.start()
    connect(b, "publisher", False).publish("replaced", "present", 1, retain=True)
    assert retained(b, "kept") == b"future"
    wait_status(lambda: retained(a, "replaced") == b"present", cluster.describe)


def test_a_node_that_stops_publishes_the_wills_of_its_memory_sessions(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    leave_session(cluster, b)
    client = connect(a, "device", False, will={"topic": "t/will", "payload": "gone", "qos": 1})
    a.stop()
    client.drop()
    cluster.start()
    connect(b, "subscriber").message("t/will", "gone")


def test_by_default_only_absent_sessions_with_qos_2_are_refused(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    connect(a, "publishes-2").publish("t", "x", 2)
    for qos in (1, 2):
        connect(a, f"subscribes-{qos}").subscribe("u", qos)
    cluster.wait_agreed(routes=2)
    a.kill()
    b.wait_peer(a, "down")
    assert not connect(b, "subscribes-1").connack.present
    for name in ("publishes-2", "subscribes-2"):
        connect(b, name, reason=UNAVAILABLE)


def test_session_moves_do_not_exceed_the_quota(make_cluster):
    a, b = cluster = make_cluster("ab", broker={"sessions_max": 1}).start()
    leave_session(cluster, a)
    resident = connect(b, "resident")
    connect(b, "subscriber", reason=QUOTA_EXCEEDED)
    assert connect(a, "subscriber").connack.present
    resident.ping()


def test_the_forwarding_record_of_an_ended_session_does_not_wait_for_an_absent_node(make_cluster):
    a, b, c = cluster = make_cluster().start()
    leave_session(cluster, a)
    c.stop()
    client = connect(b, "subscriber")
    wait_status(lambda: a.view()["forwarding_records"] == 1, a.view)
    client.send(wire.disconnect(5, 0, {"session_expiry": 0}))
    wait_status(lambda: a.view()["forwarding_records"] == a.view()["routes"] == 0, a.view)


def test_many_routes_of_a_killed_node_end_when_it_returns(make_cluster):
    a, b = cluster = make_cluster("ab", broker={"subscriptions_max": 10_000}).start()
    client = connect(a, "many", False)
    client.send(wire.subscribe(5, [(f"t/{number}", 0) for number in range(10_000)])).expect("suback")
    cluster.wait_agreed(routes=10_000)
    a.kill()
    cluster.start()
    assert b.peer(a)["routes"] == 0
