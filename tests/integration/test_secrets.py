"""No secret that a route's pattern describes leaves the route, whichever way it enters (docs/redaction.md).

A seed makes events with a secret in one of its spellings, and sends some through each input, also split. The filters
are at the node of these inputs, or behind its link, or they come later, before a replay or the retry of dead letters.
The test then searches all that the filtering node sends and shows. Each event has a mark, which proves its arrival.
"""
import base64
import contextlib
import itertools
import json
import os
import random
import re
import socket
import subprocess

import pytest

from harness import journald, lsd
from harness.api import Api, add_key, read_all
from harness.appending import append, audited
from harness.client import Client
from harness.forms import FULL
from harness.http_hook import Hook
from harness.senders import port_of, post, reload
from harness.waiting import wait_until

WORD, CARD = "Ñzqxjéwvkzq", "7977799777978989"
LEAK = re.compile(rb"zqxj|wvkz|79777997|77978989")
FORMS = {r"(?i)contraseña=(?P<secret>\S+)": ["CONTRASEÑA=" + WORD, "contraseña=" + WORD],
         r"name: (?P<secret>\p{L}+)": ["name: " + WORD],
         r"token=(?P<secret>\w+)": ["token=" + WORD],
         r"(?i)\bпароль\b (?P<secret>[^ ]+)": ["Пароль " + WORD],
         r'say "(?P<secret>[^"]+)"': [f'say "{WORD}"'],
         r"\b79777\d{11}\b": [CARD]}  # any 16 digits could also be the hash in the cursor of a journal entry
COLOURS = ["\x1b[0m", "\x1b[1;31m", "\x1b[38;5;208m", "\x1b(B\x1b[m"]
WIDE = ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]
SEEDS = [int(os.environ["PH_SEED"])] if os.environ.get("PH_SEED") else range(1, 9 if FULL else 2)
EVENTS = 120 if FULL else 24  # of each input
LINE_MAX = 1 << 20  # of the agent, by default
TIME = "2026-12-27T07:36:59.1Z"


class Events:
    def __init__(self, seed):
        self.rng, self.numbers = random.Random(seed), itertools.count()
        self.secret, self.harmless = {}, {}  # by mark: the input and the event

    def mark(self, kind, about):
        mark = f"mark{next(self.numbers)}x"
        kind[mark] = about
        return mark

    def form(self):
        return self.rng.choice(self.rng.choice(list(FORMS.values())))

    def coloured(self, text):
        for place in sorted(self.rng.sample(range(len(text) + 1), self.rng.randint(1, 3)), reverse=True):
            text = text[:place] + self.rng.choice(COLOURS) + text[place:]
        return text

    def spelled(self, source, binary, wide):
        """Returns an event. Two of three have a secret."""
        rng = self.rng
        kind = self.secret if rng.random() < 2 / 3 else self.harmless
        mark, text = self.mark(kind, None), self.form() if kind is self.secret else rng.choice(["grün", "ok 😀", "a=b"])
        text = f"{mark} {self.coloured(text) if rng.random() < 0.4 else text} end"
        way = rng.choice(["plain", "json", "json", "journal"] + ["latin-1", "invalid"] * binary + WIDE * wide)
        if way == "journal":
            text = json.dumps({"MESSAGE": list(text.encode()), "__CURSOR": "s=1"}, separators=(",", ":"))
            text = rng.choice([text, "relay: " + text, json.dumps({"log": text})])
        for _ in range(rng.randint(1, 3) if way == "json" else 0):
            text = json.dumps({"m": text}, ensure_ascii=rng.random() < 0.7)
        if way in WIDE or (way == "latin-1" and max(map(ord, text)) < 256):
            data = text.encode(way)
        else:
            data = text.encode().replace(b"zqxj", b"zqxj\xff" if way == "invalid" else b"zqxj")
        kind[mark] = (source, data)
        return data

    def some(self, source, binary=True, wide=False):
        return [self.spelled(source, binary, wide) for _ in range(EVENTS)]

    def halves(self, source):
        """Returns an event with a secret, cut inside its key or value."""
        text = self.form()
        cut = self.rng.randint(1, len(text) - 1)
        head, rest = (" " + text[:cut]).encode(), (text[cut:] + " ").encode()
        return head, rest + self.mark(self.secret, (source, head + b"|" + rest)).encode()


def lines(events):
    return b"".join(event + b"\n" for event in events)


def cri(flag, text):
    return b"%s stdout %s %s\n" % (TIME.encode(), flag, text)


