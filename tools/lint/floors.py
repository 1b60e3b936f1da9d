"""Checks includes against appliance/floors.toml: floors, exceptions, library headers, clock reads."""
import fnmatch
import pathlib
import re
import tomllib

INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]', re.M)
CLOCK = re.compile(r"\b(?:steady_clock|system_clock|high_resolution_clock|utc_clock)::now\b|\bgettimeofday\s*\(|"
                   r"\bclock_gettime\s*\(|\b(?:std::)?time\s*\(\s*(?:nullptr|NULL|0|&)|\bstd::random_device\b")


def line_of(source, at):
    return source.count("\n", 0, at) + 1


def blank(match):
    """Returns spaces and the line breaks of a literal or comment, so that line numbers stay correct."""
    return re.sub(r"[^\n]", " ", match.group())


def without_comments(source, strings=True):
    pattern = r'//[^\n]*|/\*.*?\*/'
    if strings:
        pattern = r'"(?:\\.|[^"\\\n])*"|' + pattern
    return re.sub(pattern, blank, source, flags=re.S)


def allowed(name, places):
    """Returns true if appliance/NAME is one of the files or lies in one of the folders."""
    return any(name.startswith(place + "/") or fnmatch.fnmatchcase(name, place) for place in places)


def room_of(name):
    """Returns the folder of appliance/NAME, or an empty string for files directly in appliance/."""
    folder = str(pathlib.PurePosixPath(name).parent)
    return "" if folder == "." else folder


def layer_of(law, room):
    """Returns the number of the room's layer within its floor."""
    floor, _, name = room.partition("/")
    layers = law.get("layers", {}).get(floor, [["*"]])
    return next((number for number, rooms in enumerate(layers) if name in rooms), layers.index(["*"]))


def check_include(law, name, header):
    """Returns the reason why appliance/NAME may not include "HEADER", or an empty string if it may."""
    floors = law["floors"]
    here, there = room_of(name), room_of(header)
    floor_here, floor_there = here.split("/")[0], there.split("/")[0]
    if not here or here == there:
        return ""
    if floor_there not in floors:
        return f"includes {header}, which is on no floor"
    if floors.index(floor_there) < floors.index(floor_here):
        return ""
    if floor_there == floor_here and (here.startswith(there + "/") or there.startswith(here + "/")):
        return ""
    if floor_there == floor_here and layer_of(law, there) < layer_of(law, here):
        return ""
    if any((edge["from"], edge["to"]) == (here, there) for edge in law["edge"]):
        return ""
    if floor_there == floor_here:
        return f"includes {header}: another room of its own floor ({floor_here})"
    return f"includes {header}: {floor_there} is a floor above {floor_here}"


def check(root, names):
    law = tomllib.loads((root / "appliance/floors.toml").read_text())
    faults = []
    for path in names:
        if not path.startswith("appliance/"):
            continue
        name = path.removeprefix("appliance/")
        source = (root / path).read_text(errors="replace")
        floor = name.split("/")[0]
        if "/" in name and floor not in law["floors"]:
            faults.append(f"{path}:1: {floor} is not a floor of appliance/floors.toml")
            continue
        code = without_comments(source, strings=False)
        includes = list(INCLUDE.finditer(code))
        for found in includes:
            where = f"{path}:{line_of(source, found.start())}"
            kind, header = found.groups()
            if kind == '"':
                if header.startswith("support/") and name.endswith("_test.cc"):
                    continue
                if not (root / "appliance" / header).exists():
                    faults.append(f'{where}: includes "{header}", which is not a file of appliance/')
                elif why := check_include(law, name, header):
                    faults.append(f"{where}: {why}")
            rules = [rule for rule in law["header"]
                     if any(fnmatch.fnmatchcase(header, pattern) for pattern in rule["match"])]
            if rules and not allowed(name, rules[-1]["allow"]):
                faults.append(f"{where}: <{header}> only in {', '.join(rules[-1]['allow'])}: {rules[-1]['why']}")
        own = name.removesuffix(".cc") + ".h"
        if name.endswith(".cc") and (root / "appliance" / own).exists() and includes and includes[0].group(2) != own:
            faults.append(f'{path}:{line_of(source, includes[0].start())}: its own header "{own}" comes first')
        if not allowed(name, law["clock"]["allow"]):
            for found in CLOCK.finditer(without_comments(source)):
                faults.append(f"{path}:{line_of(source, found.start())}: reads a clock or the system's randomness "
                              f"({found.group().strip('( ')}): {law['clock']['why']}")
    return faults
