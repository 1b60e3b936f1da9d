"""The overview and the fleet page in headless Chromium, with many gateways behind three relays."""
import contextlib
import threading
import time

from harness import fleet
from harness.chromium import Chromium, installed
from harness.dashboard_client import add_account
import pytest

pytestmark = pytest.mark.skipif(not installed(), reason="needs `tools/dev install browser`")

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
    with contextlib.closing(Chromium()) as browser:
        browser.sign_in(manager)
        browser.run("showsView", "fleet?tab=rollouts", "Refused", LOOKS)
        browser.run("resumesRollout", "shops", 'lacks "config"')
        browser.run("revokesGateway", "shop-3", "shop-6")
        browser.run("showsView", "fleet?tab=certificates", "Revoked", LOOKS)
    assert shops.rollout()["state"] == "paused"
    refusing.wait_log("is revoked")
