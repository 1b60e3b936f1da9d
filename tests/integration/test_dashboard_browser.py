"""The dashboard in headless Chromium, against a cluster with traffic and with edges outside of it (company.py).
The short form opens each view, inspects the overview, and performs the most frequent actions. The long form inspects each view
in light, dark and phone width, and performs the other actions."""
import contextlib
import json
import random
import socket
import ssl

import pytest
from harness.api import Api
from harness.chromium import Chromium, installed, url_of
from harness.cluster_config import EVENTS, LIMIT, begin, change, wait_limit, wait_states
from harness.company import FLOOD, Company
from harness.config_api import alarms, edited, limit_of
from harness.dashboard_client import PASSWORD, add_account, setup_code
from harness.fake_appliance import FakeAppliance
from harness.forms import long_form
from harness.http_hook import Hook
from harness.net import Net
from harness.node import UnixConnection, binary
from harness.path_audit import deliver, has_row, wipe
from harness.senders import TO_FILES, input_node, post
from harness.sessions import publish_all
from harness.waiting import wait_until

pytestmark = [pytest.mark.skipif(not (installed() and binary()), reason="needs the program and `tools/dev install browser`"),
              pytest.mark.usefixtures("private_network")]

HOSTILE = "\"><img src=x onerror=alert(1)></script>/../%2F?node=*&\u202egnp.exe"
LOOKS = ["light", "dark", "phone"]
# Each view, with a text that only its data contains.
VIEWS = {
    "alarms": "History", "clients": "historian", "clients?id=historian": "plant/paint/state",
    "subscriptions": "historian", "subscriptions?tab=topics": "plant/+/state", "retained": "plant/line-1/state",
    "mqtt": "Connection", "fleet": "warehouse", "routes": "Retry", "receiver": "presses", "receiver?category=orders": "orders-",
    "cluster": "fra-3 → fra-2", "configuration": "broker.inflight_max", "configuration?tab=history": "In use",
    "configuration?tab=nodes": "fra-3", "access": "MQTT users", "access?tab=rules": "$SYS", "access?tab=bans": "No client is banned",
    "access?tab=keys": "No API keys", "access?tab=accounts": "admin", "logs?search=posthouse": "posthouse_ready",
    "system?node=fra-2": "fra-2.crt", "overview": "warehouse",
}


@pytest.fixture(scope="module")
def browser():
    with contextlib.closing(Chromium()) as made:
        yield made


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    with contextlib.closing(Company(Net(binary(), tmp_path_factory.mktemp("company"), random.Random()))) as made:
        add_account(made.start().first)
        yield made


@pytest.fixture
def admin(browser, company):
    """Returns the function that runs a step as the administrator, at the first node."""
    if browser.account != (company.first, "admin"):
        browser.sign_in(company.first)
    return browser.run


@pytest.fixture
def gateway(net):
    """Returns a single node that is not started yet."""
    return net.node("gateway", listener=True, broker=LIMIT, api={"bind": f"127.0.0.1:{net.ports.take()}"})


def wait_listed(node, verb, text, listed=True):
    wait_until(lambda: (text in json.dumps(node.must(verb, "list"))) == listed, 60, f"{text} in {verb}: {listed}", step=0.2)


def test_the_first_administrator_needs_the_setup_code(browser, gateway, full):
    node = gateway.start()
    code = wait_until(lambda: setup_code(node))
    browser.account = None
    browser.run("setsUp", url_of(node), code, PASSWORD)
    for view in [view for view in VIEWS if full and "node=" not in view]:
        browser.run("showsView", view, "", [])
    browser.run("signsOut")


def test_the_receiver_page_counts_the_lines_of_each_input(browser, net):
    node = input_node(net, "http", tables={"api": {"bind": f"127.0.0.1:{net.ports.take()}"}}).start()
    assert post(node, "/events/clicks", b"a\nb\nc\n").status == 200
    add_account(node)
    browser.sign_in(node)
    browser.run("showsView", "receiver", "Inputs", LOOKS)
    browser.run("seesRows", "Inputs", [r"in http 127.0.0.1:\d+ 0 3 0 0 0"])


