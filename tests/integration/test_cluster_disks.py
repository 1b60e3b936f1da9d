"""Cores with damaged, full and restored disks, and the commands that give data up. All limits have their defaults."""
import json
import os
import pty
import shutil
import signal
import subprocess

from harness import mqtt
from harness.api import Api
from harness.cluster import wait_status
from harness.cluster_admin import PLAIN_API, add_user, alarms, ask, wait_etcd_members, wait_users
from harness.cluster_sessions import leave_session
from harness.devices import connect
from harness.disks import fill, free_bytes, needs_root, small_disk  # noqa: F401 (a fixture)
from harness.waiting import eventually, patience
import pytest

MIB = 1024 * 1024


def readiness(node):
    status, document = Api(node.ports["api"]).ask("GET", "/readyz")
    return status, document.get("code")


def expect_numbers(subscriber, topic, count, first=0):
    """`first`: the first connection that resumes the session."""
    subscriber.wait(lambda: count - 1 in subscriber.numbers(topic))
    assert sorted(set(subscriber.numbers(topic))) == list(range(count))
    assert all(connection.present for connection in subscriber.connections[first:])


def test_a_core_with_a_damaged_etcd_log_loses_nothing_and_joins_again(make_cluster, device):
    a, b, c = cluster = make_cluster(etcd=True).start()
    leave_session(cluster, a, "of-a")
    a.stop()
    with open(next(a.data.glob("cluster/etcd-*/member/wal/*.wal")), "r+b") as log:
        log.seek(700)
        log.write(b"\x55" * 64)
    later = connect(b, "of-b")
    later.subscribe("t/#", 1)
    later.disconnect()
    a.start(60)
    device(a, "publisher", durable=False).publish("t/1", range(100), 1).wait_idle()
    for name in ("of-a", "of-b"):
        expect_numbers(device(c, name), "t/1", 100)
    cluster.wait_members()
    wait_etcd_members(a, 3)
    wait_status((a.data / "cluster/damaged-etcd/member").is_dir, "the old directory is set aside")


def test_the_sessions_of_a_core_without_etcd_resume_elsewhere(make_cluster, device, tmp_path):
    a, b, c = cluster = make_cluster(etcd=True, api=PLAIN_API, peer_timeout=None).start()
    leave_session(cluster, a)
    a.stop()
    a.launch(PATH=str(tmp_path)).wait_ready(60)
    device(b, "publisher", durable=False).publish("t/1", range(100), 1).wait_idle()
    expect_numbers(device(c, "subscriber"), "t/1", 100)
    assert readiness(a) == (503, "STARTING")
    wait_status(lambda: {"etcd_failed", "node_unready"} <= alarms(a), a.status)
    a.stop()
    cluster.start()


@needs_root
def test_a_core_with_a_full_disk_is_unready_and_serves_only_its_clean_sessions(make_cluster, device, small_disk):  # noqa: F811
    a, b, c = cluster = make_cluster(etcd=True, api=PLAIN_API, peer_timeout="5s")  # the full node is a replica, too
    small_disk(a.data, "400m")
    cluster.start()
    durable, clean = device(a, "durable", ["t/#"]), device(a, "clean", ["t/#"], durable=False)
    publisher = device(b, "publisher")
    cluster.wait_agreed(routes=2).wait_replicas()
    durable.server = c  # as a balancer would choose
    # etcd exits on a full disk, and its restart releases the space of its preallocated log. The journal can then be written
    # again, and the code becomes DISK_FULL. So etcd meets the full disk only after this check.
    etcd = a.etcd_pid()
    os.kill(etcd, signal.SIGSTOP)
    try:
        fill(a.data / "ballast")
        publisher.publish("t/1", range(60), 1)
        wait_status(lambda: readiness(a) == (503, "JOURNAL_FAILED"), a.view)
    finally:
        os.kill(etcd, signal.SIGCONT)
    publisher.wait_idle()
    wait_status(lambda: readiness(a) in ((503, "JOURNAL_FAILED"), (503, "DISK_FULL")), a.view)
    durable.wait(lambda: durable.connections[-1].node == "c")
    publisher.publish("t/1", range(60, 120), 1).wait_idle()
    for one in (durable, clean):
        one.wait(lambda: len(set(one.numbers("t/1"))) == 120)
    assert durable.connections[-1].present and len(clean.connections) == 1
    assert readiness(b) == readiness(c) == (200, None)

    (a.data / "ballast").unlink()
    cluster.start()
    assert readiness(a) == (200, None)
    publisher.publish("t/2", [0], 1)
    clean.wait(lambda: clean.numbers("t/2"))


