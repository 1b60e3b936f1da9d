"""Builds and runs tests for `tools/dev test` and `tools/dev check`, and judges the run by its reports.

The run fails if a test fails, if a test skips for a reason that tests/suite.toml does not permit, or if a test file
has not run. If all failures of an entry are missed deadlines (tests/harness/waiting.py), these tests run once more,
alone. With a sanitizer, no test runs again. After a run without a fault, --repeat-changed tries to make the new and
changed tests fail (repeats.py).
"""
import argparse
import collections
import math
import os
import pathlib
import re
import sys

import affected
import repeats
import reports
from entries import SLOTS_PER_JOB, Build, Entry
from reports import Outcome, Result
from rules import PATH, Rules, files_of, is_test_file

TREE = pathlib.Path(__file__).resolve().parents[2]
TIMES = "tests/times.txt"  # CMakeLists.txt orders the entries by them


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tools/dev test", allow_abbrev=False)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("filters", nargs="*")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--target", action="append", help="build this instead of the programs of the selected tests")
    parser.add_argument("--label")
    parser.add_argument("--full", action="store_true")
    parser.add_argument("--release-only", action="store_true")
    parser.add_argument("--changed-since", metavar="COMMIT")
    parser.add_argument("--touched-rooms", action="store_true", help="with --changed-since: only the tests of the changed rooms")
    parser.add_argument("--repeat-changed", action="store_true", help="with --changed-since: repeat new and changed tests")
    parser.add_argument("--record-times", action="store_true")
    asked = parser.parse_intermixed_args()
    if asked.changed_since == "":
        asked.changed_since = affected.default_base(TREE)
    if asked.repeat_changed and asked.changed_since is None:
        parser.error("--repeat-changed needs --changed-since")
    return asked


def select(entries: list[Entry], rules: Rules, asked: argparse.Namespace) -> list[Entry]:
    entries = [entry for entry in entries
               if any(map(rules.is_release_only, entry.sources)) == asked.release_only
               and (not asked.filters or any(re.search(one, entry.name) for one in asked.filters))
               and (not asked.label or any(re.search(asked.label, one) for one in entry.labels))]
    if not entries:
        raise SystemExit("tools/dev test: no test matches")
    if asked.changed_since is None:
        return entries
    changed = affected.changed_files(TREE, asked.changed_since)
    if asked.touched_rooms:
        return affected.of_touched_rooms(TREE, entries, changed)
    return affected.select(TREE, rules, entries, changed)


class Run:
    def __init__(self, build: Build, entries: list[Entry], jobs: int) -> None:
        self.build, self.entries = build, entries
        self.passed = build.run(entries, SLOTS_PER_JOB * jobs)
        self.outcomes = {entry: reports.read(build.report_of(entry)) for entry in entries}
        self.late: list[str] = []  # tests that have passed only in their second run

    def repeat_missed_deadlines(self) -> None:
        for entry in self.entries:
            failures = [one for one in self.outcomes[entry] if one.result in (Result.FAILED, Result.MISSED_DEADLINE)]
            if {one.result for one in failures} != {Result.MISSED_DEADLINE}:
                continue
            tests = sorted({one.test for one in failures})
            print(f"\nA second run after a missed deadline: {' '.join(tests)}", flush=True)
            passed = self.build.run([entry], 1, only="\n".join(tests))
            second = reports.read(self.build.report_of(entry))
            if passed and {(one.test, one.result) for one in second} == {(test, Result.PASSED) for test in tests}:
                self.passed |= passed
                self.late += tests
                self.outcomes[entry] = [one for one in self.outcomes[entry] if one.test not in tests] + second

    def all_outcomes(self) -> list[Outcome]:
        return [one for outcomes in self.outcomes.values() for one in outcomes]

    def has_run(self, entry: Entry, path: str) -> bool:
        if path.endswith("_fuzz.cc"):  # its program writes no report, and fails without inputs
            return True
        return any(one.file and f"/{TREE}/{path}".endswith("/" + one.file.lstrip("/")) for one in self.outcomes[entry])

    def faults(self, rules: Rules) -> list[str]:
        faults = []
        for entry in self.entries:
            failed = {one.test for one in self.outcomes[entry] if one.result in (Result.FAILED, Result.MISSED_DEADLINE)}
            if failed or entry.name not in self.passed:
                faults.append(" ".join(["failed:", entry.name, *sorted(failed)]))
        return faults + [f"skipped for a reason that {PATH} does not permit: {one.test}: {one.reason}"
                         for one in self.all_outcomes() if one.result is Result.SKIPPED and not rules.permits_skip(one.reason)]

    def judged_files(self) -> set[str]:
        return {path for entry in self.entries for path in entry.sources
                if entry.name not in self.passed or self.has_run(entry, path)}


