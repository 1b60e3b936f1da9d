"""A listing of the public interface, and its comparison with the listing of a release.

Each line is `ENTRY => VALUE`. A set that may grow, such as the values of a key, has one entry for each member.
"""
import collections
import re
import tomllib

SEPARATOR = " => "
PRESENT = "yes"
JSON_TYPES = {bool: "boolean", int: "integer", float: "number", str: "string", list: "array", dict: "object", type(None): "null"}
# Programs branch on the values of these fields, so the values are entries, too.
ENUMERATED = re.compile(r"^\.(code|schema)$|\.as$")
# These fields are null or not depending on the moment. The entry has both types if the value has one of them.
SOMETIMES_NULL = {"drain_seconds": "number", "accepted_seconds": "number", "arrived_seconds": "number"}


class Listing:
    def __init__(self):
        self.values = collections.defaultdict(set)

    def add(self, entry, value=PRESENT):
        self.values[entry].add(str(value))

    def __contains__(self, entry):
        return entry in self.values

    def add_document(self, prefix, value, path=""):
        """Adds the type of each field of a JSON document. The rows of an array share their entries."""
        kind, usual = JSON_TYPES[type(value)], SOMETIMES_NULL.get(path.rsplit(".", 1)[-1])
        for one in (usual, "null") if usual and kind in (usual, "null") else (kind,):
            self.add(f"{prefix}: json {path or '.'}", one)
        if ENUMERATED.search(path):
            self.add(f"{prefix}: json {path} is {value}")
        if kind == "object":
            for name, member in value.items():
                self.add_document(prefix, member, f"{path}.{name}")
        if kind == "array":
            for row in value:
                self.add_document(prefix, row, path + "[]")

    def text(self):
        return "".join(sorted(f"{entry}{SEPARATOR}{'|'.join(sorted(values))}\n" for entry, values in self.values.items()))


def entries(text):
    return dict(line.split(SEPARATOR, 1) for line in text.splitlines())


def breaks(released, current):
    """Returns a line for each entry of a release that is missing or has another value."""
    return [f"{entry}{SEPARATOR}{value}, now {current.get(entry, 'missing')}"
            for entry, value in released.items() if current.get(entry) != value]


def faults(current, folder):
    """Compares the text of a listing with that of the release in `folder`. Returns the breaks that have no exception, and the
    exceptions that have no break."""
    found = [f"{path.stem}: {line}" for path in sorted(folder.glob("releases/*.txt"))
             for line in breaks(entries(path.read_text()), entries(current))]
    excused, unused = set(), []
    for exception in tomllib.loads((folder / "exceptions.toml").read_text()).get("exception", []):
        for mask in exception["breaks"]:
            pattern = re.compile(".*".join(map(re.escape, mask.split("*"))))
            matched = set(filter(pattern.fullmatch, found))
            excused |= matched
            if not matched:
                unused.append(f"exceptions.toml: no break matches {mask}")
    return [line for line in found if line not in excused] + unused
