"""Two different events never have one id, also after the restore of a snapshot. A plain crash changes no id."""
import collections
import datetime
import json
import shutil

import pytest

from harness import readers, s3
from harness.appending import alarms, append, text_of, wait_total
from harness.client import Session
from harness.event_ids import later_id
from harness.link import crc32c
from harness.opensearch_mock import MockOpenSearch
from harness.output_servers import SERVERS, line
from harness.reloads import changed, reload
from harness.waiting import wait_until

ONE_FILE = {"rotate_size": "1GiB", "rotate_age": "1h"}


@pytest.fixture
def index(net):
    """Stores one document for each id."""
    made = SERVERS["elasticsearch"](net)
    yield made
    made.end()


def edge_of(net, index):
    return net.node("edge", agent=ONE_FILE, upstreams={"out": index.keys}, routes=[{"name": "all", "to": ["out"]}])


def write(edge, word, count):
    """Words of one length give lines with the same positions."""
    lines = [line("a", number, word) for number in range(count)]
    append(edge.source_dir / "a/1.log", text_of(lines))
    return lines


def snapshot(node, running):
    """Returns a function that kills the node and restores its disk. The source files keep their inodes."""
    copy = node.folder / "snapshot"
    node.freeze() if running else node.stop()
    shutil.copytree(node.data, copy, ignore=shutil.ignore_patterns("*.sock"))
    files = {path: path.read_bytes() for path in node.folder.glob("in/*/*.log")}
    node.thaw() if running else node.start()

    def restore():
        node.kill()
        shutil.rmtree(node.data)
        shutil.copytree(copy, node.data)
        for path, content in files.items():
            path.write_bytes(content)
    return restore


def wait_documents(index, lines):
    wait_until(lambda: set(index.lines("a")) >= set(lines), 45, lambda: f"{len(index.lines('a'))} of {len(lines)} lines")
    assert sorted(index.lines("a")) == sorted(lines)


@pytest.mark.parametrize("running", [False, True], ids=["stopped", "running"])
@pytest.mark.parametrize("writes_first", [False, True], ids=["start-first", "lines-first"])
def test_the_new_lines_of_a_restored_edge_reach_an_index(net, index, running, writes_first):
    index.start()
    edge = edge_of(net, index).start()
    sent = write(edge, "old", 300)
    wait_documents(index, sent)
    restore = snapshot(edge, running)
    for word in ("one", "two", "six"):  # each run after the snapshot is forgotten
        sent += write(edge, word, 500)
        if not edge.running():
            edge.start()
        wait_documents(index, sent)
        restore()
        if not writes_first:
            edge.start()


@pytest.mark.parametrize("running", [False, True], ids=["stopped", "running"])
def test_the_backlog_of_a_snapshot_is_stored_once(net, index, running):
    edge = edge_of(net, index)
    sent = write(edge, "one", 250)
    edge.start()
    sent += write(edge.restart(), "two", 250)  # the stop has stored the record of the file
    wait_until(lambda: edge.total("unread_bytes") == len(text_of(sent)), 30, edge.status)
    restore = snapshot(edge, running)
    index.start()
    wait_documents(index, sent)
    restore()
    sent += write(edge, "new", 100)
    wait_total(edge.start(), "delivered", len(sent))
    wait_documents(index, sent)


def test_a_file_that_is_older_than_the_store_gets_new_ids(net, index):
    index.start()
    edge = edge_of(net, index)
    sent = write(edge, "old", 500)
    wait_total(edge.start(), "delivered", 500)
    edge.stop()
    (edge.source_dir / "a/1.log").write_text(text_of(sent[:400]))
    sent += write(edge, "new", 300)
    edge.start()
    wait_until(lambda: set(index.lines("a")) == set(sent), 45)


def test_crashes_repeat_no_line(net, index):
    index.start()
    edge, sent = edge_of(net, index).start(), []
    for turn in range(8):
        before = len(sent)
        sent += write(edge, f"t{turn}", 1500)
        wait_until(lambda before=before: len(index.lines("a")) > before, 30, step=0.002)
        edge.kill(mid_flight=True)
        sent += write(edge, f"d{turn}", 10)
        edge.start()
    wait_total(edge, "delivered", len(sent))
    wait_documents(index, sent)


def test_an_edge_and_its_relay_are_restored_together(net):
    dc = net.receiver("dc", category=[{"match": ["*"], "envelope": True}])
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay], agent=ONE_FILE)
    net.start()
    sent = write(edge, "old", 200)
    wait_total(relay, "delivered", 200)
    restores = [snapshot(node, False) for node in (edge, relay)]
    for word in ("one", "two"):
        sent += write(edge, word, 200)
        wait_until(lambda: len(readers.lines_so_far(dc.events_dir, "a")) >= len(sent), 45, dc.status)
        for restore in restores:
            restore()
        relay.start()
        edge.start()
    envelopes = [json.loads(text) for text in readers.lines(dc.events_dir, "a")]
    assert [one["payload"] for one in envelopes] == sent
    assert max(collections.Counter(one["id"] for one in envelopes).values()) == 1
    assert "events_missing" not in alarms(dc)


