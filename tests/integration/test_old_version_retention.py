"""An upgrade from the real programs of the releases deletes no chunk, and lowers no capacity."""
import pytest

from harness import levels, previous, senders, small_chunks
from harness.appending import alarms
from harness.disks import needs_root, small_disk  # noqa: F401
from harness.waiting import holds_for, wait_until

ROUNDS_OF_RETENTION = 25  # seconds; the first round after a start deletes nothing
CATEGORIES = [f"c{number}" for number in range(20)]
LINE = b"x" * 200 + b"\n"


def stored(node):
    return {path: size for path in node.events_dir.glob("*/*-*") if (size := path.stat().st_size)}


@pytest.mark.parametrize("limit", ["retain_size", "quota"])
def test_small_chunks_of_release_0_2_0_count_with_their_bytes(net, program, limit):
    """157 KiB in 800 chunks are below the limit of 2 MiB, but their blocks are above it."""
    node = senders.input_node(net, "http", receiver={limit: "2MiB", "category": [{"match": ["*"], "chunk_interval": "100ms"}]})
    node.program = previous.BY_VERSION["0.2.0"].program(program)
    node.start()
    for _ in range(40):
        assert {senders.post(node, f"/events/{name}", LINE).status for name in CATEGORIES} == {200}
        wait_until(lambda: not any((node.events_dir / name / f"{name}_current").stat().st_size for name in CATEGORIES), 30)
    node.stop()
    before = stored(node)
    assert len(before) == 800
    node.program = program
    levels.finalize(node.start())
    holds_for(lambda: stored(node) == before, ROUNDS_OF_RETENTION)
    assert node.status()["files"]["stored_bytes"] == 800 * len(LINE) and alarms(node) == {}
    assert senders.post(node, "/events/c0", LINE).status == 200


@needs_root
@pytest.mark.parametrize("version, short_of", [("0.2.0", "blocks"), ("0.2.0", "inodes"), ("0.3.0", "blocks")])
def test_a_nearly_full_disk_loses_nothing_before_finalizing(net, program, small_disk, version, short_of):  # noqa: F811
    old = previous.BY_VERSION[version].program(program)
    far = small_chunks.Receiver(net, small_disk, short_of, creator=old)
    node = far.node.start()
    assert far.preview() and levels.level_of(node) == version
    assert levels.check_rollback(node, version)["possible"]
    node.kill()
    node.program = old
    read = node.start().command("events", "read", "b", "--format", "lines", "-c", node.config_path)
    assert read.stdout == "old\n" * len(range(0, far.count, 3)) + "new\n" and far.deleted() == {}
    node.stop()
    node.program = program
    node.start()
    preview = far.preview()
    levels.finalize(node)
    assert far.wait_room(sum(preview.values())) == preview and far.post() == 200
    assert levels.obstacles(node, version) == ["data_level"]


@needs_root
def test_a_node_of_release_0_3_0_keeps_its_rule_for_inodes(net, program, small_disk):  # noqa: F811
    """Otherwise its intake would stop because of the upgrade. The older release leaves the new alarm alone."""
    old = previous.BY_VERSION["0.3.0"].program(program)
    far = small_chunks.Receiver(net, small_disk, "inodes", creator=old)
    node = far.node.start()
    deleted = far.wait_room()
    assert levels.level_of(node) == "0.3.0" and far.preview() == {}
    node.stop()
    node.program = old
    assert "store_damaged" not in alarms(node.start()) and far.deleted() == deleted
    node.stop()
    node.program = program
    wait_until(lambda: small_chunks.ALARM in alarms(node), 30, node.start().log)
