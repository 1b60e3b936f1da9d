"""Many small chunks on a small file system: they use up its inodes and blocks long before their bytes fill it."""
import errno
import os
import shutil
import time

import pytest
from harness import levels, readers, senders, writers
from harness.disks import alarm_codes, needs_root, small_disk  # noqa: F401
from harness.waiting import eventually, wait_until

pytestmark = needs_root
INODES = 600


@pytest.fixture
def site(net, small_disk):  # noqa: F811
    """Yields a receiver with its data and chunks on one disk, and a function that sends it one more line."""
    far = net.receiver("far", dir=net.folder / "far/data/events")
    small_disk(far.data, "256m", INODES)
    edge = net.edge("edge", [far])
    net.start()

    def send(category):
        writers.append_lines(edge.source_dir / category / "1.log", "s", 0, 1)
    send("slow")
    send("kept")
    net.wait_drained()
    yield far, send
    net.stop()


def old_chunk(node, category, number):
    return node.events_dir / category / f"{category}-2020-01-01_{number:06}"


def use_up_inodes(path_of):
    with pytest.raises(OSError) as full:
        for number in range(1, INODES):
            path_of(number).write_bytes(b"old\n")
    assert full.value.errno == errno.ENOSPC


def test_a_node_without_a_free_inode_starts_and_waits_for_its_consumer(net, site):
    far, send = site
    far.kill(mid_flight=True)
    use_up_inodes(lambda number: old_chunk(far, "slow", number))
    far.start()
    wait_until(lambda: any(a["code"] == "disk_full" and "inodes" in a["text"] for a in far.status()["alarms"]), 20, far.log)
    send("later")
    for number in range(1, 200):  # without a rule, the node has deleted none
        old_chunk(far, "slow", number).unlink()
    net.wait_drained(flush=False)
    readers.check_once([readers.lines(far.events_dir, "later")], {"s": 1})
    wait_until(lambda: "disk_full" not in alarm_codes(far), 10)


def test_retention_frees_inodes_without_spare_files_but_no_unconfirmed_chunk(net, site):
    far, send = site
    assert far.command("events", "read", "kept", "--consumer", "billing", "-c", far.config_path).returncode == 0
    far.restart()
    send("kept")
    net.wait_drained(flush=False)
    far.restart()
    wait_until(lambda: (far.events_dir / "kept/kept_current").stat().st_size == 0, 20)
    unconfirmed = readers.chunks(far.events_dir, "kept")[1]
    far.stop()
    shutil.rmtree(far.data / "spare-inodes")
    use_up_inodes(lambda number: old_chunk(far, "slow", number))
    far.tables["receiver"]["retain_size"] = "100MiB"
    far.write_config()
    far.start()
    send("later")
    net.wait_drained(flush=False)
    assert unconfirmed.stat().st_size == writers.LINE_BYTES
    assert not old_chunk(far, "slow", 1).exists() and old_chunk(far, "slow", 300).exists()
    assert os.statvfs(far.data).f_favail >= 32
    wait_until(lambda: any(a["code"] == "disk_filling" and "retention deletes" in a["text"] for a in far.status()["alarms"]),
               30, far.status)


def test_a_full_disk_names_the_consumer_whose_chunks_stay(net, site):
    far, send = site
    assert far.command("events", "read", "kept", "--consumer", "billing", "-c", far.config_path).returncode == 0
    send("kept")
    net.wait_drained(flush=False)
    use_up_inodes(lambda number: old_chunk(far, "slow", number))
    wait_until(lambda: any(a["code"] == "disk_full" and "consumer billing of kept" in a["text"] for a in far.status()["alarms"]),
               60, far.status)
    for number in range(1, 200):
        old_chunk(far, "slow", number).unlink()


def test_an_alarm_comes_before_the_inodes_run_out(site):
    far, _ = site
    for number in range(1, INODES // 2):
        old_chunk(far, "slow", number).write_bytes(b"old\n")
        time.sleep(0.3)
        if "disk_filling" in alarm_codes(far):
            break
    alarms = {alarm["code"]: alarm["text"] for alarm in far.status()["alarms"]}
    assert "inodes" in alarms["disk_filling"] and "disk_full" not in alarms


@pytest.mark.parametrize("limit", ["retain_size", "quota"])
@pytest.mark.parametrize("of_category", [False, True], ids=["receiver", "category"])
def test_a_size_limit_counts_bytes(net, limit, of_category):
    keys = {limit: "1MiB"}
    node = senders.input_node(net, "http", receiver={"category": [{"match": ["*"], **keys}]} if of_category else keys)
    levels.as_upgraded(node).start()
    assert senders.post(node, "/events/slow", b"new\n").status == 200
    node.stop()
    for number in range(1, 401):
        old_chunk(node, "slow", number).write_bytes(b"old\n")
    node.start()
    wait_until(lambda: node.status()["files"]["stored_chunks"] == 401, 30, node.status)  # with the chunk that the start closes

    @eventually
    def _():
        assert node.status()["files"]["stored_bytes"] == 401 * 4
    assert old_chunk(node, "slow", 1).exists()
    assert senders.post(node, "/events/slow", b"new\n").status == 200


def test_the_first_start_after_an_upgrade_deletes_no_chunk_for_inodes(net, small_disk):  # noqa: F811
    node = senders.input_node(net, "http", receiver={"dir": net.folder / "gw/data/events", "retain_size": "100MiB"})
    small_disk(node.data, "256m", INODES)
    assert senders.post(levels.as_upgraded(node).start(), "/events/slow", b"new\n").status == 200
    node.stop()
    shutil.rmtree(node.data / "spare-inodes")
    use_up_inodes(lambda number: old_chunk(node, "slow", number))
    before = readers.chunks(node.events_dir, "slow")
    node.launch().wait_log("No space left", 30)
    assert readers.chunks(node.events_dir, "slow") == before
    for number in range(1, 60):  # by the operator
        old_chunk(node, "slow", number).unlink()
    node.wait_ready(60)
    levels.finalize(node)
    wait_until(lambda: "chunks_deleted_for_space" in alarm_codes(node), 60, node.status)
