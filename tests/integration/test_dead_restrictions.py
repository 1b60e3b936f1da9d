"""A restriction is enforced, or it is an error: in the file, and through the commands and the API."""
import socket
import subprocess
import time

from harness import tokens
from harness.access import gateway, pub, refused  # noqa: F401
from harness.access_world import must, run
from harness.toml_text import document
from harness.waiting import patience, wait_until
import pytest

LOCAL = {"listener": [{"bind": "127.0.0.1:1883"}]}
TLS = {key: f"/nowhere/{key}" for key in ("ca", "cert", "key")}
SECRET = "0123456789abcdef" * 2


def allow(*topics, **keys):
    return {"permission": "allow", **({"topics": list(topics)} if topics else {}), **keys}


def deny(*topics, **keys):
    return {**allow(*topics, **keys), "permission": "deny"}


def rules(*acl, **authz):
    return {**LOCAL, "broker": {"acl": list(acl), "authz": authz}}


def closed(*acl, **authz):
    return rules(*acl, no_match="deny", **authz)


def receiver(**keys):
    return {"tls": TLS, "receiver": {"link": "127.0.0.1:3706", "dir": "/tmp/posthouse-events", **keys},
            "route": [{"name": "all", "to": ["files"]}]}


def broker(**tables):
    return {**LOCAL, "broker": tables}


def listener(**keys):
    return {"listener": [{"bind": "0.0.0.0:1883", **keys}]}


def http_input(secret=SECRET, **keys):
    return {**receiver(), "input": [{"name": "in", "protocol": "http", "bind": "0.0.0.0:8080", "tls": True,
                                     "token": [{"name": "app", "secret": secret}], **keys}]}


def check(program, tables):
    return subprocess.run([program, "config", "check"], input=document(tables), capture_output=True, text=True)


