"""Finds and runs the programs that the lint uses. All threads together run at most JOBS programs at a time."""
import concurrent.futures
import os
import pathlib
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

JOBS = int(os.environ.get("PH_JOBS") or len(os.sched_getaffinity(0)))
SLOTS = threading.Semaphore(JOBS)
Item = TypeVar("Item")


class CannotCheck(Exception):
    """A check cannot run. The lint prints the message as a fault."""


class Linter:
    """A program in PATH or at an absolute path. The constructor raises CannotCheck if the program is missing."""

    def __init__(self, root: pathlib.Path, program: str, remedy: str = "tools/dev install lint") -> None:
        self.root, self.name = root, os.path.basename(program)
        path = shutil.which(program)
        if not path:
            raise CannotCheck(f"{self.name} is missing: run `{remedy}`")
        self.path = path

    def version(self) -> str:
        """Returns a text that changes with the package of the program. dpkg installs a file with the time of its package."""
        status = os.stat(self.path)
        return f"{self.name} {status.st_size} {int(status.st_mtime)}"

    def run(self, *arguments: str, folder: str = ".", **variables: str) -> subprocess.CompletedProcess[str]:
        with SLOTS:
            return subprocess.run([self.path, *arguments], cwd=self.root / folder, env=os.environ | variables,
                                  stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace")

    def faults(self, done: subprocess.CompletedProcess[str], findings: list[str]) -> list[str]:
        """Returns the findings. If the program failed without one, returns the end of its output as a fault."""
        if findings or done.returncode == 0:
            return findings
        return [f"{self.name} fails with exit code {done.returncode}: {(done.stdout + done.stderr).strip()[-1000:]}"]


def in_parallel(check: Callable[[Item], list[str]], items: Iterable[Item]) -> list[str]:
    """Returns the faults of all items, each fault once."""
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        return list(dict.fromkeys(fault for faults in pool.map(check, items) for fault in faults))


def nearness(name: str, other: str) -> int:
    """Returns the number of characters with which both paths begin."""
    return next((index for index, (one, two) in enumerate(zip(name, other)) if one != two), min(len(name), len(other)))


def scripts(root: pathlib.Path, names: Iterable[str], suffixes: Sequence[str], interpreters: Sequence[str]) -> list[str]:
    """Returns the files that have one of the suffixes, or one of the interpreters in a first line that begins with `#!`."""
    def runs_with_interpreter(name: str) -> bool:
        with open(root / name, "rb") as file:
            first = file.readline(200).decode(errors="replace")
        programs = (os.path.basename(word).rstrip("0123456789.") for word in first[2:].split())
        return first.startswith("#!") and any(program in interpreters for program in programs)

    return [name for name in names if name.endswith(tuple(suffixes)) or "/corpus/" not in name and runs_with_interpreter(name)]
