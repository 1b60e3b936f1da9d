"""Senders that stall, are slow or send little that expands, for each input and for links."""
import contextlib
import gzip
import http.client
import json
import os
import select
import socket
import struct
import subprocess
import threading
import zlib

from harness import link, lsd, memory_limit
from harness.lsd import field
from harness.waiting import patience

MIB = 1 << 20
PROTOBUF, JSON, MSGPACK = "application/x-protobuf", "application/json", "application/msgpack"
SECRET = b"pw=x "
ROUTES = [{"name": "mqtt", "topics": ["up/#"], "to": ["files"]},
          {"name": "all", "to": ["files"], "filter": [{"mask": r"pw=(?P<secret>\w+)"}]}]


def gateway(net):
    """Starts a node with each input and default limits, whose memory has a cap. `ports` has them by protocol."""
    ports = {name: net.ports.take() for name in ("http", "otlp", "syslog", "lsd", "link")}
    at = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    inputs = [{"name": name, "protocol": name, "bind": at[name]} for name in ("http", "otlp", "syslog")]
    inputs[1]["category"], inputs[2]["category"] = "{service}", "{program}"
    node = net.node("gw", receiver={"link": at["link"], "lsd": at["lsd"]}, routes=ROUTES, input=inputs, listener=True,
                    broker={"workers": 1})
    node.ports = ports
    return memory_limit.limit(node.start())


def text(size):
    return (b"x" * 999 + b"\n") * (size // 1000)


def pair(key, value):
    return field(1, field(1, key) + field(2, field(1, value)))


def otlp(records, service=b"hard", attributes=b"", scope=b""):
    """`records`: encoded fields of ScopeLogs."""
    return field(1, field(1, pair(b"service.name", service) + attributes) + field(2, field(1, scope) + records))


def record(body):
    return field(2, field(5, field(1, body)))


def request(path, body, media="text/plain", encoding="identity", chunked=False):
    framing = "Transfer-Encoding: chunked" if chunked else f"Content-Length: {len(body)}"
    head = f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: {media}\r\nContent-Encoding: {encoding}\r\n{framing}\r\n\r\n"
    return head.encode() + (b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body) if chunked else body)


class Sender:
    """One connection. frame() returns the bytes for lines, and answer() returns True if they are stored."""

    def __init__(self, node, source="127.0.0.1", seconds=8):
        self.socket = socket.create_connection(("127.0.0.1", node.ports[self.input]), patience(seconds), (source, 0))

    def unfinished(self, size):
        """Returns a frame of about this size that is never sent to its end."""
        return self.frame("hard", text(size))

    def send(self, data):
        self.socket.sendall(data)
        return self.answer()


class Http(Sender):
    input, size_max = "http", 30 * MIB

    def frame(self, category, lines):
        return request(f"/events/{category}", lines)

    def answer(self):
        self.response = http.client.HTTPResponse(self.socket)
        self.response.begin()
        self.response.read()
        return self.response.status == 200


class Chunked(Http):
    def frame(self, category, lines):
        return request(f"/events/{category}", lines, chunked=True)


class Otlp(Http):
    input = "otlp"

    def frame(self, category, lines):
        return request("/v1/logs", otlp(b"".join(map(record, lines.splitlines())), category.encode()), PROTOBUF)


class Lsd(Sender):
    input, size_max = "lsd", 15 * MIB

    def frame(self, category, lines):
        return lsd.request(lsd.event(category, 1, 1, [lines]))

    def answer(self):
        return lsd.read_frame(self.socket)[0] == lsd.OFFSETS


class Syslog(Sender):
    input, size_max = "syslog", MIB

    def frame(self, category, lines):
        return b"".join(b"<13>1 - host %s - - - %s\n" % (category.encode(), line) for line in lines.splitlines())

    def unfinished(self, size):
        return b"<13>1 - host hard - - - " + b"x" * size

    def answer(self):
        return True


