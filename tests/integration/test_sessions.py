"""The broker's sessions over kill -9: acknowledged messages still exist afterwards."""
import subprocess
import time

import pytest

from harness import wire
from harness.client import Closed, Session
from harness.sessions import drain, publish_all
from harness.waiting import patience, wait_until

FILES = [{"name": "all", "to": ["files"]}]


def broker(net, **keys):
    more = keys.pop("broker", {})
    return net.node("broker", listener=True, broker={"workers": 2, "session_expiry": "1h", **more}, **keys).start()


def again(node):
    node.kill(mid_flight=True)
    return node.start()


def settled(node):
    wait_until(lambda: node.status()["mqtt"]["journal_waiting"] == 0, 10)


def test_offline_subscriber_gets_all_10000_after_a_kill(net):
    node = broker(net, broker={"mqueue_messages_max": 20000, "mqueue_bytes_max": "64MiB"})
    s = Session(node.mqtt_port, "s")
    assert not s.connack.present
    s.subscribe("t/#", 1)
    s.disconnect()
    publish_all(node, 10000)
    again(node)
    s = Session(node.mqtt_port, "s")
    assert s.connack.present
    assert drain(s, 10000) == list(range(1, 10001))
    s.disconnect()
    settled(node)  # the client's acknowledgement has no response: a kill may come before it is written
    again(node)
    s = Session(node.mqtt_port, "s")
    publish_all(node, 1)
    assert drain(s, 1) == [1]
    assert node.status()["mqtt"]["damaged_records"] == 0
    node.stop()


# B2
def test_500_queued_and_a_half_done_qos_2(net):
    node = broker(net)
    s = Session(node.mqtt_port, "s")
    s.subscribe("t/#", 2)
    p = Session(node.mqtt_port, "p")
    p.send_publish("t/2", "half", 2, 7)
    p.expect("pubrec", id=7)
    packet_id = s.expect("publish", payload=b"half", qos=2).id
    s.ack(wire.PUBREC, packet_id)
    s.expect("pubrel", id=packet_id)
    s.drop()  # before PUBCOMP
    publish_all(node, 500, name="q")
    again(node)
    # The publisher has seen PUBREC; and it may not have: both repeats change nothing.
    p = Session(node.mqtt_port, "p")
    assert p.connack.present
    p.send_publish("t/2", "half", 2, 7, dup=True)
    p.expect("pubrec", id=7)
    p.ack(wire.PUBREL, 7)
    p.expect("pubcomp", id=7)
    s = Session(node.mqtt_port, "s")
    assert s.connack.present
    s.expect("pubrel", id=packet_id)
    s.ack(wire.PUBCOMP, packet_id)
    assert drain(s, 500) == list(range(1, 501))
    p.send_publish("t/2", "last", 1, 1)
    assert s.expect("publish").payload == b"last"
    p.expect("puback", id=1)  # the subscriber gets the message before the disk has it
    settled(node)
    # A packet id that is free again means another message, also right after a kill.
    again(node)
    p = Session(node.mqtt_port, "p")
    p.send_publish("t/3", "another", 2, 7)
    p.expect("pubrec", id=7)
    s = Session(node.mqtt_port, "s")
    assert [s.expect("publish").payload, s.expect("publish").payload] == [b"last", b"another"]
    node.stop()


