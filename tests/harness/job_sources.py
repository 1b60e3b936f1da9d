"""The sources of tests/jobs. Each adds its block of the manual to a gateway, and sends events as a user's program would."""
import contextlib
import http.client
import json
import math
import os
import pathlib
import signal
import socket
import subprocess
import threading
import time

from harness import client, journald, lsd_daemon, wire
from harness.appending import append, text_of
from harness.job_events import seconds_of
from harness.job_pages import PageNode, block
from harness.waiting import patience, wait_until

HERE = pathlib.Path(__file__).resolve().parent
LSD_CONNECTIONS = 4  # their requests can overtake each other


def json_object(line):
    with contextlib.suppress(ValueError):
        if isinstance(value := json.loads(line), dict):
            return value
    return {}


class Source:
    covers = ()  # the choices of the configuration that it stands for
    category = topic = None
    directory = None  # of its files at their origin
    has_own_time = False
    once = True  # no event enters twice
    peer = None  # a node that sends for it
    route = {}  # the keys of its route in the manual

    def __init__(self, gateway):
        self.gateway, self.node, self.net = gateway, gateway.node, gateway.net
        self.origin = self.node  # where its events enter
        self.configure()

    def address(self):
        self.port = self.net.ports.take()
        return f"127.0.0.1:{self.port}"

    def start(self):
        """Is called after each start of the gateway."""

    def end(self):
        pass

    def holds(self, line, event):
        return line == event.text

    def is_foreign(self, line):
        """Returns true for a line of its category that the job has not sent."""
        return False

    def is_seen(self, row, count):
        """Returns true if the gateway's status shows that it has noticed all `count` events."""
        return row["in"] >= count

    def runs(self, events):
        """Returns the number of ordered sequences that can mix within one Event.file."""
        return 1

    def losses(self, lines):
        """Returns the number of losses that the source reports in its foreign lines."""
        return 0


class FileSource(Source):
    """The route counts a line when the output takes it. Before that, the status has only its bytes."""

    def __init__(self, gateway):
        self.sizes = []
        super().__init__(gateway)

    def written(self, event):
        return f"{event.text}\n".encode()

    def send(self, events):
        texts = [self.written(event) for event in events]
        self.sizes += map(len, texts)
        append(self.path, b"".join(texts))

    def is_seen(self, row, count):
        return row["in"] >= count or row["unread_bytes"] >= sum(sorted(self.sizes[row["in"] - count:]))


class SpoolWriter:
    """Follows docs/files.md: a name for each minute, and one write() for whole lines."""

    def __init__(self, folder):
        self.folder, self.files = folder, 0

    def write(self, events):
        self.folder.mkdir(parents=True, exist_ok=True)
        with open(self.folder / time.strftime("%Y%m%d%H%M.log"), "ab", buffering=0) as file:
            self.files += file.tell() == 0
            file.write(text_of(event.text for event in events).encode())
        for event in events:
            event.file = self.files


def with_agent(node, agent):
    (node.folder / "spool").mkdir(exist_ok=True)
    node.take("agent", agent, dir=node.folder / "spool")
    return node.source_dir


class SpoolFile(FileSource):
    covers, category = ("agent.mode=spool", "agent.directory.format=lines"), "clicks"

    def configure(self):
        self.directory = with_agent(self.node, block("config/edge.toml")["agent"]) / self.category
        self.writer = SpoolWriter(self.directory)

    def send(self, events):
        self.sizes += (len(self.written(event)) for event in events)
        self.writer.write(events)


class TailedFile(FileSource):
    covers, category = ("agent.mode=tail", "agent.directory"), "nginx_access"
    folder, file = "nginx", "access.log"

    def page(self):
        return block("agent.md", "agent.directory.dir")

    def configure(self):
        page, folder = self.page(), self.node.folder / self.folder
        folder.mkdir()
        self.node.take("agent.directory[]", page["agent"]["directory"][0], dir=folder)
        self.path, self.route = folder / self.file, page["route"][0]
        self.directory = self.path.parent


class ContainerLog(TailedFile):
    covers, category, has_own_time = ("agent.directory.format=cri",), "k8s_shop_web", True
    folder, file = "pods", "shop_cart-7d9f_1f3a/web/0.log"
    PART = 16 * 1024  # the runtime splits longer lines

    def page(self):
        return block("agent.md", ("agent.directory.format", "cri"))

    def written(self, event):
        text = event.text.encode()
        return b"".join(f"{event.stamp} stdout {'P' if at + self.PART < len(text) else 'F'} ".encode()
                        + text[at:at + self.PART] + b"\n" for at in range(0, len(text), self.PART))


