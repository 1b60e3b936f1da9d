"""A datacenter that grants topics, and publishes each message as an envelope under the certified name of its sender."""
import json

from harness.appending import alarms
from harness.waiting import wait_until

GRANT = {"name": "shop-*", "topics": ["shops/{node}/#", "alarms/#"]}
PREFIXED = [{"name": "all", "to": [{"mqtt": "from/{sender}/{topic}", "envelope": True}]}]


def datacenter(shops, *peers):
    return shops.net.node("dc", receiver={"peer": list(peers)}, routes=PREFIXED, listener=True, tls=shops.issue("dc")).start()


def sender(shops, to, name, origin=False, **tables):
    """Returns a gateway that calls its site shop-18, whatever its name."""
    tls = {"tls": shops.issue(name)} if "tls" in to.tables and to.tables["receiver"].get("tls", True) else {}
    return shops.net.node(name, node={"site": "shop-18"}, upstreams={"dc": [to.link]}, listener=True,
                          routes=[{"name": "up", "topics": ["#"], "to": ["dc"], "origin": origin}], **tls, **tables).start()


def expect_senders(application, *expected):
    """expected: the topic and the envelope's `node` of each message."""
    wait_until(lambda: len(application.messages) >= len(expected), 90, lambda: str(application.topics()))
    assert [(one.topic, json.loads(one.payload).get("node")) for one in application.messages] == list(expected)


def expect_dead_letter(node, reason):
    wait_until(lambda: reason in node.command("dead-letter", "list", "-c", node.config_path).stdout, 60, node.log)


def expect_denied(node, topic):
    """Waits until the node keeps the messages of the topic."""
    wait_until(lambda: f"topic {topic}: denied" in alarms(node).get("upstream_refuses", ""), 60, node.status)
    assert node.total("dead_lettered") == 0  # once