class Link(Sender):
    input, size_max = "link", 15 * MIB

    def __init__(self, node, source="127.0.0.1", seconds=8):
        super().__init__(node, source, seconds)
        self.peer, self.position = link.Peer(connected=self.socket, seconds=patience(seconds)), 0
        self.peer.greet(name=os.urandom(4).hex())
        self.peer.resume(1)

    def frame(self, category, lines):
        self.position += len(lines)
        return link.events(category, lines, self.position - len(lines), self.peer.node)

    def unfinished(self, size):
        return link.frame(link.EVENTS, bytes(size), crc=0)

    def send(self, data):
        self.peer.send_events(data)
        return self.answer()

    def answer(self):
        return not link.read_ack(self.peer.wait_for(link.ACK)[1])["rejects"]


class Crowd:
    """Writes to many connections from one thread. Each gets its first bytes at once, and the others at a rate."""

    def __init__(self, rate=20_000):
        self.rate, self.entries, self.ended = rate, [], threading.Event()
        self.thread = threading.Thread(target=self.run)

    def add(self, sender, data, at_once=0):
        self.entries.append({"socket": sender.socket, "data": memoryview(data), "sent": 0, "allowed": at_once})

    def sent(self):
        return min(entry["sent"] for entry in self.entries)

    def run(self):
        while not self.ended.wait(0.1):
            for entry in self.entries:
                entry["allowed"] = max(entry["allowed"], entry["sent"] + self.rate // 10)
                part = entry["data"][entry["sent"]:entry["allowed"]]
                writable = select.poll()
                writable.register(entry["socket"], select.POLLOUT)
                with contextlib.suppress(OSError):  # the node may end a connection of the crowd
                    entry["sent"] += entry["socket"].send(part) if part and writable.poll(0) else 0

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()
        for entry in self.entries:
            entry["socket"].close()


def snappy_of_run(head, unit, count):
    """Returns a block of Snappy for `head` and `count` times `unit`, whose size divides 64."""
    literal, copies = head + unit, (count - 1) * len(unit) // 64
    return (link.varint(len(literal) + 64 * copies) + b"\xf4" + struct.pack("<H", len(literal) - 1) + literal
            + struct.pack("<BH", 63 << 2 | 2, len(unit)) * copies)


def compressed(body, encoding):
    if encoding in ("zstd", "lz4"):
        return subprocess.run([encoding, "-c"], input=body, stdout=subprocess.PIPE, check=True).stdout
    return gzip.compress(body, 1) if encoding == "gzip" else zlib.compress(body, 1)


def posted(path, body, media, encoding="gzip"):
    return request(path, compressed(body, encoding), media, encoding)


def otlp_json(scope="", resource="", records=1):
    attributes = [{"key": "service.name", "value": {"stringValue": "hard"}}, {"key": "a", "value": {"stringValue": resource}}]
    scopes = [{"scope": {"name": scope}, "logRecords": [{}] * records}]
    return json.dumps({"resourceLogs": [{"resource": {"attributes": attributes}, "scopeLogs": scopes}]}).encode()


def msgpack_text(data):
    return b"\xdb" + struct.pack(">I", len(data)) + data


def msgpack_group(attribute, entries):
    """Fluent Bit's entries repeat the attributes of their group."""
    def entry(seconds, members):
        return b"\x92\x92\xd7\0" + struct.pack(">II", seconds, 0) + b"\x80" + members
    return entry(0xFFFFFFFF, b"\x81\xa1a" + msgpack_text(attribute)) + entry(1, b"\x80") * entries


def zstd_events(sender, lines):
    """Returns EVENTS whose blocks are compressed."""
    first, sender.position = sender.position, sender.position + len(lines)
    packed = link.varint(len(lines)) + link.sized(link.block("hard", lines, first, sender.peer.node))
    command = ["zstd", "-c", f"--stream-size={len(packed)}"]
    small = subprocess.run(command, input=packed, stdout=subprocess.PIPE, check=True).stdout
    numbers = b"".join(map(link.varint, (0, 0, 0, first, len(lines), lines.count(b"\n"))))
    return link.frame(link.EVENTS, struct.pack("<Q", 1) + numbers + bytes([1, 0]) + link.sized(small))
