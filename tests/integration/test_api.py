"""The HTTP API over the network: keys and roles, TLS, pages of long lists, scripts for EMQX, and the API document."""
import base64
import http.client
import json
import ssl
import subprocess
import time
import urllib.parse

from harness import fleet, wire
from harness.api import SECONDS, USERS, Api, add_key, check, served  # noqa: F401
from harness.fleet_verbs import must, run
from harness.transports import open_tcp, read, read_all
from harness.waiting import eventually, patience, wait_until
import pytest


def test_keys_decide_what_a_caller_may_do(served):
    viewer = Api(served.api_port, add_key(served, "grafana", "viewer"))
    stranger = Api(served.api_port)
    assert stranger.ask("GET", "/readyz")[0] == 200
    assert stranger.ask("GET", "/api/v5/clients")[0] == 401
    assert viewer.ask("GET", "/api/v5/clients")[0] == 200
    assert viewer.ask("DELETE", "/api/v5/clients/x")[0] == 403
    assert served.api.ask("DELETE", "/api/v5/clients/x")[0] == 404
    assert [one.ask("POST", "/api/v5/flush")[0] for one in (stranger, viewer, served.api)] == [401, 403, 200]
    status, login = stranger.ask("POST", "/api/v5/login", {"username": "grafana", "password": "wrong"})
    assert (status, login["code"]) == (401, "BAD_USERNAME_OR_PWD")
    served.wait_log("login_refused address=127.0.0.1 listener=api username=grafana")
    guesses = [Api(served.api_port, ("ops", f"guess{i}")).ask("GET", "/api/v5/status")[0] for i in range(30)]  # once
    assert set(guesses) == {401, 429}
    assert viewer.ask("GET", "/api/v5/status")[0] == 200, "other names are not locked out"
    wait_until(lambda: served.api.ask("GET", "/api/v5/status")[0] == 200, SECONDS, "the lock-out ends")
    token = stranger.ask("POST", "/api/v5/login", dict(zip(("username", "password"), served.key)))[1]["token"]
    assert stranger.ask("GET", "/api/v5/api_key", Authorization=f"Bearer {token}")[0] == 200
    served.restart()
    assert viewer.ask("GET", "/api/v5/status")[0] == 200, "keys outlive a restart"
    assert served.command("api-keys", "remove", "grafana", "-c", str(served.config_path)).returncode == 0
    assert viewer.ask("GET", "/api/v5/status")[0] == 401


def test_a_node_takes_the_secret_that_another_one_has_made(served, net):
    secret = must(net.node("other", listener=True).start(), "api-keys", "add", "prometheus")["api_secret"]
    for weak in "", "\n", "password\n":
        assert run(served, "api-keys", "add", "prometheus", "--stdin", text=weak).returncode != 0
    must(served, "api-keys", "add", "prometheus", "--stdin", text=secret + "\n")
    assert Api(served.api_port, ("prometheus", secret)).ask("GET", "/api/v5/status")[0] == 200


def test_tls_is_the_default_with_a_certificate(net, program, tmp_path):
    ca = tmp_path / "ca"
    port = net.ports.take()
    node = net.node("gw", listener=True, api={"bind": f"127.0.0.1:{port}"}, tls={
        "ca": ca / "ca.crt", "cert": ca / "gw.crt", "key": ca / "gw.key"})
    assert node.command("pki", "init", str(ca)).returncode == 0
    assert node.command("pki", "issue", str(ca), "gw", "--ip", "127.0.0.1").returncode == 0
    node.start()
    context = ssl.create_default_context(cafile=ca / "ca.crt")
    api = Api(port, add_key(node, "ops", "administrator"), context)
    assert api.get("/api/v5/status")["node"] == "gw"
    node.key, node.api_port = api.key, port
    assert Curl(node, "--cacert", str(ca / "ca.crt")).ask("GET", "/nodes")[1][0]["node"] == "gw"
    with pytest.raises((http.client.HTTPException, OSError)):
        Api(port).ask("GET", "/readyz")


