"""Stored records: reads their table, generates appliance/disk_formats.toml from it, and checks that the code uses it.

The compiler checks the rest: names, overlapping prefixes, and that an owner's policy is that of the table. The rules are in
appliance/store/docs/disk_formats.md.
"""
import pathlib
import re
import tomllib
from collections.abc import Iterable
from typing import NamedTuple

TABLE = "appliance/base/stored_records.h"
RELEASE_FEATURES = "appliance/base/release_features.h"
GENERATED = "appliance/disk_formats.toml"
ROW = re.compile(r'    \{"(?P<name>\w+)", (?P<place>keys|rows|kFile|kInside)(?:\("(?P<prefix>[^"]+)"\))?, '
                 r'(?:version\((?P<version>\d+)\)|as\("(?P<of>\w+)"\)|kNoVersion), "(?P<since>[\d.]+)", '
                 r'(?P<damaged>\w+), (?P<newer>\w+)(?:, (?P<needs>\w+))?\},')
PLACES = {"keys": "store", "rows": "tables", "kFile": "file", "kInside": "inside"}
CALLS = {"fail": "refuse", "skip": "skipping", "remove": "removing"}  # by which an owner applies a policy
READ_WITH = {"seen_parts": "seen_page", "post_batch_times": "post_batch", "link_frame": "interest",
             "spool_chained_cursor": "spool_cursor"}  # one reader has both

VERSION_NUMBER = re.compile(r"^(?:inline )?constexpr (?:u?int\d*_t|char|int) (k\w*(?:Version|Format)) = \d+;", re.M)
# No formats of stored data: update files, and the protocol between nodes, which both sides agree on.
WITHOUT_FORMATS = ("appliance/host/", "appliance/codec/peer/frames.", "appliance/service/link/handshake.h")
KEY = re.compile(r'"[a-z]/[\w/-]*"')
WITHOUT_KEYS = (
    "appliance/core/migrate/", "appliance/service/events/tap.cc", "appliance/service/link/event_placer.cc",  # topics, scopes
    "appliance/store/spool/",  # the parts behind the prefix of a log
    # Their constants are tied to the table by a static_assert.
    "appliance/port/keyed_store.h", "appliance/store/table/table_types.h", "appliance/service/link/pending_far_acks.h")
COMPARISON = re.compile(r'[<>=!]=? DataLevel::v(?<! = DataLevel::v)|DataLevel::v\w+ [<>=!]|'
                        r'(?:[=!]= |starts_with\(|is_older\(.*)"\d+\.\d+\.\d*"')
HEAD = """\
# Written by `tools/dev reference` from base/stored_records.h, which explains the members. Change the source, not this file.
# The rules are in store/docs/disk_formats.md.

# The previous release, which can read all data of this version until `upgrade finalize`. Update files contain it.
readable_from = "{previous}"

# A kind with a `level` is written only from that data level on.
[format]
"""


class Kind(NamedTuple):
    name: str
    place: str
    prefix: str
    version: int  # 0: it has none of its own
    version_of: str
    since: str
    damaged: str
    newer: str
    needs: str


class ReleaseFeature(NamedTuple):
    since: str
    waits: str  # the text for operators


def order(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))


def project_version(root: pathlib.Path) -> str:
    version: str = re.findall(r"project\(posthouse VERSION ([0-9.]+)", (root / "CMakeLists.txt").read_text())[0]
    return version


def row_lines(root: pathlib.Path) -> list[str]:
    body = (root / TABLE).read_text().partition("kKinds[] = {\n")[2].partition("\n};")[0]
    return [code for line in body.split("\n") if (code := line.partition("//")[0].rstrip())]


def kinds(root: pathlib.Path) -> list[Kind]:
    return [Kind(row["name"], PLACES[row["place"]], row["prefix"] or "", int(row["version"] or 0), row["of"] or "",
                 row["since"], row["damaged"], row["newer"], row["needs"] or "")
            for line in row_lines(root) if (row := ROW.fullmatch(line))]


def release_features(root: pathlib.Path) -> dict[str, ReleaseFeature]:
    rows = re.findall(r'\{ReleaseFeature::(\w+),\s+DataLevel::v(\w+),\s+"([^"]*)"\}', (root / RELEASE_FEATURES).read_text())
    return {name: ReleaseFeature(level.replace("_", "."), waits) for name, level, waits in rows}


def released(root: pathlib.Path) -> dict[str, dict[str, int]]:
    """Returns the entries of the releases before this version. They are the only part of the file that is not generated."""
    entries = tomllib.loads((root / GENERATED).read_text())["release"]
    return {version: entry for version, entry in entries.items() if order(version) < order(project_version(root))}


