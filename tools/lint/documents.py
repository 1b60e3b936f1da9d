"""Checks that documents name things that exist.

  references  every Markdown file that a source or document names is in the repository
  subjects    ARCHITECTURE.md: the table "subject | folders" names each room, and only folders that exist
  rooms       ARCHITECTURE.md: the table "floor | rooms | contents" lists the folders of each floor
  routes      each page: the tables "step | function | file" name functions that the file defines
"""
import os
import pathlib
import re

ROUTES = "ARCHITECTURE.md"
DOCUMENT = re.compile(r"(?<![\w./:*{}-])[\w./-]*\w\.md\b")
HEADER = re.compile(r"\|\s*step\s*\|\s*function\s*\|\s*file\s*\|")
LINK = re.compile(r"\]\(([^)]+)\)")
FUNCTION = re.compile(r"`([\w:~]+)`")
FLOOR = re.compile(r"\| \d+ `(\w+)/` \| ([^|]*) \|")


def missing_documents(root, names):
    documents = ["/" + name for name in names if name.endswith(".md")]
    faults = []
    for name in names:
        if not name.endswith((".h", ".cc", ".py", ".sh", ".md", ".toml", ".txt")) or "/corpus/" in name or name.startswith("tests/tools/"):
            continue
        source = (root / name).read_text(errors="replace")
        for found in DOCUMENT.finditer(source):
            leaf = "/" + str(pathlib.PurePosixPath(found.group().lstrip("./")))
            if any(known.endswith(leaf) for known in documents):
                continue
            line = source.count("\n", 0, found.start()) + 1
            faults.append(f"{name}:{line}: names {found.group()}, which is not in the repository")
    return faults


def missing_functions(root, page, tags):
    faults, in_table, tables = [], False, 0
    for number, line in enumerate((root / page).read_text().split("\n"), 1):
        if HEADER.match(line):
            in_table, tables = True, tables + 1
        elif not line.startswith("|"):
            in_table = False
        elif in_table and not line.startswith("| ---"):
            _, _, functions, files, _ = line.split("|")
            link = LINK.search(files)
            named = FUNCTION.findall(functions)
            if not link or not named:
                faults.append(f"{page}:{number}: a step needs a function and a link to its file")
            for function in named if link else []:
                file = os.path.normpath(os.path.join(os.path.dirname(page), link.group(1)))
                if not tags.defines(file, function):
                    faults.append(f"{page}:{number}: {file} does not define {function}")
    return faults if tables or page != ROUTES else [f"{ROUTES}:1: no table of steps"]


def wrong_rooms(root, names):
    faults, floors = [], 0
    for number, line in enumerate((root / ROUTES).read_text().split("\n"), 1):
        row = FLOOR.match(line)
        if not row:
            continue
        floors += 1
        parts = [name.split("/") for name in names if name.startswith(f"appliance/{row.group(1)}/") and name.endswith(".cc")]
        rooms = sorted({part[2] for part in parts if len(part) > 3})
        if sorted(row.group(2).replace("`", "").split()) != rooms:
            faults.append(f"{ROUTES}:{number}: the rooms of {row.group(1)}/ are {' '.join(rooms)}")
    return faults if floors else [f"{ROUTES}:1: no table of floors"]


def wrong_subjects(root, names):
    _, header, rest = (root / ROUTES).read_text().partition("| subject | folders |\n")
    if not header:
        return [f"{ROUTES}:1: no table of subjects"]
    rows = rest.partition("\n\n")[0].splitlines()
    named = {folder for row in rows for folder in re.findall(r"`([\w/]+)`", row.split("|")[2])}
    sources = [name.split("/") for name in names if name.startswith("appliance/") and name.endswith(".cc")]
    rooms = {"/".join(parts[1:3]) for parts in sources if len(parts) > 3}
    return ([f"{ROUTES}:1: no subject has the room {room}" for room in sorted(rooms - named)] +
            [f"{ROUTES}:1: a subject names {folder}, which is no folder" for folder in sorted(named)
             if not (root / "appliance" / folder).is_dir()])


def check(root, names, tags):
    steps = [fault for page in names if page.endswith(".md") for fault in missing_functions(root, page, tags)]
    return missing_documents(root, names) + wrong_subjects(root, names) + wrong_rooms(root, names) + steps
