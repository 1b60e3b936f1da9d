"""`posthouse audit --path` after accidents and changes. The expected numbers come from the lines that were written, and from
the files of the receivers."""
import datetime
import json
import shutil

import pytest

from harness import readers
from harness.appending import alarms
from harness.cluster_admin import add_receivers
from harness.deployment_audit import audit
from harness.path_audit import delete_spare_copies, deliver, has_row, metrics, wipe
from harness.relayed import wait_rows
from harness.reloads import changed, reload
from harness.pki import Pki
from harness.waiting import wait_until
from harness.writers import append


def run(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def test_the_events_of_a_wiped_relay_are_missing_until_an_operator_resolves_them(net):
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc])
    edge = net.edge("shop-17", [relay])
    net.start()
    deliver(edge, 100)
    delivered = datetime.datetime.now(datetime.timezone.utc)
    has_row([dc], state="complete", taken=100, arrived=100)
    dc.stop()
    began = datetime.datetime.now(datetime.timezone.utc)
    deliver(edge, 30)
    delete_spare_copies(edge)
    wipe(relay)
    dc.start()
    row = has_row([dc], state="missing", origin="shop-17", taken=130, arrived=100, missing=30, on_the_way=0)
    since, until = (datetime.datetime.fromisoformat(row[name]) for name in ("missing_from", "missing_until"))
    assert delivered - datetime.timedelta(seconds=10) < since <= began < until
    assert dc.request("GET", "/audit/path?origin=shop-*").document["data"][0]["missing"] == 30
    assert dc.request("GET", "/audit/path?origin=other").document["data"] == []
    assert 'posthouse_path_events{origin="shop-17",state="missing"} 30\n' in metrics(dc)
    assert run(dc, "audit", "--path").stdout.endswith("MISSING: 30 events\n")
    assert run(dc, "audit", "--path", "--origin", "typo").returncode == 1
    relay.stop()
    dc.restart()
    assert f"30 events missing, sent between {row['missing_from']}" in alarms(dc)["events_missing"]
    assert run(dc, "alarms", "resolve", "events_missing").returncode == 0
    dc.kill(mid_flight=True)
    relay.start()
    assert "events_missing" not in alarms(dc.start())
    dc.stop()
    deliver(edge, 1)
    delete_spare_copies(edge)
    wipe(relay)
    dc.start()
    has_row([dc], missing=1, resolved=30, arrived=len(readers.lines(dc.events_dir, "orders")))


def test_a_restored_receiver_misses_its_events_while_further_ones_flow(net, tmp_path):
    dc = net.receiver("dc")
    edge = net.edge("edge", [dc])
    net.start()
    deliver(edge, 100)
    dc.stop()
    shutil.copytree(dc.folder, tmp_path / "snapshot", symlinks=True, ignore=shutil.ignore_patterns("*.sock"))
    dc.start()
    deliver(edge, 3)
    dc.stop()
    shutil.rmtree(dc.folder)
    (tmp_path / "snapshot").rename(dc.folder)
    dc.start()

    def alarmed():
        append(edge.source_dir / "orders/1.log", b"more\n" * 50)
        return alarms(dc).get("events_missing")
    assert ": 3 events missing" in wait_until(alarmed, 60, step=0.05)


def test_drops_have_their_policy_and_node_and_a_new_datacenter_misses_no_history(net):
    dc, second = net.receiver("dc"), net.receiver("second")
    relay = net.relay("relay", [dc], routes=[{"name": "all", "to": ["far"], "spool": {"expire_after": "1s"}}]).start()
    edge = net.edge("edge", [relay], routes=[{"name": "all", "to": ["next"], "filter": [{"drop": "^debug"}]}]).start()
    append(edge.source_dir / "orders/1.log", b"debug\n" * 7)
    deliver(edge, 40)
    wait_until(lambda: relay.total("dropped") == 40, 30, relay.status)
    dc.start()
    second.start()
    reload(relay, changed(relay.tables, {"upstream+": {"name": "second", "addresses": [second.link]},
                                         "route": {"to": ["far", "second"], "spool": {}}}))
    deliver(edge, 5)
    has_row([dc], state="complete", taken=52, arrived=5, drops=[{"node": "edge", "policy": "filter", "events": 7},
                                                                {"node": "relay", "policy": "too_old", "events": 40}])
    row = has_row([second], state="complete", taken=52, missing=0)
    assert row["elsewhere"] == 45 - len(readers.lines(second.events_dir, "orders"))


