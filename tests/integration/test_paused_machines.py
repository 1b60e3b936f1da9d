"""A virtual machine resumes from a snapshot of its memory, and no answer of its server shows that.

No test can restore the memory of a process. So the server gets the documents that the forgotten future of the node has sent.
The hash in its ids tells the new events from these.
"""
import json

import pytest

from harness import s3
from harness.event_ids import later_id
from harness.http_hook import Hook
from harness.opensearch_mock import MockOpenSearch

ONE_FILE = {"rotate_size": "1GiB", "rotate_age": "1h"}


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


@pytest.mark.parametrize("has_link", [False, True], ids=["alone", "beside-a-link"])
def test_new_lines_reach_an_index_although_their_first_request_fails(net, index, has_link):
    edge = edge_of(net, index.keys, **({"dc": [net.receiver("dc").link]} if has_link else {}))
    s3.upload(edge.start(), "old")
    (first,) = index.documents
    index.documents.update({later_id(first, 4 * number, "was"): {"message": "was"} for number in range(1, 101)})
    index.next_request = "lose request"
    lines = [f"{number:03}" for number in range(100)]
    s3.upload(edge, *lines[:50])
    edge.stop()
    s3.upload(edge.start(), *lines[50:])
    assert index.messages() == lines + ["old"] + ["was"] * 100


def test_a_lost_answer_repeats_nothing(net, index):
    edge = edge_of(net, index.keys).start()
    s3.upload(edge, "old")
    index.next_request = "lose answer"
    s3.upload(edge, "one", "two")
    assert index.messages() == ["old", "one", "two"] and len(index.hook.requests) == 3


def test_new_lines_get_other_ids_in_a_bucket_that_shows_no_taken_key(fake_s3):
    node = fake_s3.writer(compress="none")
    s3.upload(node.start(), "old")
    s3.upload(node, "two")
    ids = {one["payload"]: one["id"] for one in map(json.loads, fake_s3.text().splitlines())}
    assert set(ids) == {"old", "two"} and ids["two"] != later_id(ids["old"], 4, "was")
