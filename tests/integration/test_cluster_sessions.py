"""Sessions in a cluster: takeover, session moves, wills and shared groups."""
import pytest
from harness.access import hash_of
from harness.cluster import LOSSLESS
from harness.cluster_sessions import check_order, check_shared_group, leave_session
from harness.devices import NOT_AUTHORIZED, TAKEN_OVER, UNAVAILABLE, connect, try_connect, wire


@pytest.mark.parametrize("third_node", ["reachable", "cut off"])
def test_a_takeover_moves_the_mqueue_inflight_messages_and_incomplete_qos_2(make_cluster, device, third_node):
    cut = {"namespaces": True, "peer_timeout": None} if third_node == "cut off" else {}
    a, b, c = cluster = make_cluster(**cut, **LOSSLESS).start()
    old, watcher = connect(a, "mover"), device(b, "watcher", ["out"])
    old.subscribe("t", 2)
    cluster.wait_agreed(routes=2)
    old.send(wire.publish(5, "out", "0", 2, 77)).expect("pubrec", id=77)
    publisher = device(c, "publisher").publish("t", [0, 1], 2).wait_idle().publish("t", range(2, 532), 1).wait_idle()
    released, *inflight = [old.message("t", str(number), answer=False) for number in range(32)]
    old.send(wire.ack(wire.PUBREC, released.id)).expect("pubrel", id=released.id)
    cluster.wait_drained()
    if third_node == "cut off":
        cluster.split([a, b], [c])
    publisher.publish("t", range(532, 600), 1)

    new = connect(b, "mover")
    assert new.connack.present
    old.closed(TAKEN_OVER)
    new.expect("pubrel", id=released.id)
    for one in inflight:
        new.message("t", one.payload, answer=False, id=one.id, qos=one.qos, dup=True)
    new.send(wire.publish(5, "out", "0", 2, 77, dup=True)).expect("pubrec", id=77)
    new.send(wire.ack(wire.PUBREL, 77)).expect("pubcomp", id=77, reason=0)
    new.publish("out", "1", 2)
    new.send(wire.ack(wire.PUBREC, inflight[0].id)).expect("pubrel", id=inflight[0].id)
    new.send(*(wire.ack(wire.PUBCOMP if one.qos == 2 else wire.PUBACK, one.id) for one in [released, *inflight]))
    numbers = [int(new.message().payload) - 32 for _ in range(500)]
    publisher.wait_idle()
    if third_node == "cut off":
        assert numbers == list(range(500))
        cluster.heal()
    check_order(cluster, numbers + [int(new.message().payload) - 32 for _ in range(68)], 568)
    cluster.wait_agreed().wait_drained()
    new.nothing()
    watcher.wait(lambda: sorted(watcher.numbers("out")) == [0, 1])


def test_a_client_that_moves_under_load_gets_each_message_once_also_its_own(make_cluster, device, rng, full):
    cluster = make_cluster(cluster=LOSSLESS["cluster"], broker={**LOSSLESS["broker"], "workers": 2}).start()
    mover = device(cluster.nodes[0], "mover", ["t/#"])
    cluster.wait_agreed(routes=1)
    publishers, count = [mover, *(device(node, node.name) for node in cluster)], 4000 if full else 160
    for first in range(0, count, 20):
        for one in publishers:
            one.publish(f"t/{one.name}", range(first, first + 20), 2)
        mover.wait(lambda: len(mover.received) > 4 * first)
        mover.move(rng.choice([node for node in cluster if node is not mover.server]), rng.random() < 0.5)
        mover.wait_idle()
    mover.wait(lambda: len(set(mover.received)) == 4 * count)
    cluster.wait_agreed().wait_drained()
    assert sorted(mover.numbers("t/mover")) == list(range(count))
    for node in cluster:
        check_order(cluster, mover.numbers(f"t/{node.name}"), count)
    assert all(one.present for one in mover.connections[1:])
    print(f"{cluster.total('sessions_moved_in')} moves, {cluster.total('fence_timeouts')} fence timeouts")


def test_a_clean_start_ends_the_session_on_another_node(make_cluster):
    a, b = cluster = make_cluster("ab", **LOSSLESS).start()
    leave_session(cluster, a)
    connect(a, "publisher").publish("t/1", "old", 1)
    client = connect(b, "subscriber", clean=True)
    assert not client.connack.present
    cluster.wait_agreed(routes=0).wait_drained()
    client.nothing()