@pytest.mark.parametrize("durability", ["fsync", "lazy"])
def test_retained_survive_and_expired_do_not(net, durability):
    node = broker(net, broker={"durability": durability})
    sent = subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-V", "5", "-t", "r/short", "-m", "x", "-r", "-q", "1",
                           "-D", "publish", "message-expiry-interval", "1"], check=True, timeout=patience(30))
    assert sent.returncode == 0
    expires = time.monotonic() + 1.5
    p = Session(node.mqtt_port, "p", clean=True)
    for n in range(1, 101):
        p.send_publish(f"r/{n % 10}", str(n), 1, n, retain=True)
    for n in range(1, 101):
        p.expect("puback", id=n)
    p.send_publish("r/3", "", 1, 101, retain=True)
    p.expect("puback", id=101)
    if durability == "lazy":
        settled(node)
    node.kill(mid_flight=True)
    wait_until(lambda: time.monotonic() > expires, 5)
    node.start()
    s = Session(node.mqtt_port, "s", clean=True)
    s.subscribe("r/+", 1)
    got = {}
    for _ in range(9):
        payload = s.message(retain=True, qos=1).payload
        got[int(payload) % 10] = int(payload)
    assert got == {n % 10: n for n in range(91, 101) if n != 93}
    node.stop()


def test_orderly_stop_keeps_everything_in_lazy_mode(net):
    node = broker(net, broker={"durability": "lazy"})
    s = Session(node.mqtt_port, "s")
    s.subscribe("t/#", 1)
    s.disconnect()
    publish_all(node, 900)
    node.restart()
    s = Session(node.mqtt_port, "s")
    assert s.connack.present
    assert drain(s, 900) == list(range(1, 901))
    node.stop()


def test_will_of_a_client_that_was_connected_when_the_broker_died(net):
    node = broker(net)
    watcher = Session(node.mqtt_port, "watcher")
    watcher.subscribe("wills", 1)
    Session(node.mqtt_port, "mortal", will={"topic": "wills", "payload": "mortal is gone", "qos": 1})
    quiet = Session(node.mqtt_port, "quiet", will={"topic": "wills", "payload": "quiet is gone", "qos": 1})
    quiet.disconnect()
    again(node)
    watcher = Session(node.mqtt_port, "watcher")
    assert watcher.connack.present
    watcher.message(payload="mortal is gone", qos=1)
    p = Session(node.mqtt_port, "p", clean=True)
    p.send_publish("wills", "end", 1, 1)
    assert watcher.expect("publish").payload == b"end"
    node.stop()


def test_qos_2_over_kills_arrives_once(net, rng):
    """Publisher and subscriber repeat packets as MQTT requires; the broker is killed at random moments in between."""
    node = broker(net)
    s = Session(node.mqtt_port, "s")
    s.subscribe("t/#", 2)
    open_ids, handed, acked = set(), [], []
    p, todo, current = None, list(range(1, 201)), None
    kills = 0
    while todo or current:
        if rng.random() < 0.05 and kills < 12:
            node.kill(mid_flight=True)
            node.start()
            kills += 1
            p = s = None
        try:
            if p is None:
                p = Session(node.mqtt_port, "p")
                repeat = current is not None
            if s is None:
                s = Session(node.mqtt_port, "s")
            if current is None:
                current, repeat, stage = todo.pop(0), False, "publish"
            if stage == "publish":
                p.send_publish("t/1", str(current), 2, 5, dup=repeat)
                p.expect("pubrec", id=5)
                acked.append(current)
                stage = "release"
            if rng.random() < 0.1:
                p.drop()
                p = None
                continue
            p.ack(wire.PUBREL, 5)
            p.expect("pubcomp", id=5)
            current = None
            while len(handed) < len(acked):
                packet = s.receive()
                packet_id = packet.id
                if packet.type == "publish":
                    assert packet.qos == 2
                    if packet_id not in open_ids:
                        handed.append(int(packet.payload))
                    open_ids.add(packet_id)
                    s.ack(wire.PUBREC, packet_id)
                elif packet.type == "pubrel":
                    open_ids.discard(packet_id)
                    if rng.random() < 0.9:
                        s.ack(wire.PUBCOMP, packet_id)
        except (Closed, OSError):
            p = s = None
    assert kills > 0
    assert handed == list(range(1, 201))
    node.stop()


def newest_state_file(node):
    files = [path for path in (node.data / "store").rglob("*") if path.is_file() and path.suffix in (".log", ".ldb")]
    return max(files, key=lambda path: (path.stat().st_mtime_ns, path.stat().st_size))


