"""Access to the broker: real mosquitto_pub, mosquitto_sub and mosquitto_passwd with a real node."""
import base64
import hashlib
import hmac
import http.server
import json
import os
import subprocess
import threading
import time

import pytest

from harness import mqtt as mqtt_client, wire
from harness.access import SECONDS, clients_connected, gateway, hash_of, mqtt, passwd, pub, refused, subscribe  # noqa: F401
from harness.client import Client, Session
from harness.tokens import b64, es, hs, openssl, token
from harness.waiting import eventually, patience, wait_until

KEY = "0123456789abcdef"


def test_users_of_the_file_and_of_a_mosquitto_password_file(gateway, tmp_path):
    file = passwd(tmp_path / "passwd", {"alice": "secret", "bob": "pa:ss wörd", "6carol": "geheim"})
    node = gateway({"authn": {"password_file": file},
                    "user": [{"username": "dave", "password_hash": hash_of(tmp_path, "dave", "d")}]},
                   {"allow_anonymous": False})
    for version in ("31", "311", "5"):
        for user in ("alice:secret", "bob:pa:ss wörd", "6carol:geheim", "dave:d"):
            if version == "31" and ":" in user.partition(":")[2]:
                continue
            assert pub(node, user=user, version=version)[0] == 0, (version, user)
        for user in ("alice:wrong", "alice:", "nobody:secret", "6carol:secret", "dave:dd"):
            assert refused(pub(node, user=user, version=version)), (version, user)
        assert refused(pub(node, version=version))
    assert mqtt(node, "logins_failed") == 18
    node.stop()


def test_anonymous_clients_need_no_user_but_a_user_needs_its_password(gateway, tmp_path):
    node = gateway({"user": [{"username": "dave", "password_hash": hash_of(tmp_path, "dave", "d")}]})
    assert pub(node)[0] == 0
    assert pub(node, user="dave:d")[0] == 0
    assert refused(pub(node, user="dave:x"))
    assert refused(pub(node, user="eve:x"))


def test_rules_decide_over_topics(gateway, subscribe, tmp_path):
    node = gateway({"user": [{"username": name, "password_hash": hash_of(tmp_path, name, "p")} for name in ("dev", "boss")],
                    "authz": {"no_match": "deny"},
                    "acl": [{"permission": "deny", "action": "all", "topics": ["plant/secret/#"]},
                            {"permission": "allow", "action": "publish", "topics": ["dev/%u/#", "dev/${clientid}/up"]},
                            {"permission": "allow", "action": "subscribe", "username": "boss", "topics": ["dev/#", "plant/#", "eq $SYS/x"]},
                            {"permission": "allow", "action": "all", "clientid": "special", "topics": ["plant/+/x"]}]},
                   {"allow_anonymous": False})
    boss = subscribe(node, "dev/#", user="boss:p", version="5")
    other = subscribe(node, "plant/1/x", user="boss:p")
    assert pub(node, "dev/dev/a", "dev:p", message="1")[0] == 0
    assert pub(node, "dev/c9/up", "dev:p", "5", 1, "2", "-i", "c9")[0] == 0
    boss.wait("dev/dev/a 1")
    boss.wait("dev/c9/up 2")
    assert pub(node, "plant/1/x", "dev:p", "5", 1, "3", "-i", "special")[0] == 0
    other.wait("plant/1/x 3")
    # Not allowed: version 5 gets a reason code, version 3 does not; the message is delivered to no client.
    assert pub(node, "dev/boss/a", "dev:p", message="4")[0] == 0
    code, said = pub(node, "dev/boss/a", "dev:p", "5", 1, "4")
    assert code == 0 and "Not authorized" in said, said
    assert pub(node, "dev/c8/up", "dev:p", "311", 0, "4", "-i", "c9")[0] == 0
    assert pub(node, "dev/dev/z", "dev:p", message="5")[0] == 0
    boss.wait("dev/dev/z 5")
    assert " 4" not in boss.text()
    wait_until(lambda: mqtt(node, "publish_denied") >= 3, SECONDS, node.status)  # QoS 0 has no answer
    assert mqtt(node, "publish_denied") == 3  # once
    # Filters: wider than allowed, or with a denied part in them.
    for wanted in ("#", "+/dev/a", "plant/#", "plant/secret/x", "$SYS/#", "$share/g/plant/secret/x", "dev"):
        denied = subscribe(node, wanted, user="boss:p")
        if wanted == "dev":
            assert "QoS: 1" in denied.text() or denied.process.poll() is None, denied.text()
            continue
        wait_until(lambda: "denied" in denied.text() or "128" in denied.text(), SECONDS, denied.text)
    assert mqtt(node, "subscribe_denied") == 6


