"""Renews the recordings of the named releases, or of all, in tests/golden/previous:

    python3 tests/record_release.py [NAME...]

It needs the targets posthouse and fixed_identity of the development build. previous.py provides the programs."""
import contextlib
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import time

from harness import previous, recorded_cluster, recorded_site
from harness.net import Net
from harness.node import binary

sys.path.append(str(previous.TREE / "tools/lint"))

import formats  # noqa: E402

# Clusters record with a clock that is behind by more than the longest duration of a key, so the first replay shows
# whether a recording expires. Their certificates must still be valid for etcd, which has the real clock.
CLUSTER_AGE = 400 * previous.DAY


@contextlib.contextmanager
def temporary_net(program):
    """The history of alarms stores paths, so the nodes get one that is the same on each machine."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        net = Net(program, pathlib.Path("/proc/self/cwd"), random.Random())
        try:
            yield net
        finally:
            net.end()


def record(release, folder):
    assert binary(), "posthouse is not built"
    current = binary().absolute()
    program = release.program(current)
    if release.version:
        keys = formats.keys_in(subprocess.check_output([program, "config", "reference"], text=True))
        (folder / "keys.txt").write_text("".join(f"{key} {values}\n" for key, values in keys.items()))
    with temporary_net(current) as net, recorded_site.site(net, release.lacks) as site:
        site.fill(program)
        site.save(folder)
    if "cluster" not in release.lacks:
        for part in (recorded_cluster.record_peers, recorded_cluster.record_cores, recorded_cluster.record_frames):
            with previous.clock_at(time.time() - CLUSTER_AGE), temporary_net(program) as net:
                part(net, program, folder)


def main(names):
    releases = {release.name: release for release in previous.RELEASES}
    if unknown := set(names) - set(releases):
        sys.exit(f"{previous.RECORDINGS / 'releases.toml'} has no release {', '.join(sorted(unknown))}")
    for name in names or releases:
        with tempfile.TemporaryDirectory() as folder:  # a failure leaves the present recordings
            record(releases[name], pathlib.Path(folder))
            previous.check_publishable(pathlib.Path(folder))
            shutil.copytree(folder, releases[name].recordings, dirs_exist_ok=True, copy_function=shutil.copyfile)
        print(f"recorded {releases[name].recordings.relative_to(previous.TREE)}")


if __name__ == "__main__":
    main(sys.argv[1:])
