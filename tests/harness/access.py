"""A broker with users and rules, and Mosquitto's programs as its clients."""
import subprocess
import time

import pytest

from harness.node import Node
from harness.waiting import patience, wait_until

SECONDS = 20


@pytest.fixture
def gateway(net, program, tmp_path):
    """Makes a node with one listener and the given [broker] and [[listener]] keys."""
    def make(broker=None, listener=None, start=True, **tables):
        port = net.ports.take()
        node = Node(program, tmp_path, "gw", {"listener": [{"bind": f"127.0.0.1:{port}", **(listener or {})}],
                                              "broker": {"workers": 2, **(broker or {})}, **tables})
        net.nodes.append(node)
        return node.start() if start else node
    return make


def passwd(path, users):
    """A password file of the real tool; a user that begins with '6' gets the older kind of hash."""
    path.touch()
    for name, password in users.items():
        kind = ["-H", "sha512"] if name.startswith("6") else []
        subprocess.run(["mosquitto_passwd", *kind, "-b", str(path), name, password], check=True, stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL)
    return path


def credentials(user):
    return [] if user is None else ["-u", user.partition(":")[0], "-P", user.partition(":")[2]]


def pub(node, topic="t", user=None, version="311", qos=1, message="m", *more):
    done = subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-V", version, "-t", topic, "-m", message, "-q", str(qos),
                           *credentials(user), *more], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=patience(SECONDS))
    return done.returncode, done.stdout


def refused(outcome):
    return outcome[0] != 0 and ("not authori" in outcome[1].lower() or "bad user" in outcome[1].lower()
                                or "banned" in outcome[1].lower())


class Sub:
    """mosquitto_sub in the background, with the received messages and its output."""

    def __init__(self, node, tmp_path, *filters, user=None, version="311", more=()):
        self.path = tmp_path / f"sub-{time.monotonic_ns()}"
        topics = [part for each in filters for part in ("-t", each)]
        self.process = subprocess.Popen(["stdbuf", "-oL", "mosquitto_sub", "-p", str(node.mqtt_port), "-V", version, "-v", "-d",
                                         "-q", "1", *topics, *credentials(user), *more],
                                        stdout=open(self.path, "wb"), stderr=subprocess.STDOUT)
        wait_until(lambda: "Subscribed" in self.text() or self.process.poll() is not None, SECONDS, self.text)

    def text(self):
        return self.path.read_text()

    def has(self, line):
        return line in self.text().split("\n")

    def wait(self, line):
        wait_until(lambda: self.has(line), SECONDS, self.text)

    def wait_end(self):
        wait_until(lambda: self.process.poll() is not None, SECONDS, self.text)

    def end(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def subscribe(tmp_path):
    made = []

    def make(*args, **more):
        made.append(Sub(args[0], tmp_path, *args[1:], **more))
        return made[-1]
    yield make
    for sub in made:
        sub.end()


def mqtt(node, field):
    return node.status()["mqtt"][field]


def hash_of(tmp_path, name, password):
    return passwd(tmp_path / f"hash-{name}", {name: password}).read_text().strip().partition(":")[2]


def clients_connected(node, count):
    wait_until(lambda: mqtt(node, "connections") == count, SECONDS, node.status)
