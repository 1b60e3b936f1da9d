"""The rules of tests/suite.toml, and the test files of the tree."""
import fnmatch
import os
import pathlib
import platform
import tomllib

PATH = "tests/suite.toml"
TEST_FILES = ("*_test.cc", "*_fuzz.cc", "test_*.py", "*_test.py")


def files_of(tree: pathlib.Path) -> list[str]:
    """Returns the files of the source folders, relative to the tree."""
    found: list[str] = []
    for folder, below, names in os.walk(tree):
        below[:] = [name for name in below if name not in ("build", "node_modules") and not name.startswith((".", "__"))]
        found += (os.path.relpath(os.path.join(folder, name), tree) for name in names)
    return sorted(found)


def is_test_file(path: str) -> bool:
    return any(fnmatch.fnmatchcase(os.path.basename(path), pattern) for pattern in TEST_FILES)


def conditions() -> set[str]:
    """Returns the values of `when` that apply to this run."""
    system = platform.freedesktop_os_release()
    return {"always", f"{system['ID']} {system.get('VERSION_ID')}", "root" if os.geteuid() == 0 else "not root",
            "long forms" if os.environ.get("PH_FULL") else "short forms"}


class Rules:
    def __init__(self, tree: pathlib.Path) -> None:
        table = tomllib.loads((tree / PATH).read_text())
        self.release_only: list[str] = table["release_only"]
        self.smoke: list[str] = table["smoke"]
        self.affects: dict[str, list[str]] = table["affects"]
        self.skips = tuple(row["reason"] for row in table["skip"] if row["when"] in conditions())

    def is_release_only(self, path: str) -> bool:
        return any(fnmatch.fnmatchcase(path, pattern) for pattern in self.release_only)

    def permits_skip(self, reason: str) -> bool:
        return reason.startswith(self.skips)
