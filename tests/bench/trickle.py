"""tools/dev bench trickle: what a slow, steady load costs in flash wear and data volume. Needs root.

The rows use the examples of config/, each in its own namespaces. Those that count run at the same time. README.md has the method.
"""
import argparse
import contextlib
import multiprocessing
import os
import pathlib
import re
import sys
import time
import tomllib
import traceback

import trickle_flash
import trickle_sync
import trickle_wire
from servers import fresh_net
from trickle_rig import Rig

HERE = pathlib.Path(__file__).resolve().parent
TREE = HERE.parents[1]
PARTS = {"sync": trickle_sync, "flash": trickle_flash, "wire": trickle_wire}
ROWS = {f"{part}: {name}": row for part, module in PARTS.items() for name, row in {**module.ROWS, **module.PEERS}.items()}
# Counts are the same on each machine, so they can have limits. Rates are not.
LIMITED = {f"{part}: {name}" for part in ("flash", "wire") for name in PARTS[part].ROWS}


def run_row(asked, name):
    with fresh_net(asked.program, "trickle") as net, contextlib.ExitStack() as stack:
        return ROWS[name](asked, Rig(net, stack))


def excesses(figures, limits):
    return [f"{unit} exceed the limit of {limits[unit]}" if unit in limits else f"{unit} have no limit"
            for unit, value in figures.items() if value > limits.get(unit, -1)]


def options():
    parser = argparse.ArgumentParser(prog="tools/dev bench trickle", description=__doc__)
    parser.add_argument("--only", default="", metavar="REGEX", help="rows whose names match, such as `^flash` or `metered`")
    parser.add_argument("--check", action="store_true", help="fail if a count exceeds its limit in trickle_limits.toml")
    parser.add_argument("--seconds", type=int, default=300, help="duration of the rows `flash`")
    parser.add_argument("--fresh", action="store_true", help="rows `flash`: count the first minutes after a start")
    parser.add_argument("--settle", type=int, default=600, help="seconds before the rows `wire` begin to count")
    parser.add_argument("--wire-seconds", type=int, default=1200, help="duration of the rows `wire`")
    for name, default in {"program": "build/release/posthouse", "disk-fault": "build/dev/tests/libdisk_fault.so",
                          "examples": "config"}.items():
        parser.add_argument(f"--{name}", type=lambda path: pathlib.Path(path).absolute(), default=TREE / default, help=default)
    asked = parser.parse_args()
    asked.rows = [name for name in ROWS if re.search(asked.only, name)]
    if not asked.rows:
        parser.error("no row matches --only. The rows are:\n" + "\n".join(ROWS))
    if os.geteuid() != 0:
        parser.error("loop devices and network namespaces need root")
    return asked


def main():
    asked = options()
    limits = tomllib.loads((HERE / "trickle_limits.toml").read_text()) if asked.check else {}
    failed = 0
    with multiprocessing.get_context("fork").Pool(len(asked.rows), maxtasksperchild=1) as pool:
        results = {}
        for name in asked.rows:
            results[name] = pool.apply_async(run_row, (asked, name))
            time.sleep(1)  # so many starts at once would miss their deadlines
            if name.startswith("sync"):  # a rate needs the machine for itself
                results[name].wait(600)
        for name, result in results.items():
            try:
                figures = result.get(asked.seconds + asked.settle + asked.wire_seconds + 1800)
                faults = excesses(figures, limits.get(name, {})) if asked.check and name in LIMITED else []
            except Exception:  # the other rows have taken long, and are still worth their output
                figures, faults = {}, [traceback.format_exc()]
            failed += bool(faults)
            print(f"{name:<45}", *(f"{value:9,.2f} {unit}" for unit, value in figures.items()),
                  *(f"\n  FAILED: {fault}" for fault in faults), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
