"""The verbs that show and change what the MQTT broker has: clients, subscriptions, topics, retained messages."""
import json

from harness import mqtt as mqtt_client
from harness.waiting import wait_until
import pytest


@pytest.fixture
def node(net):
    made = net.node("one", listener=True)
    made.start()
    yield made
    made.stop()


def cli(node, *words, code=0):
    done = node.command(*words, "-c", str(node.config_path))
    assert done.returncode == code, done
    return done.stdout if code == 0 else done.stderr


def rows(node, *words):
    document = json.loads(cli(node, *words, "--json"))
    assert document["schema"] == 1
    return document["data"]


def test_clients_are_shown_and_disconnected(node):
    client = mqtt_client.Client(node.mqtt_port, "meter/7", clean=False)
    client.subscribe("plant/+/set", 1)
    (row,) = rows(node, "clients", "list")
    assert (row["clientid"], row["address"], row["connected"], row["subscriptions"]) == ("meter/7", "127.0.0.1", True, 1)
    shown = json.loads(cli(node, "clients", "show", "meter/7", "--json"))
    assert shown["clientid"] == "meter/7" and [f["topic"] for f in shown["filters"]] == ["plant/+/set"]
    text = cli(node, "clients", "show", "meter/7")
    assert "plant/+/set" in text and "expiry_seconds" in text
    assert "CLIENTID_NOT_FOUND" in cli(node, "clients", "show", "other", code=1)

    assert cli(node, "clients", "kick", "meter/7") == "disconnected meter/7\n"
    wait_until(lambda: not rows(node, "clients", "list")[0]["connected"], 20, node.status)
    assert rows(node, "subscriptions", "list", "--client", "meter/7"), "the session stays"  # once
    cli(node, "clients", "kick", "other", code=1)
    cli(node, "clients", "rm", "meter/7")
    assert rows(node, "clients", "list") == []


def test_subscriptions_and_topics(node):
    clients = [mqtt_client.Client(node.mqtt_port, name) for name in ("a", "b")]
    for client in clients:
        client.subscribe("plant/#", 1)
    clients[0].subscribe("other", 0)
    assert [(r["clientid"], r["topic"], r["qos"]) for r in rows(node, "subscriptions", "list")] == [
        ("a", "other", 0), ("a", "plant/#", 1), ("b", "plant/#", 1)]
    assert len(rows(node, "subscriptions", "list", "--filter", "plant/#")) == 2
    assert [r["topic"] for r in rows(node, "subscriptions", "list", "--topic", "other")] == ["other"]
    assert "These are the first 1 rows" in cli(node, "subscriptions", "list", "--limit", "1")
    assert sorted(r["topic"] for r in rows(node, "topics", "list")) == ["other", "plant/#"]
    for client in clients:
        client.close()


def test_retained_messages(node):
    for topic, payload in (("plant/1", "21.5"), ("plant/2", "x"), ("other", "y")):
        cli(node, "publish", topic, payload, "--retain")
    assert [r["topic"] for r in rows(node, "retained", "list", "--filter", "plant/+")] == ["plant/1", "plant/2"]
    assert "21.5" in cli(node, "retained", "show", "plant/1")
    shown = json.loads(cli(node, "retained", "show", "plant/1", "--json"))
    assert (shown["topic"], shown["payload"], shown["qos"]) == ("plant/1", "21.5", 1)
    cli(node, "retained", "remove", "plant/1")
    cli(node, "retained", "show", "plant/1", code=1)
    assert len(rows(node, "retained", "list")) == 2
