"""Partitions of a cluster in network namespaces, and their healing. Only the long forms assert times."""
import itertools
import time

import pytest
from harness.balancer import HAPROXY
from harness.chaos import AGREEMENT_SECONDS, Chaos
from harness.cluster import LOSSLESS
from harness.cluster_sessions import retained_at
from harness.devices import TAKEN_OVER, UNSPECIFIED, connect
from harness.waiting import wait_until

DROPPED = "cluster_messages_dropped"

# The nodes, the directions that are cut, and the seconds of the long form.
SPLITS = {
    "isolated": ("abc", list(itertools.permutations("abc", 2)), 600),
    "one_way": ("abc", ["ab", "cb"], 30),
    "one_pair": ("abc", ["ab", "ba"], 30),
    "three_and_two": ("abcde", [*itertools.product("acd", "be"), *itertools.product("be", "acd")], 60),
}


@pytest.mark.parametrize("split", SPLITS)
def test_a_partition_heals_without_loss_and_disconnects_only_duplicate_client_ids_and_gaps(make_cluster, device, full, split):
    names, cuts, seconds = SPLITS[split]
    if len(names) > 3 and not full:
        pytest.skip("long form")
    a, b, *_ = cluster = make_cluster(names, namespaces=True, peer_timeout=None).start()
    devices = [device(node, node.name, ["old/#"]) for node in cluster]
    on_a, on_b, *_ = devices
    memory = device(b, "memory", ["memory"], durable=False)
    on_a.publish("kept/deleted", [0], 1, retain=True).wait_idle()
    cluster.wait_agreed(routes=len(names) + 1)

    for pair in cuts:
        cluster.namespaces.cut(*pair)
    on_a.publish("memory", range(50), 1)
    for one in devices:
        one.publish(f"old/{one.name}", range(50), 2)
    a.wait_peer(b, "suspect", "down")
    b.wait_peer(a, "suspect", "down")
    for writer, topic, number in [(on_a, "b_later", 1), (on_b, "b_later", 2), (on_b, "a_later", 3), (on_a, "a_later", 4),
                                  (on_a, "deleted", 5), (on_b, "deleted", None)]:
        writer.publish(f"kept/{topic}", [number], 1, retain=True).wait_idle()
    earlier = connect(a, "twin")
    joined = [device(node, f"joined-{node.name}", ["new/#"]) for node in cluster]
    later = connect(b, "twin")
    if split == "isolated":
        a.wait_peer(b, "down")
        wait_until(lambda: cluster_alarms(a), 60, step=0.2)
    time.sleep(seconds if full else 0)

    cluster.heal()
    healed = time.monotonic()
    cluster.wait_agreed(routes=2 * len(names) + 1)
    print(f"digests equal after {time.monotonic() - healed:.1f} s")
    assert time.monotonic() - healed < AGREEMENT_SECONDS or not full
    earlier.closed(TAKEN_OVER)
    for one in devices:
        one.publish(f"new/{one.name}", [0], 1)
    for (old, new), name in itertools.product(zip(devices, joined), names):
        old.wait(lambda: old.numbers(f"old/{name}") == list(range(50)))
        new.wait(lambda: new.numbers(f"new/{name}") == [0])
    wait_until(lambda: len(memory.received) + a.dropped_for(b) == 50 or memory.connections[0].lost, 20, lambda: (memory.received, a.peer(b)))
    assert [alarm["about"] for alarm in cluster_alarms(a) if alarm["code"] == DROPPED] == (
        ["node b"] * bool(a.dropped_for(b)))  # once
    a.request("POST", f"/alarms/{DROPPED}/resolve")
    for node in cluster:
        wait_until(lambda: retained_at(node) == {"kept/b_later": 2, "kept/a_later": 4}, 20, lambda: retained_at(node))
        wait_until(lambda: not cluster_alarms(node), 60, lambda: cluster_alarms(node), step=0.2)
    later.nothing()
    assert not any(one.connections[0].lost for one in [*devices, *joined])
    memory.wait(lambda: len(memory.received) == 50 or memory.connections[0].reason == UNSPECIFIED)


def cluster_alarms(node):
    return [alarm for alarm in node.status()["alarms"] if alarm["code"].startswith("cluster")]


def test_a_node_that_returns_does_not_restore_a_deleted_retained_message(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    publisher = connect(a, "publisher").publish("kept/deleted", "1", 1, retain=True)
    wait_until(lambda: retained_at(b) == {"kept/deleted": 1})
    b.stop()
    publisher.publish("kept/deleted", "", 1, retain=True).publish("kept/new", "2", 1, retain=True)
    a.kill(mid_flight=True)
    cluster.start()
    wait_until(lambda: retained_at(a) == retained_at(b) == {"kept/new": 2}, 20, lambda: (retained_at(a), retained_at(b)))


@pytest.mark.skipif(not HAPROXY, reason="haproxy is not installed")
def test_a_round_of_random_faults_behind_a_balancer(make_cluster, rng, full):
    chaos = Chaos(make_cluster(namespaces=True, peer_timeout=None, **LOSSLESS), rng, pauses=(0.2, 1))
    chaos.run(60 if full else 0)
    assert not chaos.violations and chaos.figures["acknowledged for durable sessions"]
