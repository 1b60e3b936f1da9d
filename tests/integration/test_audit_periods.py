"""The path audit closes the periods that both ends agree on, so that one accident spoils no later answer."""
import datetime
import shutil

import pytest

from harness import readers
from harness.appending import alarms, wait_total
from harness.deployment_audit import audit
from harness.http_hook import Hook
from harness.path_audit import delete_spare_copies, deliver, has_row, lose, wipe
from harness.reloads import changed, reload
from harness.waiting import holds_for, wait_until
from harness.writers import append


def run(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def path(net, **keys):
    """Returns edge, relay and datacenter, which has 100 events."""
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay], agent={"rotate_age": "1h"}, **keys)
    net.start()
    deliver(edge, 100)
    has_row([dc], state="complete", taken=100)
    return edge, relay, dc


def test_duplicates_hide_no_later_loss(net):
    edge, relay, dc = path(net)
    edge.stop()
    shutil.copytree(edge.data, edge.folder / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    deliver(edge.start(), 200)
    has_row([dc], state="complete", taken=300)
    edge.kill()
    shutil.rmtree(edge.data)
    (edge.folder / "snapshot").rename(edge.data)
    wipe(relay)  # or it would recognize the lines
    wait_total(edge.start(), "delivered", 300)
    has_row([dc], state="complete", taken=300, arrived=500, surplus=200)
    lose(edge, relay, dc, 150)
    has_row([dc], state="missing", missing=150)


def test_the_queue_of_a_renamed_route_is_not_missing(net):
    edge, relay, dc = path(net)
    dc.stop()
    deliver(edge, 30)
    reload(relay, changed(relay.tables, {"route": {"name": "renamed"}}))
    dc.start()
    deliver(edge, 5)
    row = has_row([dc], state="on_the_way", taken=135, arrived=105, on_the_way=30)
    wait_until(lambda: audit([dc])["data"][0]["compared_at"] >= row["tally_at"], 30)
    assert audit([dc])["missing"] == 0  # once
    reload(relay, relay.tables)
    has_row([dc], state="complete", arrived=135)


@pytest.mark.parametrize("added", ["later", "at-once"])
def test_a_new_datacenter_behind_a_replaced_relay_misses_nothing(net, added):
    edge, relay, dc = path(net)
    second = net.receiver("second").start()
    tables = changed(relay.tables, {"upstream+": {"name": "second", "addresses": [second.link]},
                                    "route": {"to": ["far", "second"]}})
    if added == "at-once":
        relay.tables = tables
        relay.write_config()
    wipe(relay)
    reload(relay, tables)
    deliver(edge, 5)
    has_row([dc], state="complete", arrived=105)
    # A relay that begins with both cannot know which of them its predecessor had.
    has_row([second], taken=105, arrived=5, missing=0, **{"elsewhere" if added == "later" else "unknown": 100})


def test_a_datacenter_that_a_wiped_relay_has_never_reached_misses_its_events(net):
    dc, second = net.receiver("dc").start(), net.receiver("second")
    relay = net.node("relay", receiver={"dir": None}, upstreams={"far": [dc.link], "second": [second.link]},
                     routes=[{"name": "all", "to": ["far", "second"]}]).start()
    edge = net.edge("edge", [relay], agent={"rotate_age": "1h"}).start()
    deliver(edge, 100)
    has_row([dc], state="complete", arrived=100)
    delete_spare_copies(edge)
    wipe(relay)
    second.start()
    deliver(edge, 5)
    has_row([second], state="missing", taken=105, arrived=5, missing=100, unknown=0)
    has_row([dc], state="complete", arrived=105)


@pytest.mark.parametrize("change", ["retired receiver", "bypassed relay", "new disk"])
def test_an_operator_closes_a_period_as_unverified(net, change, request):
    hook = Hook(lambda _: (200, b""))
    request.addfinalizer(hook.stop)
    if change == "new disk":
        dc = net.node("dc", receiver={"dir": None}, routes=[{"name": "all", "to": ["out"]}],
                      upstreams={"out": {"protocol": "http", "addresses": [hook.url()]}})
        relay = net.relay("relay", [dc])
        edge = net.edge("edge", [relay])
        net.start()
        deliver(edge, 100)
        has_row([dc], state="complete", arrived=100)
        wipe(dc)
    else:
        edge, relay, dc = path(net)
    if change == "retired receiver":
        dc = net.receiver("new").start()
        relay.tables = changed(relay.tables, {"upstream": {"addresses": [dc.link]}})
        reload(relay, relay.tables)
    if change == "bypassed relay":
        dc.stop()
        deliver(edge, 100)
        delete_spare_copies(edge)
        relay.kill()
        relay = net.relay("other", [dc.start()]).start()
        reload(edge, changed(edge.tables, {"upstream": {"addresses": [relay.link]}}))
    deliver(edge, 10)
    has_row([dc], state="unknown", unknown=100, on_the_way=0, taken=edge.total("delivered"))
    assert "alarms resolve events_unconfirmed" in run(dc, "audit", "--path").stdout
    assert run(dc, "alarms", "resolve", "events_unconfirmed").returncode == 0
    deliver(edge, 10)
    has_row([dc.restart()], state="complete", unverified=100, resolved=100, taken=edge.total("delivered"))
    assert "events_unconfirmed" not in alarms(dc)
    if change != "new disk":
        lose(edge, relay, dc, 7)
        has_row([dc], state="missing", missing=7, unverified=100)


def test_the_interval_of_a_loss_selects_the_events_in_another_datacenter(net):
    dc, other = net.receiver("dc"), net.receiver("other")
    relay = net.relay("relay", [dc])
    edge = net.node("edge", agent={}, upstreams={"relay": [relay.link], "other": [other.link]},
                    routes=[{"name": "all", "to": ["relay", "other"]}])
    other.start()
    edge.start()
    deliver(edge, 500)  # the other datacenter stores them long before they are sent to the relay
    stored = datetime.datetime.now(datetime.timezone.utc)
    holds_for(lambda: edge.route("all", "relay")["delivered"] == 0, 2)
    relay.start()
    wait_total(edge, "delivered", 1000)
    delete_spare_copies(edge)
    wipe(relay)
    row = has_row([dc.start()], missing=500)
    assert datetime.datetime.fromisoformat(row["missing_from"]) < stored
    replayed = run(other, "events", "read", "orders", "--since", row["missing_from"]).stdout
    assert replayed.encode().splitlines() == readers.lines(other.events_dir, "orders")


def test_records_that_an_otlp_server_rejects_are_dropped_in_both_audits(net, request):
    rejects = [100]

    def respond(posted):
        share = min(rejects[0], posted.body.count(b"order ") - 1)
        rejects[0] -= share
        return 200, b"\x0a\x0b\x08%c\x12\x07too old" % share  # partial_success {rejected_log_records, error_message}
    hook = Hook(respond)
    request.addfinalizer(hook.stop)
    keys = {"upstreams": {"out": {"protocol": "http", "format": "otlp", "addresses": [hook.url()]}},
            "routes": [{"name": "all", "to": ["out"]}]}
    dc, alone = net.node("dc", receiver={"dir": None}, **keys), net.node("alone", agent={}, **keys)
    edge = net.edge("edge", [dc])
    net.start()
    deliver(edge, 1000)
    has_row([dc], state="complete", arrived=900, drops=[{"node": "dc", "policy": "target", "events": 100}])
    rejects[0] = 100
    append(alone.source_dir / "orders/1.log", b"order 1\n" * 1000)
    for node in (dc, alone):
        wait_total(node, "delivered", 900)
        row = node.restart().route("all")  # once
        assert (row["in"], row["delivered"], row["dropped"], row["dropped_by_target"]) == (1000, 900, 100, 100)
