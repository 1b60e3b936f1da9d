"""Each input and the link, with stalled, slow and expanding senders under a cap on memory. A healthy sender beside them is
always served (appliance/core/intake/docs/frame_room.md). It gives up after 8 s; the others hold on for 30 s or more."""
import base64
import concurrent.futures
import gzip
import os
import resource
import select
import time

import pytest
from harness import hard_senders as hard
from harness import lsd, memory_limit, readers
from harness.client import Session
from harness.forms import cases, long_form
from harness.hard_senders import JSON, MIB, MSGPACK, PROTOBUF, SECRET, Chunked, Crowd, Http, Link, Lsd, Otlp, Syslog, text
from harness.lsd import field
from harness.waiting import wait_until

KINDS = [Http, Chunked, Otlp, Lsd, Link, Syslog]


def address(number):
    return f"127.0.{1 + number // 250}.{1 + number % 250}"


def serve_healthy(node, kind, sizes):
    """Returns the number of its lines."""
    sender = kind(node)
    for size in sizes:
        assert sender.send(sender.frame("healthy", text(size))), size
    sender.socket.close()
    return sum(sizes) // 1000


def check_healthy(node, count):
    wait_until(lambda: len(readers.lines_so_far(node.events_dir, "healthy")) == count, 30)
    memory_limit.assert_survives(node)


@pytest.mark.parametrize("kind", KINDS)
def test_stalled_senders_delay_nobody(net, kind):
    """They stall after the head, after 100 kB and before the last byte, also at the address of the healthy one."""
    node = hard.gateway(net)
    crowd, frames = Crowd(rate=0), {}
    for number, (size, sent) in enumerate([(kind.size_max, 200)] * 8 + [(kind.size_max, 100_000)] * 8 + [(6 * MIB, -1)] * 12):
        sender = kind(node, address(number) if number % 2 else "127.0.0.1")
        frames[size] = frames.get(size) or memoryview(sender.unfinished(size))
        crowd.add(sender, frames[size][:sent], len(frames[size]))
    with crowd:
        count = 0
        for _ in range(3):
            time.sleep(0.5)  # the crowd takes what it can get
            count += serve_healthy(node, kind, [1000, 200_000, 900_000])
        check_healthy(node, count)


@pytest.mark.parametrize("kind", cases(KINDS, [Http, Link]))
def test_slow_senders_delay_nobody(net, kind):
    node = hard.gateway(net)
    crowd, frame = Crowd(), None
    for number in range(80):
        sender = kind(node, address(number))
        frame = frame or sender.unfinished(900_000)
        crowd.add(sender, frame[:-1], 600_000 if number % 2 else 0)
    with crowd:
        count = 0
        for _ in range(5):
            time.sleep(0.8)
            count += serve_healthy(node, kind, [1000, 200_000])
        check_healthy(node, count + serve_healthy(node, kind, [2_000_000]))


@pytest.mark.parametrize("kind", cases([Http, Chunked, Lsd], [Http, Chunked]))
def test_twelve_large_requests_pass_one_that_stalls(net, kind):
    node = hard.gateway(net)
    stalled = kind(node)
    stalled.socket.sendall(stalled.unfinished(8_000_000)[:100_000])
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        senders = [kind(node, seconds=20) for _ in range(12)]
        frame = stalled.frame("healthy", text(8_000_000))
        assert all(pool.map(lambda sender: sender.send(frame), senders))
    check_healthy(node, 12 * 8000)


@pytest.mark.parametrize("kind", [Http, Lsd])
def test_eight_hundred_requests_at_once_wait_for_memory_and_none_is_refused(net, kind):
    node = hard.gateway(net)
    senders = [kind(node, address(number), 60) for number in range(800)]
    for sender in senders:
        assert sender.send(sender.frame("healthy", text(1000)))
    frame = senders[0].frame("healthy", text(250_000))
    node.freeze()
    for sender in senders:
        sender.socket.sendall(frame)
    node.thaw()
    assert [sender.answer() for sender in senders] == [True] * 800
    assert node.route("all")["delivered"] == 800 * 251
    for sender in senders:
        sender.socket.close()


