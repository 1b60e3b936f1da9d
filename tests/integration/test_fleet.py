"""A receiver lists its gateways, also those behind relays, and raises an alarm for a silent one."""
import contextlib
import datetime
import json
import os
import pathlib
import subprocess
import time

from harness import fleet, writers
from harness.cluster_admin import add_receivers
from harness.fleet import WATCH, alarms, gateways, verb, wait_states
from harness.node import UnixConnection
from harness.pki import Pki
from harness.tls_link import connect
from harness.waiting import eventually, patience, wait_until
import pytest

RULES = pathlib.Path(__file__).resolve().parents[2] / "config/monitoring/alerts.yml"
TO_FILES = [{"name": "all", "to": ["files"]}]
HOSTILE = b'"}\\\n\x1b[2J\xff/..'


def datacenter(net, receiver=None, **tables):
    return net.node("dc", receiver=receiver or {}, routes=TO_FILES, **{"fleet": WATCH, **tables})


def metrics(node):
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"], patience(30))) as api:
        api.request("GET", "/metrics")
        text = api.getresponse().read().decode()
    subprocess.run(["promtool", "check", "metrics"], input=text, text=True, check=True, timeout=patience(30))
    return dict(line.rsplit(" ", 1) for line in text.splitlines() if line.startswith("posthouse_fleet_"))


def assert_rule_fires(node, gateway, folder):
    """Evaluates the shipped rules on the present metrics of the node."""
    annotations = {"summary": f"The gateway {gateway} is silent",
                   "description": f"posthouse fleet show {gateway} has its last report."}
    (folder / "rules.json").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [{
        "interval": "1m",
        "input_series": [{"series": series, "values": f"{value}+0x2"} for series, value in metrics(node).items()],
        "alert_rule_test": [{"eval_time": "1m", "alertname": "PosthouseGatewaySilent", "exp_alerts": [
            {"exp_labels": {"gateway": gateway, "severity": "error"}, "exp_annotations": annotations}]}]}]}))
    subprocess.run(["promtool", "test", "rules", folder / "rules.json"], check=True, timeout=patience(30))


def test_a_gateway_behind_a_relay_is_listed_with_its_facts(net):
    pki = Pki(net, "pki")
    dc = datacenter(net, {"peer": [{"name": "relay", "relays": ["*"]}]}, tls=pki.issue("dc"))
    relay = net.relay("relay", [dc], tls=pki.issue("relay"))
    edge = net.node("shop-1", agent={}, node={"site": "ams"}, tls=pki.issue("shop-1"),
                    upstreams={"next": [relay.link], "lost": [f"127.0.0.1:{net.ports.take()}"]},
                    routes=[{"name": "all", "to": ["next", "lost"]}])
    writers.append(edge.source_dir / "clicks/1.log", b"line\n")
    net.start()
    wait_until(lambda: gateways(dc).get("shop-1", {}).get("alarms_count"), 60, lambda: str(gateways(dc)))

    row = json.loads(verb(dc, "fleet", "show", "shop-1", "--json").stdout)
    own = edge.status()
    assert (row["state"], row["site"], row["via"]) == ("online", "ams", "relay")
    assert (row["version"], row["node_id"]) == (own["version"], own["node_id"])
    assert row["alarms"] == [{"code": "upstream_unreachable", "severity": "error", "about": "upstream lost"}]
    assert {route["upstream"]: (route["state"], route["waiting_bytes"]) for route in row["routes"]} == {
        "next": ("ready", 0), "lost": ("unreachable", 5)}
    space = os.statvfs(edge.data)
    assert row["disk_free_bytes"] == pytest.approx(space.f_bavail * space.f_frsize, rel=0.5)
    printed = subprocess.run(["openssl", "x509", "-noout", "-enddate", "-dateopt", "iso_8601", "-in", edge.tables["tls"]["cert"]],
                             capture_output=True, text=True, check=True).stdout
    end = datetime.datetime.fromisoformat(printed.strip().split("=")[1])
    assert datetime.datetime.fromisoformat(row["certificate_expires_at"]) == end

    numbers = metrics(dc)
    assert numbers[f'posthouse_fleet_gateway_info{{gateway="shop-1",site="ams",version="{own["version"]}",via="relay"}}'] == "1"
    assert numbers['posthouse_fleet_gateway_certificate_expiry_timestamp_seconds{gateway="shop-1"}'] == f"{end.timestamp():.0f}"
    assert numbers['posthouse_fleet_gateway_alarms{gateway="shop-1"}'] == "1"
    assert numbers['posthouse_fleet_gateway_alarm_severity{gateway="shop-1",severity="error"}'] == "1"
    assert numbers['posthouse_fleet_gateways{state="online"}'] == "2"
    first = verb(dc, "fleet", "list").stdout.splitlines()[1]
    assert first.split()[:6] == ["shop-1", "online", "ams", "relay", own["version"], "upstream_unreachable"]
    assert "fleet: 2 of 2 gateways online, 1 with an alarm" in verb(dc, "status").stdout


