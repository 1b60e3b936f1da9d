"""A raw client of the broker under test, and the broker: one process, a port, a counter."""
import collections
import contextlib
import math
import socket
import ssl
import time

from harness import transports, wire
from harness.waiting import patience

PATIENCE = 20  # seconds on an idle machine; nothing waits that long unless the test fails


def short_time():
    """Returns a time in whole seconds that no exchange of packets exceeds: 1, or more if the machine is busy."""
    return math.ceil(patience(1))


class Closed(Exception):
    pass


class Client:
    """One connection. A packet out of order is an error: each packet is expected by name."""

    def __init__(self, port, v, host="127.0.0.1", stream=None):
        """stream: an open connection of any transport, instead of a new one to the port."""
        self.v = v
        self.socket = stream or socket.create_connection((host, port), patience(PATIENCE))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = bytearray()
        self.connack = None
        self.last_id = 0

    # --- bytes
    def send(self, *packets):
        try:
            self.socket.sendall(b"".join(packets))
        except (ConnectionResetError, BrokenPipeError):
            pass  # the broker has closed: the next read returns the earlier packets
        return self

    def receive(self):
        """The next packet. Closed at the end of the stream."""
        while (p := wire.take(self.v, self.buffer)) is None:
            try:
                more = self.socket.recv(262144)
            except ConnectionResetError:
                more = b""
            if not more:
                raise Closed(bytes(self.buffer))
            self.buffer += more
        return p

    def receive_all(self):
        """Yields the next packet, and those that have arrived with it."""
        yield self.receive()
        while self.buffer:
            yield self.receive()

    def _next(self, kind):
        try:
            return self.receive()
        except Closed:
            raise AssertionError(f"closed instead of {kind}") from None

    def expect(self, kind, **fields):
        p = self._next(kind)
        assert p.type == kind, f"{p} instead of {kind}"
        for name, value in fields.items():
            assert getattr(p, name) == value, f"{name} of {p} is not {value!r}"
        return p

    def closed(self, reason=None):
        """The broker closes; version 5 with this reason before, None: without a word."""
        if reason is not None and self.v == 5:
            self.expect("disconnect", reason=reason)
        try:
            p = self.receive()
        except Closed as end:
            assert not end.args[0], f"half a packet at the end: {end.args[0].hex()}"
            self.socket.close()
            return
        raise AssertionError(f"{p} instead of the end")

    def refused(self, reason, v3_reason=None):
        """CONNACK with that reason and the end. v3_reason: the code of version 3, None: closed without a word."""
        wanted = reason if self.v == 5 else v3_reason
        if wanted is not None:
            self.expect("connack", reason=wanted, present=False)
        self.closed()

    # --- dialogues
    def connect(self, client_id="", **how):
        self.send(wire.connect(self.v, client_id, **how))
        self.connack = self.expect("connack", reason=0)
        return self

    def new_id(self):
        self.last_id += 1
        return self.last_id

    def subscribe(self, filters, options=0, props=()):
        """Returns the reasons. options: for all filters that have none of their own."""
        rows = [filters] if isinstance(filters, (str, bytes)) else filters
        rows = [row if isinstance(row, tuple) else (row, options) for row in rows]
        pid = self.new_id()
        self.send(wire.subscribe(self.v, rows, pid, props))
        return self.expect("suback", id=pid).reasons

    def unsubscribe(self, filters):
        pid = self.new_id()
        self.send(wire.unsubscribe(self.v, filters, pid))
        return self.expect("unsuback", id=pid).reasons

    def publish(self, topic, payload=b"", qos=0, **how):
        """The whole exchange: when it returns, the broker has routed the message."""
        pid = self.new_id() if qos else None
        self.send(wire.publish(self.v, topic, payload, qos, pid, **how))
        if qos == 0:
            self.ping()
        elif qos == 1:
            self.expect("puback", id=pid)
        else:
            self.expect("pubrec", id=pid)
            self.send(wire.ack(wire.PUBREL, pid))
            self.expect("pubcomp", id=pid)
        return self

    def ping(self):
        """Returns all packets that the broker had for this client, unacknowledged."""
        self.send(wire.pingreq())
        out = []
        while True:
            p = self.receive()
            if p.type == "pingresp":
                return out
            out.append(p)

    def nothing(self):
        assert self.ping() == []

    def message(self, topic=None, payload=None, answer=True, **fields):
        """The next message, acknowledged to the end."""
        p = self.expect("publish", **fields)
        assert topic is None or p.topic == topic, p
        raw = payload.encode() if isinstance(payload, str) else payload
        assert raw is None or p.payload == raw, p
        if answer and p.qos == 1:
            self.send(wire.ack(wire.PUBACK, p.id))
        if answer and p.qos == 2:
            self.send(wire.ack(wire.PUBREC, p.id))
            self.expect("pubrel", id=p.id, reason=0)
            self.send(wire.ack(wire.PUBCOMP, p.id))
        return p

    def disconnect(self, reason=None, props=None):
        self.send(wire.disconnect(self.v, reason, props))
        self.closed()

    def drop(self):
        """The network fails: no DISCONNECT."""
        self.socket.close()


