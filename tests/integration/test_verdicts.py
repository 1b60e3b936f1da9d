"""The one verdict of a flow, as the command, the API, the metrics, the alarms and the fleet show it. Default settings."""
import shutil

import pytest

from harness import mqtt, readers
from harness.appending import alarms, wait_total
from harness.deployment_audit import audit
from harness.http_hook import Hook
from harness.path_audit import deliver, has_row, lose, metrics, wipe
from harness.reloads import changed, reload
from harness.waiting import eventually, holds_for, wait_until
from harness.writers import append


def run(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def gateway(dc, name):
    return dc.request("GET", f"/fleet/gateways/{name}").document


def path(net):
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay], agent={"rotate_age": "1h"})
    net.start()
    deliver(edge, 100)
    assert has_row([dc], state="complete", taken=100, intact=True, since_at=None)["complete_until"]
    return edge, relay, dc


def letters(node, verb):
    """Repeats the verb until no letter is too young for it."""
    wait_until(lambda: run(node, "dead-letter", verb, "--all").returncode == 0, 30, step=1)


def test_a_silent_origin_is_stale_until_it_returns_or_is_retired(net):
    edge, _, dc = path(net)
    wait_until(lambda: audit([dc])["data"][0]["heard_at"], 30)
    edge.kill()
    append(edge.source_dir / "orders/1.log", b"late\n" * 50)
    has_row([dc], state="stale", arrived=100, complete_until=None)
    assert run(dc, "audit", "--path").returncode == 3

    @eventually
    def _():
        assert 'posthouse_path_verdict{origin="edge",state="stale"} 1\n' in metrics(dc)
        assert gateway(dc, "edge")["verdict"]["state"] == "stale"
    edge.start()
    has_row([dc], state="complete", arrived=150)
    edge.kill()
    has_row([dc], state="stale")
    assert run(dc, "fleet", "forget", "edge").returncode == 0
    wait_until(lambda: audit([dc])["data"] == [], 30, lambda: audit([dc]))
    assert audit([dc.restart()])["data"] == []  # once
    edge.start()
    has_row([dc], state="complete", arrived=150)


def test_a_gateway_behind_a_dead_relay_is_stale_at_once(net):
    _, relay, dc = path(net)
    wait_until(lambda: gateway(dc, "edge").get("state") == "online", 30)
    relay.kill()
    wait_until(lambda: gateway(dc, "relay")["state"] == "away", 30)

    @eventually
    def _():
        row = gateway(dc, "edge")
        assert (row["state"], row["rate_current"], row["verdict"]["state"]) == ("away", False, "stale")
        assert row["last_contact_seconds"] < 60
    assert [group["online"] for group in dc.request("GET", "/fleet/groups?by=via").document["data"]] == [0, 0]  # once
    assert "relay" in has_row([dc], state="stale")["reason"]
    relay.start()
    has_row([dc], state="complete")
    wait_until(lambda: gateway(dc, "edge")["state"] == "online", 30)


def test_a_loss_is_one_alarm_and_its_period_shows_it_after_the_alarm(net):
    edge, relay, dc = path(net)
    lose(edge, relay, dc, 500)
    missed = has_row([dc], state="missing", missing=500, intact=False)

    def losses(query=""):
        listed = dc.request("GET", "/alarms" + query).document["data"]
        return [one["since_at"] for one in listed if one["code"] == "events_missing"]
    raised = wait_until(losses, 30)

    @eventually
    def _():
        assert gateway(dc, "edge")["verdict"]["missing"] == 500
        assert dc.request("GET", "/fleet").document["missing"] == 1
        assert [row["name"] for row in dc.request("GET", "/fleet/gateways?trouble=missing").document["data"]] == ["edge"]
    assert run(dc, "audit").returncode == 1  # once
    dc.restart()
    assert wait_until(losses, 30) == raised and not losses("?activated=false")
    assert run(dc, "alarms", "resolve", "events_missing").returncode == 0
    row = has_row([dc], state="complete", intact=False, missing=0, lost=500, missing_from=missed["missing_from"])
    assert row["since_at"] and "500 events lost" in row["reason"]
    done = run(dc, "audit", "--path")
    assert (done.returncode, run(dc, "audit").returncode) == (0, 0) and "500 events lost" in done.stdout


