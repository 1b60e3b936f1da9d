"""Fixed cases of the rule that test_access_generated.py checks: a restriction is enforced, or it is refused."""
import contextlib
import json
import ssl
import time

import pytest
from harness import access_probes as probes
from harness import senders, tokens, toml_text, transports
from harness.access import gateway  # noqa: F401
from harness.access_probes import Login
from harness.access_world import USERS, hash_of, installed, must, run
from harness.appending import alarms
from harness.client import Closed, Session
from harness.peer_tables import RELAY_TABLES, check_only_unlisted_nodes_wait
from harness.pki import Authority
from harness.shops import Shops, grant
from harness.waiting import wait_until

ANN = Login("plain", "ann", "ann", "secret")
GUESS = ANN._replace(password="guess")


def admits(node, login):
    if client := probes.log_in(node, "probe", login):
        client.drop()
    return client is not None


# --- revocation lists

@pytest.mark.parametrize("ca, crl", [("ca.crt", "ca.crl"), ("devices.pem", "devices.crl"), ("devices.pem", "ca.crl")])
def test_the_list_beside_a_ca_applies_to_listeners_and_inputs_also_when_expired(net, program, ca, crl):
    own, devices = Authority(program, net.folder / "own"), Authority(program, net.folder / "devices")
    folder = net.folder / "gw/devices"
    folder.mkdir(parents=True)
    (folder / ca).write_text(devices.ca.read_text())
    keys = {"tls": True, "ca": folder / ca}
    node = senders.input_node(net, "http", **keys, tables={
        "tls": installed(dict(zip(("ca", "cert", "key"), (own.ca, *own.issue("gw")))), net.folder / "gw"),
        "listener": [{"name": "mtls", "bind": f"127.0.0.1:{net.ports.take()}", "client_certificate": "required",
                      **keys}]}).start()
    stolen, honest = [Login("mtls", context=transports.client_context(own.ca, *devices.issue(name)))
                      for name in ("stolen", "honest")]

    def posts(login):
        port = senders.port_of(node)
        with contextlib.suppress(ConnectionError, ssl.SSLError), transports.open_tls(port, login.context) as to:
            transports.send_all(to, b"POST /events/a HTTP/1.1\r\nHost: gw\r\nContent-Length: 2\r\n\r\nx\n")
            return to.recv(100).startswith(b"HTTP/1.1 200")
        return False
    connected = probes.log_in(node, "old", stolen)
    assert connected and posts(stolen)
    devices.revoke("stolen")
    devices.write_crl("-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200201000000Z")
    assert "no effect" not in must(node, "config", "put", f"devices/{crl}", "--confirm", "5m", text=devices.crl.read_text())
    wait_until(lambda: not probes.mqtt_rights("stolen", connected), 20)
    must(node, "config", "revert")
    node.restart()
    assert [admits(node, stolen), posts(stolen), admits(node, honest), posts(honest)] == [False, False, True, True]
    assert run(node, "config", "remove", f"devices/{crl}", "--no-confirm").returncode != 0
    assert run(node, "config", "put", f"devices/{crl}", "--no-confirm", text="damaged").returncode != 0
    (folder / crl).write_text("damaged")
    assert crl in senders.reload(node) and not admits(node, stolen)
    node.restart()
    wait_until(lambda: crl in alarms(node).get("revocation_list_unreadable", ""), 20, node.status)
    must(node, "config", "put", f"devices/{crl}", "--no-confirm", text=devices.crl.read_text())
    assert not admits(node, stolen)


