"""A server for each output, with the same functions: start(), end(), deny(category), allow(category), lines(category), and
the keys of its upstream. Events are made by line(), so that they can be found in any encoding."""
import contextlib
import itertools
import json
import re
import signal
import socket
import subprocess

from harness import foreign_broker, kafka, lsd, mqtt, s3
from harness.http_hook import Hook
from harness.waiting import wait_until


def line(category, number, text="x"):
    return f"<{category} {number} {text}>"


def lines_in(data, category=r"[a-z]+\d*"):
    return re.findall(rf"<{category} \d+ [^>]*>", data.decode("latin-1"))


class Scripted:
    def __init__(self, net):
        self.port, self.denied, self.server = net.ports.take(), set(), None
        self.deny, self.allow = self.denied.add, self.denied.discard

    def end(self):
        if self.server:
            self.server.stop()


class Http(Scripted):
    def __init__(self, net, form="lines", path="/{category}"):
        super().__init__(net)
        self.bodies = []
        self.keys = {"protocol": "http", "format": form, "addresses": [f"http://127.0.0.1:{self.port}{path}"],
                     "batch_interval": "50ms"}

    def start(self):
        self.server = Hook(self.respond, self.port)

    def respond(self, request):
        denied = any(f"<{category} ".encode() in request.body for category in list(self.denied))
        if not denied:
            self.bodies.append(request.body)
        if self.keys["format"] != "elasticsearch":
            return (403, b"") if denied else (200, b"")
        item = {"create": {"status": 400, "error": {"type": "index_closed_exception"}}}
        return 200, json.dumps({"errors": denied, "items": [item] * (denied * len(lines_in(request.body)))}).encode()

    def lines(self, category):
        return lines_in(b"".join(self.bodies), category)


class Lsd(Scripted):
    def __init__(self, net):
        super().__init__(net)
        self.keys = {"protocol": "lsd", "addresses": [f"127.0.0.1:{self.port}"]}

    def start(self):
        self.server = lsd.Server(self.port, wrong=self.refusal)

    def refusal(self, events):
        return lsd.error("cannot write") if any(event[0] in self.denied for event in events) else None

    def lines(self, category):
        return [one.decode() for one in self.server.lines.get(category, [])]


class Kafka:
    def __init__(self, _):
        self.cluster = kafka.Cluster()
        self.cluster.set_up(False)
        self.keys = self.cluster.upstream(compress="zstd")["kafka"]
        self.end, self.lines = self.cluster.end, self.cluster.values

    def start(self):
        self.cluster.set_up(True)

    def deny(self, category):
        self.cluster.call("topic_set_error", category, kafka.UNKNOWN_TOPIC)

    def allow(self, category):
        self.cluster.call("topic_set_error", category, 0)


class SilentKafka(Kafka):
    """A denied topic has no leaders, so the producer gets no report at all."""
    PARTITIONS = 4

    def set_leader(self, topic, broker):
        for partition in range(self.PARTITIONS):
            assert self.cluster.call("partition_set_leader", topic, partition, broker) == 0

    def deny(self, category):
        self.cluster.call("topic_create", category, self.PARTITIONS, 1)
        self.set_leader(category, -1)

    def allow(self, category):
        self.set_leader(category, 1)


class S3(s3.Bucket):
    def __init__(self, net):
        super().__init__(net)
        self.deny, self.allow = self.server.denied.add, self.server.denied.discard

    def lines(self, category):
        return lines_in(b"".join(s3.unpacked(key, one.body) for key, one in list(self.server.objects.items())), category)


class Mosquitto:
    """With an unlimited queue (0), Mosquitto 2.0.11 disconnects a client at each denial."""

    def __init__(self, net, queue=1_000_000, **keys):
        self.queue = queue
        self.port, self.denied, self.broker, self.subscriber = net.ports.take(), set(), None, None
        self.acl = net.folder / "mosquitto.acl"
        self.keys = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.port}"], **keys}
        self.write_acl()

    def start(self):
        settings = f"max_queued_messages {self.queue}\nacl_file {self.acl}\n"
        self.broker = foreign_broker.Mosquitto(self.acl.parent, self.port, settings)
        self.subscriber = mqtt.Client(self.port)
        self.subscriber.subscribe("#")

    def write_acl(self):
        self.acl.write_text("".join(f"topic deny {topic}\n" for topic in self.denied) + "topic readwrite #\n")
        if self.broker:
            self.broker.process.send_signal(signal.SIGHUP)

    def deny(self, category):
        self.denied.add(category)
        self.write_acl()

    def allow(self, category):
        self.denied.discard(category)
        self.write_acl()

    def lines(self, category):
        return lines_in(b"".join(self.subscriber.payloads()), category)

    def end(self):
        if self.subscriber:
            self.subscriber.close()
        if self.broker:
            self.broker.end()


class Rsyslog:
    """Writes the fields of each message, separated by bars. Syslog cannot deny a category."""

    def __init__(self, net, tls=None):
        self.port, self.process = net.ports.take(), None
        self.config = net.folder / f"rsyslog-{self.port}.conf"
        self.out = self.config.with_suffix(".out")
        self.out.touch()
        self.keys = {"protocol": "syslog", "addresses": [f"syslog{'s' if tls else ''}://127.0.0.1:{self.port}"]}
        files = " ".join(f'DefaultNetstreamDriver{kind}File="{path}"' for kind, path in (tls or {}).items())
        driver = 'StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="x509/certvalid"' if tls else ""
        self.config.write_text(f"""
            global(workDirectory="{net.folder}" {files})
            module(load="imtcp" {driver})
            template(name="fields" type="string" string="%pri%|%timereported:::date-rfc3339%|%hostname%|%app-name%|%msg%\\n")
            input(type="imtcp" address="127.0.0.1" port="{self.port}")
            action(type="omfile" file="{self.out}" template="fields")""")

    def start(self):
        self.config.with_suffix(".pid").unlink(missing_ok=True)
        self.process = subprocess.Popen(["/usr/sbin/rsyslogd", "-n", "-f", self.config, "-i", self.config.with_suffix(".pid")])
        wait_until(self.listens, 30, "rsyslog")

    def listens(self):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
            return True
        return False

    def lines(self, category):
        return lines_in(self.out.read_bytes(), category)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()


SERVERS = {"http": Http, "elasticsearch": lambda net: Http(net, "elasticsearch"), "otlp": lambda net: Http(net, "otlp", "/"),
           "lsd": Lsd, "kafka": Kafka, "mqtt": Mosquitto, "syslog": Rsyslog, "s3": S3}
DENYING = {name: make for name, make in SERVERS.items() if name != "syslog"}
DENYING["closing_mqtt"] = lambda net: Mosquitto(net, 0, qos=2)  # with QoS 1, each lost connection may repeat messages
DENYING["silent_kafka"] = SilentKafka


def wait_arrived(server, category, lines, node):
    """Each line arrives once, and in order."""
    wait_until(lambda: len(server.lines(category)) >= len(lines), 45,
               lambda: f"{len(server.lines(category))} of {len(lines)} lines of {category}: {node.status()['upstreams']}")
    pairs = itertools.zip_longest(server.lines(category), lines, fillvalue="")
    wrong = [(got[:20], sent[:20]) for got, sent in pairs if got != sent]
    assert not wrong, f"{len(wrong)} lines differ, first {wrong[:3]}"
