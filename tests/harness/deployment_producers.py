"""The programs that give events to one machine of a deployment. tests/sim/deployment_producers.h tells when an event counts as
acknowledged, and deployment_writers.cc when a rotation may vanish."""
import contextlib
import gzip
import http.client
import json
import select
import socket
import time

from harness import senders
from harness.client import Closed, Session
from harness.waiting import patience

NOTICE, GRACE, SYSLOG_SYNC = 2.5, 12, 1.5  # seconds


class Producer:
    def __init__(self, machine, kind, ledger):
        self.machine, self.kind, self.ledger, self.random = machine, kind, ledger, ledger.random
        self.open = {}  # events without an acknowledgement so far

    def event(self):
        return self.ledger.produce(self.machine, self.kind)

    def poll(self):
        """Collects acknowledgements."""

    def rotate(self):
        """Returns a text for each action."""
        return []

    def write(self, path, prefix=""):
        path.parent.mkdir(parents=True, exist_ok=True)
        event = self.event()
        with open(path, "a") as file:
            file.write(f"{prefix}{event.text}\n")
        event.acknowledged = True


class SpoolWriter(Producer):
    def produce(self):
        self.write(self.machine.node.source_dir / f"spool/{len(self.ledger.events) // 40:06}.log")


class LogWriter(Producer):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.log = self.machine.node.folder / ("in/tail/app.log" if self.kind == "tail" else "pods/shop_pod/app/0.log")
        self.created, self.rotations = None, 0
        self.rotated = {}  # path -> (time of its creation, time of its last change)

    def produce(self):
        self.created = self.created or time.monotonic()
        self.write(self.log, "2026-09-21T10:00:00.000000000Z stdout F " if self.kind == "pods" else "")

    def rotate(self):
        actions = []
        if self.created and self.log.exists() and self.random.random() < 0.1:
            self.rotations += 1
            path = self.log.rename(f"{self.log}.20260921-10{self.rotations:04}")
            self.rotated[path], self.created = (self.created, time.monotonic()), None
            actions.append(f"rotates {path.name}")
        for path, (created, changed) in list(self.rotated.items()):
            if not path.exists():
                continue
            if self.machine.has_run(GRACE, changed):
                path.unlink()
                actions.append(f"deletes {path.name}")
            elif path.suffix != ".gz" and self.machine.has_run(NOTICE, created):
                packed = path.with_name(path.name + ".gz")
                packed.write_bytes(gzip.compress(path.read_bytes()))
                path.unlink()
                self.rotated[packed] = (created, time.monotonic())
                actions.append(f"compresses {path.name}")
        return actions


class Publisher(Producer):
    """Sends each message once, with QoS 1."""
    WINDOW = 16
    client = None

    def produce(self):
        self.poll()
        if not self.machine.node.running() or len(self.open) == self.WINDOW:
            return
        self.client = self.client or Session(self.machine.node.mqtt_port, "publisher", clean=True, v=5)
        packet_id = self.client.new_id()
        self.open[packet_id] = self.event()
        self.client.send_publish("in/hall", self.open[packet_id].text, 1, packet_id)

    def poll(self):
        try:
            while self.client and select.select([self.client.socket], [], [], 0)[0]:
                for packet in self.client.receive_all():
                    if packet.type == "puback":
                        self.open.pop(packet.id).acknowledged = packet.reason < 0x80
        except Closed:
            self.client.drop()
            self.client, self.open = None, {}


class Poster(Producer):
    def produce(self):
        if not self.machine.node.running():
            return
        event = self.event()
        records = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": event.text}}]}]}]}
        request = ("/events/http", event.text)
        if self.kind == "otlp":
            request = ("/v1/logs", json.dumps(records), {"Content-Type": "application/json"})
        with contextlib.suppress(OSError, http.client.HTTPException):
            reply = senders.post(self.machine.node, *request, index=self.machine.input_index(self.kind))
            event.acknowledged = reply.status == 200


class SyslogSender(Producer):
    def produce(self):
        if not self.machine.node.running():
            return
        event = self.event()
        with socket.socket(type=self.random.choice([socket.SOCK_STREAM, socket.SOCK_DGRAM])) as sender:
            sender.settimeout(patience(30))
            sender.connect(("127.0.0.1", senders.port_of(self.machine.node, self.machine.input_index(self.kind))))
            sender.sendall(f"<14>1 - till app - - - {event.text}\n".encode())
        self.open[time.monotonic()] = event

    def poll(self):
        for sent in list(self.open):
            if self.machine.running_since > sent:
                del self.open[sent]
            elif self.machine.has_run(SYSLOG_SYNC, sent):
                self.open.pop(sent).acknowledged = True


PRODUCERS = {"spool": SpoolWriter, "tail": LogWriter, "pods": LogWriter, "mqtt": Publisher, "http": Poster, "otlp": Poster,
             "syslog": SyslogSender}
