"""tools/dev bench peers: CPU time per message of all server processes, beside peers with the same durability.

Replicated sessions run beside NATS JetStream and RabbitMQ's quorum queues, and log lines beside rsyslog with RELP. The peers come
from PATH, or from BENCH_NATS, BENCH_RABBITMQ and BENCH_RSYSLOG. Missing ones are reported and skipped.
"""
import argparse
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import time

import beside
import peer_logs
import peer_sessions
from servers import Absent, cpu_seconds, fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
# A system is a function of (options, net, exit stack) that starts and warms up its servers. It returns their process ids, and
# for each row a function that runs the load and returns the figures `delivered`, `duplicates` and `delivered_per_s`.
PARTS = {"sessions": peer_sessions.SYSTEMS, "logs": peer_logs.SYSTEMS}
SETTLE_SECONDS = 0.3  # for work after the last delivery, such as a replica's


def measure(pids, load):
    before = cpu_seconds(pids)
    figures = load()
    time.sleep(SETTLE_SECONDS)
    return figures | {"cost": (cpu_seconds(pids) - before) / figures["delivered"] * 1e6}


def rows_of(asked, start):
    """Yields the title and the medians of each row of a system."""
    with fresh_net(asked.program, "peers") as net, contextlib.ExitStack() as stack:
        pids, loads = start(asked, net, stack)
        time.sleep(SETTLE_SECONDS)
        for title, load in loads.items():
            runs = [measure(pids, load) for _ in range(asked.runs)]
            yield title, {key: statistics.median(run[key] for run in runs) for key in runs[0]}


def compare(asked, part):
    """Prints a Markdown table. Returns false if a system has failed."""
    print(f"\n| {part} | row | CPU us per message | posthouse / this | messages/s | arrived | duplicates |\n{'| --- ' * 7}|")
    ours, passed = {}, True
    for name, start in PARTS[part].items():
        if name != "posthouse" and asked.peer.lower() not in name.lower():
            continue
        try:
            for title, row in rows_of(asked, start):
                if name == "posthouse":
                    ours[title] = row["cost"]
                ratio = f"{ours[title] / row['cost']:.3g}" if title in ours else ""
                print(f"| {name} | {title} | {row['cost']:.2f} | {ratio} | {row['delivered_per_s']:,.0f} | "
                      f"all {row['delivered']:,.0f} | {row['duplicates']:,.0f} |", flush=True)
        except Absent as cause:
            print(f"| {name} | ABSENT: {cause} |", flush=True)
        except (AssertionError, OSError, subprocess.SubprocessError) as cause:
            print(f"| {name} | FAILED: {cause} |", flush=True)
            passed = False
    return passed


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench peers", description=__doc__)
    options.add_argument("--program", type=beside.program, default=TREE / "build/release/posthouse")
    options.add_argument("--load", type=beside.program, default=TREE / "build/release/tests/durable_load")
    options.add_argument("--only", choices=PARTS)
    options.add_argument("--peer", default="", help="only peers whose name contains this text")
    options.add_argument("--seconds", type=float, default=2, help="no further round of a run begins after this time")
    options.add_argument("--runs", type=int, default=1, help="medians are over these")
    options.add_argument("--pairs", type=int, default=10, help="of a publisher and a subscriber")
    options.add_argument("--messages", type=int, default=400, help="of each publisher in a round")
    options.add_argument("--window", type=int, default=16, help="unacknowledged messages of a publisher")
    options.add_argument("--payload", type=int, default=64, help="bytes of a message")
    options.add_argument("--nats-mqtt", action="store_true", help="use the MQTT listener of NATS instead of its own protocol")
    asked = options.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}; medians of {asked.runs} runs")
    passed = [compare(asked, part) for part in PARTS if asked.only in (None, part)]
    if not all(passed):
        sys.exit("a system has failed")


if __name__ == "__main__":
    main()
