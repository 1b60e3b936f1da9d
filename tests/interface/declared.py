"""The entries that a program or its sources declare: verbs, flags, configuration keys, routes, metrics and alarm codes."""
import re

# The help leaves these verbs out.
HIDDEN_VERBS = {"": ["manual", "commands", "completion", "helper", "ssh", "firstboot", "health", "console", "journal"],
                "completion": ["bash"], "spool": ["dead-letter"],
                "system": ["open-data", "follow-members", "save-clock", "follow-clock"]}
# An option in the help of CLI11. Version 2.1 prints a default as `=VALUE`, later versions as ` [VALUE]`.
OPTION = re.compile(r"^  (?P<names>[\w,-]+)(?P<value> (?:TEXT|U?INT|FLOAT)(?::\{(?P<choices>[^}]*)\}|:\w+ in \[[^\]]*\])?"
                    r"(?:(?:=| \[)(?P<default>[^\s\]]+)\]?)?)?(?P<many> \.\.\.)?(?P<required> REQUIRED)?", re.M)
# "Subcommands", or the title of a task.
VERB_TITLES = r"(?!Options|Positionals)[A-Z][\w ]+"
TABLE = re.compile(r"#\[\[?([\w.]+)\]\]?")
# The first argument of an alarm is its code: add(to, "code", ...), to.push_back({"code", ...}), found("code", ...).
ALARM_SOURCE = re.compile(r"\b(?:Alarm|AgentAlarm|Conditions|BlockedCategory|Obstacle|StoreFinding)\b|alarms_\.update")
ALARM_START = re.compile(r'\badd\(\s*to,|\bfound\(|\b(?:to|out|wrong|of_configuration)\.push_back\(\s*\{'
                         r'|alarms_\.update\(\{\{|\breturn \{(?=")|\bCondition \w+\{')
FIRST_ARGUMENT = re.compile(r"(?:[^,()]|\([^()]*(?:\([^()]*\)[^()]*)*\))*")
# The values of these labels come from the scenario or the machine.
FREE_LABELS = {"code", "level", "method", "node", "path", "peer", "receiver", "route", "severity", "target", "upstream",
               "version", "worker"}


def section(help_text, title):
    return "".join(re.findall(rf"^{title}:\n((?: .*\n)+)", help_text, re.M))


def add_verbs(probe, path=(), parent_help=None):
    """Adds the verb `path` with its flags, arguments and verbs. CLI11 answers an unknown verb with the help of its parent."""
    text = probe.run(*path, "--help").stdout
    if text == parent_help:
        return
    listing, verb = probe.listing, " ".join(("verb", *path))
    listing.add(verb)
    for option in OPTION.finditer(section(text, "Options")):
        for name in set(option["names"].split(",")) - {"-h", "--help"}:
            listing.add(f"{verb}: flag {name}", "required" if option["required"] else "value" if option["value"] else "switch")
            add_values(listing, f"{verb}: flag {name}", option)
    arguments = list(OPTION.finditer(section(text, "Positionals")))
    for number, argument in enumerate(arguments, 1):
        add_values(listing, f"{verb}: argument {number}", argument)
    for count in range(sum(bool(argument["required"]) for argument in arguments), len(arguments) + 1):
        listing.add(f"{verb}: takes {count} arguments")
    names = [name for line in re.findall(r"^  ([\w-]+(?:, ?[\w-]+)*)", section(text, VERB_TITLES), re.M)
             for name in re.split(", ?", line)]
    for name in dict.fromkeys(names + HIDDEN_VERBS.get(" ".join(path), [])):
        add_verbs(probe, (*path, name), text)


def add_values(listing, prefix, option):
    for choice in option["choices"].split(",") if option["choices"] else []:
        listing.add(f"{prefix} takes {choice}")
    if option["many"]:
        listing.add(f"{prefix} repeats")
    if option["default"] and "--config" not in option["names"]:  # some verbs name this default only in their description
        listing.add(f"{prefix} default", option["default"])