def test_a_silent_gateway_raises_an_alarm_until_it_returns_or_is_forgotten(net, tmp_path):
    dc = datacenter(net)
    relay = net.relay("relay", [dc])
    returning, removed, unwatched = net.edge("shop-1", [dc]), net.edge("shop-2", [relay]), net.edge("lab", [dc])
    net.start()
    wait_states(dc, dict.fromkeys(["shop-1", "shop-2", "lab", "relay"], "online"))
    assert verb(dc, "status", "--check").returncode == 0  # once
    returning.freeze()  # its connection stays open
    removed.kill()
    unwatched.kill()
    silence = {"shop-1": "silent", "shop-2": "silent", "lab": "away", "relay": "online"}
    wait_states(dc, silence)
    both = [("gateway_silent", "gateway shop-1"), ("gateway_silent", "gateway shop-2")]
    checked = verb(dc, "status", "--check")
    assert alarms(dc) == both and checked.returncode == 1 and "shop-2" in checked.stdout

    contact = datetime.datetime.fromisoformat(gateways(dc)["shop-1"]["last_contact_at"])
    dc.restart()
    assert alarms(dc) == both
    assert abs(datetime.datetime.fromisoformat(gateways(dc)["shop-1"]["last_contact_at"]) - contact).total_seconds() <= 1
    returning.thaw()
    wait_states(dc, {**silence, "shop-1": "online"})
    assert_rule_fires(dc, "shop-2", tmp_path)

    assert verb(dc, "fleet", "forget", "shop-2").stdout == "1 gateway forgotten\n"
    dc.kill(mid_flight=True)
    dc.start()
    wait_until(lambda: gateways(dc)["relay"]["state"] == "online", 60)
    uptime = gateways(dc)["relay"]["uptime_seconds"]
    wait_until(lambda: gateways(dc)["relay"]["uptime_seconds"] > uptime, 60)  # the relay has passed the old report on again
    wait_states(dc, {"shop-1": "online", "lab": "away", "relay": "online"})
    assert verb(dc, "status", "--check").returncode == 0  # once
    assert [verb(dc, "fleet", word, "shop-2").returncode for word in ("show", "forget")] == [1, 1]
    removed.start()
    wait_states(dc, {"shop-1": "online", "shop-2": "online", "lab": "away", "relay": "online"})


def test_each_node_of_a_cluster_has_the_newest_contact_of_any_node(net, make_cluster):
    a, b, c = cluster = add_receivers(make_cluster("abc", route=TO_FILES, fleet=WATCH)).start()
    mover, dead = net.edge("shop-1", [a]).start(), net.edge("shop-2", [a]).start()
    wait_states(c, {"shop-1": "online", "shop-2": "online"})
    dead.kill()
    mover.stop()
    mover.tables["upstream"][0]["addresses"] = [b.link]
    mover.write_config()
    mover.start()
    for node in cluster:
        wait_states(node, {"shop-1": "online", "shop-2": "silent"})

        @eventually
        def _():
            assert alarms(node) == [("gateway_silent", "gateway shop-2")]
    a.kill()
    assert verb(c, "fleet", "forget", "shop-2").returncode == 0
    wait_states(b, {"shop-1": "online"})
    wait_states(a.start(60), {"shop-1": "online"})
    assert not any(alarms(node) for node in cluster)  # once


def test_a_relay_lists_only_the_gateways_that_it_may_relay(net):
    pki = Pki(net, "pki")
    dc = datacenter(net, {"peer": [{"name": "relay", "relays": ["shop-*"]}, {"name": "*"}]}, tls=pki.issue("dc")).start()
    shop, relay, other = (connect(dc, pki.issue(name), os.urandom(16)) for name in ("shop-1", "relay", "other"))
    fleet.pass_on(other, fleet.report("shop-1", shop.node, version="forged"), fleet.report("shop-9"))
    fleet.pass_on(relay, fleet.report("bank", shop.node))
    assert {name: row["version"] for name, row in gateways(dc).items()} == {"shop-1": None, "relay": None, "other": None}
    assert 'gateways behind other are not listed; add [[receiver.peer]] with name = "other"' in verb(dc, "fleet", "list").stdout
    fleet.pass_on(relay, fleet.report("shop-1", shop.node))
    assert gateways(dc)["shop-1"]["via"] == "relay"


