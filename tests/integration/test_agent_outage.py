"""Tailed files that are rotated, compressed and deleted while a target is down (docs/agent.md)."""
import gzip
import os
import shutil
import subprocess

import pytest

from harness.appending import alarms, append, text_of, wait_lines, wait_total
from harness.disks import free_bytes, needs_root, small_disk  # noqa: F401
from harness.node import bytes_below
from harness.senders import reload
from harness.tailed_site import Site
from harness.waiting import holds_for, wait_until


@pytest.fixture
def site(net, tmp_path):
    return Site(net, tmp_path)


def rotate(path, suffix=".1", copytruncate=False):
    """Rotates and compresses a file, and returns the compressed one."""
    old = path.with_name(path.name + suffix)
    shutil.copy(path, old) if copytruncate else path.rename(old)
    path.write_bytes(b"")
    packed = old.with_name(old.name + ".gz")
    packed.write_bytes(gzip.compress(old.read_bytes(), 1))
    old.unlink()
    return packed


@pytest.mark.parametrize("how", ["reload", "restart", "kill", "rename"])
def test_lines_of_a_deleted_rotation_reach_the_corrected_upstream(net, site, how):
    upstream = site.node.tables["upstream"][0]
    upstream["addresses"] = [f"127.0.0.1:{net.ports.take()}"]
    site.start()
    site.write(5000)
    site.wait_noticed()
    rotate(site.log).unlink()
    upstream["addresses"] = [site.far.link]
    if how == "rename":
        site.wait_stat("descriptors", 1)
        upstream["name"], site.route["to"] = "other", ["other"]
    if how == "kill":
        site.wait_copied()
        site.kill_after_commit()
    elif how == "restart":
        site.node.stop()
    else:
        assert reload(site.node) is None
    if not site.node.running():
        site.start()
    site.check_arrived()


