"""The size of requests, and servers that take less (docs/outputs.md)."""
import collections
import contextlib
import threading

import pytest

from harness.appending import append, text_of, wait_total
from harness.http_hook import Hook
from harness.http_servers import MIB, collectors
from harness.output_servers import line, lines_in, wait_arrived
from harness.waiting import wait_until

FORMATS = ["lines", "loki", "elasticsearch", "otlp"]


def success(format):
    return 200, b'{"errors":false}' if format == "elasticsearch" else b""


def edge_to(net, upstream):
    return net.node("edge", agent={}, upstreams={"out": upstream}, routes=[{"name": "all", "to": ["out"]}])


@contextlib.contextmanager
def edge_and_hook(net, respond, format, **keys):
    hook = Hook(respond)
    try:
        yield edge_to(net, {"protocol": "http", "format": format, "addresses": [hook.url()], **keys}), hook
    finally:
        hook.stop()


def backlog(edge, count, category="a", text="x" * 40):
    lines = [line(category, number, text) for number in range(count)]
    append(edge.source_dir / f"{category}.log", text_of(lines))
    return lines


def test_a_backlog_of_short_container_lines_passes_a_collector_that_forwards_by_grpc(net, tmp_path):
    server = collectors(net, forwards=True)
    logs, lines = tmp_path / "var/log/pods", [line("a", number, "x" * 8) for number in range(50_000)]
    append(logs / f"shop_checkout-7d9f8b6c5d-x2x4v_{'0' * 36}/web/0.log",
           "".join(f"2026-01-02T03:04:05.123456789Z stdout F {text}\n" for text in lines))
    edge = net.node("edge", agent={"dir": None, "mode": None, "directory": [{"dir": logs, "format": "cri"}]},
                    upstreams={"out": {**server.keys, "batch_interval": None}},
                    routes=[{"name": "all", "to": ["out"]}])
    try:
        server.start()
        wait_arrived(server, "a", lines, edge.start())
    finally:
        server.end()


@pytest.mark.parametrize("compress", ["none", "gzip"])
def test_a_collector_with_a_small_limit_gets_all_events_once(net, compress):
    server = collectors(net, body_max=MIB // 8)
    edge = edge_to(net, {**server.keys, "compress": compress})
    sent = {category: backlog(edge, 5000, category) for category in ("a", "b", "c")}
    append(edge.source_dir / "a.log", "x" * (MIB // 4) + "\n")
    try:
        server.start()
        edge.start()
        for category, lines in sent.items():
            wait_arrived(server, category, lines, edge)
        wait_total(edge, "dead_lettered", 1)
        assert edge.total("maybe_duplicate") == 0  # once
    finally:
        server.end()


@pytest.mark.parametrize("format", FORMATS)
def test_no_body_exceeds_batch_max_and_each_event_keeps_its_key_over_a_crash(net, format):
    keys, restarted = collections.defaultdict(set), threading.Event()

    def respond(request):
        for text in lines_in(request.body):
            keys[tuple(text.split()[:2])].add(request.headers["Idempotency-Key"])
        return success(format) if restarted.is_set() or len(hook.requests) < 4 else (503, b"")
    with edge_and_hook(net, respond, format, envelope=format != "otlp") as (edge, hook):
        for category, text in {"a": "x", "b": '"\\' * 20, "c": "\x01" * 80}.items():
            backlog(edge, 6000, category, text)
        edge.start()
        wait_until(lambda: len(hook.requests) >= 4, 30, edge.status)
        edge.kill(mid_flight=True)
        restarted.set()
        wait_total(edge.start(), "delivered", 18_000, 60)
    assert MIB // 4 < max(len(request.body) for request in hook.requests) <= MIB
    assert len(keys) == 18_000 and [event for event, of in keys.items() if len(of) > 1] == []


@pytest.mark.parametrize("format, refusal", [
    *((format, (400, b"")) for format in FORMATS), ("lines", None), ("otlp", None), ("elasticsearch", (502, b"")),
    ("loki", (500, b"rpc error: code = ResourceExhausted desc = grpc: received message larger than max (5 vs. 4)"))])
def test_a_request_is_divided_however_a_server_refuses_its_size(net, format, refusal):
    stored = []

    def respond(request):
        if len(request.body) > 100_000:
            return refusal
        stored.extend(lines_in(request.body))
        return success(format)
    with edge_and_hook(net, respond, format) as (edge, _):
        lines = backlog(edge, 10_000)
        wait_total(edge.start(), "delivered", len(lines), 60)
    assert stored == lines
