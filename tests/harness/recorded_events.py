"""Backlogs of events (recorded_backlogs.py)."""
import base64
import contextlib
import json
import os
import time

from harness import link, previous, readers, s3, senders, writers
from harness.appending import alarms, append, audited, text_of, wait_lines, wait_total
from harness.http_hook import Hook
from harness.output_servers import Http, line, wait_arrived
from harness.path_audit import has_row
from harness.recorded_nodes import Backlog
from harness.recorded_site import verb
from harness.s3_model import Object
from harness.waiting import wait_until


class TailedLog(Backlog):
    """edge ---> relay ---> far. The lines of a container are at far, in the relay's spool, and in the edge's tail copy."""
    STEP = 5
    LOG = previous.NEUTRAL_FOLDER / "logs/app.log"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.far = self.net.receiver(category=[{"match": ["*"], "envelope": True}])
        self.relay = self.net.relay("relay", [self.far])
        self.LOG.parent.mkdir(exist_ok=True)
        tree = {"dir": self.LOG.parent, "category": "orders", "format": "cri"}
        self.edge = self.net.edge("edge", [self.relay], agent={"dir": None, "mode": None, "directory": [tree]})

    def places(self):
        return [*super().places(), self.far.events_dir]

    def write(self, step):
        append(self.LOG, text_of(f"2020-01-01T00:00:{n:02}Z stdout F order-{n:02}"
                                 for n in range(step * self.STEP, (step + 1) * self.STEP)))

    def fill(self):
        far, relay, edge = self.far, self.relay, self.edge
        self.net.start()
        self.write(0)
        has_row([far], taken=self.STEP, arrived=self.STEP)
        relay.wait_idle()
        far.stop()  # stores the tallies at once
        self.write(1)
        wait_total(edge, "delivered", 2 * self.STEP)
        relay.kill(mid_flight=True)
        self.write(2)
        copies = edge.data / "tail-copies"
        wait_until(lambda: any(b"order-14" in path.read_bytes() for path in copies.glob("*")), 60, "the tail copy")
        wait_until(lambda: self.has_stored(b"a/m/"), 90, "the marks of the file", step=0.5)
        edge.stop()
        self.LOG.unlink()
        return {}

    def check(self, _):
        has_row([self.far.start()], taken=self.STEP, arrived=self.STEP)  # no sender has repeated its tally yet
        self.relay.start()
        self.edge.start()
        count = 3 * self.STEP
        events = [json.loads(text) for text in wait_lines(self.far, "orders", count, 60)]
        assert [(event["payload"], event["event_time"][:19]) for event in events] == [
            (f"order-{n:02}", f"2020-01-01T00:00:{n:02}") for n in range(count)]
        has_row([self.far], taken=count, arrived=count, missing=0, state="complete")
        for node in self.net.nodes:
            audited(node)


