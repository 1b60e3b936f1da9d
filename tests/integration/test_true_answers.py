"""The answer to an action is true: each test compares it with what the node then does. Default settings."""
import contextlib
import json
import random
import re
import socket

import pytest

from harness import mqtt, readers, wire
from harness.access import hash_of, pub, refused
from harness.api import USERS
from harness.appending import append
from harness.config_api import answer, edited, limit_of
from harness.node import UnixConnection
from harness.reloads import reload
from harness.sessions import publish_all
from harness.waiting import patience, wait_until

RULES = "/authorization/sources/built_in_database/rules"
ABSENT = "777"  # valid as a name and as a number


def run(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def route_to(address):
    return {"upstream": [{"name": "up", "addresses": [address]}], "route": [{"name": "up", "topics": ["up"], "to": ["up"]}]}


# --- actions on something that does not exist

# A valid body for each request that needs one, so that only the absent object can be the reason for a refusal.
BODIES = {"PUT /accounts/{name}": {"role": "viewer"},
          "PUT /api_key/{name}": {"desc": "x"},
          f"PUT {USERS.removeprefix('/api/v5')}/{{name}}": {"password": "long enough"},
          "POST /clients/{clientid}/subscribe": {"topic": "t"},
          "POST /clients/{clientid}/subscribe/bulk": [{"topic": "t"}],
          "POST /clients/{clientid}/unsubscribe": {"topic": "t"},
          "POST /clients/{clientid}/unsubscribe/bulk": [{"topic": "t"}],
          "PUT /cluster/{name}/invite": {"role": "core"}}
# Its success says only that the run holds no lease now. A script releases it in a trap, also if it never got one.
RELEASE = ("DELETE", "/events/{category}/consumers/{consumer}/leases/{lease}")
VALUES = {"as": "clientid", "code": "events_missing"}
COMMANDS = ["config rollback 777", "config confirm", "config revert", "config remove 777.crt", "config skip gw",
            "config fast-forward gw", "alarms resolve events_missing", "events forget 777 --consumer 777",
            "events delete 777 777", "upstream forget 777 127.0.0.1:1 --yes", "dead-letter retry 777", "dead-letter remove 777",
            "clients kick 777", "clients remove 777", "retained remove 777", "users passwd 777 --password x", "users remove 777",
            "acl remove 777", "ban remove client 777", "accounts remove 777", "api-keys remove 777",
            "cluster invite 777 --revoke", "cluster leave", "cluster force-leave 777", "rebalance stop", "fleet forget 777",
            "fleet uninvite 777", "fleet revoke 777", "fleet adopt 777", "fleet pause 777", "fleet resume 777",
            "fleet withdraw 777"]


@pytest.fixture
def empty(net):
    return net.node("gw", listener=True, receiver={}, routes=[{"name": "all", "to": ["files"]}]).start()


def paths_of(node):
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"], patience(30))) as api:
        api.request("GET", "/api-docs")
        return json.load(api.getresponse())["paths"]


def test_no_request_claims_a_change_of_an_absent_object(empty):
    """The list comes from the node, so it has each future route with a name in its path."""
    claims, asked = [], 0
    for path, methods in paths_of(empty).items():
        path = path.removeprefix("/api/v5")
        for method in {each.upper() for each in methods} - {"GET"} if "{" in path else ():
            target = re.sub(r"\{(\w+)\}", lambda found: VALUES.get(found[1], ABSENT), path)
            got = empty.request(method, target, BODIES.get(f"{method} {path}"))
            asked += 1
            counts_nothing = isinstance(got.document, dict) and list(got.document.values()) == [0]
            if got.status < 400 and not counts_nothing and (method, path) != RELEASE:
                claims.append((method, path, got))
    assert asked > 30 and not claims


def test_no_command_claims_a_change_of_an_absent_object(empty):
    results = {line: run(empty, *line.split()) for line in COMMANDS}
    assert not {line: done.stdout for line, done in results.items() if done.returncode == 0}
    assert not {line: done.stderr for line, done in results.items() if "--help" in done.stderr}, "the command must be well-formed"


# --- messages

@pytest.mark.parametrize("qos", "012")
def test_publish_succeeds_only_if_the_message_arrives(net, qos):
    node = net.node("gw", listener=True, broker={"retained_max": 1}).start()
    watcher = mqtt.Client(node.mqtt_port, "watcher")
    watcher.subscribe([("#", 1), ("$SYS/x", 1)])
    expected = []
    for topic, *flags in (["t"], ["$SYS/x"], ["$delayed/soon/t"], ["kept/1", "--retain"], ["kept/2", "--retain"], ["last"]):
        if run(node, "publish", topic, "m", "--qos", qos, *flags).returncode == 0:
            expected.append(topic)
    wait_until(lambda: "last" in watcher.topics())
    assert watcher.topics() == expected == ["t", "kept/1", "last"]
    retained = node.request("GET", "/mqtt/retainer/messages").document["data"]  # once
    assert [row["topic"] for row in retained] == ["kept/1"]
    watcher.close()
    unheard = json.loads(run(node, "publish", "$nobody", "m", "--qos", qos, "--json").stdout)
    assert unheard["subscribers"] is (None if qos == "0" else False)


@pytest.mark.parametrize("qos", "01")
def test_publish_fails_if_a_full_spool_refuses_the_message(net, qos):
    tables = route_to(f"127.0.0.1:{net.ports.take()}")
    node = net.node("gw", listener=True, upstreams={"up": tables["upstream"][0]["addresses"]},
                    routes=[{**tables["route"][0], "spool": {"size_max": "1MiB"}}]).start()
    codes = [run(node, "publish", "up", "m" * 100_000, "--qos", qos).returncode for _ in range(30)]
    assert set(codes) == {0, 1} and codes == sorted(codes)
    wait_until(lambda: node.total("queued") == codes.count(0), 30, node.status)


# --- rules

def matches(wanted, topic):
    return re.fullmatch(re.escape(wanted).replace(r"\+", "[^/]*").replace(r"/\#", "(/.*)?"), topic) is not None


@pytest.mark.parametrize("seed", range(4))
def test_a_new_deny_rule_takes_only_its_topics_from_a_subscription(net, seed):
    """Half of the clients are away when the rules come, and the node restarts before they return."""
    draw = random.Random(seed)
    topics = [f"t/{a}/{b}" for a in "abc" for b in "xyz"]
    filters = ["t/#", "t/+/+", *(f"t/{a}/#" for a in "abc"), *(f"t/+/{b}" for b in "xyz"), *draw.sample(topics, 2)]
    denied = draw.sample(filters[2:], 2)
    node = net.node("gw", listener=True).start()
    clients = [(wanted, away, mqtt.Client(node.mqtt_port, f"{away}-{number}", clean=False))
               for number, wanted in enumerate(filters) for away in (False, True)]
    for wanted, away, client in clients:
        assert client.subscribe([(wanted, 1), ("end", 1)]) == [1, 1]
        if away:
            client.close()
    assert node.request("POST", RULES, {"permission": "deny", "action": "subscribe", "topics": denied}).status == 201
    for away in (False, True):
        node.wait_log(rf"subscription_narrowed client_id={away}-0 filter=t/#")
        node.wait_log(rf"subscription_denied client_id={away}-{filters.index(denied[0])} ")
    sender = mqtt.Client(node.mqtt_port, "sender")
    for topic in [*topics, "end"]:
        sender.publish(topic, qos=1, retain=topic != "end")
    sender.close()
    allowed = [topic for topic in topics if not any(matches(rule, topic) for rule in denied)]
    assert node.request("GET", "/clients/True-0").document["mqueue_len"] == len(allowed) + 1, "denied messages take no room"
    for returning in (False, True):
        for wanted, away, client in clients:
            if away != returning:
                continue
            if away:
                client.connect()
            wait_until(lambda client=client: "end" in client.topics())
            assert client.topics() == [topic for topic in allowed if matches(wanted, topic)] + ["end"], (wanted, away, denied)
            client.close()
        if not returning:
            node.restart()


@pytest.mark.parametrize("wanted, rule, ends", [("$share/g/t/#", "t/secret", True), ("t/#", "eq t/#", False)])
def test_a_subscription_that_cannot_be_narrowed_ends_and_says_so(net, wanted, rule, ends):
    node = net.node("gw", listener=True).start()
    with socket.create_connection(("127.0.0.1", node.mqtt_port), 20) as link, link.makefile("rb") as stream:
        def packet():
            kind, size = stream.read(2)
            return kind >> 4, stream.read(size)

        link.sendall(wire.connect(5, "reader") + wire.subscribe(5, wanted))
        assert [packet()[0], packet()[1][-1]] == [2, 0]
        assert node.request("POST", RULES, {"permission": "deny", "action": "subscribe", "topics": [rule]}).status == 201
        node.wait_log("subscription_denied client_id=reader")
        if not ends:
            link.sendall(wire.pingreq())
        kind, body = packet()
        assert (kind, body[:1]) == ((14, b"\x87") if ends else (13, b""))
    assert node.request("GET", "/subscriptions").document["data"] == []


# --- the configuration

def with_users(node, users, limit):
    rows = [{"username": name, "password_hash": hashed} for name, hashed in users]
    return edited(node, broker={"inflight_max": limit, "user": rows})


@pytest.mark.parametrize("restore", [False, True])
@pytest.mark.parametrize("only_password", [False, True])
def test_a_rollback_does_what_its_preview_shows(net, tmp_path, restore, only_password):
    old, new = hash_of(tmp_path, "a", "old"), hash_of(tmp_path, "b", "new")
    node = net.node("gw", listener=True).start()
    answer(node, "/apply", {"text": with_users(node, [("alice", old), ("bob", old)], 10)})
    password = with_users(node, [("alice", new), ("bob", old)], 10)
    assert answer(node, "/diff", {"text": password})["changed"]
    answer(node, "/apply", {"text": password if only_password else with_users(node, [("alice", new)], 11)})

    preview = answer(node, "/history/1" + "?restore_credentials=true" * restore)
    done = answer(node, "/rollback", {"revision": 1, "restore_credentials": restore})
    assert answer(node, "/document")["text"] == preview["text"]
    assert (done["state"] == "unchanged") == (not preview["changed"]) == (only_password and not restore)
    assert done["kept"] == preview["kept"] and bool(done["kept"]) != restore
    admitted = [not refused(pub(node, user=user)) for user in ("alice:old", "alice:new", "bob:old")]
    assert admitted == [restore, not restore, restore or only_password]
    if not restore:
        assert "Not rolled back" in run(node, "config", "rollback", "1").stdout


def test_no_revision_is_in_use_once_the_file_has_replaced_it(net):
    node = net.node("gw", listener=True, broker={"inflight_max": 10}).start()
    answer(node, "/apply", {"text": edited(node, 11)})
    reload(node, {**node.tables, "broker": {"inflight_max": 12}})
    shown = answer(node, "/document")
    assert (limit_of(node), shown["revision"], shown["from_file"], shown["replaced"]) == (12, 0, True, 1)
    assert not any(row["current"] for row in answer(node, "/history")["data"])
    assert [(row["state"], row["revision"]) for row in answer(node, "/nodes")["nodes"]] == [("replaced", 0)]
    assert run(node, "config", "rollback").returncode == 0
    assert (limit_of(node), answer(node, "/document")["replaced"]) == (11, None)
    reload(node, {**node.tables, "broker": {"inflight_max": 13}})
    done = answer(node, "/apply", {"text": edited(node, 14), "base": answer(node, "/document")["revision"]})
    assert (limit_of(node), done["state"], answer(node, "/document")["revision"]) == (14, "applied", done["revision"])


def test_the_history_of_the_file_marks_no_revision_while_an_edit_is_in_use(gateway):
    gateway.start()
    assert gateway.run("apply", "--no-confirm", text=gateway.text(broker={"inflight_max": 11}))[0] == 0
    gateway.file.write_text(gateway.text(broker={"inflight_max": 12}))
    assert gateway.revisions()[2]["current"], "the node has not read the edit"
    assert gateway.systemd.restart() == 0
    assert not any(row["current"] for row in gateway.revisions().values())


def test_the_current_revision_is_applied_if_the_node_uses_an_edit_that_was_undone(gateway):
    gateway.start()
    text = gateway.text(broker={"inflight_max": 11})
    assert gateway.run("apply", "--no-confirm", text=text)[0] == 0
    gateway.file.write_text(gateway.text(broker={"inflight_max": 12}))
    assert gateway.systemd.restart() == 0
    gateway.file.write_text(text)
    assert [gateway.run("apply", "--no-confirm", text=text)[1]["state"] for _ in range(2)] == ["applied", "unchanged"]


def test_a_revert_names_the_events_that_it_strands_before_and_afterwards(net):
    node = net.node("gw", listener=True).start()
    far = net.receiver()
    trial = edited(node, **route_to(far.link))
    answer(node, "/apply", {"text": trial, "confirm_seconds": 3600})
    assert answer(node, "/nodes")["nodes"][0]["stranded_by_revert"] == []
    publish_all(node, 70, topic="up")
    assert [(row["route"], row["events"]) for row in answer(node, "/nodes")["nodes"][0]["stranded_by_revert"]] == [("up", 70)]
    assert "node gw, up: 70 events" in run(node, "config", "revert").stdout
    (stranded,) = answer(node, "/nodes")["nodes"][0]["stranded"]
    assert stranded["bytes"] > 0
    wait_until(lambda: node.request("GET", "/dashboard/overview").document["nodes"][0]["waiting_bytes"] == stranded["bytes"], 30)
    far.start()
    assert answer(node, "/rollback", {"revision": 1})["nodes"][0]["stranded"] == []
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "up")) == 70, 60)


