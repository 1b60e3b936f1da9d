"""Builds and runs tests for `tools/dev test` and `tools/dev check`, and judges the run by its reports.

The run fails if a test fails, if a test skips for a reason that tests/suite.toml does not permit, or if a test file
has not run. No test is retried. After a run without a fault, --repeat-changed tries to make the new and changed tests
fail. --soak tries that with all selected tests (repeats.py).
"""
import argparse
import collections
import os
import pathlib
import re
import shutil
import sys

import affected
import repeats
import reports
from entries import Build, Entry
from reports import Outcome, Result
from rules import PATH, Rules, files_of, is_test_file

TREE = pathlib.Path(__file__).resolve().parents[2]
TIMES = "tests/times.txt"  # schedule.cmake reads them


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
    parser.add_argument("--soak", type=int, metavar="ROUNDS", help="repeat the tests with processes under load")
    parser.add_argument("--record-times", action="store_true")
    asked = parser.parse_intermixed_args()
    if asked.changed_since == "":
        asked.changed_since = affected.default_base(TREE)
    if asked.repeat_changed and asked.changed_since is None:
        parser.error("--repeat-changed needs --changed-since")
    if asked.soak is not None and asked.soak < 1:
        parser.error("--soak needs at least one round")
    return asked


def select(entries: list[Entry], rules: Rules, asked: argparse.Namespace) -> list[Entry]:
    entries = [entry for entry in entries
               if any(map(rules.is_release_only, entry.sources)) == asked.release_only
               and not (asked.soak and entry.is_deterministic())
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
        self.passed = build.run(entries, jobs)
        self.outcomes = {entry: reports.read(build.report_of(entry)) for entry in entries}

    def all_outcomes(self) -> list[Outcome]:
        return [one for outcomes in self.outcomes.values() for one in outcomes]

    def has_run(self, entry: Entry, path: str) -> bool:
        if path.endswith("_fuzz.cc"):  # its program writes no report, and fails without inputs
            return True
        return any(one.file and f"/{TREE}/{path}".endswith("/" + one.file.lstrip("/")) for one in self.outcomes[entry])

    def faults(self, rules: Rules) -> list[str]:
        faults = []
        for entry in self.entries:
            failed = {one.test for one in self.outcomes[entry] if one.result is Result.FAILED}
            if failed or entry.name not in self.passed:
                faults.append(" ".join(["failed:", entry.name, *sorted(failed)]))
        return faults + [f"skipped for a reason that {PATH} does not permit: {one.test}: {one.reason}"
                         for one in self.all_outcomes() if one.result is Result.SKIPPED and not rules.permits_skip(one.reason)]

    def judged_files(self) -> set[str]:
        return {path for entry in self.entries for path in entry.sources
                if entry.name not in self.passed or self.has_run(entry, path)}


def write_times(run: Run) -> pathlib.Path:
    """Writes the recorded times beside the reports, with new ones for the entries that have passed."""
    recorded, path = TREE / TIMES, run.build.reports / "times.txt"
    lines, names = recorded.read_text().splitlines(), {entry.name for entry in run.build.entries()}
    rows = {line.split()[0]: line for line in lines if line.split()[0] in names}
    for entry in run.entries:
        if entry.name in run.passed and (cpu := run.build.cpu_seconds_of(entry)) is not None:
            rows[entry.name] = f"{entry.name} {max(run.passed[entry.name], 0.1):.1f} {cpu:.1f}"
    head = [line for line in lines if line.startswith("#")]
    path.write_text("".join(f"{line}\n" for line in head + sorted(rows.values())))
    return path


def soak(build: Build, entries: list[Entry], asked: argparse.Namespace) -> int:
    faults = repeats.soak(build, entries, asked.soak, asked.jobs)
    faults += [f"data race: {path}" for path in build.race_reports()]
    print(f"\n{len(entries)} entries, {asked.soak} rounds", *faults, f"{len(faults)} failed", sep="\n")
    return 1 if faults else 0


def main() -> int:
    asked = parse_arguments()
    if asked.full:
        os.environ["PH_FULL"] = "1"
    rules, build = Rules(TREE), Build(TREE, asked.build.resolve())
    entries = select(build.entries(), rules, asked)
    if not entries:
        print("The change affects no test.")
        return 0
    # No compiler runs beside the tests: it would make their results depend on the state of the compiler cache.
    build.compile(asked.target or sorted({entry.target for entry in entries if entry.target}), asked.jobs)
    build.clear_reports()
    if asked.soak:
        return soak(build, entries, asked)
    if asked.filters or asked.label or asked.release_only or asked.changed_since is not None:
        files = sorted({path for entry in entries for path in entry.sources})
    else:
        files = [path for path in files_of(TREE) if not rules.is_release_only(path)]
    required = list(filter(is_test_file, files))

    run = Run(build, entries, asked.jobs)
    times = write_times(run)
    if asked.record_times:
        shutil.copyfile(times, TREE / TIMES)
    outcomes, judged, faults = run.all_outcomes(), run.judged_files(), run.faults(rules)
    faults += [f"data race: {path}" for path in build.race_reports()]
    faults += [f"has not run: {path}" for path in required if path not in judged]
    if asked.repeat_changed and not faults:
        faults += repeats.check_changed(build, entries, asked.changed_since, asked.jobs)

    for one in outcomes:  # a CI server may keep only the end of the output
        if one.result is Result.FAILED:
            print(f"{one.test}: {one.reason:.300}")
    print(f"\n{len(entries)} entries, {len(required)} test files")
    skips = collections.Counter(one.reason for one in outcomes if one.result is Result.SKIPPED)
    for reason, count in sorted(skips.items()):
        print(f"skipped {count}: {reason}")
    for fault in faults:
        print(fault)
    passed = sum(one.result is Result.PASSED for one in outcomes)
    print(f"{passed} passed, {len(faults)} failed, {skips.total()} skipped")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
