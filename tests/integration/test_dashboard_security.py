"""Attacks on the dashboard's server: setup, passwords, cookies, pages of other sites, roles, and the path /mqtt."""
import concurrent.futures
import contextlib
import gzip
import itertools
import json
import re
import signal
import threading

from harness import namespaces, wire
from harness.api import USERS, Api, add_key
from harness.clocks import clock  # noqa: F401
from harness.dashboard_client import PASSWORD, SECONDS, Browser, accounts, add_account, administrator, setup_code
from harness.faketime import LIBRARY
from harness.transports import BINARY, frame, read, read_all, read_frame
from harness.waiting import wait_until
import pytest

ADMIN = {"username": "admin", "password": PASSWORD}
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Protocol": "mqtt",
           "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}


@pytest.fixture
def stopped(net):
    return net.node("gw", listener=True, receiver={}, routes=[{"name": "all", "to": ["files"]}], broker={"workers": 1},
                    api={"bind": f"127.0.0.1:{net.ports.take()}", "hosts": ["*.plant.example"]})


@pytest.fixture
def node(stopped):
    return stopped.start(SECONDS)


def operations(document):
    """Returns method and path of all operations in the API document that need credentials."""
    return [(method.upper(), re.sub(r"\{\w+\}", "gw", path)) for path, methods in document["paths"].items()
            for method, operation in methods.items() if operation.get("security") != []]


def test_only_the_setup_code_creates_the_first_administrator(node):
    stranger = Browser(node, "127.0.0.2")
    assert stranger.get("dashboard/session")["state"] == "setup"
    assert stranger.code("POST", "dashboard/setup", {**ADMIN, "code": ""}) == "BAD_SETUP_CODE", "no code exists yet"
    code = setup_code(node)
    assert re.fullmatch(r"\w{4}-\w{4}-\w{4}", code) and setup_code(node) == code
    assert stranger.code("POST", "dashboard/setup", {**ADMIN, "code": code[:-1]}) == "BAD_SETUP_CODE"
    wait_until(lambda: stranger.code("POST", "dashboard/setup", {**ADMIN, "code": "x"}) == "TOO_MANY_FAILURES", SECONDS)

    program = Api(int(stranger.address.split(":")[1]), add_key(node, "ops", "administrator"))
    for request in [*operations(program.get("/api-docs")), ("GET", "/mqtt"), ("GET", "dashboard/stream")]:
        assert stranger.code(*request) == "UNAUTHORIZED", request
    assert stranger.code("GET", "/readyz") == 200
    for query in ("", "?node=gw"):
        assert program.ask("GET", "/api/v5/dashboard/setup_code" + query)[0] in (400, 403)
    assert code not in json.dumps(node.status()) + node.log()

    assert Browser(node).code("POST", "dashboard/setup", {**ADMIN, "password": "short", "code": code}) == "BAD_PASSWORD"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        results = pool.map(lambda name: Browser(node).code("POST", "dashboard/setup", {
            **ADMIN, "username": name, "code": code.lower().replace("-", " ")}), "abc")
    assert sorted(map(str, results)) == ["200", "ALREADY_SET_UP", "ALREADY_SET_UP"]
    assert setup_code(node.restart()) is None
    assert stranger.get("dashboard/session") == {"state": "login", "node": "gw", "secure": True}


def test_pages_of_other_sites_can_neither_read_nor_change(node):
    admin = Browser(node).log_in(code=setup_code(node))
    assert admin.fields["Set-Cookie"].endswith("; Path=/; HttpOnly; SameSite=Strict")
    ban = ("POST", "banned", {"as": "clientid", "who": "x"})
    for token in (None, "", Browser(node).log_in().headers["X-CSRF-Token"]):
        assert admin.code(*ban, X_CSRF_Token=token) == "BAD_CSRF_TOKEN"
    for request in (ban, ("GET", "dashboard/session"), ("POST", "dashboard/login", ADMIN), ("GET", "/mqtt")):
        for origin in ("http://evil.example", "null", "http://127.0.0.1:1", f"http://{admin.address}.evil.example"):
            assert admin.code(*request, Origin=origin) == "FOREIGN_ORIGIN"
        assert admin.code(*request, Origin=None, Sec_Fetch_Site="same-site") == "FOREIGN_ORIGIN"
        for host in ("evil.example", "127.0.0.1.evil.example", "localhost.evil.example:80", "evilplant.example", ""):
            assert admin.code(*request, Host=host, Origin="http://" + host) == "UNKNOWN_HOST"
    for host in ("localhost:1", "[::1]:1", "gw", "A.Plant.example.:443"):
        assert admin.code("GET", "banned", Host=host, Origin=None) == 200
    assert admin.code("GET", "/readyz", Host="balancer") == 200
    assert admin.get("banned")["data"] == []
    assert (admin.fields["X-Content-Type-Options"], admin.fields["Cache-Control"]) == ("nosniff", "no-store")
    assert admin.code(*ban) == 200


