"""A client with few rights against the sessions of others and against the room for them, on a real node."""
import socket

import pytest

from harness import wire
from harness.node import Node
from harness.waiting import wait_until

NOT_AUTHORIZED = 5  # CONNACK of version 3


@pytest.fixture
def gateway(net, program, tmp_path):
    def make(**broker):
        port = net.ports.take()
        node = Node(program, tmp_path, "gw", {"listener": [{"bind": f"127.0.0.1:{port}", "allow_anonymous": True}],
                                             "broker": {"workers": 2, **broker}})
        net.nodes.append(node)
        node.start()
        for name in ("eva", "tom"):
            assert node.command("users", "add", name, "-p", name, "--socket", str(node.folder / "api.sock")).returncode == 0
        return node
    return make


def connect(node, client_id, user=None, clean=False, source="127.0.0.1"):
    """The socket, and the two bytes of CONNACK: session present, return code."""
    link = socket.create_connection(("127.0.0.1", node.mqtt_port), 20, (source, 0))
    link.sendall(wire.connect(4, client_id, clean, user=user, password=user))
    answer = link.recv(4, socket.MSG_WAITALL)
    return link, tuple(answer[2:])


def leave(node, *arguments, **more):
    link, answer = connect(node, *arguments, **more)
    link.sendall(b"\xe0\0")
    link.close()
    return answer


def test_no_other_client_can_end_or_resume_a_session(gateway):
    node = gateway()
    link, _ = connect(node, "device", "eva")
    link.sendall(wire.subscribe(4, [("t", 1)]))
    assert link.recv(5, socket.MSG_WAITALL) == b"\x90\3\0\1\1"
    link.close()
    publisher, _ = connect(node, "p", "eva", clean=True)
    publisher.sendall(wire.publish(4, "t", "kept", 1))
    assert publisher.recv(4, socket.MSG_WAITALL) == b"\x40\2\0\1"
    for user in ("tom", None):
        for clean in (True, False):
            assert leave(node, "device", user, clean) == (0, NOT_AUTHORIZED)
    link, answer = connect(node, "device", "eva")
    assert answer == (1, 0)
    assert link.recv(11, socket.MSG_WAITALL)[-4:] == b"kept"


def test_one_client_cannot_use_up_the_sessions(gateway):
    node = gateway(sessions_max=1300)
    for n in range(1400):
        leave(node, f"flood-{n}")
    for _ in range(2):
        wait_until(lambda: node.status()["mqtt"]["connections"] == 0, 20)
        assert node.status()["mqtt"]["sessions"] <= 1001  # once
        assert leave(node, "device", "eva", source="127.0.0.2")[1] == 0
        node.kill(mid_flight=True)
        node.start()
