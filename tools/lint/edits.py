"""Selects the files for the static analyzer, which is too slow to check all of them in each run."""
import contextlib
import pathlib

from cpp_commands import HEADERS, SOURCES
from linter import CannotCheck
from new_files import git

# Bounds the time of CI after a commit that touches many files, such as a change of an include.
LATEST_FILES_MAX = 6


def fork(root: pathlib.Path) -> str:
    """Returns the nearest commit before HEAD at which it leaves main or origin/main, or an empty text."""
    forks = {}
    for branch in ("main", "origin/main"):
        with contextlib.suppress(CannotCheck):  # no such branch
            if ahead := int(git(root, "rev-list", "--count", f"{branch}..HEAD", "--")):
                forks[ahead] = git(root, "merge-base", "HEAD", branch).strip()
    return forks[min(forks)] if forks else ""


def latest(root: pathlib.Path, names: list[str]) -> list[str]:
    """Returns the files with the most added lines in the latest commit that edits one of `names`."""
    output = git(root, "log", "-1", "--no-merges", "--no-renames", "--format=", "--numstat", "-z", "--", *names)
    rows = [row.split("\t", 2) for row in output.split("\0") if row[:1].isdigit()]
    return [name for _, _, name in sorted(rows, key=lambda row: -int(row[0]))[:LATEST_FILES_MAX]]


def select(root: pathlib.Path, names: list[str], base: str) -> list[str]:
    """Returns the C++ files among `names` that are uncommitted, or edited since `base`, else since the fork, else lately."""
    names = [name for name in names if name.endswith(HEADERS + SOURCES)]
    base = base or fork(root)
    listed = git(root, "diff", "--name-only", "-z", base or "HEAD", "--")
    listed += git(root, "ls-files", "-z", "--others", "--exclude-standard")
    edited = {*listed.split("\0"), *([] if base else latest(root, names))}
    return [name for name in names if name in edited]
