"""Three cores a, b, c and two replicants r, s with replicated sessions. Only the long forms assert times."""
import itertools
import os
import time

import pytest
from harness.balancer import HAPROXY
from harness.cluster import LOSSLESS, PATIENT
from harness.cluster_admin import add_user, alarms, wait_users
from harness.cluster_sessions import check_order, check_shared_group, retained_at
from harness.devices import TAKEN_OVER, connect, wire
from harness.forms import long_form
from harness.replicated_chaos import ReplicatedChaos
from harness.table_writer import TableWriter, ban, banned
from harness.waiting import wait_until


@pytest.fixture
def make_five(make_cluster):
    return lambda **options: make_cluster(replicants="rs", **LOSSLESS, **options).start()


@pytest.mark.parametrize("home, fault", [("r", "kill"), *(pytest.param(*pair, marks=long_form) for pair in [
    ("a", "takeover"), ("a", "kill"), ("a", "freeze"), ("r", "freeze")])])
def test_a_session_resumes_on_a_replicant_with_all_its_messages(make_five, device, home, fault):
    a, b, c, r, s = cluster = make_five(peer_timeout=None if fault == "freeze" else PATIENT)
    node = a if home == "a" else r
    old, watcher = connect(node, "mover"), device(b, "watcher", ["out"])
    old.subscribe("t", 2)
    cluster.wait_agreed(routes=2)
    old.send(wire.publish(5, "out", "0", 2, 77)).expect("pubrec", id=77)
    publisher = device(c, "publisher").publish("t", range(532), 1).wait_idle()
    inflight = [old.message("t", str(number), answer=False) for number in range(32)]
    cluster.wait_replicas()
    if fault != "takeover":
        getattr(node, fault)()
    failed = time.monotonic()
    publisher.publish("t", range(532, 600), 1)

    new = connect(s, "mover")
    print(f"{fault} of {home}: CONNACK after {time.monotonic() - failed:.1f} s")
    assert new.connack.present
    new.send(wire.publish(5, "out", "0", 2, 77, dup=True), wire.ack(wire.PUBREL, 77), wire.publish(5, "out", "1", 1, 78))
    packets = [new.receive() for _ in range(35)]
    assert {(one.type, one.id, one.reason) for one in packets if one.type != "publish"} == {
        ("pubrec", 77, 0), ("pubcomp", 77, 0), ("puback", 78, 0)}
    assert [(one.id, one.payload) for one in packets if one.type == "publish"] == [(one.id, one.payload) for one in inflight]
    new.send(*(wire.ack(wire.PUBACK, one.id) for one in inflight))
    check_order(cluster, [int(new.message().payload) - 32 for _ in range(568)], 568)
    if fault == "takeover":
        old.closed(TAKEN_OVER)
    if fault == "freeze":
        time.sleep(max(0, failed + 30 - time.monotonic()))
        node.thaw()
        old.expect("disconnect")
    cluster.wait_replicas().wait_agreed()
    new.nothing()
    watcher.wait(lambda: sorted(watcher.numbers("out")) == [0, 1])


@long_form
def test_messages_reach_a_replicant_in_order(make_five, device):
    a, *_, s = cluster = make_five()
    subscriber, publisher = device(s, "subscriber", ["t/#"]), device(a, "publisher")
    cluster.wait_agreed(routes=1)
    messages = [(f"t/{number % topics}", number) for topics in (1, 50) for number in range(10_000)]
    for topic, number in messages:
        publisher.publish(topic, [number], 1)
    subscriber.wait(lambda: len(subscriber.received) >= len(messages))
    assert subscriber.received == messages


@long_form
def test_a_shared_group_spans_cores_and_replicants(make_five, device):
    a, b, _, r, _ = cluster = make_five()
    check_shared_group(cluster, (a, r, b), device, True, 9000)


