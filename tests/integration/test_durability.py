"""kill -9 cannot show this, because the kernel keeps written data: no acknowledgement is sent before its bytes are
synced. Observed from outside, in the order of the system calls."""
import os
import re
import subprocess

from harness import link, readers, writers
from harness.system_calls import SENDS, WRITES, Trace, needs_strace, unhex
from harness.waiting import patience, wait_until
import pytest

pytestmark = needs_strace


def check_order(calls, data_file, acknowledgement, commit_key):
    """Each time an acknowledgement is sent, all that was written to the data file before is durable: synced in that file before
    its commit, or copied into the commit. The commit, a record with `commit_key` in the store's journal, is synced. Other
    records, such as cursors, come at any time. Returns the number of acknowledgements, and that of syncs of the data file."""
    dirty, journal, uncommitted, count, syncs = {}, {}, False, 0, 0
    for call in calls:
        path = (re.search(r"^\w+\(\d+<([^>]*)>", call) or [None, ""])[1]
        data = bytes.fromhex((re.search(r'"((?:\\x[0-9a-f]{2})*)"', call) or [None, ""])[1].replace("\\x", ""))
        if re.match(WRITES + r"\(", call) and re.search(data_file, path):
            dirty.setdefault(path, []).append(data)
            journal, uncommitted = {}, True
        elif re.match(WRITES + r"\(", call) and path.endswith(".jnl"):
            journal[path] = journal.get(path, b"") + data
        elif re.match(r"f(?:data)?sync\(", call) and re.search(data_file, path):
            assert path not in dirty or commit_key not in b"".join(journal.values()), f"committed before the sync of {path}"
            syncs += dirty.pop(path, None) is not None
        elif re.match(r"f(?:data)?sync\(", call) and commit_key in (records := journal.pop(path, b"")):
            assert all(data in records for writes in dirty.values() for data in writes), f"neither synced nor copied: {dirty}"
            dirty, uncommitted = {}, False
        elif re.match(SENDS + r"\(", call) and re.search(acknowledgement, call):
            assert not uncommitted, f"acknowledged before the sync of the commit: {call[:200]}"
            count += 1
    return count, syncs


# The first frame of a send: length, version 1, type 6, reserved.
ACK = r'"(?:\\x[0-9a-f]{2}){4}\\x01\\x06\\x00\\x00'
PUBACK = r'"\\x40\\x02'


@pytest.mark.parametrize("folder", ["data/events", "events"])
def test_a_receiver_acknowledges_what_is_on_disk(net, folder):
    far = net.receiver("far", dir=net.folder / "far" / folder)
    far.start()
    peer = link.Peer.resumed(far.link_port)
    at = 0
    with Trace(far) as trace:
        # One at a time, so that nothing else is being written while an acknowledgement leaves.
        for n in range(20):
            payload = b"line %02d\n" % n * (5000 if n == 10 else 1)  # one is too large for a copy
            peer.send_events(link.events("clicks", payload, at, peer.node))
            at += len(payload)
            while link.read_ack(peer.wait_for(link.ACK)[1])["accepted"][-1][1] < at:
                pass
    acknowledged, syncs = check_order(trace.calls, r"/clicks/clicks-", ACK, b"f/totals")
    assert acknowledged == 20
    assert syncs == 20 if folder == "events" else 2 <= syncs <= 1 + far.status()["files"]["chunks"]
    peer.close()
    net.stop()


def test_puback_follows_the_spools_sync(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], listener=True, routes=[
        {"name": "all", "to": ["next"]}, {"name": "pay", "topics": ["pay/#"], "to": ["next"]}])
    edge.start()  # no receiver: nothing but the spool is written
    publish = ["mosquitto_pub", "-p", str(edge.mqtt_port), "-t", "pay/1", "-q", "1", "-m"]
    subprocess.run([*publish, "first"], check=True, timeout=patience(10))
    with Trace(edge) as trace:
        for n in range(5):
            subprocess.run([*publish, f"m{n}"], check=True, timeout=patience(10))
    assert check_order(trace.calls, r"/spool/", PUBACK, b"s/pay/end") == (5, 0)
    far.start()
    net.wait_drained(flush=False)
    net.stop()


def test_a_start_restores_the_unsynced_end_of_a_spool(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], listener=True, routes=[
        {"name": "all", "to": ["next"]}, {"name": "pay", "topics": ["pay/#"], "to": ["next"]}]).start()
    synced = {}
    for n, qos in enumerate("1101000"):
        subprocess.run(["mosquitto_pub", "-p", str(edge.mqtt_port), "-t", "pay/1", "-q", qos, "-m", f"m{n}"], check=True,
                       timeout=patience(10))
        wait_until(lambda n=n: sum(row["in"] for row in edge.status()["routes"]) > n, 10)
        synced = synced or {path: path.stat().st_size for path in edge.data.glob("spool/pay/*.seg")}
    edge.kill(mid_flight=True)
    (segment, size), = synced.items()
    os.truncate(segment, size)  # as a power cut may do
    edge.start()
    far.start()
    net.wait_drained(flush=False)
    assert re.findall(rb"m\d", b"".join(readers.lines(far.events_dir, "pay"))) == [b"m%d" % n for n in range(7)]
    net.stop()


def test_a_source_file_is_synced_whenever_it_has_grown(net):
    edge = net.edge("edge", [net.receiver()], agent={"rotate_age": "1h"}).start()  # the receiver stays away
    with Trace(edge) as trace:
        for number in range(2):
            writers.append_lines(edge.source_dir / "clicks/a.log", "s", number, 1)
            wait_until(lambda number=number: edge.status()["agent"]["syncs"] > number, 60, edge.status)
    assert sum(call.startswith("fdatasync") and "clicks/a.log" in unhex(call) for call in trace.calls) == 2
