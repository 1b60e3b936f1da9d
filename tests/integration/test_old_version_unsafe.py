"""Upgrades and rollbacks with the real program of the last release, and a file with an error of safety that 0.4.0 accepted."""
import contextlib
import subprocess

from harness import levels, previous
from harness.appending import append, wait_lines
from harness.peer_tables import RELAY_TABLES, check_only_unlisted_nodes_wait
from harness.shops import Shops
from harness.unsafe_file import REPAIRED, UNSAFE, boot, confines_meters, unsafe_alarms
from harness.waiting import wait_until
import pytest


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@pytest.fixture
def before(gateway, old, tmp_path):
    """A gateway that runs the last release with the unsafe file, which that one has found at its own upgrade."""
    previous.unpack(previous.BY_VERSION["0.4.0"].recordings / "site.tar.xz", tmp_path)
    gateway.tables["node"]["data_dir"] = tmp_path / "far/data"
    gateway.file.write_text(gateway.text(broker=UNSAFE))
    assert boot(gateway, old), gateway.systemd.log()
    return gateway


@pytest.mark.parametrize("finalized", [False, True], ids=["not finalized", "finalized"])
def test_the_node_survives_upgrade_reboot_repair_and_rollback(before, old, program, finalized):
    found = before.file.read_text()
    if finalized:
        subprocess.run([old, "upgrade", "finalize", "--config", before.file], check=True)
    for _ in range(2):
        assert boot(before, program), before.systemd.log()
        assert wait_until(lambda: unsafe_alarms(before))[0]["severity"] == "critical" and not confines_meters(before)
    assert before.run("check")[0] == 2 and before.run("apply", "--no-confirm", text=found + "# edited\n")[0] == 2
    assert before.run("apply", "--no-confirm", text=before.text(broker=REPAIRED))[0] == 0
    wait_until(lambda: not unsafe_alarms(before))
    assert confines_meters(before)
    assert boot(before, old) and confines_meters(before)


def test_a_second_upgrade_finds_the_file_of_its_moment(gateway, old, program):
    gateway.file.write_text(gateway.text(broker=REPAIRED))
    assert boot(gateway, old) and boot(gateway, program) and boot(gateway, old)
    second = gateway.text(broker={**UNSAFE, "inflight_max": 7})
    gateway.file.write_text(second)
    assert boot(gateway, program) and boot(gateway, program) and gateway.file.read_text() == second
    gateway.file.write_text(second + "# edited\n")
    assert not boot(gateway, program)


def test_a_change_that_waits_during_the_upgrade_of_a_package_can_be_reverted(before, program):
    found = before.file.read_text()
    assert before.run("apply", "--confirm", "1h", text=before.text(broker=REPAIRED))[0] == 0
    before.systemd.end()
    before.program, before.environment = program, before.systemd.install(program, before.file)
    assert before.systemd.restart() == 0
    assert before.run("revert")[0] == 0 and before.file.read_text() == found
    wait_until(lambda: unsafe_alarms(before))


def test_an_upgraded_datacenter_masks_the_events_of_its_edges_and_drops_none(net, old, program):
    filters = [{"keep": "ERROR"}, {"mask": r"pw=(?P<secret>\S+)"}]
    dc = net.node("dc", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"], "filter": filters}])
    levels.at_level(dc, "0.4.0").program = old
    dc.start().stop()
    dc.program = program
    edge = net.edge("edge", [dc])
    net.start()
    append(edge.source_dir / "a.log", "INFO pw=1\n")
    append(dc.source_dir / "own.log", "INFO pw=1\nERROR\n")
    assert wait_lines(dc, "a", 1) == ["INFO pw=***"]
    assert wait_lines(dc, "own", 1) == ["ERROR"]
    wait_until(lambda: unsafe_alarms(dc))


@pytest.mark.parametrize("relay_table", RELAY_TABLES)
def test_only_the_events_of_an_old_node_without_a_table_wait(net, old, relay_table):
    with contextlib.closing(Shops(net)) as site:
        check_only_unlisted_nodes_wait(net, site, relay_table, old)
