"""The lint separates new files from old and moved ones, in a real git repository."""
import pathlib
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools/lint"))

import linter  # noqa: E402
import new_files  # noqa: E402


def lines(word, count=20):
    return "".join(f"int {word}_{number} = {word}({number});\n" for number in range(count))


def header(room):
    return "#pragma once\n" + "".join(f'#include "core/{room}/{name}.h"\n' for name in ("plan", "table", "cursor", "window"))


class Repository:
    def __init__(self, root):
        self.root = root
        self.git("init", "-q", "-b", "main")
        self.write("a.cc", lines("first"))
        self.write("link/all.h", header("link"))
        self.last_old = self.commit()

    def git(self, *arguments):
        return subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments], cwd=self.root,
                              check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def write(self, name, text):
        (self.root / name).parent.mkdir(exist_ok=True)
        (self.root / name).write_text(text)

    def move(self, source, target, text):
        (self.root / source).unlink()
        self.write(target, text)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "-q", "--allow-empty", "-m", "change")
        return self.git("rev-parse", "HEAD")

    def new(self):
        names = self.git("ls-files", "--cached", "--others").splitlines()
        return new_files.select(self.root, sorted(name for name in names if (self.root / name).exists()), self.last_old)

    def new_before_and_after_commit(self):
        status, before = self.git("status", "--porcelain"), self.new()
        assert self.git("status", "--porcelain") == status, "the index is unchanged"
        self.commit()
        assert self.new() == before
        return before


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_added_files_and_copies_are_new(repository):
    assert repository.new_before_and_after_commit() == []
    repository.write("b c.cc", lines("second"))
    repository.write("copy.cc", lines("first"))
    assert repository.new_before_and_after_commit() == ["b c.cc", "copy.cc"]


def test_a_file_stays_old_through_moves_and_edits(repository):
    repository.move("a.cc", "b.cc", lines("first", 22))
    assert repository.new_before_and_after_commit() == []
    repository.write("b.cc", lines("second"))
    assert repository.new_before_and_after_commit() == []
    repository.move("b.cc", "c.cc", lines("second"))
    assert repository.new_before_and_after_commit() == []


def test_a_short_header_stays_old_if_all_includes_change(repository):
    repository.move("link/all.h", "events/all.h", header("events"))
    repository.write("other/all.h", lines("second"))
    assert repository.new_before_and_after_commit() == ["other/all.h"]


def test_another_file_with_the_name_of_a_deleted_one_is_new(repository):
    repository.move("link/all.h", "events/all.h", lines("second"))
    assert repository.new_before_and_after_commit() == ["events/all.h"]


def test_a_moved_new_file_stays_new(repository):
    repository.write("b.cc", lines("second"))
    repository.commit()
    repository.move("b.cc", "c.cc", lines("second"))
    assert repository.new_before_and_after_commit() == ["c.cc"]


def test_a_file_at_the_former_path_of_a_moved_one_is_new(repository):
    repository.move("a.cc", "b.cc", lines("first"))
    repository.commit()
    repository.write("a.cc", lines("second"))
    assert repository.new_before_and_after_commit() == ["a.cc"]


def test_a_deleted_file_that_returns_is_old(repository):
    repository.git("rm", "-q", "a.cc")
    repository.commit()
    repository.write("a.cc", lines("first"))
    assert repository.new_before_and_after_commit() == []


def test_a_merge_keeps_the_moves_of_both_branches(repository):
    repository.git("checkout", "-q", "-b", "side")
    repository.move("a.cc", "b.cc", lines("first"))
    repository.commit()
    repository.write("b.cc", lines("second"))
    repository.write("side.cc", lines("third"))
    repository.commit()
    repository.git("checkout", "-q", "main")
    repository.move("link/all.h", "events/every.h", header("link"))
    repository.commit()
    repository.write("events/every.h", lines("fourth"))
    repository.commit()
    repository.git("merge", "-q", "--no-commit", "side")
    assert repository.new_before_and_after_commit() == ["side.cc"]


def test_a_shallow_clone_fails_with_the_remedy(repository):
    repository.commit()
    repository.git("clone", "-q", "--depth=1", repository.root.as_uri(), "shallow")
    with pytest.raises(linter.CannotCheck, match="git fetch --unshallow"):
        new_files.select(repository.root / "shallow", ["a.cc"], repository.last_old)
