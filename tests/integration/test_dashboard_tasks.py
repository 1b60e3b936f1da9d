"""Tasks of an operator in headless Chromium, each to its end: the page finishes the task, and its answer is true."""
import contextlib
import datetime
import time
import zoneinfo

import pytest
from harness import fleet
from harness.access import hash_of, pub, refused
from harness.chromium import Chromium, installed
from harness.client import Session
from harness.config_api import answer, edited, limit_of
from harness.dashboard_client import PASSWORD, add_account
from harness.path_audit import deliver, wipe
from harness.reloads import reload
from harness.senders import TO_FILES
from harness.sessions import publish_all
from harness.waiting import eventually, wait_until

pytestmark = [pytest.mark.skipif(not installed(), reason="needs `tools/dev install browser`"),
              pytest.mark.usefixtures("private_network")]

USERS = "/authentication/password_based:built_in_database/users"
RULES = "/authorization/sources/built_in_database/rules"


@pytest.fixture(scope="module")
def browser():
    with contextlib.closing(Chromium()) as made:
        yield made


@pytest.fixture
def node(net):
    return net.node("dc", listener=True, receiver={}, routes=TO_FILES, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()


@pytest.fixture
def admin(browser, node):
    add_account(node)
    browser.sign_in(node)
    return browser.run


def add(node, path, **body):
    done = node.request("POST", path, body)
    assert done.status in (200, 201), done


def offline(node, *names):
    for name in names:
        Session(node.mqtt_port, name, clean=False).disconnect()


def losses(node):
    return [(row["since_at"], row["until_at"]) for row in node.request("GET", "/alarms?history=true").document["data"]
            if row["code"] == "events_missing"]


def test_a_loss_is_one_alarm_across_a_restart_until_it_is_resolved(browser, net, node):
    edge = net.edge("shop-17", [node]).start()
    deliver(edge, 30)
    wipe(node)
    deliver(edge, 12)
    ((since, _),) = wait_until(lambda: losses(node), 60)
    time.sleep(1)  # a second alarm would have another begin
    node.stop()
    node.start()

    @eventually
    def _():
        assert losses(node) == [(since, None)]
    add_account(node)
    browser.sign_in(node)
    browser.run("showsView", "alarms", "posthouse alarms resolve", ["light"])
    begin = datetime.datetime.fromisoformat(since).astimezone(zoneinfo.ZoneInfo("Asia/Tokyo"))
    browser.run("seesCards", "alarms", {"Active": f"{begin:%Y, %H:%M}Resolve"})
    browser.run("actsInRow", "alarms", "events_missing", "Resolve")
    browser.run("seesCards", "alarms", {"Active": "No active alarms", "History": "events_missing"})
    assert [begin for begin, end in losses(node) if end] == [since]


def test_an_alarm_that_ends_with_its_cause_cannot_be_resolved(browser, net):
    node = net.node("dc", receiver={}, routes=TO_FILES, fleet=fleet.WATCH, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    fleet.pass_on(fleet.relay_of(node, "relay"), fleet.report("shop-1", age=86400))
    add_account(node)
    browser.sign_in(node)
    browser.run("showsView", "alarms", "no contact since", [])
    browser.run("seesCards", "alarms", {"Active": r"gateway_silent.*\d\d:\d\d$"})


def test_each_list_of_access_is_searched(admin, node):
    for name in ("anna", "berta"):
        add(node, USERS, user_id=name, password=PASSWORD)
        add(node, RULES, permission="deny", topics=[f"{name}/#"])
        add(node, "/banned", **{"as": "clientid", "who": name})
        add(node, "/api_key", name=name)
        add_account(node, name, "viewer")
    cards = {"users": "MQTT users", "rules": "ACL rules", "bans": "Bans", "keys": "API keys", "accounts": "Dashboard accounts"}
    for tab, card in cards.items():
        admin("filters", f"access?tab={tab}", "Search", "ert", "berta")
        admin("seesRows", card, ["berta"])


def test_an_offline_client_is_banned_and_each_kind_of_ban_is_visible(admin, node):
    offline(node, "meter-1", "pump-1", "valve-1")
    admin("actsInRow", "clients", "meter-1", "Ban", {"Reason": "stolen"})
    add(node, "/banned", **{"as": "clientid_mask", "who": "pump-*"})
    admin("seesRows", "Sessions", ["meter-1 Banned", "pump-1 Banned", "valve-1 Offline"])
    with pytest.raises(AssertionError):
        Session(node.mqtt_port, "meter-1")
    admin("showsView", "clients?id=meter-1", "cannot connect", ["light"])
    admin("removes", "access?tab=bans", "stolen")
    admin("seesBadge", "clients", "meter-1", "Offline", "neutral")
    add(node, "/banned", **{"as": "peerhost_net", "who": "127.0.0.0/8"})
    admin("seesBadge", "clients", "valve-1", "Banned", "bad")


def test_a_disabled_key_is_visible_and_can_be_enabled(admin, node):
    add(node, "/api_key", name="grafana", enable=False)
    admin("seesBadge", "access?tab=keys", "grafana", "Disabled", "warn")
    admin("actsInRow", "access?tab=keys", "grafana", "Enable")
    admin("seesBadge", "access?tab=keys", "grafana", "Enabled", "good")
    assert node.request("GET", "/api_key/grafana").document["enable"]


def test_back_keeps_the_search_and_the_page(admin, node):
    offline(node, "another", *(f"meter-{number:02}" for number in range(53)))
    admin("returnsToList", "meter")


def test_removing_the_last_row_of_a_page_shows_the_page_before(admin, node):
    names = [f"meter-{number:02}" for number in range(51)]
    offline(node, *names)
    assert admin("emptiesSecondPage", "clients") == 50  # pages with cursors
    for name in names:
        add(node, "/banned", **{"as": "clientid", "who": name})
    assert admin("emptiesSecondPage", "access?tab=bans") == 50  # pages with numbers


def test_the_test_client_outlives_its_page_but_not_the_login(admin, node):
    add(node, USERS, user_id="tester", password=PASSWORD)
    admin("connectsTestClient", "probe", "tester", PASSWORD, "plant/#")
    admin("seesBadge", "clients", "probe", "Connected", "good")
    add(node, "/publish", topic="plant/1", payload="meanwhile")
    admin("returnsToTestClient", "meanwhile")
    admin("signsOut")
    wait_until(lambda: not node.request("GET", "/clients").document["data"], 30)


def test_a_filter_leads_to_its_subscribers_with_any_prefix(admin, node):
    filters = {"a": "$share/g/jobs/#", "b": "$share/g/jobs/#", "c": "$share/h/jobs/#", "d": "other"}
    clients = [Session(node.mqtt_port, name) for name in filters]
    for client, each in zip(clients, filters.values()):
        client.subscribe(each, 1)
    admin("followsLink", "subscriptions?tab=topics", "jobs/#")
    admin("seesRows", "Subscriptions", ["a ", "b ", "c "])
    admin("followsLink", "subscriptions", "$share/g/jobs/#")
    admin("seesRows", "Subscriptions", ["a ", "b "])


def test_a_retained_topic_with_a_dollar_sign_is_listed(admin, node):
    node.request("POST", "/publish", {"topic": "$custom/x", "payload": "1", "retain": True, "qos": 1})
    admin("removes", "retained", "$custom/x")
    assert node.request("GET", "/mqtt/retainer/message/$custom%2Fx").status == 404


def test_a_refusal_is_a_sentence_about_the_form(admin, node):
    add(node, USERS, user_id="anna", password=PASSWORD)
    for tab, action, fields, sentence in (
        ("users", "Add user", {"User name": "anna", "Password": "x"}, "This name is already in use."),
        ("bans", "Add ban", {"Kind": {"label": "Address"}, "Value": "x"}, "Enter an IP address"),
        ("bans", "Add ban", {"Kind": {"label": "Network"}, "Value": "x"}, "Enter an address or a network"),
        ("bans", "Add ban", {"Value": "meter-*"}, "This value looks like a pattern"),
        ("rules", "Add rule", {"Topic filter": "a/#/b"}, "This is not a topic filter."),
        ("rules", "Add rule", {"Topic filter": "a", "Address or network": "x"}, "Enter an address or a network"),
        ("keys", "Add key", {"Name": "k", "Role": {"label": "Consumer"}}, "The role Consumer needs categories"),
        ("keys", "Add key", {"Name": "k", "Role": {"label": "Consumer"}, "Categories": "../x"}, "Enter at most 100 names"),
        ("keys", "Add key", {"Name": "k" * 2000}, "This name is too long"),
        ("accounts", "Add account", {"User name": "-", "New password": PASSWORD, "Repeat the password": PASSWORD}, "A name has"),
    ):
        assert admin("isRefused", f"access?tab={tab}", action, fields).startswith(sentence)


def test_all_panels_call_the_same_gateways_behind(admin, node):
    peers = {lag: fleet.relay_of(node, f"shop-{lag}") for lag in (30, 90)}
    for view, patterns in (("overview", {"Link furthest behind": "shop-90(?!.*Further links).*Behind by1 min 30 s",
                                         "Gateways": "shop-90 Behind.*1 min 30 s.*shop-30 Online",
                                         "Links": "shop-90.*Behind.*1 min 30 s.*shop-30.*Keeping up"}),
                           ("fleet", {"Summary": "Behind1"})):
        for lag, peer in peers.items():
            fleet.pass_on(peer, fleet.report(f"shop-{lag}", peer.node, lag=lag))
        admin("seesCards", view, patterns)


def test_the_test_client_says_sent_only_if_the_broker_has_taken_the_message(admin, node):
    add(node, USERS, user_id="tester", password=PASSWORD)
    add(node, RULES, permission="deny", action="publish", topics=["plant/secret"])
    admin("connectsTestClient", "probe", "tester", PASSWORD, "plant/#")
    answers = [admin("publishes", topic) for topic in ("plant/1", "plant/secret", "$SYS/x", "plant/#", "plant/2")]
    assert [text.split(" (")[0] for text in answers] == ["Message sent", *["Not authorized"] * 2, "Invalid topic", "Message sent"]
    admin("seesRows", "Received messages", ["plant/2", "plant/1"])


def test_a_changed_secret_and_its_rollback_are_shown_as_they_happen(browser, net, tmp_path):
    old, new = (hash_of(tmp_path, "alice", password) for password in ("old", "new"))
    node = net.node("gw", listener=True, broker={"user": [{"username": "alice", "password_hash": old}]},
                    api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()

    def passwords():
        return [password for password in ("old", "new") if not refused(pub(node, user=f"alice:{password}"))]
    add_account(node)
    browser.sign_in(node)
    review = browser.run("appliesEdit", "(secret)", new)
    assert "broker.user" in review and "in a secret" in review and passwords() == ["new"]
    browser.run("confirmsRollback", 0, {}, "Not rolled back")
    browser.run("closesResult", "Nothing has changed.*Not rolled back")
    assert passwords() == ["new"]
    browser.run("confirmsRollback", 0, {"Also restore": True}, "in a secret")
    assert passwords() == ["old"]


def test_a_revision_that_the_file_has_replaced_is_not_in_use(admin, node):
    answer(node, "/apply", {"text": edited(node, 11)})
    reload(node, {**node.tables, "broker": {"inflight_max": 12}})
    admin("showsView", "configuration?tab=history", "has replaced revision 1", ["light"])
    admin("seesRows", "History", ["Revision 1 Replaced by the file", "Revision 0 In use"])
    admin("confirmsRollback", 1, {}, "inflight_max = 11")
    admin("missesText", "configuration?tab=history", "replaced|Replaced")
    assert limit_of(node) == 11


def test_a_revert_warns_of_the_events_that_it_strands(admin, node, net):
    trial = edited(node, upstream=[{"name": "up", "addresses": [net.receiver("off").link]}],
                   route=[{"name": "orders", "topics": ["orders"], "to": ["up"]}, *TO_FILES])
    answer(node, "/apply", {"text": trial, "confirm_seconds": 3600})
    publish_all(node, 70, topic="orders")
    admin("revertsDespite", "on dc: 70 events")
    admin("closesResult", "Stranded for orders.*70 events")
    admin("seesCards", "overview", {"Events and backlog": "Waiting here[1-9]"})
