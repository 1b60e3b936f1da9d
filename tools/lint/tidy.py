"""Runs clang-tidy-19 on sources, tests and headers, each by itself.

A file that has passed is checked again only if its text, its includes in the checkout, its flags, .clang-tidy, this module or the
package of clang-tidy changed.
"""
import os
import pathlib
import re

from cpp_commands import HEADERS, SOURCES, Commands
from linter import Linter, in_parallel
from successes import Successes

FINDING = re.compile(r"^(.+?):(\d+:\d+: (?:error|warning): .*)$", re.M)
# Each assertion of GoogleTest multiplies the paths through a test, so the analyzer needs seconds to reach its default limit of
# 225,000 nodes. No check is switched off. The analyzer's shallow mode is no alternative: it ignores ASSERT_TRUE(pointer).
TEST_FLAGS = ["-Xclang", "-analyzer-config", "-Xclang", "max-nodes=20000"]


def check(root: pathlib.Path, names: list[str], selected: list[str]) -> list[str]:
    """Returns the findings in the `selected` files. `names` are all files of the repository."""
    tidy = Linter(root, "clang-tidy-19")
    checked = [name for name in selected if name.endswith(HEADERS + SOURCES)]
    if not checked:
        return []
    commands = Commands(root, names)
    successes = Successes(root, tidy.version(), pathlib.Path(__file__).read_text())
    old = set(names) - set(checked)

    def run(name: str, arguments: list[str]) -> list[str]:
        done = tidy.run(*arguments)
        found = [(os.path.relpath(root / path, root), text) for path, text in FINDING.findall(done.stdout)]
        # The analyzer reports a place in any header if the path to it begins in the checked file. An error of the compiler
        # counts everywhere, because it ends the checks.
        faults = [f"{path}:{text}" for path, text in found if path not in old or "[clang-diagnostic-error]" in text]
        if done.returncode < 0 or done.returncode and not found:
            faults += [f"{name}:1: {fault}" for fault in tidy.faults(done, [])]
        return faults

    def check_file(name: str) -> list[str]:
        flags = commands.flags(name)
        if flags is None:
            return [f"{name}:1: no target of the preset dev compiles this file, so clang-tidy has no command for it"]
        inputs = commands.inputs(name, flags)
        # A template has some findings only where it is used, so the check of a source includes the selected headers.
        headers = "|".join(map(re.escape, sorted(inputs.intersection(checked))))
        arguments = ["--quiet", "--config-file=.clang-tidy", f"--header-filter=(^|/)({headers})$", name, "--", *flags]
        if name.endswith(HEADERS):
            arguments.append("-xc++-header")
        if name.endswith(("_test.cc", "_fixture.h")):
            arguments += TEST_FLAGS
        entry = successes.entry([".clang-tidy", *inputs], *(argument.replace(str(root), "") for argument in arguments))
        return successes.once(entry, lambda: run(name, arguments))

    return in_parallel(check_file, checked)
