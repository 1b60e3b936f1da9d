"""The option --beside of the benchmarks: compares the CPU time of this build with that of another build of posthouse.

The builds alternate, and each is the first in half of the pairs, so that a change of the machine's speed affects both.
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
    options.add_argument("--beside", metavar="PROGRAM", type=program,
                         help="compare only the CPU time per message, with this other build of posthouse")


def compare(rows, this, other, runs):
    """Prints a Markdown table of medians. `rows`: title -> function that measures a build and returns microseconds."""
    print("| CPU us per message | other build | this build | ratio | ratios of single pairs |\n" + "| --- " * 5 + "|")
    ratios = []
    for title, measure in rows.items():
        ours, theirs = [], []
        order = [(this, ours), (other, theirs)]
        for _ in range(runs):
            for build, costs in order:
                costs.append(measure(build))
            order.reverse()
        pairs = [a / b for a, b in zip(ours, theirs)]
        our, their = statistics.median(ours), statistics.median(theirs)
        ratios.append(our / their)
        print(f"| {title} | {their:.3f} | {our:.3f} | {ratios[-1]:.3f} | {min(pairs):.2f} to {max(pairs):.2f} |", flush=True)
    print(f"\ngeometric mean {statistics.geometric_mean(ratios):.3f}, highest ratio {max(ratios):.3f}")