class Session(Client):
    """A connected client, durable by default, for tests that do each step of an exchange and may lose the connection.
    expect() keeps earlier messages for message(). A lost connection raises Closed or OSError."""

    def __init__(self, port, client_id, clean=False, v=4, **how):
        super().__init__(port, v)
        self.unread = collections.deque()
        self.connect(client_id, clean=clean, **how)

    def send(self, *packets):
        self.socket.sendall(b"".join(packets))
        return self

    def _next(self, kind):
        if kind == "publish" and self.unread:
            return self.unread.popleft()
        while (p := self.receive()).type == "publish" != kind:
            self.unread.append(p)
        return p

    def subscribe(self, topic, qos):
        reasons = super().subscribe(topic, qos)
        assert reasons == [qos], reasons

    def send_publish(self, *arguments, **how):
        """Takes the arguments of wire.publish(), and does not wait."""
        return self.send(wire.publish(self.v, *arguments, **how))

    def ack(self, kind, pid):
        return self.send(wire.ack(kind, pid))

    def disconnect(self):
        """Waits until the broker closes, and ignores the packets before."""
        self.send(wire.disconnect(self.v))
        self.socket.settimeout(5)
        with self.socket, contextlib.suppress(Closed, OSError):
            while True:
                self.receive()


class TransportClient(Client):
    """A client of one listener of transports.gateway_of_each_kind(). Over WebSocket, each send() is one frame. A lost
    connection raises Closed or OSError."""

    opened = []  # close_all() ends them after each test

    def __init__(self, node, kind, v=4, **options):
        """options: see transports.open_stream()."""
        self.stream = transports.open_stream(node, kind, **options)
        super().__init__(None, v, stream=transports.WebSocketBytes(self.stream) if kind in ("ws", "wss") else self.stream)
        self.opened.append(self)

    def send(self, *packets):
        transports.send_all(self.socket, b"".join(packets))
        return self

    def send_encoded(self, data):
        """Sends without a frame of WebSocket."""
        transports.send_all(self.stream, data)

    def _next(self, kind):
        return self.receive()

    def arrived(self):
        """Whether a packet is there now. It is not kept."""
        before = self.socket.gettimeout()
        self.socket.settimeout(0)
        try:
            return bool(self.receive())
        except (BlockingIOError, ssl.SSLWantReadError):
            return False
        finally:
            self.socket.settimeout(before)

    def ended(self):
        """Returns true if the broker closes; earlier data is ignored."""
        try:
            transports.read_all(self.stream)
        except TimeoutError:
            return False
        return True

    close = Client.drop

    @classmethod
    def close_all(cls):
        while cls.opened:
            cls.opened.pop().close()


class Broker:
    def __init__(self, node):
        self.node, self.port = node, node.mqtt_port
        self.clients = []
        self.names = 0

    def open(self, v=5):
        client = Client(self.port, v)
        self.clients.append(client)
        return client

    def connect(self, v=5, client_id=None, **how):
        return self.open(v).connect(self.name() if client_id is None else client_id, **how)

    def name(self):
        """A client id or topic that no other test has."""
        self.names += 1
        return f"n{self.names}"

    def count(self, name):
        return self.node.status()["mqtt"][name]

    def wait(self, condition, what):
        end = time.monotonic() + patience(PATIENCE)
        while not condition():
            assert time.monotonic() < end, f"not within {patience(PATIENCE):.0f} s: {what}"
            time.sleep(0.02)

    def alive(self):
        """Checks that the broker serves clients, and has not been restarted."""
        assert self.node.running()
        self.connect(4).disconnect()

    def end(self):
        for client in self.clients:
            client.socket.close()
        self.clients = []
