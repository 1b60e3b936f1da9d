"""The clients of storm.py: full TLS handshakes with a client certificate, all at once, in a process of the lowest priority."""
import contextlib
import os
import selectors
import socket
import ssl
import time

from harness import link, wire

ATTEMPTS = 10
RETRY_SECONDS = 1


class Client:
    """Has its ClientHello ready before it connects. It is done when the node has accepted its CONNECT or HELLO."""

    def __init__(self, context, listener, number, attempt=1):
        self.listener, self.number, self.attempt = listener, number, attempt
        self.input, self.output = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.input, self.output)
        self.greeting = wire.connect(4, f"storm{number}") if listener == "mqtt" else link.hello(name="crowd")
        self.response, self.socket = b"", None
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.do_handshake()

    def connect(self, port, addresses):
        self.socket = socket.socket()
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.bind((f"127.1.0.{self.number % addresses + 1}", 0))
        self.socket.connect_ex(("127.0.0.1", port))

    def flush(self):
        if self.output.pending:
            self.socket.sendall(self.output.read())  # a flight is smaller than the socket's buffer

    def receive(self):
        """Returns true if the client is accepted. Raises OSError if it is refused."""
        if not (data := self.socket.recv(65536)):
            raise ConnectionError("closed by the node")
        self.input.write(data)
        with contextlib.suppress(ssl.SSLWantReadError):
            if self.greeting:
                self.tls.do_handshake()
                self.tls.write(self.greeting)
                self.greeting = None
            self.response += self.tls.read()
        self.flush()
        offset, expected = (0, wire.connack()) if self.listener == "mqtt" else (5, bytes([link.HELLO]))
        if len(self.response) < offset + len(expected):
            return False
        if not self.response.startswith(expected, offset):
            raise ConnectionError(f"refused with {self.response[:120]}")
        return True


def storm(asked, context, clients, port):
    """Returns the number of accepted clients and the causes of failed attempts. Accepted clients stay connected."""
    accepted, failures, retries = 0, [], []
    selector = selectors.DefaultSelector()
    deadline = time.monotonic() + asked.timeout

    def connect(client):
        clients[client.number] = client
        client.connect(port, asked.addresses)
        selector.register(client.socket, selectors.EVENT_WRITE, client)

    for client in clients:
        connect(client)
    while (selector.get_map() or retries) and time.monotonic() < deadline:
        while retries and retries[0][0] <= time.monotonic():
            connect(retries.pop(0)[1])
        for key, events in selector.select(0.1):
            client = key.data
            try:
                if events & selectors.EVENT_WRITE:
                    client.flush()
                    selector.modify(client.socket, selectors.EVENT_READ, client)
                elif client.receive():
                    accepted += 1
                    selector.unregister(client.socket)
            except OSError as error:
                failures.append(str(error))
                selector.unregister(client.socket)
                client.socket.close()
                if client.attempt < ATTEMPTS:
                    again = Client(context, client.listener, client.number, client.attempt + 1)
                    retries.append((time.monotonic() + RETRY_SECONDS, again))
    return accepted, failures


def run(asked, listener, port, files, pipe):
    """Prepares the clients, waits for the start on `pipe`, and sends the result there."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # saves the clients' CPU; the node's work is the same
    context.maximum_version = ssl.TLSVersion.TLSv1_3 if asked.tls13 else ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(files["cert"], files["key"])
    clients = [Client(context, listener, number) for number in range(asked.handshakes)]
    os.nice(asked.nice)
    pipe.send("ready")
    if pipe.poll(60):
        pipe.recv()
        pipe.send(storm(asked, context, clients, port))
        pipe.poll(60)  # the connections close after the measurement
