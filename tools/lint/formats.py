"""Disk formats: appliance/disk_formats.toml lists each of them, and a version writes only what the release before it reads.
New formats and new keys of the configuration need a row in the table of features.

The reason and the way to change a format are in appliance/store/docs/disk_formats.md.
"""
import re
import tomllib

TABLE = "appliance/disk_formats.toml"
FEATURES = "appliance/host/revisions/features.cc"
REFERENCE = "config/posthouse.toml"
RECORDINGS = "tests/golden/previous"
CONSTANT = re.compile(r"^(?:inline )?constexpr (?:u?int\d*_t|char|int) (k\w*(?:Version|Format)) = (\d+);", re.M)
# No formats of stored data: update files, and the protocol between nodes, which both sides agree on.
WITHOUT_FORMATS = ("appliance/host/", "appliance/codec/peer/frames.", "appliance/service/link/handshake.h")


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


def features_in(source):
    """Returns the rows of kFeatures, each as {member: text}."""
    rows = re.findall(r"\{\s*(\.name = .*?)\}", source, re.S)
    return [{member: text or flag for member, text, flag in re.findall(r'\.(\w+) =\s+(?:"([^"]*)"|(true|false))', row)}
            for row in rows]


def keys_in(reference):
    """Returns {table or key: its type and range} of the output of `posthouse config reference`."""
    keys, table, comment = {}, "", ""
    for line in reference.split("\n"):
        if header := re.fullmatch(r"#\[+([\w.]+)\]+", line):
            table = header[1]
            keys[table] = "table"
        elif key := re.match(r"#(\w+) = ", line):
            keys[f"{table}.{key[1]}"] = comment.rpartition("\n(")[2].partition(";")[0].replace("\n", " ")
        comment = f"{comment}\n{line[2:]}" if line.startswith("# ") else ""
    return keys


def check_features(features, formats, keys, releases):
    faults = []
    for row in features:
        where = f"{FEATURES}: feature `{row['name']}`"
        if row.get("since") not in releases or "restricts_access" not in row or not (is_opt_in(row) or row.get("format")):
            faults.append(f"{where} needs a version of {TABLE} as .since, .restricts_access, and .key, .format or .needs_level")
        parent = row.get("key", "").rpartition(".")[0]
        inner = [row["key"]] if keys.get(parent, "").startswith("array") else []  # of the tables in an array
        faults += [f"{where}: there is no {member} {row[member]}"
                   for member, known in (("key", [*keys, *inner]), ("format", formats))
                   if row.get(member) and row[member] not in known]
    return faults


def check_keys(root, keys, features, release):
    """Compares the keys with those of a release, which refuses a configuration with any other key or value."""
    rows = tomllib.loads((root / RECORDINGS / "releases.toml").read_text())["release"]
    listed = [root / RECORDINGS / row["name"] / "keys.txt" for row in rows if row.get("version") == release]
    if not listed or not listed[0].is_file():
        return [f"{RECORDINGS}: release {release} has no recording"]
    before = dict(line.split(" ", 1) for line in listed[0].read_text().splitlines())
    later = [row for row in features if row.get("key") and is_later(row, release)]
    whole = [row["key"] for row in later if not row.get("value")]
    faults = []
    for key, values in keys.items():
        if before.get(key) == values or any(f"{key}.".startswith(f"{one}.") for one in whole):
            continue
        choices = set(re.findall(r'"([^"]*)"', values)) - set(re.findall(r'"([^"]*)"', before.get(key, "")))
        if key not in before or not choices:
            faults.append(f"{FEATURES}: release {release} lacks the key {key} or its range; add a row with this .key")
        else:
            faults += [f'{FEATURES}: release {release} lacks {key} = "{value}"; add a row with this .key and .value'
                       for value in sorted(choices - {row.get("value") for row in later if row["key"] == key})]
    return faults


def is_opt_in(feature):
    """Returns true if an upgraded node uses the feature only after a step of its operator."""
    return bool(feature.get("key")) or feature.get("needs_level") == "true"


def is_later(feature, release):
    return re.fullmatch(r"[0-9.]+", feature.get("since", "")) and order(feature["since"]) > order(release)


def unreadable_formats(writes, features, release, reads):
    """Returns the formats that are written without a decision of the operator, and that the release neither reads nor
    leaves alone."""
    def declared(name):
        return any(row.get("format") == name and is_later(row, release) and (is_opt_in(row) or name not in reads)
                   for row in features)
    return [name for name, written in writes.items() if written > reads.get(name, 0) and not declared(name)]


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
    features, keys = features_in((root / FEATURES).read_text()), keys_in((root / REFERENCE).read_text())
    faults += check_features(features, table["format"], keys, releases)
    unreadable = {version: unreadable_formats(writes, features, version, releases[version]) for version in older}
    if older:
        faults += check_keys(root, keys, features, older[-1])
    if older and unreadable[older[-1]]:
        faults.append(f"{TABLE}: release {older[-1]} cannot read what this version writes: {', '.join(unreadable[older[-1]])}; "
                      f"write it only at the new data level, and add a row with .needs_level to {FEATURES}")
    oldest = project
    for version in reversed(older):
        if unreadable[version]:
            break
        oldest = version
    if table["readable_from"] != oldest:
        faults.append(f'{TABLE}: readable_from must be "{oldest}"')
    return faults