@pytest.mark.parametrize("tables, error", [
    (rules(allow("meters/%u/#")), "changes no decision"),
    (rules(allow("meters/%u/#", "$SYS/#")), '"meters/%u/#" changes no decision'),
    (rules(allow("meters/%u/#"), deny("secret/#")), "changes no decision"),
    (rules(allow("a/#", username="ann"), deny("a/#", username="bob")), "changes no decision"),
    (rules(allow("a/b", action="publish"), deny("a/#", action="subscribe")), "changes no decision"),
    (rules(deny("a/#"), allow("a/b"), deny()), "an earlier rule denies all of it"),
    (closed(allow("a/#"), deny("a/secret")), "never applies"),
    (closed(allow("a/#"), deny("b", "a/secret", username="bob")), '"a/secret" to the user "bob" never applies'),
    (closed(allow("a/#", action="publish"), allow("+/#", action="subscribe"), deny("a/secret")), "never applies"),
    (closed(allow("a", "a/+/#"), deny("a/#")), "never applies"),
    (closed(allow("m/%u/#"), deny("m/bob/key", username="bob")), "never applies"),
    (closed(allow("m/%u/#"), deny("m/${username}/key")), "never applies"),
    (closed(allow("#"), deny(username="bob")), "never applies"),
    (closed(allow(ipaddress="10.0.0.0/8"), deny("a", ipaddress="10.1.0.0/16")), "never applies"),
    (closed(allow("a/#", action="subscribe"), deny("a/b", action="receive"), reads="delivery"), "never applies"),
    (rules(deny("secret/# ")), "is no topic filter"),
    (rules(deny(" secret/#")), "a space at its beginning"),
    (rules(deny("secret /#")), "a space beside a /"),
    (rules(deny("sec\u200bret")), "an invisible character"),
    (rules(deny(username="bob ")), "a space at its end"),
    (rules(deny(clientid="bob\u00a0")), "an invisible character"),
    (rules(deny("secret/*")), "matches only a *"),
    (rules(deny(username="guest-*")), "matches only a *"),
    (rules(deny("${user}/#")), "unknown placeholder"),
    (rules(deny("eq a/#", action="publish")), "matches nothing"),
    (rules(deny("m/%U/key")), "unknown placeholder"),
    (rules(deny("m/{username}/key")), "unknown placeholder"),
    (rules(deny("a/key,b/key")), "makes no list"),
    (rules(deny(username="ann,bob")), "makes no list"),
    (rules(deny("a", username="$all")), "no pattern here"),
    (rules(deny("a", clientid="")), "is empty"),
    (rules(deny("$delayed/#")), "`delayed_max = 0`"),
    (closed(allow("a/#", action="subscribe"), deny("a/secret")), "never applies to subscribing"),
    ({**rules(deny("site/secret")), **listener(tls=False, mountpoint="site/")}, "without the mountpoint"),
    (broker(acl=[deny("old/key")], rewrite=[{"from": "old/+", "to": "new/{1}"}]), 'write "new/key"'),
    (listener(tls=False, mountpoint="tenants/${username}/"), "the same for all clients"),
    (listener(tls=False, mountpoint=""), "restricts nothing"),
    (listener(tls=False, allow_anonymous=True, authn=["unverified", "users"]), "protects none"),
    (listener(tls=False, authn=["unverified"]), "refuses anonymous clients"),
    (broker(jwt={"secret": SECRET, "audience": "mqtt", "issuer": ""}), "restricts nothing"),
    (broker(jwt={"secret": "${MQTT_TOKEN_SECRET}", "audience": "mqtt"}), "looks like a variable"),
    (broker(jwt={"secret": "/etc/posthouse/jwt.secret", "audience": "mqtt"}), "looks like a path"),
    (broker(jwt={"secret": "changeme", "audience": "mqtt"}), "can be guessed"),
    (receiver(peer=[{"name": "shop-[2-9]", "categories": ["clicks"]}]), "no pattern here"),
    ({**receiver(), "input": [{"name": "in", "protocol": "http", "bind": "127.0.0.1:8080", "allow_anonymous": False}]},
     "has no credentials"),
    (broker(authz={"reads": "delivery"}, realm=[{"name": "guests", "no_match": "deny"}]), "apply to no listener"),
    (receiver(peer=[{"name": "shop-*"}, {"name": "shop-*", "categories": ["clicks"]}]), "put its keys into the table at line"),
    (receiver(peer=[{"name": "*"}, {"name": "shop-1", "topics": ["a"]}]), "or move it before"),
    (receiver(peer=[{"name": "shop-* ", "categories": ["clicks"]}]), "a space at its end"),
    (receiver(peer=[{"name": "shop-*", "categories": []}]), "permits all"),
    (receiver(category=[{"match": ["*"]}, {"match": ["alarms"], "envelope": True}]), "never applies"),
    (broker(jwt={"secret": SECRET}), "has no `audience`"),
    (broker(jwt={"secret": SECRET, "audience": "mqtt", "no_audience": True}), "contradict"),
    (broker(jwt={"jwks_url": "http://login.example/keys", "audience": "mqtt"}), "can add its own key"),
    (broker(http={"url": "http://login.example/mqtt"}), "does not use TLS"),
    (broker(http_authz={"url": "http://login.example/mqtt"}), "does not use TLS"),
    (broker(psk_identity=[{"identity": "meter", "key": "0011"}]), "less than 16 bytes"),
    (listener(), "without TLS"),
    (listener(tls=False, proxy_protocol=True), "can claim any address"),
    (listener(tls=False, proxies=["10.0.0.2"]), "needs `proxy_protocol"),
    (listener(tls=False, origins=["https://app.example"]), "is for listeners with"),
    ({"tls": TLS, **listener(tls=True, client_certificate="none", crl="/nowhere/crl")}, "has no effect"),
    (http_input(proxy_protocol=True), "can claim any address"),
    (http_input("short"), "can be guessed"),
    (http_input("/etc/posthouse/token-of-app"), "looks like a path"),
    ({**LOCAL, "system": {"encrypt": "tpm2"}}, "leaves the data unencrypted"),
])
def test_the_check_refuses(program, tables, error):
    done = check(program, tables)
    assert done.returncode == 2 and [line for line in done.stderr.splitlines() if ": error: " in line and error in line], done


@pytest.mark.parametrize("tables", [
    rules(allow("$SYS/#", username="monitor")),
    rules(allow("#", action="subscribe", username="recorder")),
    rules(allow("meters/%u/#"), no_match="allow"),
    rules(allow("meters/%u/#"), deny("meters/#")),
    rules(allow("meters/%u/#"), deny()),
    closed(deny("a/secret"), allow("a/#"), deny("a/secret")),
    closed(allow("a/#", username="ann"), deny("a/secret")),
    closed(allow("a/#", action="subscribe"), deny("a/#")),
    closed(deny("geo/52.5,13.4/#", username="auth0|17"), deny(username="CN=meter,O=plant"), allow("#")),
    broker(acl=[deny("new/key")], rewrite=[{"from": "old/+", "to": "new/{1}"}]),
    listener(tls=False, mountpoint="tenants/%u/", allow_anonymous=True, authn=["users", "unverified"]),
    http_input("/K8fQ2mZr7Xw0vB5nT1yL9aHc3sJd6Ge"),
    closed(allow("eq #", action="subscribe"), deny("secret/#")),
    closed(allow("#", username="ann"), deny(username="ann")),
    closed(deny(username="bob"), allow("b/#", username="bob")),
    closed(allow("living room/#", "\u0645\u06cc\u200c\u0631\u0648\u062f"), deny("a*", " b", literal=True)),
    receiver(peer=[{"name": "shop-1", "categories": ["a"]}, {"name": "shop-*"}, {"name": "shop-2", "node_id": "0" * 32}]),
    receiver(peer=[{"name": "*", "categories": ["a"]}, {"name": "without-role"}]),
    broker(jwt={"jwks_url": "http://127.0.0.1:8080/keys", "no_audience": True}),
    broker(http={"url": "http://login.example/mqtt", "insecure_plain": True}),
    broker(psk_identity=[{"identity": "meter", "key": "0011", "allow_short_key": True}]),
    listener(tls=False, proxy_protocol=True, proxies=["10.0.0.0/24"]),
    http_input(proxy_protocol=True, proxies=["10.0.0.2"]),
])
def test_the_check_accepts(program, tables):
    done = check(program, tables)
    assert done.returncode == 0, done.stderr


