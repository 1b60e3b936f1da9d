"""Messages between the nodes of a cluster: order, acknowledgements, spools, and the nodes that may take part."""
import time

from harness import mqtt
from harness.cluster import LOSSLESS, PATIENT
from harness.cluster_sessions import leave_session
from harness.devices import QUOTA_EXCEEDED, Client, connect, wire
from harness.node import MIB
from harness.waiting import holds_for, wait_until
import pytest


@pytest.mark.parametrize("durable", [False, True])
def test_messages_of_each_qos_arrive_in_order_over_many_topics(make_cluster, device, full, durable):
    a, b = cluster = make_cluster("ab", broker={**LOSSLESS["broker"], "workers": 2}).start()
    subscriber = mqtt.Client(b.mqtt_port, "subscriber", clean=not durable)
    subscriber.subscribe("t/#", 2)
    cluster.wait_agreed(routes=1)
    publisher, count = device(a, "publisher", durable=False), 10_000 if full else 300
    for qos in range(3):
        for number in range(count):
            publisher.publish(f"t/{number % 50}", [number], qos)
        publisher.wait(lambda: len(subscriber.messages) >= count)
        assert [(one.qos, int(one.payload)) for one in subscriber.messages] == [(qos, n) for n in range(count)]
        subscriber.messages.clear()
    subscriber.close()


@pytest.mark.parametrize("durable", [False, True])
def test_a_subscription_works_on_other_nodes_when_its_suback_arrives(make_cluster, full, durable):
    a, b = cluster = make_cluster("ab").start()
    publisher, subscriber = connect(a, "publisher", durable=False), connect(b, "subscriber", durable)
    for number in range(1000 if full else 50):
        begun = time.monotonic()
        subscriber.subscribe(f"t/{number}", 1)
        if time.monotonic() - begun >= 0.25:  # the SUBACK waits no longer for other nodes
            print(f"SUBACK {number} was late")
            cluster.wait_agreed(routes=number + 1)
        publisher.publish(f"t/{number}", "x", 1)
        subscriber.message(f"t/{number}")


@pytest.mark.parametrize("durable", [False, True])
def test_acknowledged_messages_survive_the_node_of_the_publisher(make_cluster, device, full, durable):
    a, b = cluster = make_cluster("ab", **LOSSLESS).start()
    subscriber = device(b, "subscriber", ["t"], durable)
    cluster.wait_agreed(routes=1)
    publisher = device(a, "publisher", durable=False).publish("t", range(50_000), 1)
    publisher.wait(lambda: len(publisher.acknowledged) > (10_000 if full else 300))
    a.kill(mid_flight=True)
    publisher.stop()
    subscriber.wait(lambda: len(subscriber.received) >= len(publisher.acknowledged))
    assert subscriber.received[:len(publisher.acknowledged)] == publisher.acknowledged


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_a_failed_node_does_not_stop_publishers_for_other_nodes(make_cluster, device, full, fault):
    a, b, c = cluster = make_cluster(peer_timeout=None, **LOSSLESS).start()
    leave_session(cluster, c)
    subscriber = device(b, "healthy", ["other"])
    cluster.wait_agreed(routes=2)
    affected, other, waits = device(a, "affected"), connect(a, "other"), []
    getattr(c, fault)()
    affected.publish("t/1", range(100), 1)

    def publish():
        begun = time.monotonic()
        other.publish("other", str(len(waits)), 1)
        waits.append(time.monotonic() - begun)
        return affected.idle() and len(waits) >= 20
    affected.wait(publish)
    subscriber.wait(lambda: subscriber.numbers("other") == list(range(len(waits))))
    assert len(affected.acknowledged) == 100
    print(f"longest wait for a PUBACK: {max(waits):.3f} s")
    assert max(waits) < 1 or not full


