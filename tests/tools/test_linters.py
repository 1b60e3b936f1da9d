"""The real linters find faults in new files only. One run of the lint checks a small repository that has all cases."""
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))

import cpp_format  # noqa: E402
import new_files  # noqa: E402
import python_lint  # noqa: E402
import shell_lint  # noqa: E402
import tidy  # noqa: E402

DASHBOARD = "appliance/dashboard"
HEADER = "// A header.\n#pragma once\n"
# File, content, and a part of the finding. The repository has each as an old, a moved and a new file.
BAD = [
    ("appliance/base/{}.cc", "int* none() {\n  return 0;\n}\n", "modernize-use-nullptr"),
    ("appliance/base/{}_alone.h", HEADER + "inline int* none() {\n  return 0;\n}\n", "modernize-use-nullptr"),
    ("tests/{}_style.py", "import os\n", "F401"),
    ("tests/{}_long.py", f"TEXT = '{'x' * 122}'\n", "E501"),
    ("tools/{}_types.py", "def double(value):\n    return 2 * value\n", "no-untyped-def"),
    ("tools/{}.sh", "# shellcheck shell=sh\necho $1\n", "SC2086"),
    ("tools/{}_script", "#!/usr/bin/env bash\necho $2\n", "SC2086"),
    (DASHBOARD + "/src/{}.ts", "export function start() {\n  Promise.resolve();\n}\n", "no-floating-promises"),
    (DASHBOARD + "/tests/{}.js", "console.log(undeclared);\n", "no-undef"),
]
OLD = {
    ".gitignore": "/build/\n__pycache__/\nnode_modules\n",
    "ARCHITECTURE.md": "| subject | folders |\n| --- | --- |\n| all | `base` |\n\n"
                       "| 0 `base/` |  | all |\n\n| step | function | file |\n| --- | --- | --- |\n"
                       "| 1 | `none` | [old.cc](appliance/base/old.cc) |\n",
    "README.md": "[rooms](ARCHITECTURE.md), [verbs](docs/reference/commands.md)\n",
    "docs/reference/commands.md": "",
    "config/posthouse.toml": "",
    "appliance/large_classes.toml": "",
    "appliance/floors.toml": 'floors = ["base"]\nedge = []\nheader = []\nclock = { allow = [] }\n',
    "CMakeLists.txt": """cmake_minimum_required(VERSION 4.4)
project(small LANGUAGES CXX)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
file(GLOB sources RELATIVE ${CMAKE_SOURCE_DIR}/appliance appliance/base/*.cc)
list(TRANSFORM sources REPLACE "(.+)" "#include \\"\\\\1\\"\\n")
file(WRITE ${CMAKE_BINARY_DIR}/units/base_0.cc ${sources})
add_library(base STATIC ${CMAKE_BINARY_DIR}/units/base_0.cc)
target_include_directories(base PRIVATE appliance)
target_compile_options(base PRIVATE -std=c++17 -Wall -Werror -Wno-restrict -DPH_OF_UNIT=1)
""",
    "appliance/base/reader.h": HEADER + "inline int read_value(const int* value) {\n  int unused;\n  return *value;\n}\n",
    "tools/library.py": "def wrap(function):\n    return function\n\n\nclass Base:\n    size: int = 'text'\n",
    "tools/sourced.sh": "greeting=$(echo $1)\n",
    DASHBOARD + "/src/wrong_type.ts": 'export const count: number = "text";\n',
    DASHBOARD + "/src/wrong_format.ts": "export const count   = 1\n",
}
GOOD = {
    "appliance/base/user.cc": '#include "base/old_alone.h"\n#include "base/reader.h"\n\n'
                              "int use() {\n  return read_value(nullptr) + PH_OF_UNIT;\n}\n",
    "appliance/base/single.h": HEADER + "inline int one() {\n  return PH_OF_UNIT;\n}\n",
    "tests/without_types.py": f"def text():\n    return '{'x' * 117}'\n",
    "tools/user.py": "import library\nimport old_types\n\n\nclass Derived(library.Base):\n    @library.wrap\n"
                     "    def four(self) -> int:\n        return old_types.double(2)\n",
    "tools/user.sh": '#!/bin/sh\n. ./sourced.sh\necho "$greeting"\n',
    DASHBOARD + "/src/view.ts": "export const title = (): string => document.title;\n",
    DASHBOARD + "/tests/step.js": "export const title = () => document.title + process.pid;\n",
}
OTHER_NEW = {
    "tools/unbuilt/tool.cc": "int main() {}\n",
    "appliance/base/incomplete.h": HEADER + "inline int two() {\n  return one() + 1;\n}\n",
    "tools/returns_any.py": "import json\n\n\ndef size() -> int:\n    return json.loads('1')\n",
    "appliance/base/door_test.cc": """#include <gtest/gtest.h>

int* find_door();
class Door : public testing::Test {};
inline void PrintTo(const Door& /*door*/, std::ostream* /*out*/) {}

TEST_F(Door, opens) {
  int* door = find_door();
  if (door == nullptr) door = 0;
  ASSERT_TRUE(door);
  EXPECT_EQ(*door, 1);
}
""",
}


def git(root, *arguments):
    return subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments], cwd=root, check=True,
                          stdout=subprocess.PIPE, text=True).stdout.strip()


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def write_old_files(root):
    write(root, OLD | {name.format(age): text for name, text, _ in BAD for age in ("old", "before")})
    for name in (".clang-format", ".clang-tidy", ".flake8", "CMakePresets.json",
                 *(f"{DASHBOARD}/{name}" for name in ("package.json", "tsconfig.json", "eslint.config.js"))):
        shutil.copy(TREE / name, root / name)