def test_clients_of_the_machine_itself_subscribe_to_everything_by_default(gateway, subscribe):
    node = gateway()
    everything, figures = subscribe(node, "#"), subscribe(node, "$SYS/#")
    assert pub(node, "a/b", message="x")[0] == 0
    everything.wait("a/b x")
    wait_until(lambda: "$SYS/broker/uptime" in figures.text(), SECONDS, figures.text)


def test_nobody_else_subscribes_to_everything_by_default(gateway, net, subscribe):
    node = gateway(listener={"bind": f"0.0.0.0:{net.ports.take()}", "tls": False, "allow_anonymous": True})
    for wanted in ("#", "+/#", "$SYS/#", "$SYS/broker/uptime"):
        denied = subscribe(node, wanted)
        wait_until(lambda: "denied" in denied.text() or "128" in denied.text(), SECONDS, denied.text)
    one = subscribe(node, "a/#", "+/b")
    assert pub(node, "a/b", message="x")[0] == 0
    one.wait("a/b x")


def test_a_denied_publisher_may_be_disconnected(gateway):
    node = gateway({"authz": {"on_deny": "disconnect"}, "acl": [{"permission": "deny", "topics": ["no"]}]})
    assert pub(node, "yes")[0] == 0
    assert pub(node, "no", version="5")[0] != 0
    wait_until(lambda: mqtt(node, "publish_denied") >= 1, SECONDS)


def test_a_will_that_is_not_allowed_is_no_way_in(gateway):
    node = gateway({"acl": [{"permission": "deny", "action": "publish", "topics": ["no/#"]}]})
    assert pub(node, "yes", None, "5", 1, "m", "--will-topic", "yes/too")[0] == 0
    assert refused(pub(node, "yes", None, "5", 1, "m", "--will-topic", "no/x"))


def test_what_is_wrong_in_the_file_is_told_with_its_place(gateway):
    node = gateway({"user": [{"username": "a:b", "password_hash": "$9$x"}], "authn": {"order": ["usrs"]},
                    "acl": [{"permission": "alow", "ipaddress": "10.0.0.0/33", "topics": ["a/#/b"]}]}, start=False)
    done = node.command("config", "check", str(node.config_path))
    assert done.returncode == 2
    for part in ("is no user name", "a hash begins with", "did you mean \"users\"", "did you mean \"allow\"",
                 "no address or network", "is no topic filter"):
        assert part in done.stderr, (part, done.stderr)


# --- changes while the node runs

def cli(node, *arguments, code=0, stdin=None):
    verb = [str(node.program), *arguments, "--socket", str(node.folder / "api.sock")]
    done = subprocess.run(verb, input=stdin if stdin is not None else "", stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=patience(60))
    assert done.returncode == code, (verb, done.returncode, done.stdout, done.stderr)
    return done.stdout if code == 0 else done.stderr


def test_users_come_and_go_at_once_and_survive_kill_9(gateway, subscribe):
    node = gateway(listener={"allow_anonymous": False})
    assert refused(pub(node, user="eva:one"))
    assert "added eva" in cli(node, "users", "add", "eva", "--stdin", stdin="one\n")
    assert pub(node, user="eva:one")[0] == 0
    node.kill(mid_flight=True)
    node.start()
    assert pub(node, user="eva:one")[0] == 0
    assert "ALREADY_EXISTS" in cli(node, "users", "add", "eva", "-p", "x", code=1)
    sub = subscribe(node, "a", user="eva:one")
    assert "changed eva" in cli(node, "users", "passwd", "eva", "-p", "two")
    wait_until(lambda: "CONNACK (5)" in sub.text() or "not authori" in sub.text().lower() or sub.process.poll() is not None,
               SECONDS, sub.text)  # put out, and its password does no more
    assert refused(pub(node, user="eva:one"))
    assert pub(node, user="eva:two")[0] == 0
    sub.end()
    kept = subscribe(node, "a", user="eva:two")
    assert "removed eva" in cli(node, "users", "del", "eva")
    wait_until(lambda: kept.process.poll() is not None or "CONNACK (5)" in kept.text(), SECONDS, kept.text)
    assert refused(pub(node, user="eva:two"))
    assert "NOT_FOUND" in cli(node, "users", "del", "eva", code=1)
    assert "no ':'" in cli(node, "users", "add", "a:b", "-p", "x", code=2)
    node.stop()


