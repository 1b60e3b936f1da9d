"""The transports of MQTT: TCP, TLS, and WebSocket byte by byte, to send data that no correct client sends."""
import _ssl
import ctypes
import os
import socket
import ssl
import struct
import subprocess

from harness import wire
from harness.waiting import patience

UPGRADE = (b"GET /mqtt HTTP/1.1\r\nHost: gw\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
           b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"
           b"Sec-WebSocket-Protocol: mqtt\r\n\r\n")
BINARY, TEXT, CLOSE, PING, PONG = 2, 1, 8, 9, 10
WAIT = 30


def open_tcp(port, source=""):
    """`source`: the client's own address; any of 127.0.0.0/8."""
    return socket.create_connection(("127.0.0.1", port), timeout=patience(WAIT), source_address=(source, 0) if source else None)


def client_context(ca, cert=None, key=None):
    made = ssl.create_default_context(cafile=str(ca))
    if cert:
        made.load_cert_chain(str(cert), str(key))
    return made


def open_tls(port, context):
    return context.wrap_socket(open_tcp(port), server_hostname="127.0.0.1")


def send_all(of, data):
    try:
        of.sendall(data)
    except OSError:
        # Python 3.13 leaves the error in OpenSSL's queue, and would raise it again for another connection.
        ctypes.CDLL(getattr(_ssl, "__file__", None)).ERR_clear_error()
        raise


def read(of, size):
    """Exactly so many bytes; fewer when the peer closed before."""
    out = b""
    while len(out) < size:
        more = of.recv(size - len(out))
        if not more:
            break
        out += more
    return out


def read_all(of):
    """Until the peer closes, also by a reset."""
    out = b""
    try:
        while more := of.recv(65536):
            out += more
    except ConnectionError:
        pass
    return out


def gateway_of_each_kind(net, program, folder, broker, **keys):
    """A node with a listener of each kind, with `keys` in common. Its `ports_of` are by kind, its `context` is for TLS."""
    pki = folder / "pki"
    for verb in (["init", str(pki)], ["issue", str(pki), "gw", "--ip", "127.0.0.1"]):
        subprocess.run([str(program), "pki", *verb], check=True, stdout=subprocess.DEVNULL)
    kinds = {"mqtt": {}, "tls": {"tls": True}, "ws": {"protocol": "ws"}, "wss": {"protocol": "ws", "tls": True},
             "proxy": {"proxy_protocol": True, "allow_anonymous": True}}
    ports = {kind: net.ports.take() for kind in kinds}
    node = net.node("gw", tls={"ca": pki / "ca.crt", "cert": pki / "gw.crt", "key": pki / "gw.key"}, broker=broker,
                    listener=[{"bind": f"127.0.0.1:{ports[kind]}", **keys, **own} for kind, own in kinds.items()]).start()
    node.ports_of, node.context = ports, client_context(pki / "ca.crt")
    return node


def alive(of):
    """The broker answers on this connection."""
    of.sendall(wire.pingreq())
    return read(of, 2) == wire.pingresp()


def masked(payload, mask):
    """As RFC 6455 5.3, in one operation of big numbers: floods are made of this."""
    size = len(payload)
    key = (mask * (size // 4 + 1))[:size]
    return (int.from_bytes(payload, "big") ^ int.from_bytes(key, "big")).to_bytes(size, "big")


def frame(payload, opcode=BINARY, fin=True):
    mask = os.urandom(4)
    size = len(payload)
    length = bytes([0x80 | size]) if size < 126 else b"\xfe" + struct.pack(">H", size) if size < 65536 else (
        b"\xff" + struct.pack(">Q", size))
    return bytes([(0x80 if fin else 0) | opcode]) + length + mask + masked(payload, mask)


def read_frame(of):
    """(opcode, payload) of a frame of the server; None at the end."""
    head = read(of, 2)
    if len(head) < 2:
        return None
    size = head[1]
    if size == 126:
        size = struct.unpack(">H", read(of, 2))[0]
    assert size < 65536 and not head[1] & 0x80
    return head[0] & 0x0F, read(of, size)


def open_websocket(port, context=None):
    of = open_tls(port, context) if context else open_tcp(port)
    upgrade(of)
    return of


def upgrade(of):
    of.sendall(UPGRADE)
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        more = of.recv(1)
        assert more, head
        head += more
    assert head.startswith(b"HTTP/1.1 101 "), head


def open_stream(node, kind, buffers=None, wait=WAIT, session=None):
    """Opens the transport of MQTT or of its frames: TCP, or TLS in it, after the upgrade if there is one. session: of
    TLS, to resume."""
    of = socket.socket()
    of.settimeout(wait)
    if buffers:  # before connecting: the window is agreed on there
        of.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffers)
        of.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, buffers)
    of.connect(("127.0.0.1", node.ports_of[kind]))
    of.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if kind in ("tls", "wss"):
        of = node.context.wrap_socket(of, server_hostname="127.0.0.1", session=session)
    if kind in ("ws", "wss"):
        upgrade(of)
    return of


class WebSocketBytes:
    """An upgraded connection as a stream of bytes, like MQTT uses it."""

    def __init__(self, of, frame_max=1 << 30):
        self.of, self.frame_max = of, frame_max
        self.raw, self.pongs, self.ended = bytearray(), [], False

    def __getattr__(self, name):
        return getattr(self.of, name)

    def sendall(self, data):
        for at in range(0, len(data), self.frame_max):
            self.of.sendall(frame(data[at:at + self.frame_max]))

    def need(self, size):
        while len(self.raw) < size:
            more = self.of.recv(262144)
            if not more:
                return False
            self.raw += more
        return True

    def recv(self, _):
        while not self.ended and self.need(2):
            used = {126: 4, 127: 10}.get(self.raw[1], 2)
            assert self.need(used)
            size = int.from_bytes(self.raw[2:used], "big") if used > 2 else self.raw[1]
            if not self.need(used + size):
                break
            opcode, payload = self.raw[0] & 15, bytes(self.raw[used:used + size])
            del self.raw[:used + size]
            assert opcode in (0, BINARY, CLOSE, PONG), opcode
            if opcode == CLOSE:
                self.ended = True
            elif opcode == PONG:
                self.pongs.append(payload)
            elif payload:
                return payload
        return b""
