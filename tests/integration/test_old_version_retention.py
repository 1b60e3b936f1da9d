"""An upgrade deletes no chunk and no session, and lowers no capacity, at whichever level the previous release has run."""
import os

import pytest

from harness import levels, previous, small_chunks, wire
from harness.client import Client, Session
from harness.clocks import needs_faketime
from harness.devices import QUOTA_EXCEEDED
from harness.disks import needs_root, small_disk  # noqa: F401
from harness.faketime import shifted_clock
from harness.offline_sessions import NO_EXPIRY, VERSION_5, check_kept, drops, expiry_of, subscriber
from harness.sessions import publish_all
from harness.waiting import holds_for, wait_until


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@needs_root
@pytest.mark.parametrize("level, short_of", [("0.2.0", "blocks"), ("0.2.0", "inodes"), ("0.3.0", "blocks")])
def test_a_nearly_full_disk_loses_nothing_before_finalizing(net, old, small_disk, level, short_of):  # noqa: F811
    far = small_chunks.Receiver(net, small_disk, short_of, level, creator=old)
    node = far.node.start()
    preview = far.preview()
    assert preview and levels.level_of(node) == levels.OLD and levels.check_rollback(node, levels.OLD)["possible"]
    read = node.command("events", "read", "b", "--format", "lines", "-c", node.config_path)
    assert read.stdout == "old\n" * len(range(0, far.count, 3)) + "new\n" and far.deleted() == {}
    levels.finalize(node)
    assert far.wait_room(sum(preview.values())) == preview and far.post() == 200
    assert levels.obstacles(node, levels.OLD) == ["data_level"]


@needs_root
@pytest.mark.parametrize("short_of", small_chunks.SHORT_OF)
def test_a_finalized_node_keeps_making_room(net, old, small_disk, short_of):  # noqa: F811
    """Otherwise its intake would stop because of the upgrade."""
    far = small_chunks.Receiver(net, small_disk, short_of, levels.OLD, creator=old)
    node = far.node.start()
    deleted = far.wait_room()
    assert deleted and levels.level_of(node) == levels.OLD and far.preview() == {} and far.post() == 200


@needs_root
def test_sessions_over_the_disk_budget_stay_until_finalizing(net, program, old, small_disk):  # noqa: F811
    node = net.node("one", listener=True)
    small_disk(node.data, "200m")
    levels.at_level(node, "0.3.0").program = old
    node.start()
    away = Session(node.mqtt_port, "away")
    away.subscribe("t", 1)
    away.disconnect()
    node.stop()
    node.program = program
    node.start()
    publisher = Session(node.mqtt_port, "publisher", clean=True)
    for _ in range(164):  # the budget is 75 MiB
        publisher.publish("t", os.urandom(500_000), 1)
    holds_for(lambda: node.status()["mqtt"]["dropped_queue_full"] == 0, 3)
    levels.finalize(node)
    wait_until(lambda: node.status()["mqtt"]["dropped_queue_full"] == 164, 30, node.log)
    assert not Session(node.mqtt_port, "away").connack.present


def test_an_upgrade_evicts_no_messages_before_it_is_finalized(net, program, old):
    node = net.node("broker", listener=True, broker={"sessions_max": 3})
    levels.at_level(node, "0.3.0").program = old
    subscriber(node.start(), "first").disconnect()
    subscriber(node, "second").disconnect()
    publish_all(node, 20)
    node.stop()
    node.program = program
    resident = subscriber(node.start(), "resident")

    def answer():
        return Client(node.mqtt_port, 5).send(wire.connect(5, "new")).expect("connack").reason
    assert answer() == QUOTA_EXCEEDED and not drops(node)
    levels.finalize(node)
    wait_until(lambda: answer() == 0, 20)
    wait_until(lambda: drops(node) == [("session_evicted", "session first", 20)], 20, lambda: str(drops(node)))
    check_kept(node, "second", 20)
    resident.nothing()


@needs_faketime
def test_sessions_of_the_older_format_keep_their_expiry_and_can_go_back(net, program, old):
    node = net.node("broker", listener=True)
    levels.at_level(node, "0.3.0").program = old
    subscriber(node.start()).disconnect()
    subscriber(node, "new", **VERSION_5).disconnect()
    publish_all(node, 20)
    node.stop()
    node.program = program
    node.launch(**shifted_clock("+3h")).wait_ready()
    assert (expiry_of(node, "pump"), expiry_of(node, "new")) == (NO_EXPIRY, 3600)  # once
    check_kept(node, "new", 20, **VERSION_5)
    node.stop()
    node.program = old
    node.launch(**shifted_clock("+6h")).wait_ready()
    check_kept(node, "pump", 20)