@pytest.mark.parametrize("policy", ["new", "refuse"])
def test_the_messages_of_an_absent_session_arrive_when_its_node_returns(make_cluster, policy):
    a, b = cluster = make_cluster("ab", cluster={"absent_session": policy}).start()
    leave_session(cluster, a)
    publisher = connect(b, "publisher").publish("t/queued", "x", 1)
    a.kill(mid_flight=True)
    b.wait_peer(a, "down")
    publisher.publish("t/spooled", "x", 1)
    client = connect(b, "subscriber", reason=UNAVAILABLE if policy == "refuse" else 0)
    assert not client.connack.present
    publisher.publish("t/absent", "x", 1)
    cluster.start()
    if policy == "refuse":
        client = connect(b, "subscriber")
        assert client.connack.present
    assert {client.message().topic for _ in range(3)} == {"t/queued", "t/spooled", "t/absent"}
    publisher.publish("t/later", "x", 1)
    client.message("t/later")


def test_a_will_reaches_other_nodes_once_unless_its_client_returns_in_time(make_cluster, device):
    a, b, c = cluster = make_cluster(**LOSSLESS).start()
    watcher = device(c, "watcher", ["will/#"])
    clients = {name: connect(a, name, will={"topic": f"will/{name}", "payload": "1", "qos": 2, "props": {"will_delay": delay}})
               for name, delay in {"dropped": 0, "polite": 0, "returns": 3600, "cleaned": 3600, "killed": 0}.items()}
    clients["killed"].subscribe("last")
    cluster.wait_agreed(routes=2)
    clients["polite"].disconnect()
    for name in ("dropped", "returns", "cleaned"):
        clients[name].drop()
    assert connect(b, "returns").connack.present
    connect(b, "returns", clean=True)  # the end of a session publishes a will that still waits
    connect(b, "cleaned", clean=True)
    watcher.wait(lambda: len(watcher.received) >= 2)
    clients["killed"].subscribe("synced")
    a.kill(mid_flight=True)
    cluster.start()
    watcher.wait(lambda: ("will/killed", 1) in watcher.received)
    cluster.wait_drained()
    assert sorted(topic for topic, _ in watcher.received) == ["will/cleaned", "will/dropped", "will/killed"]


@pytest.mark.parametrize("policy", ["new", "refuse"])
def test_another_user_gets_nothing_of_a_session_through_another_node(make_cluster, tmp_path, policy):
    users = [{"username": name, "password_hash": hash_of(tmp_path, name, "p")} for name in ("alice", "mallory")]
    a, b = cluster = make_cluster("ab", cluster={"absent_session": policy}, broker={"user": users}).start()
    alice = connect(a, "meter", user="alice", password="p")
    alice.subscribe("t", 1)
    cluster.wait_agreed(routes=1)
    connect(a, "publisher").publish("t", "secret", 1)
    alice.message("t", answer=False)
    for clean in (False, True):
        connect(b, "meter", reason=NOT_AUTHORIZED, clean=clean, user="mallory", password="p")
    alice.nothing()
    a.kill()
    b.wait_peer(a, "down")
    assert try_connect(b, "meter", user="mallory", password="p").connack.reason in (NOT_AUTHORIZED, UNAVAILABLE)
    cluster.start()
    connect(b, "meter", user="alice", password="p").message("t", "secret")


@pytest.mark.parametrize("durable", [False, True])
def test_a_shared_group_over_three_nodes_gets_each_message_once(make_cluster, device, full, durable):
    cluster = make_cluster(**LOSSLESS).start()
    check_shared_group(cluster, cluster.nodes, device, durable, 9000 if full else 300)


def test_shared_messages_of_an_ended_session_go_to_a_member_on_another_node(make_cluster, device):
    a, b = cluster = make_cluster("ab", **LOSSLESS).start()
    silent = connect(a, "silent")
    silent.subscribe("$share/group/t", 1)
    cluster.wait_agreed(routes=1)
    device(a, "publisher").publish("t", range(100), 1).wait_idle()
    member = device(b, "member", ["$share/group/t"])
    cluster.wait_agreed(routes=2)
    connect(a, "silent", clean=True)
    member.wait(lambda: sorted(member.numbers("t")) == list(range(100)))
