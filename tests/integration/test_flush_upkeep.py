"""The flush with `upkeep_only`, which is the barrier of Node.rest(). A frozen or killed node can make up for nothing, so what
a test finds afterwards was done at the barrier."""
import signal
import time

import pytest

from harness import readers, writers
from harness.disk_faults import disk  # noqa: F401
from harness.output_servers import Http
from harness.path_audit import deliver, has_row
from harness.reloads import reload
from harness.waiting import wait_until


def write(edge, number):
    writers.append_lines(edge.source_dir / "a/1.log", "s", number, 1)


@pytest.mark.parametrize("reachable", [False, True])
def test_it_needs_no_target_and_sends_no_partial_batch(net, request, reachable):
    server = Http(net)
    request.addfinalizer(server.end)
    if reachable:
        server.start()
    edge = net.node("edge", agent={}, upstreams={"out": {**server.keys, "batch_interval": "1h"}},
                    routes=[{"name": "all", "to": ["out"]}]).start()
    write(edge, 0)
    wait_until(edge.waiting)
    report = edge.request("POST", "/flush", {"upkeep_only": True}).document
    assert report["ok"] and report["data"] == [], "no row may look like a delivery"
    assert edge.waiting() and not server.lines("a")
    assert edge.flush(1) == reachable


def test_written_events_have_their_acknowledgement_and_their_link(net):
    """So many events in a row use up the budget of syncs, and their acknowledgements wait for a shared one."""
    far = net.receiver()
    edge = net.edge("edge", [far])
    net.start()
    for count in range(1, 31):
        write(edge, count)
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, "a")) == count, step=0.002)
        far.freeze()
        assert (far.events_dir / "a/a_current").is_symlink()
        wait_until(lambda: edge.total("delivered") == count, step=0.002)
        far.thaw()


def test_retention_does_not_wait_for_its_next_round(net):
    far = net.receiver(category=[{"match": ["a"], "retain_age": "1s", "chunk_interval": "500ms"}])
    edge = net.edge("edge", [far])
    net.start()
    write(edge, 0)
    wait_until(lambda: edge.total("delivered") == 1)
    current = far.events_dir / "a/a_current"  # made after the first chunk, which already counts as delivered
    wait_until(lambda: current.exists() and current.stat().st_size == 0)
    time.sleep(1.1)  # the age of the closed chunk; rounds are 10 s apart
    assert far.rest()
    assert not readers.lines(far.events_dir, "a") and far.status()["files"]["expired_bytes"] == writers.LINE_BYTES


def test_the_receiver_gets_a_last_tally(net):
    far = net.receiver()
    edge = net.edge("edge", [far])
    net.start()
    deliver(edge, 100)
    edge.freeze()
    has_row([far], taken=100, arrived=100)


def test_the_history_of_alarms_is_on_disk(net):
    """Otherwise, the second change would wait 10 s for its write."""
    node = net.receiver().start()
    for _ in range(2):
        node.config_path.write_text("no setting")
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: node.status()["alarms"])
        assert node.rest()
        reload(node, node.tables)
    node.kill()
    history = node.start().request("GET", "/alarms?activated=false").document["data"]
    assert [alarm["name"] for alarm in history] == ["configuration_not_applied"] * 2


def test_a_frozen_node_and_a_hanging_disk_do_not_block_a_kill(net, disk):  # noqa: F811
    node = net.node("node", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"]}])
    failing = disk(node)
    failing.start().freeze()
    assert not node.rest()
    node.thaw()
    assert node.rest()
    failing.fail("hang", node.events_dir)
    write(node, 0)
    wait_until(lambda: node.total("in") == 1)
    assert not node.rest()
    failing.heal()
    node.kill()
    assert not node.running()
