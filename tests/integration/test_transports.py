"""Attacks of a client on the broker over each of the four transports: nothing makes it crash, stall or grow. One node
serves many tests, so remains of one test would show in the next ones."""
import contextlib
import functools
import itertools
import pathlib
import random
import resource
import socket
import ssl
import struct

import pytest
from harness.client import Closed, TransportClient
from harness.forms import cases
from harness.net import Net
from harness.node import resident
from harness.transports import PING, UPGRADE, frame, gateway_of_each_kind, open_stream
from harness.waiting import eventually, wait_until
from harness.wire import PUBACK, PUBCOMP, PUBREC, PUBREL, ack, connect, pingreq, publish, subscribe

MIB = 1024 * 1024
WAIT = 120
CONNECT_SECONDS = 4  # broker.connect_timeout, in the tests that wait for it
INFLIGHT = 32  # broker.inflight_max
SUBSCRIPTIONS = 1000  # broker.subscriptions_max
RECEIVE_MAX, AWAITING_V3 = 100, 10_000  # broker.receive_max; maximum of unreleased messages with version 3: base/limits.h
TRANSPORTS = ["mqtt", "tls", "ws", "wss"]  # names of gateway_of_each_kind
SMALL = 16 * 1024  # buffers of a socket that the client does not read: bytes in the kernel are no backlog
Wire = functools.partial(TransportClient, wait=WAIT)
each_transport = pytest.mark.parametrize("kind", TRANSPORTS)
outer_transports = pytest.mark.parametrize("kind", cases(TRANSPORTS, short=["mqtt", "wss"]))  # no layer, and both
# Other tests open dozens of TLS connections before their first CONNECT, which can take longer than this.
short_connect_timeout = pytest.mark.parametrize("gateway", [CONNECT_SECONDS], indirect=True)


@pytest.fixture(scope="module")
def gateway(request, tmp_path_factory):
    from harness.node import binary
    assert binary(), "posthouse is not built"
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, 4096)), hard))
    net = Net(binary(), tmp_path_factory.mktemp("transports"), random.Random())
    # On a busy machine a flood makes a worker lag. With the default lag_max, it would then refuse the next clients.
    node = gateway_of_each_kind(net, binary(), net.folder, {
        "workers": 2, "subscriptions_max": SUBSCRIPTIONS, "connect_timeout": f"{getattr(request, 'param', WAIT)}s",
        "overload_protection": {"lag_max": "60s"}})
    yield node
    print(node.log(whole=True)[-2500:])
    try:
        node.stop()  # in order, after all of this
    finally:
        net.end()
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture
def node(gateway):
    """Waits until no client is connected, and checks that the node was not restarted."""
    wait_until(lambda: counters(gateway)["connections"] == 0, WAIT)
    yield gateway
    TransportClient.close_all()
    assert gateway.running(), gateway.log()[-3000:]


@pytest.fixture
def others(node):
    """Clients on both workers, over two transports, with a word for: all of them are served now."""
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(contextlib.closing(Wire(node, kind).connect(f"other-{kind}-{i}")))
                 for kind in ("mqtt", "wss") for i in range(6)]  # the kernel shares them out to the workers as it likes
        for i, one in enumerate(wires):
            one.subscribe(f"others/{i}")

        def served():
            for i, one in enumerate(wires):
                one.send(publish(4, f"others/{i}", b"hello"))
            for one in wires:
                assert one.expect("publish").payload.endswith(b"hello")
            return True
        served.count = len(wires)
        assert served()
        yield served


class Peak:
    """Growth of the node's memory between begin and end of a block, at its highest."""

    def __init__(self, node, bound):
        self.node, self.bound = node, bound

    def __enter__(self):
        self.before = resident(self.node)
        pathlib.Path(f"/proc/{self.node.pid}/clear_refs").write_text("5")  # the peak begins anew
        return self

    def __exit__(self, failed, *_):
        if failed:
            return
        lines = pathlib.Path(f"/proc/{self.node.pid}/status").read_text().split("\n")
        peak = next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) * 1024
        assert peak - self.before < self.bound, f"grew by {(peak - self.before) / MIB:.1f} MiB"


