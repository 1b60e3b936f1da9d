"""One address without credentials cannot lock the others out of a port."""
import contextlib
import socket
import time

from harness import link, lsd
from harness.waiting import check_deadline, wait_until
import pytest

CROWD, OTHER = "127.0.0.2", "127.0.0.3"


def crowd(port, count, first=b""):
    out = []
    for _ in range(count):
        of = socket.create_connection(("127.0.0.1", port), 10, source_address=(CROWD, 0))
        of.sendall(first)
        out.append(of)
    return out


def served(many):
    """How many have got the node's HELLO."""
    out = 0
    for of in many:
        of.setblocking(False)
        with contextlib.suppress(BlockingIOError, ConnectionError):
            out += len(of.recv(1, socket.MSG_PEEK))
    return out


@pytest.mark.parametrize("first", [b"", b"x"], ids=["silent", "garbage"])
def test_many_connects_from_one_address_do_not_delay_a_node(net, first):
    """1,500 connections at once are the sum of 300 per second over some seconds. The node serves 150 per second."""
    far = net.receiver("far")
    net.start()
    many = crowd(far.link_port, 1500, first)
    before = served(many)
    peer = link.Peer.resumed(far.link_port)
    meanwhile = served(many) - before
    assert meanwhile <= (len(many) - before) // 2, f"{before} were served before and {meanwhile} meanwhile"
    peer.close()
    for of in many:
        of.close()
    net.stop()


def test_large_lsd_frames_that_never_come_delay_no_client(net):
    port = net.ports.take()
    far = net.node("far", receiver={"link": None, "lsd": f"127.0.0.1:{port}"}, routes=[{"name": "all", "to": ["files"]}])
    net.start()
    large = lsd.request(lsd.event("large", 1, 1, [b"x" * 15_000_000]))
    silent = crowd(port, 6, large[:9])
    wait_until(lambda: far.status()["receiver"]["lsd_connections"] == 6, 10)
    client = lsd.Client(port)
    began = time.monotonic()
    client.send(large)
    assert client.answer()[0] == lsd.OFFSETS
    check_deadline(began, 10)
    for of in silent:
        of.close()
    net.stop()
