"""Fleets whose nodes run the real program of the previous release, and this one."""
import subprocess

from harness import fleet, levels, previous
from harness.fleet_devices import Devices
from harness.fleet_scenarios import check_missed_rotations, check_replacement_behind_relay, check_signed_names
from harness.fleet_verbs import must
from harness.identities import back_up, restore, wait_states
from harness.managed import wait_enrolled
from harness.waiting import wait_until
import pytest


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


@pytest.mark.parametrize("older", ["manager", "relay"])
def test_gateways_of_both_versions_enrol_take_a_plan_and_deliver(shops, program, old, older):
    manager, relay = shops.add_manager(), shops.add_relay()
    {"manager": manager, "relay": relay}[older].program = old
    manager.start()
    relay.start()
    gateways = [shops.add_gateway(name, "--allow", "config", via=relay) for name in ("shop-old", "shop-new")]
    gateways[0].program = old
    for one in gateways:
        wait_enrolled(one.start())
        shops.start_agent(one)
    shops.write(*gateways)
    shops.roll_out(gateways)
    shops.wait_phases("done", "done")
    shops.write(*gateways)
    shops.check_delivered()
    versions = {node.name: previous.version_of(node.program) for node in (relay, *gateways)}
    wait_until(lambda: {name: row["version"] for name, row in fleet.gateways(manager).items()} == versions, 60, step=0.2)


def test_devices_pass_an_old_relay_and_survive_a_rollback(shops, old):
    shops.add_manager().start()
    relay, devices = shops.add_relay(), Devices(shops)
    relay.program = old
    shop = levels.as_upgraded(devices.add_gateway("shop-1", via=relay.start())).start()
    wait_enrolled(shop)
    shops.describe([shop])
    devices.save_keys()
    devices.apply("import", text="gateway,name,credential\nshop-1,press,\nshop-1,till,password\nshop-1,stolen,password\n")
    devices.settle()
    devices.revoke("shop-1", "stolen")
    devices.settle()

    def admitted():
        return [name for name in ("press", "till", "stolen") if devices.admits(shop, devices.credential(f"shop-1/{name}"))]
    assert admitted() == ["press", "till"]
    shop.program = old
    shop.restart()
    assert admitted() == ["press", "till"]


def test_a_manager_keeps_its_fleet_over_an_upgrade_and_a_rollback(shops, program, old):
    manager, gateways = shops.add_manager(), []
    manager.program = old
    manager.start()
    for number, next_program in enumerate((program, old, program)):
        gateways += shops.start_gateways(f"shop-{number}")
        shops.roll_out(gateways, site=f"site-{number}")
        shops.write(*gateways)
        previous.switch(manager, next_program)
        shops.wait_phases(*["done"] * len(gateways))
        assert {one.status()["site"] for one in gateways} == {f"site-{number}"}  # once
    shops.check_delivered()


def test_an_old_gateway_takes_the_template_that_it_missed_and_a_plan_finalizes_its_next_version(shops, program, old):
    shops.add_manager().start()
    (first,) = shops.start_gateways("shop-1", allow="config,update")
    late = shops.add_gateway("shop-2", "--allow", "config,update")
    late.program = old
    shops.roll_out([first, late])
    shops.wait_phases("done", "pending")
    shops.roll_out([first, late], template=None, finalize=True)
    shops.start_agent(late.start())
    shops.wait_phases("done", "done")
    assert late.status()["site"] == "planned"  # once
    shops.write(first, late)
    shops.kill_agent("shop-2")
    assert levels.level_of(previous.switch(late, program)) == levels.OLD
    shops.start_agent(late)
    shops.roll_out([first, late], template=None, finalize=True)
    shops.wait_phases("done", "done")
    assert levels.level_of(late) == levels.CURRENT
    shops.check_delivered()


@pytest.mark.parametrize("older", ["relay", "shop-1"])
def test_a_forgotten_gateway_is_adopted(shops, old, older):
    manager = shops.add_manager().start()
    back_up(manager)
    relay = shops.add_relay()
    gateway = shops.add_gateway("shop-1", via=relay)
    {"relay": relay, "shop-1": gateway}[older].program = old
    relay.start()
    wait_enrolled(gateway.start())
    restore(manager, new_disk=True)
    gateway.restart()
    wait_states(manager, "shop-1 unknown")
    must(manager, "fleet", "adopt", "shop-1")
    gateway.wait_log("certificate_installed", 60)
    shops.write(gateway)
    shops.check_delivered()


def test_a_gateway_gets_the_signed_names_and_no_others(shops, old):
    check_signed_names(shops, old)


def test_a_gateway_that_missed_two_rotations_catches_up(shops, old):
    check_missed_rotations(shops, old)


def test_with_permission_a_replacement_behind_a_relay_needs_no_operator(shops, cloud, old):
    check_replacement_behind_relay(shops, cloud, old)


def test_an_old_gateway_accepts_an_invitation_with_commands(net, old):
    manager, seed = net.node("fra", listener=True).start(), net.folder / "seed"
    address = ("--address", f"127.0.0.1:{net.ports.take()}")
    must(manager, "fleet", "setup", net.folder / "keys", "--names", "shop-*", *address)
    text = must(manager, "fleet", "invite", "shop-1", seed, *address)["configuration"].replace("/etc/posthouse/tls", str(seed))
    done = subprocess.run([old, "config", "check"], input=text, text=True, capture_output=True)
    assert "subscribe" in text and done.returncode == 0, done.stdout + done.stderr