def lint(root, *arguments, **variables):
    variables = os.environ | {"XDG_CACHE_HOME": str(root / "build/cache"), "PH_LINT_BASE": ""} | variables
    done = subprocess.run([sys.executable, "tools/lint", *arguments], cwd=root, env=variables, capture_output=True, text=True)
    assert done.returncode == 1 and not done.stderr, done.stdout + done.stderr
    return [line for line in done.stdout.splitlines() if not line.startswith(("note: ", "lint: "))]


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    root = tmp_path_factory.mktemp("repository")
    write_old_files(root)
    (root / DASHBOARD / "node_modules").symlink_to(TREE / DASHBOARD / "node_modules")
    git(root, "init", "-q")
    git(root, "add", "--all")
    git(root, "commit", "-q", "-m", "old files")
    # The copy of the lint counts from this commit, and does not check itself.
    last_old = git(root, "rev-parse", "HEAD")
    write(root, {f"tools/lint/{path.name}": path.read_text().replace(new_files.LAST_OLD, last_old)
                 for path in (TREE / "tools/lint").glob("*.py")} | {"tools/lint/.gitignore": "*\n"})
    for name, _, _ in BAD:
        git(root, "mv", name.format("before"), name.format("moved"))
    git(root, "commit", "-q", "-m", "moves")
    write(root, GOOD | OTHER_NEW | {name.format("new"): text for name, text, _ in BAD})
    return root


@pytest.fixture(scope="module")
def faults(repository):
    return lint(repository)


def of(faults, name):
    return [fault for fault in faults if fault.startswith((name + ":", name + "("))]


@pytest.mark.parametrize("name, finding", [(name, finding) for name, _, finding in BAD])
def test_the_same_fault_counts_only_in_a_new_file(faults, name, finding):
    assert [finding in fault for fault in of(faults, name.format("new"))] == [True], faults
    assert of(faults, name.format("old")) + of(faults, name.format("moved")) == []


OTHER_FAULTS = {
    "tools/unbuilt/tool.cc": "clang-tidy has no command",
    "appliance/base/incomplete.h": "undeclared identifier 'one'",
    "appliance/base/door_test.cc": "modernize-use-nullptr",
    "tools/returns_any.py": "no-any-return",
    DASHBOARD + "/src/wrong_type.ts": "TS2322",
    DASHBOARD + "/src/wrong_format.ts": "not formatted",
}


@pytest.mark.parametrize("name", OTHER_FAULTS)
def test_a_file_has_exactly_its_fault(faults, name):
    assert [OTHER_FAULTS[name] in fault for fault in of(faults, name)] == [True], faults


def test_good_new_files_and_the_old_files_that_they_use_pass(faults):
    assert len(faults) == len(BAD) + len(OTHER_FAULTS), "\n".join(faults)


def test_each_missing_program_is_a_fault(repository, faults, tmp_path):
    """The run before has filled the cache, which must not hide the fault."""
    for program in ("git", "bash"):
        (tmp_path / program).symlink_to(shutil.which(program))
    assert sorted(lint(repository, PATH=str(tmp_path))) == [
        f"{program} is missing: run `tools/dev install lint`"
        for program in ("clang-format-22", "clang-tidy-22", "ctags", "flake8", "mypy", "node", "shellcheck")]


def test_missing_packages_of_npm_are_faults(repository, tmp_path):
    for program in ("git", "bash", "node"):
        (tmp_path / program).symlink_to(shutil.which(program))
    root = tmp_path / "copy"
    shutil.copytree(repository, root, ignore=shutil.ignore_patterns("node_modules", "build"))
    missing = {fault.split(" is missing: ")[0] for fault in lint(root, "--no-tidy", PATH=str(tmp_path))}
    assert missing == {"eslint", "prettier", "tsc", "clang-format-22", "ctags", "flake8", "mypy", "shellcheck"}


@pytest.fixture
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return lambda: sorted((tmp_path / "cache/posthouse/lint").glob("*"))


def test_checkouts_share_successes_until_an_include_changes(tmp_path, cache):
    def check(root):
        return tidy.check(root, [*OLD, *GOOD], ["appliance/base/user.cc"])

    for root in (tmp_path / "first", tmp_path / "second"):
        write_old_files(root)
        write(root, GOOD)
        assert check(root) == []
        assert len(cache()) == 1
    write(root, {"appliance/base/reader.h": HEADER})
    for _ in range(2):
        assert ["undeclared identifier 'read_value'" in fault for fault in check(root)] == [True]


@pytest.mark.parametrize("check, name, good, bad", [
    (cpp_format.check, "a.cc", "int a;\n", "int  a;\n"),
    (python_lint.check_style, "a.py", "a = 1\n", "a=1\n"),
    (lambda root, new: shell_lint.check(root, new, new), "a.sh", '#!/bin/sh\necho "$1"\n', "#!/bin/sh\necho $1\n"),
], ids=["clang-format", "flake8", "shellcheck"])
def test_a_success_ends_with_an_edit(tmp_path, cache, check, name, good, bad):
    write_old_files(tmp_path)
    write(tmp_path, {name: good})
    assert check(tmp_path, [name]) == []
    write(tmp_path, {name: bad})
    assert len(check(tmp_path, [name])) == 1
    assert len(cache()) == 1
