"""Faults at the moments at which a cluster could lose or repeat a message, or hang."""
import concurrent.futures
import contextlib
import itertools

import pytest
from harness.cluster import LOSSLESS, PATIENT, wait_status
from harness.cluster_admin import wait_alarm
from harness.cluster_sessions import check_order, leave_session
from harness.devices import UNAVAILABLE, connect, try_connect, wire
from harness.etcd_proxy import proxied_etcd
from harness.forms import long_form
from harness.tables import PASSWORD, USERS, ask, change, user, user_names, wait_equal
from harness.waiting import eventually, holds_for, wait_until

SHARD_ROWS, FAILOVER_ROWS = "shards/", "shards/taken/"


@pytest.fixture
def make_proxied(make_cluster):
    """Returns a function that starts cores with an EtcdProxy each. `keys` are added to their table [cluster]."""
    with contextlib.ExitStack() as stack:
        def make(names="abc", namespaces=False, **keys):
            cluster = make_cluster(names, etcd=True, namespaces=namespaces, peer_timeout=None if namespaces else PATIENT,
                                   broker=LOSSLESS["broker"], cluster=LOSSLESS["cluster"] | keys)
            return stack.enter_context(proxied_etcd(cluster)).start()
        yield make


def roles(cluster):
    """Returns the first of three cores, its replica, and the third one."""
    home, *others = cluster
    replicas = wait_until(lambda: home.view()["replicas"], 60)
    return home, *sorted(others, key=lambda node: node.name not in replicas)


def check_once(cluster, subscribers, topics, count):
    """Checks that the subscribers get each number below `count` once for each topic, and that no copy is left to follow."""
    for one, topic in itertools.product(subscribers, topics):
        one.wait(lambda: len(set(one.numbers(topic))) == count)
    cluster.start().wait_drained()
    wait_status(lambda: not cluster.total("stand_ins"), cluster.describe)
    connect(cluster.nodes[0], "last", durable=False).publish("t/last", "0", 2)
    for one, topic in itertools.product(subscribers, topics):
        one.wait(lambda: one.numbers("t/last"))
        assert sorted(one.numbers(topic)) == list(range(count))
        assert all(connection.present for connection in one.connections[1:])


def test_a_spool_follows_a_session_that_has_left_a_node_which_then_fails(make_proxied, device):
    home, replica, far = roles(cluster := make_proxied(namespaces=True))
    leave_session(cluster, home)
    publisher = device(far, "publisher")
    cluster.split([home, replica], [far])
    publisher.publish("t/1", range(50), 2).wait_idle()
    subscriber = device(replica, "subscriber")
    publisher.publish("t/1", range(50, 100), 2).wait_idle()
    wait_status(lambda: home.view()["forwarding_records"] and home.view()["replicas"] == [replica.name], home.view)
    assert not subscriber.received
    home.kill(mid_flight=True)
    cluster.heal()
    publisher.publish("t/1", range(100, 150), 2)
    check_once(cluster, [subscriber], ["t/1"], 150)


@pytest.mark.parametrize("fault", ["kill", *(pytest.param(one, marks=long_form) for one in ["freeze", "cut", "deaf", "kill twice"])])
def test_messages_in_transit_during_a_failover_arrive_once(make_cluster, device, rng, fault):
    cluster = make_cluster(etcd=True, namespaces=fault in ("cut", "deaf"), peer_timeout=PATIENT if "kill" in fault else None, **LOSSLESS)
    home, replica, third = roles(cluster.start())
    devices, numbers = [device(node, node.name, ["t/#"]) for node in cluster], itertools.count()
    cluster.wait_agreed(routes=3).wait_replicas()

    def publish_until(condition):
        def step():
            if not all(one.unsent for one in devices):
                batch = list(itertools.islice(numbers, 10))
                for one in devices:
                    one.publish(f"t/{one.name}", batch, 2)
            return condition()
        wait_until(step, 120, replica.view, step=0.05)

    before = rng.randrange(50, 300)
    publish_until(lambda: len(devices[0].received) > before and home.view()["replicas"])
    if fault in ("cut", "deaf"):
        for node in (replica, third):
            cluster.cut(node, home, one_way=fault == "deaf")
    elif fault == "freeze":
        home.freeze(mid_flight=True)
    else:
        home.kill(mid_flight=True)
    devices[0].move(third)
    publish_until(lambda: replica.view()["failovers"])
    if fault == "kill twice":
        replica.kill(mid_flight=True)
        replica.start(60)
    elif fault == "freeze":
        home.thaw()
    elif fault != "kill":
        cluster.heal()
    publish_until(lambda: devices[0].connections[-1].node == third.name)
    check_once(cluster, devices, [f"t/{node.name}" for node in cluster], count := next(numbers))
    if fault != "kill twice":  # a restart during a session move can change the order
        for one, node in itertools.product(devices, (replica, third)):
            check_order(cluster, one.numbers(f"t/{node.name}"), count)