class Site:
    """A gateway with each kind of input, whose routes lead to `targets`."""

    def __init__(self, net, targets, upstreams):
        self.broker = net.node("broker", listener=True).start()
        self.logs = {name: net.folder / name for name in ("tailed", "cri", "docker")}
        for folder in self.logs.values():
            folder.mkdir()
        trees = [{"dir": folder, "category": name, "format": None if name == "tailed" else name}
                 for name, folder in self.logs.items()]
        self.inputs = ["http", "otlp", "syslog"]
        bridge = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.broker.mqtt_port}"],
                  "subscribe": [{"filter": "bridged"}]}
        self.node = net.node(
            "gw", listener=True, agent={"directory": trees, "journal": True}, upstreams={**upstreams, "hq": bridge},
            receiver={"link": None, "lsd": f"127.0.0.1:{net.ports.take()}"}, api={"bind": f"127.0.0.1:{net.ports.take()}"},
            input=[{"name": name, "protocol": name, "bind": f"127.0.0.1:{net.ports.take()}"} for name in self.inputs],
            routes=[{"name": "mqtt", "topics": ["#"], "to": targets}, {"name": "all", "to": targets}])

    def send(self, events):
        node, rng = self.node, events.rng
        append(node.source_dir / "spooled.log", lines(events.some("spooled", wide=True)))
        append(self.logs["tailed"] / "app.log", lines(events.some("tailed", wide=True)))
        for event in events.some("cri"):
            cut = rng.randint(1, len(event) - 1)
            append(self.logs["cri"] / "0.log", cri(b"P", event[:cut]) + cri(b"F", event[cut:]))
        for event in map(bytes.decode, events.some("docker", binary=False)):
            cut = rng.randint(1, len(event))
            append(self.logs["docker"] / "0.log", lines(json.dumps({"log": part, "stream": "stdout", "time": TIME}).encode()
                                                        for part in (event[:cut], event[cut:] + "\n")))
        assert post(node, "/events/http", lines(events.some("http"))).status == 200
        bodies = [{"stringValue": event.decode()} for event in events.some("otlp", binary=False)]
        records = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": body} for body in bodies]}]}]}
        assert post(node, "/v1/logs", json.dumps(records), {"Content-Type": "application/json"}, index=1).status == 200
        self.send_syslog(events.some("syslog"))
        with contextlib.closing(lsd.Client(int(node.tables["receiver"]["lsd"].split(":")[1]))) as client:
            client.accepted(lsd.event("lsd", 1, 1, [event + b"\n" for event in events.some("lsd", wide=True)]))
        wait_until(lambda: self.broker.request("GET", "/subscriptions").document["data"], 30, "the bridge subscribes")
        for broker, topic in ((node, "published"), (self.broker, "bridged")):
            client = Client(broker.mqtt_port, 4)
            client.connect("sender")
            for event in events.some(topic, wide=True):
                client.publish(topic, event, qos=1)
            client.disconnect()

    def send_syslog(self, events):
        with socket.create_connection(("127.0.0.1", port_of(self.node, 2))) as sender:
            sender.sendall(b"".join(b"%d <13>app: %s" % (len(event) + 9, event) for event in events))

    def send_oversize(self, events):
        for _ in range(8 if FULL else 3):
            head, rest = events.halves("oversize")
            append(self.node.source_dir / "oversize.log", head.rjust(LINE_MAX, b".") + rest + b"\n")

    def send_late_parts(self, events, sent):
        """Splits events that only the node of their input can relate."""
        parts = {f"late{number}.log": events.halves("late") for number in range(6)}
        for name, (head, _) in parts.items():
            append(self.logs["cri"] / name, cri(b"P", name.encode() + head))
        wait_until(lambda: all(name.encode() in sent() for name in parts), 60, "the first parts")
        for name, (_, rest) in parts.items():
            append(self.logs["cri"] / name, cri(b"F", rest))
        self.send_syslog([head.rjust(65536 - 9, b".") + rest for head, rest in (events.halves("syslog") for _ in range(6))])

    @contextlib.contextmanager
    def journal(self, events):
        if not journald.available():
            yield
            return
        with contextlib.closing(journald.Journald(self.node.folder)) as journal:
            journal.send("app", [event.decode(errors="surrogateescape") for event in events.some("journal")])
            reader = subprocess.Popen([self.node.program, "journal", "-c", self.node.config_path, "-D", journal.journal])
            try:
                yield
            finally:
                reader.kill()
                reader.wait()


def readable(data):
    """Returns the bytes as a person would read them: without arrays of bytes, base64, UTF-16 and colour codes."""
    data = re.sub(rb"\.{64,}", b".", data)
    for _ in range(2):
        data = re.sub(rb"\[(\d+(?:,\d+)+)\]", lambda found: bytes(int(n) % 256 for n in found[1].split(b",")), data)
    data += b"".join(b"\n" + base64.b64decode(run + b"==") for run in re.findall(rb'base64":"([\w+/]{8,})', data))
    data = re.sub(rb"\0|\\+u0000|#000", b"", data)
    return re.sub(rb"(?:\x1b|\\+u001[bB]|#033)(?:\[[\d;]*m|\(B)", b"", data)


def marks_in(data):
    return {mark.decode() for mark in re.findall(rb"mark\d+x", readable(data))}


class Target:
    """An HTTP server. It refuses each batch with one of the marks in `refused`."""

    def __init__(self):
        self.refused, self.accepted = {}, []
        self.hook = Hook(self.respond)
        self.keys = {"protocol": "http", "addresses": [self.hook.url("/{category}")]}

    def respond(self, request):
        if any(mark in self.refused for mark in marks_in(request.body)):
            return 400, b"cannot parse"
        self.accepted.append(f"{request.path}\n{request.headers}".encode() + request.body)
        return 200, b""

    def sent(self):
        return b"\n".join(self.accepted)

    def wait_for(self, expected):
        wait_until(lambda: expected.keys() <= marks_in(self.sent()), 90,
                   lambda: f"missing: {[expected[mark] for mark in expected.keys() - marks_in(self.sent())][:9]}", step=0.5)


