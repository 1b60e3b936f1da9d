"""The disk budget of the broker's queues, and clean sessions that fall behind. All limits have their defaults."""
import contextlib
import os
import time

import pytest

from harness import wire
from harness.client import Closed, Session
from harness.client_log import wait_decision
from harness.disks import alarm_codes, fill, free_bytes, needs_root, small_disk  # noqa: F401
from harness.forms import long_form
from harness.sessions import drain, publish_all
from harness.waiting import holds_for, wait_until


@pytest.fixture
def broker(net, small_disk):  # noqa: F811
    def start(size):
        node = net.node("one", listener=True, broker={"workers": 2})
        small_disk(node.data, size)
        node.start()
        return node
    return start


def subscriber(node, name, topic, **how):
    client = Session(node.mqtt_port, name, **how)
    client.subscribe(topic, 1)
    return client


def publish(node, topic, count, size):
    """Returns the payloads, which cannot be compressed. A refusal fails the test."""
    publisher = Session(node.mqtt_port, "publisher", clean=True)
    payloads = [os.urandom(size) for _ in range(count)]
    for payload in payloads:
        publisher.publish(topic, payload, 1)
    publisher.disconnect()
    return payloads


def expect_all(node, name, payloads):
    client = Session(node.mqtt_port, name)
    assert client.connack.present, name
    for payload in payloads:
        client.message(payload=payload)
    client.disconnect()


def dropped(node):
    return node.status()["mqtt"]["dropped_queue_full"]


@needs_root
def test_a_message_for_many_offline_devices_counts_once(broker):
    node = broker("200m")
    devices = [f"device-{n}" for n in range(50)]
    for name in devices:
        subscriber(node, name, "firmware").disconnect()
    sent = publish(node, "firmware", 10, 200_000)
    assert dropped(node) == 0
    node.kill(mid_flight=True)
    node.start()
    for name in devices:
        expect_all(node, name, sent)


@needs_root
def test_the_longest_absent_sessions_are_evicted_and_no_publisher_is_refused(broker):
    node = broker("200m")  # the budget is 75 MiB, less the store's own files: two or three of these queues
    sent = {}
    for name in (f"absent-{n}" for n in range(8)):
        subscriber(node, name, name).disconnect()
        sent[name] = publish(node, name, 40, 500_000)
        assert len(sent) > 2 or dropped(node) == 0
    wait_until(lambda: dropped(node) >= 5 * 40, 30, node.status)
    wait_decision(node, "evicted_for_disk", client_id="absent-0", address="127.0.0.1")
    wait_until(lambda: any(a["code"] == "mqtt_queue_full" and "absent-" in str(a) for a in node.status()["alarms"]), 30, node.log)
    for name in list(sent)[:5]:
        assert not Session(node.mqtt_port, name).connack.present, name
    for name in list(sent)[6:]:
        expect_all(node, name, sent[name])


@needs_root
def test_a_file_that_exists_for_a_moment_evicts_no_session(broker):
    node = broker("200m")
    subscriber(node, "away", "t").disconnect()
    sent = publish(node, "t", 60, 500_000)
    wait_until(lambda: free_bytes(node.data) > 163_000_000, 30, "the end of the store's own compaction")
    with open(node.data / "compaction", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, 57_000_000)
    time.sleep(1)  # the broker checks its budget twice in this time
    os.unlink(ballast.name)
    expect_all(node, "away", sent)


@needs_root
@pytest.mark.parametrize("end, size", [(None, 110_000), ("kill", 50_000)])
def test_a_disk_that_another_program_fills_evicts_no_session(broker, end, size):
    node = broker("200m")
    sent = {}
    for name in "abcd":
        subscriber(node, name, name).disconnect()
        sent[name] = publish(node, name, 100, size)
    ballast = node.data / "ballast"
    fill(ballast)
    # The store can notice the full disk before the broker does. A message that is accepted in between waits for space.
    wait_until(lambda: ("disk_full", "mqtt") in {(one["code"], one["about"]) for one in node.status()["alarms"]}, 30, node.status)
    late = Session(node.mqtt_port, "late", clean=True, v=5)
    assert late.send_publish("kept", "x", 1, retain=True).expect("puback").reason == 0x97
    wait_decision(node, "disk_full", client_id="late", topic="kept")
    if end:
        getattr(node, end)()
        os.truncate(ballast, ballast.stat().st_size - 20_000_000)  # a start needs some
        node.start(60)
    # The broker keeps 100 MiB free, so this leaves it 3 MB.
    os.truncate(ballast, max(ballast.stat().st_size - (100 * 2**20 + 3_000_000 - free_bytes(node.data)), 0))
    # The broker allows 6 s for a compaction, and after a start 30 s for the return of its clients.
    holds_for(lambda: dropped(node) == 0, 35 if end else 8)
    for name, payloads in sent.items():
        expect_all(node, name, payloads)


