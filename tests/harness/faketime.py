"""Wrong wall clocks for nodes, with libfaketime."""
import glob

LIBRARY = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")


def shifted_clock(offset):
    """Returns the environment of a process whose wall clock is wrong by an offset such as "+10m"."""
    # A wrong clock does not change the birth time of a file, by which the agent recognizes it.
    return {"LD_PRELOAD": LIBRARY[0], "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