def formats_of(table: Iterable[Kind], release: str) -> dict[str, int]:
    return {kind.name: kind.version for kind in table if kind.version and order(kind.since) <= order(release)}


def generated(root: pathlib.Path) -> str:
    """Returns the text of disk_formats.toml."""
    table, features, project = kinds(root), release_features(root), project_version(root)
    entries = {**released(root), project: formats_of(table, project)}
    out = HEAD.format(previous=max(released(root), key=order))
    for kind in table:
        members = {kind.place: kind.prefix or True, "version": kind.version, "as": kind.version_of,
                   "level" if kind.needs else "since": features[kind.needs].since if kind.needs else kind.since,
                   "damaged": kind.damaged, "newer": kind.newer}
        texts = (f'{key} = "{value}"' if isinstance(value, str) else f"{key} = {str(value).lower()}"
                 for key, value in members.items() if value)
        out += f"{kind.name} = {{ {', '.join(texts)} }}\n"
    out += "\n# Newest version of each format that a release reads. Entries of published releases never change."
    for release, entry in entries.items():
        out += f'\n[release."{release}"]\n' + "".join(f"{name} = {version}\n" for name, version in entry.items())
    return out


def check_releases(root: pathlib.Path, table: list[Kind]) -> list[str]:
    """The table must describe each release as its entry does, so a released format can neither change nor vanish."""
    entries, project = released(root), project_version(root)
    faults = [f"{TABLE}: {kind.name}: {kind.since} is no release" for kind in table if kind.since not in (*entries, project)]
    for release, reads in entries.items():
        claimed = formats_of(table, release)
        faults += [f"{TABLE}: {name}: release {release} reads {f'version {reads[name]}' if name in reads else 'no version'} "
                   "of it; a released row stays, and a new version gets a new row that needs a data level"
                   for name in {**reads, **claimed} if reads.get(name) != claimed.get(name)]
    return faults + [f"{TABLE}: {kind.name}: older releases would find it inside their records, so it needs a data level"
                     for kind in table if entries and kind.since == project and kind.place == "inside" and not kind.needs]


def check_source(name: str, code: str) -> list[str]:
    faults = []
    if not name.startswith(WITHOUT_FORMATS):
        faults += [f"{name}: {constant} is the version of a disk format; take it from {TABLE}"
                   for constant in VERSION_NUMBER.findall(code)]
    if not name.startswith(WITHOUT_KEYS):
        faults += [f"{name}: {key} is a key prefix; take it from {TABLE}" for key in KEY.findall(code)]
    if name.endswith(".h") and f'#include "{TABLE.removeprefix("appliance/")}"' in code:
        faults.append(f"{name}: only .cc files include {TABLE}; declare the constant `extern`")
    return faults + [f"{name}: `{line.strip()}` compares releases; ask for a feature of {RELEASE_FEATURES}"
                     for line in code.split("\n") if COMPARISON.search(line)]


def check_owners(table: list[Kind], code: str) -> list[str]:
    used = set(re.findall(r'stored::(\w+)\(\s*"(\w+)"', code))
    faults = []
    for kind in table:
        needed = [call for call, applies in (("prefix", kind.prefix), ("version", kind.version)) if applies]
        faults += [f'{TABLE}: no owner calls stored::{call}("{kind.name}")' for call in needed if (call, kind.name) not in used]
        call = CALLS.get(kind.damaged)
        if call and used.isdisjoint((call, name) for name in (kind.name, kind.version_of, READ_WITH.get(kind.name))):
            faults.append(f'{TABLE}: no owner applies the policy of {kind.name}: call stored::{call}("{kind.name}", ...)')
    return faults


def check(root: pathlib.Path, names: Iterable[str]) -> list[str]:
    table = kinds(root)
    faults = [f"{TABLE}: `{line.strip()}` is no row of literals on one line"
              for line in row_lines(root) if not ROW.fullmatch(line)]
    sources = {name: re.sub(r"(?m)(^|\s)//.*", "", (root / name).read_text()) for name in names
               if name.startswith("appliance/") and name.endswith((".h", ".cc")) and not name.endswith("_test.cc")
               and name not in (TABLE, RELEASE_FEATURES)}
    for name, code in sources.items():
        faults += check_source(name, code)
    faults += check_owners(table, "".join(sources.values())) + check_releases(root, table)
    if generated(root) != (root / GENERATED).read_text():
        faults.append(f"{GENERATED} is out of date: run `tools/dev reference`")
    return faults