def test_two_thousand_unfinished_syslog_messages_stay_within_memory(net):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    node = hard.gateway(net)
    senders = []
    for number in range(1900):
        senders.append(Syslog(node, address(number), 30))
        senders[-1].socket.sendall(senders[-1].unfinished(127_000))
    check_healthy(node, serve_healthy(node, Syslog, [1000, 200_000]))
    assert node.note_rss() < 200 * MIB
    for sender in senders:
        sender.socket.close()


def logs(body, media=PROTOBUF):
    return hard.posted("/v1/logs", body, media)


def events(body, media="text/plain", encoding="gzip"):
    return hard.posted("/events/hard", body, media, encoding)


def gzipped_event(lines):
    head = field(1, b"hard") + lsd.number(2, 1) + lsd.number(3, 1)
    return field(1, head + field(4, gzip.compress(lines, 1)) + lsd.number(5, 1))


ZEROS = 31 * MIB
DENSE = SECRET * 1000 + b"\n"
# The sender, its frame, and whether that is stored.
EXPANDING = {
    "otlp scope of zeros": (Otlp, lambda _: logs(hard.otlp(hard.record(b"a"), scope=field(1, bytes(ZEROS)))), False),
    "otlp service of zeros": (Otlp, lambda _: logs(hard.otlp(hard.record(b"a"), service=bytes(ZEROS))), False),
    "otlp body of zeros": (Otlp, lambda _: logs(hard.otlp(hard.record(bytes(ZEROS)))), False),
    "otlp long records": (Otlp, lambda _: logs(hard.otlp(hard.record(b"a") + hard.record(bytes(MIB)) * 30)), False),
    "otlp shared secrets": (Otlp, lambda _: logs(hard.otlp(field(2, b"") * 2000, attributes=hard.pair(b"a", DENSE))), True),
    "otlp most secrets": (Otlp, lambda _: logs(hard.otlp(field(2, b"") * 17_000, attributes=hard.pair(b"a", DENSE))), True),
    "otlp most lines": (Otlp, lambda _: logs(hard.otlp(field(2, b"") * 1300, attributes=hard.pair(b"a", b"x" * 100_000))), True),
    "otlp empty records": (Otlp, lambda _: logs(hard.otlp(field(2, b"") * 15_000_000)), False),
    "otlp services": (Otlp, lambda _: logs(b"".join(hard.otlp(field(2, b""), b"%d" % n) for n in range(50_000))), False),
    "otlp json scope": (Otlp, lambda _: logs(hard.otlp_json(scope="x" * ZEROS), JSON), False),
    "otlp json resource": (Otlp, lambda _: logs(hard.otlp_json(resource="x" * 500_000, records=100_000), JSON), False),
    "msgpack zeros": (Http, lambda _: events((b"\x81\xa1a" + hard.msgpack_text(bytes(7 * MIB))) * 4, MSGPACK), False),
    "msgpack group": (Http, lambda _: events(hard.msgpack_group(b"x" * 100_000, 1300), MSGPACK), True),
    "json numbers": (Http, lambda _: events(b"[" + b"1," * (9 * MIB) + b"1]", JSON), False),
    "ndjson faults": (Http, lambda _: events(b"{\n" * (4 * MIB), "application/x-ndjson"), False),
    "utf-16": (Http, lambda _: events(("\u20ac" * 999 + "\n").encode("utf-16-le").join([b"\xff\xfe"] + [b""] * 16_000)), True),
    "secrets": (Http, lambda _: events(DENSE * 6000), True),
    **{name: (Http, lambda _, name=name: events(bytes(200 * MIB), encoding=name), False)
       for name in ("gzip", "deflate", "zstd", "lz4")},
    "snappy": (Http, lambda _: hard.request("/events/hard", hard.snappy_of_run(b"", b"\0", 200 * MIB), encoding="snappy"), False),
    "lsd zeros": (Lsd, lambda _: lsd.request(gzipped_event(bytes(200 * MIB))), False),
    "lsd secrets": (Lsd, lambda _: lsd.request(gzipped_event(DENSE * 2000)), True),
    "lsd events": (Lsd, lambda _: lsd.request((lsd.event("a", 1, 1, [b"\n"]) + lsd.event("b", 1, 1, [b"\n"])) * 600_000), False),
    "link zstd": (Link, lambda sender: hard.zstd_events(sender, text(15 * MIB)), True),
}
SHORT = ["otlp scope of zeros", "otlp most lines", "zstd", "snappy", "lsd zeros", "link zstd"]