def test_the_rotation_of_the_kubelet_loses_nothing(site, full):
    containers = 5000 if full else 110
    site.tree["format"] = "cri"
    paths = [site.logs / f"pod{n // 10}/c{n}/0.log" for n in range(containers)]
    count, head = max(2, 4400 // containers), "2026-12-27T07:36:59.1Z stdout F "
    for path in paths:
        append(path, "")
    site.start()
    for path in paths:
        site.write(count, path, head=head)
        rotate(path, ".20261227-073659")
        site.write(count, path, head=head)
    site.wait_stat("files", 2 * containers)
    for pod in site.logs.iterdir():
        shutil.rmtree(pod)
    site.wait_stat("descriptors", 0)
    site.kill_after_commit()
    site.start()
    site.check_arrived()


@pytest.mark.parametrize("copytruncate", [False, True])
@pytest.mark.parametrize("delivered", [0, 100])
def test_a_start_resumes_in_compressed_rotations(site, delivered, copytruncate):
    (site.logs / "app.log.9.gz").write_bytes(gzip.compress(b"from before the agent\n"))
    site.far.start()
    site.write(delivered)
    site.start()
    wait_total(site.node, "delivered", delivered)
    site.node.stop()
    site.far.stop()
    for suffix in (".2", ".1"):
        site.write(40_000)
        rotate(site.log, suffix, copytruncate)
    site.write(10)
    site.start()
    site.node.restart()
    site.check_arrived()
    rotate(site.log, "-20261227")
    site.node.restart()
    site.write(1)
    site.check_arrived()


def test_a_frozen_agent_finds_the_rotations_that_it_has_missed(site):
    site.node.tables["agent"]["rescan_interval"] = "1s"
    site.write(10)
    site.start()
    site.node.freeze()
    for suffix in (".3", ".2", ".1"):
        site.write(100)
        rotate(site.log, suffix)
    site.node.thaw()
    site.check_arrived()
    site.wait_stat("files", 1)
    site.wait_stat("archives", 2)
    holds_for(lambda: site.stat("archives") == 2, 1.5)


def test_copies_are_masked_and_get_later_masks_after_a_crash(site):
    site.route["filter"] = [{"mask": "hunter2"}]
    site.far.start()
    site.start()
    site.write(10)
    site.check_arrived()
    assert site.stat("tail_copied_bytes") == 0
    site.far.stop()
    site.write(100, text="hunter2 token77")
    site.wait_copied()
    assert b"hunter2" not in site.copied()
    site.log.unlink()
    site.wait_stat("descriptors", 0)
    site.kill_after_commit()
    site.route["filter"].append({"mask": "token77"})
    site.lines = [line.replace("hunter2 token77", "*** ***") for line in site.lines]
    site.start()
    site.check_arrived()


def test_one_of_two_targets_lags_through_copytruncate_and_the_deletion_of_the_tree(net, site):
    healthy = net.receiver("healthy").start()
    site.node.tables["upstream"].append({"name": "healthy", "addresses": [healthy.link]})
    site.route["to"].append("healthy")
    site.start()
    site.write(1000)
    site.wait_copied()
    rotate(site.log, copytruncate=True)
    site.write(1000)
    wait_lines(healthy, "app", 2000)
    site.node.stop()
    shutil.rmtree(site.logs)
    site.start()
    site.check_arrived()
    assert wait_lines(healthy, "app", 2000) == site.lines


def test_lines_that_a_relay_has_lost_are_sent_again_from_the_copy(net, site):
    relay = net.relay("relay", [site.far]).start()
    site.node.tables["upstream"][0]["addresses"] = [relay.link]
    site.route["ack"] = "far"
    site.start()
    site.write(30_000)
    wait_total(site.node, "delivered", 30_000)
    site.log.unlink()
    site.wait_stat("descriptors", 0)
    site.node.restart()
    relay.kill()
    shutil.rmtree(relay.data)
    relay.start()
    site.check_arrived()


@needs_root
def test_copies_stop_at_half_of_the_free_disk_and_nothing_is_dropped(site, small_disk):  # noqa: F811
    small_disk(site.node.data / "tail-copies", "4m")
    site.start()
    site.write(5000, text="x" * 1000)
    site.wait_noticed()
    site.log.unlink()
    wait_until(lambda: "tail_copies_stopped" in alarms(site.node))
    assert 1 << 20 < bytes_below(site.node.data / "tail-copies") <= free_bytes(site.node.data / "tail-copies")
    site.route["origin"] = True
    assert reload(site.node) is None
    site.check_arrived()
    wait_until(lambda: "tail_copies_stopped" not in alarms(site.node))


@needs_root
@pytest.mark.parametrize("vanish", [os.unlink, lambda path: os.truncate(path, 0)], ids=["deleted", "truncated"])
def test_bytes_that_vanish_without_a_copy_are_counted_once(site, small_disk, vanish):  # noqa: F811
    small_disk(site.node.data / "tail-copies", "4k")
    site.start()
    site.write(100)
    site.wait_noticed()
    site.write(1000)
    site.node.stop()
    size = site.log.stat().st_size
    vanish(site.log)
    site.start()
    wait_total(site.node, "dropped_bytes", size)
    site.node.restart()
    assert site.node.total("dropped_bytes") == size


def test_a_loss_stays_counted_for_the_files_of_the_same_node(net, site):
    node = net.node("local", agent=site.node.tables["agent"], receiver={"link": None}, routes=[{"name": "all", "to": ["files"]}])
    append(site.log, "whole\nhalf")
    wait_lines(node.start(), "app", 1)
    os.truncate(site.log, 0)
    wait_total(node, "dropped_bytes", 4)
    node.restart()
    assert node.total("dropped_bytes") == 4


@needs_root
def test_a_mounted_log_that_the_host_has_deleted_stays_whole(site, small_disk, tmp_path):  # noqa: F811
    small_disk(tmp_path / "host", "1g")
    site.write(2000, tmp_path / "host/app.log", "x" * 1000)
    site.log.touch()
    site.node.tables["agent"]["rescan_interval"] = "1s"  # a mounted file sends no notifications to its directory
    subprocess.run(["mount", "--bind", tmp_path / "host/app.log", site.log], check=True)
    try:
        site.start()
        site.check_arrived()
        (tmp_path / "host/app.log").unlink()
        site.route["origin"] = True
        assert reload(site.node) is None
        holds_for(lambda: site.log.stat().st_size == len(text_of(site.lines)), 1)
        site.write(1)
        site.check_arrived()
    finally:
        subprocess.run(["umount", "-l", site.log], check=True)


def test_a_source_directory_named_tail_may_be_in_the_data_directory_as_in_0_2_0(net):
    far = net.receiver().start()
    edge = net.edge("gw", [far], agent={"dir": net.folder / "gw/data/tail"}).start()
    append(edge.source_dir / "app.log", text_of(["one"]))
    assert wait_lines(far, "app", 1) == ["one"]
