"""Persistent sessions whose expiry or eviction a test observes."""
from harness.client import Session
from harness.sessions import drain

DAY = 86400
NO_EXPIRY = 2**32 - 2  # seconds; of MQTT 3 by default
VERSION_5 = {"v": 5, "props": {"session_expiry": 3600}}


def subscriber(node, name="pump", **how):
    client = Session(node.mqtt_port, name, **how)
    client.subscribe("t/#", 1)
    return client


def expiry_of(node, name):
    return node.request("GET", f"/clients/{name}").document["expiry_interval"]


def drops(node):
    return [(row["reason"], row["about"], row["amount"]) for row in node.status()["drops"]]


def check_kept(node, name, count, **how):
    client = Session(node.mqtt_port, name, **how)
    assert client.connack.present, name
    assert drain(client, count) == list(range(1, count + 1))