def test_generated_secrets_log_in_and_chosen_passwords_keep_their_slow_hash(gateway):
    node = gateway(listener={"allow_anonymous": False})
    first, second = cli(node, "users", "generate", "meter-1", "zähler 2").splitlines()
    secret = first.removeprefix("meter-1:")
    assert len(bytes.fromhex(secret)) == 16 and secret not in second
    cli(node, "users", "add", "eva", "-p", secret, "--superuser")
    listed = json.loads(cli(node, "users", "list", "--json"))["data"]
    assert {row["username"]: row["iterations"] for row in listed} == {"meter-1": 1, "zähler 2": 1, "eva": 100_000}
    node.kill(mid_flight=True)
    assert not any(secret.encode() in path.read_bytes() for path in node.data.rglob("*") if path.is_file())
    node.start()
    assert "meter-1 exists" in cli(node, "users", "generate", "meter-0", "meter-1", code=1)
    assert "meter-0" not in cli(node, "users", "list")
    with open("/dev/full", "w") as full_disk:
        command = [node.program, "users", "generate", "--replace", "meter-1", "-c", node.config_path]
        assert subprocess.run(command, stdout=full_disk, timeout=60).returncode == 1
    assert "twice" in cli(node, "users", "generate", "--replace", "meter-1", "meter-1", code=2)
    assert "a:b" in cli(node, "users", "generate", "--replace", "meter-1", "a:b", code=2)
    assert pub(node, user=first)[0] == pub(node, user=second)[0] == 0
    assert refused(pub(node, user=f"zähler 2:{secret}"))
    rows = json.loads(cli(node, "users", "generate", "--replace", "--json", "meter-1", "meter-3"))["data"]
    assert [pub(node, user=f"{row['username']}:{row['password']}")[0] for row in rows] == [0, 0]
    assert refused(pub(node, user=first))
    many = cli(node, "users", "generate", "--replace", "eva", *(f"bulk-{number}" for number in range(2000))).splitlines()
    assert len(many) == 2001 and pub(node, user=many[-1])[0] == 0
    listed = json.loads(cli(node, "users", "list", "--json"))["data"]
    assert [row["username"] for row in listed if row["superuser"]] == ["eva"]


def test_a_mosquitto_password_file_is_imported(gateway, tmp_path):
    file = passwd(tmp_path / "passwd", {"alice": "secret", "6bob": "b"})
    node = gateway({"user": [{"username": "fix", "password_hash": hash_of(tmp_path, "fix", "f")}]}, {"allow_anonymous": False})
    assert "imported 2 users: 2 added, 0 replaced" in cli(node, "users", "import", str(file))
    again = json.loads(cli(node, "users", "import", str(file), "--json"))
    assert again == {"schema": 1, "imported": 2, "added": 0, "replaced": 2}
    for user in ("alice:secret", "6bob:b", "fix:f"):
        assert pub(node, user=user)[0] == 0, user
    rows = {row["username"]: row for row in json.loads(cli(node, "users", "list", "--json"))["data"]}
    assert {name: row["origin"] for name, row in rows.items()} == {"alice": "api", "6bob": "api", "fix": "config"}
    assert rows["6bob"]["algorithm"] == "sha512" and "hash" not in json.dumps(rows)
    text = cli(node, "users", "list")
    assert "alice" in text and "pbkdf2_sha512" in text
    assert "CONFIGURED" in cli(node, "users", "del", "fix", code=1)
    file.write_text("broken\n")
    assert "line 1" in cli(node, "users", "import", str(file), code=2)


def test_many_users_are_imported(gateway, tmp_path):
    line = passwd(tmp_path / "one", {"x": "secret"}).read_text().partition(":")[2]
    file = tmp_path / "many"
    file.write_text("".join(f"user-{n}:{line}" for n in range(5000)))
    node = gateway(listener={"allow_anonymous": False})
    assert "imported 5000" in cli(node, "users", "import", str(file))
    node.kill(mid_flight=True)
    node.start()
    assert pub(node, user="user-4999:secret")[0] == 0
    assert json.loads(cli(node, "users", "list", "--json"))["meta"]["count"] == 5000


def test_a_deny_rule_behind_a_matching_allow_rule_is_refused_or_gets_a_warning(gateway):
    node = gateway({"authz": {"no_match": "allow"}})
    cli(node, "acl", "add", "allow", "meters/%u/#", "--action", "publish")
    assert "never applies" in cli(node, "acl", "add", "deny", "meters/m17/a", "--user", "m17", "--action", "publish", code=2)
    for topic in ("meters/m17/a", "meters/%u/c"):
        assert "never applies to publishing" in cli(node, "acl", "add", "deny", topic, "--user", "m17", code=2)
    for arguments, warns in {"meters/m17/b": True, "meters/m17/d --user m18": False, "meters/m17/e --action subscribe": False,
                             "other": False}.items():
        done = node.command("acl", "add", "deny", *arguments.split(), "-c", node.config_path)
        assert (done.returncode, "an earlier rule still allows" in done.stderr) == (0, warns), arguments


