"""The selection and the records of `tools/dev release-check`, with its real steps, in a small git repository.

The real commands take days. In their place, one script notes each call, and runs the hook that a test gives it."""
import os
import pathlib
import signal
import subprocess
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(TREE / "tools/release_check"), str(TREE / "tools/image")]
import inputs  # noqa: E402
import roots  # noqa: E402
import runner  # noqa: E402
from steps import STEPS, matches  # noqa: E402

ALL = [step.name for step in STEPS]
SCRIPT = '#!/bin/sh\necho "$*" >>../calls\n. ../hook\n'
BUILDS = ["image build --arch x86-64", "image build --arch arm64"]


class Clone:
    def __init__(self, folder, capsys):
        self.folder, self.tree, self.capsys = folder, folder / "tree", capsys
        for name in ("tools/dev", "tools/debian.sh", "../bin/pytest"):
            self.write(name, SCRIPT).chmod(0o755)
        for name in ("appliance/io/loop.cc", "appliance/io/loop_test.cc", "docs/recipes.md", "tests/machine/conftest.py",
                     *(f"tests/machine/test_{name}.py" for name in ("boot", "a", "b", "c"))):
            self.write(name)
        self.write(".gitignore", "/build/\n")
        self.hook("")
        self.install(gcc="12")
        self.publish("first")
        self.git("init", "-q")
        self.commit()

    def write(self, name, text="text"):
        path = pathlib.Path(os.path.normpath(self.tree / name))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def hook(self, script):
        self.write("../hook", script)

    def install(self, **versions):
        self.write("../dpkg/status", "".join(f"Package: {name}\nStatus: install ok installed\nVersion: {version}\n"
                                             "Architecture: all\nMaintainer: none\nDescription: none\n\n"
                                             for name, version in versions.items()))

    def publish(self, text):
        for suite in ("bookworm", "trixie"):
            self.write(f"../mirror/dists/{suite}/InRelease", text)

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=t@example.com", *arguments], cwd=self.tree, check=True)

    def commit(self):
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", "change")

    def run(self, *arguments, code=0):
        """Returns the commands that have run."""
        calls = self.write("../calls", "")
        self.capsys.readouterr()
        assert runner.main(self.tree, list(arguments)) == code
        self.printed = self.capsys.readouterr().out
        return calls.read_text().splitlines()

    def due(self, *arguments):
        """Returns the steps and test files that would run."""
        assert self.run("--list", *arguments) == []
        return [line.split()[0] for line in self.printed.splitlines() if " runs (" in line]


