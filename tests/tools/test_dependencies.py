"""tools/install.sh on a system without Debian's package tools, and its choice between the machine's tools and its own."""
import os
import pathlib
import re
import shutil
import subprocess

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]


def install(folder, *without):
    for name in set("bash c++ cat cmake dirname ninja pkg-config readelf readlink sed sha256sum sort".split()) - set(without):
        (folder / name).symlink_to(shutil.which(name))
    return subprocess.run([TREE / "tools/install.sh", "build"], env={"PATH": str(folder), "HOME": str(folder)},
                          capture_output=True, text=True, timeout=120)


def test_it_lists_the_dependencies_and_continues(tmp_path):
    done = install(tmp_path)
    assert done.returncode == 0 and re.search(r"found +libmbedtls-dev +header mbedtls/ssl.h", done.stderr), done.stderr


@pytest.mark.parametrize("program, package", [("ninja", "ninja-build"), ("readelf", "binutils")])
def test_it_names_a_missing_dependency(tmp_path, program, package):
    done = install(tmp_path, program)
    assert done.returncode == 1 and re.findall(r"MISSING +(\S+)", done.stderr) == [package], done.stderr


@pytest.mark.parametrize("tool, program, answer, lacks", [
    ("gcc", "c++", "14", True), ("gcc", "c++", "16", False), ("gcc", "c++", "", True),
    ("cmake", "cmake", "cmake version 3.31.6", True), ("cmake", "cmake", "cmake version 4.4.0", False),
    ("cmake", "cmake", "cmake version 4.10.1", False), ("node", "node", "v20.19.2", True), ("node", "node", "v26.0.0", False)])
def test_only_an_older_tool_is_replaced(tmp_path, tool, program, answer, lacks):
    for name in ("tools/toolchain.sh", ".python-version"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        shutil.copy(TREE / name, tmp_path / name)
    (tmp_path / "tools/environment.sh").touch()  # no tool is installed yet
    (tmp_path / program).write_text(f"#!/bin/sh\necho {answer}\n")
    (tmp_path / program).chmod(0o755)
    named = subprocess.check_output([tmp_path / "tools/toolchain.sh", "lacking", tool], text=True,
                                    env={"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert named.split() == ([tool] if lacks else [])
