"""With default settings, an event from each input arrives at each output with its bytes, and with the context that
docs/reference/context.md lists. The events enter at a gateway, and the outputs are behind a link."""
import collections
import contextlib
import json
import pathlib
import random
import re
import socket

import pytest

from harness import lsd, mqtt, s3
from harness.access import hash_of
from harness.appending import append, text_of, wait_lines
from harness.event_shapes import ENVELOPES, otlp_server, otlp_to
from harness.http_hook import Hook
from harness.http_servers import Indices
from harness.loki import Loki
from harness.output_servers import S3, Http, Kafka, Mosquitto, Rsyslog
from harness.readers import lines_so_far
from harness.senders import port_of, post
from harness.waiting import wait_until

PAGE = (pathlib.Path(__file__).resolve().parents[2] / "docs/reference/context.md").read_text()
COLUMNS = ("envelope", "elasticsearch", "loki", "otlp", "header", "syslog")
ROWS = [dict(zip(COLUMNS, line.replace("`", "").strip("| ").split(" | ")[1:], strict=True))
        for line in PAGE.splitlines() if line.startswith("|") and "`" in line]
TABLE = {row["envelope"].removeprefix("fields."): row for row in ROWS}
PIECES = ["C:\\new", "\\\\", '"', "'", "M\\u00fcller", "größe", "東京🚚", "]", "|", "%s", "{a}", "<34>", "  ", "#012x", "\\"]
STAMP, OWN_TIME = "2026-03-04T05:06:07.123456Z", "2026-03-04T05:06:07.123456000Z"
Event = collections.namedtuple("Event", "text context time", defaults=[None])


def mark_of(text):
    return re.search(r"event-\d+-", str(text))[0]


def body_of(record):
    """Takes a record of the OTLP input as embedded JSON, as a line, or as its body."""
    if isinstance(record, str) and record.startswith("{"):
        record = json.loads(record)
    return record["body"] if isinstance(record, dict) else record


def flat(members, prefix=""):
    out = {}
    for name, value in members.items():
        out |= flat(value, f"{prefix}{name}.") if isinstance(value, dict) else {prefix + name: value}
    return out


