"""The judgement of `tools/dev test` and the selection of `tools/dev check`, in a small tree with real ctest, pytest and
GoogleTest."""
import json
import pathlib
import shutil
import subprocess

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
RULES = """
release_only = ["tests/integration/test_release*"]
smoke = ["smoke"]
skip = [{ reason = "listed", when = "always" }, { reason = "other system", when = "debian 1" }]
affects = { "*.md" = [], "appliance/low/*" = ["chosen"] }
"""
HEAD = """
import os, pathlib, pytest, random, unittest

def first_run():
    with pathlib.Path(__file__).with_suffix(".runs").open("a") as runs:
        return runs.write("x") and runs.tell() == 1
"""
PASSES = "def test_ok(): assert True\n"
RUNS = "pathlib.Path(__file__).with_suffix('.runs')"


class Tree:
    def __init__(self, root):
        self.root = root
        self.lines = ["cmake_minimum_required(VERSION 4.4)", "project(tree LANGUAGES NONE)", "enable_testing()",
                      "include(tools/suite/schedule.cmake)"]
        shutil.copytree(TREE / "tools/suite", root / "tools/suite")
        for name in ("tools/dev", "tools/environment.sh", "tools/requirements.txt", ".python-version", "CMakePresets.json",
                     ".gitignore", "tests/conftest.py", "tests/pytest.ini", "tests/harness/seeds.py"):
            shutil.copymode(TREE / name, self.write(name, (TREE / name).read_text()))
        shutil.copy("/bin/true", root / "tools/install.sh")
        self.write("tests/suite.toml", RULES)
        self.write("tests/times.txt", "")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def add(self, name, command, source):
        report = f"${{CMAKE_BINARY_DIR}}/reports/{name}.xml"
        self.lines += [f"ph_add_entry({name} {command.format(report=report)})",
                       f"set_tests_properties({name} PROPERTIES REQUIRED_FILES {source} ENVIRONMENT GTEST_OUTPUT=xml:{report})"]
        return self

    def add_python(self, name, text, runner="pytest"):
        source = self.write(f"tests/integration/test_{name}.py", HEAD + text)
        return self.add(name, f"{runner} --junitxml={{report}} {source}", source)

    def test(self, *arguments):
        """Returns the exit code, and the closing lines."""
        self.write("CMakeLists.txt", "\n".join(self.lines))
        done = subprocess.run([self.root / "tools/dev", "test", *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True)
        print(done.stdout)
        return done.returncode, done.stdout.rpartition(" test files\n")[2].splitlines()

    def commit_all(self):
        git = ["git", "-C", self.root, "-c", "user.name=test", "-c", "user.email=test@example.org"]
        for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "change"]):
            subprocess.run(git + command, check=True)

    def run_after_change(self, changed, *arguments):
        """Commits a change of this file, and returns the entries that `check` runs for it."""
        for marker in self.root.glob("build/dev/*.ran"):
            marker.unlink()
        self.write(changed, (self.root / changed).read_text() + "\n\n")
        self.commit_all()
        assert self.test("--changed-since", "", *arguments)[0] == 0
        return {marker.stem for marker in self.root.glob("build/dev/*.ran")}

    def runs(self, name):
        return len((self.root / f"tests/integration/test_{name}.runs").read_text())


@pytest.fixture
def tree(tmp_path):
    return Tree(tmp_path)


def test_no_test_is_retried(tree):
    code, closing = tree.add_python("a", "def test_x(): assert not first_run()").test()
    assert (code, closing[0], tree.runs("a")) == (1, "failed: a integration/test_a.py::test_x", 1)


def test_each_run_has_the_same_random_choices_and_each_round_of_a_soak_has_new_ones(tree, monkeypatch):
    monkeypatch.delenv("PH_SEED", raising=False)
    tree.add_python("a", f"def test_x(): print(random.random(), file={RUNS}.open('a'))")
    assert [tree.test()[0], tree.test()[0], tree.test("--soak", "2")[0]] == [0, 0, 0]
    draws = (tree.root / "tests/integration/test_a.runs").read_text().split()
    assert len(draws) == 4 and draws[0] == draws[1] and len(set(draws)) == 3


