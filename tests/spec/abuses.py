"""The tests that test_abuse.py runs over TCP, and test_abuse_layers.py over the other transports."""
import random
import socket

from harness import wire
from harness.client import Closed, short_time
from statement import both, v5

BROKER = {"workers": 1, "connect_timeout": f"{5 * short_time()}s", "retained_max": 200, "subscriptions_max": 1000}
MIB = 1024 * 1024


def rss(broker):
    for line in open(f"/proc/{broker.node.pid}/status"):
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    raise AssertionError("no VmRSS")


def grown(broker, before, most):
    """Memory may decrease late, but it must decrease."""
    broker.wait(lambda: rss(broker) - before < most, f"less than {most // MIB} MiB more than before")


@both
def test_ten_thousand_filters_in_one_packet(broker, v):
    c, topic = broker.connect(v), broker.name()
    reasons = c.subscribe([f"{topic}/{i}" for i in range(10_000)], 1)
    assert reasons == [1] * 1000 + [0x97 if v == 5 else 0x80] * 9000
    p = broker.connect(v)
    for i in (0, 999, 1000, 9999):
        p.publish(f"{topic}/{i}", str(i), 1)
    c.message(topic + "/0")
    c.message(topic + "/999")
    c.nothing()
    assert len(c.unsubscribe([f"{topic}/{i}" for i in range(10_000)])) == (10_000 if v == 5 else 0)
    p.publish(f"{topic}/0", "x", 1)
    c.nothing()


def test_as_many_filters_as_a_packet_holds(broker):
    before, c = rss(broker), broker.connect(5)
    rows = [(f"{i:x}", 0) for i in range(130_000)]
    c.send(wire.subscribe(5, rows)).expect("suback")
    c.send(wire.unsubscribe(5, [name for name, _ in rows])).expect("unsuback")
    c.disconnect()
    grown(broker, before, 64 * MIB)


@both
def test_deep_topic_against_wildcards_at_every_level(broker, v):
    """128 levels of `a`, and filters in which any level may be `+`: the walk must not double at each."""
    dice, s, p = random.Random(7), broker.connect(v), broker.connect(v)
    filters = {"/".join(dice.choice("a+") for _ in range(128)) for _ in range(600)}
    filters |= {"/".join(["+"] * i + ["a"] * (128 - i)) for i in range(128)} | {"+/" * 100 + "#", "#"}
    s.subscribe(sorted(filters), 1)
    for i in range(20):
        p.publish("/".join("a" * 128), str(i), 1)
        s.message(payload=str(i))
    p.publish("/".join("a" * 127 + "b"), "miss", 1)
    s.message(payload="miss")
    s.nothing()


@both
def test_slashes(broker, v):
    s, p = broker.connect(v), broker.connect(v)
    s.subscribe(["/" * 127, "+/" * 127 + "+", "/#"], 1)
    p.publish("/" * 127, "x", 1)
    s.message("/" * 127)
    s.nothing()
    broker.connect(v).send(wire.publish(v, "/" * 65535)).closed(0x90)


@v5("MQTT-3.3.2-18")
def test_thousands_of_user_properties(broker):
    topic, s, p = broker.name(), broker.connect(5), broker.connect(5)
    s.subscribe(topic, 1)
    pairs = [(str(i % 7), "v" * (i % 30)) for i in range(15_000)]
    p.publish(topic, "x", 1, props=[("user_property", pair) for pair in pairs])
    assert s.message(topic).props.user == pairs
    will = {"topic": topic, "payload": "w", "props": [("user_property", pair) for pair in pairs]}
    broker.connect(5, will=will).drop()
    assert s.message(topic, "w").props.user == pairs


@v5("MQTT-3.3.4-7")
def test_qos_2_without_pubrel_in_version_5(broker):
    topic, c = broker.name(), broker.connect(5)
    c.send(*[wire.publish(5, topic, "", 2, i + 1) for i in range(10_000)])
    for i in range(100):
        c.expect("pubrec", id=i + 1)
    c.closed(0x93)


def test_topic_aliases_of_the_longest_kind(broker):
    """The topics of a connection's aliases have 64 KiB: one of the longest topics fits, two do not."""
    before, p = rss(broker), broker.connect(5)
    for round_ in range(600):
        p.send(wire.publish(5, "x" * 65530 + str(round_), "", props={"topic_alias": 1}))
    p.nothing()
    p.send(wire.publish(5, "x" * 65530, "", props={"topic_alias": 2}))
    p.closed(0x97)
    grown(broker, before, 32 * MIB)


def test_half_a_packet_and_silence(broker):
    before = broker.count("keep_alive_timeouts")
    c = broker.connect(5, keep_alive=1).send(wire.publish(5, "t", "x" * 1000)[:-1])
    c.closed(0x8D)
    assert broker.count("keep_alive_timeouts") == before + 1


def test_slow_writers_of_large_packets_are_bounded(broker):
    before = rss(broker)
    clients = [broker.connect(5).send(wire.publish(5, "t", b"x" * MIB)[:512 * 1024]) for _ in range(30)]
    broker.alive()
    assert rss(broker) - before < 96 * MIB
    for c in clients:
        c.drop()
    grown(broker, before, 64 * MIB)


def slow_subscriber(broker, v, topic, qos):
    c = broker.open(v)
    c.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 200_000)
    c.connect(broker.name())
    c.subscribe(topic, qos)
    return c


@both
def test_slow_readers_lose_qos_0_and_nobody_else_does(broker, v):
    topic, before, dropped = broker.name(), rss(broker), broker.count("dropped_slow_consumer")
    slow = [slow_subscriber(broker, v, topic, 0) for _ in range(5)]
    s, p = broker.connect(v), broker.connect(v)
    s.subscribe(topic)
    for i in range(1000):
        p.send(wire.publish(v, topic, i.to_bytes(2, "big") + b"x" * 20_000))
        if i % 10 == 9:  # the publisher does not run ahead of the one that reads
            for k in range(i - 9, i + 1):
                assert s.message(topic).payload[:2] == k.to_bytes(2, "big")
    assert rss(broker) - before < 64 * MIB
    assert broker.count("dropped_slow_consumer") > dropped
    # Late messages arrive complete and in order.
    seen = [int.from_bytes(m.payload[:2], "big") for m in slow[0].ping() if m.type == "publish"]
    assert seen == sorted(set(seen)) and seen


def test_one_bad_client_among_good_ones(broker):
    """Violations by the hundred while a pair talks: not one of its messages is late in its turn or lost."""
    topic, s, p = broker.name(), broker.connect(5), broker.connect(5)
    s.subscribe(topic, 2)
    before = broker.count("malformed")
    for i in range(200):
        bad = broker.connect(5, "bad")
        bad.send(b"\x30\xff\xff\xff\xff")
        p.publish(topic, str(i), 2)
        s.message(topic, str(i))
        try:
            while True:
                bad.receive()
        except Closed:
            pass
    assert broker.count("malformed") == before + 200
