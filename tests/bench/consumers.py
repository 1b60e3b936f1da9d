"""tools/dev bench consumers: `posthouse events read` of closed chunks beside `cat` on the same chunks, both into a pipe,
and the node's memory with readers that read nothing. The chunks are in the page cache, below build/bench.
"""
import argparse
import contextlib
import pathlib
import random
import shutil
import socket
import statistics
import subprocess
import time

from harness import writers
from harness.net import Net

TREE = pathlib.Path(__file__).resolve().parents[2]
MIB = 1024 * 1024


def rate(command, size):
    """Returns MB/s of a command whose output `wc` counts."""
    begun = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as source:
        counted = subprocess.run(["wc", "-c"], stdin=source.stdout, capture_output=True, check=True).stdout
    assert int(counted) == size and source.returncode == 0, command
    return size / (time.monotonic() - begun) / 1e6


def stall(node, readers):
    with contextlib.ExitStack() as stack:
        for _ in range(readers):
            reader = stack.enter_context(socket.socket(socket.AF_UNIX))
            reader.connect(str(node.tables["api"]["socket"]))
            with contextlib.suppress(OSError):  # beyond the limit of connections
                reader.sendall(b"GET /api/v5/events/clicks HTTP/1.1\r\nHost: localhost\r\n\r\n")
        time.sleep(3)
        return node.note_rss()


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench consumers")
    options.add_argument("--chunks", type=int, default=200, help="of 5 MB each")
    options.add_argument("--runs", type=int, default=5)
    options.add_argument("--stalled", type=int, default=100)
    options.add_argument("--preset", default="release")
    asked = options.parse_args()
    folder = TREE / "build/bench/consumers"
    shutil.rmtree(folder, ignore_errors=True)
    net = Net(TREE / "build" / asked.preset / "posthouse", folder, random.Random(1))
    try:
        node = net.receiver("far")
        (node.events_dir / "clicks").mkdir()
        lines = b"".join(writers.line("a", n, 300) for n in range(16_667))
        chunks = [node.events_dir / f"clicks/clicks-2026-11-30_{n + 1:06d}" for n in range(asked.chunks)]
        for chunk in chunks:
            chunk.write_bytes(lines)
        (node.events_dir / "clicks/clicks_current").symlink_to("clicks-2026-12-01_000001")
        subprocess.run(["sync", "-f", folder], check=True)
        net.start()
        idle = node.note_rss()
        commands = {"events read": [node.program, "events", "read", "clicks", "-c", node.config_path], "cat": ["cat", *chunks]}
        runs = [[rate(command, len(lines) * len(chunks)) for command in commands.values()] for _ in range(asked.runs)]
        for name, rates in zip(commands, zip(*runs)):
            print(f"{name}: {statistics.median(rates):.0f} MB/s ({min(rates):.0f} to {max(rates):.0f})")
        print(f"ratio: {statistics.median(own / cat for own, cat in runs):.2f}")
        stalled = stall(node, asked.stalled)
        print(f"memory: {idle / MIB:.0f} MiB idle, {stalled / MIB:.0f} MiB with {asked.stalled} stalled readers")
        net.stop()
    finally:
        net.end()
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
