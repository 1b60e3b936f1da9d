"""A local user with write access to the source directory, against an agent that can read and move every file."""
import ctypes
import os

import pytest
from harness import readers
from harness.net import QUICK_AGENT
from harness.waiting import holds_for, wait_until

PRODUCER = 12345
RENAME_EXCHANGE = 2
AT_FDCWD = -100

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to act as two users")


def exchange(one, other):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, bytes(one), AT_FDCWD, bytes(other), RENAME_EXCHANGE) != 0:
        raise OSError(ctypes.get_errno(), "renameat2")


def refused(edge, path):
    return any(alarm["code"] == "source_refused" and alarm["about"] == str(path) for alarm in edge.status()["alarms"])


@pytest.fixture
def nodes(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "spool", **QUICK_AGENT})
    os.chmod(edge.source_dir, 0o1777)
    return edge, far


def test_no_file_is_moved_through_a_link_in_the_place_of_the_hidden_directory(net, nodes, tmp_path):
    edge, far = nodes
    jobs = tmp_path / "cron.hourly"
    jobs.mkdir()
    os.symlink(jobs, edge.source_dir / ".posthouse")
    script = edge.source_dir / "job"
    script.write_text("#!/bin/sh\n")
    os.chmod(script, 0o755)
    os.chown(script, PRODUCER, PRODUCER)
    net.start()
    wait_until(lambda: edge.route("all")["delivered"] == 1, 20, lambda: str(edge.route("all")))
    wait_until(lambda: refused(edge, edge.source_dir / ".posthouse") or not script.exists(), 20, edge.status)
    holds_for(lambda: not list(jobs.iterdir()), 4, lambda: str(list(jobs.iterdir())))
    assert script.exists() and refused(edge, edge.source_dir / ".posthouse")
    net.stop()


def test_a_category_that_becomes_a_link_delivers_and_deletes_nothing(net, nodes, tmp_path):
    edge, far = nodes
    private = tmp_path / "private"
    private.mkdir(mode=0o700)
    key = private / "key"
    key.write_text("private key\n")
    os.chmod(key, 0o600)
    category = edge.source_dir / "clicks"
    category.mkdir()
    (category / "1.log").write_text("one\n")
    for path in (category, category / "1.log"):
        os.chown(path, PRODUCER, PRODUCER)
    net.start()
    wait_until(lambda: edge.route("all")["delivered"] == 1, 20, lambda: str(edge.route("all")))
    os.symlink(private, tmp_path / "link")
    exchange(tmp_path / "link", category)
    wait_until(lambda: refused(edge, category) or not key.exists(), 20, lambda: str(edge.status()["alarms"]))
    holds_for(key.exists, 4, lambda: "the key was moved")
    assert readers.lines(far.events_dir, "clicks") == [b"one"]
    net.stop()
