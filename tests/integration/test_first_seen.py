"""An event gets its time when the node first sees it, and keeps it (docs/origin.md#when-an-event-is-first-seen)."""
import datetime
import gzip
import json
import shutil
import socket
import threading
import time

import pytest

from harness.appending import alarms, append, wait_lines, wait_total
from harness.http_hook import Hook
from harness.loki import Loki
from harness.senders import input_node, port_of, post, reload, wait_number
from harness.waiting import wait_until

ENVELOPES = [{"match": ["*"], "envelope": True}]
PAUSE = 2.5  # the node stores its times each second


def seconds_of(envelope):
    return datetime.datetime.fromisoformat(envelope["time"]).timestamp()


def times_of(lines):
    return {(event := json.loads(line))["payload"]: seconds_of(event) for line in lines}


class Moments:
    """The span in which each line was written, and seen by the node."""

    def __init__(self):
        self.spans = {}

    def write(self, text, send, seen=lambda: True):
        begun = time.time() - 0.05  # the clock of files is coarse
        send(text)
        wait_until(seen, 30)
        self.spans[text] = (begun, time.time())
        time.sleep(PAUSE)

    def check(self, times):
        assert list(times) == list(self.spans)
        assert all(begun <= times[text] <= ended for text, (begun, ended) in self.spans.items()), (times, self.spans)


@pytest.fixture
def server():
    """Keeps the lines of requests once `up` is set."""
    up, lines = threading.Event(), []

    def respond(request):
        if not up.is_set():
            return 503, b""
        lines.extend(request.body.splitlines())
        return 200, b""
    hook = Hook(respond)
    hook.up, hook.lines, hook.keys = up, lines, {"protocol": "http", "addresses": [hook.url()], "envelope": True}
    yield hook
    hook.stop()


def rotate(log, how):
    if how == "rename":
        log.rename(log.with_name("app.log.1"))
    elif how == "copytruncate":
        shutil.copy(log, log.with_name("app.log.1"))
        log.write_bytes(b"")
    elif how == "compress":
        log.with_name("app.log.1.gz").write_bytes(gzip.compress(log.read_bytes()))
        log.unlink()


@pytest.mark.parametrize("mode, rotation",
                         [("spool", None), ("tail", "rename"), ("tail", "copytruncate"), ("tail", "compress")])
def test_lines_keep_their_times_through_an_outage_a_rotation_and_a_crash(net, server, mode, rotation):
    far = net.receiver(category=ENVELOPES)
    edge = net.node("edge", agent={"mode": mode}, upstreams={"far": [far.link], "web": server.keys},
                    routes=[{"name": "all", "to": ["far", "web", "files"]}], receiver={"link": None, "category": ENVELOPES})
    edge.start()
    log, moments = edge.source_dir / "app.log", Moments()

    def write(text):
        moments.write(text, lambda line: append(log, line + "\n"), lambda: not edge.running() or text in str(
            wait_lines(edge, "app", len(moments.spans) + 1)))
    write("one")
    write("two")
    rotate(log, rotation)
    write("three")
    edge.kill(mid_flight=True)
    write("while the node is down")
    far.start()
    server.up.set()
    edge.start()
    wait_until(lambda: len(server.lines) >= 4, 60)
    here = times_of(wait_lines(edge, "app", 4))
    moments.check(here)
    assert times_of(wait_lines(far, "app", 4, 60)) == here and times_of(server.lines) == here


def test_the_lines_of_an_input_keep_their_times_within_one_request(net, server):
    node = input_node(net, "http", routes=[{"name": "all", "to": ["web"]}],
                      tables={"upstreams": {"web": {**server.keys, "batch_interval": "10s"}}}).start()
    moments = Moments()
    server.up.set()
    for text in ("one", "two"):
        moments.write(text, lambda line: post(node, "/events/app", line))
    wait_total(node, "delivered", 2, 60)
    moments.check(times_of(server.lines))


def test_syslog_lines_that_wait_for_a_quota_keep_their_times(net):
    node = input_node(net, "syslog", category="app", receiver={"category": [{**ENVELOPES[0], "quota": "4KiB"}]}).start()
    moments = Moments()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.connect(("127.0.0.1", port_of(node)))
        sender.send(b"x" * 5000)
        wait_number(node, "stored", 1)
        for count, text in enumerate(("one", "two"), 1):
            moments.write(text, lambda line: sender.send(line.encode()), lambda n=count: wait_number(node, "waiting", n) is None)
    assert "input_blocked" in alarms(node)
    del node.tables["receiver"]["category"][0]["quota"]
    assert reload(node) is None
    moments.check(times_of(wait_lines(node, "app", 3)[1:]))


def test_a_crash_repeats_a_request_with_the_same_text(net, server):
    edge = net.node("edge", agent={}, upstreams={"web": server.keys}, routes=[{"name": "all", "to": ["web"]}])
    edge.start()
    for number in range(600):
        append(edge.source_dir / "app.log", f"{number}\n")
        if server.requests:
            break
        time.sleep(0.05)
    edge.kill(mid_flight=True)
    first = server.requests[0]
    server.up.set()
    wait_total(edge.start(), "delivered", number + 1, 60)
    again = [each.body for each in server.requests if each.headers["Idempotency-Key"] == first.headers["Idempotency-Key"]]
    assert len(again) > 1 and set(again) == {first.body}


def test_loki_keeps_the_order_and_the_equal_lines_of_a_file_that_is_seen_at_once(net):
    loki = Loki()
    hook = Hook(loki)
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["loki"]}],
                    upstreams={"loki": {"protocol": "http", "format": "loki", "addresses": [hook.url()], "batch_max": "64KiB"}})
    lines = [f"{n % 7:0100}" for n in range(20_000)]
    append(edge.source_dir / "app.log", "".join(line + "\n" for line in lines))
    try:
        wait_total(edge.start(), "delivered", len(lines), 60)
    finally:
        hook.stop()
    assert [entry.line for entry in sorted(loki.entries, key=lambda entry: entry.time)] == lines
