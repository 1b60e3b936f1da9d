"""tools/install.sh on a system without Debian's package tools."""
import os
import pathlib
import re
import shutil
import subprocess

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]


def install(folder, *without):
    for name in set("bash c++ cat cmake dirname ninja pkg-config readlink sed sha256sum sort".split()) - set(without):
        (folder / name).symlink_to(shutil.which(name, path=os.defpath))
    return subprocess.run([TREE / "tools/install.sh", "build"], env={"PATH": str(folder), "HOME": str(folder)},
                          capture_output=True, text=True, timeout=120)


def test_it_lists_the_dependencies_and_continues(tmp_path):
    done = install(tmp_path)
    assert done.returncode == 0 and re.search(r"found +libmbedtls-dev +header mbedtls/ssl.h", done.stderr), done.stderr


@pytest.mark.parametrize("program, package", [("ninja", "ninja-build"), ("cmake", "cmake")])
def test_it_names_a_missing_dependency(tmp_path, program, package):
    done = install(tmp_path, program)
    assert done.returncode == 1 and re.findall(r"MISSING +(\S+)", done.stderr) == [package], done.stderr