def reference(probe):
    """Returns the header of each table, and the facts of each key: `string: "a" or "b"; default "a"`."""
    headers, keys, table = {}, {}, None
    for block in probe.run("config", "reference").stdout.split("\n\n"):
        comment, _, last = block.strip().rpartition("\n")
        if found := TABLE.fullmatch(last):
            table = found[1]
            headers[table] = last[1:]
        elif found := re.match(r"#(\w+) = ", last):
            keys[table, found[1]] = comment[comment.rindex("\n# (") + 4:-1].replace("\n# ", " ")
    return headers, keys


def add_key(listing, name, facts):
    kind, presence = facts.split("; ")[:2]
    for one in kind.split(":")[0].split(" or "):
        listing.add(f"key {name}: takes {one}")
    for choice in [] if kind.startswith("rate") else re.findall(r'"([^"]*)"', kind):  # a rate has examples instead
        listing.add(f"key {name}: takes \"{choice}\"")
    if presence != "required":
        listing.add(f"key {name}: default", presence.removeprefix("default ") if presence.startswith("default ") else "none")


def add_keys(probe, sources):
    """The reference has no old names of keys. The sources give the candidates, and the program names their present keys."""
    headers, keys = reference(probe)
    for (table, name), facts in keys.items():
        add_key(probe.listing, f"{table}.{name}", facts)
    code = "".join(path.read_text() for path in sorted(sources.glob("appliance/core/settings/*.cc")))
    old_names = {name: re.findall(r'\{"(\w+)", "(\w+)"\}', values)
                 for name, values in re.findall(r'\.formerly\("(\w+)"(.*)', code)}
    for table in headers:
        outer = [header for other, header in headers.items() if f"{table}.".startswith(f"{other}.")]
        done = probe.run("config", "check", "-", given="\n".join(outer + [f"{name} = 1" for name in old_names]))
        for old, new in re.findall(r"warning: `(\w+)` is the old name of `(\w+)`", done.stdout + done.stderr):
            facts = keys[table, new]
            for before, now in old_names[old]:
                facts = facts.replace(f'"{now}"', f'"{before}"')
            add_key(probe.listing, f"{table}.{old}", facts)


def alarm_codes(sources):
    """No scenario can raise every alarm, so the codes come from the sources that raise them."""
    codes = set()
    for path in sorted([*sources.glob("appliance/**/*.cc"), *sources.glob("appliance/**/*.h")]):
        code = "" if path.name.endswith("_test.cc") else path.read_text()
        for start in ALARM_START.finditer(code) if ALARM_SOURCE.search(code) else []:
            codes.update(re.findall(r'"([a-z]+(?:_[a-z]+)+)"', FIRST_ARGUMENT.match(code, start.end())[0]))
    return codes


def add_alarm_codes(listing, sources):
    for name in alarm_codes(sources):
        listing.add(f"alarm {name}")


def add_schema(listing, prefix, schema, path=""):
    """An entry for each type, because a request may accept further ones later."""
    kinds = schema.get("type", [])
    for kind in [kinds] if isinstance(kinds, str) else kinds:
        listing.add(f"{prefix} {path or '.'} is {kind}")
    for name, member in schema.get("properties", {}).items():
        add_schema(listing, prefix, member, f"{path}.{name}")
    if "items" in schema:
        add_schema(listing, prefix, schema["items"], path + "[]")


def add_routes(listing, openapi):
    for path, methods in openapi["paths"].items():
        for method, operation in methods.items():
            route = f"route {method.upper()} {re.sub(r'{[^}]*}', '{}', path)}"
            listing.add(route, "open" if operation.get("security") == [] else "with a key")
            for parameter in operation["parameters"]:
                if parameter["in"] == "query":
                    listing.add(f"{route}: query {parameter['name']}", parameter["schema"]["type"])
            for part, body in (("request", operation.get("requestBody", {})), ("response", operation["responses"]["2XX"])):
                for content in body.get("content", {}).values():
                    add_schema(listing, f"{route}: {part}", content["schema"])


def add_metrics(listing, text):
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M):
        listing.add(f"metric {name}", kind)
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.M):
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            listing.add(f"metric {name}: label {label}" + ("" if label in FREE_LABELS else f"={value}"))
