"""A virtual machine resumes from a snapshot of its memory, and no answer of its server shows that.

No test can restore the memory of a process. So the server gets the documents that the forgotten future of the node has sent.
The hash in its ids tells the new events from these. Before `finalize`, the node needs a hardware clock, which the test sets.
"""
import json
import shlex
import threading
import time

import pytest

from harness import s3
from harness.disks import needs_root
from harness.event_ids import later_id
from harness.http_hook import Hook
from harness.levels import as_upgraded
from harness.opensearch_mock import MockOpenSearch
from harness.waiting import wait_until

pytestmark = needs_root
ONE_FILE = {"rotate_size": "1GiB", "rotate_age": "1h"}


class HardwareClock:
    """The files of /sys/class/rtc/rtc0, for one node."""

    def __init__(self, folder):
        self.folder, self.ahead = folder / "class/rtc/rtc0", 0
        self.folder.mkdir(parents=True)
        (self.folder / "name").write_text("rtc-pl031 9010000.pl031\n")
        self.lock, self.ended = threading.Lock(), threading.Event()
        self.advance(0)
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.ended.wait(0.1):
            self.advance(0)

    def advance(self, seconds):
        with self.lock:
            self.ahead += seconds
            (self.folder / "next").write_text(f"{int(time.time()) + self.ahead}\n")
            (self.folder / "next").replace(self.folder / "since_epoch")

    def start(self, node):
        program, wrapper = node.program, node.folder / "with-clock"
        mount = shlex.quote(f'mount --bind {shlex.quote(str(self.folder.parents[1]))} /sys/class && exec "$0" "$@"')
        wrapper.write_text(f'#!/bin/sh\nexec unshare --mount sh -c {mount} {shlex.quote(str(program))} "$@"\n')
        wrapper.chmod(0o755)
        node.program = wrapper
        node.start()
        node.program = program
        return node


@pytest.fixture
def hardware(tmp_path):
    made = HardwareClock(tmp_path)
    yield made
    made.ended.set()
    made.thread.join()


class Index:
    """Elasticsearch behind a connection that can break, before or after the server has got a request."""

    def __init__(self):
        self.server, self.next_request = MockOpenSearch(2**24), "answer"
        self.hook = Hook(self.respond)
        self.keys = {"protocol": "http", "format": "elasticsearch", "addresses": [self.hook.url("/logs/_bulk")]}

    def respond(self, request):
        fate, self.next_request = self.next_request, "answer"
        answer = None if fate == "lose request" else self.server.respond(request)
        return answer if fate == "answer" else None

    @property
    def documents(self):
        return self.server.stored["logs"].documents

    def messages(self):
        return sorted(one["message"] for one in self.documents.values())


@pytest.fixture
def index():
    made = Index()
    yield made
    made.hook.stop()
    made.server.end()


def edge_of(net, keys, **more):
    return net.node("edge", agent=ONE_FILE, upstreams={"out": keys, **more}, routes=[{"name": "all", "to": ["out"]}])


FINALIZED = pytest.mark.parametrize("finalized", [True, False], ids=["without-a-clock", "before-finalize"])


@FINALIZED
@pytest.mark.parametrize("has_link", [False, True], ids=["alone", "beside-a-link"])
def test_new_lines_reach_an_index_although_their_first_request_fails(net, hardware, index, has_link, finalized):
    edge = edge_of(net, index.keys, **({"dc": [net.receiver("dc").link]} if has_link else {}))
    s3.upload(edge.start() if finalized else hardware.start(as_upgraded(edge)), "old")
    (first,) = index.documents
    index.documents.update({later_id(first, 4 * number, "was"): {"message": "was"} for number in range(1, 101)})
    index.next_request = "lose request"
    hardware.advance(600)
    lines = [f"{number:03}" for number in range(100)]
    s3.upload(edge, *lines[:50])
    edge.stop()
    s3.upload(edge.start(), *lines[50:])
    assert index.messages() == lines + ["old"] + ["was"] * 100


def test_a_lost_answer_repeats_nothing_after_a_pause(net, hardware, index):
    edge = hardware.start(edge_of(net, index.keys))
    s3.upload(edge, "old")
    hardware.advance(600)
    wait_until(lambda: "machine_paused" in edge.log(), 30, edge.log)
    index.next_request = "lose answer"
    s3.upload(edge, "one", "two")
    assert index.messages() == ["old", "one", "two"] and len(index.hook.requests) == 3


@FINALIZED
def test_new_lines_get_other_ids_in_a_bucket_that_shows_no_taken_key(hardware, fake_s3, finalized):
    node = fake_s3.writer(compress="none")
    s3.upload(node.start() if finalized else hardware.start(as_upgraded(node)), "old")
    hardware.advance(600)
    s3.upload(node, "two")
    ids = {one["payload"]: one["id"] for one in map(json.loads, fake_s3.text().splitlines())}
    assert set(ids) == {"old", "two"} and ids["two"] != later_id(ids["old"], 4, "was")