def test_a_revert_names_the_lines_of_files_that_it_strands(net):
    node = net.node("gw", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"]}]).start()
    trial = edited(node, upstream=[{"name": "up", "addresses": [f"127.0.0.1:{net.ports.take()}"]}],
                   route=[{"name": "all", "to": ["files", "up"]}])
    answer(node, "/apply", {"text": trial, "confirm_seconds": 3600})
    append(node.source_dir / "app.log", "line\n" * 70)
    wait_until(lambda: [row["bytes"] for row in answer(node, "/nodes")["nodes"][0]["stranded_by_revert"]] == [350], 30)
    answer(node, "/revert", {})
    wait_until(lambda: [row["bytes"] for row in answer(node, "/nodes")["nodes"][0]["stranded"]] == [350], 30)


def test_a_revert_of_the_file_names_the_events_that_it_strands(gateway, net):
    gateway.start()
    assert gateway.run("apply", text=gateway.text(**route_to(f"127.0.0.1:{net.ports.take()}")))[0] == 0
    client = mqtt.Client(int(gateway.tables["listener"][0]["bind"].split(":")[1]))
    for _ in range(70):
        client.publish("up", b"m", qos=1)
    client.close()
    code, done = gateway.run("revert")
    assert (code, [(row["route"], row["queued"]) for row in done["queues"]]) == (0, [("up", 70)])
