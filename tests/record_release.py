"""Writes the recordings of the last release of tests/golden/previous/releases.toml:

    tools/dev python tests/record_release.py

It needs the targets posthouse and fixed_identity of the development build. previous.py provides its program."""
import contextlib
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

from harness import (previous, recorded_backlogs, recorded_cluster, recorded_fleet, recorded_kafka, recorded_pipeline,
                     recorded_site)
from harness.node import binary

sys.path.append(str(previous.TREE / "tools/lint"))

import formats  # noqa: E402

# Most parts record with a clock that is behind by more than the longest duration of a key, so the first replay shows
# whether a recording expires. The certificates must still be valid for etcd, which has the real clock.
CLUSTER_AGE = 400 * previous.DAY


@contextlib.contextmanager
def temporary_net(program):
    with tempfile.TemporaryDirectory() as folder, previous.neutral_net(program, folder) as net:
        yield net


def record(current, program, folder):
    keys = formats.keys_in(subprocess.check_output([program, "config", "reference"], text=True))
    (folder / "keys.txt").write_text("".join(f"{key} {values}\n" for key, values in keys.items()))
    with temporary_net(current) as net, recorded_site.site(net) as site:
        site.fill(program)
        site.save(folder)
    (folder / "cluster").mkdir()
    for part in (recorded_cluster.record_peers, recorded_cluster.record_cores, recorded_cluster.record_frames,
                 recorded_cluster.record_copies):
        with previous.clock_at(time.time() - CLUSTER_AGE), temporary_net(program) as net:
            part(net, program, folder / "cluster")
    with temporary_net(current) as net:
        recorded_pipeline.record(net, program, folder, at=time.time() - CLUSTER_AGE)
    with temporary_net(program) as net:
        recorded_kafka.record(net, folder)
    with temporary_net(program) as net:
        recorded_fleet.record(net, folder, at=time.time() - CLUSTER_AGE)
    for name in recorded_backlogs.BACKLOGS:
        with temporary_net(current) as net:
            recorded_backlogs.record(net, program, name, folder, at=time.time() - CLUSTER_AGE)


def add_to(earlier, current, program, folder):
    """Records the directories of an earlier release after `program` has run on them, without finalizing."""
    (folder / "cluster").mkdir(parents=True)
    with temporary_net(current) as net, recorded_site.site(net) as site:
        site.load(earlier.recordings)
        assert site.add(program)["data_level"] == previous.RELEASES[-2].version
        site.save(folder)
    with temporary_net(current) as net:
        recorded_pipeline.add(net, program, earlier.recordings, folder)
    with previous.clock_at(time.time() - CLUSTER_AGE), temporary_net(program) as net:
        recorded_cluster.add_to_peers(net, program, earlier.recordings / "cluster", folder / "cluster")


def main():
    assert binary(), "posthouse is not built"
    release, current = previous.LAST, binary().absolute()
    program = release.program(current)
    with tempfile.TemporaryDirectory() as name:  # a failure leaves the present recordings
        folder = pathlib.Path(name)
        record(current, program, folder)
        for version in release.continues:
            add_to(previous.BY_VERSION[version], current, program, folder / previous.continued(release, version).recordings.name)
        previous.check_publishable(folder)
        shutil.rmtree(release.recordings, ignore_errors=True)
        shutil.copytree(folder, release.recordings, copy_function=shutil.copyfile)
    print(f"recorded {release.recordings.relative_to(previous.TREE)}")


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.exit(__doc__)
    main()
