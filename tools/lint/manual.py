"""Checks the Markdown pages: each link has its target, the README reaches each page, and each verb, flag and key exists.
A page of a task describes the present product, so it names no release.

The verbs come from docs/reference/commands.md and the keys from config/posthouse.toml. A test compares both with the program.
"""
import os
import pathlib
import re
import tomllib
from collections.abc import Iterator

import formats

START = "README.md"
COMMANDS = "docs/reference/commands.md"
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.M | re.S)
SPAN = re.compile(r"`([^`\n]+)`")
LINK = re.compile(r'\]\(([^)\s]+)\)|<img src="([^"]+)"')
# The program at the start of a command, also behind ssh or in a pipe, with the rest of that command.
CALL = re.compile(r"(?:^\s*|[$|;&('\"] *|@\S+ |\b(?:sudo|until|do) )posthouse ([a-z][^|;&#<>'\")\n]*)", re.M)
KEY = re.compile(r"[a-z_]+(?:\.[a-z_0-9]+)+")
TASK_PAGE = re.compile(r"docs/(?!upgrade\.md)[^/]+")
RELEASE = re.compile(r"(?:(?<![\d.])0|(?<=[Rr]elease )\d+)\.\d+\.\d+(?!\.?\d)")
FILE_ENDINGS = {"md", "h", "cc", "py", "toml", "sock", "service", "key", "crt", "csr", "journal", "damaged", "log", "example",
                "xz"}
# Verbs that the help hides, and flags that each verb accepts.
HIDDEN_VERBS = {"ssh", "helper", "manual", "commands", "completion"}
COMMON_FLAGS = {"--help", "--config", "--socket"}


class Names:
    """The verbs with their flags, and the keys."""

    def __init__(self, root: pathlib.Path) -> None:
        self.flags: dict[str, set[str]] = {}
        for section in (root / COMMANDS).read_text().split("\n### posthouse ")[1:]:
            verb = " ".join(re.findall(r"(?<!\S)[a-z][a-z-]*(?!\S)", section.partition("\n")[0])[:2])
            self.flags.setdefault(verb, set(COMMON_FLAGS)).update(re.findall(r"--[a-z][a-z-]*", section))
        self.keys = formats.keys_in((root / formats.REFERENCE).read_text())

    def command_fault(self, line: str) -> str:
        words = line.split()
        verb = next((one for one in (" ".join(words[:2]), words[0]) if one in self.flags), "")
        if verb:
            unknown = [flag for flag in re.findall(r"(?<!\S)--[a-z][a-z-]*", line) if flag not in self.flags[verb]]
            return f"`posthouse {verb}` has no flag {unknown[0]}" if unknown else ""
        is_group = any(one.startswith(words[0] + " ") for one in self.flags)
        if words[0] in HIDDEN_VERBS or is_group and not (words[1:] and re.fullmatch("[a-z][a-z-]*", words[1])):
            return ""
        return f"there is no command `posthouse {' '.join(words[:1 + is_group])}`"

    def key_fault(self, name: str) -> str:
        """A name counts as a key if it begins with a table of the configuration."""
        table, _, last = name.rpartition(".")
        if self.keys.get(name.partition(".")[0]) != "table" or name in self.keys:
            return ""
        is_inner = self.keys.get(table, "table") != "table"  # a member of an inline table
        return "" if is_inner or last in FILE_ENDINGS else f"there is no setting {name}"

    def table_faults(self, table: dict[str, object], path: str = "") -> Iterator[str]:
        for key, value in table.items():
            name = f"{path}.{key}" if path else key
            if name not in self.keys:
                yield f"there is no setting {name}"
            for inner in value if isinstance(value, list) else [value]:
                if self.keys.get(name) == "table" and isinstance(inner, dict):
                    yield from self.table_faults(inner, name)


def name_faults(names: Names, text: str) -> Iterator[tuple[int, str]]:
    """Yields the offset and the text of each fault."""
    for block in FENCE.finditer(text):
        if block[1] == "toml":
            try:
                yield from ((block.start(), fault) for fault in names.table_faults(tomllib.loads(block[2])))
            except tomllib.TOMLDecodeError as error:
                yield block.start(), f"invalid TOML: {error}"
        elif block[1] in ("", "sh", "console"):
            for call in CALL.finditer(block[2]):
                yield block.start(2) + call.start(1), names.command_fault(call[1])
    for span in SPAN.finditer(without_blocks(text)):
        for call in CALL.finditer(span[1]):
            yield span.start(), names.command_fault(call[1])
        if key := KEY.fullmatch(span[1].partition(" = ")[0].strip("[]")):
            yield span.start(), names.key_fault(key[0])


def release_faults(text: str) -> Iterator[tuple[int, str]]:
    """The output of a command may show a version."""
    for release in RELEASE.finditer(without_blocks(text, "console")):
        yield release.start(), f"names the release {release[0]}; move that to upgrade.md or the changelog"


def without_blocks(text: str, language: str | None = None) -> str:
    """Replaces the fenced blocks, or those of one language, by spaces, so that offsets stay."""
    return FENCE.sub(lambda block: re.sub(r"[^\n]", " ", block[0]) if language in (None, block[1]) else block[0], text)


def anchors(text: str) -> set[str]:
    titles = re.findall(r"^#+ (.*)", without_blocks(text), re.M)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


def links(page: str, text: str) -> Iterator[tuple[int, str, str]]:
    """Yields the offset, the file and the anchor of each link into the repository."""
    for link in LINK.finditer(SPAN.sub(lambda span: " " * len(span[0]), without_blocks(text))):
        path, _, anchor = (link[1] or link[2]).partition("#")
        if "://" not in path:
            yield link.start(), os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page, anchor


def check(root: pathlib.Path, files: list[str]) -> list[str]:
    pages = {name: (root / name).read_text() for name in files if name.endswith(".md")}
    names, faults = Names(root), []
    for page, text in pages.items():
        found = list(name_faults(names, text))
        if TASK_PAGE.fullmatch(page):
            found += release_faults(text)
        for offset, target, anchor in links(page, text):
            if not (root / target).exists():
                found.append((offset, f"links to {target}, which does not exist"))
            elif anchor and target in pages and anchor not in anchors(pages[target]):
                found.append((offset, f"{target} has no heading #{anchor}"))
        faults += [f"{page}:{text.count(chr(10), 0, offset) + 1}: {fault}" for offset, fault in sorted(found) if fault]
    reached, left = {START}, [START]
    while left:
        page = left.pop()
        further = {target for _, target, _ in links(page, pages[page]) if target in pages} - reached
        reached |= further
        left += further
    return faults + [f"{page}:1: no chain of links leads here from {START}" for page in pages if page not in reached]