def test_source_bytes_that_vanish_unread_are_named(net):
    dc = net.receiver("dc")
    edge = net.edge("edge", [dc]).start()
    append(edge.source_dir / "orders/1.log", b"gone\n" * 20)
    wait_until(lambda: edge.total("unread_bytes") == 100, 30, edge.status)
    (edge.source_dir / "orders/1.log").write_bytes(b"")
    wait_until(lambda: edge.total("unread_bytes") == 0, 30, edge.status)
    dc.start()
    has_row([dc], taken=0, vanished_bytes=100)


def share(edge, receivers):
    """Delivers lines until each receiver has some. Returns their numbers."""
    def shares():
        deliver(edge, 10)
        counts = [len(readers.lines_so_far(one.events_dir, "orders")) for one in receivers]
        return all(counts) and counts
    return wait_until(shares, 30)


def test_receivers_without_a_cluster_are_audited_together(net, tmp_path):
    first = net.receiver("first")
    address = f"127.0.0.1:{net.ports.take()}"
    second = net.node("second", receiver={}, routes=[{"name": "all", "to": ["files"]}], api={"bind": address})
    edge = net.edge("edge", [first, second], upstream={"balance": "round_robin"})
    net.start()
    counts = share(edge, [first, second])
    assert "second" in has_row([first], state="unknown", unknown=counts[1])["reason"]
    has_row([first, second], state="complete", arrived=sum(counts))
    wipe(first)
    has_row([first, second], missing=counts[0])
    assert "events_missing" in alarms(first)
    key = second.request("POST", "/api_key", {"name": "audit", "role": "viewer"}).document
    (tmp_path / "secret").write_text(key["api_secret"])
    remote = ["audit", "--path", "--json", "--with", f"http://{address}"]
    done = run(first, *remote, "--key", key["api_key"], "--secret-file", str(tmp_path / "secret"))
    assert (done.returncode, json.loads(done.stdout)["data"][0]["arrived"]) == (1, counts[1]), done
    assert run(first, *remote).returncode == 2
    assert first.request("POST", "/audit/path", {"views": ["AAAA"]}).status == 400


def test_each_member_answers_for_its_cluster_and_the_alarm_needs_no_command(net, make_cluster):
    members = list(add_receivers(make_cluster("ab", route=[{"name": "all", "to": ["files"]}])).start())
    relay = net.relay("relay", members, upstream={"balance": "round_robin"}).start()
    edge = net.edge("edge", [relay]).start()
    share(edge, members)
    for member in members:
        has_row([member], state="complete", arrived=edge.total("delivered"))
    reload(relay, changed(relay.tables, {"upstream": {"addresses": [f"127.0.0.1:{net.ports.take()}"]}}))
    deliver(edge, 9)
    delete_spare_copies(edge)
    relay.write_config()
    wipe(relay)
    for member in members:
        assert ": 9 events missing" in wait_until(lambda member=member: alarms(member).get("events_missing"), 60)
    assert run(members[0], "alarms", "resolve", "events_missing").returncode == 0
    assert [audit([member])["missing"] for member in members] == [0, 0]


@pytest.mark.parametrize("replaced", [False, True])
def test_a_relay_without_the_right_to_relay_gives_no_answer_until_it_is_trusted(net, replaced):
    pki = Pki(net, "pki")
    dc = net.node("dc", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=pki.issue("dc"))
    relay = net.node("relay", receiver={"dir": None, "tls": False}, upstreams={"far": [dc.link]}, tls=pki.issue("relay"),
                     routes=[{"name": "all", "to": ["far"]}])
    edge = net.edge("edge", [relay])  # without TLS, it signs no statement
    net.start()
    deliver(edge, 20)
    wait_rows(dc, {relay.status()["node_id"]: ("unknown", 20, 0), "edge": ("unknown", 0, 0)})
    assert all("valid statement" in row["reason"] for row in audit([dc])["data"])  # once
    if replaced:
        wipe(relay)
    reload(dc, changed(dc.tables, {"receiver": {"peer": [{"name": "relay", "relays": ["*"]}]}}))
    deliver(edge, 5)
    has_row([dc], origin="edge", state="complete", taken=25, arrived=25)
