"""A tailed log is recognized by its content, whatever its rotation calls it and wherever it returns (docs/agent.md)."""
import gzip
import lzma
import os
import shutil
import subprocess
import time

import pytest

from harness.appending import alarms, append, text_of, wait_lines
from harness.disks import needs_root, small_disk  # noqa: F401
from harness.tailed_site import Site
from harness.waiting import eventually, holds_for, wait_until

SCHEMES = {"logrotate": "{}.log.{age}.gz",
           "dateext": "{}.log-2027010{n}.gz",
           "extension": "{}.{age}.log.gz",
           "spring": "{}.log.2027-01-02.{n}.gz",
           "springplain": "{}.log.2027-01-02.{n}",
           "log4j": "{}-2027-01-02-{n}.log.gz",
           "months": "2027-01/{}-01-02-2027-{n}.log.gz",
           "logback": "{}.2027-01-0{n}.0.log.gz",
           "lumberjack": "{}-2027-01-02T15-04-0{n}.000.log.gz",
           "prefixed": "2027-01-0{n}_{}.log.gz",
           "renamed": "archive-{n}.txt.gz"}


@pytest.fixture
def site(net, tmp_path):
    made = Site(net, tmp_path)
    made.far.start()
    return made


def delivered_and_stopped(site, count=100):
    site.write(count)
    site.start()
    site.check_arrived()
    site.node.stop()


def check_once_without_alarm(site):
    site.check_arrived()
    holds_for(lambda: len(wait_lines(site.far, "app", 0)) == len(site.lines), 3)
    assert alarms(site.node) == {}


def rotate_to(log, target, pack=gzip.compress):
    target.parent.mkdir(exist_ok=True)
    target.write_bytes(log.read_bytes() if target.suffix[1:].isdigit() else pack(log.read_bytes()))
    log.unlink()
    log.touch()
    time.sleep(0.02)  # the times of files have a coarse clock


def test_rotations_during_a_stop_are_found_under_the_names_of_each_library(site):
    logs = {name: site.logs / f"{name}.log" for name in SCHEMES}
    for log in logs.values():
        site.write(110, log)
    delivered_and_stopped(site)
    for n in (1, 2, 3):
        for name, log in logs.items():
            site.write(50, log)
            rotate_to(log, site.logs / SCHEMES[name].format(name, n=n, age=4 - n))
    for log in logs.values():
        site.write(10, log)
    site.start()
    check_once_without_alarm(site)
    site.node.restart()
    check_once_without_alarm(site)


def test_rotations_with_the_same_long_banner_stay_distinct(site):
    banner = [f"banner {n:03} {'=' * 60}" for n in range(80)]
    append(site.log, text_of(banner))
    site.start()
    wait_lines(site.far, "app", len(banner))
    site.node.stop()
    for n in (1, 2, 3):
        site.write(20)
        rotate_to(site.log, site.logs / f"app-2027-01-0{n}.log.gz")
        append(site.log, text_of(banner))
    site.lines = sorted(site.lines + 4 * banner)
    site.start()
    check_once_without_alarm(site)


def test_the_archive_of_an_excluded_log_is_not_read(site):
    site.tree["exclude"] = ["app-2.log"]
    delivered_and_stopped(site)
    append(site.logs / "app-2.log.gz", gzip.compress(b"private\n"))
    append(site.logs / "other.log.1.gz", gzip.compress(b"foreign\n"))
    site.start()
    check_once_without_alarm(site)


@pytest.mark.parametrize("template", ["{name}", "{base}"])
def test_a_log_with_a_date_or_index_gets_the_masks_of_its_base_name(site, template):
    site.tree["category"] = template
    site.node.tables["route"].insert(0, {"name": "apps", "categories": ["app", "catalina"], "to": site.route["to"],
                                         "filter": [{"mask": "hunter2"}]})
    names = {"app": "app", "app-2": "app", "catalina.2027-01-02": "catalina", "other-2": "other"}
    for name in names:
        append(site.logs / f"{name}.log", f"{name} hunter2\n")
    site.start()
    for name, base in names.items():
        category, line = base if template == "{base}" else name, f"{name} {'hunter2' if base == 'other' else '***'}"
        wait_until(lambda: line in wait_lines(site.far, category, 1))
    explained = site.node.command("route", "explain", str(site.logs / "app-2.log"), "--line", "hunter2",
                                  "-c", str(site.node.config_path))
    assert "masked: ***" in explained.stdout


@pytest.mark.parametrize("how", ["rename", "rename while stopped", "delete and copy", "overwrite"])
def test_a_log_that_is_replaced_by_longer_copies_arrives_once(site, tmp_path, how):
    source = tmp_path / "source"
    site.start()
    for count in (200, 10, 10, 10):
        site.write(count, source)
        if how.endswith("stopped"):
            site.node.stop()
        if how.startswith("rename"):
            os.rename(shutil.copy(source, site.logs / ".app.log.Xy12Ab"), site.log)
        else:
            site.log.unlink(missing_ok=True) if how.startswith("delete") else site.log.write_bytes(b"")
            time.sleep(1)
            shutil.copy(source, site.log)
        if how.endswith("stopped"):
            site.start()
        site.check_arrived()
    check_once_without_alarm(site)


