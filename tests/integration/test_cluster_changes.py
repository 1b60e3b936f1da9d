"""Planned restarts, wrong clocks, new addresses and other versions of etcd. All limits have their defaults."""
import itertools
import shutil
import threading

import pytest
from harness.clocks import needs_faketime
from harness.cluster import wait_status
from harness.cluster_admin import add_user, configure, refusal, wait_users
from harness.cluster_sessions import retained
from harness.devices import connect
from harness.faketime import shifted_clock
from harness.waiting import holds_for, wait_until


@pytest.mark.parametrize("etcd", [True, False], ids=["cores", "static"])
def test_a_rolling_restart_under_load_loses_nothing(make_cluster, device, etcd):
    a, b, c = cluster = make_cluster(etcd=etcd, cluster={"absent_session": "refuse"}).start()
    subscriber, publisher = device(a, "subscriber", ["t"]), device(b, "publisher")
    cluster.wait_agreed(routes=1)
    numbers, ending = itertools.count(), threading.Event()

    def publish():
        while not ending.wait(0.05):
            if len(publisher.unsent) < 2000:
                publisher.publish("t", list(itertools.islice(numbers, 50)), 1)

    load = threading.Thread(target=publish, daemon=True)
    load.start()
    try:
        for node, following, third in ((a, b, c), (b, c, a), (c, a, b)):
            publisher.move(third)
            subscriber.server, before = following, len(publisher.acknowledged)
            node.stop()
            publisher.wait(lambda: len(publisher.acknowledged) > before + 1500)  # more than an mqueue holds
            if etcd:  # the session has not waited for the restart
                subscriber.wait(lambda: subscriber.connections[-1].node == following.name)
            node.start(60)
            wait_status(lambda: node.view()["ready"], node.view)
            subscriber.wait(lambda: subscriber.connections[-1].node == following.name)
            cluster.wait_replicas()
    finally:
        ending.set()
        load.join()
    count = next(numbers)
    publisher.wait_idle().publish("t", [count], 1)
    subscriber.wait(lambda: count in subscriber.numbers("t"))
    wait_until(lambda: len(set(subscriber.numbers("t"))) == count + 1, 20,
               lambda: f"{count + 1 - len(set(subscriber.numbers('t')))} of {count} are missing:\n{cluster.describe()}")
    assert not publisher.refused and all(one.present for one in subscriber.connections[1:])


def start_with_clock(node, offset):
    node.launch(**shifted_clock(offset)).wait_ready(60)


def leave_short_session(cluster, node, **how):
    """Leaves a session that expires after 300 s, with 20 messages that do the same."""
    client = connect(node, "subscriber", props={"session_expiry": 300}, **how)
    client.subscribe("t", 1)
    client.drop()
    cluster.wait_agreed(routes=2)  # with that of the caller's watcher
    publisher = connect(node, "publisher", durable=False)
    for number in range(20):
        publisher.publish("t", str(number), 1, props={"message_expiry": 300})


def check_short_session(node):
    client = connect(node, "subscriber", props={"session_expiry": 300})
    assert client.connack.present
    for number in range(20):
        assert 150 < client.message("t", str(number)).props.get("message_expiry") <= 300


@needs_faketime
def test_a_session_its_will_and_its_messages_keep_their_ages_on_a_node_whose_clock_is_ahead(make_cluster):
    a, b = cluster = make_cluster("ab")
    start_with_clock(b, "+10m")
    cluster.start()
    watcher = connect(b, "watcher", durable=False)
    watcher.subscribe("w/#", 1)
    leave_short_session(cluster, a, will={"topic": "w/will", "payload": "gone", "props": {"will_delay": 200}})
    check_short_session(b)
    connect(a, "publisher", durable=False).publish("w/live", "x", 1, props={"message_expiry": 300})
    assert watcher.message("w/live").props.get("message_expiry") > 150
    watcher.nothing()


