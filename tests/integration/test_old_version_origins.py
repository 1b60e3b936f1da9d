"""The names of origins behind relays, with the real program of the previous release on the path."""
import pytest

from harness import previous
from harness.appending import alarms
from harness.deployment_audit import audit
from harness.previous import switch
from harness.relayed import Relayed, stored, wait_rows
from harness.reloads import changed, reload
from harness.waiting import wait_until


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
    for step, node in enumerate([dc, relay, shop], 1):
        sites.send(shop, 10)
        assert stored(dc, 10 * step) == {("shop-1", "relay-1"): 10 * step}
        if node is not dc:
            wait_rows(dc, {relay.status()["node_id"]: ("unknown", 10 * step, 0), "shop-1": ("unknown", 0, 0)})
        switch(node, program)
    sites.send(shop, 5)
    assert stored(dc, 35) == {("shop-1", "relay-1"): 30, ("shop-1", "shop-1"): 5}
    wait_rows(dc, {"shop-1": ("complete", 35, 0)})

    switch(relay, old)  # the datacenter still has the statement
    sites.send(shop, 5)
    assert stored(dc, 40)["shop-1", "shop-1"] == 10
    switch(dc, old)
    sites.send(shop, 5)
    assert stored(dc, 45)["shop-1", "relay-1"] == 35
    switch(dc, program)
    wait_rows(dc, {"shop-1": ("complete", 45, 0)})
    assert "events_missing" not in dc.log(whole=True)


def test_an_old_gateway_is_unknown_and_hides_no_loss_of_a_new_one(net, old):
    """As many events of the old one arrive as the new one loses."""
    sites = Relayed(net)
    dc = sites.datacenter()
    relay = sites.relay(dc)
    new, earlier = sites.shop(relay), sites.shop(relay, name="shop-2")
    earlier.program = old
    net.start()
    sites.send(new, 10)
    wait_rows(dc, {"shop-1": ("complete", 10, 0)})
    sites.send(earlier, 30)
    assert stored(dc, 40) == {("shop-1", "shop-1"): 10, ("shop-2", "relay-1"): 30}
    wait_rows(dc, {"shop-1": ("complete", 10, 0), "shop-2": ("unknown", 0, 0)})
    assert dc.command("audit", "--path", "-c", str(dc.config_path)).returncode == 3  # once

    reload(relay, changed(relay.tables, {"upstream": {"addresses": [f"127.0.0.1:{net.ports.take()}"]}}))
    relay.write_config()
    sites.lose(new, 30, at=relay)
    wait_until(lambda: "30 events missing" in alarms(dc).get("events_missing", ""), 90, lambda: audit([dc]))