class Gateway:
    """A node with each input."""

    def __init__(self, net, hub, folder, **route):
        self.random, self.events, self.pods = random.Random(net.random.random()), [], folder / "pods"
        self.pods.mkdir()
        self.lsd_port = net.ports.take()
        inputs = [{"name": name, "protocol": name, "bind": f"127.0.0.1:{net.ports.take()}", "category": name}
                  for name in ("http", "syslog", "otlp")]
        agent = {"category": [{"match": ["traces"], "multiline_start": r"\S", "multiline_timeout": "100ms"}],
                 "directory": [{"dir": self.pods, "format": "cri", "category": "pods"}]}
        self.node = net.node("gw", node={"site": "ams"}, agent=agent, listener=True, input=inputs,
                             receiver={"dir": None, "link": None, "lsd": f"127.0.0.1:{self.lsd_port}"},
                             upstreams={"next": [hub.link]},
                             routes=[{"name": "sensors", "topics": ["t/#"], "to": ["next"], **route},
                                     {"name": "all", "to": ["next"], **route}])

    def draw(self, separator=" "):
        return f"event-{len(self.events)}-{separator.join(self.random.choices(PIECES, k=6))}."

    def note(self, text, category, time=None, **context):
        self.events.append(Event(text, {"site": "ams", "node": "gw", "category": category, **context}, time))
        return text

    def write_files(self):
        for category, separator in (("lines", " "), ("traces", "\n at ")):
            path = self.node.source_dir / category / "1.log"
            append(path, text_of([self.note(self.draw(separator), category, file=str(path)) for _ in range(5)]))
        for pod in ("web-1", "web-2"):
            path = self.pods / f"shop_{pod}_0f3a/app/0.log"
            context = {"file": str(path), "namespace": "shop", "pod": pod, "container": "app", "stream": "stderr"}
            append(path, f"{STAMP} stderr F {self.note(self.draw(), 'pods', OWN_TIME, **context)}\n")

    def publish(self):
        for room in ("hall", 'freezer "2]'):
            with contextlib.closing(mqtt.Client(self.node.mqtt_port, f"sensor:{room}")) as client:
                for separator in (" ", "\n"):
                    text = self.note(self.draw(separator), "sensors", topic=f"t/{room}", client_id=f"sensor:{room}")
                    client.publish(f"t/{room}", text.encode(), 1)

    def send_requests(self):
        body = text_of([self.note(self.draw(), "http", peer="127.0.0.1") for _ in range(5)])
        assert post(self.node, "/events/http", body.encode()).status == 200
        with contextlib.closing(lsd.Client(self.lsd_port)) as client:
            client.accepted(lsd.event("lsd", 1, 1, [self.note(self.draw(), "lsd", peer="127.0.0.1").encode() + b"\n"]))

    def send_record(self):
        """Outputs other than OTLP get the record as a line of JSON."""
        body = self.draw("\n")
        record = {"timeUnixNano": "1772600767123456000", "body": {"stringValue": body}}
        request = {"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}
        assert post(self.node, "/v1/logs", json.dumps(request), {"Content-Type": "application/json"}, index=2).status == 200
        self.note(body, "otlp", OWN_TIME, peer="127.0.0.1")

    def send_syslog(self, peer, line):
        with socket.create_connection(("127.0.0.1", port_of(self.node, 1)), 30, (peer, 0)) as connection:
            connection.sendall(line.encode() + b"\n")

    def send_all(self):
        self.write_files()
        self.publish()
        self.send_requests()
        self.send_record()
        for number in (2, 3):
            context = {"peer": f"127.0.0.{number}", "host": f"fw-{number}", "program": "sshd", "severity": "crit"}
            line = f"<34>1 {STAMP} fw-{number} sshd - - - {self.draw()}"
            self.send_syslog(context["peer"], self.note(line, "syslog", OWN_TIME, **context))


def from_envelopes(lines):
    return [(one["payload"], flat(one), one.get("event_time")) for one in map(json.loads, lines)]


def from_files(node, events):
    categories = {event.context["category"] for event in events}
    return from_envelopes(line for category in categories for line in lines_so_far(node.events_dir, category))


def from_loki(server):
    def place(kind, members):
        return {f"{kind} {name}": value for name, value in members.items()}

    return [(line, place("label", stream["stream"]) | place("metadata", rest[0] if rest else {}), int(ns))
            for body in list(server.bodies) for stream in json.loads(body)["streams"] for ns, line, *rest in stream["values"]]


def from_otlp(far):
    def places(record):
        return ({f"resource {name}": value for name, value in record.get("resource", {}).items()}
                | {f"attribute {name}": value for name, value in record.get("attributes", {}).items()}
                | ({"field severity_text": record["severity"]} if "severity" in record else {}))

    return [(one["body"], places(one), one.get("time")) for one in map(json.loads, lines_so_far(far.events_dir, "in"))]


def from_kafka(server, categories):
    records = [record for category in categories for record in server.cluster.records(category)]
    pairs = [(record["payload"], dict(zip(record["headers"][::2], record["headers"][1::2]))) for record in records]
    return [(text, headers, headers.get("posthouse-event-time")) for text, headers in pairs]


def from_mqtt(client):
    pairs = [(one.payload.decode(), dict(getattr(one.properties, "UserProperty", []))) for one in list(client.messages)]
    return [(text, properties, properties.get("posthouse-event-time")) for text, properties in pairs]


def from_rsyslog(server):
    """rsyslog parses the structured data itself."""
    def arrival(row):
        data = (row["data"] or {}).get("posthouse@32473", {})
        return row["text"], {f"data {name}": value for name, value in data.items()}, row["header"]

    return [arrival(json.loads(line)) for line in server.out.read_bytes().split(b"\n")[:-1]]


def parsing_rsyslog(net):
    server = Rsyslog(net)
    server.config.write_text(f"""
        global(workDirectory="{net.folder}" parser.escapeControlCharactersOnReceive="off")
        module(load="imtcp")
        module(load="mmpstrucdata")
        template(name="json" type="string"
                 string="{{\\"header\\":\\"%pri% %hostname% %app-name%\\",\\"text\\":\\"%msg:::json%\\",\\"data\\":%$.data%}}\\n")
        input(type="imtcp" address="127.0.0.1" port="{server.port}")
        action(type="mmpstrucdata")
        if $structured-data == "-" then set $.data = "null"; else set $.data = $!rfc5424-sd;
        action(type="omfile" file="{server.out}" template="json")""")
    return server


def arrived(read, events):
    """Returns each event with its text, its places and its time at an output."""
    wait_until(lambda: len(read()) >= len(events), 30, read, step=0.2)
    found = read()
    assert sorted(mark_of(one[0]) for one in found) == sorted(mark_of(event.text) for event in events)
    by_mark = {mark_of(one[0]): one for one in found}
    rows = [(event, *by_mark[mark_of(event.text)]) for event in events]
    return [(event, body_of(text) if event.context["category"] == "otlp" else text, *rest) for event, text, *rest in rows]


def context_at(column, places):
    return {part: places[row[column]] for part, row in TABLE.items() if row[column] in places}


def started(request, servers):
    for server in servers.values():
        request.addfinalizer(server.end)
        server.start()
    return servers


def test_each_input_at_each_output(net, request, tmp_path):
    servers = started(request, {"lines": Http(net), "loki": Http(net, "loki"), "bulk": Indices(net), "kafka": Kafka(net),
                                "bridge": Mosquitto(net), "bucket": S3(net), "siem": parsing_rsyslog(net)})
    otlp = otlp_server(net)
    upstreams = {name: server.keys for name, server in servers.items()} | {"otlp": otlp_to(otlp)}
    hub = net.node("hub", receiver={"category": ENVELOPES}, listener=True, upstreams=upstreams,
                   routes=[{"name": "all", "to": [*upstreams, "files", {"mqtt": "{topic}"}]}])
    gateway = Gateway(net, hub, tmp_path)
    net.start()
    subscribers = [mqtt.Client(port, version=5) for port in (hub.mqtt_port, servers["bridge"].port)]
    for subscriber in subscribers:
        request.addfinalizer(subscriber.close)
        subscriber.subscribe("#", 1)
    gateway.send_all()
    events, categories = gateway.events, {event.context["category"] for event in gateway.events}

    def objects():
        stored = list(servers["bucket"].server.objects.items())
        return [line for key, one in stored for line in s3.unpacked(key, one.body).splitlines()]

    for column, read in (("envelope", lambda: from_files(hub, events)),
                         ("envelope", lambda: from_envelopes(objects())),
                         ("header", lambda: from_kafka(servers["kafka"], categories))):
        for event, text, places, time in arrived(read, events):
            assert Event(text, context_at(column, places), time) == event
    for event, text, places, time in arrived(lambda: from_otlp(otlp), events):
        context = {} if event.context["category"] == "otlp" else {"host": "gw", **event.context}  # a record keeps its own
        assert Event(text, context_at("otlp", places), time) == event._replace(context=context)
    for event, text, places, ns in arrived(lambda: from_loki(servers["loki"]), events):
        assert (text, context_at("loki", places), ns == 1772600767123456000) == (*event[:2], bool(event.time))
    for event, text, places, time in arrived(lambda: [(one["message"], flat(one), one["@timestamp"])
                                                      for name in categories for one in servers["bulk"].server.documents(name)],
                                             events):
        assert (text, context_at("elasticsearch", places), time == OWN_TIME) == (*event[:2], bool(event.time))
    for subscriber in subscribers:
        for event, text, places, time in arrived(lambda client=subscriber: from_mqtt(client), events):
            expected = Event(event.text, {}) if "topic" in event.context else event  # a message keeps its own properties
            assert Event(text, context_at("header", places), time) == expected
        assert {event.context["topic"] for event in events if "topic" in event.context} <= set(subscriber.topics())
    for event, text, places, header in arrived(lambda: from_rsyslog(servers["siem"]), events):
        if "severity" in event.context:  # it keeps the header of its sender
            assert (text, header) == (event.text.partition(" - - - ")[2], f"34 {event.context['host']} sshd")
        else:
            assert (text, context_at("syslog", places), header) == (*event[:2], f"14 gw {event.context['category']}")
    for event, text in arrived(lambda: [(line,) for line in b"".join(servers["lines"].bodies).decode().splitlines()], events):
        escaped = "\n" in event.text and event.context["category"] != "otlp"
        assert text == (event.text.replace("\\", "\\\\").replace("\n", "\\n") if escaped else event.text)


@pytest.mark.parametrize("place", ["gateway", "receiver"])
def test_masks_apply_to_the_context(net, tmp_path, place):
    masks = {"filter": [{"mask": r"hall|web-1|127\.0\.0\.[12]|fw-2"}]}
    far = net.receiver(category=ENVELOPES, routes=[{"name": "all", "to": ["files"], **(masks if place == "receiver" else {})}])
    gateway = Gateway(net, far, tmp_path, **(masks if place == "gateway" else {}))
    net.start()
    gateway.send_all()
    for event, _, places, _ in arrived(lambda: from_files(far, gateway.events), gateway.events):
        masked = {part: re.sub(masks["filter"][0]["mask"], "***", value) for part, value in event.context.items()}
        assert context_at("envelope", places) == masked


def test_the_user_of_a_publisher_is_a_verified_one(net, tmp_path):
    node = net.node("gw", listener=True, receiver={"link": None, "category": ENVELOPES},
                    routes=[{"name": "sensors", "topics": ["t"], "to": ["files"]}],
                    broker={"user": [{"username": "ada", "password_hash": hash_of(tmp_path, "ada", "p")}]}).start()
    with contextlib.closing(mqtt.Client(node.mqtt_port, "door", connect=False)) as client:
        client.paho.username_pw_set("ada", "p")
        client.connect().publish("t", b"open", 1)
    assert json.loads(wait_lines(node, "sensors", 1)[0])["fields"] == {"user": "ada", "client_id": "door"}


def test_two_switches_without_a_host_name_stay_apart_at_a_syslog_server(net, request, tmp_path):
    siem = started(request, {"siem": Rsyslog(net)})["siem"]
    gateway = Gateway(net, net.node("hub", receiver={"dir": None}, upstreams={"siem": siem.keys},
                                    routes=[{"name": "all", "to": ["siem"]}]), tmp_path)
    net.start()
    lines = ["<187>41: %LINK-3-UPDOWN: port down", "<187>Mar  4 05:06:07 lldpd[9]: port down",
             f"<187>1 {STAMP} - lldpd - - - port down"]
    peers = [f"127.0.0.{number}" for number in range(2, 2 + len(lines))]
    for peer, line in zip(peers, lines):
        gateway.send_syslog(peer, line)
    wait_until(lambda: len(siem.messages()) == len(lines), 30, siem.messages)
    assert {(one.priority, one.host, one.text.endswith("port down")) for one in siem.messages()} == {
        ("187", peer, True) for peer in peers}


def test_a_loki_without_structured_metadata_gets_each_line_once(net, request):
    loki = Loki(metadata=False)
    hook = Hook(loki)
    request.addfinalizer(hook.stop)
    keys = {"protocol": "http", "format": "loki", "addresses": [hook.url("/{category}")]}
    edge = net.node("edge", agent={}, upstreams={"loki": keys}, routes=[{"name": "all", "to": ["loki"]}])
    for number in range(20):  # their requests are refused at the same time
        append(edge.source_dir / f"c{number}/1.log", text_of([number]))
    edge.start()
    wait_until(lambda: edge.total("delivered") + edge.total("dead_lettered") == 20, 30, edge.status)
    assert sorted(int(entry.line) for entry in loki.entries) == list(range(20))


@pytest.mark.parametrize("place", ["gateway", "receiver"])
def test_a_retained_value_has_only_its_masked_topic_at_the_far_end(net, place):
    masks = {place: {"filter": [{"mask": "ada"}]}}
    far = net.receiver(listener=True, routes=[{"name": "all", "to": [{"mqtt": "{topic}"}], **masks.get("receiver", {})}])
    edge = net.node("edge", listener=True, upstreams={"next": [far.link]},
                    routes=[{"name": "all", "topics": ["users/#"], "to": ["next"], **masks.get("gateway", {})}])
    net.start()
    with contextlib.closing(mqtt.Client(far.mqtt_port)) as reader:
        reader.subscribe("users/#", 1)
        for topic in ("users/ada/door", "users/bob/door"):
            with contextlib.closing(mqtt.Client(edge.mqtt_port)) as client:
                client.publish(topic, b"open", 1, retain=True)
            wait_until(lambda topic=topic: topic.replace("ada", "***") in reader.topics(), 30, reader.topics)
            edge.wait_idle()
            edge.restart()  # a new link compares the retained values
        edge.wait_idle()
        assert set(reader.topics()) == {"users/***/door", "users/bob/door"}