def test_a_replica_that_has_left_the_in_sync_set_cannot_take_over(make_proxied, device):
    home, replica, third = roles(cluster := make_proxied(namespaces=True))
    leave_session(cluster, home)
    publisher = device(home, "publisher").publish("t/1", range(50), 2).wait_idle()
    cluster.wait_replicas()
    home.etcd.holds, replica.etcd.holds = SHARD_ROWS, FAILOVER_ROWS
    cluster.split([home], [replica, third])
    publisher.publish("t/1", range(50, 100), 2)
    wait_status(lambda: replica.etcd.held, replica.view)
    assert len(publisher.acknowledged) == 50
    replica.etcd.silences = True
    home.etcd.release()  # removes the replica, so only this node has the further messages
    publisher.wait_idle()
    home.kill(mid_flight=True)
    cluster.heal()
    assert replica.etcd.release() == 0
    replica.etcd.silences = False
    assert try_connect(replica, "subscriber").connack.reason == UNAVAILABLE
    assert cluster.total("failovers") == 0
    home.start(60)
    check_once(cluster, [device(replica, "subscriber")], ["t/1"], 100)


@pytest.mark.parametrize("etcd", ["members", pytest.param("existing", marks=long_form)])
def test_an_outage_of_the_whole_network_replaces_no_node(make_cluster, make_proxied, device, full, etcd):
    if etcd == "existing":
        cluster = make_proxied(namespaces=True)
    else:
        cluster = make_cluster(etcd=True, namespaces=True, peer_timeout=None, **LOSSLESS).start()
    devices = [device(node, node.name, ["t/#"]) for node in cluster]
    cluster.wait_agreed(routes=3).wait_replicas()
    home, replica, third = roles(cluster)
    if etcd == "existing":  # only one node can change the rows
        home.etcd.holds = third.etcd.holds = "/"
    cluster.split([home], [replica], [third])
    for one in devices:
        one.publish(f"t/{one.name}", range(50), 2)
    holds_for(lambda: not cluster.total("failovers"), 13)  # longer than a failover waits for a silent node
    if full:  # the ports of a switch return one after the other
        cluster.namespaces.heal((replica.name, third.name), (third.name, replica.name))
        replica.wait_peer(third, "up")
        holds_for(lambda: not cluster.total("failovers"), 1, "no failover of the last node")
    cluster.heal()
    if etcd == "existing":
        home.etcd.holds = third.etcd.holds = None
    check_once(cluster, devices, [f"t/{node.name}" for node in cluster], 50)
    assert not cluster.total("failovers") and all(len(one.connections) == 1 for one in devices)


def test_a_deletion_that_is_committed_late_takes_effect_once(make_proxied):
    a, b = cluster = make_proxied("ab")
    for name, overtaken in ("alice", False), ("bob", True):
        change(a, "POST", USERS, user(name))
        a.etcd.holds, a.etcd.held = name, []
        status, document = wait_until(lambda: (answer := ask(a, "DELETE", f"{USERS}/{name}")) and a.etcd.held and answer, 60)
        assert (status, document["code"]) == (503, "NO_QUORUM") and "nothing was changed" not in document["message"]
        if overtaken:
            change(b, "DELETE", f"{USERS}/{name}")
        else:
            assert a.etcd.release() == 1
        wait_status(lambda: name not in user_names(a) | user_names(b), f"the deletion of {name}")
        change(b, "POST", USERS, user(name))
        assert a.etcd.release() == 0
    wait_equal(cluster)

    @eventually
    def _():
        assert user_names(a) == user_names(b) == {"alice", "bob"}


