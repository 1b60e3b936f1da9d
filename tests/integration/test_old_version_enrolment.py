"""Restores, copies and wrong clocks in a fleet with nodes of release 0.2.0."""
from harness import previous
from harness.fleet_verbs import must, run
from harness.identities import UNKNOWN, alarm_codes, back_up, certificates, copy_card, renew_at, restore, start_at, wait_states
from harness.managed import wait_alarm, wait_enrolled
import pytest


@pytest.fixture
def old(program):
    def with_old_program(node):
        node.program = previous.BY_VERSION["0.2.0"].program(program)
        return node
    return with_old_program


@pytest.mark.parametrize("older", ["relay", "shop-1", "relay shop-1"])
def test_a_forgotten_gateway_is_adopted(shops, program, old, older):
    manager = shops.add_manager().start()
    back_up(manager)
    relay = shops.add_relay()
    gateway = shops.add_gateway("shop-1", via=relay)
    for node in (relay, gateway):
        (old(node) if node.name in older else node).start()
    wait_enrolled(gateway)
    restore(manager, new_disk=True)
    gateway.restart()
    if older == "relay shop-1":
        wait_alarm(manager, UNKNOWN, "update its relay")
        assert "update its relay" in run(manager, "fleet", "adopt", "shop-1").stderr
        relay.program = program
        relay.restart()
    wait_states(manager, "shop-1 unknown")
    must(manager, "fleet", "adopt", "shop-1")
    gateway.wait_log("certificate_installed", 60)
    shops.write(gateway)
    shops.check_delivered()


def test_an_old_gateway_with_a_late_clock_connects_and_its_copy_gets_a_new_key(shops, old):
    manager = shops.add_manager().start()
    gateway, copy = (old(shops.add_gateway(name)) for name in ("shop-1", "shop-2"))
    wait_enrolled(gateway.start())
    gateway.stop()
    copy_card(gateway, copy)
    copy.start().wait_log("certificate_installed", 60)
    assert len({row["key"] for row in certificates(manager)}) == 2
    shops.net.stop()
    renew_at(shops, manager, 10)
    start_at(manager, 10)
    shops.write(start_at(gateway, 5))
    shops.check_delivered()


def test_an_old_manager_gets_no_request_that_it_refuses(shops, old):
    manager = old(shops.add_manager()).start()
    gateway = shops.add_gateway("shop-1", via=shops.add_relay().start()).start()
    wait_enrolled(gateway)
    shops.write(gateway)
    shops.check_delivered()
    assert manager.status()["fleet"]["requests_refused"] == 0 and "clock_offset" not in alarm_codes(gateway)