def connect(node, name):
    of = open_tcp(node.mqtt_port)
    of.sendall(wire.connect(4, name))
    assert read(of, 4) == wire.connack()
    return of


def test_lists_are_read_in_pages(served):
    connections = [connect(served, f"c{100 + i}") for i in range(25)]
    ids, cursor = [], ""
    while cursor is not None:
        page = served.api.get(f"/api/v5/clients?limit=7{cursor and '&cursor=' + cursor}")
        assert page["meta"]["count"] == 25
        ids += [row["clientid"] for row in page["data"]]
        assert page["meta"]["hasnext"] == ("cursor" in page["meta"])
        cursor = page["meta"].get("cursor")
    assert ids == [f"c{100 + i}" for i in range(25)]
    assert served.api.get("/api/v5/clients?limit=10&page=3")["data"][0]["clientid"] == "c120"
    assert served.api.ask("POST", "/api/v5/clients/kickout/bulk", ["c100", "c101"])[0] == 204
    assert served.api.get("/api/v5/clients")["meta"]["count"] == 23
    for of in connections:
        of.close()


class Curl:
    """Requests as administrators write them in shell scripts."""

    def __init__(self, node, *options):
        self.node, self.options = node, ["-s", "-u", ":".join(node.key), "-H", "Content-Type: application/json", *options]

    def ask(self, method, path, body=None):
        data = [] if body is None else ["-d", json.dumps(body)]
        scheme = "https" if "--cacert" in self.options else "http"
        done = subprocess.run(["curl", *self.options, "-X", method, *data, "-w", "\n%{http_code}",
                               f"{scheme}://127.0.0.1:{self.node.api_port}/api/v5{path}"],
                              capture_output=True, text=True, check=True, timeout=patience(SECONDS))
        document, status = done.stdout.rsplit("\n", 1)
        return int(status), json.loads(document) if document else None


def read_list(curl, path):
    """All rows, page by page, as EMQX counts pages."""
    rows, page, more = [], 1, True
    while more:
        status, answer = curl.ask("GET", f"{path}?limit=2&page={page}")
        assert status == 200, answer
        rows += answer["data"]
        more, page = answer["meta"]["hasnext"], page + 1
    assert len(rows) == answer["meta"]["count"]
    return rows


def test_a_script_for_emqx_lists_kicks_and_bans(served):
    curl = Curl(served)
    clients = {name: connect(served, name) for name in ("a", "b", "c/1", "d", "e")}
    rows = read_list(curl, "/clients")
    assert [row["clientid"] for row in rows] == list(clients)
    assert all(row["connected"] and row["ip_address"] == "127.0.0.1" and row["proto_ver"] == 4 for row in rows), rows
    assert rows[0]["port"] == clients["a"].getsockname()[1]

    assert curl.ask("DELETE", "/clients/" + urllib.parse.quote("c/1", safe="")) == (204, None)
    assert read_all(clients.pop("c/1")) == b""
    assert curl.ask("DELETE", "/clients/c%2F1")[0] == 404
    assert curl.ask("POST", "/clients/b/disconnect") == (204, None)
    assert read_all(clients.pop("b")) == b""

    status, ban = curl.ask("POST", "/banned", {"as": "clientid", "who": "a", "reason": "test", "until": int(time.time()) + 600})
    assert status == 200 and ban["who"] == "a", ban
    assert read_all(clients.pop("a")) == b""
    assert [(row["as"], row["who"]) for row in read_list(curl, "/banned")] == [("clientid", "a")]
    refused = open_tcp(served.mqtt_port)
    refused.sendall(wire.connect(4, "a"))
    assert read(refused, 4) != wire.connack()
    assert curl.ask("DELETE", "/banned/clientid/a") == (204, None)
    clients["a"] = connect(served, "a")
    wait_until(lambda: [row["clientid"] for row in read_list(curl, "/clients")] == ["a", "d", "e"], SECONDS, "three are left")

    @eventually
    def _():
        assert curl.ask("GET", "/stats?aggregate=true")[1]["live_connections.count"] == 3

    users = "/authentication/password_based:built_in_database/users"
    assert curl.ask("POST", users, {"user_id": "meter", "password": "correct horse"})[0] == 201
    login = ["mosquitto_pub", "-p", str(served.mqtt_port), "-t", "t", "-m", "x", "-u", "meter", "-P"]
    assert subprocess.run([*login, "correct horse"], timeout=patience(SECONDS)).returncode == 0
    assert subprocess.run([*login, "wrong"], capture_output=True, timeout=patience(SECONDS)).returncode != 0
    for of in (refused, *clients.values()):
        of.close()