def test_a_soak_counts_the_failures_of_each_test(tree, monkeypatch, capsys):
    monkeypatch.setenv("PH_SEED", "7")
    tree.add_python("a", PASSES + "def test_once(): assert not first_run()\ndef test_always(): assert os.environ['PH_SEED'] != '7'")
    tree.add("crash", "false", tree.write("tests/crash.cc", "")).add("unit", "false", tree.write("tests/unit.cc", ""))
    tree.lines.append("set_tests_properties(unit PROPERTIES LABELS unit)")
    assert tree.test("--soak", "2")[0] == 1
    assert capsys.readouterr().out.strip().splitlines()[-5:] == [
        "2 entries, 2 rounds", "failed in 2 of 2 rounds, with PH_SEED=7 or 7: crash",
        "failed in 2 of 2 rounds, with PH_SEED=7 or 7: integration/test_a.py::test_always",
        "failed in 1 of 2 rounds, with PH_SEED=7: integration/test_a.py::test_once", "3 failed"]


def test_the_end_of_the_output_has_the_cause_of_a_failure(tree, capsys):
    tree.add_python("a", "def test_x(): raise OSError('no\\nroom')").test()
    assert "integration/test_a.py::test_x: OSError: no room" in capsys.readouterr().out.splitlines()[-7:]


def test_a_check_repeats_only_the_new_and_changed_tests(tree):
    def text(changed, comment=""):
        return (f"def note(name): pathlib.Path(__file__).with_suffix('.runs').open('a').write(name)\n"
                f"def test_same(): note('s'){comment}\n"
                f"@pytest.mark.parametrize('name', {changed!r})\ndef test_changed(name): note(name)\n")
    tree.add_python("a", text("a")).add_python("b", "def test_x(): first_run()")
    tree.commit_all()
    tree.write("tests/integration/test_a.py", HEAD + text("ab", "  # a comment is no change")
               + "class Test(unittest.TestCase):\n    def test_new(self): note('n')\n")
    assert tree.test("--changed-since", "HEAD", "--repeat-changed")[0] == 0
    runs = (tree.root / "tests/integration/test_a.runs").read_text()
    assert [runs.count(name) for name in "sabn"] == [1, 11, 11, 11] and tree.runs("b") == 1


def test_one_failed_round_fails_the_check(tree, monkeypatch):
    monkeypatch.setenv("PH_SEED", "7")
    tree.commit_all()
    tree.add_python("a", f"def test_x():\n    first_run()\n    assert {RUNS}.stat().st_size != 3")
    code, closing = tree.test("--changed-since", "HEAD", "--repeat-changed")
    assert (code, closing[0], tree.runs("a")) == (1, "failed in round 2 of 10, with PH_SEED=7: integration/test_a.py::test_x", 3)


def test_only_selected_programs_are_built_and_all_in_one_build(tree):
    for label in ("unit", "sim", "integration"):
        tree.add(label, f"test -e {label}.built", tree.write(f"tests/{label}.cc", ""))
        tree.lines += [f"add_custom_target({label}_program ALL touch {label}.built)",
                       f"set_tests_properties({label} PROPERTIES LABELS {label} ENVIRONMENT PH_TARGET={label}_program)"]
    assert tree.test("unit|integration")[0] == 0
    assert {f"{path.parent.name}/{path.stem}" for path in tree.root.glob("build/*/*.built")} == {"dev/unit", "dev/integration"}
    tree.lines.append("add_custom_command(TARGET unit_program POST_BUILD COMMAND false)")
    assert tree.test()[0] == 1, "the program of the last build must not hide an error of this one"