@pytest.mark.parametrize("accident", ["deleted", "older", "of another CA"])
def test_a_reload_keeps_the_revocations_of_a_lost_list(net, program, accident):
    own, other = Authority(program, net.folder / "own"), Authority(program, net.folder / "other")
    tls = installed(dict(zip(("ca", "cert", "key"), (own.ca, *own.issue("gw")))), net.folder / "gw")
    copy = net.folder / "gw/devices.pem"  # the same CA in another directory, without a list beside it
    copy.write_text(own.ca.read_text())
    stolen, honest = [Login("mtls", context=transports.client_context(own.ca, *own.issue(name)))
                      for name in ("stolen", "honest")]
    own.write_crl("-crl_lastupdate", "20200101000000Z", "-crldays", "9000")
    other.write_crl("-crldays", "9000")
    replacement = {"older": own.crl.read_text(), "of another CA": other.crl.read_text()}.get(accident)
    own.revoke("stolen")
    own.write_crl("-crldays", "9000")
    beside = net.folder / "gw/tls/ca.crl"
    beside.write_text(own.crl.read_text())
    node = net.node("gw", tls=tls, listener=[{"name": "mtls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True, "ca": copy,
                                              "client_certificate": "required"}]).start()
    assert [admits(node, stolen), admits(node, honest)] == [False, True]
    beside.write_text(replacement) if replacement else beside.unlink()
    assert senders.reload(node) is None
    assert [admits(node, stolen), admits(node, honest)] == [False, True]
    wait_until(lambda: "revocation_list_lost" in alarms(node), 20)
    beside.write_text(own.crl.read_text())
    assert senders.reload(node) is None
    wait_until(lambda: "revocation_list_lost" not in alarms(node), 20)


# --- restrictions of clients that are already connected

def ends(client):
    with pytest.raises(Closed):
        while True:
            client.receive()


def with_token(**claims):
    signed = tokens.token({"sub": "ann", "aud": "mqtt", "exp": time.time() + 600, **claims}, tokens.hs(b"k" * 32), "HS256")
    return ANN._replace(password=signed)


@pytest.mark.parametrize("restriction", [{"disabled": True}, {"clientid": "another"}])
def test_the_restrictions_of_a_user_hold_for_its_token(gateway, program, restriction):  # noqa: F811
    node = gateway({"jwt": {"secret": "k" * 32, "audience": "mqtt"}}, {"name": "plain"})
    connected = probes.log_in(node, "old", with_token())
    node.tables["broker"]["user"] = [{"username": "ann", "password_hash": hash_of(program, "secret"), **restriction}]
    assert senders.reload(node) is None
    ends(connected)
    assert [admits(node, with_token()), admits(node, with_token(sub="bob"))] == [False, True]


def test_the_lists_of_a_token_are_complete(gateway):  # noqa: F811
    node = gateway({"jwt": {"secret": "k" * 32, "audience": "mqtt"}}, {"name": "plain"})
    client = probes.log_in(node, "c", with_token(acl={"pub": ["meters/%u/#"], "sub": ["open/#"]}))
    assert probes.mqtt_rights("ann", client) == {("ann", "connect", ""), ("ann", "publish", "meters/ann/power"),
                                                 ("ann", "subscribe", "open/news")}
    for acl in ({"publish": ["meters/ann/#"]}, [{"permission": "deny", "action": "all", "topic": "meters/*"}]):
        assert not admits(node, with_token(acl=acl)), acl


def test_a_new_mountpoint_ends_the_connections_without_it(gateway):  # noqa: F811
    node = gateway(listener={"name": "plain"})
    connected = probes.log_in(node, "old", Login("plain"))
    node.tables["listener"][0]["mountpoint"] = "guests/"
    assert senders.reload(node) is None
    ends(connected)


def test_a_deny_rule_withholds_the_messages_that_wait(gateway):  # noqa: F811
    node = gateway()
    reader = Session(node.mqtt_port, "reader")
    for topic in ("secret", "open"):
        reader.subscribe(topic, 1)
    reader.disconnect()
    Session(node.mqtt_port, "writer", clean=True).publish("secret", b"1", 1).publish("open", b"2", 1).disconnect()
    must(node, "acl", "add", "deny", "secret", "--client", "reader")
    Session(node.mqtt_port, "reader").message("open", "2")


# --- removed credentials

