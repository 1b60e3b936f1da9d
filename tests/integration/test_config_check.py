"""`config check` and `status` name the mistakes that a node would accept without a word."""
import json

from harness import fleet
from harness.faketime import shifted_clock
from harness.levels import as_upgraded, finalize
from harness.managed import TO_FILES, wait_enrolled
from harness.pki import Pki
from harness.waiting import wait_until
import pytest


def check(node, *options):
    return node.command("config", "check", node.config_path, *options, seconds=60)


@pytest.fixture
def datacenter(net):
    pki = Pki(net, "pki")
    listeners = [{"name": name, "bind": f"127.0.0.1:{net.ports.take()}", "tls": name == "tls"} for name in ("tls", "plain")]
    node = net.node("dc", receiver={}, routes=TO_FILES, tls=pki.issue("dc"), listener=listeners,
                    api={"bind": f"127.0.0.1:{net.ports.take()}"})
    return node.start(), pki


@pytest.mark.parametrize("mistake, message", [
    ("mqtt", "`receiver.link`"), ("api", "`receiver.link`"), ("plain mqtt", "`receiver.link`"), ("no tls", "needs [tls]"),
    ("client", "has the role client")])
def test_connect_finds_a_peer_that_would_take_no_events(net, datacenter, mistake, message):
    dc, pki = datacenter
    address = {"mqtt": dc.tables["listener"][0]["bind"], "plain mqtt": dc.tables["listener"][1]["bind"],
               "api": dc.tables["api"]["bind"]}.get(mistake, dc.link)
    role = ["--role", "client"] if mistake == "client" else []
    tls = {} if mistake in ("no tls", "plain mqtt") else {"tls": pki.issue("edge", *role)}
    done = check(net.edge("edge", [dc], upstream={"addresses": [address]}, **tls), "--connect")
    assert done.returncode == 1 and message in done.stdout, done


def test_connect_leaves_no_gateway_in_the_list(net, datacenter):
    dc, pki = datacenter
    done = check(net.edge("edge", [dc], tls=pki.issue("edge")), "--connect")
    assert done.returncode == 0 and "connected to dc" in done.stdout, done
    assert fleet.gateways(dc) == {}


def test_connect_passes_managers_and_relays_until_the_key_is_revoked(shops):
    manager = shops.add_manager().start()
    gateways = [shops.add_gateway("shop-1").start(), shops.add_gateway("shop-2", via=shops.add_relay().start()).start()]
    wait_enrolled(*gateways)
    assert [check(one, "--connect").returncode for one in gateways] == [0, 0]
    assert fleet.verb(manager, "fleet", "revoke", "shop-1").returncode == 0
    wait_until(lambda: check(gateways[0], "--connect").returncode == 1, 30)


def test_a_star_in_a_topic_filter_has_a_note(net):
    node = net.edge("edge", [net.receiver()], listener=True,
                    routes=[{"name": "m", "topics": ["a/#", "sensors/*"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    done = check(node, "--deny-warnings", "--json")
    (note,) = [row for row in json.loads(done.stdout)["diagnostics"] if "*" in row["message"]]
    assert done.returncode == 0 and '"sensors/*"' in note["message"] and note["line"] > 0


def test_an_unfinalized_node_reminds_after_two_weeks(net):
    node = as_upgraded(net.edge("edge", [net.receiver().start()])).start()
    for days in (13, 15):
        node.stop()
        node.launch(**shifted_clock(f"+{days}d"))
        node.wait_ready()
        shown = fleet.verb(node, "status")  # once
        assert shown.returncode == 0 and ("NOTICE this node was upgraded" in shown.stdout) == (days == 15), shown
    finalize(node)
    assert "notices" not in node.status()
