"""The cache of checks that passed: an empty file for each, in $XDG_CACHE_HOME/posthouse/lint.

The name of an entry is the digest of all inputs of the check. No input contains the folder of the checkout, so all clones share
the cache. A failed check has no entry. The folder may be deleted at any time.
"""
import contextlib
import hashlib
import os
import pathlib
import time
from collections.abc import Callable, Iterable

from linter import in_parallel

UNUSED_SECONDS_MAX = 30 * 24 * 3600
BATCH_FILES_MAX = 64


def folder() -> pathlib.Path:
    return pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "posthouse/lint"


def prune() -> None:
    """Deletes the entries that no run has used for UNUSED_SECONDS_MAX."""
    oldest = time.time() - UNUSED_SECONDS_MAX
    for entry in folder().glob("*"):
        with contextlib.suppress(OSError):  # another run may delete the entry first
            if entry.stat().st_mtime < oldest:
                entry.unlink()


class Successes:
    """The entries of one linter. `settings` are the inputs that all of its checks share, such as its version."""

    def __init__(self, root: pathlib.Path, *settings: str) -> None:
        self.root, self.settings, self.folder = root, settings, folder()
        self.digests: dict[str, str] = {}

    def digest(self, name: str) -> str:
        if name not in self.digests:
            path = self.root / name
            self.digests[name] = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "absent"
        return self.digests[name]

    def entry(self, names: Iterable[str], *arguments: str) -> pathlib.Path:
        """Returns the entry of a check that reads these files."""
        inputs = self.settings, arguments, [(name, self.digest(name)) for name in sorted(names)]
        return self.folder / hashlib.sha256(repr(inputs).encode()).hexdigest()[:40]

    def has(self, entry: pathlib.Path) -> bool:
        try:
            os.utime(entry)
        except OSError:
            return False
        return True

    def add(self, entry: pathlib.Path) -> None:
        with contextlib.suppress(OSError):  # without a writable cache, the next run repeats the check
            self.folder.mkdir(parents=True, exist_ok=True)
            entry.touch()

    def once(self, entry: pathlib.Path, check: Callable[[], list[str]]) -> list[str]:
        """Returns the faults of the check, which runs only if the cache lacks the entry."""
        if self.has(entry):
            return []
        faults = check()
        if not faults:
            self.add(entry)
        return faults

    def each(self, names: Iterable[str], shared: list[str], check: Callable[[list[str]], list[str]]) -> list[str]:
        """Checks the files without an entry, in batches. The check of a file reads that file and the `shared` files."""
        entries = {name: self.entry([name, *shared], name) for name in names}
        left = [name for name, entry in entries.items() if not self.has(entry)]

        def check_batch(at: int) -> list[str]:
            batch = left[at:at + BATCH_FILES_MAX]
            faults = check(batch)
            if not faults:
                for name in batch:
                    self.add(entries[name])
            return faults

        return in_parallel(check_batch, range(0, len(left), BATCH_FILES_MAX))
