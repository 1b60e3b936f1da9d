"""A peer that sends requests and reads no answer: the node stops reading from it, with every protocol. Nothing is lost
when the peer reads after all."""
import socket
import struct
import time

from harness import link, lsd, transports, wire
from harness.interest import far_node
from harness.transports import open_tcp
from harness.waiting import patience, wait_until
import pytest

MIB = 1024 * 1024
SENT_MAX = 96 * MIB  # maximum of the kernel buffers of both sides and one read buffer
MEMORY_MAX = 64 * MIB   # growth of the node
INTEREST_ASK, INTEREST = 20, 21
FILTERS = 1000


def pauses(node):
    status = node.status()
    return sum(status.get(part, {}).get("answer_pauses", 0) for part in ("receiver", "mqtt"))


def flood(node, of, request, bytes_max=SENT_MAX):
    """Sends copies of `request` until the node has stopped reading; returns their number. The last may be sent in part. That
    nothing can be sent for a moment is not enough: a busy machine does not let the node run."""
    data = request * (65536 // len(request) + 1)
    of.settimeout(1)
    sent = 0
    began = time.monotonic()
    while sent < bytes_max:
        try:
            sent += of.send(data[sent % len(request):])
        except TimeoutError:
            if pauses(node) > 0:
                break
            assert time.monotonic() - began < patience(60), f"{sent} bytes were sent, and the node has not stopped reading"
    return sent // len(request)


def connect_with_small_buffers(port):
    """For answers of two bytes, of which the kernels' usual buffers hold millions: those follow the segment size."""
    of = socket.socket()
    of.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    of.settimeout(30)
    of.connect(("127.0.0.1", port))
    return of


def bounded(node, of, request, **more):
    """The node reads no more, and its memory is bounded."""
    node.note_rss()
    before = node.peak_rss
    count = flood(node, of, request, **more)
    node.note_rss()
    assert node.peak_rss - before < MEMORY_MAX, f"{(node.peak_rss - before) // MIB} MiB"
    wait_until(lambda: pauses(node) > 0, 10, "the node stops reading")
    return count


@pytest.mark.parametrize("request_bytes, answer", [
    (link.frame(link.PING, struct.pack("<Q", 7)), link.PONG),
    (link.frame(link.RESUME, link.varint(1000) + b"".join(struct.pack("<Q", s) + b"\0\0" for s in range(1000))), link.RESUMED),
], ids=["ping", "resume"])
def test_of_a_link(net, request_bytes, answer):
    far = net.receiver("far")
    net.start()
    peer = link.Peer.resumed(far.link_port)
    count = bounded(far, peer.socket, request_bytes)
    peer.socket.settimeout(30)
    for _ in range(min(count, 20_000)):
        assert peer.wait_for(answer)
    peer.close()
    net.stop()


def test_of_interest(net):
    """The largest answer for the smallest request: all filters of the node's clients."""
    far = far_node(net)
    net.start()
    clients = []
    for c in range(4):  # a session's filters have a limit in bytes
        clients.append(open_tcp(far.mqtt_port))
        clients[c].sendall(wire.connect(4, f"subscriber-{c}"))
        assert transports.read(clients[c], 4) == wire.connack()
        for n in range(FILTERS // 4):
            clients[c].sendall(wire.subscribe(4, f"{c}/{n}/" + "x" * 2000, n + 1))
        transports.read(clients[c], 5 * (FILTERS // 4))
    peer = link.Peer.resumed(far.link_port, seconds=60)
    ask = link.frame(INTEREST_ASK, link.varint(1) + link.sized("news"))
    peer.send(ask)
    told = 0
    while told < FILTERS * 2000:  # the node collects them after a moment
        told += len(peer.wait_for(INTEREST)[1])
    count = bounded(far, peer.socket, ask, bytes_max=400 * len(ask))
    assert count >= 400
    peer.socket.settimeout(30)
    for _ in range(3):
        peer.wait_for(INTEREST)
    peer.close()
    for client in clients:
        client.close()
    net.stop()


def test_of_lsd(net):
    port = net.ports.take()
    far = net.node("far", receiver={"link": None, "lsd": f"127.0.0.1:{port}"}, routes=[{"name": "all", "to": ["files"]}])
    net.start()
    of = socket.create_connection(("127.0.0.1", port))
    count = bounded(far, of, lsd.frame(99, b""))
    of.settimeout(30)
    size = 4 + struct.unpack(">I", lsd.read_exactly(of, 4))[0]
    left = size * min(count, 20_000) - 4
    while left > 0:
        got = of.recv(min(left, 65536))
        assert got
        left -= len(got)
    of.close()
    net.stop()


def test_of_mqtt(net):
    gateway = net.node("gateway", listener=True)
    net.start()
    of = connect_with_small_buffers(gateway.mqtt_port)
    of.sendall(wire.connect(4, "deaf"))
    assert transports.read(of, 4) == wire.connack()
    count = min(bounded(gateway, of, wire.pingreq()), 1_000_000)
    of.settimeout(30)
    assert transports.read(of, 2 * count) == wire.pingresp() * count
    of.close()
    net.stop()
