"""Hooks of pytest for all kinds of tests. tools/suite sets the variables and reads the properties from the report.

  PH_PART=2/3   selects every third test from the second one on, so that the parts of a long file run side by side
  PH_ONLY       selects these functions from the whole file instead, one FILE::FUNCTION in each line, for `tools/dev check`
"""
import os
import random
import sys

import pytest

# Each test file has its own process. With PYTHONDONTWRITEBYTECODE, which containers set, each would compile the harness again.
sys.dont_write_bytecode = False
pytest.register_assert_rewrite("harness", "abuses")

from harness.seeds import SEED  # noqa: E402

# A pytest that one of the tests starts must not inherit them.
PART, ONLY = os.environ.pop("PH_PART", "1/1"), os.environ.pop("PH_ONLY", "").splitlines()


def is_selected(item):
    return f"{item.nodeid.split('::')[0]}::{item.originalname}" in ONLY


def pytest_collection_modifyitems(items):
    number, parts = map(int, PART.split("/"))
    items[:] = list(filter(is_selected, items)) if ONLY else items[number - 1::parts]
    for item in items:
        item.user_properties.append(("id", item.nodeid))


def pytest_runtest_setup(item):
    random.seed(f"{SEED} {item.name}")