def test_rules_hold_at_once_and_narrow_subscriptions(gateway, subscribe):
    node = gateway()
    sub = subscribe(node, "plant/#")
    assert pub(node, "plant/1", message="before")[0] == 0
    sub.wait("plant/1 before")
    first = json.loads(cli(node, "acl", "add", "deny", "plant/secret/#", "--action", "subscribe", "--json"))["id"]
    second = cli(node, "acl", "add", "deny", "other/%c", "eq x/#", "--user", "u", "--address", "10.0.0.0/8").split()[-1]
    assert pub(node, "plant/secret/1", message="after")[0] == pub(node, "plant/1", message="after")[0] == 0
    sub.wait("plant/1 after")
    assert not sub.has("plant/secret/1 after")
    node.kill(mid_flight=True)
    node.start()
    rows = json.loads(cli(node, "acl", "list", "--json"))["data"]
    assert [row.get("id", row["origin"]) for row in rows] == [first, int(second), "default", "default"]
    assert rows[1] == {"id": int(second), "origin": "api", "permission": "deny", "action": "all", "username": "u",
                       "address": "10.0.0.0/8", "topics": ["other/%c", "eq x/#"]}
    assert "plant/secret/#" in cli(node, "acl", "list")
    cli(node, "acl", "remove", str(first))
    other = subscribe(node, "plant/#")
    assert pub(node, "plant/1", message="again")[0] == 0
    other.wait("plant/1 again")
    assert "NOT_FOUND" in cli(node, "acl", "del", str(first), code=1)
    assert "'a/#/b' is not a valid topic filter: # must be the last level" in cli(node, "acl", "add", "allow", "a/#/b", code=2)
    assert cli(node, "acl", "add", "maybe", "a", code=2)


def test_rules_of_mosquitto_are_imported(gateway, tmp_path):
    node = gateway({"authz": {"no_match": "deny"}})
    file = tmp_path / "acl"
    file.write_text("topic read public/#\nuser eva\ntopic plant/+/set\npattern write devices/%c/state\n")

    def denied(client):
        return "Not authorized" in pub(node, "devices/m7/state", None, "5", 1, "m", "-i", client)[1]
    assert denied("m7")
    assert "imported 3 rules" in cli(node, "acl", "import", str(file))
    assert not denied("m7") and denied("m8")
    file.write_text("topics x\n")
    assert "is not topic, user or pattern" in cli(node, "acl", "import", str(file), code=2)


def test_the_list_tells_a_rule_for_anonymous_clients_from_one_for_all(gateway, tmp_path):
    node = gateway({"authz": {"no_match": "deny"}})
    (file := tmp_path / "acl").write_text("topic read public/#\npattern write devices/%c/state\n")
    cli(node, "acl", "import", str(file))
    (anonymous,) = [line for line in cli(node, "acl", "list").splitlines() if "(anonymous)" in line]
    assert "public/#" in anonymous


def test_a_repeated_import_adds_only_the_new_rules(gateway, tmp_path):
    node = gateway({"authz": {"no_match": "deny"}})
    file, rules = tmp_path / "acl", "user eva\ntopic plant/#\ntopic deny plant/geheim/ä\npattern write devices/%c/state\n"
    file.write_text(rules)
    assert "imported 3 rules" in cli(node, "acl", "import", str(file))
    before = cli(node, "acl", "list")
    assert "imported 0 rules; 3 present already" in cli(node, "acl", "import", str(file))
    assert cli(node, "acl", "list") == before
    file.write_text(rules + "user ann\ntopic plant/#\n")
    done = json.loads(cli(node, "acl", "import", str(file), "--json"))
    assert (done["imported"], done["present"]) == (1, 3)
    added = [row for row in json.loads(cli(node, "acl", "list", "--json"))["data"] if row["origin"] == "api"]
    assert [row.get("username") for row in added] == ["eva", "eva", None, "ann"]


def test_a_long_import_keeps_the_order_of_its_rules(gateway, tmp_path):
    node = gateway({"authz": {"no_match": "deny"}})
    topics = [f"t{number}" for number in range(1000)]
    (tmp_path / "acl").write_text("".join(f"user {topic}\ntopic write {topic}\n" for topic in topics) + "pattern write last/%c\n")
    assert "imported 1001 rules" in cli(node, "acl", "import", str(tmp_path / "acl"))
    rows = json.loads(cli(node, "acl", "list", "--json"))["data"]
    assert [topic for row in rows if "username" in row for topic in row["topics"]] == topics
    assert ["Not authorized" in pub(node, "last/m7", None, "5", 1, "m", "-i", client)[1] for client in ("m7", "m8")] == [False, True]
    (tmp_path / "acl").write_text("".join(f"user u{number}\ntopic write a\n" for number in range(99_000)))
    assert "its 99000 and the 1001 present ones" in cli(node, "acl", "import", str(tmp_path / "acl"), code=2)


