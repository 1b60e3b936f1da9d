"""Finds the names by which C++ sources read the fields of JSON documents.

A reader is a function of codec/json/read.h, a lookup of Boost.JSON, or a function or lambda that passes a parameter on to a
reader. A name is a literal, or a variable of a loop over literals or over a table of them.
"""
import re

# The position of the name among the arguments.
READERS = {name: 1 for name in ("text_field", "number_field", "real_field", "flag_field", "find_text", "for_each_object",
                                "text_list", "member_or_null")} | {"if_contains": 0, "contains": 0, "at": 0, "find_pointer": 0}
TEXT = r'R"(?P<fence>[^(\s]*)\(.*?\)(?P=fence)"|"(?:[^"\\\n]|\\.)*"|\'(?:[^\'\\\n]|\\.)\''
NAME = re.compile(r'"(/?[A-Za-z_][\w./]*)"')
DEFINITION = re.compile(r"^ *(?!return )(?:[\w:<>*&]+ )+(\w+)\((?=[^;{[]*\)(?: const)? \{)|\b(\w+) = \[[^\]]*\]\(", re.M)


def plain(source):
    """Returns the source without comments, and without the content of texts that are no names."""
    def keep(found):
        return found[0] if NAME.fullmatch(found[0]) else ("" if found[0].startswith("//") else '""') + "\n" * found[0].count("\n")

    return re.sub(TEXT + r"|//[^\n]*", keep, source, flags=re.S)


def enclosed(source, start):
    """Returns the parts between the bracket at `start` and its partner, and the position behind the partner."""
    parts, depth, begin = [], 0, start + 1
    for found in re.compile(r"[][(){},]").finditer(source, start):
        depth += (found[0] in "([{") - (found[0] in ")]}")
        if depth == 0 or (depth == 1 and found[0] == ","):
            parts.append(source[begin:found.start()].strip())
            begin = found.end()
        if depth == 0:
            break
    return parts, begin


def arguments(source, readers):
    """Yields the position of each call of a reader, and the expression of its name."""
    for call in re.finditer(r"\b(\w+)\(", source):
        for position in readers.get(call[1], ()):
            parts = enclosed(source, call.end() - 1)[0]
            if position < len(parts):
                yield call.start(), parts[position]


def readers_of(source, known):
    """Returns `known` with the readers that the source defines."""
    readers = {name: set(positions) for name, positions in known.items()}
    definitions = []
    for found in DEFINITION.finditer(source):
        parameters, end = enclosed(source, found.end() - 1)
        begin = source.index("{", end)
        names = [re.sub(r".*\W", "", each.split(" = ")[0], flags=re.S) for each in parameters]
        definitions.append((found[1] or found[2], names, source[begin:enclosed(source, begin)[1]]))
    grown = True
    while grown:
        grown = False
        for name, parameters, body in definitions:
            positions = {parameters.index(passed) for _, passed in arguments(body, readers) if passed in parameters}
            if not positions <= readers.get(name, set()):
                readers.setdefault(name, set()).update(positions)
                grown = True
    return readers


def values_of(expression, before):
    """Returns the names for which an expression can stand. `before`: the source up to it."""
    if not expression.isidentifier():
        return NAME.findall(expression) if NAME.fullmatch(expression) else []
    if loops := re.findall(rf"for \([^;()]*\b{expression} :\s+\{{([^}}]*)\}}\)", before):
        return NAME.findall(loops[-1])
    for variables, table in re.findall(r"for \(const auto& \[([\w, ]+)\] : (\w+)\)(?:(?!\n\}).)*\Z", before, re.S):
        rows = re.search(table + r"\[\] = \{", before)
        if rows and expression in (variables := variables.split(", ")):
            return [name for row in enclosed(before, rows.end() - 1)[0] if row
                    for name in NAME.findall(enclosed(row, 0)[0][variables.index(expression)])]
    return []


def reads(text, shared=None):
    """Returns the line and the name of each read. `shared`: further readers, which other files define."""
    source = plain(text)
    found = []
    for at, passed in arguments(source, readers_of(source, {name: {n} for name, n in (READERS | (shared or {})).items()})):
        found += [(at, name) for name in values_of(passed, source[:at])]
    found += [(each.start(), each[1]) for each in re.finditer(r'\["(\w+)"\](?! =[ \n]|\.emplace_)', source)]
    for table in re.finditer(r"\blist_text\(", source):
        headings = enclosed(source, table.end() - 1)[0][1]
        found += [(table.start(), name) for name in re.findall(r'\{"(\w+)",', headings)]
    return sorted({(source.count("\n", 0, at) + 1, part) for at, name in found for part in name.split("/") if part})


def writes(text):
    """Returns the names under which a source writes fields without columns."""
    in_objects = re.findall(r'\{"(\w+)",|\["(\w+)"\](?: =[ \n]|\.emplace_)', plain(text))
    in_text = re.findall(r'\bput_text_member\(\w+, "(\w+)"|\.append\(R?"[(,]*\\?"(\w+)\\?":', text)
    return {one or other for one, other in in_objects + in_text}
