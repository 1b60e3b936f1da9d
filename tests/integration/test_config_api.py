"""The configuration API of a single node, and its relation to posthouse.toml."""
import json
import signal

import pytest
from harness import readers
from harness.api import Api, add_key
from harness.config_api import alarms, answer, ask, edited, history, limit_of
from harness.sessions import publish_all
from harness.waiting import wait_until


@pytest.fixture
def node(net):
    return net.node("gw", listener=True, api={"bind": f"127.0.0.1:{net.ports.take()}"},
                    broker={"inflight_max": 10, "jwt": {"secret": "hidden" * 8, "audience": "mqtt"}}).start()


def code_of(node, path, **body):
    return ask(node, path, body)[1].get("code")


def test_changes_survive_a_kill_and_can_be_taken_back(node):
    text = edited(node, 11)
    diff = answer(node, "/diff", {"text": text})
    assert (diff["valid"], diff["changed"], limit_of(node)) == (True, ["broker.inflight_max"], 10)
    assert answer(node, "/apply", {"text": text, "base": 0, "confirm_seconds": 3600})["pending"]["revision"] == 1
    assert answer(node, "/document")["text"] == diff["text"] == answer(node, "/history/1")["text"]
    assert code_of(node, "/apply", text=edited(node, 12)) == "CONFIRMATION_PENDING"
    assert code_of(node, "/confirm", revision=7) == "NOTHING_PENDING"
    answer(node, "/confirm", {})
    assert code_of(node, "/apply", text=edited(node, 12), base=0) == "STALE_BASE"
    assert answer(node, "/apply", {"text": text})["state"] == "unchanged"
    answer(node, "/apply", {"text": edited(node, 12), "confirm_seconds": 5})
    node.kill(mid_flight=True)
    node.start()
    wait_until(lambda: history(node) == ["applied", "reverted"] and limit_of(node) == 11, 60, step=0.5)
    assert code_of(node, "/confirm") == "NOTHING_PENDING"
    answer(node, "/rollback", {})
    assert limit_of(node) == 10


def test_errors_name_their_place_and_node_keys_are_refused(node):
    text = edited(node, -1)
    error = next(row for row in answer(node, "/check", {"text": text})["diagnostics"] if row["severity"] == "error")
    assert text.split("\n")[error["line"] - 1][error["column"] - 1:] == "-1"
    thief = [{"name": "u", "protocol": "http", "addresses": ["http://127.0.0.1:1/"], "token": {"file": "/etc/passwd"}}]
    assert answer(node, "/check", {"text": edited(node, upstream=thief)})["node_keys"] == ['upstream "u"']
    for bad in (text, "", "[", edited(node, upstream=thief), edited(node, system={"hostname": "x"})):
        assert code_of(node, "/apply", text=bad) == "INVALID_CONFIGURATION", bad
    for bad in ({"text": 1}, {"confirm_seconds": 1}, {"confirm": 60}, {"base": -1}, {"moves": [1]}):
        assert code_of(node, "/apply", **{"text": edited(node, 11), **bad}) == "BAD_REQUEST", bad
    assert code_of(node, "/rollback", revision=3) == "NOT_FOUND"
    assert code_of(node, "/nodes/gw/skip") == "NOT_FAILED"
    assert history(node) == []


def test_secrets_stay_hidden_and_viewers_are_refused(node):
    changed = answer(node, "/apply", {"text": edited(node, 11)})
    assert b"hidden" * 8 in (node.data / "cluster-keys").read_bytes()
    shown = [answer(node, path) for path in ("/document", "/history", "/history/0", "/history/1")]
    assert "hiddenhidden" not in json.dumps([changed, shown, answer(node, "/diff", {"text": edited(node)})])
    viewer = Api(int(node.tables["api"]["bind"].split(":")[1]), add_key(node, "viewer", "viewer"))
    assert [viewer.ask(method.upper(), path)[0] for path, methods in viewer.get("/api-docs")["paths"].items()
            for method in methods if "/configs/" in path] == [403] * 13


def test_an_edited_file_replaces_the_changes_of_the_api(node):
    answer(node, "/apply", {"text": edited(node, 11)})
    node.tables["broker"]["inflight_max"] = 12
    node.write_config()
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: limit_of(node) == 12 and "configuration_not_applied" in alarms(node), step=0.3)
    answer(node, "/rollback", {"revision": 1})
    wait_until(lambda: limit_of(node) == 11 and "configuration_not_applied" not in alarms(node), step=0.3)


def test_the_log_is_bounded_and_keeps_the_revision_in_use(node):
    answer(node, "/apply", {"text": edited(node, 11)})
    text = edited(node, 12)
    for _ in range(51):
        answer(node, "/apply", {"text": text, "confirm_seconds": 3600})
        answer(node, "/revert", {})
    assert history(node) == ["applied"] + ["reverted"] * 49 and limit_of(node) == 11
    assert ask(node, "/history/2")[0] == 404


def test_waiting_events_need_a_decision(net):
    def towards(name, address):
        return {"upstream": [{"name": name, "addresses": [address]}], "route": [{"name": "up", "topics": ["up"], "to": [name]}]}

    far = net.receiver().start()
    node = net.node("gw", listener=True, **towards("old", f"127.0.0.1:{net.ports.take()}")).start()
    publish_all(node, 20, topic="up")
    text = edited(node, **towards("new", far.link))
    assert code_of(node, "/apply", text=text) == "EVENTS_WAITING"
    far.stop()
    answer(node, "/apply", {"text": text, "moves": ["old=new"], "confirm_seconds": 3600})
    answer(node, "/revert", {})
    assert node.route("up", "old")["queued"] == 20
    answer(node, "/apply", {"text": text, "moves": ["old=new"]})
    node.restart()
    far.start()
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "up")) >= 20, 60)
    assert [int(line) for line in readers.lines(far.events_dir, "up")] == list(range(1, 21))


def test_the_command_line_continues_after_a_change_by_the_api(gateway):
    gateway.start()
    answer(gateway, "/apply", {"text": edited(gateway, 11)})
    moved = gateway.listener()  # the outdated file with another node key
    assert gateway.run("apply", "--no-confirm", text=moved)[0] == 0
    assert gateway.answers(moved) and limit_of(gateway) == 11
    both = gateway.listener() + "[broker]\ninflight_max = 12\n"
    assert gateway.run("apply", "--base", "9", text=both)[0] == 4
    assert gateway.answers(moved) and limit_of(gateway) == 11
    assert gateway.run("apply", text=both)[0] == 0
    assert gateway.answers(both) and limit_of(gateway) == 12
    assert gateway.run("revert")[0] == 0
    assert gateway.answers(moved) and limit_of(gateway) == 11
    assert gateway.run("apply", "--local", text=moved + "[broker.jwt]\nsecret = '(secret)'\n")[0] == 2
