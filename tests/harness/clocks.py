"""A wall clock that a test changes while a node runs."""
import pytest

from harness.faketime import LIBRARY

needs_faketime = pytest.mark.skipif(not LIBRARY, reason="libfaketime is not installed")


@pytest.fixture
def clock(tmp_path):
    """Sets the time that nodes see with the environment `clock.environment`."""
    class Clock:
        path = tmp_path / "time"
        environment = {"LD_PRELOAD": LIBRARY[0] if LIBRARY else "", "FAKETIME_TIMESTAMP_FILE": str(path),
                       "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                       # With shared memory, Debian 13's libfaketime waits for its own semaphore if statx() meets a new time.
                       "FAKETIME_DISABLE_SHM": "1"}

        def set(self, text):
            # Atomic, because a node reads the file at any time, and Debian 13's libfaketime exits if it is empty.
            self.path.with_suffix(".new").write_text(text)
            self.path.with_suffix(".new").rename(self.path)
    return Clock()
