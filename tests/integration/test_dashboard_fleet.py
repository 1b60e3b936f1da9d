"""The overview and the fleet page in headless Chromium, with many gateways behind three relays."""
import contextlib
import re
import shlex
import subprocess
import threading
import time

from harness import fleet, writers
from harness.chromium import Chromium, installed
from harness.client import Session
from harness.dashboard_client import add_account
from harness.fleet_devices import Devices
from harness.managed import TEMPLATE, TO_FILES, wait_enrolled
from harness.path_audit import deliver, wipe
from harness.waiting import wait_until
import pytest

pytestmark = [pytest.mark.skipif(not installed(), reason="needs `tools/dev install browser`"),
              pytest.mark.usefixtures("private_network")]

LOOKS = ["light", "dark", "phone"]
SITES = ["amsterdam", "berlin", "lisbon", "madrid", "oslo", "paris", "prague", "rome", "vienna"]
HOSTILE = '"><img src=x onerror=alert(1)>/../%2F?node=*'
UNUSUAL = {7: {"alarm": "disk_full", "disk": 10**6}, 12: {"lag": 900}, 20: {"version": None}, 21: {"version": "0.2.1"}}


@contextlib.contextmanager
def reporting(node, count):
    """The gateways shop-001 and shop-010 have been silent for a day."""
    relays = [fleet.relay_of(node, f"relay-{number}") for number in range(3)]
    ended = threading.Event()

    def report(number, **facts):
        end = int(time.time()) + 200 * 86400
        return fleet.report(f"shop-{number:03}", site=SITES[number % len(SITES)], certificate=end, **facts)

    def repeat():
        for _ in range(600):
            for first, relay in enumerate(relays):
                alive = [number for number in range(first, count, 3) if number not in (1, 10)]
                fleet.pass_on(relay, fleet.report(f"relay-{first}", relay.node),
                              *(report(number, **UNUSUAL.get(number, {})) for number in alive))
            if ended.wait(5):
                return

    fleet.pass_on(relays[1], report(1, age=86400), report(10, age=86400))
    fleet.pass_on(relays[0], fleet.report(HOSTILE, site=HOSTILE, version=HOSTILE, alarm=HOSTILE))
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def test_an_operator_finds_and_forgets_a_silent_gateway(net):
    node = net.node("fra-1", receiver={}, routes=[{"name": "all", "to": ["files"]}], fleet=fleet.WATCH,
                    api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    add_account(node)
    with contextlib.closing(Chromium()) as browser, reporting(node, 300):
        browser.sign_in(node)
        browser.run("findsSilentGateway", "relay-1", "berlin", "shop-010")
        browser.run("choosesGateways", {"Name or site": "OSLO"}, "shop-004")
        browser.run("choosesGateways", {"State": {"label": "With an alarm"}, "Relay": {"label": "relay-1 (100)"}}, "shop-007")
        browser.run("choosesGateways", {"Order": {"label": "By lag"}}, "shop-012")
        browser.run("choosesGateways", {"Version": {"label": "0.2.1 (1)"}}, "shop-021")
        browser.run("forgetsGateway", HOSTILE)
        for condition in (("shop-007", "Alarm", "bad"), ("shop-012", "Behind", "warn"), ("shop-013", "Online", "good")):
            browser.run("seesCondition", *condition)
        browser.run("seesCards", "fleet?name=shop-001", {"Alarms": "Unknown", "Routes": "No report"})
        browser.run("seesCards", "overview", {"Sites and links": "Without a relay3 of 3 onlineKeeping up0 events/s"})
        browser.run("seesRows", "Gateways", ["shop-001", "shop-010", "shop-007", "shop-012", *[r"\S+ Online"] * 4])
        for view, text in (("overview", "Silent"), ("fleet", "shop-001"), ("fleet?name=shop-007", "disk_full")):
            browser.run("showsView", view, text, LOOKS)
        browser.run("showsView", "fleet?name=shop-020", "too old", [])
        browser.run("forgetsGateway", "shop-010")
    assert ("gateway_silent", "gateway shop-010") not in fleet.alarms(node)


def test_an_operator_resumes_a_rollout_and_revokes_a_gateway(shops, net):
    manager = shops.add_manager(api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    add_account(manager)
    gateways = shops.start_gateways("shop-1", "shop-2") + [shops.add_gateway(f"shop-{number}") for number in range(3, 7)]
    shops.roll_out(gateways, waves=[1, 2, 2])
    shops.wait_phases("done", "done", *["pending"] * 4)
    (refusing,) = shops.start_gateways("shop-3", allow="update")
    shops.wait_phases("done", "done", "refused", *["pending"] * 3)
    Devices(shops).add("shop-1", "press-1")
    with contextlib.closing(Chromium()) as browser:
        browser.sign_in(manager)
        browser.run("showsView", "fleet?tab=devices", "Offline", LOOKS)
        browser.run("revokesDevice", "press-1")
        browser.run("showsView", "fleet?tab=rollouts", "Refused", LOOKS)
        browser.run("resumesRollout", "shops", 'lacks "config"')
        browser.run("revokesGateway", "shop-3", "shop-6")
        browser.run("showsView", "fleet?tab=certificates", "Revoked", LOOKS)
        browser.run("seesCondition", "shop-3", "Revoked", "neutral")
        browser.run("missesText", "fleet?name=shop-3", "Silent|Connected|No active alarms")
        browser.run("showsView", "fleet?name=shop-3", "is revoked", LOOKS)
        browser.run("missesText", "overview", "shop-3 →|Interrupted")
        assert shops.rollout()["state"] == "paused"
        browser.run("actsIn", "fleet?tab=rollouts", "Withdraw")
        browser.run("sees", "No group has plans")
    refusing.wait_log("is revoked")


@contextlib.contextmanager
def signed_in(node):
    add_account(node)
    with contextlib.closing(Chromium()) as browser:
        browser.sign_in(node)
        yield browser


def test_the_overview_charts_earlier_events_and_has_mqtt_panels_only_with_clients(net):
    dc = net.node("dc", receiver={}, routes=TO_FILES, listener=True, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    edge = net.edge("shop-17", [net.relay("relay", [dc]).start()]).start()
    deliver(edge, 1234)
    wait_until(lambda: dc.total("delivered") == 1234, 60)
    mqtt = ["Busiest client", "Top clients", "MQTT messages per second"]
    with signed_in(dc) as browser:
        browser.run("seesCards", "overview", {"Events and backlog": "this period1,234", **dict.fromkeys(mqtt)})
        dc.stop()
        edge.stop()
        browser.sign_in(dc.start())
        browser.run("seesCards", "overview?period=hour", {"Events and backlog": "this period1,234"})
        assert re.fullmatch(r"Events/s[\d.,]+Time\d\d:\d\d", browser.run("pointsAtChart", "Events per second"))
        browser.run("seesCards", "fleet?name=shop-17", {"Path audit": "orders.*1,234", "Plan": None})
        client = Session(dc.mqtt_port, "sensor")
        browser.run("seesCards", "overview", {mqtt[2]: "Connections1", mqtt[1]: None})
        client.send_publish("t", "x", 1, 1)
        browser.run("seesCards", "overview", dict.fromkeys(mqtt, ""))


def test_a_silent_cut_ends_the_rate_of_one_shop_among_fifty(net):
    ams = net.receiver("ams").start()
    fra = net.node("fra", receiver={}, upstreams={"ams": [ams.link]}, routes=[{"name": "all", "to": ["files", "ams"]}],
                   api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    real = net.edge("shop-50", [fra]).start()
    others = {name: fleet.relay_of(fra, name) for name in (f"shop-{number:02}" for number in range(1, 50))}
    ended = threading.Event()

    def work():
        for second in range(600):
            writers.append_lines(real.source_dir / "clicks/1.log", "shop", 8 * second, 8)
            for name, peer in others.items():
                fleet.pass_on(peer, fleet.report(name, peer.node, version="0.4.0"))
            if ended.wait(1):
                return

    thread = threading.Thread(target=work)
    thread.start()
    try:
        with signed_in(fra) as browser:
            wait_until(lambda: fleet.gateways(fra).get("shop-50", {}).get("events_rate"), 60)
            real.freeze()
            browser.run("seesRows", "Gateways", [r"shop-50 No recent events .* – ", *[r"shop-\d+ Online .* 10 "] * 7])
            browser.run("seesCards", "overview", {"Sites and links": "490 events/s", "State of the links": None})
            browser.run("showsView", "overview", "No recent events", LOOKS)
            real.kill()
            browser.run("seesRows", "Gateways", ["shop-50 Away", *[r"shop-\d+ Online"] * 7])
            browser.run("seesCards", "overview", {"State of the links": None, "Links": None})
    finally:
        ended.set()
        thread.join()


def test_an_idle_route_to_an_unreachable_upstream_is_not_keeping_up(net):
    edge = net.edge("edge", [net.receiver("off")], api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    with signed_in(edge) as browser:
        browser.run("seesCards", "routes", {"Routes and targets": "Unreachable"})


def test_a_stopped_rollout_shows_its_changes_and_a_way_back_that_works(shops, net):
    manager = shops.add_manager(api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    gateways = shops.start_gateways("shop-1", "shop-2")
    shops.write(*gateways)
    shops.roll_out(gateways)
    shops.wait_phases("done", "done")
    mistyped = f'[[upstream]]\nname = "archive"\naddresses = ["127.0.0.1:{net.ports.take()}"]\n'
    shops.roll_out(gateways, template=TEMPLATE.replace('["datacenter"]', '["datacenter", "archive"]') + mistyped,
                   waves=[1], confirm="10s")
    failed = shops.wait_phases("pending", "reverted", seconds=180)["name"]
    with signed_in(manager) as browser:
        browser.run("seesCards", f"fleet?name={failed}", {"Gateway": "Plan failed", "Plan": "Groupshops.*Reverted.*archive",
                                                          "Differences": "not done",
                                                          "Path audit": "clicksCompleteup to .*100100"})
        for view, text in ((f"fleet?name={failed}", "Reverted"), ("overview", "has stopped"), ("fleet?tab=rollouts", "Way back")):
            browser.run("showsView", view, text, LOOKS)
        words = shlex.split(browser.run("findsWayBack", "shops", 'name = "archive"'))
        subprocess.run([net.program, *words[1:], "-c", manager.config_path], cwd=shops.folder, check=True)
        shops.wait_phases("done", "done")
        browser.run("seesRows", "Rollouts", ["shops Finished Rollback"])
        browser.run("seesCondition", failed, "Online", "good")
        browser.run("missesText", "overview", "The rollout")
        shops.start_gateways("shop-3")
        browser.run("seesCards", "fleet?name=shop-3", {"Plan": "No plan", "Differences": "no_plan.*Remedy"})
        browser.run("showsView", "fleet?name=shop-3", "no_plan", LOOKS)


def test_a_gateway_that_a_restored_manager_lacks_is_adopted_on_its_page(shops, net):
    manager = shops.add_manager(api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    wait_enrolled(shops.add_gateway("shop-1").start())
    wipe(manager)
    with signed_in(manager) as browser:
        browser.run("seesCards", "fleet?tab=certificates", {"Enrolled gateways": "shop-1Unknown–––AdoptRevoke"})
        browser.run("actsIn", "fleet?name=shop-1", "Adopt")
        browser.run("seesCards", "fleet?tab=certificates", {"Enrolled gateways": "shop-1Valid"})
