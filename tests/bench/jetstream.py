"""The load of durable_load.cc in the protocol of NATS: one stream, and a durable push consumer for each subscriber."""
import contextlib
import json
import select
import socket
import time

from harness.transports import open_tcp
from harness.waiting import wait_until

DIGITS = 20  # of the number at the start of a payload


class Connection:
    def __init__(self, port, subject):
        self.socket, self.input = open_tcp(port), b""
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.fileno, self.close, self.send = self.socket.fileno, self.socket.close, self.socket.sendall
        self.send(b'CONNECT {"verbose":false}\r\nSUB %s 1\r\n' % subject)

    def receive(self):
        """Reads once, and returns (reply subject, payload) of each complete message. No payload here contains CR LF."""
        data = self.socket.recv(1 << 16)
        assert data, "NATS closed a connection"
        *lines, self.input = (self.input + data).split(b"\r\n")
        messages, lines = [], iter(lines)
        for line in lines:
            assert not line.startswith(b"-ERR"), line
            if line == b"PING":
                self.send(b"PONG\r\n")
            elif line.startswith(b"MSG "):
                if (payload := next(lines, None)) is None:
                    self.input = line + b"\r\n" + self.input
                else:
                    messages.append((line.split()[-2], payload))
        return messages


def request(port, subject, body=None):
    """Returns the response of JetStream's API. Repeats the request while the cluster has no leader."""
    text, responses = json.dumps(body) if body else "", []
    inbox = f"response.{time.monotonic_ns()}"
    with contextlib.closing(Connection(port, inbox.encode())) as api:
        def attempt():
            api.send(f"PUB $JS.API.{subject} {inbox} {len(text)}\r\n{text}\r\n".encode())
            count, deadline = len(responses), time.monotonic() + 1
            while len(responses) == count and time.monotonic() < deadline:
                if select.select([api], [], [], 0.1)[0]:
                    responses.extend(json.loads(payload) for _, payload in api.receive())
            return responses and "error" not in responses[-1] and responses[-1]
        return wait_until(attempt, 40, lambda: f"{subject}: {responses[-1:]}", step=0.2)


def replicated(port, subject, body=None):
    """Checks that the stream or consumer of the response is on three nodes, and returns the name of its leader."""
    cluster = request(port, subject, body)["cluster"]
    assert len(cluster.get("replicas", [])) == 2, f"{subject}: {cluster}"
    return cluster["leader"]


def create_stream(port):
    """Like the queue of a session, the stream deletes a message that its consumer has acknowledged."""
    return replicated(port, "STREAM.CREATE.load",
                      {"name": "load", "subjects": ["pair.*"], "storage": "file", "retention": "interest", "num_replicas": 3})


def create_consumers(port, pairs, inflight):
    for n in range(pairs):
        config = {"durable_name": f"sub{n}", "filter_subject": f"pair.{n}", "deliver_subject": f"to.{n}",
                  "ack_policy": "explicit", "max_ack_pending": inflight}
        replicated(port, f"CONSUMER.DURABLE.CREATE.load.sub{n}", {"stream_name": "load", "config": config})


class Publisher(Connection):
    def __init__(self, asked, port, pair):
        super().__init__(port, b"stored.%d" % pair)
        size = max(asked.payload, DIGITS)
        self.form = f"PUB pair.{pair} stored.{pair} {size}\r\n%0{DIGITS}d{'x' * (size - DIGITS)}\r\n".encode()
        self.window, self.unsent, self.missing = asked.window, range(0), 0

    def begin(self, numbers):
        self.unsent, self.missing = numbers, len(numbers)
        self.publish(self.window)

    def publish(self, count):
        self.send(b"".join(self.form % number for number in self.unsent[:count]))
        self.unsent = self.unsent[count:]

    def step(self):
        responses = self.receive()
        assert not any(b'"error"' in payload for _, payload in responses), responses
        self.missing -= len(responses)
        self.publish(len(responses))


class Subscriber(Connection):
    def __init__(self, port, pair):
        super().__init__(port, b"to.%d" % pair)
        self.missing, self.received = set(), 0

    def begin(self, numbers):
        self.missing, self.received = set(numbers), 0

    def step(self):
        messages = self.receive()
        self.received += len(messages)
        self.missing.difference_update(int(payload[:DIGITS]) for _, payload in messages)
        self.send(b"".join(b"PUB %s 0\r\n\r\n" % reply for reply, _ in messages))


def exchange(clients, numbers):
    for client in clients:
        client.begin(numbers)
    deadline = time.monotonic() + 90
    while any(client.missing for client in clients):
        assert time.monotonic() < deadline, "messages or acknowledgements are missing"
        for client in select.select(clients, [], [], 0.1)[0]:
            client.step()


def load(asked, port, messages, seconds, offline):
    def connect(stack, kind, *arguments):
        return [stack.enter_context(contextlib.closing(kind(*arguments, port, n))) for n in range(asked.pairs)]

    delivered = received = 0
    with contextlib.ExitStack() as whole_run:
        publishers = connect(whole_run, Publisher, asked)
        subscribers = [] if offline else connect(whole_run, Subscriber)
        begun = time.monotonic()
        while not delivered or time.monotonic() - begun < seconds:
            numbers = range(first := time.monotonic_ns(), first + messages)
            if offline:
                exchange(publishers, numbers)
                with contextlib.ExitStack() as drain:
                    exchange(subscribers := connect(drain, Subscriber), numbers)
                time.sleep(0.05)  # until each node has seen that the subscribers are away
            else:
                exchange(subscribers + publishers, numbers)
            delivered += asked.pairs * messages
            received += sum(subscriber.received for subscriber in subscribers)
        took = time.monotonic() - begun
    # The deletion of the acknowledged messages is part of their cost.
    wait_until(lambda: not request(port, "STREAM.INFO.load")["state"]["messages"], 60, "an empty stream", step=0.2)
    return {"delivered": delivered, "duplicates": received - delivered, "delivered_per_s": delivered / took}
