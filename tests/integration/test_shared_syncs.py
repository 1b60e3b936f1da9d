"""Under a steady load, acknowledgements share their syncs, and none precedes its sync. Observed in the system calls."""
import contextlib
import itertools
import re
import time

from harness import readers, wire
from harness.client import Session
from harness.path_audit import metrics
from harness.shops import DOOR, SHOPS, Shops, expect, wait_subscribed
from harness.system_calls import SENDS, WRITES, Trace, needs_strace
from harness.waiting import wait_until

pytestmark = needs_strace
DEVICES, MESSAGES = 50, 300


class Devices:
    """They publish in turns, at most 100 messages a second in all. The packet id of a message is its number."""

    def __init__(self, node, retain=False):
        self.clients = [Session(node.mqtt_port, f"device-{n}", clean=True) for n in range(DEVICES)]
        self.numbers, self.retain, self.sent = itertools.count(1), retain, []
        self.publish(3 * DEVICES)  # a connection is answered at once in its first second

    def publish(self, count):
        """Returns the seconds until the last PUBACK."""
        begun, numbers = time.monotonic(), list(itertools.islice(self.numbers, count))
        for number in numbers:
            self.sent.append(b"reading-%05d" % number)
            device = number % DEVICES
            self.clients[device].send(wire.publish(4, f"shop/{device}", self.sent[-1], 1, number, self.retain))
            time.sleep(0.01)
        for number in numbers:
            self.clients[number % DEVICES].expect("puback", id=number)
        return time.monotonic() - begun


def data_of(call):
    return bytes.fromhex("".join(re.findall(r'"((?:\\x[0-9a-f]{2})*)"', call)).replace("\\x", ""))


def is_commit(call):
    return re.match(r"fdatasync\(\d+<[^>]*\.jnl>", call)


def acknowledged_after_their_syncs(calls):
    """Returns the number of PUBACKs. A message is written first, then the journal is synced, and then it is answered."""
    written, synced, count = set(), set(), 0
    for call in calls:
        if is_commit(call):
            synced |= written
        elif re.match(WRITES + r"\(\d+</", call):
            written |= {int(number) for number in re.findall(rb"reading-(\d{5})", data_of(call))}
        elif re.match(SENDS + r"\(\d+<(socket|TCP)", call) and data_of(call).startswith(b"\x40\x02"):
            for number in re.findall(rb"\x40\x02(..)", data_of(call), re.DOTALL):
                assert int.from_bytes(number, "big") in synced, call
                count += 1
    return count


def check_budget(trace, seconds):
    # Ten a second, and a few for cursors and new files.
    assert 0 < sum(1 for call in trace.calls if is_commit(call)) <= 12 * seconds + 15


def sites(net, **edge):
    far = net.node("far", receiver={"dir": net.folder / "far/data/events"}, listener=True,
                   routes=[{"name": "all", "to": ["files", {"mqtt": "{topic}"}]}]).start()
    return far, net.node("edge", listener=True, upstreams={"far": [far.link]},
                         routes=[{"name": "shop", "topics": ["shop/#"], "to": ["far"]}], **edge).start()


def test_both_sites_share_their_syncs_and_all_messages_arrive_in_order(net):
    far, edge = sites(net)
    subscribers = [Session(node.mqtt_port, "subscriber", clean=True) for node in (edge, far)]
    for subscriber in subscribers:
        subscriber.subscribe("shop/#", 0)
    devices = Devices(edge)
    with Trace(edge) as at_edge, Trace(far) as at_far:
        seconds = devices.publish(MESSAGES)
    assert acknowledged_after_their_syncs(at_edge.calls) == MESSAGES
    check_budget(at_edge, seconds)
    check_budget(at_far, seconds)

    def by_device(payloads):
        return sorted(payloads, key=lambda payload: int(payload[-5:]) % DEVICES)

    def stored():
        return re.findall(rb"reading-\d{5}", b"".join(readers.lines(far.events_dir, "shop")))
    for subscriber in subscribers:
        assert by_device(subscriber.message().payload for _ in devices.sent) == by_device(devices.sent)
    wait_until(lambda: len(stored()) >= len(devices.sent), 10)
    assert by_device(stored()) == by_device(devices.sent)


