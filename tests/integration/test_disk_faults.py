"""A disk that fails for a while: read errors, all calls, no space, an unmounted file system, a hang. Everything that was
acknowledged arrives once, and the node needs no help when the disk is back."""
import time

import pytest
from harness import readers, writers
from harness.disk_faults import FAULTS, disk  # noqa: F401
from harness.disks import alarm_codes
from harness.waiting import wait_until


def test_a_spool_that_cannot_be_read_for_seconds_loses_nothing(net, disk):
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay])
    failing = disk(relay)
    failing.start()
    edge.start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 20_000)
    wait_until(lambda: relay.route("all")["in"] == 20_000, 30, relay.status)
    wait_until(edge.idle, 30)
    failing.fail("read", relay.data / "spool")
    far.start()
    wait_until(lambda: "spool_unreadable" in alarm_codes(relay), 10, relay.status)
    time.sleep(3)
    failing.heal()
    wait_until(lambda: relay.route("all")["queued"] == 0, 60, relay.status)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 20_000})
    assert relay.route("all")["dropped"] == 0
    wait_until(lambda: not alarm_codes(relay), 10, relay.status)
    net.stop()


@pytest.mark.parametrize("kind", FAULTS)
@pytest.mark.parametrize("victim", ["relay", "far"])
def test_live_events_survive_a_failing_disk(net, disk, rng, kind, victim):
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay])
    failing = disk({"relay": relay, "far": far}[victim])
    failing.start()
    for node in (far, relay, edge):
        if not node.running():
            node.start()
    producer = writers.Producer(edge.source_dir / "clicks", 20_000, 4_000, rng)
    producer.start()
    for _ in range(2):
        time.sleep(0.5)
        failing.fail(kind, failing.node.folder)
        time.sleep(1.5)
        failing.heal()
    written = producer.finish()
    assert failing.node.running(), failing.node.log()[-3000:]
    net.wait_drained(60, written=written, flush=False)
    readers.check_once([readers.lines(far.events_dir, "clicks")], written)
    for node in (edge, relay, far):
        node.balanced()
    net.stop()


def test_a_node_that_starts_on_a_failing_disk_loses_nothing(net, disk):
    """The start waits while the disk fails, and goes on by itself. Without its file system it may also end."""
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay])
    failing = disk(relay)
    failing.start()
    edge.start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 5_000)
    wait_until(lambda: relay.route("all")["in"] == 5_000, 30, relay.status)
    wait_until(edge.idle, 30)
    for kind in ("read", "all", "gone"):
        relay.stop()
        failing.fail(kind, relay.data)
        relay.launch(LD_PRELOAD=str(failing.library), PH_DISK_FAULT=str(failing.control))
        if kind == "gone":
            wait_until(lambda: not relay.running() or "posthouse_ready" in relay.log(), 20, relay.log)
            failing.heal()
        else:
            wait_until(lambda: "disk_failing" in alarm_codes(relay), 20, relay.log)
            failing.heal()
            relay.wait_ready()
        relay.end()
        failing.start()
    far.start()
    wait_until(lambda: relay.route("all")["queued"] == 0, 60, relay.status)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 5_000})
    net.stop()


def test_lines_count_as_delivered_only_when_the_files_have_them(net, disk):
    node = net.node("gw", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"]}])
    failing = disk(node)
    failing.start()
    failing.fail("write", node.events_dir)
    writers.append(node.source_dir / "a.log", b"one\ntwo\n")
    node.wait_log("files_target_waits")
    row = node.route("all")  # once
    assert (row["delivered"], row["queued"]) == (0, 2)
    failing.heal()
    node.wait_idle(flush=False)
    assert readers.lines(node.events_dir, "a") == [b"one", b"two"]
    assert node.total("delivered") == 2
