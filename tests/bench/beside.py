"""The option --beside of the benchmarks: compares the CPU time of this build with that of other builds of posthouse.

The builds alternate, and their order rotates, so that a change of the machine's speed affects all.
A ratio below 1 means that this build is faster.
"""
import argparse
import pathlib
import shutil
import statistics


def program(text):
    found = shutil.which(text)
    if not found:
        raise argparse.ArgumentTypeError(f"{text} is not a program")
    return pathlib.Path(found).resolve()


def add_option(options):
    options.add_argument("--beside", metavar="PROGRAM", type=program, action="append",
                         help="compare only the CPU time per message, with this other build of posthouse; may be repeated")


def compare(rows, this, others, runs):
    """Prints a Markdown table of medians. `rows`: title -> function that measures a build and returns microseconds."""
    print("| CPU us per message | this build |" + "".join(f" ratio to {other} (of single runs) |" for other in others))
    print("| --- " * (2 + len(others)) + "|")
    ratios = [[] for _ in others]
    for title, measure in rows.items():
        costs = [[] for _ in (this, *others)]
        order = list(zip((this, *others), costs))
        for _ in range(runs):
            for build, of_build in order:
                of_build.append(measure(build))
            order.append(order.pop(0))
        line = f"| {title} | {statistics.median(costs[0]):.3f} |"
        for theirs, column in zip(costs[1:], ratios):
            pairs = [a / b for a, b in zip(costs[0], theirs)]
            column.append(statistics.median(costs[0]) / statistics.median(theirs))
            line += f" {column[-1]:.3f} ({min(pairs):.2f} to {max(pairs):.2f}) |"
        print(line, flush=True)
    for title, summary in (("geometric mean", statistics.geometric_mean), ("highest ratio", max)):
        print(f"| {title} | |" + "".join(f" {summary(column):.3f} |" for column in ratios))
