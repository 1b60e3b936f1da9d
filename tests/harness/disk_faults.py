"""A disk that fails on demand, through a preloaded library."""
import errno

import pytest

FAULTS = {"read": errno.EIO, "all": errno.EIO, "write": errno.ENOSPC, "gone": errno.ENOENT, "hang": errno.EIO}


class Disk:
    """The disk of one node, with calls below a directory that fail on demand (tests/tools/disk_fault.cc)."""

    def __init__(self, node, library):
        self.node, self.library, self.control = node, library, node.folder / "disk-fault"
        self.control.write_bytes(bytes(4096))

    def start(self):
        self.node.launch(LD_PRELOAD=str(self.library), PH_DISK_FAULT=str(self.control))
        return self.node.wait_ready(60)

    def fail(self, kind, folder):
        self.order(f"{kind} {int(FAULTS[kind])} {folder}".encode())

    def slow_down(self, sync_ms, folder):
        self.order(f"slow {sync_ms} {folder}".encode())

    def order(self, text):
        with open(self.control, "r+b", buffering=0) as out:
            out.seek(1)
            out.write(text[1:] + b"\0")
            out.seek(0)
            out.write(text[:1])

    def heal(self):
        with open(self.control, "r+b", buffering=0) as out:
            out.write(b"\0")


@pytest.fixture
def disk(net, program):
    library = program.parent / "tests/libdisk_fault.so"
    if not library.exists():
        pytest.skip("libdisk_fault.so is not built")
    made = []

    def of(node):
        made.append(Disk(node, library))
        return made[-1]
    yield of
    for one in made:  # before their nodes are ended
        one.heal()