@pytest.fixture
def target():
    made = Target()
    yield made
    made.hook.stop()


def set_filters(node, action):
    """`keep` wants the events with a secret, which a mask then hides."""
    rules = {"keep": [{"keep": "|".join(f"(?:{pattern.replace('?P<secret>', '')})" for pattern in FORMS)}],
             "drop": [{"drop": pattern} for pattern in FORMS], "mask": []}[action]
    for route in node.tables["route"]:
        route["filter"] = rules + [{"mask": pattern} for pattern in FORMS if action != "drop"]
        if rules and node.tables["receiver"]["link"]:
            route["drop_scope"] = "all"
    node.write_config()


def judge(node, target, events, action, stores_secrets=False):
    wanted = {"mask": events.secret | events.harmless, "keep": events.secret, "drop": events.harmless}[action]
    target.wait_for(wanted)
    node.wait_idle()
    every = events.secret | events.harmless
    assert [every[mark] for mark in marks_in(target.sent()) - wanted.keys()] == []
    places = {"target": target.sent(), "log": node.log(whole=True).encode()}
    shown = read_all(Api(int(node.tables["api"]["bind"].split(":")[1]), add_key(node, "viewer", "viewer")))
    places |= {path: text.encode() for path, text in shown.items()}
    for command in (["status"], ["support"], ["dead-letter", "list"]):
        done = subprocess.run([node.program, *command, "-c", node.config_path], capture_output=True, timeout=60)
        places[command[0]] = done.stdout
        assert places[command[0]], command
    places["audit"] = audited(node).encode()
    node.stop()
    if not stores_secrets:
        files = (path for folder in (node.data, node.events_dir) for path in folder.rglob("*") if path.is_file())
        # The messages of a bridge wait in its inbox and in the journal of the store, until they reach a route.
        inbox = re.compile(r"/store[./]|~in/") if "listener" in node.tables else None
        places |= {str(path): path.read_bytes() for path in files if not (inbox and inbox.search(str(path)))}
    leaks = [(name, found.string[max(0, found.start() - 120):found.end() + 40])
             for name, data in places.items() for found in LEAK.finditer(readable(data))]
    assert not leaks, f"{len(leaks)} leaks, such as {leaks[:9]}"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("action", ["mask", "keep", "drop"])
def test_filters_at_the_inputs(net, target, seed, action):
    site, events = Site(net, ["files", "out"], {"out": target.keys}), Events(seed)
    set_filters(site.node, action)
    site.node.start()
    with site.journal(events):
        site.send(events)
        if action == "mask":  # `keep` and `drop` judge each piece as an event
            site.send_oversize(events)
            site.send_late_parts(events, target.sent)
        judge(site.node, target, events, action)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("action", ["mask", "keep", "drop"])
def test_filters_behind_a_link(net, target, seed, action):
    dc = net.node("dc", agent={}, receiver={}, upstreams={"out": target.keys}, api={"bind": f"127.0.0.1:{net.ports.take()}"},
                  routes=[{"name": "all", "to": ["files", "out"]}])
    set_filters(dc, action)
    dc.start()
    site, events = Site(net, ["dc"], {"dc": [dc.link]}), Events(seed)
    site.node.start()
    with site.journal(events):
        site.send(events)
        if action == "mask":
            site.send_oversize(events)
        judge(dc, target, events, action)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("action", ["mask", "drop"])
def test_filters_before_a_replay(net, target, seed, action):
    site, events = Site(net, ["files", "out"], {"out": target.keys}), Events(seed)
    node = site.node.start()
    with site.journal(events):
        site.send(events)
        target.wait_for(events.secret | events.harmless)
    node.wait_idle()
    target.accepted.clear()
    set_filters(node, action)
    assert reload(node) is None
    for category in (folder.name for folder in node.events_dir.iterdir() if not folder.name.startswith(".")):
        done = node.command("events", "replay", category, "--since", "1h", "--to", "out", "-c", str(node.config_path))
        assert done.returncode == 0, done
    judge(node, target, events, action, stores_secrets=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_masks_before_dead_letters_are_retried(net, target, seed):
    site, events = Site(net, ["out"], {"out": target.keys}), Events(seed)
    target.refused = events.secret
    node = site.node.start()
    site.send(events)
    wait_until(lambda: node.total("dead_lettered") == len(events.secret), 60, lambda: str(node.status()["routes"]))
    target.refused = {}
    set_filters(node, "mask")
    assert reload(node) is None
    # A letter can be sent again when it is 3 s old.
    wait_until(lambda: node.command("dead-letter", "retry", "--all", "-c", str(node.config_path)).returncode == 0, 60, step=1)
    judge(node, target, events, "mask", stores_secrets=True)