@pytest.fixture
def clone(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setenv("DPKG_ADMINDIR", str(tmp_path / "dpkg"))
    monkeypatch.setenv("PH_RELEASES", str(tmp_path / "releases"))
    monkeypatch.delenv("POSTHOUSE", raising=False)
    monkeypatch.setattr(roots, "CACHE", tmp_path / "cache")
    monkeypatch.setattr(roots, "sources", lambda: [f"deb [] copy:{tmp_path}/mirror trixie main"])
    return Clone(tmp_path, capsys)


def test_a_second_run_repeats_nothing_unless_it_is_forced(clone):
    first = clone.run()
    assert {"test --preset asan --label unit|sim|fuzz", "13 readme", "image test test_a.py"} <= set(first)
    assert clone.run() == [] and clone.printed.count("unchanged since it passed") == len(ALL)
    assert clone.run("--force") == first


def test_a_failure_ends_its_step_but_not_the_run_and_removes_the_record(clone):
    clone.run("container")
    clone.hook('[ "$*" != "container build" ]')
    assert clone.run("container", "fuzz", "--force", code=1) == ["container build", "fuzz 10"]
    assert "container      FAILED" in clone.printed and clone.due("container", "fuzz") == ["container"]


@pytest.mark.parametrize("change", [
    "echo more >>appliance/io/loop.cc", "rm appliance/io/loop.cc", "git mv appliance/io/loop.cc appliance/io/other.cc",
    "chmod +x appliance/io/loop.cc", "mkdir new; touch 'new/unknown file'"])
def test_each_change_of_a_source_repeats_each_step(clone, change):
    clone.run("fuzz")
    subprocess.run(change, shell=True, cwd=clone.tree, check=True)
    assert clone.run("fuzz") == ["fuzz 10"]
    assert set(ALL) <= set(clone.due("--force", "--changed-since", "HEAD"))


@pytest.mark.parametrize("path, steps", [
    ("docs/recipes.md", "analyzer releases release package debian-12 debian-13 races long soak servers s3"),
    ("appliance/io/loop_test.cc", "analyzer gcc sanitizers debian-12 debian-13"),
    ("tests/integration/test_portable.py", "analyzer releases debian-12 debian-13 long soak portable"),
    ("tests/machine/test_boot.py", "analyzer debian-12 debian-13 image-x86-64 image-arm64")])
def test_a_change_selects_the_steps_that_read_its_file(clone, path, steps):
    assert clone.run("--changed-since", "HEAD") == [] and "affects no step" in clone.printed
    clone.write(path, "other")
    clone.commit()
    assert clone.due("--changed-since", "HEAD~1") == steps.split()


def test_a_commit_or_an_ignored_file_repeats_only_the_steps_that_read_it(clone):
    clone.run("fuzz", "analyzer")
    clone.write("build/dev/posthouse")
    assert clone.due("fuzz", "analyzer") == []
    clone.commit()
    assert clone.due("fuzz", "analyzer") == ["analyzer"]


def test_variables_and_the_files_that_they_name_are_inputs(clone, monkeypatch):
    clone.run("seeds")
    monkeypatch.setenv("PH_JOBS", "77")
    assert clone.run("seeds") == []
    monkeypatch.setenv("PH_SIM_FIRST", "5")
    assert clone.run("seeds") == ["sim 300"]
    for program in ("one", "another"):
        clone.write("../releases/posthouse-0.2.0", program)
        assert clone.run("releases")


def test_updated_packages_repeat_a_step_and_additional_ones_do_not(clone):
    clone.run("fuzz", "portable")
    clone.install(gcc="12", qemu="7")
    assert clone.due("fuzz", "portable") == []
    clone.publish("second")
    assert clone.due("fuzz", "portable") == ["portable"]
    clone.install(gcc="13", qemu="7")
    assert clone.due("fuzz") == ["fuzz"] and "gcc=12" in clone.printed


def test_a_step_is_not_skipped_while_its_mirror_does_not_answer(clone):
    (clone.folder / "mirror/dists/bookworm/InRelease").unlink()
    clone.run("debian-12", "debian-13")
    assert clone.run("debian-12", "debian-13") == ["12 readme"]


def test_an_edit_during_a_step_and_a_damaged_record_prove_nothing(clone):
    clone.hook("echo edited >appliance/io/loop.cc")
    clone.run("fuzz", code=1)
    assert "OUTDATED" in clone.printed and clone.run("fuzz") == ["fuzz 10"]
    record = clone.tree / "build/release-check/fuzz.json"
    record.write_text(record.read_text()[:-5])
    assert clone.due("fuzz") == ["fuzz"]


def builds_and(*names):
    return BUILDS + [f"image test test_{name}.py" for name in names]


def test_the_appliance_resumes_with_the_files_that_have_not_passed(clone):
    clone.hook('[ "$3" != test_b.py ]')
    assert clone.run("appliance", code=1) == builds_and("a", "b", "c")
    assert clone.due("appliance") == ["appliance", "appliance/test_b.py"]
    clone.hook("")
    clone.write("tests/machine/test_b.py", "repaired")
    assert clone.run("appliance") == builds_and("b")
    clone.write("tests/machine/conftest.py", "shared")
    assert clone.run("appliance") == builds_and("a", "b", "c")


def test_the_appliance_resumes_after_an_interrupted_forced_run(clone):
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background jobs ignore this signal
    clone.run("appliance")
    clone.hook(f'[ "$3" != test_b.py ] || {{ kill -INT {os.getpid()}; exit 1; }}')
    assert clone.run("appliance", "--force", code=130) == builds_and("a", "b")
    clone.hook("")
    assert clone.run("appliance") == builds_and("b", "c")


def test_an_update_on_the_mirror_repeats_the_test_files_only_if_it_changes_an_image(clone):
    manifest = "build/image/posthouse_1_arm64.manifest.json"
    clone.write(manifest, '{"packages": ["libc6 1"]}')
    clone.run("appliance")
    clone.publish("second")
    assert clone.run("appliance") == builds_and()
    clone.publish("third")
    clone.hook(f"""echo '{{"packages": ["libc6 2"]}}' >{manifest}""")
    assert clone.run("appliance") == builds_and("a", "b", "c")


def test_a_source_that_is_edited_after_the_build_does_not_count_as_builds_and(clone):
    clone.hook('[ "$3" != test_a.py ] || echo edited >appliance/io/loop.cc')
    clone.run("appliance", code=1)
    assert clone.run("appliance") == builds_and("a", "b", "c")


def test_wrong_arguments_are_named(clone):
    with pytest.raises(SystemExit, match="2"):
        clone.run("fuzz", "none")
    assert "no such step: none" in clone.capsys.readouterr().err
    with pytest.raises(SystemExit, match="git diff .*nowhere"):
        clone.run("--changed-since", "nowhere")


def test_the_patterns_of_the_steps_match_files_of_this_tree():
    files = inputs.files(TREE)
    patterns = {pattern for step in STEPS for pattern in step.ignores + step.reads}
    assert not [pattern for pattern in patterns if not any(matches(path, (pattern,)) for path in files)]