def test_rules_take_away_a_will_that_they_no_longer_allow(gateway, subscribe):
    node = gateway()
    sub = subscribe(node, "plant/#")
    one = Session(node.mqtt_port, "one", will={"topic": "plant/secret", "payload": "forbidden", "qos": 1})
    two = Session(node.mqtt_port, "two", will={"topic": "plant/open", "payload": "allowed", "qos": 1})
    cli(node, "acl", "add", "deny", "plant/secret", "--action", "publish")
    wait_until(lambda: mqtt(node, "publish_denied") == 1, SECONDS, node.status)
    one.drop()
    clients_connected(node, 2)
    two.drop()
    sub.wait("plant/open allowed")
    assert not sub.has("plant/secret")


def test_bans_put_clients_out_and_end(gateway, subscribe):
    node = gateway()
    sub = subscribe(node, "a", more=("-i", "meter-1"))
    assert "banned meter-*" in cli(node, "ban", "add", "clientid_mask", "meter-*", "--reason", "noisy")
    wait_until(lambda: "CONNACK (5)" in sub.text() or sub.process.poll() is not None, SECONDS, sub.text)
    sub.end()
    clients_connected(node, 0)
    code, said = pub(node, "a", None, "5", 1, "m", "-i", "meter-2")
    assert code != 0 and "banned" in said.lower(), said
    assert pub(node, "a", None, "5", 1, "m", "-i", "other")[0] == 0
    row = json.loads(cli(node, "ban", "list", "--json"))["data"][0]
    assert (row["as"], row["who"], row["by"], row["reason"], row["until"]) == ("clientid_mask", "meter-*", "cli", "noisy", "infinity")
    node.kill(mid_flight=True)
    node.start()
    assert pub(node, "a", None, "5", 1, "m", "-i", "meter-2")[0] != 0
    cli(node, "ban", "del", "clientid_mask", "meter-*")
    assert pub(node, "a", None, "5", 1, "m", "-i", "meter-2")[0] == 0
    cli(node, "ban", "add", "network", "127.0.0.0/8", "--for", "2s")
    assert pub(node)[0] != 0
    wait_until(lambda: pub(node)[0] == 0, SECONDS, "the ban is over")
    assert json.loads(cli(node, "ban", "list", "--json"))["data"] == []  # once
    assert "no network" in cli(node, "ban", "add", "network", "x", code=2)
    assert cli(node, "ban", "add", "shoe", "x", code=2)
    assert "NOT_FOUND" in cli(node, "ban", "del", "client", "x", code=1)

    @eventually
    def _():
        assert mqtt(node, "banned") >= 3


def test_a_hash_is_made_without_a_node(program, gateway):
    done = subprocess.run([str(program), "users", "hash", "--stdin", "--iterations", "1000"], input="pässword\n", stdout=subprocess.PIPE, text=True)
    assert done.returncode == 0 and done.stdout.startswith("$7$1000$")
    node = gateway({"user": [{"username": "h", "password_hash": done.stdout.strip()}]}, {"allow_anonymous": False})
    assert pub(node, user="h:pässword")[0] == 0


