"""Lines of a tailed log reach each target by themselves, batch after batch. No test here uses a flush.

While a target does not read for three seconds, the agent releases the reserved positions of its files. The source is then
not ready at the next pull. Batch intervals and outages are both that long."""
import time

import pytest

from harness import readers
from harness.appending import append, text_of
from harness.output_servers import S3, SERVERS, Http, line, wait_arrived
from harness.reloads import reload
from harness.waiting import wait_until

IDLE_TARGET = 4.5  # seconds, after which the agent has released the positions


@pytest.fixture
def server(net, request):
    made = SERVERS[request.param](net)
    made.keys.pop("batch_interval", None)
    yield made
    made.end()


def tailing(net, upstreams):
    return net.node("edge", agent={"mode": "tail"}, upstreams=upstreams, routes=[{"name": "all", "to": list(upstreams)}])


class Logs:
    """Two logs, and the lines that were written to them."""

    def __init__(self, edge):
        self.edge, self.sent = edge, {"a": [], "b": []}

    def write(self, count=20):
        for category, sent in self.sent.items():
            lines = [line(category, number) for number in range(len(sent), len(sent) + count)]
            append(self.edge.source_dir / f"{category}.log", text_of(lines))
            sent += lines

    def wait_arrived(self, server):
        for category, sent in self.sent.items():
            wait_arrived(server, category, sent, self.edge)

    def wait_acknowledged(self):
        """A node that is killed before the answer may send the lines again."""
        count = sum(map(len, self.sent.values()))
        wait_until(lambda: self.edge.total("delivered") == count, 30, self.edge.status)


class Chunks:
    def __init__(self, node):
        self.node = node

    def lines(self, category):
        return [one.decode() for one in readers.lines_so_far(self.node.events_dir, category)]


def test_a_bucket_and_a_metered_link_get_each_batch_with_default_timers(net, full):
    bucket, far = S3(net), net.receiver()
    del bucket.keys["batch_interval"]
    edge = tailing(net, {"lake": bucket.keys, "next": {"addresses": [far.link], "metered": True}})
    logs = Logs(edge)
    bucket.start()
    try:
        net.start()
        for turn in range(4 if full else 2):
            logs.write()
            logs.wait_arrived(bucket)
            logs.wait_arrived(Chunks(far))
            assert len(bucket.names()) == len(logs.sent) * (turn + 1), "one object for each category and interval"
    finally:
        bucket.end()


@pytest.mark.parametrize("server", ["http", "s3"], indirect=True)
def test_batches_continue_after_a_reload_a_restart_and_a_crash(net, server):
    edge = tailing(net, {"out": {**server.keys, "batch_interval": "5s"}})
    logs = Logs(edge)
    server.start()
    net.start()

    def change_settings():
        edge.tables["upstream"][0]["request_timeout"] = "41s"
        reload(edge, edge.tables)

    def crash():
        edge.kill(mid_flight=True)
        edge.start()

    for disturb in (None, None, change_settings, edge.restart):
        logs.write()
        if disturb:
            disturb()
        logs.wait_arrived(server)
        logs.wait_acknowledged()
    edge.restart()  # the cursors are on disk, so the crash repeats nothing
    logs.write()
    crash()
    logs.wait_arrived(server)
    logs.write()
    logs.wait_arrived(server)


def test_a_log_that_never_pauses_is_sent_in_batches(net):
    server = Http(net)
    edge = tailing(net, {"out": {**server.keys, "batch_interval": "5s"}})
    logs = Logs(edge)
    server.start()
    try:
        net.start()

        def batches():
            logs.write(1)
            return sum(b"<a " in body for body in server.bodies)

        wait_until(lambda: batches() >= 3, 60, edge.status, step=0.1)
        logs.wait_arrived(server)
    finally:
        server.end()


@pytest.mark.parametrize("server", SERVERS, indirect=True)
def test_each_output_continues_after_an_outage_over_a_restart(net, server):
    if server.keys["protocol"] in ("http", "s3"):
        server.keys["batch_interval"] = "4s"
    edge = tailing(net, {"out": server.keys})
    logs = Logs(edge)
    net.start()
    logs.write()
    wait_until(edge.waiting, 30, edge.status)
    edge.restart()
    logs.write()
    time.sleep(IDLE_TARGET)
    edge.freeze(mid_flight=True)  # the subscriber of Mosquitto must connect before the node
    server.start()
    edge.thaw()
    logs.wait_arrived(server)
    logs.write()
    logs.wait_arrived(server)


@pytest.mark.parametrize("server", ["http", "s3"], indirect=True)
def test_batches_continue_when_a_denied_category_is_accepted_again(net, server):
    edge = tailing(net, {"out": {**server.keys, "batch_interval": "4s"}})
    logs = Logs(edge)
    server.start()
    net.start()
    logs.write()
    logs.wait_arrived(server)
    server.deny("b")
    for _ in range(2):
        logs.write()
        wait_arrived(server, "a", logs.sent["a"], edge)
    server.allow("b")
    logs.write()
    logs.wait_arrived(server)