def test_duplicates_soon_after_a_start_hide_no_loss(net):
    edge, relay, dc = path(net)
    edge.stop()
    shutil.copytree(edge.data, edge.folder / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    deliver(edge.start(), 200)
    has_row([dc], state="complete", taken=300)
    edge.kill()
    dc.restart()
    shutil.rmtree(edge.data)
    (edge.folder / "snapshot").rename(edge.data)
    wipe(relay)  # or it would recognize the lines
    wait_total(edge.start(), "delivered", 300)
    has_row([dc], arrived=500, surplus=200)
    lose(edge, relay, dc, 150)

    @eventually(seconds=90)
    def _():  # the loss is proven only if the period after the restore has been closed before it
        row, = audit([dc])["data"]
        assert (row["state"], row["missing"], row["unknown"]) in (("missing", 150, 0), ("unknown", 0, 150))
        assert ("events_missing" if row["missing"] else "events_unconfirmed") in alarms(dc)


def test_the_events_that_a_wiped_origin_has_never_reported_do_not_end_green(net):
    edge, relay, dc = path(net)
    dc.stop()
    relay.stop()
    append(edge.source_dir / "orders/1.log", b"late\n" * 50)
    wait_until(lambda: edge.total("unread_bytes") == 250, 30, edge.status)
    (edge.source_dir / "orders/1.log").unlink()
    wipe(edge)
    dc.start()
    relay.start()
    deliver(edge, 5)

    def rows():
        return [(row["state"], row["arrived"]) for row in audit([dc])["data"]]
    wait_until(lambda: rows() == [("stale", 100), ("complete", 5)], 60, rows)
    done = run(dc, "audit", "--path")  # once
    assert done.returncode == 3 and "alarms resolve events_unconfirmed" in done.stdout
    assert run(dc, "alarms", "resolve", "events_unconfirmed").returncode == 0
    has_row([dc.restart()], state="complete", arrived=5)


def test_a_loss_at_a_renamed_relay_fails_the_command(net):
    edge, relay, dc = path(net)
    relay.tables = changed(relay.tables, {"node": {"name": "renamed"}})
    relay.write_config()
    lose(edge, relay, dc, 500)
    has_row([dc], state="unknown", unknown=500)
    assert run(dc, "audit", "--path").returncode == 3
    wait_until(lambda: "events_unconfirmed" in alarms(dc), 60)
    assert run(dc, "audit").returncode == 3  # once


@pytest.mark.parametrize("verb", ["retry", "drop"])
def test_dead_letters_wait_until_an_operator_decides(net, request, verb):
    status = [400]
    hook = Hook(lambda _: (status[0], b""))
    request.addfinalizer(hook.stop)
    dc = net.node("dc", receiver={"dir": None}, routes=[{"name": "all", "to": ["out"]}],
                  upstreams={"out": {"protocol": "http", "addresses": [hook.url()]}})
    edge = net.edge("edge", [dc])
    net.start()
    append(edge.source_dir / "orders/1.log", b"good\n")
    has_row([dc], state="on_the_way", arrived=0, dropped=1, waiting=[{"node": "dc", "events": 0, "dead_letters": 1}])
    status[0] = 200
    letters(dc, verb)
    has_row([dc], state="complete", arrived=int(verb == "retry"), intact=verb == "retry", waiting=[])


@pytest.mark.parametrize("copies", ["kept", "given up"])
def test_dead_letters_on_a_lost_disk_are_not_complete(net, copies):
    dc = net.node("dc", receiver={"categories_max": 1}, routes=[{"name": "all", "to": ["files"]}])
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay])
    net.start()
    deliver(edge, 1)
    has_row([dc], arrived=1)

    def has_second(**fields):
        @eventually(seconds=90)
        def _():
            rows = {row["category"]: row for row in audit([dc])["data"]}
            assert "second" in rows and {name: rows["second"][name] for name in fields} == fields
    append(edge.source_dir / "second/1.log", b"refused\n" * 10)
    has_second(state="on_the_way", dropped=10)
    relay.kill()
    shutil.rmtree(relay.data)
    if copies == "given up":
        reload(edge, changed(edge.tables, {"upstream": {"name": "other"}, "route": {"name": "other", "to": ["other"]}}))
    relay.start()
    if copies == "given up":
        return has_second(state="unknown", unknown=10, dropped=0)
    has_second(state="on_the_way", unknown=0, dropped=10)
    reload(dc, changed(dc.tables, {"receiver": {"categories_max": 10}}))
    letters(relay, "retry")
    has_second(state="complete", arrived=10, dropped=0)


