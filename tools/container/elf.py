"""Reads the architecture and the shared libraries of a program, without running it."""
import os
import pathlib
import re
import subprocess

MACHINES = {62: "x86-64", 183: "arm64"}
LIBRARY_FOLDERS = {"x86-64": "/usr/lib/x86_64-linux-gnu", "arm64": "/usr/lib/aarch64-linux-gnu"}
LOADED_AT_FIRST_USE = ["librdkafka.so.1"]  # by posthouse, with dlopen()


def architecture(path: pathlib.Path) -> str:
    try:
        with open(path, "rb") as file:
            head = file.read(20)
    except OSError as error:
        raise SystemExit(f"tools/dev container: {path}: {error.strerror}") from None
    machine = int.from_bytes(head[18:], "little")
    if not head.startswith(b"\x7fELF") or machine not in MACHINES:
        raise SystemExit(f"tools/dev container: {path} is no program for {' or '.join(MACHINES.values())}")
    return MACHINES[machine]


def needed(path: pathlib.Path) -> list[str]:
    """Returns the paths from which the loader and the direct libraries of this file are loaded."""
    shown = subprocess.run(["readelf", "--wide", "--dynamic", "--program-headers", path], stdout=subprocess.PIPE, text=True,
                           check=True, env={**os.environ, "LC_ALL": "C"}).stdout
    folder = LIBRARY_FOLDERS[architecture(path)]
    return [*re.findall(r"program interpreter: (.+)\]", shown),
            *(f"{folder}/{name}" for name in re.findall(r"\(NEEDED\).*\[(.+)\]", shown))]


def needed_by_posthouse(program: pathlib.Path) -> list[str]:
    """Like needed(), but with the libraries that the program's ELF header does not name."""
    folder = LIBRARY_FOLDERS[architecture(program)]
    return [*needed(program), *(f"{folder}/{name}" for name in LOADED_AT_FIRST_USE)]
