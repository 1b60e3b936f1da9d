"""Checks that the cluster simulator finds faults: `tools/dev sim --mutants [NAME...]`.

Each mutant of tests/sim/cluster_mutants.toml removes one rule from a copy of a source file. Only this copy is compiled.
The linker reads it before the libraries of the build, so its functions replace those of the original. The mutant's
directed test has to fail, and so does its `seed` if it has one, or else one of the first 500. Both have to pass
without the mutant.

The mutants of tests/sim/audit_mutants.toml lose events instead, which the path audit has to report. Those of
tests/sim/ledger_mutants.toml drop messages without a count, which a balance has to show. Those of
tests/sim/presence_mutants.toml disturb wills or the events of clients, which a generated deployment has to report.
"""

import os
import re
import shlex
import subprocess
import sys
import time
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PROGRAM = "tests/cluster_sim_test"
AUDIT_PROGRAM = "tests/deployment_sim_test"
AUDIT_TEST = "Deployments.the_audit_reports_exactly_the_events_that_a_mutant_drops"
SEEDS_MAX = 500


def load(kind="cluster"):
    return tomllib.loads((ROOT / f"tests/sim/{kind}_mutants.toml").read_text())


def mutate(mutant):
    """Returns the text of the mutant's source file with its replacement."""
    text = (ROOT / "appliance" / mutant["file"]).read_text()
    if text.count(mutant["old"]) != 1:
        raise ValueError(f"{mutant['file']} does not contain exactly one {mutant['old']!r}")
    return text.replace(mutant["old"], mutant["new"])


def directed_test(mutant: dict[str, str]) -> str:
    """Returns the full name of the mutant's directed test."""
    return mutant["test"] if "." in mutant["test"] else f"{mutant.get('suite', 'Cluster')}Scenario.{mutant['test']}"


def simulator(mutant: dict[str, str]) -> str:
    """Returns the program that has to find the mutant."""
    if "program" in mutant:
        return f"tests/{mutant['program']}"
    return AUDIT_PROGRAM if "places" in mutant else PROGRAM


def build(mutant, build_dir, program):
    """Compiles the mutant and links the simulator with it, with the options of the build.

    The mutant runs only briefly, so it has no optimization and no debug information. Its path is the same in each run, for the
    compiler cache.
    """
    commands = subprocess.check_output(["ninja", "-t", "commands", simulator(mutant)], cwd=build_dir, text=True).splitlines()
    source, compiled = program.with_suffix(".cc"), program.with_suffix(".o")
    source.write_text('#include "base/coding.h"\n' + mutate(mutant))
    compiler = shlex.split(next(line for line in reversed(commands) if "/sim_parts.dir/" in line and " -c " in line))
    subprocess.run([*compiler[: compiler.index("-MD")], "-w", "-O0", "-g0", "-c", source, "-o", compiled], cwd=build_dir,
                   check=True)
    linker = shlex.split(commands[-1].split("&&")[1])
    linker[linker.index("-o") + 1] = program
    subprocess.run([linker[0], compiled, "-Wl,--allow-multiple-definition,--strip-debug", *linker[1:]], cwd=build_dir,
                   check=True)


def failure(program, test, **variables):
    """Returns the output of a test if it fails, otherwise an empty text."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PH_SIM_")}
    result = subprocess.run([program, f"--gtest_filter={test}"], env=environment | variables,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    return result.stdout if result.returncode else ""


def failing_seed(program, test, first_choice):
    """Returns a seed with which the test fails, or None."""
    output = failure(program, test, PH_SIM_SEED=str(first_choice)) or failure(program, test, PH_SIM_SEEDS=str(SEEDS_MAX))
    command = re.search(r"tools/dev sim --cluster --seed (\d+)", output)
    return int(command[1]) if command else None


def examine(mutant, program, original):
    """Returns whether the simulator finds the mutant, and a description."""
    if "places" in mutant:
        output = "".join(failure(program, AUDIT_TEST, PH_SIM_MUTANT=place) for place in mutant["places"])
        return not output, output or f"the audit reports the loss at {', '.join(mutant['places'])}"
    if "holder" in mutant:
        report = re.search(f"the balance of {mutant['holder']} .*", failure(program, mutant["test"]))
        if report and (output := failure(original, mutant["test"])):
            return False, f"the simulator FAILS WITHOUT the mutant\n{output}"
        return bool(report), report[0] if report else "the balance has NO DIFFERENCE"
    if "complaint" in mutant:
        report = re.search(f".*{mutant['complaint']}.*", failure(program, mutant["test"]))
        if report and (output := failure(original, mutant["test"])):
            return False, f"the simulator FAILS WITHOUT the mutant\n{output}"
        return bool(report), report[0] if report else "NO SEED has the complaint"
    suite = mutant.get("suite", "Cluster")
    directed, seeds = directed_test(mutant), f"{suite}Seeds.keep_all_promises"
    if not failure(program, directed):
        return False, "the directed test PASSES"
    if "seed" not in mutant:
        output = failure(original, directed)
        return not output, f"the simulator FAILS WITHOUT the mutant\n{output}" if output else "the directed test fails"
    seed = failing_seed(program, seeds, mutant["seed"])
    if seed is None:
        return False, f"{SEEDS_MAX} seeds PASS"
    if output := failure(original, f"{directed}:{seeds}", PH_SIM_SEED=str(seed)):
        return False, f"the simulator FAILS WITHOUT the mutant\n{output}"
    advice = "" if seed == mutant["seed"] else f"; set `seed = {seed}` to avoid the search"
    return True, f"the directed test and seed {seed} fail{advice}"


def main(build_dir, *names):
    mutants = load() | load("audit") | load("ledger") | load("presence")
    if unknown := set(names) - set(mutants):
        return f"no such mutant: {', '.join(sorted(unknown))}"
    folder = Path(build_dir).resolve() / "mutants"
    folder.mkdir(exist_ok=True)
    survivors = []
    for name in names or mutants:
        start = time.monotonic()
        build(mutants[name], build_dir, folder / name)
        found, description = examine(mutants[name], folder / name, Path(build_dir) / simulator(mutants[name]))
        print(f"{name} ({time.monotonic() - start:.0f} s): {description}", flush=True)
        if found:
            (folder / name).unlink()
        else:
            survivors.append(name)
    return f"not found: {', '.join(survivors)}" if survivors else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