def test_the_last_user_takes_no_check_with_it(gateway):  # noqa: F811
    node = gateway(listener={"name": "plain"})
    assert admits(node, GUESS), "a broker that has never had a user is open"
    must(node, "users", "add", "ann", "-p", "secret")
    must(node, "users", "remove", "ann")
    for _ in range(2):
        assert [admits(node, one) for one in (ANN, GUESS, Login("plain"))] == [False, False, True]
        node.restart()
    assert node.request("GET", USERS).document["data"] == []
    node.tables["listener"][0]["authn"] = ["unverified"]
    assert senders.reload(node) is None and admits(node, GUESS)


def test_the_last_user_of_a_realm_is_removed_while_the_node_is_stopped(gateway, program):  # noqa: F811
    user = {"username": "ann", "password_hash": hash_of(program, "secret"), "realm": "r"}
    node = gateway({"authz": {"reads": "delivery"}, "realm": [{"name": "r", "reads": "delivery"}], "user": [user]},
                   {"name": "plain", "realm": "r"})
    assert admits(node, ANN)
    node.stop()
    del node.tables["broker"]["user"]
    node.write_config()
    assert not admits(node.start(), ANN)


def test_a_member_that_has_never_seen_the_last_user_refuses_it(make_cluster):
    a, _, c = cluster = make_cluster("abc", etcd=True).start()
    c.stop()
    a.must("users", "add", "ann", "-p", "secret")
    a.must("users", "remove", "ann")
    c.start()
    cluster.wait_members()
    wait_until(lambda: not admits(c, ANN), 30)


def test_an_input_without_its_last_token_is_closed_until_it_is_opened(net):
    node = senders.input_node(net, "http", token=[{"name": "till", "secret": "s" * 32}]).start()
    del node.tables["input"][0]["token"]
    assert senders.reload(node) is None
    for _ in range(2):
        reply = senders.post(node, "/events/a", b"x\n", {"Authorization": "Bearer " + "s" * 32})
        assert reply.status == 401 and b"allow_anonymous" in reply.body
        node.restart()
    node.tables["input"][0]["allow_anonymous"] = True
    assert senders.reload(node) is None and senders.post(node, "/events/a", b"x\n").status == 200


@pytest.mark.parametrize("kind", ["user", "psk_identity"])
def test_a_name_has_only_one_secret(gateway, program, tmp_path, kind):  # noqa: F811
    """Otherwise the removal of the table would admit the secret in the file."""
    secret, file = hash_of(program, "old") if kind == "user" else "00" * 16, tmp_path / "secrets"
    file.write_text(f"ann:{secret}\n")
    tables = {"user": {"authn": {"password_file": file}, "user": [{"username": "ann", "password_hash": secret}]},
              "psk_identity": {"psk": {"file": file}, "psk_identity": [{"identity": "ann", "key": secret}]}}
    node = gateway(tables[kind], start=False)
    done = node.command("config", "check", node.config_path)
    assert done.returncode == 2 and f'"ann" is also in [[broker.{kind}]]' in done.stdout + done.stderr


# --- web pages

def test_an_anonymous_page_needs_localhost_or_origins(gateway, program):  # noqa: F811
    node = gateway({"user": [{"username": "ann", "password_hash": hash_of(program, "secret")}]}, {"name": "ws", "protocol": "ws"})
    page = Login("ws", origin="https://site.example")
    for origin in ("https://site.example", "null", "http://localhost.site.example", "http://127.0.0.1.site.example",
                   "http://192.0.2.1"):
        assert not admits(node, page._replace(origin=origin)), origin
    for origin in ("http://localhost:3000", "http://app.localhost", "http://127.0.0.1:8080", "http://[::1]:8080"):
        assert admits(node, page._replace(origin=origin)), origin
    node.wait_log("web_page_refused.*site.example.*listener.origins")
    assert admits(node, page._replace(user="ann", password="secret"))
    node.tables["listener"][0]["origins"] = ["https://site.example:443"]
    assert senders.reload(node) is None
    connected = probes.log_in(node, "page", page)
    node.tables["listener"][0]["origins"] = ["https://other.example"]
    assert senders.reload(node) is None
    ends(connected)


# --- changes that nobody has chosen