@pytest.mark.parametrize("name", cases(EXPANDING, SHORT))
def test_expanding_senders_stay_within_memory(net, name):
    kind, make, stored = EXPANDING[name]
    node = hard.gateway(net)
    senders = [kind(node, address(number), 120) for number in range(2)]
    frames = [make(sender) for sender in senders] if kind is Link else [make(None)] * len(senders)
    with concurrent.futures.ThreadPoolExecutor(len(senders)) as pool:
        answers = pool.map(kind.send, senders, frames)
        count = serve_healthy(node, kind, [1000, 200_000])
        assert list(answers) == [stored] * len(senders)
    check_healthy(node, count)


@pytest.mark.parametrize("name", ["otlp shared secrets", "lsd secrets"])
def test_others_are_served_while_a_small_request_is_masked_for_seconds(net, name):
    """The order is the proof: a loop that does the work answers nobody in between."""
    kind, make, _ = EXPANDING[name]
    node = hard.gateway(net)
    publisher, sender = Session(node.mqtt_port, "device", clean=True), kind(node, seconds=120)
    sender.socket.sendall(make(None))
    rounds = 0
    while not select.select([sender.socket], [], [], 0)[0]:
        publisher.publish("up/a", b"x", 1)
        rounds += serve_healthy(node, kind, [1000])
    assert sender.answer() and rounds > 2
    lines = readers.lines(node.events_dir, "hard")
    assert len(lines) == 2000 and all(line.count(b"pw=*** ") == 1000 for line in lines)
    check_healthy(node, rounds)


@long_form
def test_eighty_slow_gateways_all_get_their_messages_through(net):
    node = hard.gateway(net)
    crowd, senders = Crowd(), [Link(node, address(number), 200) for number in range(80)]
    for sender in senders:
        crowd.add(sender, sender.frame("hard", b"x" * 900_000 + b"\n"))
    with crowd:
        count = 0
        for _ in range(60):
            time.sleep(1)
            count += serve_healthy(node, Link, [1000, 200_000])
        assert all(sender.answer() for sender in senders)
    check_healthy(node, count)


@long_form
def test_a_gateway_that_waits_for_memory_keeps_its_link(net):
    far = net.receiver("far", memory_max="1MiB")
    edge = net.edge("edge", [far], agent={"line_max": "12MiB"})
    net.start()
    far.ports = {"link": far.link_port}
    source = edge.source_dir / "clicks"
    source.mkdir(parents=True, exist_ok=True)
    (source / "1.log").write_bytes(text(5_000_000))  # it learns that its link is fast
    wait_until(lambda: far.total("delivered") == 5000, 60)
    crowd, slow = Crowd(), Link(far, address(1))
    crowd.add(slow, slow.unfinished(15 * MIB), 2 * MIB)
    with crowd:
        wait_until(lambda: crowd.sent() > 2 * MIB, 30)
        (source / "2.log").write_bytes(base64.b64encode(os.urandom(8 * MIB)) + b"\n")
        wait_until(lambda: far.status()["receiver"]["memory_waits"] > 0, 30)
        time.sleep(50)
        assert far.total("delivered") == 5000  # once
    wait_until(lambda: far.total("delivered") == 5001, 30)
    assert far.log().count("link_session_opened") == 2


@long_form
def test_a_body_without_memory_gets_503(net):
    node = hard.gateway(net)
    crowd, senders = Crowd(), [Http(node, address(number), 40) for number in range(2)]
    with crowd:
        for sender in senders:
            crowd.add(sender, sender.unfinished(31 * MIB), 25 * MIB)
            wait_until(lambda: crowd.sent() > 100_000, 30)
        assert not senders[1].answer()
    assert (senders[1].response.status, senders[1].response.headers["Retry-After"]) == (503, "5")
