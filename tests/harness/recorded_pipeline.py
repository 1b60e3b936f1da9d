"""A log tree and network inputs with filters and origin details. One program records them, and another one delivers them.

    edge --- link ---> relay --- link ---> far, with envelopes and a named consumer

Each source has one event in each step. The name of a step says where its events are when the nodes crash."""
import contextlib
import json
import socket

from harness import fleet, link, previous, recorded_link, senders
from harness.appending import append, audited, wait_lines, wait_total
from harness.fleet_verbs import must
from harness.recorded_site import verb
from harness.waiting import wait_until

FIRST_PORT = 14900
STEPS = CONFIRMED, STORED, AT_RELAY, AT_EDGE = range(4)
INPUTS = ("http", "syslog", "otlp")
CATEGORIES = ("logs_shop_app", *INPUTS)
LOG = previous.NEUTRAL_FOLDER / "logs/shop/app.log"
FILTERS = [{"drop": "DEBUG"}, {"mask": r"pw=(?P<secret>\w+)"}]
ENVELOPES = [{"match": ["*"], "envelope": True}]


def masked(steps):
    return [f"grün {step} pw=***" for step in steps]


def text_of(event):
    """Returns the text that the source of an envelope has sent."""
    member = {"syslog": "message", "otlp": "body"}.get(event["category"])
    return event["payload"][member] if member else event["payload"]


def check_stored(far, steps):
    """Checks that a receiver has exactly the events of these steps, with their origin."""
    for category in CATEGORIES:
        events = [json.loads(line) for line in wait_lines(far, category, len(steps), 60)]
        assert [text_of(event) for event in events] == masked(steps), (category, events)
        assert {(event["node"], event.get("file")) for event in events} == {("edge", None if category in INPUTS else str(LOG))}


def append_log(*texts):
    """Writes each text as two records of a container runtime, in UTF-16."""
    for text in texts:
        for part in (f"P {text[:3]}", f"F {text[3:]}"):
            append(LOG, f"2026-01-01T00:00:00Z stdout {part}\n".encode("utf-16le"))


class Pipeline:
    def __init__(self, net, servers, filters):
        self.far = net.receiver(category=ENVELOPES)
        self.relay = net.relay("relay", [self.far], routes=[{"name": "all", "to": ["far"], "origin": True}])
        port = net.ports.take()
        self.recorder = servers.enter_context(contextlib.closing(recorded_link.Recorder(port, self.relay)))
        inputs = {name: {"name": name, "protocol": name, "bind": f"127.0.0.1:{net.ports.take()}"} for name in INPUTS}
        inputs["syslog"].update(format="json", category="syslog")
        tree = {"dir": LOG.parents[1], "format": "cri", "encoding": "utf-16"}
        self.edge = net.node("edge", agent={"dir": None, "mode": None, "directory": [tree]}, input=list(inputs.values()),
                             upstreams={"relay": {"addresses": [f"127.0.0.1:{port}"], "compress": "none"}},
                             routes=[{"name": "all", "to": ["relay"], "origin": True, "filter": filters}])

    def post(self, step):
        """Returns true if the input has stored this request before."""
        reply = senders.post(self.edge, "/events/http", f"DEBUG\ngrün {step} pw=secret\n".encode(),
                             {"Idempotency-Key": f"step-{step}"})
        assert reply.status == 200, reply
        return json.loads(reply.body)["repeated"]

    def send(self, step):
        text = f"grün {step} pw=secret"
        append_log("DEBUG", text)
        wait_until(lambda: any(masked([step])[0].encode() in frame for frame in self.recorder.frames), 60, "the line in a frame")
        assert not self.post(step)
        with socket.create_connection(("127.0.0.1", senders.port_of(self.edge, INPUTS.index("syslog")))) as syslog:
            syslog.sendall(f"<13>app: {text}\n".encode())
        request = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": text}}]}]}]}
        assert senders.post(self.edge, "/v1/logs", json.dumps(request), {"Content-Type": "application/json"},
                            index=INPUTS.index("otlp")).status == 200


