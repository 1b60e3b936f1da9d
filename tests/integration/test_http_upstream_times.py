"""Own times and fields at Loki, Elasticsearch and OTLP, and times that a server refuses (docs/outputs.md)."""
import contextlib
import json
import random
import re
import threading
import time

import pytest

from harness.appending import alarms, append, wait_lines, wait_total
from harness.collector import Collector, needs_collector
from harness.http_hook import Hook
from harness.http_servers import empty_opensearch
from harness.loki import HOUR, SECOND, Loki, rfc3339
from harness.node import UnixConnection
from harness.senders import input_node, post
from harness.waiting import wait_until

MILLISECOND = 10**6


class Site:
    """A node that reads the files of containers, and posts them to respond()."""

    def __init__(self, net, folder):
        self.net, self.folder = net, folder
        self.now = time.time_ns() // SECOND * SECOND + 1
        self.hook = self.node = None

    def write(self, records, name="app", stream="stdout"):
        append(self.folder / f"{name}.log", "".join(f"{rfc3339(ns)} {stream} F {line}\n" for ns, line in records))

    def start(self, respond, format="loki", **keys):
        self.hook = Hook(respond)
        self.send_to(self.hook.url(), format, **keys)

    def send_to(self, url, format, **keys):
        upstream = {"protocol": "http", "format": format, "addresses": [url], **keys}
        self.node = self.net.node("edge", agent={"dir": None, "mode": None, "directory": [{"dir": self.folder, "format": "cri"}]},
                                  upstreams={"out": upstream}, routes=[{"name": "all", "to": ["out"]}]).start()

    def delivered(self, count):
        wait_total(self.node, "delivered", count, 60)

    def replaced(self):
        with contextlib.closing(UnixConnection(self.node.tables["api"]["socket"], 90)) as api:
            api.request("GET", "/metrics")
            return int(re.search(rb"replaced_times_total\{.*\} (\d+)", api.getresponse().read())[1])


@pytest.fixture
def site(net, tmp_path):
    (tmp_path / "logs").mkdir()
    made = Site(net, tmp_path / "logs")
    yield made
    if made.hook:
        made.hook.stop()


@pytest.mark.parametrize("fields", [[], ["stream", "host"]])
def test_loki_gets_own_times_and_the_fields_that_are_asked_for(site, fields):
    loki, then = Loki(), site.now - 30 * HOUR
    for stream in ("stdout", "stderr"):
        site.write([(then, stream)], stream=stream)
    site.start(loki, fields=fields)
    site.delivered(2)
    assert {entry.line: (entry.time, dict(entry.labels)) for entry in loki.entries} == {
        stream: (then, {"category": "logs_app", "site": "edge"} | ({"stream": stream} if fields else {}))
        for stream in ("stdout", "stderr")}


@pytest.mark.parametrize("age", [1, 0, 200 * HOUR], ids=["coarse", "fine", "replaced"])
def test_equal_lines_arrive_once_each_in_spite_of_retries_and_a_crash(site, age):
    loki, restarted = Loki(), threading.Event()

    def respond(request):
        answer = loki(request)
        return answer if restarted.is_set() or len(site.hook.requests) < 3 else None
    site.write([(site.now - age, "the same line")] * 8000)
    site.start(respond, batch_max="16KiB")
    wait_until(lambda: len(site.hook.requests) >= 4, 30, "a retry")
    site.node.kill(mid_flight=True)
    restarted.set()
    site.node.start()
    site.delivered(8000)
    assert len(loki.entries) == 8000
    assert all(e.original == rfc3339(site.now - age) if age > 1 else 0 <= e.time - site.now < MILLISECOND for e in loki.entries)


@pytest.mark.parametrize("metadata", [True, False])
def test_only_the_refused_part_of_a_backlog_loses_its_time(site, metadata):
    loki, statuses = Loki(metadata), []
    old = [(site.now - 300 * HOUR + n * SECOND, f"old {n}") for n in range(20_000)]
    young = [(site.now - 100 * HOUR + n * 60 * SECOND, f"young {n}") for n in range(3000)]
    site.write(old + young)

    def respond(request):
        statuses.append((answer := loki(request))[0])
        return answer
    site.start(respond, batch_max="16KiB")
    site.delivered(23_000)
    assert sorted((e.time, e.line) for e in loki.entries if e.time < site.now - 1) == young
    assert sorted((e.line, e.original) for e in loki.entries if ("time_replaced", "true") in e.labels) == sorted(
        (line, rfc3339(ns) if metadata else None) for ns, line in old)
    assert site.replaced() == 20_000 and statuses.count(400) <= 4 < statuses.count(204)


@pytest.mark.parametrize("seed", range(4))
def test_any_times_in_many_streams_arrive_once(site, seed):
    loki, chance, sent = Loki(), random.Random(seed), {}
    site.start(lambda request: (429, b"") if len(site.hook.requests) % 13 == 0 else loki(request), batch_interval="100ms")
    for _ in range(3):
        for name in range(12):
            ages = chance.sample([-50, 0, 1, 3, 20, 100, 400], chance.randint(1, 4))
            records = [(site.now - chance.choice(ages) * HOUR - chance.randrange(600) * SECOND, str(len(sent) + n))
                       for n in range(40)]
            sent |= {line: rfc3339(ns) for ns, line in records}
            site.write(records, f"app{name}x")
        site.delivered(len(sent))
    assert sorted((e.line, e.original or rfc3339(e.time)) for e in loki.entries) == sorted(sent.items())
    assert site.replaced() == sum(e.original is not None for e in loki.entries) < len(sent)


