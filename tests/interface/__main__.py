"""Lists the public interface of a posthouse program, and compares listings. README.md has the rules.

  list PROGRAM SOURCES            prints the listing
  verify PROGRAM SOURCES LISTING  fails unless LISTING is the listing of the program
  compare LISTING                 fails if an entry of the previous release is missing or changed in LISTING
"""
import concurrent.futures
import difflib
import pathlib
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent))

import bucket_scenario  # noqa: E402
import cluster_scenario  # noqa: E402
import declared  # noqa: E402
import events_scenario  # noqa: E402
import files_scenario  # noqa: E402
import fleet_scenario  # noqa: E402
import inputs_scenario  # noqa: E402
import listing  # noqa: E402
from probe import Probe  # noqa: E402

SCENARIOS = (files_scenario, events_scenario, cluster_scenario, inputs_scenario, bucket_scenario, fleet_scenario)


def generate(program, sources):
    if not (sources / "appliance/main.cc").exists():
        sys.exit(f"{sources} does not have the sources of posthouse")
    with tempfile.TemporaryDirectory(prefix="interface-") as folder:
        probe = Probe(program, pathlib.Path(folder))
        try:
            declared.add_verbs(probe)
            declared.add_keys(probe, sources)
            declared.add_alarm_codes(probe.listing, sources)
            with concurrent.futures.ThreadPoolExecutor() as pool:  # the scenarios mostly wait, and share no node
                list(pool.map(lambda scenario: scenario.add(probe), SCENARIOS))
        finally:
            probe.end()
    return probe.listing.text()


def main(action="", *arguments):
    paths = [pathlib.Path(argument).resolve() for argument in arguments]
    if (action, len(paths)) == ("list", 2):
        sys.stdout.write(generate(*paths))
        return 0
    if (action, len(paths)) == ("verify", 3):
        faults = list(difflib.unified_diff(paths[2].read_text().splitlines(), generate(*paths[:2]).splitlines(),
                                           arguments[2], arguments[0], n=0, lineterm=""))
    elif (action, len(paths)) == ("compare", 1):
        faults = listing.faults(paths[0].read_text(), HERE)
    else:
        print(__doc__, file=sys.stderr)
        return 2
    sys.stdout.writelines(fault + "\n" for fault in faults)
    return 1 if faults else 0


sys.exit(main(*sys.argv[1:]))
