"""Counts what running servers do: wake-ups, allocations and system calls. README.md has the method."""
import collections
import contextlib
import functools
import os
import pathlib
import re
import signal
import subprocess
import sys
import unittest.mock
from collections.abc import Iterable, Iterator
from typing import NamedTuple, Self

from servers import find


def wake_ups(pid: int) -> int:
    """Returns how often the threads have slept. Preemptions depend on other work, and do not count."""
    total = 0
    for status in pathlib.Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):
            total += int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", status.read_text(), re.MULTILINE)[1])
    return total


def stored_bytes(pid: int) -> int:
    return int(re.search(r"^write_bytes: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)[1])


def open_files(pid: int) -> dict[int, str]:
    paths = {}
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            paths[int(link.name)] = os.readlink(link)
    return paths


class Allocations:
    """The counts of allocation_counter.cc."""

    def __init__(self, library: pathlib.Path, folder: pathlib.Path) -> None:
        self.library, self.folder = library.resolve(), folder
        folder.mkdir()

    def preloaded(self) -> contextlib.AbstractContextManager[object]:
        """Processes that start within this context count their allocations."""
        return unittest.mock.patch.dict(os.environ, LD_PRELOAD=str(self.library), PH_ALLOCATIONS=str(self.folder))

    def of(self, pid: int) -> int:
        return int.from_bytes((self.folder / str(pid)).read_bytes(), sys.byteorder)


@functools.cache
def call_names() -> dict[str, str]:
    """Returns the names of this architecture's system calls by their numbers, as the compiler's headers have them."""
    macros = subprocess.check_output(["cc", "-E", "-dM", "-include", "sys/syscall.h", "-"], input="", text=True)
    return {number: name for name, number in re.findall(r"^#define __NR(?:3264)?_(\w+) (\d+)$", macros, re.MULTILINE)}


class Call(NamedTuple):
    pid: int
    thread: str
    name: str
    descriptor: int  # the first argument, whatever it means


class SystemCalls:
    """Records the system calls of processes during a with block. strace would slow them enough to change their batches."""

    LINE = re.compile(r"\s*(?P<thread>.*?) +(?P<pid>\d+) +(?P<time>[\d.]+): +NR (?P<number>-?\d+) \((?P<first>\w+),")

    def __init__(self, pids: Iterable[int], folder: pathlib.Path) -> None:
        self.perf, self.pids = find("perf", "BENCH_PERF"), list(pids)
        self.data, self.log = folder / "perf.data", folder / "perf.log"

    def __enter__(self) -> Self:
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(
                [self.perf, "record", "--event=raw_syscalls:sys_enter", "--clockid=monotonic", "--mmap-pages=8M", "--no-buildid",
                 "--no-buildid-cache", "--no-bpf-event", "--delay=-1", "--control=fd:0,1", f"--output={self.data}",
                 "--pid=" + ",".join(map(str, self.pids))], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(b"enable\n")
        if not self.process.stdout.readline().startswith(b"ack"):
            self.__exit__()
            raise RuntimeError(f"perf cannot record system calls; it needs root and tracepoints:\n{self.log.read_text()}")
        return self

    def __exit__(self, *_: object) -> None:
        with self.process:
            self.process.send_signal(signal.SIGINT)
            self.process.wait()

    def between(self, begin: float, end: float) -> collections.Counter[Call]:
        """Counts the calls between two values of time.monotonic(). Call it after the with block."""
        counts = collections.Counter(found.group("pid", "thread", "number", "first") for found in self.lines()
                                     if begin <= float(found["time"]) < end)
        return collections.Counter({Call(int(pid), thread, call_names().get(number, number), int(first, 16)): count
                                    for (pid, thread, number, first), count in counts.items()})

    def lines(self) -> Iterator[re.Match[str]]:
        command = [self.perf, "script", f"--input={self.data}", "--fields=trace:comm,pid,time,trace", "--show-lost-events"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as script:
            for line in script.stdout:
                if not (found := self.LINE.match(line)):
                    raise RuntimeError(f"perf has lost calls, or has an unknown format: {line}")
                yield found
        if script.returncode:
            raise subprocess.CalledProcessError(script.returncode, command)