def test_the_receiver_page_shows_the_missing_events_of_an_origin(browser, net):
    dc = net.node("dc", receiver={}, routes=TO_FILES, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    edge = net.edge("shop-17", [dc]).start()
    deliver(edge, 30)
    wipe(dc)
    deliver(edge, 12)
    has_row([dc], taken=42, missing=30)
    add_account(dc)
    browser.sign_in(dc)
    browser.run("showsView", "receiver", "Path audit", LOOKS)
    browser.run("seesRows", "Path audit", ["shop-17 orders Missing 42 12 0 0 30 "])


def test_a_new_key_of_a_consumer_reads_only_its_categories(browser, net):
    port = net.ports.take()
    node = input_node(net, "http", tables={"api": {"bind": f"127.0.0.1:{port}"}}).start()
    add_account(node)
    browser.sign_in(node)
    secret = browser.run("addsKey", "billing", {"Role": {"label": "Consumer"}, "Categories": "clicks, pay_*"})
    browser.run("seesRows", "API keys", [r"billing Enabled Consumer clicks, pay_\*"])
    api = Api(port, ("billing", secret))
    assert [post(node, f"/events/{name}", b"a\n").status for name in ("pay_eu", "other")] == [200, 200]
    assert [api.ask("GET", f"/api/v5/events/{name}/chunks")[0] for name in ("pay_eu", "other")] == [200, 403]


def test_the_routes_page_lists_the_files_that_are_not_read(browser, net):
    node = net.node("gw", agent={}, receiver={"link": None}, routes=TO_FILES, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    (node.source_dir / "a/b").mkdir(parents=True)
    (node.source_dir / "a/b/<i>.log").write_text("line\n")
    add_account(node)
    browser.sign_in(node)
    browser.run("showsView", "routes", "Files that are not read", LOOKS)
    browser.run("seesRows", "Files that are not read", [r".*/a/b\S* \w"])


def test_an_appliance_shows_its_slots_and_updates(browser, gateway, full):
    appliance = FakeAppliance(gateway)
    appliance.record("1.0.0", "good")
    appliance.boot("1.0.0")
    add_account(gateway)
    browser.sign_in(gateway)
    browser.run("showsView", "system", "Slots", [])
    browser.run("seesRows", "Slots", ["1.0.0 Good Yes", ". Empty No"])
    appliance.record("1.1.0", "installed")
    browser.run("seesRows", "Slots", ["1.0.0 Good Yes", "1.1.0 Not yet confirmed No"])
    browser.run("seesRows", "Updates", ["1.1.0 Not yet confirmed .*2026", "1.0.0 Good .*2026"])
    if not full:
        return
    appliance.record("1.1.0", "failed")
    appliance.boot("1.0.0", "1.1.0")
    wait_until(lambda: "update_failed" in alarms(gateway), 30)
    browser.run("seesRows", "Slots", ["1.0.0 Good Yes", "1.1.0 Failed No"])
    appliance.record("1.2.0", "good")
    appliance.boot("1.2.0", "1.0.0")
    assert "update_failed" not in alarms(gateway)
    browser.run("seesRows", "Slots", ["1.2.0 Good Yes", "1.0.0 Good No"])
    browser.run("seesRows", "Updates", ["1.2.0 Good", "1.1.0 Failed", "1.0.0 Good"])
    browser.run("showsView", "system", "Slots", LOOKS)


def test_a_node_that_stops_at_a_revision_skips_it_or_uses_the_newest(browser, net, make_cluster, full):
    cluster = make_cluster("a", replicants="r", broker=LIMIT, **EVENTS)
    a, r = cluster
    r.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}"}  # which needs the route
    r.write_config()
    cluster.start()
    add_account(a)
    assert change(a, "/apply", text=edited(a, 9)) is None  # a node without any revision begins with the newest
    wait_states(a, a="current", r="current")
    r.kill()  # or it would refuse the changes
    # Skip gets past one failing revision. Two more follow, so a second skip would not reach the newest one.
    for text in [edited(a, limit, **({} if limit in (12, 15) else {"route": None})) for limit in range(11, 16)]:
        assert change(a, "/apply", text=text) is None
    r.start(60)
    browser.sign_in(a)
    browser.run("showsView", "configuration?tab=nodes", "Failed", LOOKS if full else [])
    browser.run("seesRows", "Nodes", ["a In use 6", "r Failed 1 .*route"])
    browser.run("resolvesFailure", "Skip", "r")
    browser.run("seesRows", "Nodes", ["a In use 6", "r Failed 3 .*route"])
    assert limit_of(r) == 12
    browser.run("resolvesFailure", "Use newest", "r")
    browser.run("seesRows", "Nodes", ["a In use 6", "r In use 6"])
    assert limit_of(r) == 15


@long_form
def test_a_stale_draft_is_refused_and_a_trial_ends_by_itself(browser, gateway):
    add_account(gateway.start())
    browser.sign_in(gateway)
    browser.run("beginsDraft", "inflight_max = 10", "inflight_max = 77")
    assert change(gateway, "/apply", text=edited(gateway, 11)) is None
    browser.run("losesStaleDraft", "inflight_max = 11")
    browser.run("showsView", "configuration?tab=history", "In use", [])
    begin(gateway, 12, 5)
    browser.run("seesRows", "History", ["Revision 2 Reverted", "Revision 1 In use", "Revision 0"])
    wait_limit([gateway], 11)


def test_the_overview_names_the_link_that_is_behind(admin, company):
    admin("findsLinkBehind", company.behind.name)


def test_the_charts_of_a_cluster_have_the_backlog_of_a_gateway_once(admin):
    admin("seesCards", "overview", {"Events and backlog": r"Events/s[1-9].*At online gateways[1-5]\d MiBPeak5\d MiB"})
    admin("missesText", "overview", "lack the history")


@pytest.mark.parametrize("view", VIEWS)
def test_a_view_shows_its_data_accessibly(admin, view, full):
    admin("showsView", view, VIEWS[view], LOOKS if full or view == "overview" else [])


def test_the_flooding_client_is_named_and_kicked(admin, company):
    before = wait_until(lambda: company.connects[FLOOD], 60)
    admin("findsAndKicksFlood", FLOOD)
    wait_until(lambda: company.connects[FLOOD] > before, 60)


def test_hostile_names_stay_text(admin, company):
    company.publish(HOSTILE, HOSTILE, retain=True)
    client = company.connect(HOSTILE)
    client.subscribe(HOSTILE, 1)
    admin("handlesHostileName", HOSTILE, HOSTILE.replace("\u202e", "\\u{202e}"))


def test_the_page_cannot_reach_another_host(admin):
    with socket.create_server(("127.0.0.1", 0)) as other:
        admin("cannotReach", f"https://127.0.0.1:{other.getsockname()[1]}/")
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


@long_form
@pytest.mark.parametrize("step", ["worksByKeyboard", "navigatesOnAPhone", "switchesLanguageAndTheme"])
def test_operation(admin, step):
    admin(step)


@long_form
def test_pages_list_each_client_of_each_node_once(admin, company):
    names = [f"meter-{number:03}" for number in range(120)]
    clients = [company.connect(name, number % 3, clean=True) for number, name in enumerate(names)]
    assert sorted(admin("pagesThroughClients", "meter-", 3)) == names
    for client in clients:
        client.drop()


@long_form
@pytest.mark.parametrize("view, label, value, text", [
    ("subscriptions", "Exact client ID", "historian", "plant/+/state"),
    ("subscriptions", "Exact topic filter", "plant/+/state", "historian"),
    ("subscriptions", "Receives topic", "plant/paint/state", "historian"),
    ("subscriptions?tab=topics", "Exact topic filter", "plant/+/state", "plant/+/state"),
    ("retained", "Filter, such as plant/#", "plant/#", "plant/paint/state"),
    ("receiver", "Category", "press", "presses"),
])
def test_a_list_is_filtered(admin, view, label, value, text):
    admin("filters", view, label, value, text)


@long_form
def test_an_offline_client_is_found_with_its_queue(admin):
    admin("findsQueuedMessage", "historian", "plant/paint/state")


@long_form
def test_a_kick_can_ban(admin, company):
    with company.connect("intruder", 2).socket:
        admin("kicksAndBans", "intruder")


@long_form
def test_a_new_user_exchanges_messages_in_the_test_client(admin):
    admin("addsUser", "tester", PASSWORD)
    admin("exchangesMessages", "tester", PASSWORD)
    admin("removes", "access", "tester")


@long_form
@pytest.mark.parametrize("step, tab, verb, text", [("addsRule", "rules", "acl", "secret/#"), ("addsBan", "bans", "ban", "192.0.2.0/24")])
def test_changes_of_access_reach_other_nodes(admin, company, step, tab, verb, text):
    admin(step, text)
    wait_listed(company.cluster.nodes[2], verb, text)
    admin("removes", f"access?tab={tab}", text)
    wait_listed(company.cluster.nodes[2], verb, text, False)


@long_form
def test_a_new_key_works_until_it_is_removed(admin, company):
    context = ssl.create_default_context(cafile=company.cluster.pki / "ca.crt")
    api = Api(company.first.ports["api"], ("grafana", admin("addsKey", "grafana")), context)
    assert api.ask("GET", "/api/v5/stats")[0] == 200
    admin("removes", "access?tab=keys", "grafana")
    assert api.ask("GET", "/api/v5/stats")[0] == 401


@long_form
def test_a_new_account_works_on_all_nodes_and_changes_its_password(admin, browser, company):
    admin("addsAccount", "kim", PASSWORD)
    browser.sign_in(company.first, "kim")
    browser.run("loads", url_of(company.cluster.nodes[1]))
    browser.run("changesOwnPassword", PASSWORD, "another password")
    browser.sign_in(company.first, "kim", "another password")
    browser.sign_in(company.first)
    admin("removes", "access?tab=accounts", "kim")


@long_form
def test_dead_letters_are_retried_and_removed(browser, net, request):
    hook = Hook(lambda _: (400, b""))
    request.addfinalizer(hook.stop)
    node = net.node("gw", listener=True, upstreams={"out": {"protocol": "http", "addresses": [hook.url()]}},
                    routes=[{"name": "surplus", "topics": ["surplus"], "to": ["out"]}],
                    api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    publish_all(node, 1, topic="surplus")
    add_account(node)
    browser.sign_in(node)
    for label, counter in (("Retry", "retried"), ("Remove", "dropped")):
        wait_until(lambda: node.request("GET", "/spool/dead-letters").document["data"], 60)  # the server rejects it again
        browser.run("loads", url_of(node))
        browser.run("settlesDeadLetter", label, "surplus")
        assert sum(row[counter] for row in node.status()["dead_letters"]) == 1  # once


@long_form
def test_the_log_of_another_node_shows_a_hostile_name_as_text(admin, company):
    admin("changesLogLevel", "fra-2")
    company.connect(HOSTILE, 1, clean=True).disconnect()
    admin("findsLogLine", "<img src=x onerror=alert(1)>")


@long_form
def test_a_setting_is_reverted_kept_and_rolled_back(admin, company):
    def wait_used(used):
        with contextlib.closing(UnixConnection(company.cluster.nodes[2].tables["api"]["socket"])) as api:
            def settings():
                api.request("GET", "/api/v5/configs")
                return api.getresponse().read().decode()
            wait_until(lambda: ("inflight_max = 77" in settings()) == used, 60, settings, step=0.2)

    for decision, used in (("Revert now", False), ("Keep", True)):
        admin("triesSetting", "inflight_max", 77)
        wait_used(True)
        admin("endsTrial", decision)
        wait_used(used)
    admin("rollsBack", 0, "inflight_max = 77")
    wait_used(False)


@long_form
def test_clients_are_rebalanced_and_evacuated(admin, company):
    clients = [company.connect(f"robot-{number}", 2) for number in range(12)]
    admin("rebalances")
    admin("evacuates", "fra-3")
    assert all(client.socket.recv(1) == b"" for client in clients)


@long_form
def test_a_link_that_is_down_shows_its_last_report(admin, company):
    admin("showsView", "overview", company.healthy.name, [])
    company.healthy.kill()
    admin("seesLinkDown", company.healthy.name)
    company.healthy.start()


@long_form
def test_a_frozen_node_blocks_nothing(admin, company):
    node = company.cluster.nodes[2]
    node.freeze()
    try:
        admin("worksWithout", node.name)
    finally:
        node.thaw()
    company.cluster.start()
    admin("clearsAlarmHistory", "cluster_peer_down")


@long_form
def test_the_page_reconnects_to_its_own_node(admin, company):
    admin("seesNodeOnMap", "fra-1", "Up")
    company.first.kill()
    admin("sees", "Connection lost")
    company.cluster.start()
    admin("seesNodeOnMap", "fra-1", "Up")


def test_a_viewer_can_change_nothing(browser, company, full):
    add_account(company.first, "guest", "viewer")
    browser.sign_in(company.first, "guest")
    browser.run("findsNoAction", list(VIEWS) if full else ["overview", "clients", "cluster", "configuration"])
    assert browser.run("forges", "DELETE", "/api/v5/clients/historian") == 403


def test_a_node_is_killed_while_the_page_is_open(admin, company):
    node = company.cluster.nodes[2]
    admin("seesNodeOnMap", node.name, "Up")
    node.kill()
    admin("seesNodeOnMap", node.name, "Away")
    admin("worksWithout", node.name)


@long_form
def test_a_cluster_is_created_joined_and_left(browser, make_cluster):
    cluster = make_cluster("a", etcd=True)
    first = cluster.nodes[0].start()
    add_account(first)
    browser.sign_in(first)
    browser.run("createsCluster")
    for name in ("leaver", "lost", "unwanted"):
        browser.run("invites", name, "Replicant")
    browser.run("removes", "cluster", "unwanted")
    for name in ("leaver", "lost"):
        node = cluster.add(name, role="replicant", seeds=[]).start()
        add_account(node)
        browser.sign_in(node)
        browser.run("joins", cluster.seed("a"))
        cluster.wait_members()
    browser.sign_in(first)
    browser.run("removesNode", "Leave", "leaver")
    node.kill()
    browser.run("removesNode", "Force leave", "lost")
    wait_until(lambda: [row["name"] for row in first.membership()["members"]] == ["a"], 60, first.membership)