def test_a_mistake_in_a_request_does_not_widen_a_rule_or_a_ban(served):
    rules = "/api/v5/authorization/sources/built_in_database/rules"
    for condition in ({"topic": "a/b"}, {"username": 17}, {"clientid": None}, {"user": "ann"}, {"action": ["publish"]}):
        assert served.api.ask("POST", rules, {"permission": "allow", **condition})[0] == 400, condition
    assert {row["origin"] for row in served.api.get(rules)["data"]} == {"default"}
    ban = {"as": "clientid", "who": "a"}
    assert served.api.ask("POST", "/api/v5/banned", {**ban, "until": [600]})[0] == 400
    assert served.api.ask("POST", "/api/v5/banned", {**ban, "until": 4102444800.5})[1]["until"] == "2100-01-01T00:00:00Z"


def test_queries_and_errors_as_scripts_expect_them(served):
    api = served.api
    with connect(served, "c1"):
        page = api.get("/api/v5/clients?fields=clientid,connected")
    assert page["data"] == [{"clientid": "c1", "connected": True}] and page["meta"]["page"] == 1
    assert "like_clientid" in api.ask("GET", "/api/v5/clients?like=c")[1]["message"]
    assert api.ask("GET", "/api/v5/clients?username=a&username=b")[0] == 400
    for address in ("10.0.0.1", "10.0.0.2"):
        assert api.ask("POST", "/api/v5/banned", {"as": "peerhost", "who": address})[0] == 200
    assert [row["who"] for row in api.get("/api/v5/banned?peerhost=10.0.0.2")["data"]] == ["10.0.0.2"]
    assert api.get("/api/v5/banned?page=2")["data"] == [], "a loop over pages ends"
    listed = served.command("ban", "list", "--json", "-c", str(served.config_path))
    assert json.loads(listed.stdout)["data"][0]["as"] == "address"
    user = {"user_id": "alice", "password": "secret"}
    assert api.ask("GET", USERS + "/alice")[0] == 404
    assert api.ask("POST", USERS, user) == (201, api.get(USERS + "/alice"))
    status, refusal = api.ask("POST", USERS, user)
    assert refusal.pop("salt")  # with it, `users add` finds out whether the password is the same
    assert (status, refusal) == (409, {"code": "ALREADY_EXISTS", "message": "user alice already exists"})


def test_messages_reach_subscribers_retained_ones_and_events(served):
    curl = Curl(served)
    assert curl.ask("POST", "/publish", {"topic": "t", "payload": "x"}) == (202, {
        "reason_code": 16, "message": "no_matching_subscribers"})
    of = connect(served, "c1")
    of.sendall(wire.subscribe(4, "t"))
    assert read(of, 5)[0] == 0x90
    assert curl.ask("POST", "/publish", {"topic": "t", "payload": "hello", "retain": True})[0] == 200
    assert read(of, 10) == wire.publish(4, "t", b"hello")
    assert [(row["topic"], row["payload_size"]) for row in read_list(curl, "/mqtt/retainer/messages")] == [("t", 5)]
    assert base64.b64decode(curl.ask("GET", "/mqtt/retainer/message/t")[1]["payload"]) == b"hello"
    viewer = Api(served.api_port, add_key(served, "viewer", "viewer"))
    assert viewer.ask("GET", "/api/v5/mqtt/retainer/messages")[0] == 200
    assert viewer.ask("GET", "/api/v5/mqtt/retainer/message/t")[0] == 403, "payloads are for administrators"
    assert curl.ask("DELETE", "/mqtt/retainer/message/t") == (204, None)
    assert read_list(curl, "/mqtt/retainer/messages") == []

    status, results = curl.ask("POST", "/publish/bulk", [{"topic": f"events/{i}", "payload": f"event {i}", "qos": 1}
                                                         for i in range(20)])
    assert (status, len(results)) == (200, 20), results
    wait_until(lambda: served.total("delivered") == 20, SECONDS, "the route has them")
    assert curl.ask("GET", "/audit")[1]["sound"]  # once
    of.close()


