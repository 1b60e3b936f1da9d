"""tools/dev bench kafka: lines of 300 bytes a second from a file to the mock cluster of librdkafka, beside `kcat -P` with the
same settings, a key and a header of the same size. The files are below build/bench.
"""
import argparse
import pathlib
import random
import shutil
import statistics
import subprocess
import time

from harness import kafka, writers
from harness.net import Net
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]


def own(net, cluster, source, lines):
    """Returns the seconds from the appearance of the file to the last delivery report, with a connected producer."""
    node = net.node("edge", agent={"mode": "tail", "sync": "0s"}, routes=[{"name": "all", "to": ["kafka"]}],
                    upstreams=cluster.upstream())
    writers.append(node.source_dir / "clicks/0.log", b"first\n")

    def delivered():
        return node.request("GET", "/status").document["routes"][0]["delivered"]
    node.start()
    wait_until(delivered, 60)
    shutil.copy(source, net.folder / "copy")
    begun = time.monotonic()
    (net.folder / "copy").rename(node.source_dir / "clicks/1.log")
    wait_until(lambda: delivered() == lines + 1, 600, step=0.05)
    return time.monotonic() - begun


def kcat(cluster, source):
    """Returns the seconds for the file, less those for one line, in which kcat connects."""
    def seconds(path):
        begun = time.monotonic()
        subprocess.run(["kcat", "-P", "-b", cluster.addresses[0], "-t", "clicks", "-k", "edge/clicks", "-H",
                        "posthouse-id=" + "0" * 56,
                        "-X", "enable.idempotence=true", "-l", path], check=True, timeout=600)
        return time.monotonic() - begun
    source.with_name("one").write_text("first\n")
    return seconds(source) - seconds(source.with_name("one"))


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench kafka")
    options.add_argument("--lines", type=int, default=2_000_000, help="a multiple of 1,000")
    options.add_argument("--runs", type=int, default=5)
    options.add_argument("--preset", default="release")
    asked = options.parse_args()
    folder = TREE / "build/bench/kafka"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    source = folder / "lines"
    source.write_bytes(b"".join(writers.line("a", number, 300) for number in range(1000)) * (asked.lines // 1000))
    cluster, pairs = kafka.Cluster(3), []
    for run in range(asked.runs):
        net = Net(TREE / "build" / asked.preset / "posthouse", folder / str(run), random.Random(run))
        try:
            pairs.append((asked.lines / own(net, cluster, source, asked.lines), asked.lines / kcat(cluster, source)))
        finally:
            net.end()
            shutil.rmtree(net.folder)
    cluster.end()
    shutil.rmtree(folder)
    mine, theirs = (statistics.median(rates) for rates in zip(*pairs))
    ratios = sorted(first / second for first, second in pairs)
    print(f"{mine:,.0f} lines a second; kcat: {theirs:,.0f}; "
          f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})")


if __name__ == "__main__":
    main()
