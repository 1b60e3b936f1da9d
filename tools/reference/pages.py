"""The text of each generated page."""
import itertools
import pathlib
import re
from collections.abc import Iterable
from typing import Any

from program import Program

NOTICE = "<!-- Written by `tools/dev reference`. Change the source, not this page. -->\n"
# A MetricFamily in the sources: its name, its help in one or several literals, and perhaps its label.
FAMILY = re.compile(r'\{\s*"([a-z][a-z0-9_]+)",\s*((?:"(?:[^"\\]|\\.)+"\s*)+)(?:,\s*"(\w+)")?\s*\}')
DECLARES_METRICS = re.compile(r"\bMetricFamily\b|\bkMetrics\[\]|_total\"")
COMMON_FLAGS = {"--json", "--config", "--socket", "--node"}
METRIC_GROUPS = {"route": "Routes", "spool": "Spools", "dead": "Dead letters", "upstream": "Upstreams",
                 "bridge": "MQTT upstreams", "agent": "Agent", "receiver": "Receiver", "files": "Received files",
                 "lsd": "LSD", "mqtt": "MQTT", "cluster": "Cluster", "etcd": "Cluster", "table": "Cluster",
                 "replica": "Cluster", "fleet": "Fleet"}


def plain(text: str) -> str:
    """Returns text of the program that Markdown shows as it is, with its code in backticks."""
    parts = " ".join(text.split()).split("`")
    return "`".join(part if index % 2 else re.sub(r"([\\*<\[])", r"\\\1", part) for index, part in enumerate(parts))


def table(head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    titles = list(head)
    lines = [titles, ["---"] * len(titles), *([cell.replace("|", "\\|") for cell in row] for row in rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def command(row: Any) -> str:
    out = f"\n### posthouse {row['usage']}\n\n{plain(row['description'][0].upper() + row['description'][1:])}."
    if row["aliases"]:
        out += f" Other names: {', '.join(f'`{name}`' for name in row['aliases'])}."
    common = [name for option in row["options"] for name in option["names"] if name in COMMON_FLAGS]
    if common:
        out += f" Takes {', '.join(f'`{name}`' for name in common)}."
    own = [option for option in row["options"] if not COMMON_FLAGS.intersection(option["names"])]
    if own:
        out += "\n\n" + table(("argument", "meaning"), (
            (f"`{' '.join([', '.join(option['names']), option['value']]).strip()}`",
             plain(option["description"]) + (f" (default: `{option['default']}`)" if option["default"] else ""))
            for option in own))
    return out.rstrip("\n") + "\n" + (f"\n```text\n{row['notes'].strip()}\n```\n" if row["notes"] else "")


def commands(program: Program) -> str:
    out = NOTICE + """# Commands

The exit code is 0 for success, 1 for a failure or a problem that was found, and 2 for invalid arguments or configuration. Many
commands take these flags:

""" + table(("flag", "meaning"), (
        ("`--json`", "print one JSON document, whose fields stay in later releases"),
        ("`-c`, `--config FILE`", "the node's configuration; default: `$POSTHOUSE_CONFIG`, or `/etc/posthouse/posthouse.toml`"),
        ("`--socket PATH`", "the Unix socket of the node; default: that of the configuration"),
        ("`--node NAME`", "run the request on this node of the cluster")))
    for group, rows in itertools.groupby(program.document("commands"), lambda row: str(row["group"])):
        out += f"\n## {group}\n" + "".join(map(command, rows))
    return out


def alarms(program: Program) -> str:
    out = NOTICE + """# Alarms

An alarm lasts as long as its cause. `posthouse alarms list` shows the active ones with their details, and
`posthouse alarms explain CODE` prints a row of this page.
"""
    rows = program.document("alarms", "explain", "--json")["data"]
    for severity, meaning in (("critical", "The node accepts no data, or data is at risk."), ("error", "An operator must act."),
                              ("warning", "The node continues, but needs attention.")):
        out += f"\n## {severity.capitalize()}\n\n{meaning}\n\n" + table(("code", "cause", "remedy"), (
            (f"`{row['code']}`", plain(row["cause"]), plain(row["remedy"])) for row in rows if row["severity"] == severity))
    return out


def members(body: Any) -> list[str]:
    return [name for content in body.get("content", {}).values() for name in content["schema"].get("properties", {})]


def api(program: Program) -> str:
    def code(names: Iterable[str]) -> str:
        return ", ".join(f"`{name}`" for name in names if name != "node")

    rows = [(f"`{method.upper()} {path}`",
             plain(operation.get("summary", "")) + (" Needs no key." if operation.get("security") == [] else ""),
             code(parameter["name"] for parameter in operation["parameters"] if parameter["in"] == "query"),
             code(members(operation.get("requestBody", {}))))
            for path, methods in sorted(program.openapi()["paths"].items()) for method, operation in sorted(methods.items())]
    return NOTICE + """# Routes of the HTTP API

[api.md](../api.md) describes keys, pages, limits, and the parameter `node`. `GET /api-docs` of a node has the type and the
meaning of each parameter and member, and those of the responses.

""" + table(("route", "effect", "query", "members of the request"), rows)


def families(tree: pathlib.Path) -> dict[str, tuple[str, str]]:
    """Returns the help and the label of each metric. No single node has all of them, so they come from the sources."""
    found = {}
    for path in sorted(tree.glob("appliance/**/*")):
        if path.suffix not in (".h", ".cc") or path.name.endswith("_test.cc") or "node_modules" in path.parts:
            continue
        source = re.sub(r"^\s*//.*", "", path.read_text(), flags=re.M)
        for name, literals, label in FAMILY.findall(source) if DECLARES_METRICS.search(source) else []:
            text = "".join(re.findall(r'"((?:[^"\\]|\\.)+)"', literals)).replace('\\"', '"')
            if text.endswith(".") and " " in text:
                found[name] = text, label
    return found


def metrics(tree: pathlib.Path) -> str:
    out = NOTICE + """# Metrics

A node has the metrics of the parts that it runs; [monitoring.md](../monitoring.md) shows how to collect them. A name that
ends with `_total` is a counter, one with `_duration_seconds` a histogram, and each other one a gauge.

Besides the label in the table, a metric has those of its subject: `route` and `target`; `upstream` and `receiver`; `peer`;
`gateway`; `path` for a disk or certificate; `plane` for a loop; `code` and `severity` for alarms.
"""
    groups: dict[str, list[tuple[str, str, str]]] = {title: [] for title in ("Node", *METRIC_GROUPS.values())}
    for name, (text, label) in sorted(families(tree).items()):
        groups[METRIC_GROUPS.get(name.split("_")[0], "Node")].append((f"`posthouse_{name}`", label and f"`{label}`", plain(text)))
    return out + "".join(f"\n## {title}\n\n" + table(("metric", "label", "meaning"), rows)
                         for title, rows in groups.items() if rows)
