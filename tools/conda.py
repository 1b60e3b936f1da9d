"""Installs packages of conda-forge to a folder, unless it has them.

On a new machine this script installs the project's Python, so it also runs with that of Debian 12.
"""
import argparse
import asyncio
import pathlib
import shutil
import sys

import rattler


async def install(folder: pathlib.Path, wanted: list[str], without: list[str]) -> None:
    mark, request = folder / ".installed", repr((wanted, without))
    if mark.exists() and mark.read_text() == request:
        return
    print(f"Installing {', '.join(wanted)} of conda-forge in {folder}.", file=sys.stderr)
    records = await rattler.solve(["conda-forge"], wanted, virtual_packages=rattler.VirtualPackage.detect())
    shutil.rmtree(folder, ignore_errors=True)
    await rattler.install([record for record in records if record.name.normalized not in without], folder, show_progress=False)
    mark.write_text(request)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("packages", nargs="+", help="such as cmake=4.4")
    parser.add_argument("--without", nargs="+", default=[], metavar="NAME", help="dependencies to leave out")
    options = parser.parse_args()
    asyncio.run(install(options.folder.absolute(), options.packages, options.without))
