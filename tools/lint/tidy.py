"""Runs clang-tidy-22 on sources, tests and headers: on all in a few large units, and on each edited one by itself.

Parsing the system headers takes most of clang-tidy's time, and the files of a unit share it.
A file by itself gets the static analyzer and the checks that other files of a unit can mislead.

A file that has passed is checked again only if its text, its includes in the checkout, its flags, .clang-tidy, the code of this
check or the package of clang-tidy changed.
"""
import os
import pathlib
import re
import tempfile
from collections.abc import Iterable
from typing import NamedTuple

import tidy_unit
from cpp_commands import BUILD, HEADERS, SOURCES, Commands
from linter import CannotCheck, Linter, in_parallel
from successes import Successes

DIAGNOSTIC = re.compile(r"^(?:(\S.*?):(\d+):(\d+): )?(error|warning|note): (.*)$", re.M)
# Each assertion of GoogleTest multiplies the paths through a test, so the analyzer needs seconds to reach its default limit of
# 225,000 nodes. No check is switched off. The analyzer's shallow mode is no alternative: it ignores ASSERT_TRUE(pointer).
TEST_FLAGS = ["-Xclang", "-analyzer-config", "-Xclang", "max-nodes=20000"]
ANALYZER = "clang-analyzer-"
# These checks compare the declarations and uses of a whole unit, so another file can hide a finding or cause one.
MISLED = ("misc-unused-using-decls", "misc-unused-alias-decls", "bugprone-forward-declaration-namespace")
# clang-tidy refuses to run without a check. This one needs only the preprocessor.
ONLY_PARSE = "-*,readability-duplicate-include"
COMPILER = "clang-diagnostic-error"


class Finding(NamedTuple):
    fault: str
    check: str
    paths: list[str]  # its file, and then those of its notes


