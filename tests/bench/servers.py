"""Starts, measures and ends the server processes of benchmarks."""
import contextlib
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

from harness.net import Net
from harness.waiting import wait_until


class Absent(Exception):
    """A peer is not installed, or too old."""


def find(name, variable, first=""):
    """Returns the program of the environment variable, or `name` from the folder `first` or from PATH."""
    path = os.pathsep.join(filter(None, (first, os.environ["PATH"], "/usr/sbin")))
    if not (found := shutil.which(os.environ.get(variable) or name, path=path)):
        raise Absent(f"{os.environ.get(variable) or name} not found (PATH or {variable})")
    return pathlib.Path(found).absolute()


@contextlib.contextmanager
def fresh_net(program, name):
    """Yields a Net with an empty folder on a disk. SIGTERM and SIGHUP also run the clean-up."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    with tempfile.TemporaryDirectory(prefix=f"posthouse-{name}-", dir="/var/tmp", ignore_cleanup_errors=True) as folder:
        net = Net(program, pathlib.Path(folder), random.Random())
        try:
            yield net
        finally:
            net.end()


def with_descendants(pids):
    children = {}
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            children.setdefault(int(stat.read_text().rpartition(")")[2].split()[1]), []).append(int(stat.parent.name))
    found = list(pids)
    for pid in found:
        found += children.pop(pid, [])
    return found


def cpu_seconds(pids):
    """Returns the CPU time of the processes and their descendants. Unlike schedstat, it includes threads that have ended."""
    total = 0
    for pid in with_descendants(pids):
        with contextlib.suppress(OSError):
            total += time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(), which Python lacks
    return total


class Server:
    """A peer's process. It ends with `stack`, and so do its descendants."""

    def __init__(self, stack, log, command, environment=None):
        self.log = log
        with open(log, "wb") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=log.parent,
                                            env=environment)
        self.pid = self.process.pid
        stack.callback(self.end)

    def describe(self):
        return f"{self.process.args[0]}:\n{self.log.read_text(errors='replace')[-2000:]}"

    def wait_port(self, port):
        def listens():
            assert self.process.poll() is None, f"ended: {self.describe()}"
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
                return True
        wait_until(listens, 90, self.describe, step=0.1)
        return self

    def end(self):
        for pid in with_descendants([self.pid]) if self.process.poll() is None else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.wait()


def mosquitto(stack, folder, text):
    folder.mkdir()
    (folder / "conf").write_text(f"user root\nallow_anonymous true\n{text}\n")
    return Server(stack, folder / "log", [find("mosquitto", "BENCH_MOSQUITTO"), "-c", folder / "conf"])