def test_the_list_has_a_limit_and_its_alarms_displace_no_others(net):
    dc = datacenter(net, fleet={"gateways_max": 1200, **WATCH}).start()
    fleet.pass_on(fleet.relay_of(dc, "relay"), *(fleet.report(f"shop-{number:04}", age=3600) for number in range(1300)))
    assert dc.status()["fleet"]["refused"] == 101
    wait_until(lambda: dc.status()["fleet"]["silent"] == 1199, 60)

    @eventually
    def _():
        assert len(alarms(dc)) == 22 and {("fleet_full", "fleet"), ("gateway_silent", "further gateways")} <= set(alarms(dc))
    dc.restart()
    listed = json.loads(verb(dc, "fleet", "list", "--state", "silent", "--json").stdout)["data"]
    assert [row["name"] for row in listed] == [f"shop-{number:04}" for number in range(1199)]
    assert verb(dc, "fleet", "forget", "shop-*").stdout == "1199 gateways forgotten\n" and not alarms(dc)


def test_two_gateways_with_one_name_raise_an_alarm(net):
    dc = datacenter(net).start()
    relay = fleet.relay_of(dc, "relay")
    for letter, age in ((b"a", 3), (b"b", 2), (b"a", 1)):
        fleet.pass_on(relay, fleet.report("shop-1", letter * 16, age=age))
    assert alarms(dc) == [("gateway_name_shared", "gateway shop-1")]


def test_texts_and_numbers_of_a_hostile_gateway_stay_values(net):
    dc = datacenter(net).start()
    relay = fleet.relay_of(dc, HOSTILE)
    fleet.pass_on(relay, fleet.report(b"x" + HOSTILE, site=HOSTILE, version=HOSTILE, alarm=HOSTILE, lag=2**53,
                                      disk=2**64 - 2, certificate=2**64 - 2))
    name = max(gateways(dc))
    assert len(metrics(dc)) == 27 and gateways(dc)[name]["certificate_expires_at"].startswith("9999-12-31")
    for words in (["list"], ["show", name], ["forget", name]):
        done = verb(dc, "fleet", *words)
        assert done.returncode == 0 and all(line.isprintable() for line in done.stdout.splitlines()), done


def test_a_list_is_filtered_and_sorted(net):
    dc = datacenter(net).start()
    relay = fleet.relay_of(dc, "relay")
    fleet.pass_on(relay, fleet.report("a", site="Oslo", lag=90), fleet.report("b", alarm="disk_full", disk=5),
                  fleet.report("c", version=None), fleet.report("d", certificate=int(time.time()) + 86400))
    for query, names in (("search=osl", "a"), ("trouble=behind", "a"), ("trouble=alarm", "b"), ("version=-&via=relay", "c"),
                         ("trouble=certificate", "d"), ("sort=urgency&via=relay", "badc"), ("sort=disk&site=site", "bdc")):
        assert "".join(gateways(dc, query)) == names, query
    refusal = dc.request("GET", "/fleet/gateways?state=dead")
    assert (refusal.status, refusal.document["message"]) == (400, "state is one of: online, away, silent")
    groups = dc.request("GET", "/fleet/groups?by=via").document["data"]
    assert [(row["name"], row["gateways"], row["alarmed"]) for row in groups] == [("relay", 4, 1), ("-", 1, 0)]


@pytest.mark.parametrize("mask", ["", "shop-1, shop-2", "shop-?", "x" * 65])
def test_a_mask_that_can_match_no_name_is_refused_with_its_place(net, mask):
    dc = datacenter(net, fleet={"watch": [{"name": mask}]})
    line = dc.config_path.read_text().split(f'"{mask}"')[0].count("\n") + 1
    done = dc.command("config", "check", str(dc.config_path))
    assert done.returncode == 2 and f"posthouse.toml:{line}:" in done.stderr and "can match no node name" in done.stderr


@pytest.mark.parametrize("watch", [{"silent_after": "1m"}, {"name": ["a", "b"]}])
def test_a_missing_or_mistyped_mask_is_one_error(net, watch):
    dc = datacenter(net, fleet={"watch": [watch]})
    done = dc.command("config", "check", str(dc.config_path))
    assert done.returncode == 2 and done.stderr.count(": error: ") == 1 and "name`" in done.stderr, done.stderr
