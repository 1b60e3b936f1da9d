"""Repeats tests with processes under load and with new seeds, so that a race fails here and not in the gate.

`tools/dev check` repeats the new and changed test functions in Python, and `tools/dev test --soak` all selected entries.
Most races need a loaded machine, so busy processes run beside the tests. Unit tests and simulators are not repeated:
nearly all have a simulated clock and fixed seeds.
"""
import ast
import collections
import contextlib
import os
import pathlib
import random
import subprocess
from collections.abc import Iterator

import affected
import reports
from entries import Build, Entry
from reports import Result

ROUNDS_OF_A_CHECK = 10
BUSY_PER_JOB = 2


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


def run_round(build: Build, entries: list[Entry], jobs: int, title: str, only: str = "") -> tuple[str, list[str]]:
    """Returns the seed, and the failed tests. An entry that fails without naming a test, as after a crash, stands for itself."""
    seed = os.environ.get("PH_SEED") or str(random.randrange(1 << 32))
    print(f"\n{title}, with PH_SEED={seed}", flush=True)
    with load(BUSY_PER_JOB * jobs):
        passed = build.run(entries, jobs, PH_SEED=seed, PH_ONLY=only)
    failed = []
    for entry in entries:
        tests = {one.test for one in reports.read(build.report_of(entry)) if one.result is Result.FAILED}
        failed += sorted(tests) or ([] if entry.name in passed else [entry.name])
    return seed, failed


def check_changed(build: Build, entries: list[Entry], base: str, jobs: int) -> list[str]:
    """Returns the faults of the first round that has any."""
    changed = set(affected.changed_files(build.tree, base))
    # One entry for each file is enough: with PH_ONLY, a part of a file selects from all its tests.
    files = {path: entry for entry in entries for path in entry.sources if path in changed and path.endswith(".py")}
    tests = {entry: names for path, entry in files.items() if (names := changed_tests(build.tree, path, base))}
    if not tests:
        return []
    only = "\n".join(name for names in tests.values() for name in names)
    print(f"\nNew and changed tests:\n{only}")
    for number in range(1, ROUNDS_OF_A_CHECK + 1):
        title = f"round {number} of {ROUNDS_OF_A_CHECK}"
        seed, failed = run_round(build, list(tests), jobs, title, only)
        if failed:
            return [f"failed in {title}, with PH_SEED={seed}: {test}" for test in failed]
    return []


def soak(build: Build, entries: list[Entry], rounds: int, jobs: int) -> list[str]:
    """Runs all rounds, and returns one fault for each test that has failed, the most frequent one first."""
    seeds = collections.defaultdict(list)
    for number in range(1, rounds + 1):
        seed, failed = run_round(build, entries, jobs, f"round {number} of {rounds}")
        for test in failed:
            seeds[test].append(seed)
    return [f"failed in {len(seeds[test])} of {rounds} rounds, with PH_SEED={' or '.join(seeds[test])}: {test}"
            for test in sorted(seeds, key=lambda test: (-len(seeds[test]), test))]
