#!/usr/bin/env python3
"""Prints the path of the previous release's package for a release of Debian: previous_package.py 12|13.

That is the published file, if the folder $PH_RELEASES has it. Otherwise the previous release builds it from the git history with
its own `tools/dev package`, which takes as long as any release build. build/previous keeps the result."""
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.previous import LAST, TREE  # noqa: E402


def package(debian):
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    name = f"posthouse_{LAST.version}+deb{debian}_{architecture}.deb"
    if (folder := os.environ.get("PH_RELEASES")) and pathlib.Path(folder, name).exists():
        return pathlib.Path(folder, name).absolute()
    kept = TREE / "build/previous" / name
    if not kept.exists():
        tree = kept.with_name(f"{LAST.commit}-clone")  # its tools need a repository
        print(f"$PH_RELEASES has no {name}, so it is built in {tree}.", file=sys.stderr)
        if not tree.exists():
            subprocess.run(["git", "clone", "--quiet", "--no-checkout", TREE, tree], check=True)
        for command in (["git", "checkout", "--quiet", "--detach", LAST.commit], ["tools/dev", "package", "--debian", debian]):
            subprocess.run(command, cwd=tree, stdout=sys.stderr, check=True)
        (tree / "build/package" / name).copy(kept)
    return kept


if __name__ == "__main__":
    print(package(sys.argv[1]))
