"""Joins C++ files into one unit for clang-tidy, and maps the lines of the unit back to them.

The unit includes the headers, and contains the text of the sources, because some checks see only the main file.
"""
import itertools
import math
import pathlib
import re

from cpp_commands import HEADERS

# Larger units save little more, need more memory, and leave cores idle.
UNIT_BYTES = 400_000
# Flags that a library adds to its users. They do not affect the other files of a unit.
OF_LIBRARIES = ("-D", "-I", "-pthread")
ENTRY_POINTS = ("main", "LLVMFuzzerTestOneInput", "LLVMFuzzerInitialize")
DEFINE = re.compile(r"^\s*#\s*define\s+(\w+)", re.M)
NAMESPACE = re.compile(r"^namespace ([\w:]+) \{", re.M)
# A definition outside of a class. The group is the name; that of a function includes its first parameter type.
DEFINITION = re.compile(r"^(?!using|namespace|template)\w[\w:<>,*& ]*? (\w+(?= =| \{| : | final)|\w+\((?:const )?[\w:]*)", re.M)


def is_test(name: str) -> bool:
    return name.endswith(("_test.cc", "_fixture.h"))


def own_flags(flags: list[str]) -> list[str]:
    return [flag for flag in flags if not flag.startswith(OF_LIBRARIES)]


def joined_flags(of_files: list[list[str]]) -> list[str]:
    of_libraries = (flag for flags in of_files for flag in flags if flag.startswith(OF_LIBRARIES))
    return own_flags(of_files[0]) + list(dict.fromkeys(of_libraries))


def pack(root: pathlib.Path, flags: dict[str, list[str]]) -> list[list[str]]:
    """Divides the files into units of equal size. Neighbours share most includes, and so do tests."""
    def kind(name: str) -> list[str]:
        return own_flags(flags[name])

    units: list[list[str]] = []
    ordered = sorted(flags, key=lambda name: (kind(name), is_test(name) or name.startswith("tests/"), name))
    for _, group in itertools.groupby(ordered, kind):
        sizes = {name: (root / name).stat().st_size + 1 for name in group}
        total, before = sum(sizes.values()), 0
        parts: list[list[str]] = [[] for _ in range(math.ceil(total / UNIT_BYTES))]
        for name, size in sizes.items():
            parts[before * len(parts) // total].append(name)
            before += size
        units += filter(None, parts)
    return units


def redefining(root: pathlib.Path, names: list[str]) -> set[str]:
    """Returns the sources that seem to define a name of an earlier one. The guess saves runs of the compiler, which decides."""
    taken: set[tuple[str, ...]] = set()
    found = set()
    for name in (name for name in names if not name.endswith(HEADERS)):
        text = (root / name).read_text(errors="replace")
        scope = NAMESPACE.findall(text)[:1]
        defined = {(*scope, word) for word in DEFINITION.findall(text) if word.partition("(")[0] not in ENTRY_POINTS}
        if defined & taken:
            found.add(name)
        else:
            taken |= defined
    return found


def join(root: pathlib.Path, names: list[str]) -> tuple[str, dict[int, tuple[str, int]]]:
    """Returns the text of the unit, and the file and line of each of its lines that is a copy."""
    lines = [f'#include "{root / name}"' for name in names if name.endswith(HEADERS)]
    places = {}
    for index, name in enumerate(name for name in names if not name.endswith(HEADERS)):
        text = (root / name).read_text(errors="replace")
        entries = [entry for entry in ENTRY_POINTS if f"int {entry}(" in text]
        # At each #undef, readability-duplicate-include forgets the includes before it.
        lines += ["#undef PH_NEXT_SOURCE", *(f"#define {entry} {entry}_{index}" for entry in entries)]
        for number, line in enumerate(text.split("\n"), 1):
            lines.append(line)
            places[len(lines)] = name, number
        lines += [f"#undef {macro}" for macro in entries + DEFINE.findall(text)]
    return "\n".join(lines) + "\n", places
