"""Membership with real processes and real etcd: discovery, invitations, join, leave, recovery, and the supervised member."""
import base64
import contextlib
import os
import pathlib
import shutil
import signal
import socket
import ssl
import subprocess
import time

import pytest
from harness.cluster import LOSSLESS, wait_status
from harness.cluster_admin import add_user, alarms, ask_etcd, configure, refusal, wait_etcd_members, wait_users
from harness.forms import FULL, long_form
from harness.name_server import NameServer
from harness.waiting import eventually, patience, wait_until


def wait_names(node, *names):
    wait_status(lambda: {row["name"] for row in node.membership()["members"]} == set(names), lambda: str(node.membership()))


def reaches_etcd(node, tls):
    """Returns true if etcd answers at the node's peer port to the owner of this certificate."""
    context = ssl.create_default_context(cafile=tls["ca"])
    context.load_cert_chain(tls["cert"], tls["key"])
    with contextlib.suppress(OSError), socket.create_connection((node.host, node.ports["etcd"]), patience(30)) as plain, \
            context.wrap_socket(plain, server_hostname=node.name) as connection:
        connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
        return connection.recv(4096).startswith(b"HTTP")
    return False


def has_ended(pid):
    with contextlib.suppress(OSError):
        return "(etcd) Z" in pathlib.Path(f"/proc/{pid}/stat").read_text()
    return True


def launch_in_any_order(cluster, pause):
    random = cluster.net.ports.random
    for node in random.sample(cluster.nodes, len(cluster.nodes)):
        node.launch()
        time.sleep(random.uniform(0, pause))
    for node in cluster:
        node.wait_ready(60)


@long_form
@pytest.mark.parametrize("pause", [0] * 20 + [3] * 3)
def test_a_cold_start_forms_one_cluster(make_cluster, pause):
    cluster = make_cluster(etcd=True)
    launch_in_any_order(cluster, pause)
    cluster.wait_members()
    assert sum(node.log().count("state=founding") for node in cluster) == 1
    wait_etcd_members(cluster.nodes[0], 3)


@long_form
@pytest.mark.parametrize("run", range(3))
def test_kills_during_the_first_start_leave_one_cluster(make_cluster, run):
    cluster = make_cluster(etcd=True)
    random = cluster.net.ports.random
    launch_in_any_order(cluster, 0)
    for node in random.choices(cluster.nodes, k=12):
        time.sleep(random.uniform(0, 2))
        node.kill(mid_flight=True)
        node.start(60)
    cluster.wait_members()
    wait_etcd_members(cluster.nodes[0], 3)


def test_seeds_keep_their_cluster_over_power_cuts_and_a_lost_disk(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True)
    a.start(60)
    b.start(60)
    a.wait_membership("searching", "node b is in no cluster yet")
    assert not a.view()["ready"]  # once
    founded = cluster.start().nodes[0].membership()["cluster_id"]
    users = [f"user-{n}" for n in range(5 if FULL else 1)]
    for user in users:
        add_user(b, user)
        children = [wait_until(node.etcd_pid) for node in cluster]
        for node in cluster:
            node.kill(mid_flight=True)
        wait_until(lambda: all(map(has_ended, children)), 30, "etcd ends with its parent")
        launch_in_any_order(cluster, 3 if FULL else 0.5)
        cluster.wait_members()
    a.kill()  # the founder must not found again
    shutil.rmtree(a.data)
    cluster.start()
    assert a.membership()["cluster_id"] == founded
    wait_users(cluster, *users)
    c.kill()
    shutil.rmtree(next(c.data.glob("cluster/etcd-*")))
    cluster.start()
    wait_etcd_members(c, 3)


def test_from_one_node_to_three_and_back(make_cluster, device):
    a, b, c = cluster = make_cluster(etcd=True, **LOSSLESS)
    for node in cluster:
        configure(node, seeds=None).start(60)
    add_user(a, "of-a")
    add_user(c, "of-c")
    subscriber = device(a, "subscriber", ["t"])
    assert "no member of a cluster" in refusal(b, "join", cluster.seed("a"))
    a.must("cluster", "init")
    assert "already" in refusal(a, "init")
    assert "is not invited" in refusal(b, "join", cluster.seed("a"))
    for node in (b, c):
        a.must("cluster", "invite", node.name, "--role", "core")
    b.must("cluster", "join", cluster.seed("a"))
    assert "--discard" in refusal(c, "join", cluster.seed("a"))
    c.must("cluster", "join", cluster.seed("b"), "--discard")
    wait_users(cluster.wait_members().wait_agreed(routes=1), "of-a")
    subscriber.stop()
    device(b, "publisher", durable=False).publish("t", range(20), 1).wait_idle().stop()

    a.must("cluster", "leave")  # it usually leads etcd
    wait_names(b, "b", "c")
    wait_etcd_members(b, 2)
    wait_until(lambda: not a.etcd_pid() and not list(a.data.glob("cluster/etcd-*")), 30, "the end of its member")
    resumed = device(c, "subscriber", ["t"])
    resumed.wait(lambda: set(resumed.numbers("t")) == set(range(20)))
    add_user(a, "single")
    assert b.request("POST", "/cluster/leave?node=c").status == 204
    add_user(b, "last")
    wait_users([a], "of-a", "single")
    wait_users([b], "of-a", "last")


