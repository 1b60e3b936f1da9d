"""Finds the compiler flags and the includes of each C++ file.

compile_commands.json names units, which include the sources (`ph_units` in CMakeLists.txt). A source has the flags of its unit.
A header has the flags of the nearest source that includes it, or else of a source in its folder. CMake runs in build/lint, so
neither the options of a build nor a running build affect the lint.
"""
import functools
import hashlib
import json
import os
import pathlib
import re
import shlex
import subprocess

from linter import CannotCheck, Linter, nearness

BUILD = "build/lint"
# clang cannot read the precompiled headers of g++, and their text would hide a missing include.
CONFIGURE = ("--preset", "dev", "--fresh", "-B", BUILD, "-DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON")
HEADERS = (".h", ".hh", ".hpp")
SOURCES = (".cc", ".c", ".cpp", ".cxx")
CMAKE_FILES = ("CMakeLists.txt", "CMakePresets.json", ".cmake")
INCLUDE = re.compile(r'^\s*#\s*include\s*[<"]([^>"]+)[>"]', re.M)
# Options for the output, and options of g++ that clang lacks. The build reports warnings; here -Werror would fail in old headers.
DROPPED_WITH_VALUE = ("-o", "-c", "--param")
DROPPED = ("-W", "-g")


def configure(root: pathlib.Path, names: list[str]) -> None:
    """Runs CMake, unless its files and the list of sources are the same as in the last run."""
    inputs = [(name, (root / name).read_bytes()) for name in names if name.endswith(CMAKE_FILES)]
    sources = sorted(name for name in names if name.endswith(SOURCES))
    state = hashlib.sha256(repr((root, CONFIGURE, sorted(inputs), sources)).encode())
    stamp = root / BUILD / "configured"
    if stamp.exists() and stamp.read_text() == state.hexdigest():
        return
    stamp.unlink(missing_ok=True)
    remedy = "tools/dev install build"
    done = Linter(root, "cmake", remedy).run(*CONFIGURE, PWD=str(root))
    if done.returncode:
        raise CannotCheck(f"clang-tidy needs `cmake --preset dev`, which fails (for a missing library, run `{remedy}`): "
                          f"{done.stderr.strip()[-1000:]}")
    stamp.write_text(state.hexdigest())


@functools.cache
def library_flag(compiler: str) -> str:
    """Returns the flag with which clang reads the C++ library of this GCC. That of Debian 12 is too old."""
    archive = subprocess.check_output([compiler, "-print-libgcc-file-name"], text=True).strip()
    return f"--gcc-install-dir={pathlib.Path(archive).resolve().parent}"


def flags_of(command: str) -> list[str]:
    words = iter(shlex.split(command))
    flags = [library_flag(next(words))]
    for word in words:
        if word in DROPPED_WITH_VALUE:
            next(words)
        elif not word.startswith(DROPPED):
            flags.append(word)
    return flags


class Commands:
    """The flags of the preset dev. `names` are all files of the repository; all names are relative to `root`."""

    def __init__(self, root: pathlib.Path, names: list[str]) -> None:
        configure(root, names)
        self.root = root
        self.sources: dict[str, list[str]] = {}
        self.includes: dict[tuple[str, tuple[str, ...]], list[str]] = {}
        for entry in json.loads((root / BUILD / "compile_commands.json").read_text()):
            name, flags = os.path.relpath(entry["file"], root), flags_of(entry["command"])
            if not name.startswith(BUILD + "/"):
                self.sources.setdefault(name, flags)
            elif (root / name).exists():
                for source in self.included_by(name, self.search_path(flags)):
                    if source.endswith(SOURCES):
                        self.sources.setdefault(source, flags)

    def search_path(self, flags: list[str]) -> tuple[str, ...]:
        prefix = f"-I{self.root}/"
        return tuple(flag.removeprefix(prefix) for flag in flags if flag.startswith(prefix))

    def included_by(self, name: str, search_path: tuple[str, ...]) -> list[str]:
        if (name, search_path) not in self.includes:
            paths = (os.path.normpath(os.path.join(folder, include))
                     for include in INCLUDE.findall((self.root / name).read_text(errors="replace"))
                     for folder in (os.path.dirname(name), *search_path))
            self.includes[name, search_path] = [path for path in paths if os.path.isfile(f"{self.root}/{path}")]
        return self.includes[name, search_path]

    def inputs(self, name: str, flags: list[str]) -> set[str]:
        """Returns the file and all files of the checkout that it includes, directly or not."""
        seen, left, search_path = {name}, [name], self.search_path(flags)
        while left:
            found = set(self.included_by(left.pop(), search_path)) - seen
            seen |= found
            left += found
        return seen

    def flags(self, name: str) -> list[str] | None:
        """Returns the flags of a source or header, or None if the build has none for it."""
        if not name.endswith(HEADERS):
            return self.sources.get(name)
        nearest = sorted(self.sources, key=lambda source: (-nearness(name, source), source))
        for source in nearest:
            if name in self.inputs(source, self.sources[source]):
                return self.sources[source]
        return next((self.sources[source] for source in nearest if os.path.dirname(source) == os.path.dirname(name)), None)
