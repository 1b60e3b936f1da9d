"""Requests as scripts for EMQX 5.8 send them, and fields that restrict rights."""
import hashlib
import json
import subprocess

from harness.api import USERS, Api, served  # noqa: F401
from harness.devices import try_connect
from harness.waiting import patience, wait_until

IMPORT = USERS.replace("/users", "/import_users")


def client(node, name, **how):
    node.host = "127.0.0.1"
    return try_connect(node, name, durable=False, **how)


def test_a_disabled_key_is_refused_until_it_is_enabled(served):  # noqa: F811
    status, made = served.api.ask("POST", "/api/v5/api_key", {"name": "later", "enable": False, "expired": False, "desc": "x"})
    assert (status, made["enable"]) == (200, False)
    later = Api(served.api_port, ("later", made["api_secret"]))
    served.restart()
    assert later.ask("GET", "/api/v5/nodes")[0] == 401
    assert later.ask("POST", "/api/v5/login", {"username": "later", "password": made["api_secret"]})[0] == 401
    assert served.api.ask("PUT", "/api/v5/api_key/later", {"enable": True, "role": "viewer"})[1]["enable"]
    assert (later.ask("GET", "/api/v5/nodes")[0], later.ask("GET", "/api/v5/api_key")[0]) == (200, 403)


def test_a_field_that_could_restrict_rights_is_never_ignored(served):  # noqa: F811
    for field in ({"enable": "false"}, {"role": "publisher"}, {"role": ["viewer"]}, {"expired_at": 1}, {"scopes": ["read"]},
                  {"expired": True}):
        assert served.api.ask("POST", "/api/v5/api_key", {"name": "k", **field})[0] == 400, field
    for field in ({"enable": False}, {"expire_at": 1}, {"is_superuser": "false"}):
        user = {"user_id": "u", "password": "p", **field}
        assert served.api.ask("POST", USERS, user)[0] == 400, field
        assert served.api.ask("POST", IMPORT, [user])[0] == 400, field
    assert served.api.get(USERS)["data"] == [] and len(served.api.get("/api/v5/api_key")["data"]) == 1


def test_users_are_imported_from_a_form_or_an_array_and_searched(served, tmp_path):  # noqa: F811
    digest = hashlib.sha256(b"onesalt").hexdigest()
    (tmp_path / "users.csv").write_text(f"user_id,password_hash,salt,is_superuser\nmeter-1,{digest},salt,true\n")
    done = subprocess.run(["curl", "-sS", "--noproxy", "*", "-u", ":".join(served.key), "-F", f"filename=@{tmp_path}/users.csv",
                           f"http://127.0.0.1:{served.api_port}{IMPORT}?type=hash"], capture_output=True, timeout=patience(30))
    assert json.loads(done.stdout)["success"] == 1, done.stdout
    status, reply = served.api.ask("POST", IMPORT + "?type=plain",
                                   [{"user_id": name, "password": "two"} for name in ("meter-2", "pump")])
    assert (status, reply["total"], reply["override"]) == (200, 2, 0)
    assert [client(served, "c", user=user, password=word).connack.reason for user,
            word in (("meter-1", "one"), ("pump", "two"), ("pump", "one"))] == [0, 0, 0x86]
    assert [row["user_id"] for row in served.api.get(USERS + "?like_user_id=meter")["data"]] == ["meter-1", "meter-2"]
    assert [row["user_id"] for row in served.api.get(USERS + "?is_superuser=true")["data"]] == ["meter-1"]


def test_an_operator_subscribes_a_client_within_its_rules(served):  # noqa: F811
    def ask(path, body):
        return served.api.ask("POST", "/api/v5" + path, body)
    one = client(served, "one")
    assert ask("/authorization/sources/built_in_database/rules", {"permission": "deny", "topics": ["secret"]})[0] == 201
    assert ask("/clients/one/subscribe", {"topic": "a/#"})[1]["topic"] == "a/#"
    assert len(ask("/clients/one/subscribe/bulk", [{"topic": "$share/g/b", "qos": 1}, {"topic": "$share/h/b"}])[1]) == 2
    assert [row["topic"] for row in served.api.get("/api/v5/subscriptions?share_group=g")["data"]] == ["$share/g/b"]
    for name, topic, status in (("one", "secret", 403), ("one", "a/#/b", 400), ("nobody", "a", 404)):
        assert ask(f"/clients/{name}/subscribe", {"topic": topic})[0] == status
    ask("/publish", {"topic": "a/1", "payload": "x"})
    one.expect("publish", topic="a/1")
    assert ask("/clients/one/unsubscribe", {"topic": "a/#"})[0] == 204
    assert ask("/publish", {"topic": "a/1", "payload": "x"})[0] == 202


def test_a_message_for_later_survives_a_kill(served):  # noqa: F811
    assert served.api.ask("POST", "/api/v5/publish",
                          {"topic": "$delayed/2/later", "payload": "x", "qos": 1, "retain": True})[0] == 200
    assert served.api.get("/api/v5/stats")[0]["delayed.count"] == 1
    for topic in ("$delayed/x/t", "$delayed/1/$SYS/t", "$delayed/1/"):
        assert served.api.ask("POST", "/api/v5/publish", {"topic": topic, "payload": "x"})[0] == 400
    served.kill(mid_flight=True)
    served.start()
    wait_until(lambda: served.api.ask("GET", "/api/v5/mqtt/retainer/message/later")[0] == 200, 30)


def test_the_monitor_has_clients_and_rates(served):  # noqa: F811
    one = client(served, "one")

    def counted():
        for _ in range(50):
            one.publish("t", "x")
        return served.api.get("/api/v5/monitor_current")["received_msg_rate"] > 0
    wait_until(counted, 20)
    assert served.api.get("/api/v5/monitor_current/nodes/gw")["live_connections"] == 1
