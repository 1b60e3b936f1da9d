"""Hooks of pytest for all kinds of tests. tools/suite sets the variables and reads the properties from the report.

  PH_PART=2/3   selects every third test from the second one on, so that the parts of a long file run side by side
  PH_ONLY       selects these tests from the whole file instead, one in each line: an id, or FILE::FUNCTION for all its cases
"""
import os
import sys

import pytest

# Each test file has its own process. With PYTHONDONTWRITEBYTECODE, which containers set, each would compile the harness again.
sys.dont_write_bytecode = False
pytest.register_assert_rewrite("harness", "abuses")

from harness.waiting import MissedDeadline  # noqa: E402

# A pytest that one of the tests starts must not inherit them.
PART, ONLY = os.environ.pop("PH_PART", "1/1"), os.environ.pop("PH_ONLY", "").splitlines()


def is_selected(item):
    return item.nodeid in ONLY or f"{item.nodeid.split('::')[0]}::{item.originalname}" in ONLY


def pytest_collection_modifyitems(items):
    number, parts = map(int, PART.split("/"))
    items[:] = list(filter(is_selected, items)) if ONLY else items[number - 1::parts]
    for item in items:
        item.user_properties.append(("id", item.nodeid))


def only_missed_deadlines(error):
    """Returns false if the error is of another kind, or has replaced one, as a failed clean-up does."""
    return isinstance(error, MissedDeadline) and (error.__context__ is None or only_missed_deadlines(error.__context__))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed:
        deadline = call.excinfo and only_missed_deadlines(call.excinfo.value)
        item.user_properties.append(("failure", "deadline" if deadline else "other"))
        report.user_properties = list(item.user_properties)
