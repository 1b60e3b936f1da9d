"""The clients of test_abuse.py again, over TLS, WebSocket and both: limits of MQTT must also hold in the layers below.
Then the attacks that only these layers have."""
import contextlib
import os
import random
import socket
import ssl
import subprocess
import time

import pytest

import abuses
from harness import wire
from harness.client import Broker, Client
from harness.forms import cases
from harness.node import Node, Ports, binary
from harness.transports import BINARY, UPGRADE, WebSocketBytes, frame, upgrade
from harness.waiting import patience, wait_until

MIB = 1024 * 1024
KINDS = {"plain": {}, "tls": {"tls": True}, "ws": {"protocol": "ws"}, "wss": {"protocol": "ws", "tls": True}}
LAYERS = [kind for kind in KINDS if kind != "plain"]
both_layers = pytest.mark.parametrize("broker", cases(LAYERS, short=["wss"]), indirect=True)


class LayerBroker(Broker):
    """Its clients come by one kind of listener."""
    given = 0  # names

    def __init__(self, node, ports, context, kind):
        super().__init__(node)
        self.ports, self.context, self.kind = ports, context, kind

    def open(self, v=5, kind=None):
        kind = kind or self.kind
        client = Client(self.ports[kind], v)
        self.clients.append(client)
        if "tls" in KINDS[kind]:
            client.socket = self.context.wrap_socket(client.socket, server_hostname="127.0.0.1")
        if "protocol" in KINDS[kind]:
            upgrade(client.socket)
            client.socket = WebSocketBytes(client.socket, 1 << 18)
        return client

    @staticmethod
    def try_send(client, data):
        """To a peer that may have closed: TLS has an error of its own for that."""
        with contextlib.suppress(OSError):
            client.send(data)

    def name(self):
        """No other test's, of any of these brokers: they are one process."""
        LayerBroker.given += 1
        return f"{self.kind}{LayerBroker.given}"


@pytest.fixture(scope="module")
def doors(tmp_path_factory):
    program = binary()
    assert program, "posthouse is not built"
    folder, taken = tmp_path_factory.mktemp("layers"), Ports(random.SystemRandom())
    pki, ports = folder / "pki", {kind: taken.take() for kind in KINDS}
    for verb in (["init", str(pki)], ["issue", str(pki), "gw", "--ip", "127.0.0.1"]):
        subprocess.run([str(program), "pki", *verb], check=True, stdout=subprocess.DEVNULL)
    node = Node(program, folder, "layers", {
        "tls": {"ca": pki / "ca.crt", "cert": pki / "gw.crt", "key": pki / "gw.key"},
        "listener": [{"name": kind, "bind": f"127.0.0.1:{ports[kind]}", "allow_anonymous": True, **keys} for kind, keys in KINDS.items()],
        "broker": {**abuses.BROKER, "workers": 2}}).start()
    yield node, ports, ssl.create_default_context(cafile=str(pki / "ca.crt"))
    try:
        node.stop()
    finally:
        node.end()


@pytest.fixture(params=LAYERS)
def broker(request, doors):
    made = LayerBroker(*doors, request.param)
    yield made
    made.end()
    assert made.node.running(), made.node.log()[-3000:]


AGAIN = [abuses.test_ten_thousand_filters_in_one_packet, abuses.test_deep_topic_against_wildcards_at_every_level,
         abuses.test_slashes, abuses.test_slow_readers_lose_qos_0_and_nobody_else_does]
AGAIN_5 = [abuses.test_as_many_filters_as_a_packet_holds, abuses.test_thousands_of_user_properties,
           abuses.test_qos_2_without_pubrel_in_version_5, abuses.test_topic_aliases_of_the_longest_kind,
           abuses.test_half_a_packet_and_silence, abuses.test_slow_writers_of_large_packets_are_bounded,
           abuses.test_one_bad_client_among_good_ones]


@pytest.mark.parametrize("what", AGAIN, ids=lambda f: f.__name__[5:])
@both_layers
def test_again(broker, what):
    what(broker, 5)


@pytest.mark.parametrize("what", AGAIN_5, ids=lambda f: f.__name__[5:])
@both_layers
def test_again_in_version_5(broker, what):
    what(broker)