def test_a_certificate_alone_admits_no_node(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True).start()
    add_user(a, "secret-user")
    edge, replicant = cluster.add("edge", role="replicant"), cluster.add("r-1", role="replicant")
    assert "each gateway" in refusal(a, "invite", "*", "--role", "core")
    a.must("cluster", "invite", "edge", "--role", "replicant", "--for", "1s")
    wait_status(lambda: not a.membership()["invitations"], "the expiry")
    a.must("cluster", "invite", "e*", "--role", "core")
    a.must("cluster", "invite", "r-*", "--role", "replicant")
    edge.start(60).wait_membership("searching", "node edge is not invited")
    wait_status(lambda: "cluster_not_joined" in alarms(edge), "the alarm")
    assert not edge.membership()["members"]  # once
    wait_users([edge])
    edge.kill()
    wait_users([replicant.start(60)], "secret-user")
    cluster.wait_members()

    @eventually
    def _():
        assert a.peer(replicant)["role"] == "replicant"
    assert not replicant.etcd_pid()
    wait_until(lambda: reaches_etcd(a, c.tables["tls"]), 60, "etcd answers a core")
    assert not reaches_etcd(a, edge.tables["tls"]) and not reaches_etcd(a, replicant.tables["tls"])
    assert (a.data / "cluster").stat().st_mode & 0o077 == 0
    with contextlib.chdir(a.data / "cluster"), contextlib.ExitStack() as stack:
        for path in list(pathlib.Path().glob("core*:0")) * 8:
            stack.enter_context(socket.socket(socket.AF_UNIX)).connect(str(path))
        assert a.status() and a.status(), "the connections of etcd leave room for those to the API"

    c.kill()
    for node in (c, replicant):
        a.must("cluster", "force-leave", node.name)
    wait_names(a, "a", "b")
    wait_etcd_members(a, 2)
    assert not reaches_etcd(a, c.tables["tls"])
    for node in (c.start(60), replicant):  # neither the seeds nor the pattern admit them
        node.wait_membership("removed", "was removed")
    add_user(b, "later")
    b.must("cluster", "invite", "c", "--role", "core")
    wait_users([c], "secret-user", "later")
    wait_users([replicant], "secret-user")


@pytest.mark.parametrize("running", [False, pytest.param(True, marks=long_form)])
def test_one_survivor_recovers_the_cluster(make_cluster, running):
    a, b, c, r = cluster = make_cluster(replicants="r").start()
    add_user(a, "before")
    wait_users(cluster, "before")
    assert refusal(b, "recover")
    a.kill()
    c.kill()
    if running:
        wait_status(lambda: not b.membership()["quorum"], "the end of the quorum")
        b.must("cluster", "recover", "--running")
    else:
        b.stop()
        b.must("cluster", "recover")
        b.start(60)
    cluster.wait_members()
    add_user(r, "after")
    for node in (a.start(60), c.start(60)):  # together they have a quorum of the old generation
        node.wait_membership("removed")
    b.must("cluster", "invite", "a", "--role", "core")
    wait_users([a, b, r], "before", "after")


def test_static_peers_become_members_while_they_serve(make_cluster, device):
    a, b = cluster = make_cluster("ab", etcd=True, **LOSSLESS)
    for node in cluster:
        configure(node, peers=node.tables["cluster"]["seeds"], seeds=None, role=None).start(60)
    subscriber, publisher = device(b, "subscriber", ["t"]), device(a, "publisher", durable=False)
    cluster.wait_agreed(routes=1)
    assert not a.etcd_pid()
    add_user(b, "of-b")
    a.must("cluster", "init")
    publisher.publish("t", [1], 1)
    subscriber.wait(lambda: 1 in subscriber.numbers("t"))
    b.must("cluster", "join", "a")
    wait_users(cluster, "of-b")
    publisher.publish("t", [2], 1)
    subscriber.wait(lambda: 2 in subscriber.numbers("t"))


