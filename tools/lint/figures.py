"""Checks that a page which quotes a measured figure agrees with docs/performance.md.

A quote is a link from the figure to its section. The title of the link has the words that stand before the figure there:

    [3.0 KiB](docs/performance.md#compared-with-other-brokers "Each connected client adds")

The title is the first cell of a row, and the figure is then in the second cell, so that the figure of a competitor does not
count. Or the title is the beginning of a sentence, and the figure is in its rest. In the README's table of results, each figure
must be a quote.
"""
import os
import pathlib
import re
from collections.abc import Iterator

SOURCE = "docs/performance.md"
HEADLINES = "README.md"
QUOTE = re.compile(r'\[(?P<figure>[^][]+)\]\((?P<path>[^)#\s]*performance\.md)#(?P<anchor>[\w-]+) "(?P<words>[^"]+)"\)')
RESULTS = re.compile(r"^\| measurement \| result \|.*\n((?:\|.*\n?)+)", re.M)
SECOND_CELL = re.compile(r"^\|[^|\n]*\|([^|\n]*)\|", re.M)


def sections(text: str) -> dict[str, str]:
    """Returns the text below each heading, without bold marks, by the heading's anchor."""
    _, *parts = re.split(r"^#+ (.*)", text.replace("**", ""), flags=re.M)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-"): body for title, body in zip(parts[::2], parts[1::2])}


def measured(section: str, words: str) -> list[str]:
    """Returns the second cell of each row, and the rest of each sentence, that begins with the words."""
    cells = re.findall(rf"^\| {re.escape(words)} \| ([^|]*?) \|", section, re.M)
    prose = " ".join(re.sub(r"^\|.*", "", section, flags=re.M).split())
    return cells + re.findall(rf"(?:^|(?<=[.:] )){re.escape(words)} (.*?)\.(?= |$)", prose)


def quote_fault(page: str, quote: re.Match[str], source: dict[str, str]) -> str:
    figure, place = quote["figure"], f'"{quote["words"]}" in {SOURCE}#{quote["anchor"]}'
    target = os.path.normpath(os.path.join(os.path.dirname(page), quote["path"]))
    if target != SOURCE:
        return f"links to {target}, which is not {SOURCE}"
    found = measured(source.get(quote["anchor"], ""), quote["words"])
    if len(found) != 1:
        return f"{len(found)} rows or sentences begin with {place}; a quote needs one"
    is_equal = re.search(rf"(?<![\w.,]){re.escape(figure)}(?!\w|[.,]\d)", found[0])
    return "" if is_equal else f'quotes {figure}, but {place} has "{found[0]}"'


def unquoted_results(text: str) -> Iterator[tuple[int, str]]:
    """Yields the offset and the text of a fault for each result with a figure that is no quote."""
    for table in RESULTS.finditer(text):
        for cell in SECOND_CELL.finditer(text, table.start(1), table.end(1)):
            if re.search(r"\d", QUOTE.sub("", cell[1])):
                yield cell.start(), f"a result has a figure without a link to its row in {SOURCE} (tools/lint/figures.py)"


def check(root: pathlib.Path, files: list[str]) -> list[str]:
    pages = {name: (root / name).read_text() for name in files if name.endswith(".md")}
    source, faults = sections(pages.get(SOURCE, "")), []
    for page, text in pages.items():
        found = [(quote.start(), quote_fault(page, quote, source)) for quote in QUOTE.finditer(text)]
        if page == HEADLINES:
            found += unquoted_results(text)
        faults += [f"{page}:{text.count(chr(10), 0, offset) + 1}: {fault}" for offset, fault in sorted(found) if fault]
    return faults
