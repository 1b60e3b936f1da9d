"""Reads the classes and functions of C++ files with universal-ctags, and checks the sizes of classes."""
import collections
import json
import re
import subprocess
import tomllib

FUNCTION_AIM, MEMBER_AIM = 40, 25
RECORD = "appliance/large_classes.toml"


class Tags:
    """Functions by file, and the functions and data members of each class."""

    def __init__(self, root, names):
        self.functions = collections.defaultdict(set)  # file: qualified names of definitions
        self.members = collections.defaultdict(lambda: (set(), set()))  # class: (functions, data members)
        self.classes = {}  # class: (file, first line, last line)
        listing = subprocess.run(
            ["ctags", "--output-format=json", "--languages=C++", "--langmap=C++:.h.cc", "--kinds-C++=cfmps",
             "--fields=+neSZK", "-f", "-", "-L", "-"], cwd=root, input="\n".join(names), stdout=subprocess.PIPE, text=True,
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
        elif kind == "function":
            self.functions[tag["path"]].add(path)
        if kind in ("function", "prototype"):
            self.members[scope][0].add((name, re.sub(r"\s|\b\w+(?=[,)=])", "", tag.get("signature", ""))))
        elif kind == "member":
            self.members[scope][1].add(name)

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
        functions, members = (len(part) for part in tags.members[path])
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