def test_a_spool_drains_once_and_in_order_although_both_nodes_are_killed(make_cluster, device, full):
    a, b = cluster = make_cluster("ab", **LOSSLESS).start()
    leave_session(cluster, b)
    b.kill()
    publisher, count = device(a, "publisher"), 30_000 if full else 1500
    publisher.publish("t/1", range(count), 1).publish("t/2", range(count // 10), 2).wait_idle()
    wait_until(lambda: a.peer(b)["spool_records"] >= count)
    time.sleep(60 if full else 0)
    a.kill(mid_flight=True)
    a.start()
    publisher.publish("t/restarted", range(100), 1).wait_idle()
    b.launch()
    wait_until(lambda: a.peer(b)["sent"], 60)
    b.kill(mid_flight=True)
    print(f"killed with {a.peer(b)['spool_records']} records in the spool")
    b.start()
    publisher.publish("t/live", range(100), 1).wait_idle()
    subscriber = device(b, "subscriber")
    subscriber.wait(lambda: ("t/live", 99) in subscriber.received[-1:])
    assert subscriber.received == publisher.acknowledged and not publisher.refused
    cluster.wait_drained()


def test_qos_2_arrives_once_if_the_node_is_killed_between_publish_and_pubrec(make_cluster):
    a, b = cluster = make_cluster("ab", **LOSSLESS).start()
    leave_session(cluster, b)
    publisher = connect(a, "publisher")
    b.freeze()  # delays the PUBREC
    publisher.send(wire.publish(5, "t/1", "once", 2, 7))
    wait_until(lambda: a.peer(b)["spool_records"])
    a.kill(mid_flight=True)
    b.thaw()
    cluster.start()
    publisher = connect(a, "publisher")
    publisher.send(wire.publish(5, "t/1", "once", 2, 7, dup=True)).expect("pubrec", id=7)
    publisher.send(wire.ack(wire.PUBREL, 7)).expect("pubcomp", id=7, reason=0)
    publisher.publish("t/1", "last", 2)
    subscriber = connect(b, "subscriber")
    assert [subscriber.message(answer=False).payload for _ in range(2)] == [b"once", b"last"]


def test_kills_of_any_and_of_all_nodes_under_load_keep_qos_2_and_retained_messages(make_cluster, device, rng, full):
    a, b, c = cluster = make_cluster(**LOSSLESS).start()
    subscriber = device(b, "subscriber", ["t"])
    cluster.wait_agreed(routes=1)
    publisher, count = device(a, "publisher").publish("kept", [1], 1, retain=True), 0
    for victims in [[a], [b], rng.sample(cluster.nodes, 3)] * (10 if full else 1):
        publisher.publish("t", range(count, count + 300), 2).wait(lambda: len(publisher.acknowledged) > count + 20)
        count += 300
        for node in victims:
            node.kill(mid_flight=True)
        for node in victims:
            node.start()
    subscriber.wait(lambda: ("t", count - 1) in subscriber.received)
    assert subscriber.numbers("t") == list(range(count))
    cluster.wait_agreed().wait_drained()
    late = device(c, "late", ["kept"])
    late.wait(lambda: ("kept", 1) in late.received)


def test_a_full_spool_for_a_slow_node_refuses_messages_and_keeps_the_acknowledged_ones(make_cluster):
    a, b = cluster = make_cluster("ab", peer_timeout=PATIENT, cluster={"spool_max": "1MiB", "ack_policy": "local"},
                                  broker=LOSSLESS["broker"]).start()
    leave_session(cluster, b)
    b.freeze()
    publisher, accepted = connect(a, "publisher"), []

    def publish():
        topic = f"t/{publisher.new_id()}"
        reason = publisher.send(wire.publish(5, topic, bytes(MIB // 16), 1)).expect("puback").reason
        if reason < 0x80:
            accepted.append(topic)
        return reason
    assert any(publish() == QUOTA_EXCEEDED for _ in range(40))
    assert len(accepted) >= 14
    wait_until(lambda: a.peer(b)["spool_full"])
    assert publisher.send(wire.publish(5, "elsewhere", "x", 1)).expect("puback").reason < 0x80
    old = Client(a.mqtt_port, 4).connect("old")  # version 3.1.1 has no reason codes
    old.send(wire.publish(4, "t/old", bytes(MIB // 16), 1)).closed()
    b.thaw()
    cluster.wait_drained()
    wait_until(lambda: publish() < 0x80)
    subscriber = connect(b, "subscriber")
    assert [subscriber.message().topic for _ in accepted] == accepted


def test_a_message_of_20_mib_crosses_the_cluster_and_follows_its_session(make_cluster, rng):
    a, b = cluster = make_cluster("ab", cluster=LOSSLESS["cluster"], broker={**LOSSLESS["broker"], "packet_max": "32MiB"}).start()
    leave_session(cluster, b)
    payload = rng.randbytes(20 * MIB)
    connect(a, "publisher").publish("t/large", payload, 1).publish("t/small", "x", 1)
    for node in (b, a):
        subscriber = connect(node, "subscriber")
        large = subscriber.message(answer=False)
        assert (large.topic, hash(large.payload)) == ("t/large", hash(payload))
        subscriber.message("t/small", answer=False)


@pytest.mark.parametrize("fault", ["name not in peers", "client certificate"])
def test_a_node_needs_a_node_certificate_with_a_listed_name(make_cluster, fault):
    member, other = cluster = make_cluster("ab")
    table = other.tables.pop("cluster")  # as a member, it would accept no client before it has the routes of its peer
    other.write_config()
    connect(other.start(), "publisher", durable=False).publish("forged", "x", 1, retain=True)
    other.stop()
    other.tables["cluster"] = table
    other.write_config()
    if fault == "client certificate":
        for file in ("cert", "key"):
            other.tables["tls"][file].unlink()
        cluster.certificate("b", "--role", "client")
    else:
        member.tables["cluster"]["peers"] = [f"c@{cluster.address('b', 'metadata')}"]
        member.write_config()
    assert other.start().status()["mqtt"]["retained"] == 1
    member.start().wait_log("cluster_.*(refused|certificate)", 60)
    holds_for(lambda: all(node.view()["peers"][0]["state"] != "up" for node in cluster), 0.5)
    assert member.status()["mqtt"]["retained"] == member.view()["peers"][0]["sessions"] == 0