@pytest.mark.parametrize("envelope", [False, True])
def test_the_lines_of_a_resumed_process_reach_an_index_that_has_their_ids(net, request, envelope):
    """No test can restore the memory of a process. So the server gets the documents that its forgotten future has sent."""
    server = MockOpenSearch(2**24)
    request.addfinalizer(server.end)
    keys = {"protocol": "http", "format": "elasticsearch", "addresses": [server.url + "/logs/_bulk"],
            "envelope": envelope, "batch_interval": "50ms"}
    edge = net.node("edge", agent=ONE_FILE, upstreams={"out": keys}, routes=[{"name": "all", "to": ["out"]}])
    s3.upload(edge.start(), "old")
    documents = server.stored["logs"].documents
    (first,) = documents
    documents.update({later_id(first, 4 * number, "was"): {"message": "was"} for number in range(1, 101)})
    lines = [f"{number:03}" for number in range(100)]
    s3.upload(edge, *lines[:50])
    s3.upload(edge, *lines[50:75])
    s3.upload(edge.restart(), *lines[75:])
    assert sorted(one["message"] for one in documents.values()) == lines + ["old"] + ["was"] * 100
    assert all(one.get("id", identity) == identity for identity, one in documents.items())


def test_an_event_that_takes_two_upstreams_to_one_index_keeps_its_id(net, index):
    index.start()
    edge = net.node("edge", agent=ONE_FILE, upstreams={"one": index.keys, "two": index.keys},
                    routes=[{"name": "all", "to": ["one", "two"]}]).start()
    sent = write(edge, "old", 100)
    wait_total(edge, "delivered", 200)
    wait_documents(index, sent)


@pytest.mark.parametrize("days", [0, 1], ids=["same-day", "next-day"])
def test_the_lines_of_a_resumed_process_get_other_ids_in_a_bucket(net, fake_s3, clock, days):
    """The bucket gets the object that the forgotten future of the process has uploaded."""
    server = fake_s3.server
    clock.set(f"-{days}d")
    server.offset = -86400 * days
    node = fake_s3.writer(compress="none")
    node.launch(**clock.environment, NO_FAKE_STAT="1").wait_ready()
    s3.upload(node, "old")
    ((key, first),) = server.objects.items()
    forgotten = {**json.loads(first.body), "payload": "one"}
    forgotten["id"] = later_id(forgotten["id"], 4, "one")
    server.store(key.replace("1.ndjson", "2.ndjson"), json.dumps(forgotten).encode() + b"\n",
                 {"x-amz-meta-posthouse-digest": "0" * 32})
    clock.set("+0d")
    server.offset = 0
    s3.upload(node, "two")
    by_id = {one["id"]: one["payload"] for one in map(json.loads, fake_s3.text().splitlines())}
    assert sorted(by_id.values()) == ["old", "one", "two"]


def hash_in(identity):
    return identity.split("-")[3:]


def test_ids_end_with_the_hash_of_the_masked_event(net, request, tmp_path):
    server = MockOpenSearch(2**24)
    request.addfinalizer(server.end)
    keys = {"protocol": "http", "format": "elasticsearch", "addresses": [server.url + "/logs/_bulk"]}
    edge = net.node("edge", agent=ONE_FILE, upstreams={"out": keys},
                    receiver={"dir": tmp_path / "events", "category": [{"match": ["*"], "envelope": True}]},
                    routes=[{"name": "all", "to": ["out", "files"], "filter": [{"mask": "secret"}]}])
    s3.upload(edge.start(), "a secret", category="a")
    edge.wait_idle()
    envelopes = [json.loads(text) for text in readers.lines(tmp_path / "events", "a")]
    assert [hash_in(one["id"]) for one in envelopes] == [[f"{crc32c(b'a ***'):08x}"]]
    assert list(server.stored["logs"].documents) == [one["id"] for one in envelopes]


def test_the_hash_of_a_message_covers_its_topic_and_its_time(net, tmp_path):
    node = net.node("gw", listener=True,
                    routes=[{"name": "a", "topics": ["t/#"], "to": ["files"]}, {"name": "all", "to": ["files"]}],
                    receiver={"dir": tmp_path / "events", "category": [{"match": ["*"], "envelope": True}]}).start()
    client = Session(node.mqtt_port, "door", clean=True)
    client.publish("t/1", b"open", 1)
    client.disconnect()
    node.wait_idle()
    (one,) = map(json.loads, readers.lines(tmp_path / "events", "a"))
    accepted_ms = round(datetime.datetime.fromisoformat(one["time"]).timestamp() * 1000)
    assert hash_in(one["id"]) == [f"{crc32c(b'opent/1' + accepted_ms.to_bytes(8, 'little')):08x}"]


@pytest.mark.parametrize("queued", [False, True])
def test_a_second_copy_is_recognized_after_its_route_was_renamed(net, queued):
    routing = {"routes": [{"name": "all", "to": ["files"]}]}
    if queued:  # the queue of the first name stays, with its spare copies
        routing = {"upstreams": {"archive": [net.relay("archive", [net.receiver("down")]).start().link]},
                   "routes": [{"name": "all", "to": ["files", "archive"]}]}
    dc = net.node("dc", receiver={}, **routing).start()
    relay = net.relay("relay", [dc])
    edge = net.node("edge", agent=ONE_FILE, upstreams={"direct": [dc.link], "detour": [relay.link]},
                    routes=[{"name": "all", "to": ["direct", "detour"]}]).start()
    sent = write(edge, "old", 100)
    wait_total(edge, "delivered", 100)
    for name in ("second", "third"):
        dc.wait_idle()
        reload(dc, changed(dc.tables, {"route": {"name": name}}))
    sent += write(edge, "new", 50)
    wait_total(edge, "delivered", 150)
    wait_total(relay.start(), "delivered", 150)
    dc.wait_idle()
    wait_until(lambda: len(readers.lines_so_far(dc.events_dir, "a")) >= len(sent), 30, dc.status)
    assert [one.decode() for one in readers.lines(dc.events_dir, "a")] == sent
