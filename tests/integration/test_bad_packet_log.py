"""A client that the broker disconnects for a bad or oversized packet leaves one log line with its id and the cause."""
import re
import shlex

import pytest
from harness import wire
from harness.transports import TEXT, frame, open_tcp, open_websocket, read_all, read_frame
from harness.waiting import wait_until

EVENT = " warn client_packet_refused "
TOO_LARGE = wire.varint(2_000_000)  # a remaining length above the default of broker.packet_max


@pytest.fixture
def node(net):
    ports = {"tcp": net.ports.take(), "ws": net.ports.take()}
    made = net.node("gw", listener=[{"bind": f"127.0.0.1:{ports['tcp']}"},
                                    {"bind": f"127.0.0.1:{ports['ws']}", "protocol": "ws"}]).start()
    made.ports = ports
    return made


def refusals(node):
    """Returns the fields of each line of the event."""
    return [dict(field.split("=", 1) for field in shlex.split(line.split(EVENT, 1)[1]))
            for line in node.log().split("\n")[:-1] if EVENT in line]


def send_until_closed(node, transport, data):
    with (open_websocket if transport == "ws" else open_tcp)(node.ports[transport]) as connection:
        connection.sendall(frame(data) if transport == "ws" else data)
        read_all(connection)


def refusal_of(node, transport, data):
    """Returns the one line that the bytes cause."""
    before = len(refusals(node))
    send_until_closed(node, transport, data)
    lines = refusals(node)[before:]
    assert len(lines) == 1, node.log()[-2000:]
    assert re.fullmatch(r"127\.0\.0\.1:\d+", lines[0]["address"])
    return lines[0]


@pytest.mark.parametrize("transport", ["tcp", "ws"])
@pytest.mark.parametrize("v", [3, 4, 5])
def test_a_bad_packet_names_its_client_and_cause(node, v, transport):
    cases = {  # by client id: the packet after CONNECT, its type, the reason, and a part of the detail
        "large": (wire.packet(wire.PUBLISH, 0, b"", TOO_LARGE), "publish", "packet_too_large", "broker.packet_max"),
        "qos3": (wire.publish(v, "t", "hush", qos=3), "publish", "malformed_packet", "decoded"),
        "wildcard": (wire.publish(v, "a/#", "hush"), "publish", "topic_name_invalid", "wildcard"),
        "deep": (wire.publish(v, "a/" * 300), "publish", "topic_name_invalid", "broker.topic_levels_max"),
        "short": (wire.packet(wire.SUBSCRIBE, 2, b"\0"), "subscribe", "malformed_packet", "decoded"),
        "twice": (wire.connect(v, "another"), "connect", "protocol_error", "rule"),
        "length": (b"\x30\xff\xff\xff\xff\x01", "unknown", "malformed_packet", "decoded"),
    }
    if v == 5:
        cases["alias"] = (wire.publish(v, "t", props=[("topic_alias", 65535)]), "publish", "topic_alias_invalid", "alias_max")
    else:  # MQTT 5 gets the reason in PUBACK, and stays connected
        cases["delayed"] = (wire.publish(v, "$delayed/soon/t", qos=1), "publish", "topic_name_invalid", "$delayed/")
    for name, (packet, kind, reason, detail) in cases.items():
        line = refusal_of(node, transport, wire.connect(v, name) + packet)
        assert (line["client_id"], line["packet"], line["reason"]) == (name, kind, reason)
        assert detail in line["detail"]
    assert refusals(node)[0]["bytes"] == "2000004"
    assert "hush" not in node.log()


@pytest.mark.parametrize("transport", ["tcp", "ws"])
@pytest.mark.parametrize("v", [3, 4, 5])
def test_a_bad_first_packet_is_logged_with_the_id_that_it_has(node, v, transport):
    cases = [
        (wire.connect(v, "will", will={"topic": "a/#"}), "will", "topic_name_invalid"),
        (wire.connect(v, "deep", will={"topic": "a/" * 300}), "deep", "topic_name_invalid"),
        (wire.connect(v, "tail", user="u", password="hush", tail=b"x"), "tail", "malformed_packet"),
        (b"\x10" + TOO_LARGE + wire.connect(v, "large")[2:], "large", "packet_too_large"),
        (wire.connect(4, "future", level=6), "future", "unsupported_protocol_version"),
        (wire.connect(v, "i" * 60_000), "i" * 128, "client_identifier_not_valid"),
        (wire.pingreq(), "", "protocol_error"),
        (b"GET / HTTP/1.1\r\n\r\n", "", "protocol_error"),
    ]
    for data, client_id, reason in cases:
        line = refusal_of(node, transport, data)
        assert (line["client_id"], line["reason"]) == (client_id, reason)
    assert "hush" not in node.log()


def test_an_answer_above_the_limit_of_the_client_is_logged(node):
    def limited(client_id, size):
        return wire.connect(5, client_id, props=[("maximum_packet_size", size)])

    for data, expected in [(limited("tiny", 5), ("tiny", "connack")),
                           (limited("small", 64) + wire.subscribe(5, [f"t/{n}" for n in range(100)]), ("small", "suback"))]:
        line = refusal_of(node, "tcp", data)
        assert (line["client_id"], line["packet"]) == expected
        assert "Maximum Packet Size" in line["detail"]


def test_a_bad_websocket_frame_is_logged_and_an_orderly_end_is_not(node):
    send_until_closed(node, "ws", wire.connect(4, "polite") + wire.disconnect(4))
    for client_id in ("browser", ""):
        with open_websocket(node.ports["ws"]) as connection:
            if client_id:
                connection.sendall(frame(wire.connect(4, client_id)))
                assert read_frame(connection)[1] == wire.connack()
            connection.sendall(frame(b"hello", TEXT))
            read_all(connection)
        wait_until(lambda name=client_id: name in [line["client_id"] for line in refusals(node)], 20, node.log)
    assert [(line["client_id"], line["reason"]) for line in refusals(node)] == [
        ("browser", "bad_websocket_frame"), ("", "bad_websocket_frame")]


def test_a_client_id_stays_text(node):
    forged = 'a" reason=none\n2027-01-01T00:00:00.000+00:00 error forged \x1b[2J Küche'
    for data in (wire.connect(4, forged) + wire.publish(4, "#"), wire.connect(4, forged.encode() + b"\xff\0")):
        line = refusal_of(node, "tcp", data)
        assert line["reason"] != "none" and line["client_id"].startswith('a" reason=none') and "Küche" in line["client_id"]
    text = node.log_path.read_bytes().decode()  # fails for bytes that are not UTF-8
    assert not re.search(r"^\S+ error forged|[\x00\x1b]", text, re.M)


def test_a_flood_is_limited_and_its_suppressed_lines_are_counted(node):
    def send_burst(count):
        connections = [open_tcp(node.ports["tcp"]) for _ in range(count)]
        for connection in connections:
            connection.sendall(wire.pingreq())
        for connection in connections:
            with connection:
                read_all(connection)
        sent.append(count)

    def is_limited():
        send_burst(50)
        return len(refusals(node)) < sum(sent)

    def all_are_counted():
        send_burst(1)
        return sum(1 + int(line.get("suppressed", 0)) for line in refusals(node)) == sum(sent)

    sent = []
    wait_until(is_limited, 60, node.log)
    wait_until(all_are_counted, 60, node.log)