def counters(node):
    return node.status()["mqtt"]


def more(node, before, name):
    return counters(node)[name] - before[name]


def publish_all(wire, topic, qos, payloads, at_once=50, meanwhile=lambda sent: None):
    """As a proper client does, so many at a time."""
    for at in range(0, len(payloads), at_once):
        part = payloads[at:at + at_once]
        wire.send(b"".join(publish(4, topic, one, qos, i + 1) for i, one in enumerate(part)))
        for answer in {0: [], 1: ["puback"], 2: ["pubrec", "pubcomp"]}[qos]:
            if answer == "pubcomp":
                wire.send(b"".join(ack(PUBREL, i + 1) for i in range(len(part))))
            for _ in part:
                wire.expect(answer)
        meanwhile(len(part))


class Reader(TransportClient):
    """A subscriber that reads on demand, and acknowledges each message."""

    def __init__(self, node, kind, name, topic, qos, buffers=None, version=4, **keys):
        super().__init__(node, kind, version, buffers=buffers, wait=WAIT)
        self.qos, self.seen = qos, []
        assert self.connect(name, **keys).subscribe(topic, qos) == [qos]

    def next(self, complete=True):
        """Payload of the next message, acknowledged to the end. complete: False: with PUBREC alone, of QoS 2."""
        while (packet := self.receive()).type != "publish":
            assert packet.type == "pubrel", packet
            if complete:
                self.send(ack(PUBCOMP, packet.id))
        assert packet.qos == self.qos
        if self.qos:
            self.send(ack(PUBACK if self.qos == 1 else PUBREC, packet.id))
        return packet.payload


# --- slow readers

def numbered(count, size):
    return [struct.pack(">I", i) + bytes(size - 4) for i in range(count)]


def numbers(payloads):
    return [struct.unpack(">I", one[:4])[0] for one in payloads]


@each_transport
def test_a_slow_reader_at_qos_0_loses_what_is_counted_and_nobody_else_does(node, others, kind):
    slow = [Reader(node, kind, f"slow-{i}", "flood", 0, SMALL) for i in range(3)]
    good = Reader(node, kind, "good", "flood", 0)
    before, sent = counters(node), numbered(3000, 4000)
    with Peak(node, 24 * MIB), contextlib.closing(Wire(node, kind).connect("fast")) as fast:
        publish_all(fast, "flood", 0, sent, 50, lambda n: good.seen.extend(good.next() for _ in range(n)))
        assert others()
    assert numbers(good.seen) == list(range(3000))
    dropped = more(node, before, "dropped_slow_consumer")
    assert dropped > 3 * 500  # the budget is a MiB, the rest lies in the kernel's buffers
    got = 0
    for one in slow:
        last = -1
        for number in numbers(packet.payload for packet in one.ping()):
            assert number > last
            last, got = number, got + 1
        one.close()
    assert got + dropped == 3 * 3000, "each message came, or was counted"
    good.close()


@outer_transports
@pytest.mark.parametrize("qos", [1, 2])
def test_a_slow_reader_at_qos_1_and_2_gets_all_messages_from_the_disk(node, others, kind, qos):
    count = 1300
    slow = [Reader(node, kind, f"slow-{qos}-{clean}", "flood", qos, SMALL, clean=clean) for clean in (True, False)]
    good = Reader(node, kind, "good", "flood", qos)
    before, sent = counters(node), numbered(count, 3000)
    with Peak(node, 24 * MIB), contextlib.closing(Wire(node, kind).connect("fast")) as fast:
        publish_all(fast, "flood", qos, sent, 50, lambda n: good.seen.extend(good.next() for _ in range(n)))
        assert others()
    assert numbers(good.seen) == list(range(count))
    assert more(node, before, "dropped_queue_full") == 0
    for one in slow:
        assert numbers(one.next() for _ in range(count)) == list(range(count))
        one.ping()
        one.close()
    good.close()
    for clean in (True, False):  # nothing is left of the sessions
        Wire(node, kind).connect(f"slow-{qos}-{clean}").close()