def test_two_failovers_that_are_committed_late_leave_one_successor(make_proxied, device, rng):
    home, *replicas = cluster = make_proxied(replicas=2)
    leave_session(cluster, home)
    publisher = device(replicas[0], "publisher").publish("t/1", range(50), 2).wait_idle()
    cluster.wait_replicas()
    for node in replicas:
        node.etcd.holds = FAILOVER_ROWS
    home.kill(mid_flight=True)
    publisher.publish("t/1", range(50, 100), 2)
    for node in replicas:
        node.wait_log(f"cluster_shard_row_not_written.*shards/own/{home.name}", 60)
    winner, loser = rng.sample(replicas, 2)
    assert (winner.etcd.release(), loser.etcd.release()) == (1, 0)
    check_once(cluster, [device(loser, "subscriber")], ["t/1"], 100)
    assert (winner.view()["failovers"], loser.view()["failovers"]) == (1, 0)


def test_a_silent_watch_is_an_alarm_until_a_new_one_revokes_the_rights(make_proxied):
    a, b = cluster = make_proxied("ab")
    change(a, "POST", USERS, user("alice"))
    wait_equal(cluster)
    alice = connect(a, "alice", durable=False, user="alice", password=PASSWORD)
    a.etcd.silences = True
    change(b, "DELETE", f"{USERS}/alice")
    wait_alarm(a, True)
    assert user_names(a) == {"alice"}  # once
    a.etcd.silences = False
    alice.expect("disconnect")
    wait_alarm(a, False)
    assert not user_names(a)  # once


def test_sessions_change_places_between_two_nodes_with_full_spools_for_each_other(make_cluster):
    a, b = cluster = make_cluster("ab", namespaces=True, peer_timeout=None, broker=LOSSLESS["broker"],
                                  cluster=LOSSLESS["cluster"] | {"spool_max": "1MiB"}).start()
    for node in cluster:
        client = connect(node, node.name)
        client.subscribe(f"{node.name}/#", 1)
        client.disconnect()
    cluster.wait_agreed(routes=2).split([a], [b])

    def fill(node, other):
        publisher = connect(node, f"publisher-{node.name}")
        node.wait_peer(other, "down")
        reasons = [publisher.send(wire.publish(5, f"{other.name}/{n}", bytes(65536), 1)).expect("puback").reason for n in range(40)]
        assert set(reasons) == {0}
        wait_until(lambda: (row := node.peer(other))["spool_full"] and row["spool_records"] + row["dropped_queue_full"] == 40)
        return [f"{other.name}/{n}" for n in range(40 - node.dropped_for(other))]

    def fetch(node, other, topics):
        subscriber = connect(node, other.name)
        assert [subscriber.message().topic for _ in topics] == topics
        cluster.wait_drained()
        subscriber.nothing()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        fetched = pool.map(fetch, (a, b), (b, a), [fill(a, b), fill(b, a)])
        cluster.heal()
        list(fetched)


def test_two_nodes_that_flood_stalled_subscribers_of_each_other_continue(make_cluster):
    a, b = cluster = make_cluster("ab", broker={"mqueue_messages_max": 8}).start()
    subscribers, count = {node: connect(node, node.name) for node in cluster}, 200
    for node, client in subscribers.items():
        client.subscribe(f"{node.name}/#", 1)
    cluster.wait_agreed(routes=2)

    def flood(node, other):  # with more than the 32 MiB at which a node stops accepting records
        publisher = connect(node, f"publisher-{node.name}")
        for number in range(count):
            publisher.send(wire.publish(5, f"{other.name}/{number}", bytes(256 * 1024), 1, number + 1))
        for number in range(count):
            publisher.expect("puback", id=number + 1, reason=0)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(flood, (a, b), (b, a)))
    cluster.wait_drained()
    for node, stalled in subscribers.items():
        stalled.drop()  # on a slow machine, the node has closed this connection after the stall timeout
        client, numbers = connect(node, node.name), []
        while count - 1 not in numbers:
            numbers.append(int(client.message().topic[2:]))
        assert numbers == sorted(set(numbers))
        wait_status(lambda: node.status()["mqtt"]["dropped_queue_full"] == count - len(numbers), node.status)
