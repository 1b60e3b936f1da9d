"""The outputs of tests/jobs. Each has a server, gives each source its own copy of the manual's upstream, and reads the events
as a user of that server would."""
import gzip
import json
import pathlib
import re
import shutil
import subprocess
import threading
import tomllib
import urllib.parse

from harness import collector, foreign_broker, kafka, kafka_server, lsd_daemon, readers, s3, servers
from harness.clickhouse import ClickHouse
from harness.http_hook import Hook
from harness.job_events import Arrival, seconds_of
from harness.job_pages import PageNode, block
from harness.job_sources import LSD_CONNECTIONS, Otlp, Syslog, with_listener
from harness.loki import Loki as LokiModel
from harness.opensearch import OpenSearch
from harness.output_servers import Rsyslog
from harness.recipes import Recipe
from harness.waiting import patience, wait_until

MIB = 1024 * 1024


def quantity(text):
    number, unit = re.fullmatch(r"(\d+)(\D+)", text).groups()
    return int(number) * {"ms": 0.001, "s": 1, "m": 60, "KiB": 1024, "MB": 10**6, "MiB": MIB}[unit]


def lines_of(data):
    return [line.decode(errors="surrogateescape") for line in data]


def known(**values):
    return {key: value for key, value in values.items() if value is not None}


def from_envelope(envelope):
    payload = envelope.get("payload", f"not UTF-8: {envelope.get('payload_base64')}")
    origin = known(**{key: envelope.get(key) for key in ("site", "category", "topic", "node")})
    if "file" in envelope:  # the names of spool files change
        origin["folder"] = pathlib.Path(envelope["file"]).parent
    return Arrival(payload if isinstance(payload, str) else json.dumps(payload, ensure_ascii=False), origin,
                   {"accepted": seconds_of(envelope["time"]), "own": seconds_of(envelope.get("event_time"))})


def envelope_origin(job):
    folder = job.source.directory
    return known(site=job.site, category=job.category, topic=job.topic, node=job.node_name, folder=folder)


class Output:
    covers = ()  # the choices of the configuration that it stands for
    event_size = 4000  # of the events of a backlog
    once = False  # no event arrives twice
    runs = 1  # see ascending_runs()
    has_server = True  # which can be down
    route = {}  # the keys of its route in the manual

    def __init__(self, gateway):
        self.gateway, self.node, self.net = gateway, gateway.node, gateway.net
        self.folder = self.net.folder / f"{self.node.name}-server"
        self.folder.mkdir()

    def start(self):
        """Starts the server, also after stop()."""

    def stop(self):
        self.end()

    def end(self):
        pass

    def prepare(self, job):
        """Does what a user does once before the first event."""

    def holds(self, job):
        return job.source.holds

    def batches(self):
        """Returns the seconds and the bytes of a batch. A target on the node has none, so the interval is that of a chunk."""
        return 5, MIB


class Upstream(Output):
    def use(self, page, **changes):
        self.upstream, self.changes, self.route = page["upstream"][0], changes, page["route"][0]

    def target(self, name):
        self.node.take("upstream[]", self.upstream, name=name, **self.changes)
        (target,) = self.route["to"]
        return {**target, "upstream": name} if isinstance(target, dict) else name

    def batches(self):
        shown = tomllib.loads(self.node.command("config", "show", "-c", str(self.node.config_path)).stdout)["upstream"][0]
        return quantity(shown["batch_interval"]), quantity(shown["batch_max"])

    def move(self, upstream):
        """Changes an upstream so that a reload must open it again."""
        upstream["addresses"] = [address.replace("127.0.0.1", "localhost") for address in upstream["addresses"]]

    def url(self, page, port):
        """Returns the address of the page at another host."""
        parts = urllib.parse.urlsplit(page["upstream"][0]["addresses"][0])
        return parts._replace(scheme="http", netloc=f"127.0.0.1:{port}").geturl()


def with_files(node, page):
    node.take("receiver", {"dir": page["receiver"]["dir"]}, dir=node.folder / "events")


class Files(Output):
    covers, once, has_server = ("route.to=files", "receiver.dir"), True, False

    def configure(self):
        with_files(self.node, block("config/datacenter.toml"))

    def target(self, name):
        return "files"

    def origin(self, job):
        return {}

    def arrivals(self, job):
        return [Arrival(line, {}, {}) for line in lines_of(readers.lines_so_far(self.node.events_dir, job.category))]