def test_the_files_have_a_strict_policy_and_lead_to_no_others(node):
    stranger = Browser(node)
    page = stranger.get("/")
    policy = dict(rule.split(" ", 1) for rule in stranger.fields["Content-Security-Policy"].split("; "))
    assert policy["default-src"] == policy["frame-ancestors"] == "'none'" and set(policy.values()) == {"'none'", "'self'"}
    assets = re.findall(r'"\.?(/assets/[^"]+)"', page.decode())
    assert assets or b"PH_DASHBOARD=ON" in page
    for path in ["/", *assets]:
        assert gzip.decompress(stranger.ask("GET", path, Accept_Encoding="br, gzip")[1]) == stranger.get(path) != b""
    for path in ("/assets/..%2Findex.html", "/assets/../../etc/passwd", "/assets/%00"):
        assert stranger.code("GET", path) == "NOT_FOUND"
    assert stranger.code("GET", "clients", Sec_Fetch_Mode="cors") == "UNAUTHORIZED"
    assert "WWW-Authenticate" not in stranger.fields


def test_guesses_are_limited_and_do_not_lock_the_administrator_out(node):
    add_account(node)
    attacker = Browser(node, "127.0.0.2")
    guess = ("POST", "dashboard/login", {**ADMIN, "password": "wrong guess"})
    assert attacker.ask(*guess) == attacker.ask("POST", "dashboard/login", {"username": "x\ny", "password": ""})
    node.wait_log("login_refused address=127.0.0.2 listener=dashboard username=admin")

    def codes(requests):
        return [json.load(each.getresponse())["code"] for each in [attacker.send(*request) for request in requests]]
    wait_until(lambda: "TOO_MANY_FAILURES" in codes([guess] * 8), SECONDS)
    names = itertools.count()
    wait_until(lambda: "TOO_MANY_REQUESTS" in codes((*guess[:2], {"username": f"n{next(names)}"}) for _ in range(8)), SECONDS)
    assert Browser(node).log_in().logged_in()  # once


def test_a_viewer_changes_nothing_and_no_response_has_a_secret(node):
    admin = administrator(node)
    assert admin.code("POST", "accounts", {**ADMIN, "username": "guest", "role": "viewer"}) == 204
    assert admin.code("POST", USERS, {"user_id": "gw", "password": PASSWORD}) == 201
    viewer = Browser(node).log_in("guest")
    secrets = [PASSWORD, "$7$", add_key(node, "gw", "viewer")[1], *(b.headers["Cookie"].split("=")[1] for b in (admin, viewer))]
    for method, path in operations(admin.get("/api-docs")):
        if method == "GET":
            response = str(admin.ask(method, path)).replace("$7$101$o4dgZgVJerBsRgyn$", "")  # the example in the schema
            assert not [secret for secret in secrets if secret in response], path
        elif path != "/api/v5/logout":
            assert viewer.code(method, path) == viewer.code(method, path + "?node=gw") == "FORBIDDEN", (method, path)
    assert viewer.code("GET", "/mqtt", **UPGRADE) == viewer.code("GET", "accounts") == "FORBIDDEN"
    assert admin.code("DELETE", "accounts/admin") == admin.code("PUT", "accounts/admin", {"role": "viewer"}) == "LAST_ADMINISTRATOR"
    assert admin.code("PUT", "accounts/guest", {"role": "owner"}) == "BAD_REQUEST"
    assert admin.code("PUT", "accounts/guest", {"role": "administrator"}) == 204
    assert viewer.code("PUT", "accounts/admin", {"role": "viewer"}) == 204
    assert admin.code("GET", "accounts") == "FORBIDDEN", "a role applies to open sessions"
    assert viewer.code("DELETE", "accounts/admin") == 204 and not admin.logged_in()


def test_logout_and_a_new_password_end_sessions_and_their_streams(node):
    first, second = administrator(node), Browser(node).log_in()
    assert first.code("POST", "dashboard/logout") == 204 and not first.logged_in()
    node.restart()
    assert second.logged_in() and not first.logged_in()
    first.log_in()
    change = {"old_password": PASSWORD, "password": "battery staple"}
    assert first.code("POST", "dashboard/password", {**change, "old_password": "stolen cookie"}) == "BAD_USERNAME_OR_PWD"
    with second.stream() as wait_event:
        assert first.code("POST", "dashboard/password", change) == 204
        wait_event("end")
    assert not first.logged_in() and not second.logged_in()
    first.log_in(password="battery staple")
    assert accounts(node, "passwd", "admin").returncode == 0, "the Unix socket needs no old password"
    assert not first.logged_in() and not second.logged_in() and first.log_in().logged_in()


