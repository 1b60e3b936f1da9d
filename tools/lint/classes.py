"""Reads the classes and functions of C++ files with universal-ctags, and checks the sizes of classes."""
import collections
import json
import re
import subprocess
import tomllib

FUNCTION_AIM, MEMBER_AIM = 40, 25
RECORD = "appliance/large_classes.toml"
DEFAULT_ARGUMENT = re.compile(r"=(?:[^,(){}]|\([^()]*\)|\{[^{}]*\})*")


def base_names(inherits):
    """Returns the names in a list of base classes, without their template arguments."""
    while (shorter := re.sub(r"<[^<>]*>", "", inherits)) != inherits:
        inherits = shorter
    return re.findall(r"[\w:]+", inherits)


def is_lent(tag):
    """Returns true if a function is part of each class that inherits it. A virtual one counts where it is overridden."""
    is_constructor = tag["name"].lstrip("~") == tag.get("scope", "").rpartition("::")[2]
    properties = set(tag.get("properties", "").split(","))
    return (tag.get("access") in ("public", "protected") and not is_constructor
            and not properties & {"virtual", "override", "final", "static", "delete", "default"})


class Tags:
    """Functions by file, and the functions and data members of each class."""

    def __init__(self, root, names):
        self.functions = collections.defaultdict(set)  # file: qualified names of definitions
        self.members = collections.defaultdict(lambda: (set(), set()))  # class: (functions, data members)
        self.classes = {}  # class: (file, first line, last line)
        self.bases = {}  # class: names of its base classes, as written
        self.lent = collections.defaultdict(set)  # class: the functions that count for its heirs, too
        listing = subprocess.run(
            ["ctags", "--output-format=json", "--languages=C++", "--langmap=C++:.h.cc", "--kinds-C++=cfmps",
             "--fields=+aneiSZK", "--fields-C++=+{properties}",
             "-f", "-", "-L", "-"], cwd=root, input="\n".join(names), stdout=subprocess.PIPE, text=True,
            check=True).stdout
        for line in listing.splitlines():
            tag = json.loads(line)
            if tag.get("_type") == "tag":
                self.add(tag)

    def add(self, tag):
        scope, name, kind = tag.get("scope", ""), tag["name"], tag["kind"]
        path = f"{scope}::{name}" if scope else name
        if kind in ("class", "struct"):
            self.classes.setdefault(path, (tag["path"], tag["line"], tag.get("end", tag["line"])))
            self.bases.setdefault(path, base_names(tag.get("inherits") or ""))
        elif kind == "function":
            self.functions[tag["path"]].add(path)
        if kind in ("function", "prototype"):
            # Only the declaration has the default arguments, and its definition is the same function.
            signature = DEFAULT_ARGUMENT.sub("", tag.get("signature", ""))
            function = (name, re.sub(r"\s|\b\w+(?=[,)])", "", signature))
            self.members[scope][0].add(function)
            if is_lent(tag):
                self.lent[scope].add(function)
        elif kind == "member":
            self.members[scope][1].add(name)

    def base(self, path, name):
        """Returns the class that `name` means among the bases of `path`; None if it belongs to a library."""
        scopes = path.split("::")[:-1]
        candidates = ("::".join([*scopes[:depth], name]) for depth in range(len(scopes), -1, -1))
        return next((known for known in candidates if known in self.classes and known != path), None)

    def ancestors(self, path):
        """Returns the direct and indirect bases of a class."""
        bases = {self.base(path, name) for name in self.bases[path]} - {None}
        return bases.union(*(self.ancestors(base) for base in bases))

    def size(self, path):
        """Returns the numbers of functions and data members of a class, with the inherited ones."""
        bases = self.ancestors(path)
        return (len(self.members[path][0]) + sum(len(self.lent[base]) for base in bases),
                sum(len(self.members[owner][1]) for owner in (path, *bases)))

    def defines(self, name, function):
        """Returns true if the file defines the function, which may be named with or without its outer scopes."""
        return any(known == function or known.endswith("::" + function) for known in self.functions[name])


def check(root, tags):
    """Returns a fault for each class above the limits whose size is not the recorded one. So such a class can only shrink."""
    recorded = tomllib.loads((root / RECORD).read_text())
    faults = []
    for path, (name, first, _) in tags.classes.items():
        if name.endswith("_test.cc") or name.startswith("tests/"):
            continue
        functions, members = tags.size(path)
        # A number below the limit is recorded as the limit.
        size = {"functions": max(functions, FUNCTION_AIM), "members": max(members, MEMBER_AIM)}
        key = re.sub(r"__anon\w+::|^ph::", "", path)
        is_large = functions > FUNCTION_AIM or members > MEMBER_AIM
        allowed = {"functions": FUNCTION_AIM, "members": MEMBER_AIM, **(recorded.pop(key, {}) if is_large else {})}
        where = f"{name}:{first}: {key} has {functions} functions and {members} data members"
        if any(size[part] > allowed[part] for part in size):
            faults.append(f"{where}; at most {allowed['functions']} and {allowed['members']}: split it")
        elif size != allowed:
            faults.append(f"{where}; lower its entry in {RECORD}")
    return faults + [f"{RECORD}:1: {key} is no large class; remove its entry" for key in recorded]
