"""protocol = "http": events to ClickHouse and to other HTTP servers."""
import collections
import http.client
import subprocess
import time

import pytest
from harness import mqtt, writers
from harness.appending import append, text_of, wait_total
from harness.clickhouse import ClickHouse
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.waiting import eventually, wait_until

INSERT = "/?query=INSERT+INTO+logs+FORMAT+TSV"


@pytest.fixture
def hooks():
    made = []

    def make(respond):
        made.append(Hook(respond))
        return made[-1]

    yield make
    for hook in made:
        hook.stop()


@pytest.fixture
def clickhouse(net, tmp_path):
    made = ClickHouse(tmp_path / "clickhouse", net.ports.take())
    made.start()
    yield made
    made.kill()


def edge_to(net, url, **upstream):
    return net.node("edge", agent=QUICK_AGENT, routes=[{"name": "all", "to": ["log"]}],
                    upstreams={"log": {"protocol": "http", "addresses": [url], "batch_interval": "200ms", **upstream}})


@pytest.mark.parametrize("compress", ["gzip", "zstd"])
def test_the_program_of_an_encoding_restores_the_text_of_each_request(net, rng, hooks, compress):
    """The random lines fill several pieces of output, and the last request has only one line."""
    posted = []

    def respond(request):
        posted.append(request)
        return 200, b""

    edge = edge_to(net, hooks(respond).url("/"), compress=compress, batch_max="256KiB")
    lines = [f"Zeile {number} über alles" for number in range(30_000)] + [rng.randbytes(300).hex() for _ in range(1000)]
    append(edge.source_dir / "a.log", text_of(lines))
    wait_total(edge.start(), "delivered", len(lines))
    append(edge.source_dir / "a.log", "last\n")
    wait_total(edge, "delivered", len(lines) + 1)
    texts = [subprocess.run([compress, "-dc"], input=request.body, capture_output=True, check=True).stdout for request in posted]
    assert b"".join(texts).decode() == text_of([*lines, "last"])
    assert {request.headers["Content-Encoding"] for request in posted} == {compress}
    assert len(posted[0].body) < len(texts[0]) / 4


def test_no_event_is_lost_when_clickhouse_and_the_node_are_killed(net, rng, clickhouse, hooks):
    """Copies of a line have the same batch id, so they can be removed."""
    ids = collections.defaultdict(set)

    def forward(request):
        """Passes the request on, and notes the id of each line."""
        for line in request.body.splitlines():
            ids[line].add(request.headers["Idempotency-Key"])
        try:
            to = http.client.HTTPConnection("127.0.0.1", clickhouse.port, timeout=30)
            to.request("POST", request.path, request.body)
            response = to.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            return None

    clickhouse.query("CREATE TABLE logs (line String) ENGINE = MergeTree ORDER BY line")
    edge = edge_to(net, hooks(forward).url(INSERT), batch_max="64KiB")
    net.start()
    # Lines of different lengths, so that each line exists once.
    producers = [writers.Producer(edge.source_dir / f"cat{n}", 5000, 1200, rng, size=200 + n) for n in range(3)]
    for one in producers:
        one.start()
    for crash in range(4):
        time.sleep(0.6)
        clickhouse.kill()
        if crash % 2:
            edge.kill(mid_flight=True)
            edge.start()
        clickhouse.start()
    total = sum(sum(one.finish().values()) for one in producers)

    def distinct():
        return int(clickhouse.query("SELECT uniqExact(line) FROM logs"))

    wait_until(lambda: distinct() == total, 60, lambda: f"{distinct()} of {total} lines")
    edge.wait_idle(flush=False)
    edge.balanced()
    assert [line for line, of in ids.items() if len(of) > 1] == []
    copies = int(clickhouse.query("SELECT count() FROM logs")) - total
    row = edge.route("all")
    assert row["delivered"] == total and row["maybe_duplicate"] >= copies, (copies, row)


def test_a_token_is_read_again_and_a_refused_one_is_an_alarm(net, tmp_path, hooks):
    def respond(request):
        return (200 if request.headers["Authorization"] == "Bearer right" else 401), b""

    token = tmp_path / "token"
    token.write_text("wrong\n")
    token.chmod(0o600)
    hook = hooks(respond)
    edge = edge_to(net, hook.url("/in/{category}"), token={"file": str(token)})
    net.start()
    writers.append(edge.source_dir / "app log/a.log", b"one\ntwo\n")

    def alarms():
        return [a["text"] for a in edge.status()["alarms"] if a["code"] == "upstream_unreachable"]

    wait_until(alarms, 20, "no alarm")

    @eventually
    def _():
        assert "HTTP 401 Unauthorized" in alarms()[0]
    token.write_text("right\n")
    edge.wait_idle(flush=False)
    assert hook.requests[-1].path == "/in/app%20log"
    assert hook.requests[-1].body == b"one\ntwo\n"
    wait_until(lambda: not alarms(), 20, "the alarm stays")
    assert edge.route("all")["maybe_duplicate"] == 0  # once