def test_replicants_find_a_core_in_dns_and_expire(make_cluster):
    a, = cluster = make_cluster("a", etcd=True)
    for path in cluster.pki.glob("a.*"):
        path.unlink()
    cluster.certificate("a", "--dns", "cores.test")
    cluster.start()
    a.must("cluster", "invite", "r-*", "--role", "replicant")
    with NameServer() as dns:
        port = a.ports["metadata"]
        names = {"r-a": f"cores.test:{port}", "r-srv": "_posthouse._tcp.cores.test", "r-forged": f"other.test:{port}"}
        by_address, by_service, misled = (
            cluster.add(name, role="replicant", seeds=None, dns=text, dns_server=dns.address).start(60) for name, text in names.items())
        by_address.wait_membership("searching", "DNS has no address")
        dns.add_address("cores.test", "127.0.0.2")  # no node listens there
        for name in ("cores.test", "a.cores.test", "other.test"):
            dns.add_address(name, a.host)
        dns.add_service("_posthouse._tcp.cores.test", "a.cores.test", port)
        cluster.wait_members([a, by_address, by_service])
        misled.wait_membership("searching", "certificate")
        assert "not that of a member" in refusal(misled, "join", f"cores.test@{a.host}:{port}")  # a seed needs the common name
        misled.kill()
        by_service.must("cluster", "leave")
        by_address.kill()
        wait_names(a, "a", "r-a")
        configure(a, replicant_expiry="1s").process.send_signal(signal.SIGHUP)
        wait_names(a, "a")
        configure(a, replicant_expiry="1h").process.send_signal(signal.SIGHUP)
        cluster.wait_members([a, by_address.start(60)])


def test_a_core_checks_restarts_and_shrinks_its_etcd(make_cluster, tmp_path):
    a, = cluster = make_cluster("a", etcd=True)
    configure(a, seeds=None, store={**a.tables["cluster"]["store"], "quota": "2MiB"})
    a.launch(PATH=str(tmp_path)).wait_ready(60)
    assert "package etcd-server" in refusal(a, "init")
    program = tmp_path / "etcd"
    program.write_text("#!/bin/sh\necho 'etcd Version: 3.3.25'\n")
    program.chmod(0o755)
    wait_until(lambda: "needs etcd 3.4" in refusal(a, "init"), 30, step=1)
    program.unlink()
    program.symlink_to(shutil.which("etcd"))
    wait_until(lambda: a.verb("cluster", "init").returncode == 0, 30, step=1)
    os.kill(a.etcd_pid(), signal.SIGKILL)
    add_user(a, "after-the-restart")
    assert a.membership()["etcd"]["restarts"] == 1

    keys = (base64.b64encode(b"x%d" % n).decode() for n in range(1000))
    wait_status(lambda: "space exceeded" in str(ask_etcd(a, "kv/put", key=next(keys), value="A" * 200_000)), "a full database")
    wait_status(lambda: "etcd_quota" in alarms(a), "the alarm")
    wait_status(lambda: "header" in ask_etcd(a, "kv/deleterange", key="eA==", range_end="eQ=="), "the deletion of x*")
    add_user(a, "after-the-quota")
    wait_status(lambda: "etcd_quota" not in alarms(a) and a.membership()["etcd"]["defragmentations"], "a small database")
    child = a.etcd_pid()
    a.stop()
    assert has_ended(child)


def test_cores_use_an_existing_etcd(make_cluster, net):
    a, b = cluster = make_cluster("ab", etcd=True)
    url, tls = f"https://127.0.0.1:{net.ports.take()}", cluster.certificate("etcd", "--ip", "127.0.0.1")
    for node in cluster:
        configure(node, store={"endpoints": [url], **node.tables["tls"]})
    etcd = subprocess.Popen(["etcd", "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "unix://peer:0",
                             "--cert-file", tls["cert"], "--key-file", tls["key"], "--trusted-ca-file", tls["ca"], "--client-cert-auth"],
                            cwd=net.folder, stderr=subprocess.DEVNULL)
    try:
        cluster.start()
        assert not a.etcd_pid() and not b.etcd_pid()
        add_user(a, "shared")
        wait_users(cluster, "shared")
        b.must("cluster", "leave")
        wait_until(lambda: "has a cluster with this cluster.name" in refusal(b, "init"), 60)
    finally:
        etcd.kill()
        etcd.wait()
        shutil.rmtree(net.folder / "default.etcd", ignore_errors=True)
