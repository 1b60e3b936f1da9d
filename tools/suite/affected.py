"""Selects the entries that a change can affect.

An entry depends on its sources, on the files that these include or import, and on the sources of each room of which
it includes a header. Tests with processes reach the whole program, so the table `affects` of tests/suite.toml selects
among them. If a changed file has no row there and no entry depends on it, all entries run.
"""
import collections
import fnmatch
import functools
import os
import pathlib
import re
import subprocess

from entries import Entry
from rules import Rules, files_of, is_test_file

INCLUDE = re.compile(r'^#include "([^"]+)"', re.M)
IMPORT = re.compile(r"^\s*(?:import ([\w.]+)|from ([\w.]+) import (\([^)]*|.*))", re.M)


def imported_names(text: str) -> list[str]:
    """Returns the dotted names that can be modules. In `from a import b`, these are `a` and `a.b`."""
    names = []
    for module, package, members in IMPORT.findall(text):
        names += [module or package, *(f"{package}.{member}" for member in re.findall(r"\w+", members))]
    return names


def git(tree: pathlib.Path, *arguments: str, check: bool = True) -> str:
    done = subprocess.run(["git", *arguments], cwd=tree, capture_output=True, text=True, check=False)
    if check and done.returncode:
        raise SystemExit(f"git {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


def changed_files(tree: pathlib.Path, base: str) -> list[str]:
    names = git(tree, "diff", "-z", "--name-only", "--no-renames", base, "--")
    return [name for name in (names + git(tree, "ls-files", "-z", "-o", "--exclude-standard")).split("\0") if name]


def default_base(tree: pathlib.Path) -> str:
    """Returns the commit before the changes of this branch, or else the uncommitted ones, or else those of the last commit."""
    forks = [git(tree, "merge-base", "HEAD", branch, check=False).strip() for branch in ("origin/main", "main")]
    fork = next(filter(None, forks), "HEAD")
    return fork if changed_files(tree, fork) else "HEAD~1"


class Dependencies:
    def __init__(self, tree: pathlib.Path) -> None:
        self.tree, self.files = tree, set(files_of(tree))
        self.room_sources = collections.defaultdict(list)
        self.modules = collections.defaultdict(list)
        for path in self.files:
            folder, name = os.path.split(path)
            if path.startswith("appliance/") and name.endswith(".cc") and not is_test_file(path):
                self.room_sources[folder].append(path)
            elif name.endswith(".py"):
                self.modules[name.removesuffix(".py")].append(path)
        self.direct = functools.cache(self.read)

    def read(self, path: str) -> list[str]:
        folder = os.path.dirname(path)
        if path.endswith((".h", ".cc")):
            names = INCLUDE.findall((self.tree / path).read_text())
            found = [f"{root}/{name}" for name in names for root in ("appliance", "tests", folder)]
            found += self.room_sources[folder] if path.endswith(".h") else []
        elif path.endswith(".py"):
            found = [one for name in imported_names((self.tree / path).read_text()) for one in self.module(name, folder)]
            found += [f"{folder}/conftest.py", "tests/conftest.py"] if is_test_file(path) else []
        else:
            found = []
        return [one for one in found if one in self.files]

    def module(self, name: str, folder: str) -> list[str]:
        """Returns the files that an import can load. Packages are folders of tests/."""
        own, package = f"{folder}/{name}.py", f"tests/{name.partition('.')[0]}/__init__.py"
        if "." in name or package in self.files:
            return [package, f"tests/{name.replace('.', '/')}.py"]
        return [own] if own in self.files else self.modules[name]

    def of(self, entry: Entry) -> set[str]:
        seen, left = set(entry.sources), list(entry.sources)
        while left:
            further = set(self.direct(left.pop())) - seen
            seen |= further
            left += further
        return seen


def select(tree: pathlib.Path, rules: Rules, entries: list[Entry], changed: list[str]) -> list[Entry]:
    dependencies = Dependencies(tree)
    needs = {entry: dependencies.of(entry) for entry in entries}
    chosen: set[Entry] = set()
    for path in changed:
        dependents = {entry for entry in entries if path in needs[entry]}
        chosen |= dependents
        if is_test_file(path):
            continue
        rows = [names for pattern, names in rules.affects.items() if fnmatch.fnmatchcase(path, pattern)]
        is_product = path.startswith("appliance/") and path.endswith((".h", ".cc"))
        if not rows and (is_product or not dependents):
            print(f"All tests run, because the table `affects` has no row for {path}.")
            return entries
        for name in [name for row in rows for name in row] + (rules.smoke if is_product else []):
            chosen |= {entry for entry in entries if re.match(name, entry.name)}
    return [entry for entry in entries if entry in chosen]


def of_touched_rooms(tree: pathlib.Path, entries: list[Entry], changed: list[str]) -> list[Entry]:
    """Returns the deterministic entries that test the changed C++ files themselves, and not the rooms above them.

    These are the unit tests of each changed room, the tests below tests/ that include one of its headers, and each changed test.
    """
    changed = [path for path in changed if path.endswith((".h", ".cc"))]
    rooms = {os.path.dirname(path) for path in changed if path.startswith("appliance/") and not is_test_file(path)}
    dependencies = Dependencies(tree)

    def is_touched(source: str) -> bool:
        near = [source, *(dependencies.direct(source) if source.startswith("tests/") else [])]
        return any(path in changed or os.path.dirname(path) in rooms for path in near)

    return [entry for entry in entries if entry.is_deterministic() and any(map(is_touched, entry.sources))]
