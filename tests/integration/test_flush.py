"""`posthouse flush`. The batch intervals are an hour, so only the flush can have sent the events. Each test looks at the far
end once, directly after the command."""
import concurrent.futures
import contextlib
import json
import threading
import time

import pytest

from harness import readers
from harness.appending import append, text_of
from harness.disk_faults import disk  # noqa: F401
from harness.node import UnixConnection
from harness.output_servers import S3, SERVERS, Http, line
from harness.reloads import reload
from harness.waiting import holds_for, wait_until


@pytest.fixture
def server(net, request):
    made = SERVERS[getattr(request, "param", "http")](net)
    if "batch_interval" in made.keys:
        made.keys["batch_interval"] = "1h"
    yield made
    made.end()


def flush(node, *arguments):
    return node.command("flush", "-c", str(node.config_path), *arguments, seconds=90)


def flushed(node):
    done = flush(node)
    assert done.returncode == 0, (done, node.status())
    return done.stdout


def sender(net, server, name="edge", **tables):
    tables.setdefault("agent", {"mode": "tail"})
    tables.setdefault("routes", [{"name": "all", "to": ["out"]}])
    return net.node(name, upstreams={"out": server.keys}, **tables)


def write(edge, category, numbers, name=None):
    lines = [line(category, number) for number in numbers]
    append(edge.source_dir / (name or f"{category}.log"), text_of(lines))
    return lines


@contextlib.contextmanager
def inflow(produce):
    """Calls produce(number) again and again, for at most three minutes."""
    ended = threading.Event()

    def run():
        for number in range(36_000):
            produce(number)
            if ended.wait(0.005):
                return

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
            assert not running.done(), "the inflow has lasted until the end"
        finally:
            ended.set()
            running.result()


@pytest.mark.parametrize("mode", ["tail", "spool"])
def test_a_last_line_without_a_newline_is_not_sent_and_fails_the_flush(net, server, mode):
    edge = sender(net, server, agent={"mode": mode})
    server.start()
    edge.start()
    write(edge, "app", range(3))
    with open(edge.source_dir / "app.log", "ab", buffering=0) as log:
        log.write(line("app", 3).encode())
        done = flush(edge)
        assert done.returncode == 1 and "app.log has no newline" in done.stdout and "WAITING" in done.stdout, done
        assert edge.route("all")["delivered"] == 3
        log.write(b"\n")
        flushed(edge)
        assert edge.route("all")["delivered"] == 4


def test_a_buffered_writer_does_not_fail_the_flush(net, server):
    edge = sender(net, server)
    server.start()
    edge.start()
    with inflow(lambda number: append(edge.source_dir / "app.log", b"end\nbegin of %d and its " % number)):
        wait_until(lambda: (edge.source_dir / "app.log").exists())
        flushed(edge)


@pytest.mark.parametrize("server", ["http", "s3", "kafka", "lsd"], indirect=True)
def test_the_target_has_all_lines_and_a_crash_repeats_none(net, server):
    edge = sender(net, server)
    server.start()
    net.start()
    sent = []
    for _ in range(3):
        sent += write(edge, "a", range(len(sent), len(sent) + 100))
        assert flushed(edge) == "ok       route all to out\nflushed\n"
        edge.kill(mid_flight=True)
        assert server.lines("a") == sent
        edge.start()
    flushed(edge)
    assert server.lines("a") == sent


def test_later_events_wait_for_their_interval_again(net, server):
    edge = sender(net, server)
    server.start()
    net.start()
    sent = write(edge, "a", range(10))
    flushed(edge)
    flushed(edge)
    write(edge, "a", range(10, 20))
    wait_until(edge.waiting)
    holds_for(lambda: server.lines("a") == sent, 3)


def test_a_path_is_flushed_node_by_node_over_a_metered_link(net):
    bucket = S3(net)
    bucket.keys["batch_interval"] = "1h"
    relay = sender(net, bucket, "relay", agent=None, receiver={}, routes=[{"name": "all", "to": ["out", "files"]}])
    edge = net.edge("edge", [relay], upstream={"metered": True})
    bucket.start()
    try:
        net.start()
        sent = []
        for _ in range(3):
            sent += write(edge, "a", range(len(sent), len(sent) + 10))
            assert flush(edge, "--timeout", "20s").returncode == 0, "a metered link waits 28 s by itself"
            flushed(relay)
            assert bucket.lines("a") == sent
            assert [one.decode() for one in readers.lines(relay.events_dir, "a")] == sent
    finally:
        bucket.end()


