"""The agent does not hurt its host: it fills no disk, blocks no unmount, and waits for no share (docs/agent.md)."""
import os
import signal
import subprocess
import threading
import time

import pytest

from harness import readers
from harness.appending import alarms, append, text_of, wait_lines
from harness.disks import fill, free_bytes, needs_root, small_disk  # noqa: F401
from harness.forms import long_form
from harness.node import MIB, READY
from harness.tailed_site import Site
from harness.waiting import wait_until

pytestmark = needs_root
LINE_BYTES = 1024


@pytest.fixture
def site(net, tmp_path):
    return Site(net, tmp_path)


def on_small_disk(site, mount, size, with_data):
    """Moves the logs to a small disk, and perhaps the data directory too."""
    disk = site.node.folder / "disk"
    mount(disk, size)
    site.logs = site.tree["dir"] = disk / "logs"
    site.logs.mkdir()
    site.log = site.logs / "app.log"
    if with_data:
        site.node.data = site.node.tables["node"]["data_dir"] = disk / "data"
    return disk


def write_and_rotate(site, files, head=""):
    """Keeps three files of 2 MiB, as a rotation does. Returns the least free space. A write to a full disk raises."""
    least = free_bytes(site.logs)
    for _ in range(files):
        for older, newer in ((".2", ".1"), (".1", "")):
            if os.path.exists(f"{site.log}{newer}"):
                os.rename(f"{site.log}{newer}", f"{site.log}{older}")
        for _ in range(8):
            site.write(256, text="x" * (LINE_BYTES - 9 - len(head)), head=head)
            least = min(least, free_bytes(site.logs))
            time.sleep(0.05)
    return least


def check_newest_arrive_and_the_rest_is_counted(site):
    """Returns the number of lines that have arrived."""
    wait_until(lambda: "source_bytes_lost" in alarms(site.node), 20, site.node.log)
    site.far.start()

    def arrived():
        return [line.decode() for line in readers.lines_so_far(site.far.events_dir, "app")]
    wait_until(lambda: len(arrived()) + site.node.total("dropped_bytes") // LINE_BYTES == len(site.lines), 60,
               lambda: (len(arrived()), site.node.status()["routes"], site.node.log()), step=0.5)
    lines = sorted(arrived())
    assert len(set(lines)) == len(lines) and set(lines) <= set(site.lines)
    assert lines[-4 * 2048:] == site.lines[-4 * 2048:], "the files on the disk, and a deleted one"
    site.wait_stat("tail_held_bytes", 0)
    site.wait_stat("tail_copy_bytes", 0)
    return len(lines)


@pytest.mark.parametrize("with_data", [True, False], ids=["one disk", "two disks"])
def test_an_outage_does_not_fill_the_disk_of_the_logs(site, small_disk, with_data):  # noqa: F811
    on_small_disk(site, small_disk, "48m", with_data)
    if not with_data:
        small_disk(site.node.data / "tail-copies", "8m")
    site.start()
    assert write_and_rotate(site, 30) > 0
    assert check_newest_arrive_and_the_rest_is_counted(site) < len(site.lines)


def test_the_budget_stays_clear_of_the_kubelets_thresholds(site, small_disk):  # noqa: F811
    disk = on_small_disk(site, small_disk, "400m", False)
    small_disk(site.node.data / "tail-copies", "1m")
    with open(disk / "images", "wb") as images:
        os.posix_fallocate(images.fileno(), 0, 304 * MIB)
    site.tree["format"] = "cri"
    site.start()
    write_and_rotate(site, 20, "2026-12-27T07:36:59.1Z stdout F ")
    wait_until(lambda: free_bytes(disk) >= 0.2 * 400 * MIB, 20, lambda: free_bytes(disk))
    check_newest_arrive_and_the_rest_is_counted(site)


@pytest.mark.parametrize("restart", [False, True])
def test_a_node_drains_while_another_program_keeps_its_disk_full(site, small_disk, restart):  # noqa: F811
    small_disk(site.node.data, "48m")
    site.start()
    site.write(2000)
    site.wait_copied()
    if restart:
        site.node.stop()
    fill(site.node.data / "filler")
    if restart:
        site.start()
        fill(site.node.data / "more")
    over = threading.Event()
    filler = threading.Thread(target=trickle, args=(site.node.data / "filler", over))
    filler.start()
    try:
        for number in range(300):  # their records need new blocks
            site.write(3, site.logs / f"other-{number}.log")
        site.far.start()
        assert sorted(wait_lines(site.far, "app", len(site.lines), 60)) == site.lines
        wait_until(site.node.idle, 30)
    finally:
        over.set()
        filler.join()


