"""A sender is its certificate: grants of topics, {sender} in templates, and `node` in envelopes."""
import contextlib
import json
import tomllib

import pytest
from harness.certified import GRANT, PREFIXED, datacenter, expect_denied, expect_senders, sender
from harness.shops import RELAY, Shops, grant
from harness.waiting import wait_until


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


@pytest.mark.parametrize("relays", [0, 2])
def test_a_shop_cannot_publish_as_another_one(shops, relays):
    dc = nearest = datacenter(shops, GRANT, RELAY)
    last = None
    for number in range(relays):
        nearest = shops.relay(nearest, f"relay-{number}")
        grant(nearest, RELAY)
        last = last or nearest
    gateway = sender(shops, nearest, "shop-17")
    application, device = shops.client(dc, "from/#"), shops.client(gateway)
    for topic in "shops/shop-18/door", "shops/shop-17/door", "alarms/fire":
        device.publish(topic, b"open", 1)
    allowed = [("from/shop-17/shops/shop-17/door", "shop-17"), ("from/shop-17/alarms/fire", "shop-17")]
    expect_senders(application, *allowed)
    expect_denied(last or gateway, "shops/shop-18/door")

    grant(dc, {"name": "shop-*"}, RELAY)  # without a grant, all topics pass
    expect_senders(application, *allowed, ("from/shop-17/shops/shop-18/door", "shop-17"))


@pytest.mark.parametrize("topics", [1, 140])
def test_denied_topics_wait_through_a_crash_and_arrive_once(shops, topics):
    dc = datacenter(shops, GRANT)
    gateway = sender(shops, dc, "shop-17")
    application, device = shops.client(dc, "from/#"), shops.client(gateway)
    denied = [f"typo/{number % topics}" for number in range(topics + 9)] + ["typo/" + "x" * 300]
    for number, topic in enumerate(denied):
        device.publish(topic, b"%d" % number, 1)
    device.publish("alarms/fire", b"0", 1)
    wait_until(application.topics, 120, gateway.status)
    gateway.kill(mid_flight=True)
    grant(dc, {"name": "shop-*"})
    gateway.start().wait_idle(60)
    wait_until(lambda: len(application.messages) > len(denied), 30)
    arrived = [(one.topic, json.loads(one.payload)["payload"]) for one in application.messages[1:]]
    sent = [(f"from/shop-17/{topic}", number) for number, topic in enumerate(denied)]
    assert sorted(((topic, int(payload)) for topic, payload in arrived), key=lambda one: one[0]) == sorted(sent)
    assert gateway.total("dead_lettered") == 0


def test_a_shop_cannot_pose_as_the_relay_of_another_one(net, shops):
    dc = datacenter(shops, GRANT)
    forger = net.node("shop-17", receiver={"dir": None, "tls": False}, upstreams={"dc": [dc.link]}, tls=shops.issue("shop-17"),
                      routes=[{"name": "all", "to": ["dc"]}]).start()
    application, device = shops.client(dc, "from/#"), shops.client(sender(shops, forger, "shop-18"))
    for topic in "shops/shop-18/door", "alarms/fire":
        device.publish(topic, b"forged", 1)
    expect_senders(application, ("from/shop-17/alarms/fire", "shop-17"))
    expect_denied(forger, "shops/shop-18/door")


def test_the_grant_of_a_relay_limits_the_nodes_behind_it(shops):
    dc = datacenter(shops, {**RELAY, "topics": ["shops/{node}/#"]})
    relay = shops.relay(dc)
    application, device = shops.client(dc, "from/#"), shops.client(sender(shops, relay, "shop-17"))
    for topic in "shops/relay/door", "shops/shop-17/door":
        device.publish(topic, b"open", 1)
    expect_senders(application, ("from/shop-17/shops/shop-17/door", "shop-17"))
    expect_denied(relay, "shops/relay/door")


def test_the_example_of_a_datacenter_grants_what_the_example_of_an_edge_sends(net):
    node = net.receiver()
    edge, center = (tomllib.loads(node.command("config", "init", kind).stdout) for kind in ("edge", "datacenter"))
    (granted,) = [peer["topics"] for peer in center["receiver"]["peer"] if peer["name"] == "edge-*"]
    sent = [topic for route in edge["route"] for topic in route.get("topics", [])] + [edge["upstream"][0]["state_topic"]]
    assert all(any(topic.startswith(one.removesuffix("#")) for one in granted) for topic in sent)
    assert {"mqtt": "gateways/{sender}/{topic}"} in center["route"][0]["to"]


@pytest.mark.parametrize("receiver, text", [({"peer": [{"name": "a", "topics": ["a/{site}/#"]}]}, "unknown placeholder"),
                                            ({"peer": [{"name": "a", "topics": ["a/#/b"]}]}, "not a topic filter"),
                                            ({"peer": [{"name": "a", "topics": []}]}, "`topics` is empty"),
                                            ({"tls": False}, "{sender} needs `tls = true`")])
def test_a_wrong_grant_is_an_error(net, shops, receiver, text):
    node = net.node("dc", receiver=receiver, routes=PREFIXED, listener=True, tls=shops.issue("dc"))
    done = node.command("config", "check", "-c", node.config_path)
    assert done.returncode != 0 and text in done.stdout + done.stderr
