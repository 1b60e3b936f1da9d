"""Reads the JUnit reports of pytest and GoogleTest."""
import dataclasses
import enum
import os
import pathlib
import re
from xml.etree import ElementTree


class Result(enum.Enum):
    PASSED = enum.auto()
    SKIPPED = enum.auto()
    FAILED = enum.auto()


@dataclasses.dataclass(frozen=True)
class Outcome:
    test: str
    file: str  # the end of its path
    result: Result
    reason: str = ""  # of a skip or a failure


def skip_reason(skipped: ElementTree.Element) -> str:
    if skipped.get("type") == "pytest.xfail":
        return "expected failure"
    # GoogleTest begins with a line that has the place.
    return re.sub(r"\A.*:\d+(\n|\Z)", "", skipped.get("message", "")).strip()


def outcome_of(case: ElementTree.Element) -> Outcome:
    properties = {one.get("name"): one.get("value", "") for one in case.iter("property")}
    test = properties.get("id") or f"{case.get('classname')}.{case.get('name')}"
    # The attribute names the file that defines a test, and the id of pytest the file that has collected it.
    file = test.split("::")[0] if "::" in test else re.sub(r"^(\.\.?/)+", "", os.path.normpath(case.get("file", "")))
    if failures := case.findall("failure") + case.findall("error"):
        return Outcome(test, file, Result.FAILED, " ".join(failures[0].get("message", "").split()))
    if (skipped := case.find("skipped")) is not None:
        return Outcome(test, file, Result.SKIPPED, skip_reason(skipped))
    if case.get("status") == "notrun":
        return Outcome(test, file, Result.SKIPPED, "disabled")
    return Outcome(test, file, Result.PASSED)


def read(path: pathlib.Path) -> list[Outcome]:
    """Returns no outcomes if the entry has written no complete report."""
    try:
        return [outcome_of(case) for case in ElementTree.parse(path).iter("testcase")]
    except (FileNotFoundError, ElementTree.ParseError):
        return []
