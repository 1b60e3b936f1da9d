"""Files that share a unit of clang-tidy keep their findings and places. No file here includes a large system header."""
import pathlib
import re
import shutil
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))

import edits  # noqa: E402
import new_files  # noqa: E402
import tidy  # noqa: E402
import tidy_unit  # noqa: E402

CMAKE = """cmake_minimum_required(VERSION 4.4)
set(CMAKE_CXX_COMPILER_FORCED ON)
project(small LANGUAGES CXX)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
file(GLOB_RECURSE sources src/*.cc)
add_library(small STATIC ${sources})
target_include_directories(small PRIVATE src)
target_precompile_headers(small PRIVATE <absent.h>)
"""
OLD = "#pragma once\nnamespace old {\ninline int* none() { return 0; }\n}\n"
USE = '#include "old.h"\n'


class Project:
    def __init__(self, root):
        self.root, self.new, self.units = root, {}, []
        (root / "src").mkdir()
        (root / "src/old.h").write_text(OLD)
        (root / "CMakeLists.txt").write_text(CMAKE)
        for name in (".clang-tidy", "CMakePresets.json"):
            shutil.copy(TREE / name, root)

    def check(self, files, edited=()):
        """Adds or edits the files, and returns `file:line:column check` for each fault."""
        self.new |= {f"src/{name}": text for name, text in files.items()}
        self.units.clear()
        for name, text in self.new.items():
            (self.root / name).parent.mkdir(exist_ok=True)
            (self.root / name).write_text(text)
        faults = tidy.check(self.root, ["src/old.h", *self.new], list(self.new), [f"src/{name}" for name in edited])
        return sorted(re.sub(r"src/(\S+): .*\[([^],]+).*", r"\1 \2", fault) for fault in faults)


@pytest.fixture
def project(tmp_path, monkeypatch):
    project, run = Project(tmp_path), tidy.Tidy.run

    def recording(self, names, checks):
        found = run(self, names, checks)
        if checks == "-clang-analyzer-*" and all(finding.check != tidy.COMPILER for finding in found):
            project.units.append([name.removeprefix("src/") for name in names])
        return found

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(tidy.Tidy, "run", recording)
    return project


def test_one_unit_reports_each_finding_at_its_place_and_caches_only_good_files(project):
    files = {
        "a/good.cc": USE + "int* good = 0;  // NOLINT(modernize-use-nullptr): a test\nint main() {}",
        "a/source.cc": USE + "int* source = 0;\nint main() {}\n",
        "a/source_test.cc": USE + "\nint* test = 0;\n",
        "b/header.h": "#pragma once\n" + USE + USE + "#include <stddef.h>\nint* header = 0;\n",
        "b/main_only.cc": USE + USE + "#include <stddef.h>\nusing old::none;\nnamespace alias = old;\n",
    }
    for checked in (5, 4):
        assert project.check(files) == [
            "a/source.cc:2:15 modernize-use-nullptr", "a/source_test.cc:3:13 modernize-use-nullptr",
            "b/header.h:3:1 readability-duplicate-include", "b/header.h:4:10 modernize-deprecated-headers",
            "b/header.h:5:15 modernize-use-nullptr", "b/header.h:5:6 misc-definitions-in-headers",
            "b/main_only.cc:2:1 readability-duplicate-include", "b/main_only.cc:3:10 modernize-deprecated-headers",
            "b/main_only.cc:4:12 misc-unused-using-decls", "b/main_only.cc:5:11 misc-unused-alias-decls"]
        assert list(map(len, project.units)) == [checked]


@pytest.mark.parametrize("start", ["static ", "/* */  "], ids=["guessed", "found by the compiler"])
def test_files_with_clashing_names_move_to_further_units(project, start):
    files = {f"{name}.cc": start + "int* same = 0;\n" for name in "abc"}
    assert project.check(files | {"d.cc": ""}) == [f"{name}:1:20 modernize-use-nullptr" for name in files]
    assert project.units == [["a.cc", "d.cc"], ["b.cc"], ["c.cc"]]


def test_files_that_compile_only_alone_are_checked(project):
    files = {f"a/{name}.cc": f'#include "near.h"\nint* of_{name}  = 0;\n' for name in "ab"}
    assert project.check(files | {"a/near.h": ""}) == [f"{name}:2:14 modernize-use-nullptr" for name in files]


def test_a_broken_header_is_reported_once_and_hides_no_other_file(project):
    files = {f"{name}.cc": '#include "broken.h"\n' for name in "abc"}
    files |= {"broken.h": "#pragma once\nwrong a;\n", "d.cc": "int* d = 0;\n"}
    for _ in range(2):
        assert project.check(files) == ["broken.h:2:1 clang-diagnostic-error", "d.cc:1:10 modernize-use-nullptr"]


def test_a_neighbour_causes_no_finding(project):
    assert project.check({"a.cc": "#define PH_A\nnamespace a { class Door; }\n",
                          "b.cc": "namespace b { class Door {}; }\n#ifdef PH_A\nint* pointer = 0;\n#endif\n"}) == []


def test_edited_files_get_the_analyzer_and_no_help_from_neighbours(project):
    files = {"a.cc": USE + "using old::none;\nint get() {\n  int* value = nullptr;\n  return *value;\n}\n",
             "b.cc": USE + "using old::none;\nint* b = none();\n",
             "a.h": USE, "b.h": "inline int* two() { return old::none(); }\n"}
    assert project.check(files) == []
    assert project.check({}, edited=files) == [
        "a.cc:2:12 misc-unused-using-decls", "a.cc:5:10 clang-analyzer-core.NullDereference", "b.h:1:28 clang-diagnostic-error"]


def test_units_are_bounded_and_differ_only_in_flags_of_libraries(tmp_path, monkeypatch):
    monkeypatch.setattr(tidy_unit, "UNIT_BYTES", 25)
    flags = {"a.cc": [], "a_test.cc": [], "b.cc": ["-DB"], "b_test.cc": [], "c.cc": ["-std=c++17"]}
    for name in flags:
        (tmp_path / name).write_text(10 * " ")
    assert tidy_unit.pack(tmp_path, flags) == [["a.cc", "b.cc"], ["a_test.cc", "b_test.cc"], ["c.cc"]]


def test_edits_count_from_the_base_or_the_fork_or_the_latest_commit(tmp_path, monkeypatch):
    def git(*arguments):
        new_files.git(tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments)

    def commit(*names):
        for lines, name in enumerate(names, 1):
            (tmp_path / name).write_text(lines * "line\n")
        git("add", *names)
        git("commit", "-m", "edit")

    def edited(base=""):
        return "".join(name[0] for name in edits.select(tmp_path, [f"{name}.cc" for name in "abcdefg"], base))

    monkeypatch.setattr(edits, "LATEST_FILES_MAX", 2)
    git("init", "-b", "main")
    commit("a.cc")
    commit("b.cc", "c.cc", "d.cc")
    commit("README")
    assert (edited(), edited("HEAD~2")) == ("cd", "bcd")
    git("update-ref", "refs/remotes/origin/main", "HEAD~2")
    assert edited() == "bcd"
    git("switch", "-c", "topic")
    commit("e.cc")
    commit("f.cc")
    for name in ("a.cc", "g.cc"):
        (tmp_path / name).write_text("")
    assert edited() == "aefg"
