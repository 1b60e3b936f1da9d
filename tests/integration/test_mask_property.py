"""Text that a mask matches after decoding is in nothing that a node stores, sends or shows (docs/redaction.md).

Each case puts secrets at random places of one input and format. PH_SEED repeats a run.
"""
import base64
import contextlib
import itertools
import json
import re
import socket
import struct
import subprocess

import pytest

from harness import journald, lsd
from harness.api import Api, add_key, read_all
from harness.appending import append, wait_total
from harness.client import Client
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.senders import connect, port_of, post, wait_number
from harness.syslog_servers import Rsyslog
from harness.waiting import wait_until

MASKS = [r'password="(?P<secret>[^"]*)"', r"\b\d{16}\b", r"token=(?P<secret>\w+)", r'"pin":\s*"(?P<secret>\d+)"',
         r"\b\d+\.example\b", r'"key": "(?P<secret>[^"]+)']
FORMS = ['password="{}"', "{}8989", "token={}", '{{"pin":\t"{}"}}', "{}.example"]
# Half of a secret is a leak, too, unless it is a part of a time, checksum or id.
SECRET = "797779977797"
LEAK = re.compile(rb"(?<![\da-f.])(?:797779[79]*|[79]*977797)(?:8989)?(?![\da-f])|" + SECRET.encode())
EVENTS = 60
TIME = "2026-12-27T07:36:59.1Z"


class Events:
    """Makes texts with secrets. Each has a mark, which proves its arrival. Every tenth is refused by one target."""

    def __init__(self, rng):
        self.rng, self.marks = rng, []

    def secret(self):
        return self.rng.choice(FORMS).format(SECRET)

    def mark(self):
        self.marks.append(f"mark{len(self.marks)}x")
        return self.marks[-1] + ("refuse" if len(self.marks) % 10 == 0 else "")

    def words(self, gaps):
        words = [self.secret(), self.secret(), *self.rng.sample(["ok", "grün", "😀", "C:\\dir\\", "'", "a=b", "x" * 90], 3)]
        self.rng.shuffle(words)
        return "".join(word + self.rng.choice(gaps) for word in words)

    def text(self, gaps=" \t", latin1=True):
        """Returns words, or up to three levels of JSON, which may be flawed, cut or behind a prefix."""
        rng, mark = self.rng, self.mark()
        if rng.random() < 0.4:
            return f"{mark}{rng.choice(gaps)}{self.words(gaps)}.".encode()
        text = self.words(" \t\n")
        for _ in range(rng.randint(1, 3)):
            text = json.dumps({"m": text}, ensure_ascii=rng.random() < 0.5)
            text = text.replace("=", rng.choice(["=", "\\u003d"]))
        flaw = rng.choice([b"", b"\\ud83d", b"\xe9" if latin1 else b""])
        whole = b'{"mark":"%s","flaw":"%s",%s' % (mark.encode(), flaw, text[1:].encode())
        return rng.choice([whole, whole, b"INFO " + whole, whole[:-2]])

    def across(self, cut, head=b""):
        """Returns a text with a secret at the byte `cut`."""
        secret = self.secret().encode()
        return (head + self.mark().encode()).ljust(cut - self.rng.randint(0, len(secret))) + secret + b" ."


def records(rng, form, line):
    if form == "lines":
        return line + b"\n"
    text = line.decode("latin1" if form == "cri" else "utf-8")
    cut = rng.randint(1, len(text))
    if form == "cri":
        return f"{TIME} stdout P {text[:cut]}\n{TIME} stdout F {text[cut:]}\n".encode("latin1")
    return "".join(json.dumps({"log": part, "stream": "stdout", "time": TIME}) + "\n"
                   for part in (text[:cut], text[cut:] + "\n")).encode()


def send_file(node, events, form, multiline):
    texts = [events.text(" \n" if multiline else " \t", latin1=form != "docker") for _ in range(EVENTS)]
    lines = b"\n".join(texts).split(b"\n")
    append(node.source_dir / "app.log", b"".join(records(events.rng, form, line) for line in lines))


def send_http(node, events, content_type):
    texts = [events.text(latin1=content_type == "text/plain") for _ in range(EVENTS)]
    if content_type != "text/plain":
        texts = [json.dumps({"log": text.decode(), "key": SECRET}).encode() for text in texts]
    assert post(node, "/events/app", b"\n".join(texts), {"Content-Type": content_type}).status == 200


def send_json_array(node, events, encoding):
    body = json.dumps([{"key": SECRET, "log": events.text(latin1=False).decode()} for _ in range(EVENTS)], indent=2)
    assert post(node, "/events/app", body.encode(encoding), {"Content-Type": "application/json"}).status == 200


