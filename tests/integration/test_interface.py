"""The program has every entry of the listing of the previous release (tests/interface/README.md)."""
import pathlib
import shutil
import subprocess
import sys
import tomllib

import pytest
from harness import previous

TREE = pathlib.Path(__file__).resolve().parents[2]
INTERFACE = TREE / "tests/interface"
RELEASE = previous.LAST.version
LISTINGS = {}  # by program: the scenario runs once for all tests


def tool(*arguments, folder=INTERFACE):
    return subprocess.run([sys.executable, folder, *arguments], capture_output=True, text=True)


@pytest.fixture
def current(program):
    if program not in LISTINGS:
        LISTINGS[program] = tool("list", program, TREE)
    assert LISTINGS[program].returncode == 0, LISTINGS[program].stderr
    return LISTINGS[program].stdout


def compare(tmp_path, listing, folder=INTERFACE):
    """Returns the exit code and the faults."""
    (tmp_path / "listing.txt").write_text(listing)
    done = tool("compare", tmp_path / "listing.txt", folder=folder)
    assert not done.stderr, done.stderr
    return done.returncode, done.stdout.splitlines()


def replaced(listing, line, by):
    assert f"\n{line}\n" in listing
    return listing.replace(f"\n{line}\n", f"\n{by}")


def test_no_entry_of_the_previous_release_is_missing_or_changed(current, tmp_path):
    assert [path.stem for path in INTERFACE.glob("releases/*")] == [RELEASE]
    code, faults = compare(tmp_path, current)
    assert code == 0 and not faults, "\n".join(faults)


@pytest.mark.parametrize("line", ["verb users del => yes", "alarm spool_full => yes", "run audit: json .sound => boolean"])
def test_a_removed_entry_is_a_fault(current, tmp_path, line):
    assert compare(tmp_path, replaced(current, line, "")) == (1, [f"{RELEASE}: {line}, now missing"])


@pytest.mark.parametrize("entry, before, now", [("run status: json .pid", "integer", "string"),
                                                ("run status (node stopped): exit", "1", "2"),
                                                ("key agent.line_max: default", '"1MiB"', '"2MiB"')])
def test_a_changed_entry_is_a_fault(current, tmp_path, entry, before, now):
    changed = replaced(current, f"{entry} => {before}", f"{entry} => {now}\n")
    assert compare(tmp_path, changed) == (1, [f"{RELEASE}: {entry} => {before}, now {now}"])


def test_a_new_entry_is_no_fault(current, tmp_path):
    assert compare(tmp_path, current + "verb new => yes\n") == (0, [])


def test_an_exception_without_a_break_is_a_fault(current, tmp_path):
    copy = shutil.copytree(INTERFACE, tmp_path / "interface")
    (tmp_path / "harness").symlink_to(TREE / "tests/harness")
    with open(copy / "exceptions.toml", "a") as exceptions:
        exceptions.write(f'[[exception]]\nbreaks = ["{RELEASE}: verb status => *"]\n')
    assert compare(tmp_path, current, copy) == (1, [f"exceptions.toml: no break matches {RELEASE}: verb status => *"])


def test_each_exception_has_a_reason_and_its_step_in_the_changelog():
    page = (TREE / "CHANGELOG.md").read_text()
    for exception in tomllib.loads((INTERFACE / "exceptions.toml").read_text()).get("exception", []):
        assert exception["breaks"] and exception["reason"] and exception["step"], exception
        assert exception["step"] in page