def test_no_test_starts_before_all_programs_are_built(tree):
    tree.add("unit", "true", tree.write("tests/unit.cc", ""))
    tree.add("integration", "test -e built", tree.write("tests/integration.cc", ""))
    tree.lines += ["add_custom_target(unit_program sleep 1 COMMAND touch built)",
                   "set_tests_properties(unit PROPERTIES LABELS unit ENVIRONMENT PH_TARGET=unit_program)"]
    assert tree.test()[0] == 0


def test_recorded_times_replace_only_those_of_the_entries_that_passed(tree):
    before = "# head\nfails 7000.0 1.0\ngone 8000.0 1.0\nleft_out 9000.0 1.0\npasses 6000.0 1.0\n"
    times = tree.write("tests/times.txt", before)
    for name, command in {"passes": "true", "new": "true", "fails": "false", "left_out": "true"}.items():
        tree.add(name, command, tree.write(f"tests/{name}.cc", ""))
    assert tree.test("passes|new|fails")[0] == 1 and times.read_text() == before
    assert tree.test("--record-times", "passes|new|fails")[0] == 1
    seconds = dict(line.split()[:2] for line in times.read_text().splitlines())
    assert list(seconds) == ["#", "fails", "left_out", "new", "passes"]
    assert (seconds["fails"], seconds["left_out"]) == ("7000.0", "9000.0") and seconds["passes"] != "6000.0"


def test_the_cpu_time_of_an_entry_includes_its_orphans(tree):
    compute = "import time\nwhile time.process_time() < 0.5: pass"
    script = tree.write("orphan.sh", f"orphan=$(python3 -c '{compute}' >/dev/null & echo $!)\n"
                                     "for _ in $(seq 1200); do kill -0 $orphan || exit 0; sleep 0.1; done; exit 1")
    assert tree.add("a", f"sh {script}", script).test()[0] == 0
    name, _, cpu = (tree.root / "build/dev/reports/times.txt").read_text().splitlines()[-1].split()
    assert name == "a" and float(cpu) >= 0.5


@pytest.mark.parametrize("sanitizer, expected", [("", [8, 80, 100, 40]), ("address", [100] * 4)])
def test_the_slots_of_an_entry_follow_from_its_share_of_a_core(tree, sanitizer, expected):
    tree.write("tests/times.txt", "waits 200.0 0.9\nhalf 10.0 5.0\ntwo_cores 0.5 1.0\n")
    tree.lines.append(f'set(PH_SANITIZE "{sanitizer}")')
    for name in ("waits", "half", "two_cores", "new"):
        tree.add(name, "true", tree.write(f"tests/{name}.cc", ""))
    assert tree.test()[0] == 0
    shown = json.loads(subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=tree.root / "build/dev"))
    assert [one["value"] for test in shown["tests"] for one in test["properties"] if one["name"] == "PROCESSORS"] == expected


def test_the_sanitizers_of_a_check_run_the_tests_of_the_changed_rooms_only(tree):
    for name in ("appliance/low/a.h", "appliance/low/a.cc", "appliance/high/b.h", "README.md"):
        tree.write(name, "")
    tree.write("appliance/high/b.cc", '#include "low/a.h"')
    sources = {"low": ("appliance/low/a_cases.cc", ""), "high": ("appliance/high/b_cases.cc", '#include "low/a.h"'),
               "fuzz": ("tests/a.cc", '#include "low/a.h"'), "sim": ("tests/b.cc", '#include "high/b.h"'),
               "process": ("tests/c.cc", '#include "low/a.h"')}
    for name, source in sources.items():
        tree.add(name, f"touch ${{{{CMAKE_BINARY_DIR}}}}/{name}.ran", tree.write(*source))
    tree.lines.append("set_tests_properties(low high fuzz sim PROPERTIES LABELS unit)")
    assert tree.test()[0] == 0
    tree.commit_all()
    for changed, expected in {"appliance/low/a.cc": {"low", "fuzz"}, "appliance/high/b.h": {"high", "sim"}, "tests/b.cc": {"sim"},
                              "README.md": set()}.items():
        assert tree.run_after_change(changed, "--touched-rooms") == expected, changed