def test_a_second_ban_only_extends_the_first(gateway):  # noqa: F811
    node = gateway()

    def ban(*words):
        said = must(node, "ban", "add", "client", "meter", *words)
        (row,) = node.request("GET", "/banned").document["data"]
        return row["until"][:8], row["reason"], "stays banned" in said
    assert ban("--until", "2090-01-01T00:00:00Z", "--reason", "stolen") == ("2090-01-", "stolen", False)
    assert ban("--for", "1h", "--reason", "noisy") == ("2090-01-", "stolen", True)
    assert ban() == ("infinity", "stolen", False)
    assert ban("--for", "1h") == ("infinity", "stolen", True)


def test_a_new_password_changes_nothing_else(gateway):  # noqa: F811
    node = gateway()

    def superuser_after(*words):
        must(node, "users", *words, "ann", "-p", "secret", "--iterations", "1")
        return node.request("GET", f"{USERS}/ann").document["is_superuser"]
    assert superuser_after("add", "--superuser") and superuser_after("passwd")
    assert node.request("PUT", f"{USERS}/ann", {"password": "other"}).document["is_superuser"]
    assert not superuser_after("passwd", "--no-superuser") and not superuser_after("passwd")


def test_a_key_without_a_role_is_a_viewer(gateway):  # noqa: F811
    assert gateway().request("POST", "/api_key", {"name": "script"}).document["role"] == "viewer"


# --- senders without a table

@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


@pytest.mark.parametrize("relay_table", RELAY_TABLES)
def test_only_the_events_of_a_node_without_a_table_wait(net, program, shops, relay_table):
    """test_old_version_unsafe.py has senders of the previous release."""
    check_only_unlisted_nodes_wait(net, shops, relay_table, program)


def test_the_messages_of_an_unlisted_relay_wait_but_not_those_of_its_gateways(shops):
    dc = shops.datacenter({"name": "shop-*", "topics": ["shops/{node}/#"]})
    routes = [{"name": "up", "topics": ["shops/#"], "to": ["far"]}, {"name": "all", "to": ["far"]}]
    relay = shops.relay(dc, listener=True, routes=routes)
    application = shops.client(dc, "shops/#")
    shops.client(relay).publish("shops/shop-1/door", b"relay", qos=1)
    wait_until(lambda: "peer_without_table" in alarms(dc), 60, dc.status)
    device = shops.client(shops.gateway(relay, subscribe=[]))
    device.publish("shops/shop-2/door", b"forged", qos=1)
    device.publish("shops/shop-1/door", b"gateway", qos=1)
    assert wait_until(application.payloads, 60, relay.status) == [b"gateway"]
    grant(dc, {"name": "shop-*", "topics": ["shops/{node}/#"]}, {"name": "relay"})
    wait_until(lambda: application.payloads() == [b"gateway", b"relay"], 60, application.payloads)
    assert relay.total("dead_lettered") == 0


# --- restores

def test_a_restore_lists_what_it_brings_back(gateway, program, tmp_path):  # noqa: F811
    users = [{"username": name, "password_hash": hash_of(program, "secret")} for name in ("ann", "stays")]
    node = gateway({"user": users})
    for words in (*(["users", "add", name, "-p", "one"] for name in ("bob", "cat", "same")),
                  ["api-keys", "add", "script"], ["backup", tmp_path / "backup"],
                  ["users", "remove", "bob"], ["users", "passwd", "cat", "-p", "two"], ["api-keys", "remove", "script"],
                  ["ban", "add", "client", "thief"], ["acl", "add", "deny", "safe/#"]):
        must(node, *words)
    del node.tables["broker"]["user"][0]
    must(node, "config", "apply", "--no-confirm", text=toml_text.document(node.tables))
    done = json.loads(run(node, "restore", tmp_path / "backup", "--confirm", "5m", "--json").stdout)
    assert done["credentials"] == ["API key script", "broker.user ann", "user bob", "user cat"]
    assert done["ended_restrictions"] == ["ban of clientid thief", "deny rule safe/#"]
    must(node, "config", "confirm")
    assert "\n  user bob\n" in must(node, "restore", tmp_path / "backup", "--no-confirm")
