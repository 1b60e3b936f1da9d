"""The broker takes its number of workers and its memory from the limits of its control group."""
import contextlib
import os
import pathlib
import re

import pytest
from harness.disks import needs_root
from harness.node import MIB

PROCESSORS = len(os.sched_getaffinity(0))


def start_behind(net, script, **tables):
    """Starts a node through a shell script that ends with the words before the program. Returns its workers and memory."""
    node = net.node("gw", listener=True, **tables)
    node.program = node.folder / "limited"
    node.program.write_text(f'#!/bin/sh -e\n{script} {net.program} "$@"\n')
    node.program.chmod(0o755)
    sized = re.search(r"broker_sized workers=(\d+) memory_bytes=(\d+)", node.start().log())
    node.stop()
    return int(sized[1]), int(sized[2])


@contextlib.contextmanager
def group_below_own(controller, limits):
    """Yields the file of processes of a new group of version 1, which inherits these limits from its parent."""
    own = re.search(rf"^\d+:(?:.*,)?{controller}(?:,.*)?:(.*)$", pathlib.Path("/proc/self/cgroup").read_text(), re.M)[1]
    parent = pathlib.Path(f"/sys/fs/cgroup/{controller}{own}/posthouse-test-{os.getpid()}")
    (parent / "node").mkdir(parents=True)
    try:
        for name, value in limits.items():
            (parent / name).write_text(str(value))
        yield parent / "node/cgroup.procs"
    finally:
        (parent / "node").rmdir()
        parent.rmdir()


def with_files(files):
    """Returns a script that shows these files instead of the machine's groups. A group of version 2 that has processes
    cannot pass controllers on, so the test cannot make a real one below its own."""
    writes = "".join(f"echo {value} >/sys/fs/cgroup/{name}; " for name, value in files.items())
    return f"exec unshare --mount sh -ec 'mount -t tmpfs none /sys/fs/cgroup; {writes} exec \"$@\"' sh"


@needs_root
def test_the_limits_of_a_group_of_this_machine_apply(net):
    if not os.access("/sys/fs/cgroup/memory/cgroup.procs", os.W_OK):
        assert start_behind(net, with_files({"cpu.max": "100000 100000", "memory.max": 512 * MIB})) == (1, 512 * MIB)
        return
    with group_below_own("cpu", {"cpu.cfs_period_us": 100000, "cpu.cfs_quota_us": 100000}) as cpu, \
            group_below_own("memory", {"memory.limit_in_bytes": 512 * MIB}) as memory:
        try:
            assert start_behind(net, f"echo $$ >{cpu}; echo $$ >{memory}; exec") == (1, 512 * MIB)
        finally:
            net.nodes[0].end()


@needs_root
@pytest.mark.parametrize("quota, workers", [("50000", 1), ("150000", min(2, PROCESSORS)), ("max", min(64, PROCESSORS))])
def test_the_quota_of_version_2_is_rounded_up(net, quota, workers):
    assert start_behind(net, with_files({"cpu.max": f"{quota} 100000", "memory.max": 768 * MIB})) == (workers, 768 * MIB)


@pytest.mark.parametrize("configured, workers", [(0, 1), (3, 3)])
def test_the_permitted_processors_limit_only_the_default(net, configured, workers):
    script = f"exec taskset --cpu-list {min(os.sched_getaffinity(0))}"
    assert start_behind(net, script, broker={"workers": configured})[0] == workers
