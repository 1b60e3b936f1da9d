"""Each verdict of the path audit in headless Chromium: for a flow, on the overview, on the map and in the fleet."""
import contextlib

import pytest
from harness import fleet
from harness.chromium import Chromium, installed
from harness.dashboard_client import add_account
from harness.http_hook import Hook
from harness.path_audit import deliver, has_row, lose
from harness.reloads import changed
from harness.senders import TO_FILES
from harness.writers import append

pytestmark = [pytest.mark.skipif(not installed(), reason="needs `tools/dev install browser`"),
              pytest.mark.usefixtures("private_network")]

LOOKS = ["light", "dark", "phone"]


@pytest.fixture(scope="module")
def browser():
    with contextlib.closing(Chromium()) as made:
        yield made


def watched(browser, net, **tables):
    """Returns a receiver whose dashboard is open."""
    dc = net.node("dc", **{"receiver": {}, "routes": TO_FILES, **tables}, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    add_account(dc)
    browser.sign_in(dc)
    return dc


@pytest.fixture
def path(browser, net):
    dc = watched(browser, net)
    relay = net.relay("relay", [dc]).start()
    shop = net.edge("shop", [relay], agent={"rotate_age": "1h"}).start()
    deliver(shop, 470)
    has_row([dc], state="complete", arrived=470)
    return shop, relay, dc


def test_a_complete_flow_is_stale_while_its_origin_is_silent(browser, path):
    shop, _, _ = path
    browser.run("seesVerdict", "shop", "Complete", "good")
    browser.run("seesRows", "Did everything arrive?", [r"shop Complete up to .*\d\d:\d\d:\d\d 0 0"])
    shop.kill()
    browser.run("seesVerdict", "shop", "Stale", "warn")
    browser.run("seesRows", "Did everything arrive?", ["shop Stale – –"])
    browser.run("seesNoGreenOnMap", "shop", "Away")


def test_a_loss_is_red_everywhere_and_never_green_after_its_alarm(browser, path, full):
    lose(*path, 500)
    browser.sign_in(path[2])
    browser.run("seesVerdict", "shop", "Missing", "bad")
    browser.run("seesNoGreenOnMap", "shop", "Events missing")
    browser.run("showsView", "overview", "Did everything arrive?", LOOKS if full else ["light"])
    browser.run("seesCards", "fleet?trouble=missing", {"Summary": "Events missing1", "Gateways": "shop Events missing"})
    browser.run("actsInRow", "alarms", "events_missing", "Resolve")
    browser.run("seesVerdict", "shop", "Complete, with gaps", "neutral")
    browser.run("showsView", "receiver", "500 lost earlier", LOOKS if full else ["light"])
    browser.run("showsView", "fleet", "with gaps", LOOKS if full else ["light"])


def test_a_loss_at_a_renamed_relay_is_unknown(browser, path):
    shop, relay, dc = path
    relay.tables = changed(relay.tables, {"node": {"name": "renamed"}})
    relay.write_config()
    lose(shop, relay, dc, 500)
    browser.sign_in(dc)
    browser.run("seesVerdict", "shop", "Unknown", "warn")
    browser.run("seesNoGreenOnMap", "shop", "Arrival unproven")


def test_unread_lines_are_on_the_way(browser, net):
    dc = watched(browser, net)
    shop = net.edge("shop", [dc], upstream={"rate": "20KiB/s", "compress": "none"}).start()
    append(shop.source_dir / "orders/1.log", b"".join(b"%099d\n" % number for number in range(200_000)))
    browser.run("seesVerdict", "shop", "On the way", "neutral")
    browser.run("seesCards", "receiver", {"Path audit": r"≈ [12]\d\d,\d\d\d.*waiting at shop"})


def test_a_category_of_only_dead_letters_is_not_complete(browser, net, request):
    hook = Hook(lambda _: (400, b""))
    request.addfinalizer(hook.stop)
    dc = watched(browser, net, receiver={"dir": None}, routes=[{"name": "all", "to": ["out"]}],
                 upstreams={"out": {"protocol": "http", "addresses": [hook.url()]}})
    append(net.edge("shop", [dc]).start().source_dir / "orders/1.log", b"refused\n")
    browser.run("seesCards", "receiver", {"Path audit": "On the way.*in dead letters at dc: 1"})
    browser.run("seesVerdict", "shop", "On the way", "neutral")


def test_the_gateways_of_a_dead_relay_are_not_online(browser, net):
    dc = watched(browser, net)
    relay = fleet.relay_of(dc, "relay")
    fleet.pass_on(relay, fleet.report("relay", relay.node), *(fleet.report(f"shop-{number}") for number in range(7)))
    browser.run("seesCards", "overview", {"Sites and links": "relay7 of 7 online"})
    relay.close()
    browser.run("seesCards", "overview", {"Sites and links": r"relay0 of 7 onlineAway: 70 events/s"})
    assert max(row["last_contact_seconds"] for row in fleet.gateways(dc).values()) < 120, "their own reports have not timed out"