def test_a_storm_of_logins_is_shed_and_does_not_stop_the_loops(gateway, tmp_path):
    """Hashing is slow: the number of waiting logins is limited, and connected clients continue."""
    # A check takes longer than the default limit if the machine is busy.
    node = gateway({"connect_timeout": "10m"}, {"allow_anonymous": False})
    cli(node, "users", "add", "slow", "-p", "s", "--iterations", "300000")
    cli(node, "users", "add", "quick", "-p", "q", "--iterations", "1")
    begin = time.monotonic()
    assert pub(node, user="slow:s")[0] == 0
    once = time.monotonic() - begin
    for _ in range(3):
        assert pub(node, user="slow:s")[0] == 0  # remembered: no PBKDF2 (per worker)
    # mosquitto_pub waits for the CONNACK for one keepalive interval, so that must match connect_timeout.
    many = [subprocess.Popen(["mosquitto_pub", "-p", str(node.mqtt_port), "-k", "600", "-t", "t", "-m", "x",
                              "-u", "slow", "-P", f"wrong{n}"],
                             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for n in range(8)]
    try:
        assert json.loads(node.command("status", "--json", "-c", str(node.config_path)).stdout)["mqtt"]
        assert {one.wait(60 + 8 * once) for one in many} <= {3, 4}  # the CONNACK of the rate limit, or of a wrong password
    finally:
        for one in many:
            one.kill()
    assert mqtt(node, "refused") == 8


# --- certificates and limits

def test_a_certificate_is_a_user_name(gateway, tmp_path, program):
    pki = tmp_path / "pki"
    for verb in (["init", str(pki)], ["issue", str(pki), "gw", "--ip", "127.0.0.1", "--dns", "localhost"], ["issue", str(pki), "meter-9"]):
        subprocess.run([str(program), "pki", *verb], check=True, stdout=subprocess.DEVNULL)
    node = gateway({"authz": {"no_match": "deny"}, "acl": [{"permission": "allow", "topics": ["m/%u/#"]}]},
                   {"tls": True, "allow_anonymous": False, "certificate_as": "username"},
                   tls={"ca": pki / "ca.crt", "cert": pki / "gw.crt", "key": pki / "gw.key"})
    ca = ["--cafile", str(pki / "ca.crt")]
    own = ["--cert", str(pki / "meter-9.crt"), "--key", str(pki / "meter-9.key")]
    code, said = pub(node, "m/meter-9/x", None, "5", 1, "m", *ca, *own)
    assert code == 0 and "Not authorized" not in said, said
    code, said = pub(node, "m/other/x", None, "5", 1, "m", *ca, *own)
    assert "Not authorized" in said, said
    assert refused(pub(node, "m/meter-9/x", None, "5", 1, "m", *ca))


def test_a_client_that_sends_too_much_is_slowed_down_and_loses_nothing(gateway, subscribe):
    node = gateway(listener={"messages_rate": 200})
    sub = subscribe(node, "r")
    begin = time.monotonic()
    # One write has all messages. On a busy machine, a client that waits for acknowledgements stays below the rate.
    client = Client(node.mqtt_port, 4).connect("fast").send(*(wire.publish(4, "r", f"m{n}", 1, n + 1) for n in range(600)))
    for n in range(600):
        client.expect("puback", id=n + 1)
    client.disconnect()
    took = time.monotonic() - begin
    sub.wait("r m599")
    lines = [line for line in sub.text().split("\n") if line.startswith("r m")]
    assert lines == [f"r m{n}" for n in range(600)]
    assert took > 1.0 and mqtt(node, "throttled") >= 1, took
    assert pub(node)[0] == 0


def test_connections_beyond_their_rate_are_closed(gateway):
    node = gateway(listener={"connect_rate_max": 3})
    codes = [pub(node)[0] for _ in range(12)]
    assert codes.count(0) >= 3
    burst = [Client(node.mqtt_port, 4) for _ in range(30)]  # on a busy machine, programs start more slowly than the rate
    wait_until(lambda: mqtt(node, "connections_over_rate") > 0, SECONDS)
    for client in burst:
        client.drop()
    wait_until(lambda: pub(node)[0] == 0, SECONDS, "later they get in again")


def test_a_client_that_flaps_is_banned_for_a_while(gateway):
    node = gateway({"flapping_detect": {"enable": True, "disconnects_max": 4, "ban_time": "3s"}})
    for _ in range(4):
        assert pub(node, "a", None, "5", 1, "m", "-i", "nervous")[0] == 0
    wait_until(lambda: pub(node, "a", None, "5", 1, "m", "-i", "nervous")[0] != 0, SECONDS, step=0.02)
    assert pub(node, "a", None, "5", 1, "m", "-i", "calm")[0] == 0

    @eventually
    def _():
        row = json.loads(cli(node, "ban", "list", "--json"))["data"][0]
        assert row["who"] == "nervous" and row["by"] == "flapping"
    wait_until(lambda: pub(node, "a", None, "5", 1, "m", "-i", "nervous")[0] == 0, SECONDS)


# --- SCRAM-SHA-256, computed by Python's own hashes

class Scram:
    """A version 5 client that authenticates with AUTH packets."""
    METHOD = b"SCRAM-SHA-256"

    def __init__(self, node, user, password):
        self.client = Client(node.mqtt_port, 5)
        self.user, self.password = user, password

    def properties(self, data):
        return {"authentication_method": self.METHOD, "authentication_data": data}

    def answer(self, challenge):
        assert challenge.type == "auth" and challenge.reason == 0x18
        proof = self.last(challenge.props.get("authentication_data"))
        return self.client.send(wire.auth(0x18, self.properties(proof))).receive()

    def first(self):
        self.nonce = base64.b64encode(os.urandom(18))
        return b"n,,n=" + self.user + b",r=" + self.nonce

    def last(self, server_first):
        parts = dict(part.split(b"=", 1) for part in server_first.split(b","))
        assert parts[b"r"].startswith(self.nonce) and len(parts[b"r"]) > len(self.nonce)
        salted = hashlib.pbkdf2_hmac("sha256", self.password, base64.b64decode(parts[b"s"]), int(parts[b"i"]))
        mac = lambda key, text: hmac.new(key, text, "sha256").digest()
        without = b"c=biws,r=" + parts[b"r"]
        signed = b"n=" + self.user + b",r=" + self.nonce + b"," + server_first + b"," + without
        key = mac(salted, b"Client Key")
        proof = bytes(a ^ b for a, b in zip(key, mac(hashlib.sha256(key).digest(), signed)))
        self.expected = b"v=" + base64.b64encode(mac(mac(salted, b"Server Key"), signed))
        return without + b",p=" + base64.b64encode(proof)

    def connect(self):
        """The CONNACK's reason."""
        packet = self.client.send(wire.connect(5, "scram", keep_alive=60, props=self.properties(self.first()))).receive()
        if packet.type == "connack":
            return packet.reason
        packet = self.answer(packet)
        assert packet.type == "connack"
        if packet.reason == 0:
            assert packet.props.get("authentication_data") == self.expected  # proves that the server has the password's key
        return packet.reason

    def again(self):
        """Returns the last packet of the re-authentication, and its reason."""
        packet = self.answer(self.client.send(wire.auth(0x19, self.properties(self.first()))).receive())
        return packet.type, packet.reason


def test_scram_as_another_implementation_speaks_it(gateway):
    node = gateway(listener={"allow_anonymous": False})
    cli(node, "users", "add", "sam", "-p", "pencil")
    client = Scram(node, b"sam", b"pencil")
    assert client.connect() == 0
    assert client.again() == ("auth", 0)
    client.password = b"other"
    assert client.again() == ("disconnect", 0x87)
    assert Scram(node, b"sam", b"pen").connect() == 0x87
    assert Scram(node, b"nobody", b"pencil").connect() == 0x87
    # RFC 4013: one form of a name and a password for all ways to type them; a text without such a form is refused.
    cli(node, "users", "add", "J\u00fcrgen", "-p", "two\u00a0words\u00ad")
    assert Scram(node, "J\u00fc\u00adrgen".encode(), b"two words").connect() == 0
    assert Scram(node, "Ju\u0308rgen".encode(), b"two words").connect() == 0
    assert "RFC 4013: write \"sam\"" in cli(node, "users", "add", "s\u00adam", "-p", "x", code=2)
    assert "RFC 4013: write \"a\"" in cli(node, "users", "add", "\uff41", "-p", "x", code=2)
    cli(node, "users", "add", "nine", "-p", "\u2168")
    assert Scram(node, b"nine", b"IX").connect() == 0
    cli(node, "users", "add", "emo", "-p", "\U0001f600")
    assert pub(node, user="emo:\U0001f600")[0] == 0
    assert Scram(node, b"emo", "\U0001f600".encode()).connect() == 0x87


# --- tokens


def rs(key):
    return lambda text: openssl("dgst", "-sha256", "-sign", str(key), data=text)


def test_tokens_of_every_algorithm_let_clients_in(gateway, tmp_path):
    rsa, ec, other = tmp_path / "rsa.pem", tmp_path / "ec.pem", tmp_path / "other.pem"
    openssl("genrsa", "-out", str(rsa), "2048")
    for key in (ec, other):
        openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(key))
    public = tmp_path / "rsa.pub"
    public.write_bytes(openssl("rsa", "-in", str(rsa), "-pubout"))
    point = openssl("ec", "-in", str(ec), "-pubout", "-outform", "DER")[-64:]
    jwks = tmp_path / "jwks.json"
    jwks.write_text(json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "kid": "e1", "use": "sig", "x": b64(point[:32]), "y": b64(point[32:])}]}))
    node = gateway({"jwt": {"no_audience": True, "secret": KEY, "public_key_file": public, "jwks_file": jwks}, "authz": {"no_match": "deny"},
                    "acl": [{"permission": "allow", "action": "publish", "topics": ["u/%u"]}]}, {"allow_anonymous": False})
    claims = {"username": "max", "exp": int(time.time()) + 600, "acl": {"pub": ["own/%u/#"]}}
    good = {"HS256": token(claims, hs(KEY.encode()), "HS256"), "HS384": token(claims, hs(KEY.encode(), "sha384"), "HS384"),
            "HS512": token(claims, hs(KEY.encode(), "sha512"), "HS512"), "RS256": token(claims, rs(rsa), "RS256"),
            "ES256": token(claims, es(ec), "ES256", kid="e1")}
    for name, password in good.items():
        for topic in ("u/max", "own/max/x"):
            code, said = pub(node, topic, "anything:" + password, "5")
            assert code == 0 and "Not authorized" not in said, (name, topic, said)
        assert "Not authorized" in pub(node, "u/other", "anything:" + password, "5")[1], name
    wrong = [token(claims, hs(b"other"), "HS256"), token(claims, es(other), "ES256"), token(claims, es(ec), "ES256", kid="e2"),
             token({**claims, "exp": 1}, hs(KEY.encode()), "HS256"), token({**claims, "nbf": time.time() + 1000}, hs(KEY.encode()), "HS256"),
             token(claims, hs(public.read_bytes()), "HS256"), token(claims, lambda _: b"x", "none"), good["RS256"][:-4] + "AAAA",
             token({**claims, "acl": 5}, hs(KEY.encode()), "HS256"), "no token"]
    for password in wrong:
        assert refused(pub(node, "u/max", "max:" + password)), password
    assert mqtt(node, "logins_failed") == len(wrong)


