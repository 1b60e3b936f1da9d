"""Runs shellcheck on new shell scripts. It reads the files that a script sources, and reports no finding in them."""
import pathlib

from linter import Linter, scripts
from successes import Successes

OPTIONS = ("--norc", "--external-sources", "--source-path=SCRIPTDIR", "--format=gcc")


def check(root: pathlib.Path, names: list[str], new: list[str]) -> list[str]:
    shellcheck = Linter(root, "shellcheck")
    every = scripts(root, names, (".sh", ".bash"), ("sh", "bash", "dash", "ksh"))

    def run(batch: list[str]) -> list[str]:
        done = shellcheck.run(*OPTIONS, "--", *batch, SHELLCHECK_OPTS="")
        return shellcheck.faults(done, done.stdout.splitlines())

    return Successes(root, shellcheck.version(), *OPTIONS).each([name for name in every if name in new], every, run)