def test_the_report_of_a_race_fails_the_run_although_its_process_was_killed(tree):
    tree.add_python("a", "import os\ndef test_x(): open(os.environ['TSAN_OPTIONS'].split('log_path=')[1] + '.7', 'w')")
    code, closing = tree.test()
    assert code == 1 and closing[0].startswith("data race: ")


def test_a_skip_needs_a_listed_reason_whose_condition_applies(tree):
    tree.add_python("a", "@pytest.mark.parametrize('why', ['listed: more', 'other system', 'busy'])\n"
                         "def test_x(why): pytest.skip(why)\n@pytest.mark.xfail(reason='listed')\ndef test_y(): assert 0\n")
    source = tree.write("appliance/room/b_test.cc", '#include <gtest/gtest.h>\nTEST(B, x) { GTEST_SKIP() << "listed"; }\n'
                        'TEST(B, y) { GTEST_SKIP() << "no tool"; }\nTEST(B, DISABLED_z) {}\n')
    subprocess.run(["g++", source, "-lgtest", "-lgtest_main", "-o", tree.root / "b"], check=True)
    code, closing = tree.add("b", str(tree.root / "b"), source).test()
    assert code == 1 and closing[-1] == "0 passed, 5 failed, 7 skipped"
    assert [line.split(": ")[-1] for line in closing if "does not permit" in line] == [
        "other system", "busy", "expected failure", "no tool", "disabled"]


def test_each_test_file_must_run_unless_it_is_listed_for_the_release_check(tree):
    tree.add_python("a", PASSES).add_python("release", "def test_x(): assert 0")
    assert tree.test() == (0, ["1 passed, 0 failed, 0 skipped"])
    assert tree.test("--release-only")[0] == 1
    tree.add_python("empty", "").add_python("no_tool", PASSES, runner="no-such-pytest").add_python("silent", PASSES, runner="true")
    tree.add_python("no_module", "pytest.importorskip('no_such_module')\n" + PASSES)
    for name in ("tests/other/test_b.py", "appliance/room/c_test.cc", "tests/fuzz/d_fuzz.cc"):
        tree.write(name, "")
    code, closing = tree.test()
    assert code == 1 and [line for line in closing if line.startswith(("failed", "has not"))] == [
        "failed: empty", "failed: no_tool", "failed: no_module", "has not run: appliance/room/c_test.cc",
        "has not run: tests/fuzz/d_fuzz.cc", "has not run: tests/integration/test_silent.py", "has not run: tests/other/test_b.py"]
    assert tree.test("^a$") == (0, ["1 passed, 0 failed, 0 skipped"])
    assert tree.test("nothing")[0] == 1


def test_a_change_selects_its_dependents_and_its_row_or_else_everything(tree):
    files = {"appliance/low/a.h": "", "appliance/low/a.cc": "", "appliance/high/b.h": "", "appliance/high/b.cc": '#include "low/a.h"',
             "tests/integration/helper.py": "from harness import (\n    a, b)", "tests/harness/b.py": "from harness.c import x",
             "tests/harness/c.py": "", "README.md": "", "tools/other": ""}
    for name, text in files.items():
        tree.write(name, text)
    sources = {"low": ("tests/low.cc", '#include "low/a.h"'), "high": ("tests/high.cc", '#include "high/b.h"'),
               "importer": ("tests/integration/importer.py", "import helper"), "chosen": ("tests/c.py", ""), "smoke": ("tests/s.py", "")}
    for name, source in sources.items():
        tree.add(name, f"touch ${{{{CMAKE_BINARY_DIR}}}}/{name}.ran", tree.write(*source))
    assert tree.test()[0] == 0
    tree.commit_all()
    for changed, expected in {"appliance/low/a.cc": {"low", "high", "chosen", "smoke"}, "tests/high.cc": {"high"},
                              "tests/integration/helper.py": {"importer"}, "tests/harness/c.py": {"importer"}, "README.md": set(),
                              "appliance/high/b.cc": set(sources), "tools/other": set(sources)}.items():
        assert tree.run_after_change(changed) == expected, changed