# B1
def test_newest_state_file_of_zeros(net):
    node = broker(net)
    s = Session(node.mqtt_port, "s")
    s.subscribe("t/#", 1)
    s.disconnect()
    p = Session(node.mqtt_port, "p", clean=True)
    for n in range(1, 101):
        p.send_publish(f"r/{n}", str(n), 1, n, retain=True)
        p.expect("puback", id=n)
    publish_all(node, 100, name="q")
    node.kill(mid_flight=True)
    damaged = newest_state_file(node)
    damaged.write_bytes(bytes(damaged.stat().st_size))
    node.start(seconds=5)
    s = Session(node.mqtt_port, "s")
    assert s.connack.present
    assert drain(s, 100) == list(range(1, 101))
    r = Session(node.mqtt_port, "r", clean=True)
    r.subscribe("r/+", 0)
    assert sorted(int(r.expect("publish").payload) for _ in range(100)) == list(range(1, 101))
    # Zeros look like the result of a power cut: logged. Other damage is an alarm.
    assert node.status()["alarms"] or "store_replayed" in node.log()
    node.stop()


def test_newest_state_file_cut_anywhere(net, rng):
    """With any part of it missing, clients are served within 5 s, and the loss is reported."""
    node = broker(net)
    s = Session(node.mqtt_port, "s")
    s.subscribe("t/#", 1)
    s.disconnect()
    queued = 0
    for _ in range(4):
        publish_all(node, 100)
        queued += 100
        node.kill(mid_flight=True)
        cut = newest_state_file(node)
        with cut.open("r+b") as file:
            file.truncate(rng.randrange(cut.stat().st_size + 1))
        node.start(seconds=5)
        s = Session(node.mqtt_port, "s")
        if node.status()["alarms"]:  # then it may be less
            s.drop()
            break
        assert s.connack.present
        assert len([drain(s, 1) for _ in range(queued)]) == queued
        queued = 0
        s.disconnect()
        settled(node)
    Session(node.mqtt_port, "another").disconnect()
    node.stop()


def test_messages_for_later_over_kills_come_once(net, rng):
    """Killed again and again around the time when they are due."""
    node = broker(net)
    for name in ("a", "b"):
        s = Session(node.mqtt_port, name)
        s.subscribe("t/#", 1)
        s.disconnect()
    p = Session(node.mqtt_port, "p", clean=True)
    count = 300
    for n in range(1, count + 1):
        p.send_publish(f"$delayed/{2 + n % 3}/t/x", str(n), 1, n)
        p.expect("puback", id=n)
    p.drop()
    for _ in range(8):
        again(node)
        time.sleep(rng.random() * 0.7)
    wait_until(lambda: node.status()["mqtt"]["delayed"] == 0, 20)
    for name in ("a", "b"):
        s = Session(node.mqtt_port, name)
        assert sorted(drain(s, count)) == list(range(1, count + 1))
        p = Session(node.mqtt_port, "p", clean=True)
        p.send_publish("t/end", "0", 1, 1)
        assert drain(s, 1) == [0], "one came twice"
        s.drop()
        p.drop()
    assert node.status()["mqtt"]["damaged_records"] == 0
    node.stop()


@pytest.mark.parametrize("durability", ["fsync", "lazy"])
def test_a_disconnect_holds_once_the_broker_has_closed(net, durability):
    node = broker(net, broker={"durability": durability})
    w = Session(node.mqtt_port, "w")
    w.subscribe("w/#", 1)
    w.disconnect()
    for _ in range(5):
        s = Session(node.mqtt_port, "s", will={"topic": "w/s", "payload": "gone", "qos": 1})
        s.disconnect()
        again(node)
    w = Session(node.mqtt_port, "w")
    p = Session(node.mqtt_port, "p", clean=True)
    p.send_publish("w/p", "1", 1, 1)
    assert drain(w, 1) == [1], "a will was sent"
    node.stop()