def test_a_job_that_writes_the_same_output_again_is_delivered_again(site):
    site.start()
    output = text_of(f"step {n:03} is done" for n in range(100))
    for run in (1, 2, 3):
        site.log.write_bytes(b"")
        wait_until(lambda: run == 1 or site.stat("truncated") == run - 1)
        append(site.log, output)
        wait_lines(site.far, "app", 100 * run)


def test_a_writer_that_keeps_the_replaced_file_loses_no_line(site):
    site.write(200)
    site.start()
    site.check_arrived()
    with open(site.log, "a", buffering=1) as writer:
        os.rename(shutil.copy(site.log, site.logs / ".edited"), site.log)
        site.write(1)
        site.check_arrived()
        site.lines.append("9999999 to the deleted file")
        writer.write(site.lines[-1] + "\n")
    check_once_without_alarm(site)


@needs_root
@pytest.mark.parametrize("volume", ["the same", "a copy, rotated", "a copy, compressed"])
def test_a_volume_that_is_mounted_late_continues(site, small_disk, tmp_path, volume):  # noqa: F811
    first, second = tmp_path / "first", tmp_path / "second"
    for disk in (first, second):
        small_disk(disk, "8m")
    subprocess.run(["mount", "--bind", first, site.logs], check=True)
    try:
        delivered_and_stopped(site, 200)
        site.write(10)
        subprocess.run(["umount", site.logs], check=True)
        if volume != "the same":
            shutil.copy(first / "app.log", second)
            rotate_to(second / "app.log", second / ("app.log.1" if volume.endswith("rotated") else "app.log.2.gz"))
        if volume.endswith("compressed"):
            site.write(10, second / "app.log")
            rotate_to(second / "app.log", second / "app.log.1.gz")
        site.start()
        time.sleep(5)
        site.node.restart()
        subprocess.run(["mount", "--bind", first if volume == "the same" else second, site.logs], check=True)
        site.write(10)
        site.check_arrived()
        site.write(10)
        wait_lines(site.far, "app", len(site.lines), 15)  # by a notification, before the next scan
        check_once_without_alarm(site)
    finally:
        subprocess.run(["umount", "-l", site.logs], check=False)


def test_zeros_that_get_their_text_later_are_not_delivered(site):
    site.start()
    for _ in range(3):
        site.write(100)
        at = site.log.stat().st_size
        site.write(50, site.logs / ".late")
        text = (site.logs / ".late").read_bytes()
        (site.logs / ".late").unlink()
        append(site.log, bytes(len(text)))
        site.write(20)
        time.sleep(1)
        with open(site.log, "r+b") as log:
            os.pwrite(log.fileno(), text, at)
        site.check_arrived()


def check_alarm(site, archive):
    wait_until(lambda: "source_lines_missed" in alarms(site.node), 20, site.node.log)
    assert [alarm["about"] for alarm in site.node.status()["alarms"] if alarm["code"] == "source_lines_missed"] == [
        str(archive)]  # once

    @eventually
    def _():
        assert "lines may be lost" in site.node.command("audit", "-c", str(site.node.config_path)).stdout


@pytest.mark.parametrize("seen", [True, False], ids=["the known file", "a later one"])
def test_a_cut_archive_gives_its_whole_lines_and_an_alarm(site, seen):
    delivered_and_stopped(site)
    if not seen:
        rotate_to(site.log, site.logs / "app.log.2.gz")
    site.write(5000)
    rotate_to(site.log, site.logs / "app.log.1.gz", lambda text: gzip.compress(text, 0)[:40_000])
    site.start()
    check_alarm(site, site.logs / "app.log.1.gz")
    readable = (40_000 - 15) // len(text_of(site.lines[:1])) + (0 if seen else 100)  # behind the headers of gzip and its block
    site.lines = site.lines[:readable]
    site.check_arrived()


@pytest.mark.parametrize("suffix, pack", [(".xz", lzma.compress), (".gz", lambda _: b"no gzip")])
def test_an_archive_that_cannot_be_read_raises_an_alarm(site, suffix, pack):
    delivered_and_stopped(site)
    site.write(50)
    rotate_to(site.log, site.logs / f"app.log.1{suffix}", pack)
    site.start()
    check_alarm(site, site.logs / f"app.log.1{suffix}")


def test_an_archive_of_zstd_with_a_long_window_is_read(site):
    delivered_and_stopped(site)
    for name in ("app.log.2.zst", "app.log.1.zst"):
        site.write(50)
        rotate_to(site.log, site.logs / name,
                  lambda text: subprocess.run(["zstd", "--long=30"], input=text, stdout=subprocess.PIPE, check=True).stdout)
    site.start()
    check_once_without_alarm(site)
