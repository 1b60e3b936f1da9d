"""S6: a disk that is full, by another process or by the node's own spool: intake stops, nothing is lost, nothing ends."""
import os
import subprocess
import time

from harness import readers, writers
from harness.client import Closed, Session
from harness.disk_faults import disk  # noqa: F401
from harness.disks import alarm_codes, fill, free_bytes, needs_root, small_disk  # noqa: F401
from harness.node import MIB
from harness.waiting import check_deadline, holds_for, patience, wait_until

pytestmark = needs_root
QUOTA_EXCEEDED = 0x97


def full(node):
    return "disk_full" in alarm_codes(node)


def publish(port, text, version):
    """The reason code of PUBACK; None: the client was disconnected without one, as version 3 has no code."""
    client = Session(port, text, clean=True, v=5 if version == 5 else 4)
    client.send_publish("t/a", text, 1, 1)
    try:
        return client.expect("puback", id=1).reason
    except (Closed, ConnectionError):
        return None
    finally:
        client.socket.close()


def test_s6_spool_on_a_disk_that_another_process_fills(net, small_disk):
    far = net.receiver("far")
    relay = net.relay("relay", [far], listener=True,
                      routes=[{"name": "mqtt", "topics": ["t/#"], "to": ["far"]}, {"name": "all", "to": ["far"]}])
    small_disk(relay.data, "64m")
    edge = net.edge("edge", [relay])
    net.start()
    acknowledged = []

    def try_publish(version):
        text = f"m{len(acknowledged)}v{version}"
        code = publish(relay.mqtt_port, text, version)
        if code == 0:
            acknowledged.append(text.encode())
        return code
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 2000)
    assert try_publish(4) == 0 and try_publish(5) == 0
    wait_until(lambda: far.total("delivered") == 2002, 20)

    fill(relay.data / "ballast")
    wait_until(lambda: full(relay), 5, relay.log)
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 2000, 5000)
    assert try_publish(4) is None and try_publish(5) == QUOTA_EXCEEDED
    answered = time.monotonic()
    assert relay.status()["alarms"]
    check_deadline(answered, 5)
    holds_for(lambda: relay.running() and full(relay), 5)
    assert edge.total("delivered") == 2000 and edge.waiting()
    assert relay.log().count("group_commit_failed") < 10, "no error loop"

    (relay.data / "ballast").unlink()
    freed = time.monotonic()
    wait_until(lambda: far.total("delivered") > 2002, 20)
    print(f"goes on {time.monotonic() - freed:.1f} s after there was room")
    check_deadline(freed, 5)
    wait_until(lambda: try_publish(5) == 0, 5)
    assert try_publish(4) == 0
    wait_until(lambda: not full(relay), 5)
    net.wait_drained(written={"s": 7000}, flush=False)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 7000})
    received = readers.lines(far.events_dir, "mqtt")
    assert set(acknowledged) <= set(received) and len(received) == len(set(received)), (acknowledged, received)
    assert [node.starts for node in net.nodes] == [1, 1, 1]
    for node in net.nodes:
        node.balanced()
    net.stop()


def test_s6_received_files_on_a_disk_that_another_process_fills(net, small_disk):
    far = net.receiver("far", category=[{"match": ["plain"], "mode": "plain"}, {"match": ["z"], "compress": "zstd"}])
    small_disk(far.events_dir, "64m")
    edge = net.edge("edge", [far])
    net.start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 1000)
    wait_until(lambda: far.total("delivered") == 1000, 20)
    fill(far.events_dir / "ballast")
    wait_until(lambda: full(far), 5, far.log)
    for category in ("clicks", "plain", "z"):
        writers.append_lines(edge.source_dir / category / "2.log", "t", 0, 2000)
    holds_for(lambda: far.running() and far.total("delivered") == 1000, 5)
    assert far.log().count("group_commit_failed") < 10, "no error loop"
    for path in readers.chunks(far.events_dir, "clicks"):
        data = path.read_bytes()
        assert not data or data.endswith(b"\n"), "rolled back to whole events"
    (far.events_dir / "ballast").unlink()
    freed = time.monotonic()
    wait_until(lambda: far.total("delivered") > 1000, 20)
    print(f"goes on {time.monotonic() - freed:.1f} s after there was room")
    check_deadline(freed, 5)
    net.wait_drained(written={"s": 1000, "t": 6000}, flush=False)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 1000, "t": 2000})
    wait_until((far.events_dir / "plain").exists, 5)  # the copy from the journal follows the commit
    wait_until(lambda: (far.events_dir / "plain").read_bytes().count(b"\n") == 2000, 5)
    assert far.starts == 1
    net.stop()