class Envelopes(Files):
    """Files whose lines show their source and their times."""
    covers, origin = (), staticmethod(envelope_origin)

    def configure(self):
        super().configure()
        self.node.take("receiver.category[]", block("origin.md", "receiver.category.envelope")["receiver"]["category"][0])

    def arrivals(self, job):
        return [from_envelope(json.loads(line)) for line in readers.lines_so_far(self.node.events_dir, job.category)]


class FarNode(Upstream):
    """Its server is another node, which writes files."""

    def far_node(self, page):
        self.far = PageNode(self.net, f"{self.node.name}-far")
        with_files(self.far, page)
        self.far.take("route[]", page["route"][0])
        return f"127.0.0.1:{self.net.ports.take()}"

    def start(self):
        self.far.start()

    def stop(self):
        self.far.stop()

    def lines(self, category):
        return readers.lines_so_far(self.far.events_dir, category)


class Link(FarNode):
    covers, once = ("upstream.protocol=link",), True

    def configure(self):
        page = block("recipes.md", "receiver.link", "tls.ca")
        address = self.far_node(page)
        self.gateway.with_tls(self.far, page)
        self.far.take("receiver", {"link": page["receiver"]["link"]}, link=address)
        self.far.take("receiver.category[]", block("origin.md", "receiver.category.envelope")["receiver"]["category"][0])
        page = block("recipes.md", "agent.dir", "tls.ca")
        self.gateway.with_tls(self.node, page)
        self.use(page, addresses=[address])

    def origin(self, job):
        proves_its_name = "receiver.link" in job.source.covers
        return {**envelope_origin(job), "node": job.node_name if proves_its_name else self.node.name}

    def arrivals(self, job):
        return [from_envelope(json.loads(line)) for line in self.lines(job.category)]


class Lsd(FarNode):
    covers, runs = ("upstream.protocol=lsd",), LSD_CONNECTIONS
    daemon = None

    def configure(self):
        if lsd_daemon.binary():
            self.daemon = lsd_daemon.Daemon(self.folder / "lsd", self.net.ports, server={})
            self.start, self.stop, self.end, address = self.daemon.start, self.daemon.stop, self.daemon.end, self.daemon.address
        else:
            page = block("recipes.md", "receiver.lsd")
            address = self.far_node(page)
            self.far.take("receiver", page["receiver"], lsd=address, dir=self.far.events_dir)
        self.use(block("recipes.md", ("upstream.protocol", "lsd")), addresses=[address])

    def origin(self, job):
        return {}

    def arrivals(self, job):
        lines = readers.lines_so_far(self.daemon.target, job.category) if self.daemon else self.lines(job.category)
        return [Arrival(line, {}, {}) for line in lines_of(lines)]