@pytest.mark.parametrize("before_the_retry", ["further messages", "restart"])
def test_retried_dead_letters_of_messages_are_not_missing(net, request, before_the_retry):
    dc = net.node("dc", receiver={"categories_max": 1}, routes=[{"name": "all", "to": ["files"]}])
    shop = net.node("shop", upstreams={"dc": [dc.link]}, listener=True,
                    routes=[{"name": name, "topics": [f"{name}/#"], "to": ["dc"]} for name in ("first", "second")])
    net.start()
    device = mqtt.Client(shop.mqtt_port, "device", version=5)
    request.addfinalizer(device.close)

    def has_second(**fields):
        @eventually(seconds=60)
        def _():
            rows = {row["category"]: row for row in audit([dc])["data"]}
            assert {name: rows["second"][name] for name in fields} == fields
    device.publish("first/1", b"1", 1)
    has_row([dc], arrived=1)
    for _ in range(12):
        device.publish("second/1", b"1", 1)
    has_second(arrived=0, dropped=12)
    reload(dc, changed(dc.tables, {"receiver": {"categories_max": 10}}))
    further = 3 if before_the_retry == "further messages" else 0
    for _ in range(further):
        device.publish("second/1", b"1", 1)
    has_second(taken=12 + further, arrived=further, on_the_way=0)
    letters(shop if further else shop.restart(), "retry")
    has_second(state="complete", arrived=12 + further, dropped=0, surplus=0)
    holds_for(lambda: audit([dc])["missing"] == 0 and "events_missing" not in alarms(dc), 7)


def test_unread_lines_are_on_the_way(net):
    dc = net.receiver("dc")
    edge = net.edge("edge", [dc], upstream={"rate": "20KiB/s", "compress": "none"})
    net.start()
    append(edge.source_dir / "orders/1.log", b"".join(b"%099d\n" % number for number in range(40_000)))

    @eventually
    def _():
        rows = audit([dc])["data"]
        assert len(rows) == 1
        row = rows[0]
        assert row["state"] == "on_the_way" and row["unread_bytes"] > 0 and row["waiting"][0]["node"] == "edge"
        assert row["arrived"] > 0 and 39_000 < row["arrived"] + row["on_the_way"] < 41_000


def test_a_receiver_with_a_share_of_the_events_is_never_complete_alone(net):
    first, second = net.receiver("first"), net.receiver("second")
    edge = net.edge("edge", [first, second], upstream={"balance": "round_robin"})
    net.start()
    deliver(edge, 1)
    has_row([first, second], state="complete", arrived=1)
    for receiver in first, second:
        assert "--with" in has_row([receiver], state="unknown")["reason"]
    assert sum(len(readers.lines_so_far(one.events_dir, "orders")) for one in (first, second)) == 1


def test_the_command_has_a_line_for_each_origin_with_trouble_and_one_for_the_rest(net):
    dc = net.receiver("dc")
    shops = [net.edge(f"shop-{number}", [dc], routes=[{"name": "all", "to": ["next"], "filter": [{"drop": "^debug"}]}])
             for number in range(4)]
    net.start()
    for shop in shops:
        for category in "orders", "clicks":
            append(shop.source_dir / category / "1.log", b"debug\nline\n")
    wait_until(lambda: [(row["state"], row["arrived"]) for row in audit([dc])["data"]] == [("complete", 1)] * 8, 60)
    shops[2].kill()
    wait_until(lambda: audit([dc])["state"] == "stale", 30)
    lines = run(dc, "audit", "--path").stdout.splitlines()  # once
    assert [line.split()[:2] for line in lines] == [["shop-2", "STALE"], ["3", "other"]], lines
    assert "clicks" in run(dc, "audit", "--path", "--origin", "shop-1").stdout
