"""tools/dev bench outputs --beside PROGRAM: the node's CPU time for a line of 300 bytes, from a file to each kind of server."""
import argparse
import contextlib
import functools
import pathlib
import random
import shutil
import time

import beside
from harness import writers
from harness.net import Net
from harness.output_servers import SERVERS
from harness.waiting import wait_until
from servers import cpu_seconds

TREE = pathlib.Path(__file__).resolve().parents[2]


def measure(output: str, lines: int, program: pathlib.Path) -> dict[str, float]:
    net = Net(program, TREE / "build/bench/outputs", random.Random())
    net.folder.mkdir(parents=True)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(shutil.rmtree, net.folder)
        server = SERVERS[output](net)
        cleanup.callback(server.end)
        cleanup.callback(net.end)
        server.start()
        if output == "mqtt":
            server.subscriber.close()  # it would be the slowest part
        node = net.node("edge", agent={"mode": "tail", "sync": "0s"}, routes=[{"name": "all", "to": ["out"]}],
                        upstreams={"out": server.keys})
        writers.append(node.source_dir / "clicks/0.log", b"first\n")
        node.start()
        wait_until(lambda: node.total("delivered"), 60)
        source = net.folder / "lines"
        source.write_bytes(b"".join(writers.line("a", number, 300) for number in range(1000)) * (lines // 1000))
        cpu, begun = cpu_seconds([node.pid]), time.monotonic()
        source.rename(node.source_dir / "clicks/1.log")
        wait_until(lambda: node.total("delivered") == lines + 1, 600, step=0.05)
        return {beside.CPU: (cpu_seconds([node.pid]) - cpu) / lines * 1e6, "seconds for all": time.monotonic() - begun}


def main() -> None:
    options = argparse.ArgumentParser(prog="tools/dev bench outputs")
    options.add_argument("--lines", type=int, default=500_000, help="a multiple of 1,000")
    options.add_argument("--runs", type=int, default=5)
    options.add_argument("--only", choices=SERVERS, nargs="+", default=SERVERS)
    options.add_argument("--program", type=beside.program, default=TREE / "build/release/posthouse")
    beside.add_option(options)
    asked = options.parse_args()
    rows = {output: functools.partial(measure, output, asked.lines) for output in asked.only}
    beside.compare(rows, asked.program, asked.beside or [], asked.runs)


if __name__ == "__main__":
    main()