class Chunks(Backlog):
    """A receiver after a power cut, with a repacked chunk, consumers, a lease, an incident, charts and a backup."""
    LINES = [writers.line("s", n, 100) for n in range(61)]
    CONFIRMED = 41
    ORIGIN, HALVES = b"an origin's id..", 80
    BACKUP = previous.NEUTRAL_FOLDER / "backup/dc.backup"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        categories = [{"match": ["slow"], "compress": "zstd", "chunk_max": "6000B", "chunk_interval": "1h"},
                      {"match": ["*"], "chunk_interval": "1h"}]
        self.node = self.net.node("dc", receiver={"dir": self.net.folder / "dc/data/events", "category": categories},
                                  routes=senders.TO_FILES, api={"bind": f"127.0.0.1:{self.net.ports.take()}"})

    def places(self):
        return [self.node.data, self.BACKUP.parent]

    def send(self, category, lines):
        """Each line gets a commit of its own."""
        with contextlib.closing(link.Peer.resumed(self.node.link_port)) as peer:
            position = 0
            for text in lines:
                peer.send_events(link.events(category, text, position, peer.node))
                peer.wait_for(link.ACK)
                position += len(text)

    def relay(self, chosen):
        """Acts as a new relay that has got these lines of one origin."""
        with contextlib.closing(link.Peer.resumed(self.node.link_port)) as peer:
            for sent, number in enumerate(chosen):
                peer.send_events(link.events("halves", b"%03d\n" % number, 4 * sent, self.ORIGIN, origin_first=4 * number))
                peer.wait_for(link.ACK)

    def read(self, consumer, *more):
        return verb(self.node, "events", "read", "slow", "--consumer", consumer, *more).encode()

    def charted(self):
        return sum(self.node.request("GET", "/dashboard/history?node=*").document["data"][0]["body"]["events"])

    def fill(self):
        node = self.node.start()
        self.send("slow", self.LINES[:self.CONFIRMED])
        assert self.read("billing", "--exec", "cat") == b"".join(self.LINES[:self.CONFIRMED])
        self.send("slow", self.LINES[self.CONFIRMED:])
        wait_until(lambda: node.status()["files"]["repacked_chunks"] == 1, 30, node.log)
        self.BACKUP.parent.mkdir()
        verb(node, "backup", str(self.BACKUP))
        self.read("job", "--lease", "one", "--lease-time", "1h")
        self.relay(range(0, self.HALVES, 2))
        self.send("cut", [b"lost\n"])
        wait_until(lambda: self.charted() == len(self.LINES) + self.HALVES // 2 + 1, 90, "a sample of the charts", step=0.5)
        charted = self.charted()
        node.stop()
        os.truncate(readers.chunks(node.events_dir, "cut")[0], 0)
        wait_until(lambda: "chunks_shortened" in alarms(node), 30, node.start().log)
        node.restart()
        self.send("unsynced", [b"0\n", b"1\n", b"2\n"])
        node.kill(mid_flight=True)
        os.truncate(readers.chunks(node.events_dir, "unsynced")[0], 2)  # the power cut: only a new chunk is synced itself
        return {"charted": charted}

    def check(self, facts):
        node = self.node.start()
        assert wait_lines(node, "unsynced", 3) == ["0", "1", "2"]
        wait_until(lambda: alarms(node).get("chunks_shortened", "").startswith("1 chunk "), 30, node.status)
        assert self.charted() >= facts["charted"]  # once
        rival = node.command("events", "confirm", "slow", "--consumer", "job", "--lease", "two", "end", "-c", node.config_path)
        assert rival.returncode == 4, rival
        assert self.read("job", "--lease", "one", "--format", "lines") == b"".join(self.LINES)
        rest = b"".join(self.LINES[self.CONFIRMED:])
        assert self.read("billing", "--format", "lines") == rest
        verb(node, "events", "forget", "slow", "--consumer", "billing")
        verb(node, "restore", str(self.BACKUP), "--consumers-only")
        assert self.read("billing", "--format", "lines") == rest
        self.relay(range(self.HALVES))
        assert sorted(map(int, wait_lines(node, "halves", self.HALVES))) == list(range(self.HALVES))


class Outputs(Backlog):
    """A node with parked events of a denied category, and with an upload to a bucket whose answer it has not got."""
    DENIED, GOOD = ([line(category, n) for n in range(5)] for category in ("denied", "good"))
    BILLING = ("read", "clicks", "--consumer", "billing", "--exec", "cat", "--fail-on-gap")

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.hook, self.bucket = Http(self.net), s3.Bucket(self.net)
        self.model = self.bucket.server
        self.model.offset = self.now - time.time()
        for server in (self.hook, self.bucket):
            server.start()
            self.servers.callback(server.end)
        self.node = senders.input_node(self.net, "http", tables={"upstreams": {"out": self.hook.keys, "lake": self.bucket.keys}},
                                       routes=[{"name": "clicks", "categories": ["clicks"], "to": ["lake"]},
                                               {"name": "all", "to": ["out"]}])

    def post(self, category, lines):
        assert senders.post(self.node, f"/events/{category}", text_of(lines)).status == 200

    def fill(self):
        node = self.node.start()
        self.hook.deny("denied")
        self.post("denied", self.DENIED)
        self.post("good", self.GOOD)
        self.post("clicks", ["read"])
        wait_total(node, "delivered", len(self.GOOD) + 1, 60)
        assert s3.payloads(s3.events(node, *self.BILLING).stdout) == ["read"]
        node.restart()  # stores the cursors at once
        self.model.responds = lambda *_: False
        self.post("clicks", ["unanswered"])
        wait_until(lambda: sum(key.startswith("category=") for key in list(self.model.objects)) == 2, 60, "the upload")
        node.kill(mid_flight=True)
        return {key: one._replace(body=base64.b64encode(one.body).decode()) for key, one in self.model.objects.items()}

    def check(self, facts):
        self.model.objects = {key: Object(base64.b64decode(body), *rest) for key, (body, *rest) in facts.items()}
        node = self.node.start()
        wait_arrived(self.hook, "denied", self.DENIED, node)
        self.post("clicks", ["new"])
        wait_total(node, "delivered", len(self.DENIED) + len(self.GOOD) + 3, 60)
        assert self.hook.lines("good") == []
        assert s3.payloads(s3.events(node, *self.BILLING).stdout) == ["unanswered", "new"]
        assert len(self.bucket.names()) == 3, "the repeated upload has its recorded key"
        audited(node)


class Requests(Backlog):
    """A node whose requests to three servers have failed: a batch of lines with several times, a category with a changed
    name, and a document for Elasticsearch."""
    CREATED = {"errors": False, "items": [{"create": {"status": 201}}]}

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.up = False
        self.web, self.tables, self.search = hooks = [Hook(self.respond, self.net.ports.take()) for _ in range(3)]
        for hook in hooks:
            self.servers.callback(hook.stop)
        upstreams = {"web": {"addresses": [self.web.url()], "envelope": True, "batch_interval": "5s"},
                     "tables": {"addresses": [self.tables.url("/?table={category}")]},
                     "search": {"addresses": [self.search.url("/logs/_bulk")], "format": "elasticsearch"}}
        routes = [{"name": "tables", "categories": ["app*"], "to": ["tables"]},
                  {"name": "search", "categories": ["found"], "to": ["search"]}, {"name": "web", "to": ["web"]}]
        self.node = senders.input_node(self.net, "http", routes=routes, tables={
            "agent": {"rotate_age": "30d"},
            "upstreams": {name: {"protocol": "http", **keys} for name, keys in upstreams.items()}})
        self.source = self.node.source_dir / "logs/1.log"
        self.fix_identity(self.source)

    def places(self):
        return [self.node.data, self.node.source_dir]

    def respond(self, request):
        return 200 if self.up else 503, json.dumps(self.CREATED).encode()

    def last_requests(self):
        bulks = [request for request in self.search.requests if "_bulk" in request.path]
        return {"key": self.web.requests[-1].headers["Idempotency-Key"], "lines": self.web.requests[-1].body.decode(),
                "document": bulks[-1].body.decode()}

    @staticmethod
    def common_part(requests):
        """Returns what release 0.4.0 has sent too. It has no file in these envelopes, no node in documents, and other ids."""
        def objects(text, *absent):
            return [{name: value for name, value in json.loads(one).items() if name not in absent} for one in text.splitlines()]
        return requests["key"], objects(requests["lines"], "file", "id"), objects(requests["document"], "node", "create")

    def fill(self):
        node = self.node.start()
        for count in (1, 2):
            append(self.source, f"line {count}\n")
            time.sleep(1.5)  # the next line gets another time
        for category in ("app.v2", "found"):
            assert senders.post(node, f"/events/{category}", b"first\n").status == 200
        wait_until(lambda: self.web.requests and self.tables.requests
                   and any("_bulk" in one.path for one in self.search.requests), 60, node.log)
        node.kill(mid_flight=True)
        assert len({json.loads(text)["time"] for text in self.last_requests()["lines"].splitlines()}) == 2, self.last_requests()
        return self.last_requests()

    def check(self, facts):
        node = self.node.start()
        assert senders.post(node, "/events/app_v2", b"second\n").status == 200
        self.up = True
        wait_total(node, "delivered", 5, 60)
        if '"file"' in facts["lines"]:
            assert self.last_requests() == facts
        assert self.common_part(self.last_requests()) == self.common_part(facts)
        tables = {request.body: request.path for request in self.tables.requests}
        assert tables[b"first\n"] == "/?table=app_v2" and tables[b"second\n"].startswith("/?table=app_v2_")
        audited(node)