def test_it_finds_lines_without_a_notification(net, server):
    """A write through a link in another directory causes no notification in the source directory."""
    edge = sender(net, server, agent={"mode": "tail", "rescan_interval": "1h"})
    server.start()
    sent = write(edge, "a", range(5))
    net.start()
    flushed(edge)
    other = net.folder / "other"
    other.hardlink_to(edge.source_dir / "a.log")
    append(other, text_of([line("a", 5)]))
    other.unlink()
    assert not edge.waiting()
    flushed(edge)
    assert server.lines("a") == [*sent, line("a", 5)]


def test_it_waits_for_an_event_of_several_lines_but_not_for_a_line_without_its_end(net, server):
    edge = sender(net, server, agent={"mode": "tail", "category": [{"match": ["b"], "multiline_start": "^<"}]})
    server.start()
    net.start()
    append(edge.source_dir / "a.log", line("a", 0) + "\n" + line("a", 1))
    append(edge.source_dir / "b.log", line("b", 0) + "\n  continued\n")
    done = flush(edge)
    assert done.returncode == 1 and "a.log has no newline" in done.stdout and "further" not in done.stdout, done
    assert (server.lines("a"), server.lines("b")) == ([line("a", 0)], [line("b", 0)])


def test_it_waits_for_the_files_of_a_backlog(net, server):
    edge = sender(net, server, agent={})
    sent = [write(edge, "a", [number], f"a/{number:05}.log")[0] for number in range(1500)]
    server.start()
    net.start()
    flushed(edge)
    assert sorted(server.lines("a")) == sorted(sent)


def test_it_follows_events_from_one_route_into_another(net, server):
    edge = sender(net, server, listener=True, routes=[{"name": "all", "to": [{"mqtt": "lines/{category}"}]},
                                                      {"name": "messages", "topics": ["lines/#"], "to": ["out"]}])
    server.start()
    net.start()
    sent = write(edge, "a", range(20_000))
    flushed(edge)
    assert server.lines("a") == sent


@pytest.mark.parametrize("source", ["files", "spool"])
def test_it_ends_under_a_steady_inflow(net, server, source):
    """Each answer takes long, so the queue is never empty."""
    respond = server.respond
    server.respond = lambda request: (time.sleep(0.3), respond(request))[1]
    if source == "files":
        edge = node = sender(net, server)
    else:
        node = sender(net, server, "relay", agent=None, receiver={"dir": None})
        edge = net.edge("edge", [node], agent={"mode": "tail"})
    server.start()
    net.start()
    sent = []
    with inflow(lambda number: sent.extend(write(edge, "a", [number]))):
        for _ in range(3):
            count = len(sent) + 20
            wait_until(lambda count=count: len(sent) >= count and (node is edge or node.total("in") >= count))
            flushed(node)
            assert server.lines("a")[:count] == sent[:count]


def test_the_timeout_names_the_target_that_waits(net, server):
    far = net.receiver()
    edge = net.node("edge", agent={}, upstreams={"out": server.keys, "next": [far.link]},
                    routes=[{"name": "all", "to": ["out", "next"]}])
    net.start()
    assert "WAITING" not in flushed(edge), "a target that is down has no events yet"
    sent = write(edge, "a", range(10))
    wait_until(lambda: edge.route("all", "next")["delivered"] == 10)
    done = flush(edge, "--timeout", "2s")
    assert done.returncode == 1, done
    ok, waiting, last = done.stdout.splitlines()
    assert ok == "ok       route all to next" and last == "not flushed: events still wait at the timeout"
    assert waiting.startswith("WAITING  route all to out: ") and str(server.port) in waiting
    done = flush(edge, "--timeout", "1s", "--json")
    report = json.loads(done.stdout)
    assert (done.returncode, report["schema"], report["ok"]) == (1, 1, False)
    assert [(row["route"], row["target"], row["ok"]) for row in report["data"]] == [("all", "next", True), ("all", "out", False)]
    server.start()
    flushed(edge)
    assert server.lines("a") == sent


def test_it_waits_for_a_parked_queue(net, server):
    relay = sender(net, server, "relay", agent=None, receiver={"dir": None})
    edge = net.edge("edge", [relay])
    server.deny("b")
    server.start()
    net.start()
    sent = {"a": [], "b": []}

    def parked():
        for category, lines in sent.items():
            lines += write(edge, category, [len(lines)])
        flushed(edge)
        assert flush(relay, "--timeout", "2s").returncode == 1
        return "events_parked" in relay.log()

    wait_until(parked, 120, relay.log)
    assert parked()  # once
    server.allow("b")
    assert flush(relay, "--timeout", "80s").returncode == 0
    assert {category: server.lines(category) for category in sent} == sent


