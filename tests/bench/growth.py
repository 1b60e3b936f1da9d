"""tools/dev bench growth: the CPU time per message with more workers, more clients and more upstream connections.

Prints the medians in microseconds, each with its ratio to the first one of its row.
"""
import argparse
import functools
import shutil
import statistics

import mqtt
import tls
from link_cost import TREE, link_cost

BY_WORKERS = ("1 to 1, QoS 1", "persistent QoS 1, 100 publishers, fsync", "connects, as fast as taken")


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench growth")
    options.add_argument("--seconds", type=float, default=2)
    options.add_argument("--lines", type=int, default=1_000_000)
    options.add_argument("--runs", type=int, default=3)
    options.add_argument("--only", default="", help="rows whose name has this in it")
    options.add_argument("--preset", default="release")
    tls.add_handshake_options(options)
    asked = options.parse_args()
    program = TREE / f"build/{asked.preset}/posthouse"
    tls.make_certificates(program, receivers=10)

    def by_workers(row, workers):
        return mqtt.Bench(asked, {"posthouse": mqtt.ours(program, workers)}).cost(row, "posthouse")

    def by_clients(persistent, clients):
        words = f"publishers={clients // 2} qos=1 window=8 persistent={persistent}"
        return by_workers(mqtt.Row(f"{clients} clients", "pair", words), 1)

    def by_connections(files, count):
        return link_cost(program, asked.lines, tls=files, receivers=max(count // 10, 1), connections=min(count, 10))

    rows = {f"workers: {row.title}": (functools.partial(by_workers, row), (1, 2, 4))
            for row in mqtt.ROWS if row.title in BY_WORKERS}
    for kind in ("full", "resumed"):
        rows[f"workers: {kind} handshake"] = (functools.partial(tls.handshake_cost, asked, False, kind == "resumed", program),
                                              (1, 2, 4))
    rows["clients: QoS 1"] = functools.partial(by_clients, 0), (10, 100, 1000, 10_000)
    rows["clients: persistent QoS 1"] = functools.partial(by_clients, 1), (10, 100, 1000, 10_000)
    rows["upstream connections, 10 per receiver"] = functools.partial(by_connections, None), (1, 10, 100)
    rows["upstream connections, TLS"] = functools.partial(by_connections, tls.files_of), (1, 10, 100)
    for title, (measure, sizes) in rows.items():
        if asked.only in title:
            runs = [[measure(size) for size in sizes] for _ in range(asked.runs)]
            costs = [statistics.median(each) for each in zip(*runs)]
            print(f"| {title} |" + "".join(f" {size:,}: {cost:.2f} ({cost / costs[0]:.2f}) |" for size, cost in zip(sizes, costs)),
                  flush=True)
    shutil.rmtree(tls.FOLDER)


if __name__ == "__main__":
    main()