def send_msgpack(node, events):
    texts = [events.text(" \n") for _ in range(EVENTS)]
    body = b"".join(b"\x81\xa3log" + events.rng.choice([b"\xda", b"\xc5"]) + struct.pack(">H", len(text)) + text
                    for text in texts)
    assert post(node, "/events/app", body, {"Content-Type": "application/msgpack"}).status == 200


def send_lsd(node, events):
    with contextlib.closing(lsd.Client(int(node.tables["receiver"]["lsd"].split(":")[1]))) as client:
        client.accepted(lsd.event("app", 1, 1, [events.text() + b"\n" for _ in range(EVENTS)]))


def send_journal(node, events, journal):
    ends = [b" \x1b[0m", b"\r.", b" caf\xe9", b""]
    journal.send("app", [(events.text() + events.rng.choice(ends)).decode(errors="surrogateescape") for _ in range(EVENTS)])
    reader = subprocess.Popen([node.program, "journal", "-c", node.config_path, "-D", journal.journal])
    try:
        wait_total(node, "dead_lettered", EVENTS // 10)
    finally:
        reader.kill()
        reader.wait()


def send_syslog(node, events, transport):
    heads = [f'<13>1 {TIME} gw app - - [auth password="{SECRET}" note="token={SECRET}"] ', "<13>", "",
             f"<13>1 {TIME} {SECRET}.example {SECRET}8989 - token={SECRET} - ", f"<13>May  4 08:09:10 {SECRET}.example "]
    if transport == "udp":
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            for count in range(1, EVENTS + 1):
                sender.sendto(events.rng.choice(heads).encode() + events.text(" \n"), ("127.0.0.1", port_of(node)))
                if count % 20 == 0:
                    wait_number(node, "received", count)
        return
    messages = [(events.rng.choice(heads) or "<13>").encode() + events.text(" \n") for _ in range(EVENTS)]
    messages += [events.across(65536 * events.rng.randint(1, 2), b"<13>app: ") for _ in range(9)]
    with connect(node) as sender:
        sender.sendall(b"".join(b"%d %s" % (len(message), message) for message in messages))
    wait_number(node, "stored", sum((len(message) + 65535) // 65536 for message in messages))


def send_otlp(node, events, kind):
    def value(text):
        one = {kind: base64.b64encode(text).decode() if kind == "bytesValue" else text.decode()}
        return events.rng.choice([one, {"arrayValue": {"values": [one]}},
                                  {"kvlistValue": {"values": [{"key": "k", "value": one}]}}])

    def attributes():
        return [{"key": events.secret(), "value": value(events.words(" \n").encode())}]
    logs = [{"body": value(events.text(" \n", latin1=kind == "bytesValue")), "attributes": attributes(),
             "severityText": events.secret()} for _ in range(EVENTS)]
    scope = {"name": events.secret(), "attributes": attributes()}
    names = [{"key": key, "value": {"stringValue": events.secret()}} for key in ("service.name", "host.name")]
    body = {"resourceLogs": [{"resource": {"attributes": attributes() + names},
                              "scopeLogs": [{"scope": scope, "logRecords": logs}]}]}
    assert post(node, "/v1/logs", json.dumps(body), {"Content-Type": "application/json"}).status == 200


def send_mqtt(node, events, encoding):
    client = Client(node.mqtt_port, 4)
    client.connect("sender")
    for _ in range(EVENTS):
        wide = encoding and f"{events.mark()} ".encode() + events.words(" \n").encode(encoding)
        client.publish("t", wide or events.text(" \n"), qos=1)
    client.disconnect()


def readable(data, depth=2):
    """Returns the bytes, followed by the content of all that may be base64, UTF-16 or an array of bytes."""
    parts = [data]
    if b"\0" in data or b"\\u0000" in data:
        parts.append(re.sub(rb"\0|\\+u0000", b"", data))
    parts += [bytes(int(number) % 256 for number in array.split(b",")) for array in re.findall(rb"\[(\d+(?:,\d+)+)\]", data)]
    for run, skip in itertools.product(re.findall(rb"[A-Za-z0-9+/]{12,}", data) if depth else [], range(4)):
        parts.append(readable(base64.b64decode(run[skip:] + b"A" * ((skip - len(run)) % 4)), depth - 1))
    return b"\n".join(parts)


def files_of(node):
    return {str(path): bytes(path) + b"\n" + path.read_bytes() for folder in (node.data, node.events_dir)
            for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def check(net, rng):
    """Returns a function that runs one sender against a node with each kind of target. Two of them quote events."""
    def respond(request):
        name, quote = request.path.split("/")[1], b"the row " + request.body[max(0, request.body.find(b"mark")):]
        if name == "picky" and b"refuse" in readable(request.body):
            return 400, b"cannot parse " + quote
        return {"loki": (204, b""), "away": (503, quote)}.get(name, (200, b""))
    hook, siem = Hook(respond), Rsyslog(net)
    siem.start()

    def run(send, *arguments, route=None, fields=None, **tables):
        labels = {"fields": fields} if fields else {}
        formats = {"picky": {}, "away": {}, "loki": {"format": "loki", **labels}, "otlp": {"format": "otlp", **labels}}
        for table in tables.get("input", []):
            table.update(name="app", bind=f"127.0.0.1:{net.ports.take()}")
        upstreams = {name: {"protocol": "http", "addresses": [hook.url(f"/{name}/{{category}}")], "batch_interval": "10ms",
                            **keys} for name, keys in formats.items()}
        far, api_port = net.receiver().start(), net.ports.take()
        upstreams |= {"siem": siem.keys, "far": [far.link]}
        tables = {"receiver": {"link": None}, "api": {"bind": f"127.0.0.1:{api_port}"}, **tables}
        node = net.node("gw", upstreams=upstreams, **tables, routes=[
            {"name": "all", "to": ["files", *upstreams], "filter": [{"mask": mask} for mask in MASKS], **(route or {})}]).start()
        events = Events(rng)
        send(node, events, *arguments)

        def sent(name):
            return b"\n".join(f"{request.path}\n{request.headers}".encode() + request.body for request in hook.requests
                              if request.path.startswith(f"/{name}/"))

        def finished():
            rows = [row for row in node.status()["routes"] if row["target"] != "away"]
            return all(row["delivered"] + row["dead_lettered"] == row["in"] == rows[0]["in"] >= len(events.marks) for row in rows)
        wait_total(node, "dead_lettered", EVENTS // 10, 60)
        wait_until(finished, 60, lambda: f"{node.status()['routes']}\n{node.log()}")
        wait_until(lambda: siem.out.read_bytes().count(b"\n") >= len(events.marks), 60)
        wait_until(lambda: "HTTP 503" in str(node.status()["upstreams"]), 60)
        shown = read_all(Api(api_port, add_key(node, "viewer", "viewer")))  # once
        assert {"/api/v5/status", "/api/v5/spool/dead-letters"} <= shown.keys()
        node.stop()
        far.stop()
        for name, text in {**shown, "log": node.log(whole=True)}.items():
            assert SECRET not in text and "the row mark" not in text, (name, text)
        left = {"siem": siem.out.read_bytes(), **{name: sent(name) for name in formats}}
        places = {name: readable(data) for name, data in {**files_of(node), **files_of(far), **left}.items()}
        for name, data in {**places, "log": node.log().encode()}.items():
            leak = LEAK.search(data)
            assert not leak, (name, data[max(0, leak.start() - 200):leak.end() + 50])
        for name in ("picky", "loki", "otlp"):
            assert [mark for mark in events.marks if mark.encode() not in places[name]] == [], name
        assert any("dead" in name and b"refuse" in data for name, data in places.items())
    yield run
    hook.stop()
    siem.end()


@pytest.mark.parametrize("multiline", [False, True], ids=["single", "multiline"])
@pytest.mark.parametrize("form", ["lines", "cri", "docker"])
def test_files(check, form, multiline):
    category = {"match": ["app"], "format": form, **({"multiline_start": r'(INFO )?(\{")?mark'} if multiline else {})}
    check(send_file, form, multiline, agent={**QUICK_AGENT, "category": [category]})


@pytest.mark.parametrize("content_type", ["text/plain", "application/x-ndjson", "application/json"])
def test_http(check, content_type):
    check(send_http, content_type, input=[{"protocol": "http"}])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_indented_json(check, encoding):
    check(send_json_array, encoding, input=[{"protocol": "http"}])


def test_msgpack(check):
    check(send_msgpack, input=[{"protocol": "http"}])


def test_lsd(net, check):
    check(send_lsd, receiver={"link": None, "lsd": f"127.0.0.1:{net.ports.take()}"})


def test_journal(check, tmp_path):
    if not journald.available():
        pytest.skip(journald.NEEDS)
    with contextlib.closing(journald.Journald(tmp_path)) as journal:
        check(send_journal, journal, agent={**QUICK_AGENT, "journal": True})


@pytest.mark.parametrize("transport", ["tcp", "udp"])
@pytest.mark.parametrize("form", ["raw", "json"])
def test_syslog(check, form, transport):
    check(send_syslog, transport, fields=["host", "program", "severity"],
          input=[{"protocol": "syslog", "format": form, "category": "of_{host}_{program}"}])


@pytest.mark.parametrize("kind", ["stringValue", "bytesValue"])
def test_otlp(check, kind):
    check(send_otlp, kind, input=[{"protocol": "otlp", "category": "of_{service}_{host}"}])


@pytest.mark.parametrize("encoding", [None, "utf-16-le", "utf-32-be"])
def test_mqtt(check, encoding):
    check(send_mqtt, encoding, listener=True, route={"topics": ["#"]})
