"""With TLS and default settings, an origin keeps its name behind relays that no table trusts (docs/peers.md)."""
import contextlib
import json

import pytest

from harness.appending import alarms, wait_lines
from harness.certified import datacenter, expect_senders, sender
from harness.deployment_audit import audit
from harness.faketime import shifted_clock
from harness.fleet import gateways
from harness.output_servers import Rsyslog
from harness.relayed import Relayed, stored, wait_rows
from harness.reloads import changed, reload
from harness.shops import DOOR, SHOPS, TO_MQTT, Shops, expect, grant, wait_subscribed
from harness.waiting import holds_for, wait_until

TRUSTED = {"name": "relay-*", "relays": ["*"]}


@pytest.fixture
def sites(net):
    return Relayed(net)


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def receiver(node):
    return node.status()["receiver"]


def chain(sites, dc, length):
    """Returns relays that lead to the datacenter, the farthest one last."""
    relays = [sites.relay(dc)]
    while len(relays) < length:
        relays.append(sites.relay(relays[-1], f"relay-{len(relays) + 1}"))
    return relays


@pytest.mark.parametrize("length", [1, 2])
def test_a_loss_at_a_relay_is_found(net, sites, length):
    dc = sites.datacenter()
    relays = chain(sites, dc, length)
    shop = sites.shop(relays[-1])
    net.start()
    sites.send(shop, 20)
    wait_rows(dc, {"shop-1": ("complete", 20, 0)})
    behind = [dc, *relays][-2]
    behind.stop()
    sites.lose(shop, 100, at=relays[-1])
    behind.start()
    wait_until(lambda: "100 events missing" in alarms(dc).get("events_missing", ""), 90, lambda: audit([dc]))
    wait_rows(dc, {"shop-1": ("missing", 20, 100)})


@pytest.mark.parametrize("length", [1, 2])
def test_shops_keep_their_names_in_envelopes(net, sites, length):
    dc = sites.datacenter()
    relays = chain(sites, dc, length)
    both = [sites.shop(relays[-1], name=name) for name in ("shop-1", "shop-2")]
    net.start()
    for shop in both:
        sites.send(shop, 10)
    assert stored(dc, 20) == {("shop-1", "shop-1"): 10, ("shop-2", "shop-2"): 10}
    assert {json.loads(line)["node_id"] for line in wait_lines(dc, "orders", 20)} == {shop.status()["node_id"] for shop in both}
    wait_until(lambda: {"shop-1", "shop-2"} <= set(gateways(dc)), 60)
    assert receiver(dc)["adopted"] == 0  # once


def test_shops_keep_their_names_in_topics(shops):
    dc = datacenter(shops, {"name": "shop-*", "topics": ["shops/{node}/#"]})
    relay, application = shops.relay(dc), shops.client(dc, "from/#")
    expected = []
    for name in "shop-1", "shop-2":
        device = shops.client(sender(shops, relay, name))
        for topic in "shops/shop-3/door", f"shops/{name}/door":
            device.publish(topic, b"open", 1)
        expected.append((f"from/{name}/shops/{name}/door", name))
        expect_senders(application, *expected)


def test_a_message_that_a_relay_publishes_and_picks_up_keeps_its_name(net, shops):
    dc = datacenter(shops, {"name": "*"})
    relay = net.node("relay", receiver={"dir": None}, listener=True, upstreams={"dc": [dc.link]}, tls=shops.issue("relay"),
                     routes=[{"name": "up", "topics": ["up/#"], "to": ["dc"]}, *TO_MQTT]).start()
    application, local = shops.client(dc, "from/#"), shops.client(relay, "local/#")
    shops.client(sender(shops, relay, "shop-2")).publish("local/x", b"1", 1)
    expect(local, b"1")
    shops.client(sender(shops, relay, "shop-1")).publish("up/x", b"1", 1)
    expect_senders(application, ("from/shop-1/up/x", "shop-1"))
    assert (receiver(relay)["statements"], receiver(dc)["statements"]) == (2, 1), "nothing of shop-2 goes to the datacenter"


def test_a_shop_keeps_its_name_as_the_host_of_syslog_messages(net, sites, request):
    siem = Rsyslog(net)
    request.addfinalizer(siem.end)
    siem.start()
    dc = net.node("dc", receiver={"dir": None}, upstreams={"siem": siem.keys}, routes=[{"name": "all", "to": ["siem"]}],
                  tls=sites.tls("dc"))
    shop = sites.shop(sites.relay(dc))
    shop.tables["node"]["site"] = "lisbon"
    shop.write_config()
    net.start()
    sites.send(shop, 1)
    text = wait_until(lambda: siem.out.exists() and siem.out.read_text(), 60, dc.status)
    assert text.count("shop-1") == 2 and "lisbon" not in text, text


def test_events_over_two_relays_are_stored_once(net, sites):
    dc = sites.datacenter()
    shop = sites.shop(sites.relay(dc), sites.relay(dc, "relay-2"))
    net.start()
    sites.send(shop, 50)
    wait_until(lambda: receiver(dc)["events"] + receiver(dc)["duplicates"] == 100, 60, dc.status)
    assert stored(dc, 50) == {("shop-1", "shop-1"): 50}


def test_a_relay_keeps_the_statement_through_a_crash_while_the_origin_is_away(net, sites):
    dc = sites.datacenter()
    relay = sites.relay(dc).start()
    shop = sites.shop(relay).start()
    sites.send(shop, 10)
    shop.stop()
    relay.kill(mid_flight=True)
    relay.start()
    assert stored(dc.start(), 10) == {("shop-1", "shop-1"): 10}
    assert receiver(dc)["statements_checked"] == 1

    for node in dc, relay:
        node.restart()
    sites.send(shop.start(), 5)
    assert stored(dc, 15) == {("shop-1", "shop-1"): 15}
    assert receiver(dc)["statements_checked"] == receiver(relay)["statements_checked"] == 0