@long_form
@pytest.mark.parametrize("sides, seconds, healing_max", [(["abs", "cr"], 60, 10), ("abcrs", 600, 30)], ids=["majority", "isolated"])
def test_a_partition_loses_no_message_and_no_write(make_five, device, sides, seconds, healing_max):
    cluster = make_five(namespaces=True, peer_timeout=None)
    nodes = {node.name: node for node in cluster}
    majority = sides[0] if len(sides) == 2 else ""
    durable = {name: device(node, f"durable-{name}", ["durable/#"]) for name, node in nodes.items()}
    memory = {name: device(node, f"memory-{name}", ["memory/#"], durable=False) for name, node in nodes.items()}
    cluster.wait_agreed(routes=10)

    def exchange(names, number):
        for name in names:
            memory[name].publish(f"memory/{name}", [number], 1)
        for source, to in itertools.product(names, repeat=2):
            memory[to].wait_idle().wait(lambda: number in memory[to].numbers(f"memory/{source}"))

    cluster.split(*([nodes[name] for name in side] for side in sides))
    end = time.monotonic() + int(os.environ.get("PH_PARTITION_SECONDS", seconds))
    for name, one in durable.items():
        one.publish(f"durable/{name}", range(50), 2)
    for name, node in nodes.items():
        if name in majority:
            wait_until(lambda: ban(node, name).status == 200, 60, f"a write through {name}")
            durable[name].wait_idle()
        else:
            refusal = ban(node, name)
            assert (refusal.status, refusal.document["code"]) == (503, "NO_QUORUM")
            wait_until(lambda: "no_quorum" in alarms(node), 60, node.status, step=0.5)
    time.sleep(max(0, end - time.monotonic()))
    for side in sides:
        exchange(side, 0)

    visits = {name: len(one.wait_idle().connections) for name, one in memory.items()}
    cluster.heal()
    healed = time.monotonic()
    cluster.wait_agreed()
    healing = time.monotonic() - healed
    print(f"digests equal after {healing:.1f} s")
    for name, one in memory.items():  # each has missed the messages of another side
        one.wait(lambda: len(one.connections) > visits[name] and one.idle())
    cluster.wait_replicas().wait_agreed(routes=10)
    exchange(nodes, 1)
    for one, name in itertools.product(durable.values(), nodes):
        one.wait(lambda: len(one.numbers(f"durable/{name}")) >= 50)
        assert sorted(one.numbers(f"durable/{name}")) == list(range(50))
    for name, node in nodes.items():
        dropped = any(node.dropped_for(other) for other in nodes.values() if other is not node)  # for memory sessions
        lasting = {"cluster_messages_dropped"} if dropped else set()
        wait_until(lambda: banned(node) >= set(majority) and alarms(node) == lasting, 60, node.status, step=0.5)
        assert {one.reason for one in memory[name].connections[:-1]} == {0x80}
        # A failover closes the connections of the durable sessions in the minority. Without a majority there is none.
        assert len(durable[name].connections) == 1 or (majority and name not in majority), durable[name].connections
        assert all(one.present for one in durable[name].connections[1:])
    assert healing < healing_max


@long_form
def test_two_cores_serve_everything_acknowledged_after_a_power_cut(make_five, device, rng):
    cluster = make_five(peer_timeout=None)  # after a start, a core that was never reached counts as silent
    devices = [device(node, node.name, ["t/#"]) for node in cluster]
    add_user(cluster.nodes[3], "operator")
    cluster.wait_agreed(routes=5)
    cluster.wait_replicas()  # a session without one waits for its core
    with TableWriter(cluster) as writer:
        wait_until(lambda: writer.removed, 60)
        for one in devices:
            one.publish(f"kept/{one.name}", [1], 1, retain=True).publish(f"t/{one.name}", range(200), 2)
        wait_until(lambda: all(len(one.acknowledged) > 20 for one in devices), 60)
        for node in cluster:
            node.kill(mid_flight=True)
    writer.nodes.remove(rng.choice(cluster.nodes[:3]))
    rng.shuffle(writer.nodes)
    for one in devices:
        one.server = rng.choice(writer.nodes)
    for node in writer.nodes:
        node.start(60)
        time.sleep(rng.uniform(0, 2))

    def check():
        for one, source in itertools.product(devices, repeat=2):
            one.wait(lambda: len(one.numbers(f"t/{source.name}")) >= 200)
            assert sorted(one.numbers(f"t/{source.name}")) == list(range(200))
            assert all(connection.present for connection in one.connections[1:])
        wait_until(lambda: not writer.lost(), 60, writer.lost)
        wait_users(writer.nodes, "operator")
        for node in writer.nodes:
            wait_until(lambda: retained_at(node) == {f"kept/{one.name}": 1 for one in devices}, 60, lambda: retained_at(node))
    check()
    cluster.start().wait_drained()
    writer.nodes = cluster.nodes
    check()


@long_form
@pytest.mark.skipif(not HAPROXY, reason="haproxy is not installed")
def test_rounds_of_random_faults_with_joins_and_leaves(make_cluster, rng):
    chaos = ReplicatedChaos(make_cluster(replicants="rs", namespaces=True, peer_timeout=None, **LOSSLESS), rng)
    chaos.run(120)
    assert not chaos.violations and chaos.figures["acknowledged for durable sessions"] and chaos.figures["acknowledged writes"]
