"""Finds the new files: those that were added after the commit LAST_OLD, including untracked ones.

A moved file is not new. Each old file is followed from commit to commit and then to the working tree, so edits after a move do
not count. Within one step, a move is a pair of a deleted and an added file that share half of their lines, or that share their
base name and half of their words: in a short header, other include paths change most lines. A deleted file that returns is old.
"""
import collections
import difflib
import os
import pathlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from linter import CannotCheck

LAST_OLD = "72c92668492856d4f88e3ed9f3ef6dcd11b7ed2e"
DIFF = ("--raw", "-z", "--no-abbrev", "--find-renames", "-l0")
# The old files of a commit: their path in that commit, and their path in LAST_OLD.
Origins = dict[str, str]


class Change(NamedTuple):
    status: str  # A, D, M, R or T, as in `git diff --raw`
    source: str
    target: str
    source_blob: str
    target_blob: str  # empty for a file of the working tree


def git(root: pathlib.Path, *arguments: str, text: str = "", **variables: str) -> str:
    done = subprocess.run(["git", *arguments], cwd=root, input=text, env=os.environ | variables, capture_output=True,
                          text=True, errors="surrogateescape")
    if done.returncode:
        raise CannotCheck(f"git {arguments[0]} fails: {done.stderr.strip()}")
    return done.stdout


def parse(output: str) -> list[list[Change]]:
    """Returns the changes before the first commit id of a raw diff, and then those after each commit id."""
    steps: list[list[Change]] = [[]]
    fields: Iterator[str] = iter(output.split("\0")[:-1])
    for field in fields:
        if not field.startswith(":"):
            steps.append([])
            continue
        _, _, source_blob, target_blob, status = field.split()
        source = next(fields)
        steps[-1].append(Change(status[0], source, next(fields) if status[0] == "R" else source, source_blob, target_blob))
    return steps


def moves(root: pathlib.Path, changes: list[Change]) -> dict[str, str]:
    """Returns the target of each moved file."""
    def words(blob: str, name: str) -> list[str]:
        text = git(root, "cat-file", "blob", blob) if blob else (root / name).read_text(errors="replace")
        return text.replace("/", " ").split()

    targets = {change.source: change.target for change in changes if change.status == "R"}
    added = collections.defaultdict(list)
    for change in changes:
        if change.status == "A":
            added[os.path.basename(change.target)].append(change)
    for deleted in changes:
        candidates = added[os.path.basename(deleted.source)]
        if deleted.status != "D" or not candidates:
            continue
        before = words(deleted.source_blob, deleted.source)
        share, best = max((difflib.SequenceMatcher(None, before, words(change.target_blob, change.target)).ratio(), change)
                          for change in candidates)
        if share >= 0.5:
            targets[deleted.source] = best.target
            candidates.remove(best)
    return targets


def follow(root: pathlib.Path, steps: Iterable[tuple[Origins, list[Change]]]) -> Origins:
    """Returns the old files of a commit, from the old files of each parent and the changes since that parent."""
    after: Origins = {}
    for before, changes in steps:
        targets = moves(root, changes)
        deleted = {change.source for change in changes if change.status == "D"} - targets.keys()
        after.update((targets.get(name, name), origin) for name, origin in before.items() if name not in deleted)
    return after


def changes_of_working_tree(root: pathlib.Path, commits: list[str]) -> list[list[Change]]:
    """Returns the changes since each commit. Git detects a move only to a file of the index, so a copy of the index gets all."""
    with tempfile.TemporaryDirectory() as folder:
        index = shutil.copy2(root / git(root, "rev-parse", "--git-path", "index").strip(), folder)
        git(root, "add", "--all", "--intent-to-add", GIT_INDEX_FILE=index)
        diffs = [git(root, "diff", *DIFF, commit, "--", GIT_INDEX_FILE=index) for commit in commits]
    return [[change._replace(target_blob="") for change in parse(diff)[0]] for diff in diffs]


def select(root: pathlib.Path, names: Iterable[str], last_old: str = LAST_OLD) -> list[str]:
    """Returns the new files among `names`. Raises CannotCheck if the history does not reach `last_old`."""
    try:
        git(root, "merge-base", "--is-ancestor", last_old, "HEAD")
    except CannotCheck:
        raise CannotCheck(f"the history lacks commit {last_old[:8]}, which separates new files from old ones: "
                          "run `git fetch --unshallow`, or clone without --depth") from None
    merged = root / git(root, "rev-parse", "--git-path", "MERGE_HEAD").strip()
    heads = git(root, "rev-parse", "HEAD").split() + (merged.read_text().split() if merged.exists() else [])
    history = git(root, "rev-list", "--parents", "--topo-order", "--reverse", *heads, f"^{last_old}")
    commits = [line.split() for line in history.splitlines()]
    pairs = "".join(f"{commit} {parent}\n" for commit, *parents in commits for parent in parents)
    diffs = iter(parse(git(root, "diff-tree", "--stdin", "--always", "-r", "--diff-filter=ADR", *DIFF, text=pairs))[1:])

    first = {name: name for name in git(root, "ls-tree", "-r", "-z", "--name-only", last_old).split("\0")[:-1]}
    origins: dict[str, Origins] = collections.defaultdict(lambda: first)
    for commit, *parents in commits:
        steps = [(origins[parent], next(diffs)) for parent in parents]
        # Most commits move and delete no file, and share the table of their parent.
        same = len(steps) == 1 and all(change.status == "A" for change in steps[0][1])
        origins[commit] = steps[0][0] if same else follow(root, steps)

    since_last_old, *since_heads = changes_of_working_tree(root, [last_old, *heads])
    old = follow(root, zip((origins[head] for head in heads), since_heads))
    lost = {name: name for name in first.keys() - old.values()}
    old.update(follow(root, [(lost, [change for change in since_last_old if change.status == "A" or change.source in lost])]))
    return [name for name in names if name not in old]