def test_a_relay_that_filled_its_own_disk_is_killed_and_starts_again(net, rng, small_disk):
    """Its spool stops at the reserve, which is enough to start with; then it drains and takes the rest."""
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    small_disk(relay.data, "64m")
    edge = net.edge("edge", [relay])
    relay.start()
    edge.start()
    count, size = 30_000, 3000
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, count, size)
    for _ in range(3):
        wait_until(lambda: full(relay), 60, relay.log)
        left = free_bytes(relay.data)
        assert 8 * MIB < left < 32 * MIB, left
        time.sleep(rng.uniform(0, 1))
        relay.kill(mid_flight=True)
        relay.start(20)
    wait_until(lambda: full(relay), 20, relay.log)
    assert relay.spool_bytes() > 30 * MIB and relay.total("queued") > 0  # once
    far.start()
    net.wait_drained(120, written={"s": count}, flush=False)
    wait_until(lambda: not full(relay), 5)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": count})
    for node in net.nodes:
        node.balanced()
    net.stop()


def test_removed_mqtt_sessions_give_their_disk_space_back(net, small_disk):
    node = net.relay("broker", [net.receiver("far")], listener=True)
    small_disk(node.data, "200m")
    node.start()
    subscribers = [f"s{i}" for i in range(10)]
    for name in subscribers:
        client = Session(node.mqtt_port, name, clean=False)
        client.subscribe(f"q/{name}", 1)
        client.socket.close()
    publisher = Session(node.mqtt_port, "publisher", clean=True)
    for number in range(5 * len(subscribers)):
        topic = f"q/{subscribers[number % len(subscribers)]}"
        publisher.send_publish(topic, os.urandom(1_000_000), 1, number + 1)
        publisher.expect("puback", id=number + 1)
    assert free_bytes(node.data) > 60 * MIB, "more than the reserve is free"
    assert "disk_full" not in alarm_codes(node)
    assert node.status()["mqtt"]["dropped_queue_full"] == 0
    node.kill(mid_flight=True)
    node.start()
    assert publish(node.mqtt_port, "after the restart", 5) == 0x10, "no matching subscribers"
    before = free_bytes(node.data)
    removed = subprocess.run([str(node.program), "clients", "remove", *subscribers, "-c", str(node.config_path)],
                             capture_output=True, text=True, timeout=patience(60))
    assert "removed 10 sessions" in removed.stdout, removed.stderr
    wait_until(lambda: free_bytes(node.data) > before + 30 * MIB, 20, "the store gives the space back")
    node.stop()


def test_a_disk_that_refuses_writes_has_one_alarm(net, disk):  # noqa: F811
    far = net.receiver("far")
    faulty = disk(far)
    faulty.start()
    edge = net.edge("edge", [far]).start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 1)
    net.wait_drained(written={"s": 1}, flush=False)
    faulty.fail("write", far.events_dir)
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 1, 1)
    wait_until(lambda: full(far), 30, far.log)
    holds_for(lambda: [a["about"] for a in far.status()["alarms"] if a["code"] == "disk_full"] == [str(far.data)], 8)
    faulty.heal()
    wait_until(lambda: not full(far), 60, far.log)
    net.wait_drained(written={"s": 2}, flush=False)
    net.stop()
