"""Disk formats: appliance/disk_formats.toml lists each of them, and a version writes only what the release before it reads.

The reason and the way to change a format are in appliance/store/docs/disk_formats.md.
"""
import re
import tomllib

TABLE = "appliance/disk_formats.toml"
CONSTANT = re.compile(r"^(?:inline )?constexpr (?:u?int\d*_t|char|int) (k\w*(?:Version|Format)) = (\d+);", re.M)
# No formats of stored data: update files, and the protocol between nodes, which both sides agree on.
WITHOUT_FORMATS = ("appliance/host/", "appliance/codec/peer/frames.", "appliance/service/relay/handshake.h")


def order(version):
    return tuple(int(part) for part in version.split("."))


def constants(root, names):
    """Returns {(file, constant): value} of all version numbers in the sources."""
    found = {}
    for name in names:
        if not name.startswith("appliance/") or name.startswith(WITHOUT_FORMATS) or not name.endswith((".h", ".cc")):
            continue
        for constant, value in CONSTANT.findall((root / name).read_text()):
            found[name.removeprefix("appliance/"), constant] = int(value)
    return found


def check(root, names):
    if not (root / TABLE).is_file():
        return []
    table = tomllib.loads((root / TABLE).read_text())
    project = re.search(r"project\(posthouse VERSION ([0-9.]+)", (root / "CMakeLists.txt").read_text())[1]
    sources = constants(root, names)
    faults = []
    writes, reads = {}, {}
    for name, entry in table["format"].items():
        written = sources.get((entry["file"], entry["writes"]))
        readable = sources.get((entry["file"], entry.get("reads", entry["writes"])))
        if written is None or readable is None:
            faults.append(f"{TABLE}: format {name}: a constant is missing in appliance/{entry['file']}")
            continue
        writes[name], reads[name] = written, readable
    listed = {(entry["file"], entry[key]) for entry in table["format"].values() for key in ("writes", "reads") if key in entry}
    faults += [f"appliance/{file}: {name} is the version of a disk format that {TABLE} does not list"
               for file, name in sorted(sources.keys() - listed)]

    releases = table["release"]
    if releases.get(project) != reads:
        lines = "\n".join(f"{name} = {version}" for name, version in reads.items())
        faults.append(f'{TABLE}: the entry of this version must be:\n[release."{project}"]\n{lines}')
    older = [version for version in sorted(releases, key=order) if order(version) < order(project)]
    unreadable = {version: [name for name, written in writes.items() if written > releases[version].get(name, 0)]
                  for version in older}
    if older and unreadable[older[-1]]:
        faults.append(f"{TABLE}: release {older[-1]} cannot read what this version writes: {', '.join(unreadable[older[-1]])}; "
                      "write the new version one release after the one that reads it")
    oldest = project
    for version in reversed(older):
        if unreadable[version]:
            break
        oldest = version
    if table["readable_from"] != oldest:
        faults.append(f'{TABLE}: readable_from must be "{oldest}"')
    return faults
