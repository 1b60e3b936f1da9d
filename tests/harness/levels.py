"""Data levels, and nodes with a backlog whose delivery depends on a setting."""
import json
import subprocess

from harness import senders
from harness.appending import append, wait_lines
from harness.waiting import wait_until
import plyvel

OLD, CURRENT = "0.5.0", "0.6.0"  # the level of an upgraded directory, and that of a new or finalized one
LOWER = ["0.2.0", "0.3.0", "0.4.0"]  # further levels of the directories that a node opens


def at_level(node, level):
    """Gives a new node an empty store with this level. The lowest one has no marker (appliance/io/data_level_marker.h)."""
    store = node.data / "store"
    node.data.mkdir(exist_ok=True)
    plyvel.DB(str(store), create_if_missing=True).close()
    if level != "0.2.0":
        (store / "CURRENT").rename(store / "CURRENT.leveldb")
        (store / "CURRENT").write_text(f"CURRENT/ the data level is {level}, and older releases cannot open this directory\n")
    return node


def as_upgraded(node, creator=None):
    """Gives a new node a store that has the level OLD after the start. Without `creator`, the store is empty and was never
    finalized, so the rules that delete data wait. Otherwise that program creates it, and the node needs a listener."""
    if not creator:
        return at_level(node, "0.2.0")
    own = node.program, node.tables
    # The creator may refuse the node's own settings.
    node.program, node.tables = creator, {name: node.tables[name] for name in ("node", "api", "listener")}
    node.write_config()
    node.start().stop()
    node.program, node.tables = own
    node.write_config()
    return node


def level_of(node):
    return node.status()["data_level"]


def upgrade(node, *arguments):
    return node.command("upgrade", *arguments, "--config", node.config_path)


def finalize(node):
    done = upgrade(node, "finalize")
    assert done.returncode == 0, done.stderr


def check_rollback(node, version):
    done = upgrade(node, "check-rollback", version, "--json")
    answer = json.loads(done.stdout)
    assert done.returncode == (0 if answer["possible"] else 1), done
    assert answer["possible"] == (not answer["features"] and not answer["obstacles"])
    assert all(row["remedy"] in done.stderr for row in answer["obstacles"])
    return answer


def obstacles(node, version):
    return [row["code"] for row in check_rollback(node, version)["obstacles"]]


def snapshot(folder):
    return {path: (path.lstat().st_mode, path.lstat().st_mtime_ns, path.is_file() and path.read_bytes())
            for path in [folder, *folder.rglob("*")]}


class Backlog:
    """A gateway whose events wait for an absent receiver. Subclasses enable one feature."""
    COUNT = 100

    def __init__(self, net, creator=None):
        self.far = net.receiver()
        self.route = {"name": "all", "to": ["next"]}
        self.node = as_upgraded(net.edge("gw", [self.far], routes=[self.route], listener=True), creator)
        self.lines = [f"{number} pw=secret" for number in range(self.COUNT)]
        for table, key, value in self.enable(net):
            table[key] = value
        self.node.write_config()
        self.node.start()
        self.send("".join(line + "\n" for line in self.lines).encode())
        wait_until(self.node.waiting, 30)

    def send(self, text):
        append(self.node.source_dir / "app/1.log", text)

    def expected(self):
        return self.lines

    def check_arrived(self):
        self.node.wait_idle()
        assert wait_lines(self.far, "app", self.COUNT) == self.expected()


class Origin(Backlog):
    def enable(self, net):
        route = {"name": "app", "topics": ["app"], "to": ["next"]}
        self.node.tables["route"].insert(0, route)
        return [(route, "origin", True)]

    def send(self, text):
        subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(self.node.mqtt_port), "-t", "app", "-q", "1", "-l"],
                       input=text, check=True, timeout=60)


class Input(Backlog):
    def enable(self, net):
        return [(self.node.tables, "input", [{"name": "web", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}])]

    def send(self, text):
        assert senders.post(self.node, "/events/app", text).status == 200


class Redaction(Backlog):
    def enable(self, net):
        return [(self.route, "filter", [{"mask": "secret"}])]

    def expected(self):
        return [line.replace("secret", "***") for line in self.lines]


class Encoding(Backlog):
    def enable(self, net):
        return [(self.node.tables["agent"], "category", [{"match": ["app"], "encoding": "utf-16"}])]

    def send(self, text):
        super().send(text.decode().encode("utf-16"))


class LogTree(Backlog):
    def enable(self, net):
        (self.node.folder / "logs").mkdir()
        return [(self.node.tables["agent"], "directory", [{"dir": self.node.folder / "logs", "category": "app"}])]

    def send(self, text):
        append(self.node.folder / "logs/1.log", text)


BACKLOGS = Backlog.__subclasses__()
