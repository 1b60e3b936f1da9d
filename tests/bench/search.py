"""tools/dev bench search: five minutes of one shop among the stored events of many, with `posthouse events search`, with `grep`
over the same chunks, and with DuckDB if its Python module is installed. The chunks are in the page cache, below build/bench.

One agent stands for all shops: each has a file, whose path is its origin. The shops deliver ten minutes at a time, and one in ten
is offline until the end, so its own times lie far before those of storing.
"""
import argparse
import datetime
import importlib.util
import pathlib
import random
import shutil
import statistics
import subprocess
import sys
import time

from harness import writers
from harness.net import Net
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
MIB = 1024 * 1024
BEGIN = datetime.datetime(2026, 11, 30)
PERIODS, PERIOD_SECONDS = 144, 600
# Prints the seconds of the query alone, without the start of Python.
DUCKDB = """import duckdb, sys, time
begun = time.monotonic()
rows = duckdb.sql(f"select * from read_json('{sys.argv[1]}', format='newline_delimited',"
                  " columns={ts:'varchar', shop:'varchar', text:'varchar'})"
                  f" where shop = '{sys.argv[2]}' and ts >= '{sys.argv[3]}' and ts <= '{sys.argv[4]}'").fetchall()
print(len(rows), time.monotonic() - begun)
"""


def fill(node, shops, per_period):
    stored = 0

    def deliver(some, period):
        nonlocal stored
        times = [BEGIN + datetime.timedelta(seconds=(period + n / per_period) * PERIOD_SECONDS) for n in range(per_period)]
        lines = "".join(f'{{"ts":"{ts.isoformat(timespec="milliseconds")}Z","shop":"@",'
                        f'"text":"receipt {n} paid by card at till 3"}}\n' for n, ts in enumerate(times))
        for shop in some:
            writers.append(node.source_dir / "till" / f"{shop}.log", lines.replace("@", shop).encode())
        stored += len(some) * per_period
        wait_until(lambda: node.status()["files"]["events"] == stored, 600)
    for period in range(PERIODS):
        deliver([shop for n, shop in enumerate(shops) if n % 10], period)
    for period in range(PERIODS):
        deliver(shops[::10], period)
    return stored


def timed(command):
    """Returns the lines of the output, and the seconds."""
    begun = time.monotonic()
    lines = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.count(b"\n")
    return lines, time.monotonic() - begun


def compare(node, shop, runs):
    since, until = "2026-11-30T09:00:00.000Z", "2026-11-30T09:04:59.999Z"
    chunks = node.events_dir / "till"
    ways = {"events search": lambda: timed([node.program, "events", "search", "--origin", f"*/{shop}.log", "--event-since", since,
                                            "--event-until", until, "--json", "-c", node.config_path]),
            "grep": lambda: timed(["env", "LC_ALL=C", "grep", "-rh", f'T09:0[0-4]:.......","shop":"{shop}"', chunks])}
    if importlib.util.find_spec("duckdb"):
        ways["DuckDB"] = lambda: [float(word) for word in subprocess.check_output(
            [sys.executable, "-c", DUCKDB, chunks / "till-*", shop, since, until]).split()]
    results = [[way() for way in ways.values()] for _ in range(runs)]
    counts = {int(count) for run in results for count, _ in run}
    assert len(counts) == 1 and counts != {0}, results
    medians = [statistics.median(seconds for _, seconds in column) for column in zip(*results)]
    times = ", ".join(f"{name} {seconds * 1000:.0f} ms" for name, seconds in zip(ways, medians))
    print(f"{shop}, {counts.pop()} events: {times}")


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench search")
    options.add_argument("--shops", type=int, default=200)
    options.add_argument("--events", type=int, default=20_000_000)
    options.add_argument("--runs", type=int, default=5)
    options.add_argument("--preset", default="release")
    asked = options.parse_args()
    folder = TREE / "build/bench/search"
    shutil.rmtree(folder, ignore_errors=True)
    net = Net(TREE / "build" / asked.preset / "posthouse", folder, random.Random(1))
    try:
        node = net.node("dc", agent={}, receiver={},
                        routes=[{"name": "all", "to": ["files"], "time_key": "ts"}]).start()
        shops = [f"shop-{n}" for n in range(asked.shops)]
        stored = fill(node, shops, max(2, asked.events // asked.shops // PERIODS))
        lines, context = (sum(path.lstat().st_size for path in place.rglob("*"))
                          for place in (node.events_dir, node.tables["node"]["data_dir"] / "files/context"))
        print(f"{stored} events: {lines / MIB:.0f} MiB of chunks, {context / MIB:.1f} MiB of context")
        node.restart()
        for shop in (shops[1], shops[0]):  # online, offline
            compare(node, shop, asked.runs)
        small = node.note_rss()
        subprocess.run([node.program, "events", "search", "--json", "-c", node.config_path],
                       stdout=subprocess.DEVNULL, check=True)
        print(f"memory: {small / MIB:.0f} MiB after these searches, {node.note_rss() / MIB:.0f} MiB after one for all events")
        net.stop()
    finally:
        net.end()
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
