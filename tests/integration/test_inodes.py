"""Many small chunks on a small file system: they use up its inodes and blocks long before their bytes fill it."""
import errno
import os
import shutil
import time

import pytest
from harness import readers, writers
from harness.disks import alarm_codes, needs_root, small_disk  # noqa: F401
from harness.node import MIB
from harness.waiting import wait_until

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
    far.kill()
    use_up_inodes(lambda number: old_chunk(far, "slow", number))
    far.start()
    wait_until(lambda: any(a["code"] == "disk_full" and "inodes" in a["text"] for a in far.status()["alarms"]), 20, far.log)
    send("later")
    for number in range(1, 200):  # without a rule, the node has deleted none
        old_chunk(far, "slow", number).unlink()
    net.wait_drained()
    readers.check_once([readers.lines(far.events_dir, "later")], {"s": 1})
    wait_until(lambda: "disk_full" not in alarm_codes(far), 10)


def test_retention_frees_the_inodes_of_an_earlier_release_but_no_unconfirmed_chunk(net, site):
    far, send = site
    assert far.command("events", "read", "kept", "--consumer", "billing", "-c", far.config_path).returncode == 0
    far.restart()
    send("kept")
    net.wait_drained()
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
    net.wait_drained()
    assert unconfirmed.stat().st_size == writers.LINE_BYTES
    assert not old_chunk(far, "slow", 1).exists() and old_chunk(far, "slow", 300).exists()
    assert os.statvfs(far.data).f_favail >= 32
    wait_until(lambda: any(a["code"] == "disk_filling" and "retention deletes" in a["text"] for a in far.status()["alarms"]),
               30, far.status)


def test_a_full_disk_names_the_consumer_whose_chunks_stay(net, site):
    far, send = site
    assert far.command("events", "read", "kept", "--consumer", "billing", "-c", far.config_path).returncode == 0
    send("kept")
    net.wait_drained()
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


def test_a_size_limit_counts_blocks(site):
    far, _ = site
    far.stop()
    for number in range(1, 401):
        old_chunk(far, "slow", number).write_bytes(b"old\n")
    far.tables["receiver"]["retain_size"] = "1MiB"
    far.write_config()
    far.start()
    wait_until(lambda: far.status()["files"]["stored_bytes"] == MIB, 30, far.status)
    assert sum(path.stat().st_blocks for path in far.events_dir.glob("*/*-*")) * 512 == MIB