def test_a_client_is_put_out_when_its_token_ends(gateway, subscribe):
    node = gateway({"jwt": {"secret": KEY, "no_audience": True}}, {"allow_anonymous": False})
    sub = subscribe(node, "a", user="x:" + token({"sub": "s", "exp": time.time() + 3}, hs(KEY.encode()), "HS256"))
    assert "Subscribed" in sub.text()
    wait_until(lambda: mqtt(node, "logins_expired") == 1, SECONDS, sub.text)
    clients_connected(node, 0)


# --- an HTTP server decides

@pytest.fixture
def decider():
    """A server that is asked: answers[user] is status and document, or a callable that makes them."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            self.server.asked.append(asked)
            status, document = self.server.answers.get(asked.get("username"), (200, {"result": "ignore"}))
            body = json.dumps(document).encode() if document is not None else b""
            self.server.release.wait(SECONDS)
            self.send_response(status)
            if status != 204:
                self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.asked, server.answers, server.release = [], {}, threading.Event()
    server.release.set()
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    yield server
    server.release.set()
    server.shutdown()
    server.server_close()


def test_an_http_server_decides(gateway, decider):
    node = gateway({"http": {"url": f"http://127.0.0.1:{decider.server_address[1]}/auth", "request_timeout": "2s"},
                    "authz": {"no_match": "deny"}}, {"allow_anonymous": False})
    decider.answers.update({"good": (200, {"result": "allow", "acl": {"pub": ["own/#"]}}), "root": (200, {"result": "allow", "is_superuser": True}),
                            "bad": (200, {"result": "deny"}), "empty": (204, None), "broken": (500, {"result": "allow"})})
    assert "Not authorized" not in pub(node, "own/x", "good:p", "5", 1, "m", "-i", "c7")[1]
    asked = decider.asked[-1]
    assert (asked["clientid"], asked["username"], asked["password"], asked["peerhost"]) == ("c7", "good", "p", "127.0.0.1")
    assert "Not authorized" in pub(node, "other", "good:p", "5")[1]
    assert "Not authorized" not in pub(node, "other", "root:p", "5")[1]
    assert pub(node, "x", "empty:p", "5")[0] == 0
    for user in ("bad:p", "broken:p", "unknown:p"):
        assert refused(pub(node, "x", user)), user
    decider.release.clear()  # the server hangs: the client is refused within the timeout
    assert pub(node, "x", "good:p")[0] != 0
    assert mqtt(node, "http_unreachable") == 1
    decider.release.set()
    assert pub(node, "own/x", "good:p")[0] == 0


def test_sessions_are_removed_by_an_operator(gateway):
    node = gateway()
    cli(node, "users", "add", "eva", "-p", "x")
    for name in ("a", "b", "c"):
        client = mqtt_client.Client(node.mqtt_port, name, clean=False, connect=False)
        if name == "c":
            client.paho.username_pw_set("eva", "x")
        client.connect().subscribe("t", 1)
        client.close()
    wait_until(lambda: mqtt(node, "connections") == 0, SECONDS, node.status)
    rows = json.loads(cli(node, "clients", "list", "--json"))  # once
    assert [(r["clientid"], r["username"], r["connected"]) for r in rows["data"]] == [("a", None, False), ("b", None, False), ("c", "eva", False)]
    assert "127.0.0.1" in cli(node, "clients", "list", "--user", "eva")
    assert "removed 1 session" in cli(node, "clients", "remove", "a")
    cli(node, "clients", "remove", "a", code=1)
    cli(node, "clients", "remove", code=2)
    assert "removed 1 session" in cli(node, "clients", "remove", "--user", "eva")
    node.kill(mid_flight=True)
    node.start()
    wait_until(lambda: mqtt(node, "sessions") == 1, SECONDS, node.status)  # the start completes an interrupted removal
    # A stopped node's sessions are listed and removed on its disk.
    node.kill(mid_flight=True)
    config = ["-c", str(node.folder / "posthouse.toml")]
    stopped = lambda *verb: subprocess.run([str(node.program), "clients", *verb, *config], capture_output=True, text=True, timeout=patience(60))
    assert "127.0.0.1" in stopped("list").stdout
    removed = stopped("remove", "--address", "127.0.0.0/8")
    assert "removed 1 session" in removed.stdout, removed.stderr
    assert stopped("remove", "b").returncode == 1
    node.start()
    wait_until(lambda: mqtt(node, "sessions") == 0, SECONDS, node.status)
