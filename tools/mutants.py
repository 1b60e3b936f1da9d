"""Checks that the cluster simulator finds faults: `tools/dev sim --mutants [NAME...]`.

Each mutant of tests/sim/cluster_mutants.toml removes one rule from a copy of a source file. Only this copy is compiled.
The linker reads it before the libraries of the build, so its functions replace those of the original. The mutant's
directed test has to fail, and so does one of the first 500 random seeds.
"""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PROGRAM = "tests/cluster_sim_test"
SEEDS_MAX = 500


def load():
    return tomllib.loads((ROOT / "tests/sim/cluster_mutants.toml").read_text())


def mutate(mutant):
    """Returns the text of the mutant's source file with its replacement."""
    text = (ROOT / "appliance" / mutant["file"]).read_text()
    if text.count(mutant["old"]) != 1:
        raise ValueError(f"{mutant['file']} does not contain exactly one {mutant['old']!r}")
    return text.replace(mutant["old"], mutant["new"])


def build(mutant, build_dir, program):
    """Compiles the mutant and links the simulator with it, with the options of the build."""
    commands = subprocess.check_output(["ninja", "-t", "commands", PROGRAM], cwd=build_dir, text=True).splitlines()
    source, compiled = program.with_suffix(".cc"), program.with_suffix(".o")
    source.write_text(mutate(mutant))
    compiler = shlex.split(next(line for line in commands if line.endswith("/sim/node.cc")))
    subprocess.run([*compiler[: compiler.index("-MD")], "-w", "-c", source, "-o", compiled], cwd=build_dir, check=True)
    linker = shlex.split(commands[-1].split("&&")[1])
    linker[linker.index("-o") + 1] = program
    subprocess.run([linker[0], compiled, "-Wl,--allow-multiple-definition", *linker[1:]], cwd=build_dir, check=True)


def failure(program, test):
    """Returns the output of a test if it fails, otherwise an empty text."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PH_SIM_")}
    result = subprocess.run([program, f"--gtest_filter={test}"], env=environment | {"PH_SIM_SEEDS": str(SEEDS_MAX)},
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    return result.stdout if result.returncode else ""


def main(build_dir, *names):
    mutants = load()
    if unknown := set(names) - set(mutants):
        return f"no such mutant: {', '.join(sorted(unknown))}"
    if output := failure(Path(build_dir) / PROGRAM, "*"):
        return f"{output}\nThe simulator fails without a mutant."
    survivors = []
    for name in names or mutants:
        with tempfile.TemporaryDirectory() as folder:
            program = Path(folder) / name
            build(mutants[name], build_dir, program)
            suite = mutants[name].get("suite", "Cluster")
            directed = failure(program, f"{suite}Scenario." + mutants[name]["test"])
            seed = re.search(r"PH_SIM_SEED=(.*)", failure(program, f"{suite}Seeds.keep_all_promises"))
        print(f"{name}: the directed test {'fails' if directed else 'PASSES'};",
              f"seed {seed[1]}" if seed else f"{SEEDS_MAX} seeds PASS", flush=True)
        if not (directed and seed):
            survivors.append(name)
    return f"not found: {', '.join(survivors)}" if survivors else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
