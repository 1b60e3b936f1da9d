"""The configurations of tests/jobs. A job copies blocks of the manual, and may change only where things are and what they are
called. So it runs with the timers, limits and protections that a user gets."""
import copy
import tomllib

from harness.node import Node
from harness.recipes import DOCS, Recipe
from harness.toml_text import document

ADDRESSES = {"upstream.addresses", "receiver.link", "receiver.lsd", "input.bind", "listener.bind",
             "route.to.mqtt", "route.to.topic"}
PATHS = {"node.data_dir", "api.socket", "agent.dir", "agent.directory.dir", "receiver.dir", "tls.ca", "tls.cert", "tls.key",
         "upstream.ca", "upstream.credentials_file", "upstream.password.file", "broker.jwt.secret_file"}
NAMES = {"node.name", "node.site", "upstream.name", "route.name", "route.categories", "route.to", "route.to.upstream"}
# An address without a login takes none of these keys.
LOGIN = {"upstream.username", "upstream.sasl"}


def settings_of(value, key=""):
    """Returns each setting as a pair of its dotted key and its value."""
    if isinstance(value, dict):
        return {pair for name, item in value.items() for pair in settings_of(item, f"{key}.{name}".lstrip("."))}
    if isinstance(value, list):
        return {pair for item in value for pair in settings_of(item, key)}
    return {(key, value)}


def block(page, *wanted, without=()):
    """Returns the first TOML block of a page, or a file of config/, that has each wanted key, or pair of key and value."""
    texts = [(DOCS.parent / page).read_text()] if page.startswith("config/") else Recipe(None, page).toml
    for tables in map(tomllib.loads, texts):
        pairs = settings_of(tables)
        found = pairs | {key for key, _ in pairs}
        if found.issuperset(wanted) and found.isdisjoint(without):
            return tables
    raise AssertionError(f"{page} has no example with {wanted}")


def combined(tables, example):
    """Returns a configuration with an example added, as a reader would add it. An entry replaces the one with its name or
    address, and a default route the default route. [[route.filter]] alone belongs to the last [[route]]."""
    def replaces(key, new, old):
        selects = {"categories", "topics"} & {*new, *old}
        return key == "route" and not selects or any(name in new and new[name] == old.get(name) for name in ("name", "bind"))

    result = copy.deepcopy(tables)
    for key, new in copy.deepcopy(example).items():
        old = result.get(key)
        if isinstance(old, dict):
            result[key] = combined(old, new)
        elif old and isinstance(old, list) and isinstance(old[0], dict):
            result[key] = ([*old[:-1], combined(old[-1], new)] if isinstance(new, dict) else
                           [entry for entry in old if not any(replaces(key, one, entry) for one in new)] + new)
        else:
            result[key] = new
    return result


def differences(pages, used):
    """Returns the settings that only one side has, except for addresses, paths and names."""
    given, used = settings_of(pages), settings_of(used)
    free = ADDRESSES | PATHS | NAMES
    return sorted([f"added: {key} = {value}" for key, value in used - given if key not in free]
                  + [f"left out: {key} = {value}" for key, value in given - used if key not in free | LOGIN])


class PageNode(Node):
    """A node that has no setting but those of take(). It checks that whenever it writes its configuration."""

    def __init__(self, net, name):
        self.pages = None
        super().__init__(net.program, net.folder, name, {})
        self.pages = []
        self.tables = {"node": {"name": name, "site": f"{name}-site", "data_dir": self.data}, "api": self.tables["api"]}
        net.nodes.append(self)

    def take(self, table, original, **changes):
        """Adds a table of the manual, such as "agent" or "agent.directory[]", and returns the node's copy."""
        *parents, name = table.removesuffix("[]").split(".")
        self.pages.append(tables_around([*parents, name], copy.deepcopy(original)))
        place, mine = self.tables, {**copy.deepcopy(original), **changes}
        for parent in parents:
            place = place.setdefault(parent, {})
        if table.endswith("[]"):
            place.setdefault(name, []).append(mine)
            return mine
        place.setdefault(name, {}).update(mine)
        return place[name]

    def write_config(self):
        if self.pages is not None:
            text = document(self.tables)
            assert differences(self.pages, tomllib.loads(text)) == [], self.name
            self.config_path.write_text(text)

    def start(self, seconds=60):
        self.write_config()
        return super().start(seconds)

    def flush(self, seconds=5):
        raise AssertionError("a flush would hide a stall")


def tables_around(names, content):
    return {names[0]: tables_around(names[1:], content)} if names else content