@contextlib.contextmanager
def pipeline_of(net, program, filters):
    """`net` is one of previous.neutral_net(), with the program under test."""
    library = net.program.parent / "tests/libfixed_identity.so"
    with previous.fixed_ports(net, FIRST_PORT), previous.fixed_identity(library, LOG), contextlib.ExitStack() as servers:
        pipeline = Pipeline(net, servers, filters)
        for node in net.nodes:
            node.program = program
        yield pipeline


def record(net, program, folder, at):
    append(LOG, b"")
    with pipeline_of(net, program, FILTERS) as pipeline, previous.clock_at(at):
        far, relay, edge = (node.start() for node in net.nodes)
        pipeline.send(CONFIRMED)
        check_stored(far, [CONFIRMED])
        relay.wait_idle()
        must(far, "events", "confirm", "http", "--consumer", "billing", "end")
        position = json.loads(verb(far, "events", "read", "http", "--json").splitlines()[-1])["position"]
        pipeline.send(STORED)
        check_stored(far, [CONFIRMED, STORED])
        relay.wait_idle()
        far.kill(mid_flight=True)
        pipeline.send(AT_RELAY)
        wait_total(edge, "delivered", len(CATEGORIES) * AT_EDGE)
        wait_until(lambda: fleet.gateways(relay)["edge"]["version"], 60, "a report", step=0.1)
        (folder / "link-origin.bin").write_bytes(b"".join(pipeline.recorder.frames))
        edge.restart()  # stores the cursors at once
        pipeline.recorder.withheld = {link.EVENTS}
        pipeline.send(AT_EDGE)
        wait_until(lambda: all(row["stored"] for row in edge.status()["inputs"]), 60, "the events since the restart", step=0.1)
        edge.kill(mid_flight=True)
        relay.kill(mid_flight=True)
        facts = {"time": int(at), "position": position}
        (folder / "pipeline.json").write_text(json.dumps(facts) + "\n")
        previous.pack(folder / "pipeline.tar.xz", net.folder, [far.data, relay.data, edge.data, far.events_dir, LOG.parent])


def add(net, program, source, folder):
    """Lets the edge and the relay of the recording in `source` take one more step, while the receiver is away."""
    facts = json.loads((source / "pipeline.json").read_text())
    previous.unpack(source / "pipeline.tar.xz", net.folder)
    with pipeline_of(net, program, FILTERS) as pipeline, previous.clock_at(facts["time"] + 600):
        far, relay, edge = net.nodes
        far.start().kill(mid_flight=True)
        relay.start()
        wait_total(edge.start(), "delivered", len(CATEGORIES) * len(STEPS))
        pipeline.send(len(STEPS))
        wait_total(edge, "delivered", len(CATEGORIES) * (len(STEPS) + 1))
        edge.restart().kill(mid_flight=True)  # stores the cursors at once
        relay.kill(mid_flight=True)
        (folder / "pipeline.json").write_text(json.dumps({**facts, "steps": len(STEPS) + 1}) + "\n")
        previous.pack(folder / "pipeline.tar.xz", net.folder, [far.data, relay.data, edge.data, far.events_dir, LOG.parent])


def check(net, program, folder):
    """The edge starts without filters, so only the stored conversion can mask the lines that were in flight."""
    facts = json.loads((folder / "pipeline.json").read_text())
    steps = range(facts.get("steps", len(STEPS)))
    previous.unpack(folder / "pipeline.tar.xz", net.folder)
    with pipeline_of(net, program, filters=None) as pipeline, previous.clock_at(facts["time"] + 3600):
        far, relay, edge = (node.start() for node in net.nodes)
        assert all(pipeline.post(step) for step in steps)
        wait_total(edge, "delivered", len(CATEGORIES) * len(steps))
        relay.wait_idle()
        check_stored(far, steps)
        assert edge.route("all")["dropped_filter"] == 2 * len(steps)
        assert edge.route("all")["duplicate"] == 0, "the agent has continued at its cursor"
        append_log("DEBUG")
        assert json.loads(wait_lines(far, CATEGORIES[0], len(steps) + 1)[-1])["payload"] == "DEBUG"

        for start in (["--consumer", "billing"], ["--after", facts["position"]]):
            batches = map(json.loads, verb(far, "events", "read", "http", *start, "--json").splitlines())
            assert [text_of(json.loads(event)) for batch in batches for event in batch["events"]] == masked(steps[STORED:])
        for node in net.nodes:
            audited(node)
        net.stop()