class DockerLog(ContainerLog):
    covers, category = ("agent.directory.format=docker",), "docker"
    folder, file = "containers", "3f1a/3f1a-json.log"

    def page(self):
        return block("agent.md", ("agent.directory.format", "docker"))

    def written(self, event):
        text, step = event.text + "\n", self.PART // 3
        parts = ({"log": text[at:at + step], "stream": "stdout", "time": event.stamp} for at in range(0, len(text), step))
        return text_of(json.dumps(part, ensure_ascii=False, separators=(",", ":")) for part in parts).encode()


class Journal(Source):
    covers, category = ("agent.journal",), "journal"
    IDENTIFIER = "shop"
    journald = reader = None

    def configure(self):
        self.folder = with_agent(self.node, block("agent.md", ("agent.journal", True))["agent"])
        self.directory = self.folder / self.category

    def start(self):
        if not self.journald:
            self.journald = journald.Journald(self.node.folder)
            with open(self.node.folder / "journal.log", "ab") as log:
                command = [self.node.program, "journal", "-c", self.node.config_path, "-D", self.journald.journal]
                self.reader = subprocess.Popen(command, stdout=log, stderr=log)

    def send(self, events):
        assert self.reader.poll() is None, (self.node.folder / "journal.log").read_text()
        self.journald.send(self.IDENTIFIER, (event.text for event in events))
        self.last, self.written = f"#event-{events[-1].number}#".encode(), False

    def is_seen(self, row, count):
        """The size of an entry is journalctl's choice. So the last one must have been in a source file at the previous call."""
        before = self.written
        for path in [] if before else self.folder.rglob("*"):
            with contextlib.suppress(OSError), open(path, "rb") as file:
                file.seek(max(os.fstat(file.fileno()).st_size - 100_000, 0))
                self.written |= self.category in str(path.relative_to(self.folder)) and self.last in file.read()
        return before or (row["in"] >= count and not row["queued"] and not row["unread_bytes"])

    def holds(self, line, event):
        entry = json_object(line)
        return entry.get("MESSAGE") == event.text and event.sent_at - 1 <= int(entry["__REALTIME_TIMESTAMP"]) / 1e6

    def is_foreign(self, line):
        entry = json_object(line) if len(line) < 4000 else {}
        return bool(entry) and entry.get("SYSLOG_IDENTIFIER") != self.IDENTIFIER

    def losses(self, lines):
        return sum(int(json_object(line).get("POSTHOUSE_DROPPED", 0)) for line in lines)

    def runs(self, events):
        """The reader writes spool files, which the agent rotates after a minute or a megabyte."""
        return 1 + math.ceil((time.time() - events[0].sent_at) / 60) + sum(event.size + 1000 for event in events) // 10**6

    def end(self):
        if self.reader and self.reader.poll() is None:
            for child in pathlib.Path(f"/proc/{self.reader.pid}/task/{self.reader.pid}/children").read_text().split():
                os.kill(int(child), signal.SIGKILL)  # journalctl would end only at its next entry
            self.reader.kill()
            self.reader.wait()
        if self.journald:
            self.journald.close()


class Input(Source):
    def configure(self):
        inputs = block("inputs.md", ("input.protocol", self.protocol))["input"]
        self.node.take("input[]", next(one for one in inputs if one["protocol"] == self.protocol), bind=self.address())


class Http(Input):
    covers, protocol, category = ("input.protocol=http",), "http", "orders"

    def send(self, events):
        for part in [[event] for event in events] if any(event.oversized for event in events) else [events]:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=patience(60))) as connection:
                connection.request("POST", f"/events/{self.category}", text_of(event.text for event in part).encode())
                response = connection.getresponse()
                part[0].refused = part[0].oversized and response.status == 413
                assert response.status == 200 or part[0].refused, (response.status, response.read())


class Syslog(Input):
    covers, protocol, category, has_own_time = ("input.protocol=syslog",), "syslog", "syslog_sshd", True
    PRIORITY, HOST, PROGRAM = 82, "fw-1", "sshd"  # authpriv.crit
    connection = None

    def start(self):
        self.end()
        self.connection = socket.create_connection(("127.0.0.1", self.port), patience(60))

    def message(self, event):
        return f"<{self.PRIORITY}>1 {event.stamp} {self.HOST} {self.PROGRAM} - - - {event.text}"

    def send(self, events):
        messages = (self.message(event).encode() for event in events)
        self.connection.sendall(b"".join(b"%d %s" % (len(message), message) for message in messages))

    def holds(self, line, event):
        return line == self.message(event)

    def end(self):
        if self.connection:
            self.connection.close()


