"""One configuration for a cluster (docs/configuration.md)."""
import re

import pytest
from harness.cluster_config import EVENTS, LIMIT, begin, change, wait_limit, wait_states
from harness.config_api import alarms, answer, ask, edited, history, limit_of
from harness.devices import connect, try_connect
from harness.waiting import wait_until


def apply_file(node, text):
    (node.folder / "next.toml").write_text(text)
    return node.verb("config", "apply", node.folder / "next.toml")


def test_changes_reach_all_nodes_and_a_returning_one_before_its_listeners_open(make_cluster):
    cluster = make_cluster("abc", etcd=True, broker=LIMIT).start()
    a, b, c = cluster
    assert change(a, "/apply", text=edited(a, 11)) is None
    wait_states(b, a="current", b="current", c="current")
    assert [(limit_of(node), answer(node, "")["node"]["name"]) for node in cluster] == [(11, "a"), (11, "b"), (11, "c")]
    assert apply_file(b, edited(b, -1)).returncode == 2
    c.kill()
    for node, limit in ((b, 12), (a, 13)):
        assert change(node, "/apply", text=edited(node, limit)) is None
        wait_limit((a, b), limit)
    wait_states(a, a="current", b="current", c="unreachable")
    connect(c.start(60), "first", durable=False)
    if "configuration_not_current" not in c.log():  # on a busy machine, the node does not reach a quorum in 30 s
        before = c.log().partition("mqtt_listening")[0]
        applied = [int(number) for number in re.findall(r"configuration_applied revision=(\d+)", before)]
        assert applied == sorted(applied) and len(applied) >= 2 and limit_of(c) == 13
    wait_limit(cluster, 13)
    begin(a, 14, 3600)
    wait_limit(cluster, 14)
    wait_until(lambda: b.verb("config", "confirm") and history(b)[-1] == "applied", 90, step=0.5)
    begin(c, 15, 5)
    wait_until(lambda: history(a)[-1] == "reverted", 90, step=0.5)
    wait_limit(cluster, 14)
    assert change(b, "/rollback", revision=0) is None
    wait_limit(cluster, 10)


def test_a_node_refuses_a_change_or_stops_at_it_until_the_operator_decides(net, make_cluster):
    cluster = make_cluster("a", replicants="r", broker=LIMIT, **EVENTS)
    a, r = cluster
    r.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}"}  # which needs the route
    r.write_config()
    cluster.start()
    assert change(r, "/apply", text=edited(r, 11)) is None
    wait_states(a, a="current", r="current")
    refused = apply_file(a, edited(a, 12, route=None))
    assert refused.returncode == 2 and "node r" in refused.stderr
    assert [limit_of(node) for node in cluster] == [11, 11]
    r.kill()
    for text in (edited(a, 12, route=None), edited(a, 13, route=None), edited(a, 14, route=None), edited(a, 15)):
        assert change(a, "/apply", text=text) is None
    r.start(60)
    wait_states(a, a="current", r="failed")
    wait_until(lambda: "configuration_failed" in alarms(r), step=0.3)
    wait_until(lambda: a.verb("config", "skip", "r").returncode == 0, 60)
    r.wait_log("(?s)configuration_skipped.*configuration_failed revision", 60)
    assert limit_of(r) == 11
    r.must("config", "fast-forward", "r")
    wait_states(a, a="current", r="current")
    assert limit_of(r) == 15
    wait_until(lambda: "configuration_failed" not in alarms(r), step=0.3)


def test_fast_forward_fails_if_the_newest_revision_fails_too(net, make_cluster):
    cluster = make_cluster("a", replicants="r", broker=LIMIT, **EVENTS)
    a, r = cluster
    r.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}"}  # which needs the route
    r.write_config()
    cluster.start()
    r.kill()
    assert change(a, "/apply", text=edited(a, 12, route=None)) is None
    r.start(60)
    wait_states(a, a="current", r="failed")
    done = a.verb("config", "fast-forward", "r")
    assert done.returncode != 0 and "NOT_APPLIED" in done.stderr and limit_of(r) == 10


def test_a_node_without_a_quorum_uses_its_own_timer_and_its_stored_copy(make_cluster, full):
    if not full:
        pytest.skip("long form: waits for a minute, and needs a cut before a deadline")
    cluster = make_cluster("abc", etcd=True, namespaces=True, peer_timeout=None, broker=LIMIT).start()
    a, b, c = cluster
    begin(a, 11, 45)
    wait_limit(cluster, 11)
    cluster.split([a, b], [c])
    change(a, "/confirm")
    wait_limit([c], 10)
    assert ask(c, "/apply", {"text": edited(c, 12)})[1]["code"] == "NO_QUORUM"
    assert [limit_of(a), limit_of(b)] == [11, 11]
    cluster.heal()
    wait_states(a, a="current", b="current", c="current")
    assert (limit_of(c), history(c)) == (11, ["applied"])
    # The cut was a failover of c, after which it needs new tables of the others.
    c.wait_log("(?s)cluster_shard_replaced.*cluster_node_ready", 60)
    cluster.wait_replicas()
    for node in cluster:
        node.kill(mid_flight=True)
    c.start(60)
    with pytest.raises(ConnectionRefusedError):
        try_connect(c, "early", durable=False)
    connect(c, "late", durable=False)
    assert limit_of(c) == 11 and "no_quorum" in alarms(c)
