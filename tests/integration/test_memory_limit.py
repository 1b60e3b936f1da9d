"""broker.overload_protection.memory_max: clients send more than the limit in each way that occupies memory. The peak of
the process stays below the limit, and the node serves clients afterwards."""
import contextlib
import pathlib
import subprocess

import pytest
from harness import wire, writers
from harness.api import Api, add_key
from harness.client import Closed, Session
from harness.disks import alarm_codes, needs_root
from harness.node import MIB
from harness.reloads import changed, reload
from harness.transports import alive, open_tcp, read
from harness.waiting import wait_until

LIMIT = 160 * MIB
PAYLOAD = "x" * (MIB // 2)


def protection(limit):
    return {"overload_protection": {"memory_max": f"{limit // MIB}MiB", "lag_max": "60s"}}


def limited(net, limit=LIMIT, **broker):
    return net.node("gw", listener=True, broker={"workers": 2, **protection(limit), **broker}).start()


def accepts_clients(node):
    with open_tcp(node.mqtt_port) as probe:
        probe.sendall(wire.connect(4, "probe"))
        return read(probe, 4) == wire.connack()


def connect(node, name, clean):
    """Repeats CONNECT until it is accepted: the overload of each worker ends at another moment."""
    def attempt():
        with contextlib.suppress(AssertionError):
            return Session(node.mqtt_port, name, clean)
    client = wait_until(attempt, 60, node.log)
    client.socket.settimeout(60)
    return client


def publish_all(node, topics, retain=False):
    """Publishes with QoS 1, and repeats each message until the broker accepts it."""
    client = None

    def accepted(topic):
        nonlocal client
        try:
            client = client or connect(node, "publisher", clean=True)
            client.send_publish(topic, PAYLOAD, 1, 1, retain)
            return client.expect("puback", id=1)
        except (Closed, OSError):
            client = None
            return None

    for topic in topics:
        wait_until(lambda topic=topic: accepted(topic), 60, node.log)


def check_limit(node):
    wait_until(lambda: accepts_clients(node), 60, node.log)
    print(f"peak: {node.note_rss() // MIB} MiB")
    assert node.note_rss() <= LIMIT


def test_retained_messages_follow_the_limit_and_its_reload(net):
    node = limited(net, retained_max=10_000)  # with the default, a full store refuses the publisher
    publish_all(node, (f"r/{n}" for n in range(400)), retain=True)
    check_limit(node)
    stored = node.status()["mqtt"]["retained"]
    assert LIMIT / 8 < stored * len(PAYLOAD) < LIMIT / 3

    reload(node, changed(node.tables, {"broker": protection(2 * LIMIT)}))
    publish_all(node, (f"more/{n}" for n in range(30)), retain=True)
    wait_until(lambda: node.status()["mqtt"]["retained"] == stored + 30, 30, node.status)

    reload(node, changed(node.tables, {"broker": protection(64 * MIB)}))
    wait_until(lambda: "memory_short" in alarm_codes(node) and not accepts_clients(node), 30, node.status)
    reload(node, changed(node.tables, {"broker": protection(2 * LIMIT)}))
    wait_until(lambda: "memory_short" not in alarm_codes(node) and accepts_clients(node), 30, node.status)


def test_subscribers_that_do_not_read_are_closed_and_durable_sessions_lose_nothing(net):
    node = limited(net, mqueue_bytes_max="64MiB")
    idle, durable = Session(node.mqtt_port, "idle"), Session(node.mqtt_port, "durable")
    durable.subscribe("kept", 1)
    stuck = [Session(node.mqtt_port, f"stuck-{n}", clean=True) for n in range(40)]
    for number, client in enumerate(stuck):
        client.subscribe(f"t/{number}", 1)
    publish_all(node, ["kept"] * 20 + [f"t/{n % len(stuck)}" for n in range(640)])
    check_limit(node)
    counters = node.status()["mqtt"]
    assert counters["closed_for_memory"] + counters["slow_consumers"] > 0 and counters["dropped_session_ended"] > 0
    assert alive(idle.socket)
    for client in (durable, *stuck):
        client.drop()
    reload(node, changed(node.tables, {"broker": protection(4 * LIMIT)}))
    durable = connect(node, "durable", clean=False)
    for _ in range(20):
        durable.message(payload=PAYLOAD, qos=1)


def test_incomplete_packets_from_many_addresses(net):
    node = limited(net, packet_max="4MiB")
    clients = [open_tcp(node.mqtt_port, f"127.0.1.{n + 1}") for n in range(100)]
    for number, client in enumerate(clients):
        client.sendall(wire.connect(4, f"c{number}"))
        assert read(client, 4) == wire.connack()
    for number, client in enumerate(clients):
        with contextlib.suppress(ConnectionError):
            client.sendall(b"\x30" + wire.varint(3 * MIB + 1) + bytes(3 * MIB))
        if number % 10 == 0:
            node.status()  # the node gets time to read: hundreds of full sockets in one turn exceed the reserve
    wait_until(lambda: node.status()["mqtt"]["closed_for_memory"] > 0, 30, node.status)
    check_limit(node)
    for client in clients:
        client.close()


def pretend_memory(node, size):
    if "0::/" not in pathlib.Path("/proc/self/cgroup").read_text() or subprocess.run(
            ["unshare", "--mount", "mount", "-t", "tmpfs", "none", "/sys/fs/cgroup"]).returncode != 0:
        pytest.skip("needs root and control groups of version 2")
    program, node.program = node.program, node.folder / "contained"
    node.program.write_text("#!/bin/sh\nexec unshare --mount sh -c 'mount -t tmpfs none /sys/fs/cgroup && "
                            f"echo {size} > /sys/fs/cgroup/memory.max && exec \"$@\"' sh {program} \"$@\"\n")
    node.program.chmod(0o755)


@needs_root
def test_source_files_that_wait_for_one_of_two_targets_keep_no_client_out(net):
    files = 12_000
    node = net.node("gw", listener=True, broker={"workers": 1, "overload_protection": {"lag_max": "60s"}}, agent={}, receiver={},
                    upstreams={"far": [net.receiver("far").link]}, routes=[{"name": "all", "to": ["far", "files"]}])
    pretend_memory(node, 96 * MIB)
    node.start()
    for number in range(files):
        writers.append(node.source_dir / f"minutes/f{number}.log", b"line\n")
    wait_until(lambda: node.status()["files"]["events"] == files, 120, node.status)
    node.restart()
    assert node.note_rss() > 36 * MIB, "the backlog does not reach the limit for CONNECT"
    wait_until(lambda: node.status()["agent"]["syncs"] > 0 and "memory_short" not in alarm_codes(node), 30)
    Session(node.mqtt_port, "late", clean=True).publish("t", b"served", 1)


@needs_root
def test_the_limit_of_a_control_group_replaces_the_memory_of_the_machine(net):
    port = net.ports.take()
    node = net.node("gw", listener=True, api={"bind": f"127.0.0.1:{port}"})
    pretend_memory(node, 512 * MIB)
    api = Api(port, add_key(node.start(), "ops", "viewer"))
    assert api.get("/api/v5/nodes")[0]["memory_total"] == "512.00M"