@pytest.mark.parametrize("v", [4, 5])
def test_one_client_id_comes_by_all_doors_at_once(broker, v):
    """Takeovers race across workers and layers: one of them is left, and its session is whole."""
    name = broker.name()
    how = {"clean": False, "props": {"session_expiry": 60}}
    first = broker.connect(v, name, **how)
    first.subscribe(name, 1)
    storm = [broker.open(v, list(KINDS)[i % 4]) for i in range(80)]
    for c in storm:
        c.send(wire.connect(v, name, **how))
    before = broker.count("connections")
    wait_until(lambda: broker.count("connections") <= before - 80 or broker.count("connections") == 1, 60, "one is left")
    helper = broker.connect(v)
    helper.publish(name, "for the last", 1)
    got = 0
    for c in [first, *storm]:
        c.socket.settimeout(patience(1))
        try:
            while True:
                p = c.receive()
                if p.type == "publish":
                    assert p.payload == b"for the last"
                    got += 1
                    break
        except Exception:  # noqa: BLE001, S110: closed before, or nothing there
            pass
    assert got == 1
    broker.alive()


def test_one_byte_at_a_time_is_read_and_given_up_in_time(broker):
    """A CONNECT that arrives slowly is closed in time, and a slow PUBLISH delays no other client."""
    trickle = [broker.open(5) for _ in range(10)]
    inside = [broker.connect(5) for _ in range(10)]
    said, sent = wire.connect(5, "trickle", keep_alive=60), wire.publish(5, "t", b"x" * 4096)
    s, p = broker.connect(5), broker.connect(5)
    topic = broker.name()
    s.subscribe(topic)
    begun, at = time.monotonic(), 0
    while broker.count("connections") > len(inside) + 2 and time.monotonic() - begun < patience(30):
        for c in trickle:
            if at < len(said) - 1:
                broker.try_send(c, said[at:at + 1])
        for c in inside:
            c.send(sent[at:at + 1])
        p.publish(topic, str(at), 1)
        s.message(topic, str(at))
        at += 1
        time.sleep(0.3)
    assert broker.count("connections") == len(inside) + 2
    assert at * 0.3 > 2, "each had its time"
    for c in inside:
        assert c.send(sent[at:]).ping() == []


@pytest.mark.parametrize("broker", cases(LAYERS, short=["ws"]), indirect=True)
def test_wills_that_wait_are_bounded(broker):
    """Sessions that stay, each with a will of the largest kind that comes in years: memory has an end, and it is counted."""
    before, refused = abuses.rss(broker), broker.count("limit_wills")
    topic = broker.name()
    pairs = [("k" * 1000, "v" * 60_000)] * 14
    will = {"topic": topic, "payload": b"w" * 65535, "props": [("will_delay", 10_000_000), *[("user_property", pair) for pair in pairs]]}
    let_in = 0
    for i in range(400):
        c = broker.open(5)
        c.send(wire.connect(5, f"{topic}-{i}", clean=False, props={"session_expiry": 0xFFFFFFFF}, will=will))
        answer = c.expect("connack")
        let_in += answer.reason == 0
        assert answer.reason in (0, 0x97)
        c.drop()
        if answer.reason:
            break
    assert 100 < let_in < 400 and broker.count("limit_wills") == refused + 1
    assert abuses.rss(broker) - before < 512 * MIB
    for i in range(let_in):  # a client that returns replaces its will
        broker.connect(5, f"{topic}-{i}", clean=True).disconnect()
    broker.connect(5, f"{topic}-x", will=will).disconnect()


@pytest.mark.parametrize("broker", ["ws", "wss"], indirect=True)
def test_frames_of_one_byte(broker):
    """Six bytes of header for each byte of MQTT: it costs the sender more than the broker."""
    c, topic = broker.connect(5), broker.name()
    s = broker.connect(5)
    s.subscribe(topic)
    data = b"".join(wire.publish(5, topic, str(i).encode()) for i in range(500))
    c.socket.of.sendall(b"".join(frame(data[i:i + 1]) for i in range(len(data))))
    for i in range(500):
        s.message(topic, str(i))
    before = abuses.rss(broker)
    for _ in range(20):
        c.socket.of.sendall(frame(b"", BINARY) * 20_000)  # and of none
    c.nothing()
    assert abuses.rss(broker) - before < 16 * MIB


def test_handshakes_that_stop_anywhere(broker):
    """Every prefix of a client's first bytes: closed in time, counted, its memory released."""
    raw = {"tls": b"\x16\x03\x01\x00\xf4\x01\x00\x00\xf0\x03\x03" + os.urandom(32), "ws": UPGRADE, "wss": b"\x16\x03\x01\x00\xf4\x01\x00"}[broker.kind]
    before = abuses.rss(broker)
    left = []
    for cut in range(0, len(raw), max(1, len(raw) // 40)):
        for _ in range(3):
            of = socket.create_connection(("127.0.0.1", broker.ports[broker.kind]), 60)
            of.sendall(raw[:cut])
            left.append(of)
    broker.alive()
    for of in left:
        of.settimeout(patience(60))
        try:
            while of.recv(4096):
                pass
        except ConnectionError:
            pass
        of.close()
    abuses.grown(broker, before, 16 * MIB)