@needs_root
def test_a_disk_that_becomes_full_under_load_loses_no_message(make_cluster, device, small_disk):  # noqa: F811
    a, b, c = cluster = make_cluster(etcd=True, peer_timeout="5s")
    small_disk(a.data, "400m")
    cluster.start()
    subscriber, publisher = device(a, "subscriber", ["t"]), device(c if "a" in b.view()["replicas"] else b, "publisher")
    cluster.wait_agreed(routes=1).wait_replicas()
    subscriber.server = c
    hoarder = connect(a, "offline")  # the queue of the same user is above its minimum of 1 MiB
    hoarder.subscribe("large", 1)
    hoarder.disconnect()
    for _ in range(3):
        source = mqtt.Client(a.mqtt_port)
        source.publish("large", bytes(700_000), 1)
        source.close()
    with open(a.data / "ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, free_bytes(a.data) - 150 * MIB)
        publisher.publish("t", range(900), 2)
        subscriber.wait(lambda: len(subscriber.received) >= 50)
        os.posix_fallocate(ballast.fileno(), 0, os.fstat(ballast.fileno()).st_size + free_bytes(a.data) - 20 * MIB)
    publisher.wait_idle()
    expect_numbers(subscriber, "t", 900, first=1)


@pytest.mark.parametrize("writes_table", [False, True])
def test_the_replica_wins_over_a_restored_snapshot(make_cluster, device, writes_table):
    a, b, c = cluster = make_cluster(etcd=True).start()
    leave_session(cluster, a)
    publisher = device(b, "publisher").publish("t/1", range(100), 2).wait_idle()
    cluster.wait_drained()
    a.stop()
    snapshot = shutil.copytree(a.data, a.folder / "snapshot", ignore=shutil.ignore_patterns("*:0"))  # sockets of etcd
    cluster.start()
    publisher.publish("t/1", range(100, 600), 2).wait_idle()
    if writes_table:
        add_user(a, "after-the-snapshot")
    cluster.wait_replicas().wait_drained()
    a.stop()
    shutil.rmtree(a.data)
    snapshot.rename(a.data)
    cluster.start()
    subscriber = device(a, "subscriber")
    expect_numbers(subscriber, "t/1", 600)
    assert len(subscriber.received) == 600
    assert "disk_restored" in alarms(a)
    wait_users(cluster, *["after-the-snapshot"] * writes_table)


def test_a_restored_snapshot_waits_for_its_replica(make_cluster, device):
    a, b, c = cluster = make_cluster(etcd=True).start()
    replica, other = (b, c) if "b" in a.view()["replicas"] else (c, b)
    leave_session(cluster, a)
    a.stop()
    snapshot = shutil.copytree(a.data, a.folder / "snapshot", ignore=shutil.ignore_patterns("cluster"))
    cluster.start()
    device(other, "publisher").publish("t/1", range(500), 2).wait_idle()
    cluster.wait_replicas().wait_drained()
    a.stop()
    replica.kill()
    (a.data / "cluster").rename(snapshot / "cluster")  # the two cores that run need their etcd members for a quorum
    shutil.rmtree(a.data)
    snapshot.rename(a.data)
    a.start(60)
    wait_status(lambda: "disk_restored" in alarms(a), a.status)
    assert not a.view()["owns_sessions"]  # once
    cluster.start()
    expect_numbers(device(a, "subscriber"), "t/1", 500)


def test_restore_on_a_member_changes_nothing_and_names_the_procedure(make_cluster):
    a, = make_cluster("a", etcd=True).start()
    add_user(a, "saved")
    backup = str(a.folder / "backup.tar")
    assert ask(a, "backup", backup).returncode == 0
    add_user(a, "later")
    done = ask(a, "restore", backup, "--no-confirm")
    assert done.returncode == 1 and "restored" not in done.stdout, done
    assert "member of a cluster" in done.stderr and "cluster leave" in done.stderr
    wait_users([a], "saved", "later")


def test_a_restore_that_waits_for_a_restart_is_discarded_after_a_join(make_cluster):
    a, b = make_cluster("ab", etcd=True).start()
    connect(a, "publisher").publish("state", "new", 1, retain=True)
    b.stop()
    a.stop()
    (a.data / "restore").mkdir()  # a backup without records
    a.start(60).wait_log("restore_discarded", 60)
    assert a.status()["mqtt"]["retained"] == 1  # once

    @eventually
    def _():
        assert not (a.data / "restore").exists()


def on_terminal(node, answer, *words):
    """Runs a verb whose standard input is a terminal."""
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0), open(terminal, "rb") as stdin:
        os.write(keyboard, f"{answer}\n".encode())
        return subprocess.run([node.program, *words, "-c", node.config_path], stdin=stdin, capture_output=True, text=True,
                              timeout=patience(90))


def check_loss_is_recorded(node, sessions):
    wait_status(lambda: "member_given_up" in alarms(node), node.status)

    @eventually
    def _():
        losses = json.loads(ask(node, "audit", "--json").stdout)["losses"]
        assert {row["node"]: row["sessions"] for row in losses} == sessions
    assert "given up at" in ask(node, "audit").stdout  # once
    assert ask(node, "alarms", "resolve", "member_given_up").returncode == 0
    assert "member_given_up" not in alarms(node)  # once


def test_force_leave_lists_and_records_the_sessions_without_a_replica(make_cluster, device):
    a, b, c = cluster = make_cluster(etcd=True, cluster={"replicas": 0}).start()
    leave_session(cluster, c)
    c.kill()
    device(a, "publisher", durable=False).publish("t/1", range(5), 1).wait_idle()
    declined = on_terminal(a, "no", "cluster", "force-leave", "c")
    assert declined.returncode == 2
    assert "node c: 1 session without a replica and their queues, at least 5 messages" in declined.stderr
    assert len(a.membership()["members"]) == 3
    a.must("cluster", "force-leave", "c")  # a script is not asked
    check_loss_is_recorded(b, {"c": 1})


def test_recover_lists_and_records_the_sessions_without_a_copy_on_the_survivor(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True).start()
    for node in cluster:
        connect(node, f"of-{node.name}").subscribe("t", 1)
    cluster.wait_agreed(routes=3).wait_replicas()
    lost = {node.name: int("b" not in node.view()["replicas"]) for node in (a, c)}
    for node in cluster:
        node.freeze(mid_flight=True)
    for node in cluster:
        node.kill(mid_flight=True)
    record = (b.data / "cluster/membership").read_bytes()
    assert on_terminal(b, "", "cluster", "recover").returncode == 2
    assert (b.data / "cluster/membership").read_bytes() == record
    done = on_terminal(b, "discard", "cluster", "recover")
    assert done.returncode == 0 and all(f"node {name}: {count} session" in done.stderr for name, count in lost.items()), done
    check_loss_is_recorded(b.start(60), lost)