def run_all(build: Build, entries: list[Entry], asked: argparse.Namespace) -> list[Run]:
    """Runs the tests with processes first. They often wait, and meanwhile the programs of the other tests compile."""
    def targets_of(some: list[Entry]) -> list[str]:
        return asked.target or sorted({entry.target for entry in some if entry.target})

    first = [entry for entry in entries if not entry.is_deterministic()]
    second = [entry for entry in entries if entry.is_deterministic()]
    build.clear_reports()
    runs = []
    if first:
        build.compile(targets_of(first), asked.jobs)
        with build.compiling_when_idle(targets_of(second) if second else [], asked.jobs):
            runs.append(Run(build, first, asked.jobs))
        if not build.is_sanitized():
            runs[0].repeat_missed_deadlines()
    if second:
        build.compile(targets_of(second), asked.jobs)
        runs.append(Run(build, second, asked.jobs))
    return runs


def record_times(runs: list[Run]) -> None:
    """Replaces the times of the entries that have passed, and drops those of entries that no longer exist."""
    path, names = TREE / TIMES, {entry.name for entry in runs[0].build.entries()}
    head, *rows = path.read_text().splitlines()
    seconds = {name: int(value) for name, value in map(str.split, rows) if name in names}
    seconds |= {name: math.ceil(value) for run in runs for name, value in run.passed.items()}
    path.write_text("".join(f"{line}\n" for line in [head, *(f"{name} {seconds[name]}" for name in sorted(seconds))]))


def main() -> int:
    asked = parse_arguments()
    if asked.full:
        os.environ["PH_FULL"] = "1"
    rules, build = Rules(TREE), Build(TREE, asked.build.resolve())
    entries = select(build.entries(), rules, asked)
    if not entries:
        print("The change affects no test.")
        return 0
    if asked.filters or asked.label or asked.release_only or asked.changed_since is not None:
        files = sorted({path for entry in entries for path in entry.sources})
    else:
        files = [path for path in files_of(TREE) if not rules.is_release_only(path)]
    required = list(filter(is_test_file, files))

    runs = run_all(build, entries, asked)
    if asked.record_times:
        record_times(runs)
    outcomes = [one for run in runs for one in run.all_outcomes()]
    judged = {path for run in runs for path in run.judged_files()}
    faults = [fault for run in runs for fault in run.faults(rules)]
    faults += [f"data race: {path}" for path in build.race_reports()]
    faults += [f"has not run: {path}" for path in required if path not in judged]
    if asked.repeat_changed and not faults:
        faults += repeats.faults(build, entries, asked.changed_since, asked.jobs)

    for one in outcomes:  # a CI server may keep only the end of the output
        if one.result in (Result.FAILED, Result.MISSED_DEADLINE):
            print(f"{one.test}: {one.reason:.300}")
    print(f"\n{len(entries)} entries, {len(required)} test files")
    skips = collections.Counter(one.reason for one in outcomes if one.result is Result.SKIPPED)
    for reason, count in sorted(skips.items()):
        print(f"skipped {count}: {reason}")
    for test in (test for run in runs for test in run.late):
        print(f"passed only in its second run, and the cause is a fault to repair: {test}")
    for fault in faults:
        print(fault)
    passed = sum(one.result is Result.PASSED for one in outcomes)
    print(f"{passed} passed, {len(faults)} failed, {skips.total()} skipped")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