def test_commands_refuse_rules_and_bans_without_effect(gateway):  # noqa: F811
    node = gateway({"acl": [deny("a", username="guest"), allow("open/#"), deny("#")]})
    must(node, "users", "add", "root", "--stdin", "--superuser", text="secret\n")
    for words, error in [(["acl", "add", "allow", "--action", "subscribe", "meters/%u/#"], "changes no decision"),
                         (["acl", "add", "deny", "open/secret"], "never applies"),
                         (["acl", "add", "deny", "a", "--user", "bob "], "a space at its end"),
                         (["acl", "add", "allow", "$SYS/#", "--user", ""], "is empty"),
                         (["acl", "add", "deny", "a", "--user", "root"], "superuser"),
                         (["users", "add", "guest", "--stdin", "--superuser"], "would have no effect"),
                         (["ban", "add", "user", "ann,bob"], "makes no list"),
                         (["ban", "add", "user", "^bob$"], "no pattern here"),
                         (["ban", "add", "client", "meter-17 "], "a space at its end"),
                         (["ban", "add", "user", "\ufeffbob"], "an invisible character"),
                         (["ban", "add", "client", "meter-*"], "ban by clientid_mask")]:
        done = run(node, *words, text="secret\n")
        assert done.returncode != 0 and error in done.stderr, (words, done)
    must(node, "ban", "add", "client", "meter-17 ", "--literal")
    assert refused(pub(node, "open/a", None, "311", 1, "m", "-i", "meter-17 "))


@pytest.mark.parametrize("users_before", [1, 300])
def test_an_import_with_a_refused_rule_adds_none(gateway, users_before):  # noqa: F811
    node = gateway({"authz": {"no_match": "deny"}})
    before = must(node, "acl", "list")
    done = run(node, "acl", "import", "-",
               text="".join(f"user a{number}\ntopic read a\n" for number in range(users_before))
               + "user bob\ntopic deny secret/*\n")
    assert done.returncode != 0 and "no rule was imported" in done.stderr, done
    assert must(node, "acl", "list") == before


@pytest.mark.parametrize("keys, accepted", [({"audience": "mqtt"}, "mqtt"), ({"no_audience": True}, None)])
def test_a_token_for_another_service_is_refused(gateway, keys, accepted):  # noqa: F811
    node = gateway({"jwt": {"secret": SECRET, **keys}}, {"allow_anonymous": False})
    for audience in ("mqtt", "canteen-menu", None):
        claims = {"sub": "ann", "exp": int(time.time()) + 600, **({"aud": audience} if audience else {})}
        outcome = pub(node, user="ann:" + tokens.token(claims, tokens.hs(SECRET.encode()), "HS256"))
        assert (outcome[0] == 0) == (audience == accepted), (audience, outcome)


@pytest.mark.parametrize("kind", ["listener", "http", "syslog"])
def test_only_listed_proxies_can_claim_an_address(net, kind):
    port = net.ports.take()
    table = {"bind": f"127.0.0.1:{port}", "proxy_protocol": True, "proxies": ["127.0.0.2"]}
    if kind == "listener":
        node = net.node("gw", listener=[{**table, "allow_anonymous": True}])
    else:
        node = net.node("gw", receiver={}, routes=[{"name": "all", "to": ["files"]}],
                        input=[{"name": "in", "protocol": kind, **table}])
    node.start()
    request = {"listener": b"\x10\x0d\0\4MQTT\4\2\0\0\0\1a", "syslog": b"<13>app: from %s\n",
               "http": b"GET / HTTP/1.1\r\nHost: gw\r\n\r\n"}[kind]

    def answer(source):
        with socket.create_connection(("127.0.0.1", port), patience(10), (source, 0)) as peer:
            try:
                peer.sendall(b"PROXY TCP4 192.0.2.7 192.0.2.1 1000 1883\r\n" + request.replace(b"%s", source.encode()))
                return b"" if kind == "syslog" and source == "127.0.0.2" else peer.recv(100)
            except ConnectionError:
                return b""
    assert answer("127.0.0.3") == b""
    node.wait_log("proxy_not_listed")
    if kind != "syslog":
        assert answer("127.0.0.2")
        return
    answer("127.0.0.2")
    stored = wait_until(lambda: "".join(path.read_text() for path in node.events_dir.glob("in/in-*")))
    assert "127.0.0.2" in stored and "127.0.0.3" not in stored
