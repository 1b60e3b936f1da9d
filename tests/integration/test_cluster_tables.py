"""Users, rules, bans, API keys and exclusive subscriptions in a cluster with real etcd. The simulator checks the time
limits (tests/sim/cluster_tables_test.cc)."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import subprocess
import tempfile

from harness.client_log import wait_decision
from harness.cluster import wait_status
from harness.cluster_admin import wait_alarm
from harness.devices import connect
from harness.forms import long_form
from harness.tables import IMPORT, PASSWORD, RULES, USERS, ask, change, listed, user, user_names, wait_equal
from harness.waiting import eventually, holds_for, patience, wait_until

NOT_AUTHORIZED, BANNED, REFUSED = 0x87, 0x8A, 0x97
RECORDS = {USERS: user("alice"), RULES: {"permission": "deny", "topics": ["secret/#"]},
           "banned": {"as": "clientid", "who": "mallory"}, "api_key": {"name": "grafana"}}


def records(node):
    return [listed(node, path) for path in RECORDS]


def wait_exclusive(client, topic):
    wait_until(lambda: client.subscribe(f"$exclusive/{topic}") == [0], 120, f"the filter {topic}", step=0.2)


def assert_taken(node, topic):
    """Asserts that the node refuses the filter because of another session, and not for lack of a quorum."""
    before, rival = node.status()["tables"]["exclusive_taken"], connect(node, f"rival-{node.name}", durable=False)

    def counted():
        assert rival.subscribe(f"$exclusive/{topic}") == [REFUSED]
        return node.status()["tables"]["exclusive_taken"] > before
    wait_status(counted, node.status)
    rival.disconnect()


@contextlib.contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def test_records_and_exclusive_filters_work_through_any_node(make_cluster):
    a, b, c, r = cluster = make_cluster("abc", replicants="r", broker={"workers": 2}).start()
    for node, (path, record) in zip((r, a, b, c), RECORDS.items()):
        change(node, "POST", path, record)
    change(r, "POST", IMPORT, {"users": [user(f"u{n}") for n in range(250)]})
    wait_equal(cluster)
    for node in cluster:
        assert [len(rows) for rows in records(node)] == [251, 1, 1, 1]
        connect(node, "mallory", durable=False, reason=BANNED)
        alice = connect(node, f"alice-{node.name}", durable=False, user="alice", password=PASSWORD)
        assert alice.subscribe("secret/1") == [NOT_AUTHORIZED]
    change(b, "DELETE", f"{USERS}/alice")
    assert alice.receive().type == "disconnect"

    wait_exclusive(connect(a, "holder"), "job")
    assert_taken(r, "job")
    holder = connect(b, "holder")
    assert_taken(a, "job")
    assert holder.unsubscribe(["$exclusive/job"]) == [0]
    second = connect(r, "second", durable=False)
    wait_exclusive(second, "job")
    assert_taken(b, "job")
    second.drop()
    wait_exclusive(holder, "job")

    core = wait_until(lambda: next((n for n in cluster if r.status()["tables"]["source"] == f"core {n.name}"), None), 60)
    core.kill()
    change(r, "POST", USERS, user("later"))
    wait_equal(cluster.running())

    @eventually
    def _():
        assert all("later" in user_names(node) for node in cluster.running())


def test_no_committed_write_is_lost_while_members_fail(make_cluster, full):
    cluster = make_cluster("abc", etcd=True).start()
    committed, unknown = set(), set()

    def write(node, name):
        status, document = ask(node, "POST", USERS, user(name))
        assert status == 201 or (status, document["code"]) == (503, "NO_QUORUM"), document
        if status == 201:
            committed.add(name)
        elif "nothing was changed" not in document["message"]:
            unknown.add(name)

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        for turn in range(12 if full else 3):  # each member fails, so the leader does
            victim, other = cluster.nodes[turn % 3], cluster.nodes[(turn + 1) % 3]
            member = wait_until(victim.etcd_pid, 60)
            writes = [pool.submit(write, node, f"{node.name}-{turn}-{n}") for n in range(8) for node in cluster]
            writes[0].result()
            with frozen(member):
                if turn % 2:
                    os.kill(member, signal.SIGKILL)
                change(other, "POST", USERS, user(f"majority-{turn}"))
                committed.add(f"majority-{turn}")
                for done in writes:
                    done.result()
            wait_equal(cluster)
    for node in cluster:
        assert committed <= user_names(node) <= committed | unknown


def test_a_minority_serves_clients_and_refuses_writes(make_cluster):
    a, b, c = cluster = make_cluster("abc", etcd=True, namespaces=True, peer_timeout=None).start()
    change(a, "POST", USERS, user("alice"))
    wait_equal(cluster)
    cluster.split([a], [b, c])
    change(b, "DELETE", f"{USERS}/alice")
    wait_alarm(a, True)
    status, document = ask(a, "POST", USERS, user("bob"))
    assert (status, document["code"]) == (503, "NO_QUORUM") and "nothing was changed" in document["message"]
    alice = connect(a, "alice", durable=False, user="alice", password=PASSWORD)
    assert alice.subscribe(["$exclusive/job", "plain"]) == [REFUSED, 0]
    cluster.heal()
    wait_alarm(a, False)
    assert alice.receive().type == "disconnect"
    assert user_names(a) == set()  # once


def test_an_existing_etcd_may_compact_and_have_other_keys_and_dead_endpoints(make_cluster, net):
    a, b = cluster = make_cluster("ab", etcd=True)
    dead, url = (f"http://127.0.0.1:{net.ports.take()}" for _ in range(2))
    for node in cluster:
        node.tables["cluster"]["store"] = {"endpoints": [dead, url]}
        node.write_config()

    def gateway(path, **request):
        with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=patience(60))) as server:
            server.request("POST", f"/v3/kv/{path}", json.dumps(request))
            return json.load(server.getresponse()).get("header")

    with tempfile.TemporaryDirectory(dir=net.folder) as folder, subprocess.Popen(
            ["etcd", "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "unix://peer:0"],
            cwd=folder, stderr=subprocess.DEVNULL) as etcd:
        try:
            cluster.start()
            change(b, "POST", USERS, user("old"))
            b.stop()
            change(a, "DELETE", f"{USERS}/old")
            names = [f"u{n}" for n in range(1100)]  # more than one page
            for first in range(0, len(names), 100):
                change(a, "POST", IMPORT, {"users": [user(name) for name in names[first:first + 100]]})
            wait_until(lambda: (put := gateway("put", key="b3RoZXI=")) and gateway("compaction", revision=put["revision"]), 60)
            b.start(60)
            wait_equal(cluster)

            @eventually
            def _():
                assert user_names(b) == set(names) and b.status()["tables"]["snapshots"] >= 1
        finally:
            etcd.kill()


@long_form
def test_exclusive_filters_after_the_loss_of_a_node(make_cluster):
    a, b, c = cluster = make_cluster("abc", etcd=True, peer_timeout=None).start()
    replicated, in_memory = connect(a, "replicated"), connect(a, "in-memory", durable=False)
    wait_exclusive(replicated, "kept")
    wait_exclusive(in_memory, "freed")
    wait_status(lambda: a.view()["replicas"], a.view)
    a.freeze()
    rival = connect(b, "rival", durable=False)
    wait_exclusive(rival, "freed")
    holds_for(lambda: rival.subscribe("$exclusive/kept") == [REFUSED], 6)
    a.thaw()
    in_memory.expect("disconnect", reason=REFUSED)
    wait_decision(a, "exclusive_revoked", client_id="in-memory")
    wait_equal(cluster)
    assert_taken(c, "freed")
    assert connect(c, "replicated").unsubscribe(["$exclusive/kept"]) == [0]
    wait_exclusive(rival, "kept")