class Subscriber:
    """A durable session of mosquitto_sub. A client in Python would wait for the threads of the other jobs at each packet.
    It speaks MQTT 3.1.1: with MQTT 5, version 2.0.11 ends with a protocol error when Mosquitto resumes its session."""

    def __init__(self, folder, port, topics):
        self.port, self.file, self.process = port, folder / "messages", None
        self.command = ["mosquitto_sub", "-h", "127.0.0.1", "-p", str(port), "-V", "311", "-i", "reader", "-c",
                        "-q", "2", "-t", topics, "-v"]

    def connect(self):
        """The overload protection may refuse a client, which then tries again."""
        if not self.file.exists():
            wait_until(lambda: subprocess.run([*self.command, "-E"]).returncode == 0, 60, "the subscription", step=0.5)
        with open(self.file, "ab") as file:
            self.process = subprocess.Popen(self.command, stdout=file)

    def close(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def arrivals(self, topic):
        if self.process.poll() is not None:
            self.connect()
        prefix = f"{topic} ".encode()
        with open(self.file, "rb") as file:
            found = [line[len(prefix):-1] for line in file if line.startswith(prefix) and line.endswith(b"\n")]
        return [Arrival(line, {}, {}) for line in lines_of(found)]


class LocalMqtt(Output):
    """The outage is that of the subscriber. The prefix keeps it from getting a published message directly, too."""
    covers, has_server = ("route.to=mqtt",), False
    PREFIX = "events/"

    def configure(self):
        with_listener(self.node, self.net.ports)
        self.route = next(route for route in block("recipes.md", "route.to.mqtt")["route"] if "categories" in route)
        self.subscriber = Subscriber(self.folder, self.node.mqtt_port, self.PREFIX + "#")
        self.end = self.subscriber.close

    def target(self, name):
        return {"mqtt": self.PREFIX + self.route["to"][0]["mqtt"]}

    def start(self):
        if self.node.running():
            self.subscriber.connect()

    def prepare(self, job):
        if not self.subscriber.process:
            self.start()

    def origin(self, job):
        return {}

    def arrivals(self, job):
        return self.subscriber.arrivals(self.PREFIX + (job.topic or job.category))


class Bridge(Upstream):
    """Mosquitto, with TLS and a password. It saves its sessions when it stops."""
    covers, once = ("upstream.protocol=mqtt",), True
    broker = None

    def configure(self):
        page, tls = block("bridge.md", ("upstream.protocol", "mqtt")), self.gateway.issue("mosquitto")
        port, secure, password = self.net.ports.take(), self.net.ports.take(), self.folder / "password"
        password.write_text(self.net.random.randbytes(12).hex())
        subprocess.run(["mosquitto_passwd", "-b", "-c", self.folder / "users", page["upstream"][0]["username"],
                        password.read_text()], check=True)
        self.settings = (f"listener {secure} 127.0.0.1\ncertfile {tls['cert']}\nkeyfile {tls['key']}\n"
                         f"password_file {self.folder}/users\nmax_queued_messages 1000000\n"
                         f"persistence true\npersistence_location {self.folder}/\n")
        with_listener(self.node, self.net.ports)
        self.use(page, addresses=[f"mqtts://127.0.0.1:{secure}"], ca=tls["ca"], password={"file": password})
        self.subscriber = Subscriber(self.folder, port, "site1/#")

    def start(self):
        self.broker = foreign_broker.Mosquitto(self.folder, self.subscriber.port, self.settings)
        self.subscriber.connect()

    def end(self):
        self.subscriber.close()
        if self.broker:
            self.broker.process.terminate()
            self.broker.process.wait(patience(60))

    def origin(self, job):
        return {}

    def arrivals(self, job):
        return self.subscriber.arrivals(f"site1/{job.topic or job.category}")


class MockServer:
    """Calls `respond` for one request at a time. Its end also ends the connections that are open."""

    def __init__(self, port, respond):
        self.port, self.respond, self.hook, self.lock = port, respond, None, threading.Lock()

    def start(self):
        self.hook = Hook(self.answer, self.port)
        self.hook.server.socket.listen(128)

    def answer(self, request):
        with self.lock:
            if not self.hook:
                return None
            self.hook.requests.clear()
            if request.headers["Content-Encoding"] == "gzip":
                request.body = gzip.decompress(request.body)
            return self.respond(request)

    def end(self):
        with self.lock:
            hook, self.hook = self.hook, None
        if hook:
            hook.stop()


class Lines(Upstream):
    """ClickHouse, where the system has it. The lines do not fit the page's table, so the address names one with one column."""
    covers = ("upstream.protocol=http", "upstream.format=lines")
    QUERY = "/?format_csv_delimiter=%01&query=INSERT+INTO+{category}+FORMAT+CSV"

    def configure(self):
        port, self.tables = self.net.ports.take(), {}
        self.real = shutil.which("clickhouse-server") and ClickHouse(self.folder, port)
        mock = MockServer(port, self.insert)
        self.start, self.end = (self.real.start, self.real.kill) if self.real else (mock.start, mock.end)
        page = block("outputs.md", ("upstream.protocol", "http"), without=["upstream.format"])
        self.use(page, addresses=[f"http://127.0.0.1:{port}{self.QUERY}"])

    def insert(self, request):
        self.tables[request.path.split("+")[2]] += lines_of(request.body.split(b"\n")[:-1])
        return 200, b""

    def prepare(self, job):
        self.tables[job.category] = []
        if self.real:
            self.real.query(f"CREATE TABLE {job.category} (line String) ENGINE = TinyLog")

    def origin(self, job):
        return {}

    def arrivals(self, job):
        if not self.real:
            return [Arrival(line, {}, {}) for line in list(self.tables[job.category])]
        rows = self.real.query(f"SELECT hex(line) FROM {job.category}").split()
        return [Arrival(line, {}, {}) for line in lines_of(map(bytes.fromhex, rows))]


class InOrder(dict):
    """A set that remembers the order of its members."""

    def add(self, member):
        self.setdefault(member)


class Loki(Upstream):
    """A query sorts the entries by their time."""
    covers = ("upstream.format=loki",)

    def configure(self):
        self.model, page = LokiModel(), block("outputs.md", ("upstream.format", "loki"))
        self.model.entries = InOrder()
        self.server = MockServer(self.net.ports.take(), self.model)
        self.start, self.end = self.server.start, self.server.end
        self.use(page, addresses=[self.url(page, self.server.port)])

    def origin(self, job):
        return {"site": job.site, "time_replaced": None}

    def arrivals(self, job):
        with self.server.lock:
            entries = [entry for entry in self.model.entries if ("category", job.category) in entry.labels]
        return [Arrival(entry.line, {key: dict(entry.labels).get(key) for key in ("site", "time_replaced")},
                        {"best": entry.time / 1e9}) for entry in sorted(entries, key=lambda entry: entry.time)]


class Elasticsearch(Upstream):
    """OpenSearch, or a mock of the action `create` of its Bulk API."""
    covers = ("upstream.format=elasticsearch",)

    def configure(self):
        self.documents, page = {}, block("outputs.md", ("upstream.format", "elasticsearch"))
        self.server = OpenSearch(self.folder, self.net.ports) if servers.REAL else MockServer(self.net.ports.take(), self.bulk)
        self.start, self.end = self.server.start, self.server.end
        self.use(page, addresses=[self.url(page, self.server.port)], username=None, password=None)

    def bulk(self, request):
        assert request.path.partition("?")[0].endswith("/_bulk"), request.path
        lines, items = [json.loads(line) for line in request.body.split(b"\n")[:-1]], []
        for action, document in zip(lines[::2], lines[1::2], strict=True):
            is_new = self.documents.setdefault(action["create"]["_id"], document) is document
            result = {"status": 201} if is_new else {"status": 409, "error": {"type": "version_conflict_engine_exception"}}
            items.append({"create": result})
        return 200, json.dumps({"errors": any("error" in item["create"] for item in items), "items": items}).encode()

    def origin(self, job):
        return envelope_origin(job) if self.upstream.get("envelope") else known(site=job.site, topic=job.topic)

    def arrivals(self, job):
        if servers.REAL:
            found = self.server.documents("*,-.*,-top_queries*", {"match": {"category": job.category}})
        else:
            found = list(self.documents.values())
        return [self.arrival(document) for document in found if document["category"] == job.category]

    def arrival(self, document):
        times = {"best": seconds_of(document["@timestamp"])}
        if not self.upstream.get("envelope"):
            return Arrival(document["message"], known(site=document["site"], topic=document.get("topic")), times)
        inner = from_envelope({"payload": document.get("message"), **document})
        return inner._replace(times=inner.times | times)


class OtlpServer(FarNode):
    """A Collector, or the OTLP input of another node. A record of the SDK arrives as it was sent."""
    covers = ("upstream.format=otlp",)
    collector = None

    def configure(self):
        if collector.PROGRAM:
            self.collector = collector.Collector(self.folder / "collector", self.net.ports)
            self.start, self.stop, self.end = self.collector.start, self.collector.stop, self.collector.end
            port = self.collector.port
        else:
            page = block("inputs.md", ("input.protocol", "otlp"))
            address = self.far_node(page)
            self.far.take("input[]", next(one for one in page["input"] if one["protocol"] == "otlp"), bind=address)
            port = address.rpartition(":")[2]
        page = block("outputs.md", ("upstream.format", "otlp"))
        self.use(page, addresses=[self.url(page, port)])

    def service(self, job):
        return Otlp.SERVICE if isinstance(job.source, Otlp) else job.category

    def holds(self, job):
        return (lambda line, event: line == event.text) if isinstance(job.source, Otlp) else job.source.holds

    def origin(self, job):
        return {} if isinstance(job.source, Otlp) else known(site=job.site, topic=job.topic)

    def arrivals(self, job):
        if self.collector:
            rows = [(one.body, one.resource, one.attributes, one.time / 1e9 or None, one.observed_time / 1e9)
                    for one in self.collector.records() if one.resource.get("service.name") == self.service(job)]
        else:
            rows = [(one["body"], one["resource"], one.get("attributes", {}), seconds_of(one.get("time")),
                     seconds_of(one["observed_time"])) for one in map(json.loads, self.lines(f"otel_{self.service(job)}"))]
        return [Arrival(str(body), known(site=resource.get("posthouse.site"), topic=attributes.get("messaging.destination.name")),
                        {"own": own, "accepted": observed}) for body, resource, attributes, own, observed in rows]


class Kafka(Upstream):
    """Apache Kafka with TLS, or the mock cluster of librdkafka. Neither address has a login: Debian 12's library has no SCRAM
    for Kafka 4."""
    covers = ("upstream.protocol=kafka",)

    def configure(self):
        if servers.REAL:
            tls = self.gateway.issue("kafka-broker")
            self.server = kafka_server.Server(self.folder / "kafka", self.net.ports, launch=False, creates_topics=True,
                                              tls=(tls["ca"], tls["cert"], tls["key"]))
            self.start, self.stop = self.server.start, self.server.stop
            place = {"addresses": [f"kafkas://{self.server.secure['tls']}"], "ca": tls["ca"]}
        else:
            self.server = kafka.Cluster()
            self.start, self.stop = lambda: self.server.set_up(True), lambda: self.server.set_up(False)
            place = {"addresses": [f"kafka://{address}" for address in self.server.addresses]}
        self.end = self.server.end
        self.use(block("outputs.md", ("upstream.protocol", "kafka")), username=None, password=None, sasl=None, **place)

    def origin(self, job):
        return {"key": f"{job.site}/{job.topic or job.category}"}

    def arrivals(self, job):
        return [Arrival(record["payload"], {"key": record["key"]}, {"accepted": record["ts"] / 1000})
                for record in self.server.records(self.upstream["topic"].format(category=job.category))]


class Bucket(Upstream):
    """MinIO, or the model of S3."""
    covers, origin = ("upstream.protocol=s3",), staticmethod(envelope_origin)
    event_size = 30_000

    def configure(self):
        self.bucket, self.objects = s3.Bucket(self.net, s3.TOOLS), {}
        self.start, self.end = self.bucket.start, self.bucket.end
        example = Recipe(None, "object-storage.md").blocks["ini"][0]
        (self.folder / "credentials").write_text(example.replace("KEY_ID", s3.KEY_ID).replace("SECRET", self.bucket.secret))
        self.use(block("object-storage.md", ("upstream.protocol", "s3")), addresses=[self.bucket.address],
                 credentials_file=self.folder / "credentials")

    def move(self, upstream):
        upstream["credentials_file"] = shutil.copy(upstream["credentials_file"], self.folder / f"{upstream['name']}.credentials")

    def arrivals(self, job):
        """The first folder of an object names its category."""
        names = [name for name in self.bucket.names("") if f"={job.category}/" in name]
        for name in names:
            if name not in self.objects:
                text = s3.unpacked.__wrapped__(name, self.bucket.ask(self.bucket.url(name)))
                self.objects[name] = [from_envelope({"category": job.category, **json.loads(line)}) for line in text.splitlines()]
        return [arrival for name in sorted(names) for arrival in self.objects[name]]


class SyslogServer(Upstream):
    """rsyslog with TLS, and with its default limit for the size of a message."""
    covers = ("upstream.protocol=syslog",)

    def configure(self):
        tls = self.gateway.issue("siem")
        self.server = Rsyslog(self.net, {"CA": tls["ca"], "Cert": tls["cert"], "Key": tls["key"]})
        self.server.config.write_text(self.server.config.read_text().replace("x509/certvalid", "anon"))
        self.start, self.end = self.server.start, self.server.end
        self.use(block("outputs.md", ("upstream.protocol", "syslog")), addresses=self.server.keys["addresses"], ca=tls["ca"])

    def relays(self, job):
        """Returns true if the message keeps the header that its sender wrote."""
        return isinstance(job.source, Syslog)

    def holds(self, job):
        return (lambda line, event: line == event.text) if self.relays(job) else job.source.holds

    def origin(self, job):
        if self.relays(job):
            return {"priority": Syslog.PRIORITY, "host": Syslog.HOST, "program": Syslog.PROGRAM}
        return {"priority": 14, "host": job.node_name, "program": job.category}

    def arrivals(self, job):
        rows = (line.split("|", 4) for line in lines_of(self.server.out.read_bytes().split(b"\n")[:-1]))
        return [Arrival(text, {"priority": int(priority), "host": host, "program": program}, {"best": seconds_of(stamp)})
                for priority, stamp, host, program, text in rows if program in (job.category, self.origin(job)["program"])]


OUTPUTS = {"files": Files, "envelopes": Envelopes, "subscribers": LocalMqtt, "link": Link, "lines": Lines, "loki": Loki,
           "elasticsearch": Elasticsearch, "otlp": OtlpServer, "kafka": Kafka, "s3": Bucket, "syslog": SyslogServer,
           "bridge": Bridge, "lsd": Lsd}