def test_a_command_waits_for_a_change_on_a_busy_node(node):
    add_account(node)
    node.process.send_signal(signal.SIGSTOP)
    threading.Timer(7, node.process.send_signal, [signal.SIGCONT]).start()
    assert accounts(node, "passwd", "admin", password="battery staple").returncode == 0
    assert Browser(node).log_in(password="battery staple").logged_in()


@pytest.mark.skipif(not LIBRARY, reason="libfaketime is not installed")
def test_a_session_ends_after_30_minutes_without_use(stopped, clock):  # noqa: F811
    clock.set("+0")
    node = stopped.launch(**clock.environment).wait_ready(SECONDS)
    active, idle = administrator(node), Browser(node).log_in()
    clock.set("+20m")
    active.get("clients")
    with idle.stream() as wait_event:
        assert idle.logged_in()
        clock.set("+31m")
        wait_event("end")
    assert active.logged_in() and not idle.logged_in()


@pytest.mark.skipif(not namespaces.available(), reason="needs root, for network namespaces")
def test_plain_http_from_the_network_accepts_no_password_and_no_cookie(net):
    with namespaces.entered(None):
        namespaces.ip("address add 192.0.2.1/32 dev lo")
        node = net.node("gw", listener=True, api={"bind": f"192.0.2.1:{net.ports.take()}", "insecure_plain": True}).start(SECONDS)
        remote, code = Browser(node), setup_code(node)
        assert not remote.get("dashboard/session")["secure"]
        assert remote.code("POST", "dashboard/setup", {**ADMIN, "code": code}) == "INSECURE_TRANSPORT"
        local = Browser(node, "127.0.0.1").log_in(code=code)
        assert remote.code("POST", "dashboard/login", ADMIN, X_Forwarded_For="127.0.0.1") == "INSECURE_TRANSPORT"
        assert local.logged_in() and not Browser(node, session=local).logged_in()


@contextlib.contextmanager
def websocket(browser):
    with contextlib.closing(browser.send("GET", "/mqtt", **UPGRADE)) as connection:
        head = read(connection.sock, 13)
        assert head == b"HTTP/1.1 101 "
        for _ in range(1000):
            if (head := head + read(connection.sock, 1)).endswith(b"\r\n\r\n"):
                break
        yield connection.sock


@pytest.mark.parametrize("topic, reason", [("t", None), ("secret/a", 0x87), ("$SYS/x", 0x87), ("$delayed/soon/t", 0x90)])
def test_the_test_client_learns_of_a_refusal_with_qos_0(node, topic, reason):
    admin = administrator(node)
    assert admin.code("POST", USERS, {"user_id": "meter", "password": PASSWORD}) == 201
    assert node.command("acl", "add", "deny", "secret/#", "-c", str(node.config_path)).returncode == 0
    with websocket(admin) as of:
        of.sendall(frame(wire.connect(5, "page", user="meter", password=PASSWORD)))
        assert read_frame(of)[1][3] == 0
        of.sendall(frame(wire.publish(5, topic, b"m") + wire.pingreq()))
        got = read_frame(of)[1]
        assert got == wire.pingresp() if reason is None else (got[0], got[2]) == (0xE0, reason)


def test_the_websocket_has_only_the_rights_of_its_mqtt_user(node):
    admin = Browser(node, "127.0.0.7", session=administrator(node))
    with websocket(admin) as of:
        of.sendall(frame(wire.connect(4, "anonymous")))
        assert read_frame(of) == (BINARY, b"\x20\2\0\5")
    assert admin.code("POST", USERS, {"user_id": "meter", "password": PASSWORD}) == 201
    assert node.command("acl", "add", "deny", "secret/#", "--address", "127.0.0.7", "-c", str(node.config_path)).returncode == 0
    login = frame(wire.connect(4, "page", user="meter", password=PASSWORD))
    with websocket(admin) as of:
        of.sendall(login)
        assert read_frame(of) == (BINARY, wire.connack())
        for topic, result in (("secret/a", 0x80), ("t", 0)):
            of.sendall(frame(wire.subscribe(4, topic)))
            assert read_frame(of)[1][-1] == result
        message, echo = wire.publish(4, "t", bytes(range(250)) * 3600), b""
        of.sendall(frame(message))
        while len(echo) < len(message):
            echo += read_frame(of)[1]
        assert echo == message
    wait_until(lambda: not admin.get("clients")["data"], SECONDS, "the end of the page ends its client")
    with websocket(admin) as of:
        of.sendall(login)
        assert read_frame(of) == (BINARY, wire.connack())
        assert admin.code("POST", "dashboard/logout") == 204 and read_all(of) == b""
    with websocket(admin.log_in()):
        node.stop()
