"""A record passes from the OTLP input to the OTLP output with the same bytes, apart from masks (docs/outputs.md)."""
import math
import random
import struct
import time
import urllib.request

from harness.appending import wait_total
from harness.collector import Collector, needs_collector
from harness.http_hook import Hook
from harness.senders import input_node, post
from harness.waiting import wait_until


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def number(field, value):
    return bytes([field << 3]) + varint(value % 2**64)


def sized(field, content):
    return bytes([field << 3 | 2]) + varint(len(content)) + content


def double(value):
    return b"\x21" + struct.pack("<d", value)


def pair(field, key, value):
    return sized(field, sized(1, key) + (b"" if value is None else sized(2, value)))


def record(body, attributes=b""):
    observed = b"\x59" + struct.pack("<Q", 17 * 10**17)
    uid = pair(6, b"log.record.uid", sized(1, b"id"))
    return sized(2, observed + (b"" if body is None else sized(5, body)) + attributes + uid)


def request(records, shared):
    scope = sized(1, sized(1, b"library") + pair(3, b"s", shared) + number(4, 3)) + sized(3, b"scope schema")
    return sized(1, sized(1, pair(1, b"r", shared) + number(2, 5)) + sized(3, b"schema") + sized(2, scope + b"".join(records)))


def passed(net, body, count, **route):
    hook = Hook(lambda _: (200, b""))
    node = input_node(net, "otlp", routes=[{"name": "all", "to": ["out"], **route}],
                      tables={"upstreams": {"out": {"protocol": "http", "format": "otlp", "addresses": [hook.url()]}}}).start()
    assert post(node, "/v1/logs", body, {"Content-Type": "application/x-protobuf"}).status == 200
    wait_total(node, "delivered", count)
    hook.stop()
    return b"".join(each.body for each in hook.requests)


def values_of_all_types(depth):
    """Returns a request, and the number of its records."""
    chance, deep = random.Random(1), double(1)
    for _ in range(depth):
        deep = sized(5, sized(1, sized(6, pair(1, b"k", deep))))
    reals = [2.0, -0.0, 1e15, 2.0**63, 5e-324, math.nan, math.inf, -math.inf]
    reals += [chance.random() * 10.0**chance.randint(-300, 300) for _ in range(50)]
    texts = [b"", b"NaN", b"YWJj", 'a\n\0"ü\\'.encode(), b"x" * 300]
    values = [None, b"", deep, number(2, 0), number(3, 2), number(3, -2**63), sized(5, b""), sized(6, b""),
              sized(5, sized(1, b"")), sized(7, b""), sized(7, b"\xff\0"), *map(double, reals),
              *(sized(1, text) for text in texts)]
    records = [record(value, pair(6, b"twice", value) + pair(6, b"twice", chance.choice(values))) for value in values]
    return request(records[:1], number(3, 2)) + request(records[1:], double(2)), len(records)


def test_values_of_all_types_stay_the_same(net):
    body, count = values_of_all_types(30)
    assert passed(net, body, count) == body


def test_a_record_without_a_time_gets_that_of_its_arrival(net):
    before = time.time()
    body = passed(net, request([sized(2, sized(5, sized(1, b"text")))], number(3, 2)), 1)
    tag, observed = struct.unpack_from("<BQ", body, body.index(b"text") + 4)
    assert tag == 11 << 3 | 1 and before - 1 < observed / 1e9 < time.time()


@needs_collector
def test_a_collector_reads_the_same_values_with_and_without_a_node_before_it(net):
    body, count = values_of_all_types(10)  # the Collector refuses 30, also from a direct sender
    protobuf = {"Content-Type": "application/x-protobuf"}
    far = Collector(net.folder / "collector", net.ports)
    try:
        urllib.request.urlopen(urllib.request.Request(far.start().url, body, protobuf)).close()
        upstreams = {"out": {"protocol": "http", "format": "otlp", "addresses": [far.url]}}
        node = input_node(net, "otlp", routes=[{"name": "all", "to": ["out"]}], tables={"upstreams": upstreams}).start()
        assert post(node, "/v1/logs", body, protobuf).status == 200
        wait_until(lambda: len(far.records()) == 2 * count, 30, node.status)
        assert far.records()[count:] == far.records()[:count]
    finally:
        far.end()


def test_masks_change_only_their_values(net):
    def body(secret, card):
        raw = sized(7, b"\xff password=" + secret + b" end")
        return request([record(raw, pair(6, b"card", card) + pair(6, b"d", double(2)))], raw)
    masks = [{"mask": r"password=(?P<secret>\w+)"}, {"mask": r"\b\d{16}\b"}]
    assert passed(net, body(b"horse", number(3, 4111111111111111)), 1, filter=masks) == body(b"***", sized(1, b"***"))