@pytest.mark.parametrize("days, name", [(80, "shop-1"), (100, "relay-1")])
def test_a_statement_outlasts_a_long_outage_and_then_expires(net, sites, days, name):
    dc = sites.datacenter()
    relay = sites.relay(dc).start()
    shop = sites.shop(relay).start()
    sites.send(shop, 10)
    shop.stop()
    relay.stop()
    for node in dc, relay:
        node.launch(**shifted_clock(f"+{days}d")).wait_ready()
    assert stored(dc, 10) == {("shop-1", name): 10}

    # The shop returns with the date of its last shutdown.
    shop.launch(**shifted_clock("-2h")).wait_ready()
    sites.send(shop, 5)
    assert stored(dc, 15)["shop-1", "shop-1"] == (15 if name == "shop-1" else 5)
    wait_rows(dc, {"shop-1": ("complete", 15, 0)})


@pytest.mark.parametrize("peers", [[], [TRUSTED], [{**TRUSTED, "categories": ["orders"]}]], ids=["default", "trusted", "limited"])
def test_the_events_of_a_revoked_origin_wait_at_a_relay_without_the_list(net, sites, peers):
    dc = sites.datacenter(*peers)
    relay = sites.relay(dc)
    stolen, honest = (sites.shop(relay, name=name) for name in ("shop-1", "shop-2"))
    net.start()
    sites.send(stolen, 3)
    stored(dc, 3)
    sites.revoke("shop-1", at=dc)
    for restarts in range(2):
        for shop in stolen, honest:
            sites.send(shop, 5)
        expected = {("shop-1", "shop-1"): 3, ("shop-2", "shop-2"): 5 * (restarts + 1)}
        assert stored(dc, sum(expected.values())) == expected
        wait_until(lambda: "origin_revoked" in alarms(dc), 60, dc.status)
        holds_for(lambda expected=expected: stored(dc, 0) == expected, 1)
        dc.restart()

    stolen.stop()  # it is found, and gets a new key
    for name in "cert", "key":
        stolen.tables["tls"][name].unlink()
    sites.tls("shop-1")
    stolen.start()
    assert stored(dc, 23) == {("shop-1", "shop-1"): 13, ("shop-2", "shop-2"): 10}
    assert relay.total("dead_lettered") == 0 and "origin_revoked" not in alarms(dc)


def test_an_operator_releases_the_events_of_a_revoked_origin(net, sites):
    dc = sites.datacenter()
    shop = sites.shop(sites.relay(dc))
    net.start()
    sites.revoke("shop-1", at=dc)
    sites.send(shop, 5)
    wait_until(lambda: "origin_revoked" in alarms(dc), 60, dc.status)
    assert receiver(dc)["events"] == 0  # once
    reload(dc, changed(dc.tables, {"receiver": {"peer": [{"name": "retired-1", "node_id": shop.status()["node_id"]}]}}))
    assert stored(dc, 5) == {("shop-1", "relay-1"): 5}


def test_a_statement_of_an_unknown_authority_counts_once_that_is_trusted(net, sites):
    dc = sites.datacenter()
    relay = sites.relay(dc)
    shop = sites.shop(relay)
    foreign = type(sites.pki)(net, "foreign").issue("shop-1")
    shop.tables["tls"] = {**foreign, "ca": shop.tables["tls"]["ca"]}
    shop.write_config()

    def trust(node):
        with open(node.tables["tls"]["ca"], "ab") as authorities:
            authorities.write(foreign["ca"].read_bytes())
    trust(relay)
    net.start()
    sites.send(shop, 20)
    assert stored(dc, 20) == {("shop-1", "relay-1"): 20}
    wait_rows(dc, {relay.status()["node_id"]: ("unknown", 20, 0), "shop-1": ("unknown", 0, 0)})
    assert receiver(dc)["statements_refused"] == 1  # once
    trust(dc)
    reload(dc, dc.tables)
    wait_rows(dc, {"shop-1": ("complete", 20, 0)})
    sites.send(shop, 5)
    assert stored(dc, 25) == {("shop-1", "relay-1"): 20, ("shop-1", "shop-1"): 5}


@pytest.mark.parametrize("behind_trusted", [False, True])
def test_a_statement_lends_no_right_to_send_commands(shops, behind_trusted):
    """The second case: the datacenter trusts its own relay, but that one does not trust the relay of hq."""
    hq_table, own = {"name": "hq", "send_commands": [DOOR]}, {"name": "own", "relays": ["*"]}
    dc = shops.datacenter(SHOPS, hq_table, own)
    checker = shops.relay(dc, "own") if behind_trusted else dc
    gateway, hq = shops.gateway(dc), shops.gateway(shops.relay(checker), name="hq", subscribe=())
    wait_subscribed(gateway)
    application, door, office = shops.client(dc, "shops/#"), shops.client(gateway, "shops/#"), shops.client(hq)
    office.publish(DOOR, b"proven", 1)
    expect(application, b"proven")
    dc.wait_log("command_denied sender=hq")
    grant(checker, *([] if behind_trusted else [SHOPS, hq_table]), {"name": "relay", "relays": ["*"]})
    office.publish(DOOR, b"trusted", 1)
    expect(door, b"trusted")