def test_the_backlog_of_many_pods_arrives_although_another_node_advances_a_stream(site):
    loki, sent = Loki(), []
    site.start(loki, fields=["namespace", "pod", "container"])
    for turn in range(2):
        for pod in range(12):
            site.write([(site.now - 5 * HOUR + turn, f"{pod}.{turn}")], f"shop_pod{pod:02}_1f/web/0")
            sent.append(("shop", f"pod{pod:02}", "web", f"{pod}.{turn}"))
        site.delivered(len(sent))
        loki.newest.update({labels: site.now for labels in loki.newest if ("pod", "pod09") in labels})
    assert sorted((*map(dict(e.labels).get, ("namespace", "pod", "container")), e.line) for e in loki.entries) == sorted(sent)


def test_the_search_for_a_long_line_makes_no_duplicates(site):
    loki = Loki(line_max=100)
    records = [(site.now - (50 - n) * HOUR, f"line {n:02}") for n in range(40)]
    site.write([*records[:9], (records[9][0], "x" * 200), *records[9:]])
    site.start(loki)
    site.delivered(40)
    assert sorted((e.time, e.line) for e in loki.entries) == records


@pytest.mark.parametrize("envelope", [False, True])
def test_elasticsearch_gets_the_refused_documents_again(site, envelope):
    """The refusal is that of a time series data stream, in DataStream.java of Elasticsearch."""
    first, last, stored = rfc3339(site.now - 2 * HOUR), rfc3339(site.now + HOUR), []

    def create(document):
        if first <= document["@timestamp"] < last:
            stored.append(document)
            return {"status": 201}
        return {"status": 400, "error": {"reason": f"is outside of ranges of currently writable indices [[{first},{last}]]"}}

    def respond(request):
        items = [{"create": create(json.loads(line))} for line in request.body.splitlines()[1::2]]
        return 200, json.dumps({"errors": True, "items": items}).encode()
    times = [site.now + hours * HOUR for hours in (-9, -1, 9)]
    site.write([(ns, "text") for ns in times])
    site.start(respond, "elasticsearch", envelope=envelope)
    site.delivered(3)
    assert [document.get("original_time") for document in stored] == [None, rfc3339(times[0]), rfc3339(times[2])]
    assert stored[0]["@timestamp"] == rfc3339(times[1]) and stored[0]["fields"]["stream"] == "stdout"
    assert (site.replaced(), len(site.hook.requests)) == (2, 2)


def test_otlp_gets_times_and_fields_and_follows_a_refusal_of_loki(net, site):
    far = input_node(net, "otlp", category="{service}").start()
    old, young = site.now - 300 * HOUR, site.now - HOUR

    def respond(request):
        if old.to_bytes(8, "little") in request.body:
            return 400, f"entry for stream '{{}}' has timestamp too old: {rfc3339(old, False)}".encode()
        return post(far, "/v1/logs", request.body, {"Content-Type": "application/x-protobuf"}).status, b""
    site.write([(old, "old"), (young, "young")], stream="stderr")
    site.start(respond, "otlp")
    replaced, kept = map(json.loads, wait_lines(far, "logs_app", 2))
    assert (kept["time"], kept["attributes"]["log.iostream"]) == (rfc3339(young), "stderr")
    assert replaced["time"] >= rfc3339(site.now) and replaced["attributes"]["original_time"] == rfc3339(old)


@pytest.mark.parametrize("fault", ["old", "new"])
def test_an_otlp_category_whose_times_are_always_refused_waits_and_changes_no_other(net, site, fault):
    far, refuses, then = input_node(net, "otlp", category="{service}").start(), True, site.now - HOUR

    def respond(request):
        if refuses and b"logs_bad" in request.body:
            return 400, f"entry for stream '{{}}' has timestamp too {fault}: {rfc3339(then, False)}".encode()
        return post(far, "/v1/logs", request.body, {"Content-Type": "application/x-protobuf"}).status, b""
    for name in ("bad", "good"):
        site.write([(then, "first")], name)
    site.start(respond, "otlp")
    wait_until(lambda: "category logs_bad" in alarms(site.node).get("upstream_refuses", ""), 40, site.node.status)
    for name in ("bad", "good"):
        site.write([(then, "second")], name)
    good = map(json.loads, wait_lines(far, "logs_good", 2))
    assert [(record["body"], record["time"]) for record in good] == [("first", rfc3339(then)), ("second", rfc3339(then))]
    refuses = False
    assert [json.loads(record)["body"] for record in wait_lines(far, "logs_bad", 2)] == ["first", "second"]


def test_opensearch_gets_own_times_and_fields(site):
    then = site.now - 300 * HOUR
    site.write([(then, "grüße")], stream="stderr")
    with empty_opensearch() as server:
        site.send_to(server.url + "/logs/_bulk", "elasticsearch")
        site.delivered(1)
        assert server.documents("logs") == [{"@timestamp": rfc3339(then), "message": "grüße", "category": "logs_app",
                                             "site": "edge", "node": "edge",
                                             "fields": {"file": str(site.folder / "app.log"), "stream": "stderr"}}]


@needs_collector
def test_a_collector_gets_own_times_and_fields(net, site):
    far, then = Collector(net.folder / "collector", net.ports), site.now - 300 * HOUR
    site.write([(then, "grüße")], stream="stderr")
    try:
        site.send_to(far.start().url, "otlp", compress="gzip")
        record, = wait_until(far.records, 30, site.node.status)
    finally:
        far.end()
    assert (record.body, record.time, record.attributes["log.iostream"]) == ("grüße", then, "stderr")
    assert (record.resource["service.name"], record.resource["posthouse.site"]) == ("logs_app", "edge")
