"""Upgrades and rollbacks with the real program of the last release, and a file that has an error of safety now."""
import contextlib

from harness import config_api, levels, previous
from harness.appending import append, wait_lines
from harness.fleet_verbs import run
from harness.managed import TEMPLATE
from harness.peer_tables import RELAY_TABLES, check_only_unlisted_nodes_wait
from harness.shops import Shops
from harness.unsafe_file import REPAIRED, UNSAFE, boot, confines_meters, unsafe_alarms
from harness.waiting import wait_until
import pytest

RULES = "/authorization/sources/built_in_database/rules"


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@pytest.fixture
def before(gateway, old):
    """A gateway that runs the last release with the unsafe file."""
    gateway.file.write_text(gateway.text(broker=UNSAFE))
    assert boot(gateway, old) and gateway.run("check")[0] == 0
    return gateway


def test_the_node_survives_upgrade_reboot_repair_and_rollback(before, old, program):
    found = before.file.read_text()
    for _ in range(2):
        assert boot(before, program), before.systemd.log()
        assert wait_until(lambda: unsafe_alarms(before))[0]["severity"] == "critical" and not confines_meters(before)
    assert before.run("check")[0] == 2 and before.run("apply", "--no-confirm", text=found + "# edited\n")[0] == 2
    assert before.run("apply", "--no-confirm", text=before.text(broker=REPAIRED))[0] == 0
    wait_until(lambda: not unsafe_alarms(before))
    assert confines_meters(before)
    assert boot(before, old) and confines_meters(before)


@pytest.mark.parametrize("first", [UNSAFE, REPAIRED], ids=["unsafe", "safe"])
def test_a_second_upgrade_finds_the_file_of_its_moment(gateway, old, program, first):
    gateway.file.write_text(gateway.text(broker=first))
    assert boot(gateway, old) and boot(gateway, program) and boot(gateway, old)
    second = gateway.text(broker={**UNSAFE, "inflight_max": 7})
    assert gateway.run("apply", "--no-confirm", text=second)[0] == 0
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


def test_settings_that_the_api_has_stored_apply_until_the_api_repairs_them(net, old, program):
    node = net.node("single", listener=True)
    node.program = old
    config_api.answer(node.start(), "/apply", {"text": config_api.edited(node, broker=UNSAFE)})
    node.stop()
    node.program = program
    node.start()
    assert wait_until(lambda: unsafe_alarms(node))[0]["about"] == "cluster keys, error 1"
    assert config_api.ask(node, "/apply", {"text": config_api.edited(node, broker={**UNSAFE, "inflight_max": 7})})[0] == 400
    config_api.answer(node, "/apply", {"text": config_api.edited(node, broker=REPAIRED)})
    wait_until(lambda: not unsafe_alarms(node))
    config_api.answer(node, "/rollback", {"revision": 1})
    wait_until(lambda: unsafe_alarms(node))
    config_api.answer(node, "/rollback", {"revision": 2})
    levels.finalize(node)
    assert config_api.ask(node, "/rollback", {"revision": 1})[0] == 400


def test_a_stored_rule_without_effect_stays_and_raises_the_alarm(net, old, program):
    node = net.node("single", listener=True)
    node.program = old
    rule = {"permission": "allow", "topics": ["meters/%u/#"]}
    assert node.start().request("POST", RULES, rule).status == 201
    node.stop()
    node.program = program
    node.start()
    assert wait_until(lambda: unsafe_alarms(node))[0]["about"] == "rule 1 of `posthouse acl list`"
    assert node.request("POST", RULES, {"permission": "deny"}).status == 201
    wait_until(lambda: not unsafe_alarms(node))


def test_an_upgrade_during_the_soak_time_of_an_unsafe_plan_completes_it(net, shops, old, program):
    listener = f'[[listener]]\nbind = "127.0.0.1:{net.ports.take()}"\n'
    template = TEMPLATE + listener + '[[broker.acl]]\npermission = "allow"\ntopics = ["meters/%u/#"]\n'
    net.program = old
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    shops.roll_out([gateway], template=template, soak="10s")
    shops.wait_phases("soaking")
    shops.kill_agent("shop-1")
    net.program = program
    for node in (manager, gateway):
        node.stop()
        node.program = program
        node.start()
    planned = gateway.config_path.read_text()
    wait_until(lambda: unsafe_alarms(gateway))
    shops.start_agent(gateway)
    shops.wait_phases("done")
    assert gateway.config_path.read_text() == planned
    wait_until(lambda: "configuration_unsafe" in run(manager, "fleet", "status").stdout and
               'no_match = "deny"' in run(gateway, "fleet", "status").stdout, 30, step=0.5)
    assert "changes no decision" in shops.sign().stderr
    shops.roll_out([gateway], template=template + '[broker.authz]\nno_match = "deny"\n')
    wait_until(lambda: not unsafe_alarms(gateway), 90, shops.places)
    shops.wait_phases("done")


def test_an_upgraded_datacenter_masks_the_events_of_its_edges_and_drops_none(net, old, program):
    filters = [{"keep": "ERROR"}, {"mask": r"pw=(?P<secret>\S+)"}]
    dc = net.node("dc", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"], "filter": filters}])
    dc.program = old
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
