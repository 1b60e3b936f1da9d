"""The names of origins behind relays, with the real program of the previous release on the path."""
import pytest

from harness import previous
from harness.previous import switch
from harness.relayed import Relayed, stored, wait_rows


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def test_each_step_of_an_upgrade_and_of_a_rollback_loses_nothing(net, program, old):
    sites = Relayed(net)
    dc = sites.datacenter()
    relay = sites.relay(dc)
    shop = sites.shop(relay)
    for node in net.nodes:
        node.program = old
    net.start()
    steps = [*((node, program) for node in (dc, relay, shop)), *((node, old) for node in (shop, relay, dc))]
    for step, (node, release) in enumerate(steps, 1):
        switch(node, release)
        sites.send(shop, 10)
        assert stored(dc, 10 * step) == {("shop-1", "shop-1"): 10 * step}
        wait_rows(dc, {"shop-1": ("complete", 10 * step, 0)})
    assert "events_missing" not in dc.log(whole=True)
