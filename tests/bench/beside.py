"""The option --beside of the benchmarks: compares CPU time and latency of this build with other builds of posthouse.

The builds alternate, and their order rotates, so that a change of the machine's speed affects all.
A ratio below 1 means that this build is faster.
"""
import argparse
import pathlib
import shutil
import statistics

CPU = "CPU"


def program(text):
    found = shutil.which(text)
    if not found:
        raise argparse.ArgumentTypeError(f"{text} is not a program")
    return pathlib.Path(found).resolve()


def add_option(options):
    options.add_argument("--beside", metavar="PROGRAM", type=program, action="append",
                         help="compare CPU time and latency with this other build of posthouse; may be repeated")


def print_latencies(latencies, others):
    """`latencies`: title -> for each build, the values of its runs. The highest value shows a stall that few runs have."""
    print("\n| latency: median (highest) of the runs | this build |" + "".join(f" {other} | ratio |" for other in others))
    print("| --- " * (2 + 2 * len(others)) + "|")
    for title, builds in latencies.items():
        medians = [statistics.median(values) for values in builds]
        cells = [f" {median:.3f} ({max(values):.3f}) |" for median, values in zip(medians, builds)]
        ratios = [f" {medians[0] / median:.2f} |" if median else " |" for median in medians[1:]]
        print(f"| {title} |{cells[0]}" + "".join(cell + ratio for cell, ratio in zip(cells[1:], ratios)))


def compare(rows, this, others, runs):
    """Prints Markdown tables of medians. `rows`: title -> function that measures a build and returns microseconds of CPU,
    or a dict with these under the key CPU and with latencies under their names."""
    print("| CPU us per message | this build |" + "".join(f" ratio to {other} (of single runs) |" for other in others))
    print("| --- " * (2 + len(others)) + "|")
    ratios, latencies = [[] for _ in others], {}
    for title, measure in rows.items():
        results = [[] for _ in (this, *others)]
        order = list(zip((this, *others), results))
        for _ in range(runs):
            for build, of_build in order:
                figures = measure(build)
                of_build.append(figures if isinstance(figures, dict) else {CPU: figures})
            order.append(order.pop(0))
        values = {name: [[run[name] for run in of_build] for of_build in results] for name in results[0][0]}
        costs = values.pop(CPU)
        latencies |= {f"{title}: {name}": builds for name, builds in values.items()}
        line = f"| {title} | {statistics.median(costs[0]):.3f} |"
        for theirs, column in zip(costs[1:], ratios):
            pairs = [a / b for a, b in zip(costs[0], theirs)]
            column.append(statistics.median(costs[0]) / statistics.median(theirs))
            line += f" {column[-1]:.3f} ({min(pairs):.2f} to {max(pairs):.2f}) |"
        print(line, flush=True)
    for title, summary in (("geometric mean", statistics.geometric_mean), ("highest ratio", max)):
        print(f"| {title} | |" + "".join(f" {summary(column):.3f} |" for column in ratios))
    if latencies:
        print_latencies(latencies, others)
