"""A peer with a good certificate and bad intentions: neither other nodes nor the receiver suffer from it."""
import os
import struct
import subprocess
import time

from harness import link, readers
from harness.pki import Pki
from harness.tls_link import connect
from harness.waiting import wait_until
import pytest


def events(first, length, packed):
    """Returns an EVENTS frame of stream 1 with a false size."""
    return link.frame(link.EVENTS, struct.pack("<Q", 1) + b"\0\0\0" + link.varint(first) + link.varint(length)
                      + link.varint(1) + b"\0\0" + link.sized(packed))


def test_forged_events_do_not_make_true_ones_vanish(net):
    pki = Pki(net, "pki")
    far = net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=pki.issue("far"))
    far.start()
    victim, attacker = os.urandom(16), os.urandom(16)
    liar = connect(far, pki.issue("liar"), attacker)
    payload = b"forged\n"
    block = link.varint(len(payload)) + link.sized(link.block("clicks", payload, 0, victim, 1))
    liar.send(events(0, len(payload), block))
    assert link.read_ack(liar.wait_for(link.ACK)[1])["accepted"] == [(0, 7)]
    honest = connect(far, pki.issue("honest"), victim)
    honest.send_events(link.events("clicks", b"honest\n", 0, victim))
    assert link.read_ack(honest.wait_for(link.ACK)[1])["accepted"] == [(0, 7)]
    assert sorted(readers.lines(far.events_dir, "clicks")) == [b"forged", b"honest"]
    net.stop()


def wide_event(node):
    """Returns one line that was cut, and claims to cover 2^62 positions."""
    many = 1 << 62
    head, rest = link.block("clicks", b"x\n", 0, node).split(node + struct.pack("<Q", 1) + b"\0\2")
    block = head[:1] + b"\2" + head[2:] + node + struct.pack("<Q", 1) + b"\0" + link.varint(many) + rest
    return events(0, many, link.varint(many) + link.sized(block))


def garbage(_):
    """A million blocks that are refused, for two reasons in turn, so that no two refusals are one."""
    return events(0, 1_000_000, b"\1\0\1\1\xf1" * 500_000)


@pytest.mark.parametrize("frame", [wide_event, garbage])
def test_extreme_frames_neither_stop_nor_end_the_receiver(net, frame):
    far = net.receiver("far")
    net.start()
    peer = link.Peer.resumed(far.link_port, seconds=60)
    peer.send(frame(peer.node))
    assert peer.wait_for(link.ACK)
    other = link.Peer.resumed(far.link_port)
    other.send_events(link.events("other", b"one\n", 0, other.node))
    assert other.wait_for(link.ACK)
    assert readers.lines(far.events_dir, "other") == [b"one"] and far.running()
    net.stop()


def message(node, position, topic, properties, payload):
    """A block of one MQTT message."""
    return (bytes([1 << 4 | 2, 1 << 4]) + link.sized("news") + node + struct.pack("<Q", 1) + link.varint(position) + b"\1\1"
            + link.varint(int(time.time() * 1000)) + b"\0" + link.sized(topic) + b"\0" + link.sized(properties) + payload)


def test_messages_that_a_peer_made_up_reach_no_subscriber(net):
    """Properties that are malformed end some clients, and below $SYS/ only the broker publishes."""
    far = net.node("far", receiver={"dir": None}, listener=True, routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}])
    net.start()
    got = subprocess.Popen(["mosquitto_sub", "-V", "5", "-p", str(far.mqtt_port), "-q", "1", "-t", "news/#",
                            "-F", "%t %p", "-C", "2"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    wait_until(lambda: far.status()["mqtt"]["subscriptions"] == 1, 20)
    peer = link.Peer.resumed(far.link_port)
    sent = [("news/a", b"\x26\0\1k\0\1v", b"1"), ("news/b", b"\x26\xff", b"2"), ("$SYS/made/up", b"", b"3"), ("news/c", b"", b"4")]
    packed = b"".join(b"\1" + link.sized(message(peer.node, n, *one)) for n, one in enumerate(sent))
    peer.send(events(0, len(sent), packed))
    # Messages of one topic keep their order; these have two.
    assert sorted(got.communicate(timeout=20)[0].splitlines()) == ["news/a 1", "news/c 4"]
    wait_until(lambda: far.route("all")["dead_lettered"] == 2, 10, far.status)
    net.stop()
