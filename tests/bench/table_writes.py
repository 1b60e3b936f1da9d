"""tools/dev bench tables: the time to add a user through the HTTP API, in a cluster of three cores and one replicant on
loopback, beside a single node in the same run."""
import argparse
import concurrent.futures
import os
import pathlib
import random
import statistics
import tempfile
import time

from harness.cluster import Cluster
from harness.net import Net
from harness.tables import USERS, ask, change, user, user_names, wait_equal
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]


def timed(function, *arguments):
    began = time.monotonic()
    return function(*arguments), time.monotonic() - began


def writes(title, nodes, writers, count):
    def write(number):
        return timed(ask, nodes[number % len(nodes)], "POST", USERS, user(f"{nodes[0].name}-{writers}-{number}"))
    with concurrent.futures.ThreadPoolExecutor(writers) as pool:
        results, total = timed(lambda: list(pool.map(write, range(count))))
    percentiles = statistics.quantiles([seconds * 1000 for _, seconds in results], n=100)
    print(f"  {title:12} {writers:2} writers {count / total:6.0f} writes/s, p50 {percentiles[49]:6.1f} ms, "
          f"p99 {percentiles[98]:6.1f} ms, {sum(status != 201 for (status, _), _ in results)} failed")


def failures(cluster):
    *cores, replicant = cluster
    wait_equal(cluster)
    source = replicant.status()["tables"]["source"]
    used, second, third = sorted(cores, key=lambda core: source != f"core {core.name}")
    used.freeze()
    began = time.monotonic()
    change(second, "POST", USERS, user("switched"))
    wait_until(lambda: "switched" in user_names(replicant), step=0.1)
    print(f"  core frozen: its replicant has the next write after {time.monotonic() - began:.2f} s")
    used.kill()
    second.kill()
    (status, _), seconds = timed(ask, third, "POST", USERS, user("refused"))
    print(f"  two cores killed: {status} after {seconds:.2f} s")


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench tables", description=__doc__)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--writes", type=int, default=500)
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    with tempfile.TemporaryDirectory(prefix="posthouse-bench-", dir="/var/tmp") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        try:
            single = net.node("single", listener=True).start()
            *cores, replicant = cluster = Cluster(net, "abc", replicants="r").start()
            for writers in (1, 16):
                for title, nodes in (("single node", [single]), ("three cores", cores), ("replicant", [replicant])):
                    writes(title, nodes, writers, options.writes)
            failures(cluster)
        finally:
            net.end()


if __name__ == "__main__":
    main()