def test_a_start_on_a_full_disk_frees_no_space_for_the_program_that_fills_it(site, small_disk):  # noqa: F811
    small_disk(site.node.data, "48m")
    site.start()
    site.write(2000)
    site.wait_copied()
    site.node.stop()
    fill(site.node.data / "filler")
    site.node.launch()
    for number in range(20_000):  # as on a busy machine, the other program runs between any two steps of the start
        if READY in site.node.log():
            break
        site.node.freeze(mid_flight=True)
        if free_bytes(site.node.data) > 0:
            fill(site.node.data / f"more-{number}")
        site.node.thaw()
        time.sleep(0.001)
    site.node.wait_ready()
    site.far.start()
    assert sorted(wait_lines(site.far, "app", len(site.lines), 60)) == site.lines


def trickle(path, over):
    """Tries to append 400 kB a second."""
    for _ in range(100_000):
        if over.wait(0.01):
            return
        try:
            append(path, b"x" * 4096)
        except OSError:
            continue


@pytest.mark.parametrize("place", ["the tree", "below the tree", "behind a link"])
def test_only_the_logs_of_a_hanging_share_wait(site, tmp_path, place):
    served, share = tmp_path / "served", site.logs / "share" if place == "below the tree" else tmp_path / "share"
    served.mkdir()
    share.mkdir()
    (tmp_path / "link").symlink_to("share")
    if place != "below the tree":
        site.node.tables["agent"]["directory"].append({**site.tree, "dir": share if place == "the tree" else tmp_path / "link"})
    site.node.tables["agent"]["rescan_interval"] = "1s"
    server = subprocess.Popen(["bindfs", "-f", served, share])
    try:
        wait_until(share.is_mount)
        site.write(100, share / "remote.log")
        site.far.start()
        site.start()
        site.check_arrived()
        server.send_signal(signal.SIGSTOP)
        wait_until(lambda: "does not answer" in alarms(site.node).get("file_share_hangs", ""), 30, site.node.log)
        site.write(100)
        assert sorted(wait_lines(site.far, "app", len(site.lines))) == site.lines
        site.write(100, served / "remote.log")
        server.send_signal(signal.SIGCONT)
        site.check_arrived()
        wait_until(lambda: not alarms(site.node), 30, lambda: alarms(site.node))
    finally:
        server.kill()
        server.wait()
        subprocess.run(["umount", "-l", share], check=False)


@long_form
def test_an_idle_log_does_not_block_an_unmount(site):
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", site.logs], check=True)
    try:
        site.far.start()
        site.start()
        site.write(100)
        site.check_arrived()
        site.wait_stat("descriptors", 0)
        subprocess.run(["umount", site.logs], check=True)
    finally:
        subprocess.run(["umount", "-l", site.logs], check=False)


@long_form
def test_a_write_to_an_idle_log_that_is_deleted_at_once_raises_an_alarm(site):
    quiet, rotated = site.logs / "quiet.log", site.logs / "rotated.log"
    busy, replaced = site.logs / "busy.log", site.logs / "busy.log.1"
    for path in (site.log, quiet, rotated, replaced):
        site.write(10, path)
    site.far.start()
    site.start()
    site.check_arrived()
    site.wait_stat("descriptors", 0)
    site.write(10, busy)
    site.check_arrived()
    busy.rename(replaced)
    site.wait_stat("renamed", 1)
    site.write(10, replaced)  # no write to the idle file that had this name
    site.check_arrived()
    site.node.freeze()
    append(site.log, text_of(["lost"]))
    for path in (site.log, quiet, rotated):
        old = path.rename(f"{path}.1")
        if path == rotated:
            append(old, text_of(["lost"]))
        old.unlink()
        path.touch()
    site.node.thaw()
    wait_until(lambda: len(site.node.status()["alarms"]) >= 2, 20, site.node.log)
    assert sorted((alarm["code"], alarm["about"]) for alarm in site.node.status()["alarms"]) == [
        ("source_lines_missed", str(path)) for path in (site.log, rotated)]  # once