class Tidy:
    """The checks of the `selected` files. `names` are all files of the repository."""

    def __init__(self, program: Linter, names: list[str], selected: list[str]) -> None:
        self.root, self.program = program.root, program
        commands = Commands(self.root, names)
        self.flags = {name: flags for name in selected if (flags := commands.flags(name)) is not None}
        self.inputs = {name: commands.inputs(name, flags) for name, flags in self.flags.items()}
        self.old = set(names) - set(selected)
        code = (pathlib.Path(module).read_text() for module in (__file__, tidy_unit.__file__))
        self.successes = Successes(self.root, program.version(), *code)
        self.waiting = [name for name in self.flags if not self.successes.has(self.entry(name, "in a unit"))]

    def entry(self, name: str, way: str) -> pathlib.Path:
        return self.successes.entry([".clang-tidy", *self.inputs[name]], name, way, *sorted(self.inputs[name] - self.old),
                                    *(flag.replace(str(self.root), "") for flag in self.flags[name]))

    def run(self, names: list[str], checks: str) -> list[Finding]:
        """Runs clang-tidy once. `checks` amends the list in .clang-tidy."""
        flags = [*tidy_unit.joined_flags([self.flags[name] for name in names]), "-ferror-limit=0"]
        # A template has some findings only where it is used, so the check of a source includes the selected headers.
        headers = "|".join(map(re.escape, sorted({path for name in names for path in self.inputs[name] if path in self.flags})))
        places: dict[int, tuple[str, int]] = {}
        with tempfile.TemporaryDirectory(dir=self.root / BUILD) as folder:
            main = unit = os.path.relpath(f"{folder}/unit.cc", self.root)
            if len(names) > 1:
                text, places = tidy_unit.join(self.root, names)
                (self.root / unit).write_text(text)
            else:
                main = names[0]
                flags += ["-xc++-header"] if main.endswith(HEADERS) else []
                flags += TEST_FLAGS if tidy_unit.is_test(main) else []
            done = self.program.run("--quiet", "--config-file=.clang-tidy", f"--checks={checks}",
                                    f"--header-filter=(^|/)({headers})$", main, "--", *flags)
        found: list[Finding] = []
        for path, line, column, level, text in DIAGNOSTIC.findall(done.stdout):
            path, line = os.path.relpath(self.root / (path or main), self.root), int(line or 1)
            if path == unit:
                path, line = places.get(line, (path, line))
            if level != "note":
                rule = re.split(r"[],]", text.rpartition("[")[2])[0]
                found.append(Finding(f"{path}:{line}:{column or 1}: {level}: {text}", rule, []))
            if found:
                found[-1].paths.append(path)
        if done.returncode < 0 or done.returncode and not found:
            raise CannotCheck(f"{names[0]}:1: in the unit that begins with this file, {self.program.faults(done, [])[0]}")
        # The analyzer reports a place in any header if the path to it begins in the checked file. An error of the compiler
        # counts everywhere, because it ends the checks.
        return [each for each in found if each.check == COMPILER or each.paths[0] not in self.old and each.paths[0] != unit]

    def errors(self, names: list[str]) -> list[Finding]:
        return [finding for finding in self.run(names, ONLY_PARSE) if finding.check == COMPILER]

    def findings(self, names: list[str]) -> list[Finding]:
        """Returns the errors of the compiler, or else the findings of all checks but the analyzer."""
        try:
            found = self.run(names, f"-{ANALYZER}*")
        except CannotCheck:  # a check can crash on code that does not compile
            if errors := self.errors(names):
                return errors
            raise
        return [finding for finding in found if finding.check == COMPILER] or found

    def causes(self, finding: Finding, names: list[str]) -> list[str]:
        """Returns the first source that the finding names, or else the files that include the first header that it names."""
        for path in sorted(finding.paths, key=lambda path: path.endswith(HEADERS)):
            if users := [name for name in names if path in self.inputs[name]]:
                return users
        return []

    def check_unit(self, names: list[str]) -> list[str]:
        """Returns the faults of the files that compile together, and leaves the others waiting, but never all."""
        leaving = tidy_unit.redefining(self.root, names)
        self.waiting += leaving
        names = [name for name in names if name not in leaving]
        while (found := self.findings(names)) and found[0].check == COMPILER and len(names) > 1:
            leaving = {name for error in found for name in self.causes(error, names)}
            if len(leaving) in (0, len(names)):
                if errors := self.errors(names[:1]):
                    # This is no clash. The other users of a broken header would only repeat its errors.
                    self.waiting += [name for name in names[1:] if errors[0].paths[0] not in self.inputs[name]]
                    return [error.fault for error in errors]
                leaving = set(names[len(names) // 2:])
            self.waiting += leaving
            names = [name for name in names if name not in leaving]
        doubtful = [finding for finding in found if finding.check in MISLED and finding.paths[0] in self.flags and len(names) > 1]
        found = [finding for finding in found if finding not in doubtful]
        for name, rule in dict.fromkeys((finding.paths[0], finding.check) for finding in doubtful):
            found += self.run([name], f"-*,{rule}")
        failed = ([name for name in names if self.inputs[name] & set(finding.paths)] or names for finding in found)
        for name in set(names).difference(*failed):
            self.successes.add(self.entry(name, "in a unit"))
        return [finding.fault for finding in found]

    def check_in_units(self) -> list[str]:
        faults = []
        while self.waiting:
            units, self.waiting = tidy_unit.pack(self.root, {name: self.flags[name] for name in self.waiting}), []
            faults += in_parallel(self.check_unit, units)
        return faults

    def check_alone(self, name: str) -> list[str]:
        def faults() -> list[str]:
            enabled = self.program.run("--config-file=.clang-tidy", "--list-checks").stdout.splitlines()[1:]
            others = [rule for rule in map(str.strip, enabled) if rule and not rule.startswith((ANALYZER, *MISLED))]
            return [finding.fault for finding in self.run([name], ",".join(f"-{rule}" for rule in others))]

        return self.successes.once(self.entry(name, "alone"), faults)


def check(root: pathlib.Path, names: list[str], selected: list[str], edited: Iterable[str] = ()) -> list[str]:
    """Returns the findings in the `selected` files; the `edited` ones among them get the analyzer. `names` are all files."""
    program = Linter(root, "clang-tidy-22")
    checked = [name for name in selected if name.endswith(HEADERS + SOURCES)]
    if not checked:
        return []
    tidy = Tidy(program, names, checked)
    faults = [f"{name}:1: no target of the preset dev compiles this file, so clang-tidy has no command for it"
              for name in checked if name not in tidy.flags]
    faults += tidy.check_in_units() + in_parallel(tidy.check_alone, sorted(tidy.flags.keys() & edited))
    return list(dict.fromkeys(faults))