def test_mqtt_messages_reach_a_hook(net, hooks):
    hook = hooks(lambda _: (204, b""))
    node = net.node("gw", listener=True, routes=[{"name": "sensors", "topics": ["sensor/#"], "to": ["log"]}],
                    upstreams={"log": {"protocol": "http", "addresses": [hook.url()], "batch_interval": "100ms",
                                       "compress": "none", "headers": ["X-Site: {site}"]}})
    net.start()
    client = mqtt.Client(node.mqtt_port)
    client.publish("sensor/1", b'{"n":\n 1}', qos=1)
    client.publish("sensor/2", b"plain", qos=1)
    node.wait_idle()
    wait_until(lambda: sum(r.body.count(b"\n") for r in hook.requests) == 2, 20, "no messages")
    assert b"".join(r.body for r in hook.requests) == b'{"n":  1}\nplain\n'
    assert hook.requests[0].headers["X-Site"] == "gw"


def test_a_relay_keeps_only_the_refused_lines_as_dead_letters(net, hooks):
    refuses = [True]

    def respond(request):
        return (400 if refuses[0] and b"bad" in request.body else 200), b""

    hook = hooks(respond)
    relay = net.node("relay", receiver={"dir": None}, routes=[{"name": "all", "to": ["log"]}],
                     upstreams={"log": {"protocol": "http", "addresses": [hook.url()], "batch_interval": "200ms"}})
    edge = net.edge("edge", [relay])
    net.start()
    good = [b"line %d\n" % n for n in range(100)]
    writers.append(edge.source_dir / "clicks/a.log", b"".join(good[:50]) + b"bad\n" + b"".join(good[50:]))
    wait_until(lambda: relay.route("all")["dead_lettered"] == 1, 20, "no dead letter")
    net.wait_drained()

    @eventually
    def _():
        assert relay.route("all")["delivered"] == 100
    relay.balanced()

    def accepted():
        return b"".join(r.body for r in hook.requests if not refuses[0] or b"bad" not in r.body)

    assert sorted(accepted().splitlines(True)) == sorted(good)
    time.sleep(3)  # younger letters cannot be sent again
    refuses[0] = False
    hook.requests.clear()
    done = relay.command("dead-letter", "retry", "--all", "-c", str(relay.config_path))
    assert done.returncode == 0, done.stderr
    wait_until(lambda: hook.requests, 20, "not sent again")
    assert accepted() == b"bad\n"


def test_a_stack_trace_in_a_json_log_costs_only_its_lines(net, clickhouse):
    clickhouse.query("CREATE TABLE logs (n UInt32) ENGINE = Log")
    edge = edge_to(net, f"http://127.0.0.1:{clickhouse.port}/?query=INSERT+INTO+logs+FORMAT+JSONEachRow")
    net.start()
    good = [b'{"n": %d}\n' % n for n in range(200)]
    writers.append(edge.source_dir / "app/a.log", b"".join(good[:100] + [b"  at Main.run(Main.java:1)\n"] * 100 + good[100:]))
    wait_until(lambda: edge.route("all")["dead_lettered"] == 100, 60, lambda: edge.route("all"))
    wait_until(lambda: edge.route("all")["delivered"] == 200, 60, lambda: edge.route("all"))
    assert sorted(map(int, clickhouse.query("SELECT n FROM logs").split())) == list(range(200))

    def alarms():
        return [alarm["code"] for alarm in edge.status()["alarms"]]

    wait_until(lambda: alarms() == ["dead_letters"], 20, alarms)
    time.sleep(3)  # younger letters cannot be dropped
    done = edge.command("dead-letter", "drop", "--route", "all", "--all", "-c", str(edge.config_path))
    assert done.returncode == 0, done.stderr
    wait_until(lambda: not alarms(), 20, alarms)


def test_an_idle_server_is_healthy(net, hooks):
    hook = hooks(lambda _: (200, b""))
    edge = edge_to(net, hook.url())
    net.start()
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "ready", 20, "the state ready")
    assert edge.command("selftest", "-c", str(edge.config_path)).returncode == 0
    assert not hook.requests


def test_a_page_confirms_events_only_if_the_upstream_declares_it(net, hooks):
    hook = hooks(lambda _: (200, b"<html><body>Thank you</body></html>"))
    edge = edge_to(net, hook.url())
    net.start()
    writers.append(edge.source_dir / "app/a.log", b"one\n")
    wait_until(lambda: len(hook.requests) > 1, 30, "a retry")
    assert edge.total("delivered") == 0  # once
    edge.stop()
    edge.tables["upstream"][0]["answers_with_page"] = True
    edge.write_config()
    edge.start()
    wait_until(lambda: edge.total("delivered") == 1, 30, edge.status)


def test_categories_with_the_same_name_in_a_query_are_separated(net, hooks):
    hook = hooks(lambda _: (200, b""))
    edge = edge_to(net, hook.url("/?query=INSERT+INTO+{category}"))
    net.start()
    for category in ("заказы", "оплаты"):
        writers.append(edge.source_dir / category / "a.log", b"one\n")
    wait_until(lambda: len({request.path for request in hook.requests}) == 2, 20, lambda: hook.requests)
    wait_until(lambda: [alarm["code"] for alarm in edge.status()["alarms"]] == ["category_names_clash"], 20, "the alarm")