@needs_faketime
def test_a_failover_keeps_the_ages_of_a_node_whose_clock_is_behind(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True)
    start_with_clock(a, "-10m")
    cluster.start()
    watcher = connect(c, "watcher", durable=False)
    watcher.subscribe("w/#", 1)
    leave_short_session(cluster, a, will={"topic": "w/will", "payload": "gone", "props": {"will_delay": 200}})
    connect(a, "publisher", durable=False).publish("$delayed/200/w/delayed", "x", 1)
    cluster.wait_replicas()
    a.kill()
    wait_status(lambda: cluster.total("sessions_moved_in"), cluster.describe)
    holds_for(lambda: not watcher.ping(), 1.5)  # workers look for due wills and messages twice a second
    check_short_session(b)


@needs_faketime
def test_a_retained_message_reaches_a_node_whose_clock_is_twenty_minutes_behind(make_cluster):
    a, b = cluster = make_cluster("ab")
    start_with_clock(a, "+10m")
    start_with_clock(b, "-10m")
    cluster.start()
    connect(a, "publisher").publish("state", "on", 1, retain=True)
    wait_status(lambda: b.status()["mqtt"]["retained"] == 1, b.status)
    assert retained(b, "state") == b"on"


def renumber(cluster, node):
    for kind, key in (("metadata", "bind"), ("messages", "messages_bind"), ("etcd", None)):
        node.ports[kind] = cluster.net.ports.take()
        table = node.tables["cluster"] if key else node.tables["cluster"]["store"]
        table[key or "bind"] = cluster.address(node.name, kind)


def test_the_roster_has_precedence_over_stale_seeds(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True).start()
    c.stop()
    renumber(cluster, c)
    configure(c, seeds=[cluster.seed(name) for name in "abc"])
    cluster.start()
    for node in (a, b):
        wait_status(lambda: node.peer(c)["address"] == cluster.address("c", "metadata"), node.view)
    a.kill()  # the quorum needs the etcd member at the new address
    add_user(b, "later")
    wait_users([b, c], "later")


def test_new_seeds_renumber_a_cluster_without_a_quorum(make_cluster):
    cluster = make_cluster("ab", etcd=True).start()
    for node in cluster:
        node.stop()
        node.ports["metadata"] = cluster.net.ports.take()
    for node in cluster:
        configure(node, bind=cluster.address(node.name, "metadata"), seeds=[cluster.seed(name) for name in "ab"])
    cluster.start()
    addresses = {cluster.address(name, "metadata") for name in "ab"}
    wait_status(lambda: {row["address"] for row in cluster.nodes[0].membership()["members"]} == addresses, cluster.describe)


def etcd_that_prints(folder, version):
    """Returns a PATH whose etcd is the installed one, but prints another version."""
    folder.mkdir()
    program = folder / "etcd"
    program.write_text(f'#!/bin/sh\n[ "$1" != --version ] || {{ echo "etcd Version: {version}"; exit; }}\n'
                       f'exec {shutil.which("etcd")} "$@"\n')
    program.chmod(0o755)
    return str(folder)


def test_an_unsuitable_etcd_is_refused_with_both_versions(make_cluster, tmp_path):
    a, = cluster = make_cluster("a", etcd=True).start()
    agreed = a.membership()["etcd"]["version"].rsplit(".", 1)[0]
    b = cluster.add("b", seeds=None)
    a.must("cluster", "invite", "b", "--role", "core")
    for version in ["3.6.4"] + ["3.4.23"] * (agreed != "3.4"):
        b.launch(PATH=etcd_that_prints(tmp_path / version, version)).wait_ready(60)
        text = refusal(b, "join", cluster.seed("a"))
        assert f"node b has etcd {version}, the cluster has etcd {agreed}" in text and f"install etcd {agreed}" in text, text
        assert "has not joined" not in text, "the refusal is no timeout"
        b.stop()
    assert len(a.membership()["members"]) == 1

    a.stop()
    a.launch(PATH=str(tmp_path / "3.6.4")).wait_ready(60)
    wait_status(lambda: "voters of an older etcd" in a.membership()["etcd"]["fault"], a.membership)
    assert not a.etcd_pid()