def test_messages_without_a_subscriber_at_their_gateway_are_synced_first_and_arrive_once(net):
    far, edge = sites(net)
    subscriber = Session(far.mqtt_port, "subscriber", clean=True)
    subscriber.subscribe("shop/#", 0)
    devices = Devices(edge)
    with Trace(edge) as at_edge:
        devices.publish(MESSAGES)
    assert acknowledged_after_their_syncs(at_edge.calls) == MESSAGES
    assert sorted(subscriber.message().payload for _ in devices.sent) == devices.sent

    # The target's cursor has kept up, so a crash at rest repeats nothing.
    far.kill()
    subscriber = Session(far.start().mqtt_port, "subscriber", clean=True)
    subscriber.subscribe("shop/#", 0)
    devices.publish(1)
    assert subscriber.message().payload == devices.sent[-1]


def test_bursts_of_one_device_are_synced_first_and_keep_their_order(net):
    """Messages without a local subscriber travel in runs. The others, and a DISCONNECT behind them, must not overtake."""
    far, edge = sites(net)
    remote, local = (Session(node.mqtt_port, "subscriber", clean=True) for node in (far, edge))
    remote.subscribe("shop/#", 0)
    local.subscribe("shop/local", 0)
    device, sent = Session(edge.mqtt_port, "device", clean=True), [b"reading-%05d" % n for n in range(1, MESSAGES + 1)]
    packets = [wire.publish(4, "shop/far" if n % 7 else "shop/local", payload, 1, n) for n, payload in enumerate(sent, 1)]
    with Trace(edge) as trace:
        for first in range(0, MESSAGES - 20, 20):
            device.send(b"".join(packets[first:first + 20]))
            for number in range(first + 1, first + 21):
                device.expect("puback", id=number)
    assert acknowledged_after_their_syncs(trace.calls) == MESSAGES - 20
    device.send(b"".join(packets[-20:]) + wire.disconnect(4))
    assert [remote.message().payload for _ in sent] == sent


def groups(node):
    return int(re.search(r'commit_duration_seconds_count{store="events"} (\d+)', metrics(node))[1])


def test_commands_in_quick_succession_share_their_syncs(net):
    with contextlib.closing(Shops(net)) as shops:
        centre = shops.datacenter(SHOPS)
        gateway = shops.gateway(centre)
        wait_subscribed(gateway)
        device, sent = shops.client(gateway, DOOR), [b"%d" % number for number in range(3000)]
        application = Session(centre.mqtt_port, "application", clean=True)

        def publish(numbers):
            """Returns the number of intervals of 8 ms that the application has taken."""
            began = time.monotonic()
            for number in numbers:
                application.send(wire.publish(4, DOOR, sent[number], 1, number + 1))
                time.sleep(0.001)
            intervals = (time.monotonic() - began) / 0.008
            expect(device, *sent[:numbers.stop])
            return intervals
        publish(range(2000))  # a connection is answered at once in its first second
        before = groups(gateway)
        intervals = publish(range(2000, 3000))
        assert 0 < groups(gateway) - before <= 4 * intervals, "each batch is stored, published and deleted in a few groups"


def test_retained_messages_for_an_offline_session_share_their_syncs(net):
    node = net.node("one", listener=True, broker={"workers": 2}).start()
    away = Session(node.mqtt_port, "away")
    away.subscribe("shop/#", 1)
    away.disconnect()
    devices = Devices(node, retain=True)
    with Trace(node) as trace:
        seconds = devices.publish(MESSAGES)
    check_budget(trace, seconds)
    node.kill(mid_flight=True)
    back = Session(node.start().mqtt_port, "away")
    assert sorted(back.message().payload for _ in devices.sent) == devices.sent


def test_without_an_interval_each_acknowledgement_is_synced_at_once(net):
    _, edge = sites(net, node={"sync_interval": "0s"})
    devices = Devices(edge)
    with Trace(edge) as trace:
        devices.publish(MESSAGES)
    assert acknowledged_after_their_syncs(trace.calls) == MESSAGES
    unsynced = False
    for call in trace.calls:
        if re.match(WRITES + r"\(\d+<[^>]*\.seg>", call):
            assert not unsynced, "a group was written before the sync of the previous one"
            unsynced = True
        unsynced = unsynced and not is_commit(call)
