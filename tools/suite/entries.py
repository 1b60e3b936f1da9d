"""Lists and runs the entries of ctest. An entry is one test program, or one file of pytest."""
import dataclasses
import json
import os
import pathlib
import shutil
import subprocess
from xml.etree import ElementTree

SLOTS_PER_CORE = 100  # as in schedule.cmake
DETERMINISTIC_LABELS = {"unit", "sim", "fuzz"}


@dataclasses.dataclass(frozen=True)
class Entry:
    number: int
    name: str
    labels: tuple[str, ...]
    sources: tuple[str, ...]  # relative to the tree
    target: str = ""  # builds the programs that it starts

    def is_deterministic(self) -> bool:
        return not DETERMINISTIC_LABELS.isdisjoint(self.labels)


class Build:
    """A build folder with tests."""

    def __init__(self, tree: pathlib.Path, folder: pathlib.Path) -> None:
        self.tree, self.folder = tree, folder
        self.reports = folder / "reports"

    def entries(self) -> list[Entry]:
        subprocess.run(["ninja", "--quiet", "build.ninja"], cwd=self.folder, check=True)  # CMake finds new test files
        shown = subprocess.run(["ctest", "--show-only=json-v1"], cwd=self.folder, stdout=subprocess.PIPE, check=True)
        found = []
        for number, test in enumerate(json.loads(shown.stdout)["tests"], 1):
            properties = {one["name"]: one["value"] for one in test.get("properties", [])}
            sources = tuple(os.path.relpath(path, self.tree) for path in properties.get("REQUIRED_FILES", []))
            target = dict(one.split("=", 1) for one in properties.get("ENVIRONMENT", [])).get("PH_TARGET", "")
            found.append(Entry(number, test["name"], tuple(properties.get("LABELS", [])), sources, target))
        return found

    def compile(self, targets: list[str], jobs: int) -> None:
        if targets and subprocess.run(["ninja", "-j", str(jobs), *targets], cwd=self.folder, check=False).returncode:
            raise SystemExit(f"tools/dev test: the build in {self.folder} has failed")

    def clear_reports(self) -> None:
        shutil.rmtree(self.reports, ignore_errors=True)
        self.reports.mkdir()

    def report_of(self, entry: Entry) -> pathlib.Path:
        return self.reports / f"{entry.name}.xml"

    def cpu_seconds_of(self, entry: Entry) -> float | None:
        """Returns what measure.py has written, or None if the entry has run without it."""
        path = self.reports / f"{entry.name}.cpu"
        return float(path.read_text()) if path.exists() else None

    def race_reports(self) -> list[pathlib.Path]:
        """Returns the reports of ThreadSanitizer. A process that a test kills has no exit code that shows them."""
        return sorted(self.reports.glob("race.*"))

    def run(self, entries: list[Entry], cores: int, **more: str) -> dict[str, float]:
        """Runs the entries side by side, and returns the seconds of those that passed. `more` are further variables."""
        summary = self.reports / "ctest.xml"
        for path in (summary, *map(self.report_of, entries)):
            path.unlink(missing_ok=True)
        numbers = ",".join(["0,0,0", *(str(entry.number) for entry in entries)])
        # With an interval, the sanitizer's allocator reads the clock, and libfaketime then deadlocks at the start.
        races = f"allocator_release_to_os_interval_ms=-1 suppressions={self.tree}/tests/tsan.supp log_path={self.reports}/race"
        # Only clang looks for the use of a stack frame after its return by default, which makes the simulators slower.
        variables = {"ASAN_OPTIONS": "detect_stack_use_after_return=0", **os.environ, **more, "TSAN_OPTIONS": races}
        variables["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # the tests use no plug-in, and the search costs a fifth of each start
        slots = str(SLOTS_PER_CORE * cores)
        subprocess.run(["ctest", "--output-on-failure", "--output-junit", summary, "-j", slots, "-I", numbers],
                       cwd=self.folder, env=variables, check=False)
        cases = ElementTree.parse(summary).iter("testcase")
        return {case.attrib["name"]: float(case.attrib["time"]) for case in cases if case.attrib["status"] == "run"}
