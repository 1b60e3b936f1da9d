"""`tools/dev VERB --help` prints the help of the verb, and neither installs nor builds."""
import pathlib
import re
import shutil
import subprocess

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
USAGE = subprocess.run([TREE / "tools/dev", "help"], capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("verb", sorted(set(re.findall(r"^  ([a-z-]+) ", USAGE, re.M))))
def test_the_help_of_a_verb_installs_nothing(tmp_path, verb):
    for folder in ("tools", "tests/harness", "tests/spec"):
        shutil.copytree(TREE / folder, tmp_path / folder, ignore=shutil.ignore_patterns("test_*", "__pycache__"))
    shutil.copy(TREE / ".python-version", tmp_path)
    (tmp_path / "tools/install.sh").write_text("#!/bin/sh\ntouch installed\nexit 1\n")
    done = subprocess.run([tmp_path / "tools/dev", verb, "--help"], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 and "usage: " in done.stdout and verb in done.stdout, done
    assert not (tmp_path / "installed").exists() and not (tmp_path / "build").exists()
