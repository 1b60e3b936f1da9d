"""Events keep their own time and their stream on each path (docs/origin.md#time-and-fields)."""
import json
import os
import shutil

import pytest

from harness import readers
from harness.appending import append, audited, wait_lines
from harness.http_hook import Hook
from harness.levels import as_upgraded, finalize
from harness.senders import input_node, post
from harness.waiting import wait_until

ENVELOPES = [{"match": ["*"], "envelope": True}]
TRACES = [{"match": ["*"], "multiline_start": r"\S", "multiline_timeout": "100ms"}]


def time_of(number):
    return f"2020-02-29T23:59:59.{number:09}Z"


def record(number, text, stream="stdout", format="cri"):
    if format == "cri":
        return f"{time_of(number)} {stream} F {text}\n"
    return json.dumps({"log": text + "\n", "stream": stream, "time": time_of(number)}) + "\n"


def events(node, count):
    return [json.loads(line) for line in wait_lines(node, "app", count)]


def pairs(node, count):
    return [(event.get("event_time"), event["payload"]) for event in events(node, count)]


@pytest.fixture
def log(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs/0.log"


def collector(net, log, upstreams, format="cri", categories=None, **route):
    agent = {"dir": None, "mode": None, "category": categories,
             "directory": [{"dir": log.parent, "format": format, "category": "app"}]}
    return net.node("edge", agent=agent, upstreams=upstreams, routes=[{"name": "all", "to": list(upstreams), **route}])


@pytest.mark.parametrize("format", ["cri", "docker"])
def test_each_record_keeps_its_time_through_a_relay_and_crashes(net, log, format):
    far = net.receiver(category=ENVELOPES)
    relay = net.relay("relay", [far])
    edge = collector(net, log, {"next": [relay.link]}, format)
    net.start()
    for part, node in enumerate((edge, relay, far)):
        append(log, "".join(record(n, f'say "{n}"', format=format) for n in range(part * 5000, part * 5000 + 5000)))
        node.kill(mid_flight=True)
        node.start()
    assert sorted(pairs(far, 15000)) == [(time_of(n), f'say "{n}"') for n in range(15000)]
    audited(edge)


def test_the_lines_of_an_old_log_have_the_time_of_their_file(net, log):
    far = net.receiver(category=ENVELOPES)
    append(log, "old\r\n" * 5000)
    os.utime(log, (1_583_020_799,) * 2)
    edge = collector(net, log, {"next": [far.link]}, None).start()
    edge.stop()
    append(log, "new\n")
    net.start()
    assert pairs(far, 5001) == [(time_of(0), "old\r")] * 5000 + [(None, "new")]
    audited(edge)


def test_the_lines_of_docker_have_the_name_and_image_of_their_container_after_its_removal(net, tmp_path, request):
    log, up = tmp_path / "containers/3f1a/3f1a-json.log", []
    config = {"Config": {"Env": ["KEY=hunter2"], "Image": "nginx:1.27"}, "Name": "/web"}
    append(log.with_name("config.v2.json"), json.dumps(config))
    append(log, record(1, "text", format="docker"))
    hook = Hook(lambda _: (200 if up else 503, b""))
    request.addfinalizer(hook.stop)
    out = {"protocol": "http", "addresses": [hook.url()], "envelope": True}
    edge = collector(net, log, {"out": out}, None).start()
    wait_until(lambda: hook.requests)
    edge.stop()
    shutil.rmtree(log.parent)
    hook.requests.clear()
    up.append(True)
    edge.start()
    wait_until(lambda: hook.requests)
    body = hook.requests[0].body
    assert b'"container":"web"' in body and b'"image":"nginx:1.27"' in body and b"hunter2" not in body


def test_an_event_has_one_position_at_nodes_of_both_levels(net, log):
    new = net.receiver("new", category=ENVELOPES)
    old = as_upgraded(net.receiver("old", category=ENVELOPES))
    relay = net.relay("relay", [old])
    edge = collector(net, log, {"new": [new.link], "old": [old.link], "relay": [relay.link]})
    append(log, "".join(record(n, n) if n % 7 > 1 else f"{n}\n" for n in range(500)))
    net.start()
    assert pairs(new, 500) == [(time_of(n) if n % 7 > 1 else None, n) for n in range(500)]
    edge.wait_idle()
    relay.wait_idle()
    assert pairs(old, 500) == pairs(new, 500)
    assert [event["id"] for event in events(old, 500)] == [event["id"] for event in events(new, 500)]
    finalize(old)
    append(log, record(1, "late"))
    assert pairs(old, 501)[500:] == [(time_of(1), "late")]


def test_a_trace_on_stderr_survives_the_filter_for_stdout(net, log):
    far = net.receiver(category=ENVELOPES)
    collector(net, log, {"next": [far.link]}, categories=TRACES, filter=[{"drop": "GET /health"}, {"mask": r"\b\d{16}\b"}])
    lines = [("stderr", "Error"), ("stdout", "GET /health"), ("stderr", " at f"), ("stdout", r'{"a":"\"b\""}'),
             ("stderr", "\t4111111111111111")]
    append(log, "".join(record(n, text, stream) for n, (stream, text) in enumerate(lines * 3000)))
    net.start()
    assert sorted(pairs(far, 6000)) == [pair for n in range(0, 15000, 5)
                                        for pair in ((time_of(n), "Error\n at f\n\t***"), (time_of(n + 3), {"a": '"b"'}))]


def test_a_silent_stream_does_not_block_the_other_while_the_clock_stands_still(net, log):
    far = net.receiver(category=ENVELOPES)
    collector(net, log, {"next": [far.link]}, categories=[{**TRACES[0], "multiline_timeout": "1s"}])
    net.start()
    append(log, record(1, "Error", "stderr"))

    def arrives_while_writing():
        append(log, record(1, "GET"))
        return readers.chunks(far.events_dir, "app")
    wait_until(arrives_while_writing, 20, step=0.2)
    assert pairs(far, 2)[:2] == [(time_of(1), "Error"), (time_of(1), "GET")]


def test_the_copy_of_a_deleted_log_keeps_its_times_and_gets_a_later_mask(net, log):
    far = net.receiver(category=ENVELOPES)
    edge = collector(net, log, {"next": [far.link]}, categories=[{**TRACES[0], "multiline_start": "E"}])
    append(log, record(1, "Error") + record(2, "4111111111111111") + record(3, "End"))
    edge.start()
    wait_until(edge.waiting)
    log.unlink()
    edge.stop()
    edge.tables["route"][0]["filter"] = [{"mask": r"\b\d{16}\b"}]
    edge.write_config()
    far.start()
    edge.start()
    assert pairs(far, 2) == [(time_of(1), "Error\n***"), (time_of(3), "End")]


def test_each_record_becomes_one_mqtt_message(net, log):
    broker = net.node("broker", listener=True, receiver={"link": None},
                      routes=[{"name": "app", "topics": ["#"], "to": ["files"]}])
    upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{broker.mqtt_port}"], "envelope": True}
    collector(net, log, {"hq": upstream}, filter=[{"mask": "x", "replace": "y" * 60}])
    append(log, "".join(record(n, "x" * (n % 3)) for n in range(3000)))
    net.start()
    assert pairs(broker, 3000) == [(time_of(n), "y" * 60 * (n % 3)) for n in range(3000)]


@pytest.mark.parametrize("source", ["file", "http"])
def test_a_member_of_json_lines_is_their_time(net, log, source):
    far = net.receiver(category=ENVELOPES)
    half = time_of(500_000_000)
    cases = [({"ts": "2020-03-01T01:59:59.5+02:00"}, half), ({"ts": 1583020799.5}, half), ({"ts": "1583020799500"}, half),
             ({"a": {"ts": 1583020799}}, None), ({"ts": "2020-02-29T23:59:59"}, None), ({"ts": 12}, None), ("text", None)] * 3000
    text = "".join(json.dumps(line) + "\n" for line, _ in cases)
    if source == "file":
        collector(net, log, {"next": [far.link]}, "lines", time_key="ts")
        append(log, text)
        net.start()
    else:
        edge = input_node(net, "http", name="edge", routes=[{"name": "all", "to": ["next"], "time_key": "ts"}],
                          tables={"upstreams": {"next": [far.link]}})
        net.start()
        assert post(edge, "/events/app", text.encode()).status == 200
    assert pairs(far, len(cases)) == [(time, line) for line, time in cases]