@each_transport
@pytest.mark.parametrize("version", [4, 5])
def test_who_never_completes_gets_a_window_full(node, others, kind, version):
    """PUBREC for everything, PUBCOMP for nothing."""
    window = 5 if version == 5 else INFLIGHT
    wire = Reader(node, kind, "never", "flood", 2, version=version, props={"receive_maximum": window})
    before = counters(node)
    with Peak(node, 16 * MIB), contextlib.closing(Wire(node, kind).connect("fast")) as fast:
        publish_all(fast, "flood", 2, numbered(1200, 1000))
        assert others()
    assert numbers(wire.next(complete=False) for _ in range(window)) == list(range(window))
    wire.send(pingreq())
    left = [wire.receive() for _ in range(window + 1)]
    assert sorted(one.type for one in left) == ["pingresp"] + ["pubrel"] * window
    assert more(node, before, "dropped_queue_full") == 0
    wire.close()


# --- slow writers

def byte_by_byte(wire, data):
    """Each in a frame, a record and a segment of its own; False when the broker has ended it."""
    for i in range(len(data)):
        try:
            wire.send(data[i:i + 1])
        except OSError:
            return False
        yield


def test_who_writes_byte_by_byte_is_served(node, others):
    wires = [Wire(node, kind) for kind in TRANSPORTS]
    writers = [byte_by_byte(one, connect(4, f"slow-{i}") + subscribe(4, [f"bytes/{i}"]) + publish(4, f"bytes/{i}", b"x" * 40) + pingreq())
               for i, one in enumerate(wires)]
    for _ in itertools.zip_longest(*writers):
        pass
    for one in wires:
        assert one.receive().type == "connack"
        assert {one.receive().type for _ in range(3)} == {"suback", "publish", "pingresp"}
        one.close()
    assert others()


@short_connect_timeout
def test_who_writes_too_slowly_has_the_time_that_everybody_has(node, others):
    """CONNECT has to come within its time, however many bytes come meanwhile. A later packet that stops halfway ends at
    the keep-alive; test_small_devices.py has one that keeps arriving."""
    before = counters(node)
    late = [Wire(node, kind) for kind in TRANSPORTS]
    silent = [Wire(node, kind, 5).connect(f"silent-{kind}", keep_alive=2) for kind in TRANSPORTS]
    writers = {one: byte_by_byte(one, connect(4, "l" * 1000)) for one in late}
    writers |= {one: byte_by_byte(one, publish(5, "t", bytes(5000))[:20]) for one in silent}

    def all_ended():
        for one in list(writers):
            if next(writers[one], StopIteration) is StopIteration:
                del writers[one]
        assert others()
        return counters(node)["connections"] == others.count
    wait_until(all_ended, 10 * CONNECT_SECONDS, step=0.02)

    @eventually
    def _():
        assert more(node, before, "keep_alive_timeouts") == len(silent)
    for one in silent:
        assert one.expect("disconnect").reason == 0x8D
    for one in late + silent:
        one.close()


# --- handshakes that stop half-way

class HalfTls:
    """A TLS client whose handshake messages the test forwards."""

    def __init__(self, node, kind):
        self.socket = socket.create_connection(("127.0.0.1", node.ports_of[kind]), timeout=WAIT)
        self.input, self.output = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = node.context.wrap_bio(self.input, self.output, server_hostname="127.0.0.1")

    def flight(self):
        """Returns the next bytes that the client sends."""
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                self.tls.do_handshake()
            if out := self.output.read():
                return out
            self.input.write(self.socket.recv(65536))