class Sdk:
    """One process of Node.js for all gateways, because its start costs more than its work."""

    def __init__(self):
        self.lock, self.process = threading.Lock(), None

    def export(self, **request):
        """Returns the warnings of the SDK."""
        with self.lock:
            if not self.process:
                environment = {"MQTT_JS": str(HERE.parents[1] / "build/interop"), **os.environ}
                self.process = subprocess.Popen(["node", HERE / "otlp_program.js"], env=environment, text=True,
                                                stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            print(json.dumps(request), file=self.process.stdin, flush=True)
            return json.loads(self.process.stdout.readline())

    def end(self):
        if self.process:
            self.process.kill()
            self.process.communicate()


class Otlp(Input):
    covers, protocol, category, has_own_time = ("input.protocol=otlp",), "otlp", "otel_cart", True
    SERVICE = "cart"

    def send(self, events):
        for part in [[event] for event in events] if any(event.oversized for event in events) else [events]:
            warnings = self.gateway.sdk.export(url=f"http://127.0.0.1:{self.port}/v1/logs", service=self.SERVICE,
                                               records=[[event.own_us, event.text] for event in part])
            part[0].refused = part[0].oversized and bool(warnings)
            assert part[0].refused or not warnings, warnings

    def holds(self, line, event):
        record = json_object(line)
        return (record.get("body") == event.text and seconds_of(record["time"]) == seconds_of(event.stamp)
                and record["resource"] == {"service.name": self.SERVICE})


def with_listener(node, ports):
    if "listener" not in node.tables:
        node.take("listener[]", block("config/default.toml")["listener"][0], bind=f"127.0.0.1:{ports.take()}")


class Mqtt(Source):
    covers, category, topic = ("route.topics",), "sensors", "sensors/hall/reading"
    WINDOW, SERVER_BUSY = 10, 0x89
    publisher = None

    def configure(self):
        with_listener(self.node, self.net.ports)
        self.route = next(route for route in block("config/edge.toml")["route"] if route["name"] == self.category)

    def start(self):
        def admitted():
            self.end()
            self.publisher = client.Client(self.node.mqtt_port, 5).send(wire.connect(5, "meter"))
            reason = self.publisher.expect("connack").reason
            assert reason in (0, self.SERVER_BUSY), reason  # the overload protection is on, and a device tries again
            return reason == 0

        wait_until(admitted, 60, "the broker admits the publisher", step=0.5)

    def send(self, events):
        step = 1 if any(event.oversized for event in events) else self.WINDOW
        for part in (events[at:at + step] for at in range(0, len(events), step)):
            self.publisher.send(*(wire.publish(5, self.topic, event.text.encode(), 1, pid) for pid, event in enumerate(part, 1)))
            for event in part:
                try:
                    answer = self.publisher.receive()
                except client.Closed:
                    answer = None
                event.refused = not answer or answer.type != "puback" or (answer.reason or 0) >= 0x80
                assert event.oversized or not event.refused, answer
            if part[0].refused:
                self.start()

    def end(self):
        if self.publisher:
            self.publisher.drop()


class Link(Source):
    covers, category = ("receiver.link",), "payments"

    def configure(self):
        page = block("recipes.md", "receiver.link", "tls.ca")
        self.gateway.with_tls(self.node, page)
        self.node.take("receiver", {"link": page["receiver"]["link"]}, link=self.address())
        page = block("recipes.md", "agent.dir", "tls.ca")
        self.origin = self.sender(page, "edge")
        self.directory = self.writer.folder
        self.gateway.with_tls(self.origin, page)

    def sender(self, page, name):
        node = PageNode(self.net, f"{self.node.name}-{name}")
        self.writer = SpoolWriter(with_agent(node, page["agent"]) / self.category)
        node.take("upstream[]", page["upstream"][0], addresses=[f"127.0.0.1:{self.port}"])
        node.take("route[]", page["route"][0])
        self.peer = node
        return node

    def start(self):
        if not self.peer.running():
            self.peer.start()

    def send(self, events):
        self.writer.write(events)


class Lsd(Link):
    """Its protocol names no origin, so events count as those of the gateway."""
    covers, category, once = ("receiver.lsd",), "legacy", False
    daemon = None

    def configure(self):
        receiver = block("recipes.md", "receiver.lsd")["receiver"]
        self.node.take("receiver", {key: value for key, value in receiver.items() if key != "dir"}, lsd=self.address())
        if not lsd_daemon.binary():
            self.sender(block("recipes.md", ("upstream.protocol", "lsd")), "client")
            return
        keys = {"to": [f"127.0.0.1:{self.port}"]}
        self.daemon = lsd_daemon.Daemon(self.node.folder / "lsd-client", self.net.ports, client=keys)
        self.writer = SpoolWriter(self.daemon.source / self.category)

    def start(self):
        if not self.daemon:
            super().start()
        elif not self.daemon.process:
            self.daemon.start()

    def runs(self, events):
        return LSD_CONNECTIONS

    def end(self):
        if self.daemon:
            self.daemon.end()


SOURCES = {"spool": SpoolFile, "tail": TailedFile, "cri": ContainerLog, "docker": DockerLog, "journal": Journal, "http": Http,
           "syslog": Syslog, "otlp": Otlp, "mqtt": Mqtt, "link": Link, "lsd": Lsd}
