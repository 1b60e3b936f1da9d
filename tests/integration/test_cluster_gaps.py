"""A connected subscriber with QoS 1 or 2 gets the messages of other nodes, or is disconnected. All timers have their defaults."""
from harness.client_log import wait_decision
from harness.cluster import PATIENT, wait_status
from harness.devices import UNSPECIFIED, connect
from harness.waiting import eventually
import pytest


def drops(node):
    return {row["reason"]: row["amount"] for row in node.status()["drops"]}


def wait_gap(subscriber):
    """Waits until the subscriber was disconnected for a gap, and has subscribed again."""
    subscriber.wait(lambda: len(subscriber.connections) > 1 and subscriber.idle())
    assert subscriber.connections[0].reason == UNSPECIFIED


@pytest.mark.parametrize("fault", ["partition", "one_way", "failover"])
def test_a_partition_disconnects_exactly_the_subscribers_that_have_missed_messages(make_cluster, device, full, fault):
    if fault != "partition" and not full:
        pytest.skip("long form")
    fails_over = fault == "failover"
    a, b, *others = cluster = make_cluster("abc" if fails_over else "ab", etcd=fails_over, namespaces=True,
                                           peer_timeout=None).start()
    publisher = device(a, "publisher", durable=False).publish("old/state", [1], 1, retain=True).wait_idle()
    old, member, unrelated = (device(b, name, [topics], durable=False).wait_idle() for name, topics in [
        ("old", "old/#"), ("member", "$share/group/jobs"), ("unrelated", "other")])
    at_most_once = connect(b, "at-most-once", durable=False)
    at_most_once.subscribe("jobs", 0)

    cluster.cut(a, b, one_way=fault == "one_way")
    for other in others:
        cluster.split([b], [other])
        wait_status(lambda: cluster.total("failovers"), cluster.describe)
    new, idle = (device(b, name, [f"{name}/#"], durable=False).wait_idle() for name in ("new", "idle"))
    a.wait_peer(b, "down")
    publisher.publish("old/state", [2], 1, retain=True).publish("new/t", range(50), 1).publish("jobs", [0], 2).wait_idle()
    cluster.heal()

    for subscriber in (old, member, new):
        wait_gap(subscriber)
    old.wait(lambda: len(old.received) == 2)
    assert old.numbers("old/state") == [1, 2]
    # Through a one-way cut, the new subscription can still reach node a, which then counts its messages.
    wait_status(lambda: drops(b).get("peer_subscription_unknown", 0) + drops(a).get("peer_unreachable", 0) >= 52,
                lambda: (drops(a), drops(b)))
    for subscriber, topic in [(old, "old/t"), (member, "jobs"), (new, "new/t"), (unrelated, "other"), (idle, "idle/t")]:
        publisher.publish(topic, [100], 1)
        subscriber.wait(lambda: (topic, 100) in subscriber.received)
    assert [len(one.connections) for one in (old, member, new, unrelated, idle)] == [2, 2, 2, 1, 1]
    at_most_once.message("jobs", "100")


def test_a_subscription_at_the_beginning_of_a_short_cut_has_no_silent_gap(make_cluster, device):
    a, b = cluster = make_cluster("ab", namespaces=True, peer_timeout=None).start()
    publisher = device(a, "publisher", durable=False).wait_idle()
    cluster.cut(b, a, one_way=True)
    subscriber = device(b, "subscriber", ["t"], durable=False).wait_idle()
    publisher.publish("t", range(20), 1).wait_idle()
    cluster.heal()
    subscriber.wait(lambda: len(subscriber.received) == 20 or subscriber.connections[0].reason == UNSPECIFIED)


def test_a_crash_of_a_node_with_acknowledged_messages_disconnects_their_subscriber(make_cluster, device):
    a, b = cluster = make_cluster("ab", namespaces=True, peer_timeout=None).start()
    subscriber = device(b, "subscriber", ["t"], durable=False).wait_idle()
    cluster.cut(a, b)
    a.wait_peer(b, "down")
    device(a, "publisher", durable=False).publish("t", range(20), 1).wait_idle().stop()
    a.kill(mid_flight=True)
    cluster.heal()
    cluster.start()
    wait_gap(subscriber)
    wait_decision(b, "messages_missed", client_id="subscriber", peer="a")
    assert not subscriber.received


def test_a_full_queue_for_a_node_disconnects_its_subscriber(make_cluster, device):
    a, b = make_cluster("ab", peer_timeout=PATIENT, cluster={"ack_policy": "local"}).start()
    subscriber = device(b, "subscriber", ["t"], durable=False).wait_idle()
    flooded, publisher = connect(b, "flooded", durable=False), connect(a, "publisher", durable=False)
    flooded.subscribe("flood", 0)
    b.freeze()
    for _ in range(350):
        publisher.publish("flood", bytes(200_000), 1)
    publisher.publish("t", "0", 1)
    flooded.drop()
    b.thaw()
    wait_gap(subscriber)
    assert not subscriber.received

    @eventually
    def _():
        assert drops(a)["peer_queue_full"]


def test_an_orderly_restart_of_a_node_disconnects_no_subscriber_of_another(make_cluster, device):
    a, b = cluster = make_cluster("ab", peer_timeout=None).start()
    subscriber = device(b, "subscriber", ["t"], durable=False).wait_idle()
    for number in range(3):
        a.stop()
        cluster.start()
        connect(a, "publisher", durable=False).publish("t", str(number), 1, retain=True)
        subscriber.wait(lambda: ("t", number) in subscriber.received)
    assert len(subscriber.connections) == 1 and b.view()["gap_disconnects"] == 0