def halfway(node):
    """Clients that stop, each at another point. Returns the open connections."""
    out = []
    for kind in ("tls", "wss"):
        for flights, share in ((1, 2), (1, 1), (2, 2)):  # half of a ClientHello, a whole one, half of the next flight
            client = HalfTls(node, kind)
            for i in range(flights):
                flight = client.flight()
                client.socket.sendall(flight[:len(flight) // share] if i == flights - 1 else flight)
            out.append(client.socket)
    for kind in ("ws", "wss"):
        of = socket.create_connection(("127.0.0.1", node.ports_of[kind]), timeout=WAIT)
        if kind == "wss":
            of = node.context.wrap_socket(of, server_hostname="127.0.0.1")
        of.sendall(UPGRADE[:-2])
        out.append(of)
    for kind in ("ws", "wss"):
        of = open_stream(node, kind, wait=WAIT)
        of.sendall(frame(connect(4, "half"))[:-1])  # upgraded, and a frame that does not end
        out.append(of)
    return out


@short_connect_timeout
def test_handshakes_that_stop_half_way_end_in_time_and_cost_nobody(node, others):
    before, rounds = counters(node), 15
    with Peak(node, 24 * MIB):
        stopped = [of for _ in range(rounds) for of in halfway(node)]
        assert others()
        wait_until(lambda: others() and counters(node)["connections"] == others.count, 10 * CONNECT_SECONDS)
    for of in stopped:
        with contextlib.suppress(OSError):  # a reset, or a TLS connection that ends without a word
            while of.recv(65536):
                pass
        of.close()
    assert more(node, before, "tls_failures") == 6 * rounds
    assert more(node, before, "websocket_refused") == 2 * rounds


# --- floods

@each_transport
@pytest.mark.parametrize("version", [4, 5])
def test_a_flood_at_qos_2_that_releases_nothing_is_ended(node, others, kind, version):
    allowed, before = AWAITING_V3 if version == 4 else RECEIVE_MAX, counters(node)
    watcher = Wire(node, "mqtt").connect("watcher")
    watcher.subscribe("flood")
    with Peak(node, 16 * MIB):
        wire = Wire(node, kind, version).connect("flood")
        data = b"".join(publish(version, "flood", b"", 2, i + 1) for i in range(2 * allowed))
        with contextlib.suppress(OSError):  # ended before it was through
            wire.send(data)
        assert others()
        answers = []
        with contextlib.suppress(Closed, OSError):
            while True:
                answers.append(wire.receive())
    assert [one.id for one in answers if one.type == "pubrec"] == list(range(1, allowed + 1))
    if version == 5:
        assert (answers[-1].type, answers[-1].reason, answers[-1].props) == ("disconnect", 0x93, None)
    assert more(node, before, "limit_receive_maximum") == 1
    for _ in range(allowed):  # a ping can overtake the messages of another worker
        watcher.message("flood")
    watcher.nothing()
    watcher.close()


@each_transport
def test_a_flood_of_aliases_costs_what_the_aliases_may(node, others, kind):
    topics = [bytes([97 + i % 26]) * 1_900 + str(i).encode() for i in range(32)]
    before = counters(node)
    with Peak(node, 16 * MIB):  # the topics of all aliases together have 64 KiB
        wire = Wire(node, kind, 5).connect("aliases")
        for turn in range(13):
            for alias in range(32):
                wire.send(publish(5, topics[(alias + turn) % 32], b"", props={"topic_alias": alias + 1}))
        wire.subscribe(topics[12].decode())
        wire.send(publish(5, b"", b"by alias", props={"topic_alias": 1}) * 10)
        got = wire.ping()
        assert len(got) == 10 and all((one.topic.encode(), one.payload) == (topics[12], b"by alias") for one in got)
        assert others()
    for alias, version_limit in ((33, 1), (65535, 1), (0, 0)):
        wire.send(publish(5, "x", b"", props={"topic_alias": alias}))
        assert wire.expect("disconnect").reason == 0x94, alias
        assert wire.ended()
        wire = Wire(node, kind, 5).connect("aliases")
    assert more(node, before, "limit_topic_alias") == 2
    wire.close()


@outer_transports
def test_a_flood_that_matches_much_is_no_pause_for_others(node, others, kind):
    """Filters with "+" have at most 16 levels; each topic here follows 1,000 paths through them down to the last level."""
    depth, choices = 16, 10
    for i in range(3):
        filters = ["/".join(["a+"[n >> level & 1] for level in range(choices)] + ["+"] * (depth - choices - i)) for n in range(SUBSCRIPTIONS)]
        assert Wire(node, kind).connect(f"walk-{i}").subscribe(filters) == [0] * SUBSCRIPTIONS
    wire = Wire(node, kind).connect("flood")
    wire.send(b"".join(publish(4, "/".join("a" * depth) + f"/{n}", b"x") for n in range(2000)) + pingreq())
    assert others()
    assert not wire.arrived(), "they waited for all of it"
    assert wire.receive().type == "pingresp"


def test_one_filter_a_hundred_thousand_times_is_one(node, others):
    asked = subscribe(4, ["z"] * 200_000)
    wires = [Wire(node, "mqtt").connect(f"again-{i}", clean=False) for i in range(8)]
    with Peak(node, 128 * MIB):  # the decoded parts of one on each worker, and eight packets; kept were 32 MiB of each
        for one in wires:
            one.send(asked)
        assert others()
        for one in wires:
            assert one.expect("suback").reasons == [0] * 200_000
    assert counters(node)["subscriptions"] == others.count + len(wires)
    for i, one in enumerate(wires):
        one.close()
        Wire(node, "mqtt").connect(f"again-{i}").close()  # nothing is left of the session


# --- storms

@outer_transports
def test_a_storm_of_a_thousand_clients(node, others, kind):
    with Peak(node, 110 * MIB if kind in ("tls", "wss") else 32 * MIB):  # two records of 16 KiB are of each TLS client
        clients = []
        for i in range(1000):  # of those that come back, most have a ticket
            known = clients[i - i % 10].socket.session if i % 10 and kind in ("tls", "wss") else None
            clients.append(Wire(node, kind, 4 + i % 2, session=known))
            clients[i].send(connect(4 + i % 2, f"storm-{i}", keep_alive=600) + subscribe(4 + i % 2, ["storm"]))
        assert others()
        for one in clients:
            assert one.expect("connack").reason == 0
            one.expect("suback")
        assert counters(node)["connections"] == 1000 + others.count
        clients[0].send(publish(4, "storm", b"all"))
        for one in clients:
            assert one.expect("publish").payload.endswith(b"all")
    for one in clients:
        one.close()
    assert others()
    wait_until(lambda: counters(node)["connections"] == others.count, WAIT)


@outer_transports
def test_a_storm_of_reconnects_with_one_client_id(node, others, kind):
    """All at once, each with a will: one is left, with the session, and each of the others got a reason code."""
    first = Wire(node, kind).connect("twin", clean=False)
    first.subscribe("twins", 1)
    before = counters(node)
    with Peak(node, 64 * MIB if kind in ("tls", "wss") else 32 * MIB):
        twins = []
        for burst in range(6):
            fresh = [Wire(node, kind, 4 + i % 2, session=getattr(first.socket, "session", None)) for i in range(50)]
            for i, one in enumerate(fresh):
                version = 4 + i % 2
                one.send(connect(version, "twin", clean=False, will={"topic": "wills", "payload": bytes(20_000)},
                                 props={"session_expiry": 600}))
            twins += fresh
        assert others()
        wait_until(lambda: counters(node)["connections"] == 1 + others.count, WAIT)
    assert more(node, before, "takeovers") <= 300
    assert first.ended()
    left, told = [], 0
    for i, one in enumerate(twins):
        try:
            one.expect("connack", present=True, reason=0)
            one.send(pingreq())
            answer = one.receive()
            if answer.type == "pingresp":
                left.append(one)
            else:
                assert i % 2 == 1 and (answer.type, answer.reason, answer.props) == ("disconnect", 0x8E, None)
                told += 1
        except (Closed, OSError):
            assert i % 2 == 0, "version 5 is told why"
    assert len(left) == 1 and told in (149, 150)
    with contextlib.closing(Wire(node, "mqtt").connect("after")) as sender:
        publish_all(sender, "twins", 1, [b"to the one"])
    assert b"to the one" in left[0].expect("publish").payload
    for one in [first, *twins]:
        one.close()
    wait_until(lambda: counters(node)["connections"] == others.count, WAIT)
    Wire(node, kind).connect("twin").close()


# --- ten thousand subscriptions in one packet

def in_fragments(data, size, ping_each):
    """One message in fragments of `size`, with pings in between."""
    out = []
    for i in range(0, len(data), size):
        if ping_each and i // size % ping_each == ping_each - 1:
            out.append(frame(b"ping %d" % i, PING))
        out.append(frame(data[i:i + size], 0 if i else 2, i + size >= len(data)))
    return b"".join(out)


MANY = [f"many/{i}/+/#" for i in range(10_000)]


@each_transport
def test_ten_thousand_filters_in_one_packet(node, others, kind):
    before = counters(node)
    with Peak(node, 16 * MIB):
        wire = Wire(node, kind).connect("many")
        reasons = wire.subscribe(MANY)
        assert others()
    assert reasons == [0] * SUBSCRIPTIONS + [0x80] * (10_000 - SUBSCRIPTIONS)
    assert more(node, before, "limit_subscriptions") == 10_000 - SUBSCRIPTIONS
    wire.close()
    wait_until(lambda: counters(node)["subscriptions"] == others.count, WAIT)


@pytest.mark.parametrize("kind", ["ws", "wss"])
@pytest.mark.parametrize("size, ping_each", [(1, 0), (1, 3), (7, 1), (65_536, 1), (1 << 20, 0)])
def test_ten_thousand_filters_in_odd_frames(node, others, kind, size, ping_each):
    with Peak(node, 16 * MIB):
        wire = Wire(node, kind).connect("odd")
        wire.send_encoded(in_fragments(subscribe(4, MANY), size, ping_each))
        assert wire.expect("suback").reasons == [0] * SUBSCRIPTIONS + [0x80] * (10_000 - SUBSCRIPTIONS)
        wire.send(publish(4, "many/999/x/y", b"there") + publish(4, "many/1000/x/y", b"not") + pingreq())
        assert wire.expect("publish").payload.endswith(b"there")
        assert wire.receive().type == "pingresp"
        assert others()
    assert bool(wire.socket.pongs) == bool(ping_each) and all(one.startswith(b"ping ") for one in wire.socket.pongs)
    wire.close()


@pytest.mark.parametrize("kind", ["ws", "wss"])
def test_a_frame_that_announces_more_than_there_is_memory(node, others, kind):
    """Its payload is a stream of packets: each is served when it is there, the frame never ends."""
    with Peak(node, 16 * MIB):
        wire = Wire(node, kind)
        wire.send_encoded(b"\x82\xff" + struct.pack(">Q", 1 << 62) + b"\0\0\0\0")  # with a mask that changes nothing
        wire.send_encoded(connect(4, "huge") + subscribe(4, MANY))
        wire.expect("connack")
        wire.expect("suback")
        for _ in range(20):
            wire.send_encoded(pingreq() * 10_000)
            for _ in range(10_000):
                assert wire.receive().type == "pingresp"
        assert others()
    wire.close()


@each_transport
@pytest.mark.parametrize("clean", [True, False])
def test_a_client_that_says_all_at_once_and_goes_is_heard(node, kind, clean):
    """It may send on without waiting for its CONNACK, which takes a while: the session is another worker's, or is read."""
    hearing = Wire(node, "mqtt").connect("hearing")
    hearing.subscribe("said/#")
    said = {b"%d of client %d" % (n, i) for i in range(20) for n in range(50)}
    for i in range(20):
        wire = Wire(node, kind)
        wire.send(connect(4, f"says-{clean}-{i}", clean=clean) + b"".join(publish(4, f"said/{i}", b"%d of client %d" % (n, i)) for n in range(50))
                  + b"\xe0\0")
        wire.close()
    for _ in range(len(said)):
        said.remove(hearing.expect("publish").payload)
    assert not said
    hearing.close()