@pytest.mark.parametrize("fault", ["write", "hang"])
def test_it_fails_while_the_files_of_the_node_cannot_be_written(net, disk, fault):  # noqa: F811
    """The cursor of this target moves before its commit, so its queue looks empty."""
    node = net.node("node", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"]}])
    failing = disk(node)
    failing.start()
    sent = write(node, "a", range(10))
    flushed(node)
    failing.fail(fault, node.events_dir)
    sent += write(node, "a", range(10, 20))
    done = flush(node, "--timeout", "3s")
    assert done.returncode == 1 and "WAITING  route all to files" in done.stdout, done
    failing.heal()
    flushed(node)
    assert [one.decode() for one in readers.lines(node.events_dir, "a")] == sent


def test_it_reports_dead_letters(net, server):
    respond = server.respond
    server.respond = lambda request: (400, b"") if b"<a 3 " in request.body else respond(request)
    edge = sender(net, server)
    server.start()
    net.start()
    sent = write(edge, "a", range(10))
    assert "route all to out: 1 event moved to the dead letters" in flushed(edge)
    assert server.lines("a") == sent[:3] + sent[4:]


@pytest.mark.parametrize("source, alarm", [("file", "source_orphaned"), ("mqtt", "spool_orphaned")])
def test_it_fails_while_events_wait_for_a_removed_target(net, server, source, alarm):
    route = {"name": "all", "to": ["out", "files"]}
    topics = {"name": "a", "topics": ["a"]}
    edge = sender(net, server, routes=[{**route, **topics}, route], receiver={}, listener=True)
    net.start()
    sent = [line("a", 0)]
    if source == "file":
        write(edge, "a", [0])
    else:
        assert edge.command("publish", "a", sent[0], "--qos", "1", "-c", str(edge.config_path)).returncode == 0
    assert flush(edge, "--timeout", "2s").returncode == 1
    reload(edge, {**edge.tables, "route": [{**row, "to": ["files"]} for row in edge.tables["route"]]})
    done = flush(edge)
    assert done.returncode == 1 and "not flushed: events wait for a route or target" in done.stdout and alarm in done.stdout, done
    server.start()
    reload(edge, edge.tables)
    flushed(edge)
    assert server.lines("a") == sent


def test_it_continues_over_a_reload_and_ends_with_the_node(net, server):
    edge = sender(net, server)
    net.start()
    sent = write(edge, "a", range(10))

    def begin():
        api = UnixConnection(edge.tables["api"]["socket"], 120)
        api.request("POST", "/api/v5/flush", json.dumps({"timeout_seconds": 100}))
        return api, api.getresponse()

    api, response = begin()
    with contextlib.closing(api):
        edge.tables["upstream"][0]["request_timeout"] = "41s"
        reload(edge, edge.tables)
        server.start()
        assert json.loads(response.read())["ok"]
        assert server.lines("a") == sent
    server.deny("a")
    write(edge, "a", [10])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        requests = len(server.server.requests)
        running = pool.submit(flush, edge)
        wait_until(lambda: len(server.server.requests) > requests)
        edge.stop()
        assert running.result().returncode == 1


def test_it_deletes_the_copies_that_prevent_a_rollback(net, server):
    edge = sender(net, server)
    server.start()
    net.start()
    write(edge, "a", range(10))
    wait_until(lambda: any((edge.data / "tail-copies").glob("*")))
    flushed(edge)
    assert not any((edge.data / "tail-copies").glob("*"))


def test_bad_requests_and_too_many_of_them_are_refused(net):
    edge = sender(net, Http(net)).start()
    for timeout in ("0s", "25h", "soon"):
        done = flush(edge, "--timeout", timeout)
        assert done.returncode == 2 and "--timeout" in done.stderr, done
    for body in ({"timeout_seconds": 0}, {"timeout_seconds": "5"}, {"timeout_seconds": 86401}, {"route": "all"}, [],
                 {"upkeep_only": 1}):
        assert edge.request("POST", "/flush", body).status == 400, body
    assert edge.request("POST", "/flush").document["ok"]
    write(edge, "a", [0])
    with contextlib.ExitStack() as clients:
        for _ in range(16):
            api = clients.enter_context(contextlib.closing(UnixConnection(edge.tables["api"]["socket"], 60)))
            api.request("POST", "/api/v5/flush", json.dumps({"timeout_seconds": 3600}))
            assert clients.enter_context(api.getresponse()).status == 200
        assert edge.request("POST", "/flush").status == 429
    wait_until(lambda: edge.request("POST", "/flush", {"timeout_seconds": 1}).status == 200, what="the clients have gone")
