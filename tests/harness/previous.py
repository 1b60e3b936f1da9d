"""The releases of tests/golden/previous/releases.toml: the archives of their recordings, and the program of the last one."""
import contextlib
import dataclasses
import fcntl
import filecmp
import glob
import gzip
import io
import lzma
import os
import pathlib
import random
import re
import socket
import subprocess
import tarfile
import time
import tomllib
import unittest.mock

from harness.net import Net
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
RECORDINGS = TREE / "tests/golden/previous"
DAY = 86400
NEUTRAL_FOLDER = pathlib.Path("/proc/self/cwd")


@dataclasses.dataclass(frozen=True)
class Release:
    name: str
    commit: str
    version: str = ""
    lacks: list = dataclasses.field(default_factory=list)
    continues: list = dataclasses.field(default_factory=list)

    def __str__(self):
        return self.name

    @property
    def recordings(self):
        return RECORDINGS / self.name

    def program(self, current):
        """Returns posthouse-NAME of the folder $PH_RELEASES, or else builds the program. Fails if the program is missing, or
        is the program `current` or another build of its version."""
        assert self == LAST, "tests run only the program of the previous release"
        folder = os.environ.get("PH_RELEASES")
        found = pathlib.Path(folder, f"posthouse-{self.name}").absolute() if folder else self.build()
        assert found.is_file(), f"the program of release {self} is missing: {found}"
        assert not filecmp.cmp(found, current, shallow=False), f"{found} is the program under test, not release {self}"
        assert version_of(found) != version_of(current), f"{found} has the version of the program under test"
        return found

    def unpack_sources(self, folder):
        sources = subprocess.check_output(["git", "-C", TREE, "archive", self.commit])
        subprocess.run(["tar", "-x", "-C", folder], input=sources, check=True)

    def build(self):
        """Builds the program from the git history, which takes minutes without a compiler cache."""
        tree = TREE / "build/previous" / self.commit
        tree.mkdir(parents=True, exist_ok=True)
        built = tree / "build/dev/posthouse"
        with open(tree.with_suffix(".lock"), "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # test files run side by side
            if not built.exists():
                self.unpack_sources(tree)
                environment = {**os.environ, "CCACHE_BASEDIR": str(tree), "CCACHE_NOHASHDIR": "1"}
                for command in (["--preset", "dev", "-DPH_DASHBOARD=OFF", "-DPH_TESTS=OFF", "-DPH_BENCH=OFF"],
                                ["--build", "build/dev", "-j", str(os.cpu_count()), "--target", "posthouse"]):
                    subprocess.run(["cmake", *command], cwd=tree, env=environment, check=True)
        return built


RELEASES = [Release(**row) for row in tomllib.loads((RECORDINGS / "releases.toml").read_text())["release"]]
BY_VERSION = {release.version: release for release in RELEASES if release.version}
LAST = RELEASES[-1]


def continued(release, version):
    """Returns the recordings of an earlier version after `release` has added to them."""
    return dataclasses.replace(release, name=f"{release}/from-{version}", continues=[])


CONTINUED = [continued(release, version) for release in RELEASES for version in release.continues]


def having(part):
    return [release for release in RELEASES if part not in release.lacks]


def version_of(program):
    return subprocess.check_output([program, "version"], text=True).split()[1]


def fixed_identity(library, path):
    """Returns a context in which new processes see a fixed inode of the file (tests/tools/fixed_identity.cc)."""
    assert library.exists(), f"{library} is not built"
    state = path.stat()
    return unittest.mock.patch.dict(os.environ, LD_PRELOAD=f"{library} {os.environ.get('LD_PRELOAD', '')}".strip(),
                                    PH_FIXED_FILE=f"{os.major(state.st_dev)}:{os.minor(state.st_dev)}:{state.st_ino}")


def clock_at(unix_time):
    """Returns a context in which new processes have a wall clock that runs on from this time."""
    faketime = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    assert faketime, "libfaketime is not installed"
    return unittest.mock.patch.dict(os.environ, LD_PRELOAD=f"{os.environ.get('LD_PRELOAD', '')} {faketime[0]}".strip(),
                                    FAKETIME=f"{round(unix_time - time.time()):+d}", FAKETIME_DONT_FAKE_MONOTONIC="1")


@contextlib.contextmanager
def neutral_net(program, folder):
    """Yields a Net in `folder`. Nodes store paths, so they reach it by one that is the same on each machine."""
    net = Net(program.absolute(), NEUTRAL_FOLDER, random.Random())
    with contextlib.chdir(folder):
        try:
            yield net
        except Exception:
            for node in net.nodes:
                print(f"--- last of the log of {node.name}\n{node.log(whole=True)[-2500:]}")
            raise
        finally:
            net.end()


@contextlib.contextmanager
def fixed_ports(net, first):
    """Gives the nodes of `net` the ports from `first` on, because stored records contain addresses. These ports are below
    those of node.Ports. Waits while another test uses them, and ends the nodes afterwards."""
    class Counted:
        next = first

        def take(self):
            self.next += 1
            return self.next - 1

    with socket.socket(socket.AF_UNIX) as holder:
        def reserved():
            with contextlib.suppress(OSError):
                holder.bind(f"\0posthouse-test-fixed-ports-{first}")
                return True
        wait_until(reserved, 600, f"the ports from {first} on", step=0.5)
        net.ports = Counted()
        try:
            yield
        finally:
            net.end()


def pack(archive, folder, places):
    """Stores the directories `places` of `folder`, without owners, logs of LevelDB, and the space that etcd reserves."""
    with tarfile.open(archive, "w:xz") as out:
        for path in sorted(path for place in places for path in [place, *place.rglob("*")]):
            if path.name.startswith("LOG") or path.parent.name == "wal" and path.suffix == ".tmp" or path.is_socket():
                continue
            entry = out.gettarinfo(path, path.relative_to(folder))
            entry.uid = entry.gid = entry.mtime = 0
            entry.uname = entry.gname = ""
            content = path.read_bytes() if entry.isfile() else b""
            if path.suffix == ".wal":  # records are aligned to 8 bytes, and end at a length of 0
                content = content[:(len(content.rstrip(b"\0")) + 4096) // 8 * 8]
            entry.size = len(content)
            out.addfile(entry, io.BytesIO(content))


def check_publishable(folder):
    """Checks that each folder of recordings is small, and has no private key and no path of the machine that made it."""
    for inner in filter(pathlib.Path.is_dir, folder.iterdir()):
        check_publishable(inner)
    files = list(filter(pathlib.Path.is_file, folder.iterdir()))
    assert 0 < sum(path.stat().st_size for path in files) < 100_000
    for path in files:
        content = {".gz": gzip.decompress, ".xz": lzma.decompress}.get(path.suffix, bytes)(path.read_bytes())
        assert not re.search(rb"PRIVATE KEY|/(tmp|home|root)/|" + re.escape(bytes(TREE)), content), path


def unpack(archive, folder):
    (archive,) = archive.parent.glob(f"{archive.stem}.*")  # the recordings up to 0.1.0 have gzip
    subprocess.run(["tar", "-x", "--touch", "--no-same-owner", "--preserve-permissions", "-f", archive, "-C", folder], check=True)


def switch(node, program):
    """Upgrades a running node, or rolls it back."""
    node.stop()
    node.program = program
    return node.start()
