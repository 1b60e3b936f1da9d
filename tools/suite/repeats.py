"""Runs each new or changed test function in Python several times, so that a race fails before its commit and not in CI.

The tests of a change are often too few to load the machine as the whole suite does, and most races need that load. So
busy processes run beside them. Tests in C++ are not repeated: nearly all have a simulated clock and fixed seeds.
"""
import ast
import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator

import affected
import reports
from entries import SLOTS_PER_JOB, Build, Entry
from reports import Result

TIMES = 10
BUSY_PER_JOB = 2  # most of the SLOTS_PER_JOB tests that share a core are waiting


def tests_of(text: str) -> set[tuple[str, str]]:
    """Returns the name and the code of each test. The code has the decorators, but neither comments nor line numbers."""
    module = ast.parse(text)
    members = [member for node in module.body if isinstance(node, ast.ClassDef) for member in node.body]
    return {(node.name, ast.dump(node)) for node in module.body + members
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test")}


def changed_tests(tree: pathlib.Path, path: str, base: str) -> list[str]:
    """Returns the values for PH_ONLY (tests/conftest.py)."""
    before = affected.git(tree, "show", f"{base}:{path}", check=False)  # empty for a new file
    names = {name for name, _ in tests_of((tree / path).read_text()) - tests_of(before)}
    return [f"{os.path.relpath(path, 'tests')}::{name}" for name in sorted(names)]


@contextlib.contextmanager
def load(processes: int) -> Iterator[None]:
    """Keeps so many processes busy. They also end if this process is killed."""
    with contextlib.ExitStack() as stack:
        for _ in range(processes):
            busy = stack.enter_context(subprocess.Popen(["sh", "-c", "while kill -0 $PPID; do :; done"]))
            stack.callback(busy.kill)
        yield


def faults(build: Build, entries: list[Entry], base: str, jobs: int) -> list[str]:
    """Stops at the first repetition with a failure. A missed deadline counts as one."""
    changed = set(affected.changed_files(build.tree, base))
    # One entry for each file is enough: with PH_ONLY, a part of a file selects from all its tests.
    files = {path: entry for entry in entries for path in entry.sources if path in changed and path.endswith(".py")}
    tests = {entry: names for path, entry in files.items() if (names := changed_tests(build.tree, path, base))}
    if not tests:
        return []
    only = [name for names in tests.values() for name in names]
    with load(BUSY_PER_JOB * jobs):
        for number in range(1, TIMES + 1):
            print(f"\nRepetition {number} of {TIMES}: {' '.join(only)}", flush=True)
            passed = build.run(list(tests), SLOTS_PER_JOB * jobs, only="\n".join(only))
            found = []
            for entry in tests:
                outcomes = reports.read(build.report_of(entry))
                failed = [one.test for one in outcomes if one.result in (Result.FAILED, Result.MISSED_DEADLINE)]
                if failed or entry.name not in passed:
                    found.append(" ".join([f"failed in repetition {number} of {TIMES}:", entry.name, *failed]))
            if found:
                return found
    return []
