"""Checks or repairs the format of C++ files with clang-format-22."""
import pathlib

from linter import Linter
from successes import Successes


def check(root: pathlib.Path, cpp: list[str]) -> list[str]:
    formatter = Linter(root, "clang-format-22")

    def run(batch: list[str]) -> list[str]:
        done = formatter.run("--dry-run", "-Werror", "--ferror-limit=1", *batch)
        places = [line.split(": error:")[0] for line in done.stderr.splitlines() if ": error:" in line]
        return formatter.faults(done, [f"{place}: not formatted (clang-format-22 -i {place.split(':')[0]})" for place in places])

    return Successes(root, formatter.version()).each(cpp, [".clang-format"], run)


def fix(root: pathlib.Path, cpp: list[str]) -> list[str]:
    formatter = Linter(root, "clang-format-22")
    return formatter.faults(formatter.run("-i", *cpp), [])
