"""Upgrade, rollback and links with the real program of the previous release (appliance/store/docs/disk_formats.md)."""
import itertools
import subprocess
import sys

from harness import far_update, levels, previous, readers, recorded_pipeline, recorded_site, writers
from harness.client import Session
from harness.net import QUICK_AGENT
from harness.recorded_site import publish, stored_numbers
from harness.waiting import wait_until
import pytest

PATHS = [path for path in itertools.product(["old", "new"], repeat=3) if len(set(path)) == 2]


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def test_the_listing_of_the_release_is_that_of_its_program(old, tmp_path):
    previous.LAST.unpack_sources(tmp_path)
    interface = previous.TREE / "tests/interface"
    done = subprocess.run([sys.executable, interface, "verify", old, tmp_path,
                           interface / f"releases/{previous.LAST.version}.txt"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_an_upgrade_loses_nothing(net, program, old):
    with recorded_site.site(net) as site:
        site.fill(old)
        site.check(program)


def test_a_rollback_loses_nothing(net, program, old):
    with recorded_site.site(net) as site:
        site.create(old)
        site.fill(program)
        site.check(old)


def test_a_rollback_after_a_kill_reuses_no_position_of_the_tail(net, program, old):
    """The receiver has messages that the edge has not written. If later ones got their positions, it would drop them."""
    far = net.receiver()
    edge = net.edge("edge", [far], listener=True, routes=[
        {"name": "pay", "topics": ["pay"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    edge.host, edge.program = "127.0.0.1", old
    net.start()
    acknowledged = set()
    for first in range(0, 500, 100):
        edge.stop()
        edge.program = program
        edge.start()
        device = Session(edge.mqtt_port, "device", clean=True)
        for number in range(first, first + 50):  # the first ones make the reservation
            device.publish("pay", b"%d" % number)
            if number == first + 9:
                wait_until(lambda last=number: b"%d" % last in readers.lines_so_far(far.events_dir, "pay"))
        wait_until(lambda last=number: b"%d" % last in readers.lines_so_far(far.events_dir, "pay"), step=0.002)
        edge.kill(mid_flight=True)
        edge.program = old
        edge.start()
        publish(edge, "pay", range(first + 50, first + 100))
        acknowledged |= set(range(first + 50, first + 100))
        wait_until(lambda: acknowledged <= set(map(int, readers.lines_so_far(far.events_dir, "pay"))))
    assert stored_numbers(far, "pay", 500) == list(range(500))
    assert edge.route("pay")["in"] < 500, "no kill has met an unwritten message"


def test_the_data_of_both_programs_survive_a_rollback(net, program, old):
    with recorded_site.site(net) as site:
        site.fill(old)
        status = site.add(program)
        assert status["data_level"] == levels.OLD
        assert [one for one in status["awaiting_finalize"] if "compresses its copies" not in one] == []
        site.check(old)


@pytest.mark.parametrize("level", previous.LAST.continues)
def test_a_rollback_loses_nothing_of_a_directory_that_had_a_lower_level(net, program, old, level):
    """The directories get data of the release of that level, of the old program, of the new one, and of the old one again."""
    with recorded_site.site(net) as site:
        site.load(previous.continued(previous.LAST, level).recordings)
        waiting = site.add(program)["awaiting_finalize"]
        after_rollback = site.add(old)["awaiting_finalize"]
        again = site.add(program)["awaiting_finalize"]
        assert any("unconfirmed chunks" in rule for rule in waiting)
        rules = {one for one in waiting if "compresses its copies" not in one}  # a format, which the old program does not know
        assert rules <= set(after_rollback) & set(again), "a rollback is no consent to the rules that delete data"
        site.check(old)


def test_a_rollback_loses_no_event_of_inputs_and_log_trees(program, old, tmp_path):
    for name in ("new", "old"):
        (tmp_path / name).mkdir()
    with previous.neutral_net(program, tmp_path / "new") as net:
        recorded_pipeline.add(net, net.program, previous.LAST.recordings, tmp_path)
    with previous.neutral_net(program, tmp_path / "old") as net:
        recorded_pipeline.check(net, old, tmp_path)


@pytest.mark.parametrize("ack_before", ["local", "far"])
def test_after_an_update_only_requested_far_acknowledgements_are_awaited(net, old, ack_before):
    far_update.check(net, old, ack_before)


@pytest.mark.parametrize("path", PATHS, ids="-".join)
@pytest.mark.parametrize("dedup", ["fast", "strict"])
def test_a_mixed_path_carries_each_event_once_through_crashes_and_upgrades(net, program, old, path, dedup):
    """`path` has the programs of receiver, relay and edge. Each node crashes twice, and is new after the second time."""
    upstream = {"dedup": dedup, "compress": "zstd"}
    far = net.receiver()
    relay = net.relay("relay", [far], upstream=upstream)
    edge = net.edge("edge", [relay], agent=QUICK_AGENT, upstream=upstream, listener=True, routes=[
        {"name": "pay", "topics": ["pay"], "to": ["next"], "ack": "far"}, {"name": "all", "to": ["next"]}])
    edge.host = "127.0.0.1"
    for node, age in zip(net.nodes, path):
        node.program = old if age == "old" else program
    net.start()
    for step, node in enumerate(net.nodes * 2):
        writers.append_lines(edge.source_dir / f"clicks/{step}.log", f"s{step}", 0, 1000)
        publish(edge, "pay", range(step * 20, step * 20 + 20))
        node.kill(mid_flight=True)
        if step >= len(path):
            node.program = program
        node.start()
    assert stored_numbers(far, "pay", 120) == list(range(120))
    net.wait_drained()
    readers.check_once([readers.lines(far.events_dir, "clicks")], {f"s{step}": 1000 for step in range(6)})
    net.stop()