def add_fleet_rows(served, shops):
    """Runs a manager on the node's data, and leaves an invitation, a certificate and a rollout there."""
    served.stop()
    shops.add_manager(node={"data_dir": served.data}).start()
    shops.invite("shop-*")
    gateways = shops.start_gateways("shop-1")
    shops.roll_out(gateways)
    shops.wait_phases("done")
    shops.roll_out(gateways, site="next")  # it has a diff and a way back
    assert shops.manager.request("POST", "/fleet/actions", {"gateway": "shop-1", "action": "log"}).status == 200
    shops.manager.stop()
    served.start()


def test_the_api_document_describes_what_the_handlers_do(served, shops):
    """Each route is documented, because the document is made from them; each path answers as its schema says."""
    add_fleet_rows(served, shops)
    of = connect(served, "c1")
    of.sendall(wire.subscribe(4, "t"))
    assert read(of, 5)[0] == 0x90
    assert served.api.ask("POST", "/api/v5/publish", {"topic": "t", "payload": "x", "retain": True})[0] == 200
    assert served.api.ask("POST", "/api/v5/banned", {"as": "clientid", "who": "other"})[0] == 200
    assert served.api.ask("POST", USERS, {"user_id": "ops", "password": "secret"})[0] == 201
    (served.events_dir / "clicks").mkdir()
    (served.events_dir / "clicks/clicks-2026-11-30_000001").write_text("line\n")
    (served.events_dir / "clicks/clicks_current").symlink_to("clicks-2026-11-30_000002")
    assert served.api.ask("PUT", "/api/v5/events/clicks/consumers/billing", {"position": "end"})[0] == 200
    relay = fleet.relay_of(served, "relay")
    fleet.pass_on(relay, fleet.report("ops", alarm="disk_full", certificate=2**31))
    document, full = served.api.get("/api-docs"), served.api.get("/api-docs/full")
    assert document["openapi"].startswith("3.1")
    variables = {"clientid": "c1", "name": "ops", "node": "gw", "topic": "t", "id": "tcp:plain", "category": "clicks",
                 "revision": "0", "chunk": "clicks-2026-11-30_000001", "consumer": "billing", "group": "shops"}
    stranger = Api(served.api_port)
    checked = 0
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            where = f"{method} {path}"
            assert operation["summary"], where
            target = path
            for name, value in variables.items():
                target = target.replace("{" + name + "}", value)
            status, response = served.api.ask(method.upper(), target + "?not_a_parameter=1")
            assert (status, response["code"]) == (400, "BAD_REQUEST"), (where, status, response)
            if operation.get("security") != []:
                assert stranger.ask(method.upper(), target)[0] == 401, where
            if method != "get":
                continue
            status, response = served.api.ask("GET", target)
            assert status == 200, (where, status, response)
            content = operation["responses"]["2XX"]["content"]
            if "application/json" in content:
                check(content["application/json"]["schema"], response, where)
                check(full["paths"][path][method]["responses"]["2XX"]["content"]["application/json"]["schema"], response, where)
            else:
                assert isinstance(response, str), where
            checked += 1
    assert checked >= 30
    relay.close()
    of.close()
