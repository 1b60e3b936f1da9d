"""`posthouse publish --lines`, judged by what a subscriber receives."""
import subprocess

import pytest
from harness import mqtt
from harness.node import binary
from harness.waiting import wait_until

LINES = [f"r\u00e9ading {number}" for number in range(1000)]
SAVED = {"plain": "\n".join(LINES).encode() + b"\n",
         "without the last newline": "\n".join(LINES).encode(),
         "with empty lines": "\n\n".join(["", *LINES, ""]).encode(),
         "by Notepad": "\r\n".join([*LINES, ""]).encode("utf-8-sig"),
         "by PowerShell": "\r\n".join([*LINES, ""]).encode("utf-16")}


@pytest.fixture
def node(net):
    return net.node("one", listener=True).start()


@pytest.fixture
def subscriber(node):
    client = mqtt.Client(node.mqtt_port, "reader")
    client.subscribe("hall", 0)
    return client


def received(subscriber, count):
    wait_until(lambda: len(subscriber.payloads()) >= count, what=f"{count} messages")
    return subscriber.payloads()


def command(node, *options):
    return [binary(), "publish", "hall", "--lines", "-c", node.config_path, *options]


@pytest.mark.parametrize("saved, qos", [*((name, "1") for name in SAVED), ("plain", "0"), ("plain", "2")])
def test_each_line_arrives_in_order(node, subscriber, saved, qos):
    done = subprocess.run(command(node, "--qos", qos), input=SAVED[saved], capture_output=True, timeout=60)
    assert (done.returncode, done.stdout) == (0, b"published 1000 messages to hall\n"), done
    assert received(subscriber, len(LINES)) == [line.encode() for line in LINES]


def test_a_line_arrives_while_the_input_stays_open(node, subscriber):
    with subprocess.Popen(command(node), stdin=subprocess.PIPE, bufsize=0) as publisher:
        publisher.stdin.write(b"first\nsec")
        assert received(subscriber, 1) == [b"first"]
        publisher.stdin.write(b"ond\n")
        assert received(subscriber, 2) == [b"first", b"second"]
    assert publisher.returncode == 0


def test_an_endless_line_is_named(node):
    done = subprocess.run(command(node), input=b"one\ntwo\n" + b"x" * (32 << 20), capture_output=True, timeout=60)
    assert done.returncode == 1 and b"line 3 is longer" in done.stderr and b"the first 2 messages" in done.stderr, done.stderr