@needs_root
def test_retained_messages_stop_while_the_disk_has_room_for_replacements_and_queues(broker):
    node = broker("200m")
    client = Session(node.mqtt_port, "devices", clean=True, v=5)

    def keep(number, size):
        client.send(wire.publish(5, f"state/{number}", os.urandom(size), 1, number + 1, True))
        return client.expect("puback").reason < 0x80

    kept = sum(keep(number, 500_000) for number in range(200))
    assert 60 < kept < 110  # half of 100 MiB
    assert all(keep(number, 500_100) for number in range(3))
    subscriber(node, "away", "t").disconnect()
    expect_all(node, "away", publish(node, "t", 100, 100_000))


@needs_root
def test_forgotten_sessions_cost_a_working_one_nothing(broker):
    node = broker("200m")
    for n in range(20):
        subscriber(node, f"forgotten-{n}", "t").disconnect()
    subscriber(node, "working", "t").disconnect()
    sent = publish(node, "t", 100, 100_000)
    assert dropped(node) == 0 and "mqtt_queue_full" not in alarm_codes(node)
    expect_all(node, "working", sent)


@needs_root
def test_a_hung_clean_session_is_disconnected_at_the_budget_and_stops_nobody(broker):
    node = broker("200m")
    subscriber(node, "away", "other").disconnect()
    kept = publish(node, "other", 10, 100_000)
    hung, working = subscriber(node, "hung", "t", clean=True, v=5), subscriber(node, "working", "t")
    publisher = Session(node.mqtt_port, "publisher", clean=True)
    for n in range(600):
        assert n != 200 or dropped(node) == 0
        payload = os.urandom(200_000)
        publisher.publish("t", payload, 1)
        working.message(payload=payload)
    with contextlib.suppress(Closed):  # DISCONNECT waits behind the messages that the client has not read
        hung.expect("disconnect", reason=0x97)
    wait_until(lambda: "mqtt_queue_full" in alarm_codes(node), 30, node.status)
    expect_all(node, "away", kept)


@pytest.mark.parametrize("topic", ["t/#", "$share/g/t/#"])
def test_a_slow_clean_session_gets_all_messages_in_order(net, topic):
    node = net.node("one", listener=True, broker={"workers": 2})
    node.start()
    slow = subscriber(node, "slow", topic, clean=True)
    publish_all(node, 6000)
    assert dropped(node) == 0
    assert drain(slow, 6000) == list(range(1, 6001))


@long_form
@needs_root
def test_the_backlog_of_a_failed_core_moves_to_cores_with_little_room(make_cluster, small_disk):  # noqa: F811
    cluster = make_cluster(etcd=True)
    for node in cluster:
        small_disk(node.data, "600m")
    cluster.start().wait_replicas()
    sent = {}
    for node in cluster:
        subscriber(node, node.name, node.name).disconnect()
        sent[node.name] = publish(node, node.name, 100, 500_000)
    failed, *survivors = cluster
    cluster.wait_replicas()
    failed.kill()
    wait_until(lambda: sum(node.status()["mqtt"]["sessions"] for node in survivors) == 3, 90, cluster.describe)
    wait_until(lambda: not any(peer["spool_records"] for node in survivors for peer in node.view()["peers"]),
               60, cluster.describe)
    cluster.wait_replicas()
    assert [dropped(node) for node in survivors] == [0, 0]  # once
    holder = max(survivors, key=lambda node: node.status()["mqtt"]["sessions"])
    expect_all(holder, failed.name, sent[failed.name])
    for node in survivors:
        expect_all(node, node.name, sent[node.name])
