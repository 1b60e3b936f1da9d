"""A message that came up a link becomes a command for another gateway only by `send_commands` (docs/device-commands.md).

Each test waits until an application in the datacenter has the message of a shop, and then sends a command of its own.
Commands keep their order, so a device that has only this command will never get the shop's message.
"""
import contextlib

import pytest

from harness import writers
from harness.disks import alarm_codes
from harness.managed import wait_alarm
from harness.shops import DOOR, RELAY, SHOPS, TO_MQTT, Shops, expect, grant, properties, wait_subscribed
from harness.waiting import wait_until

HQ = {"name": "hq", "send_commands": ["shops/+/door/#"]}


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def denied(*nodes):
    return sum(node.status()["mqtt"]["commands_denied"] for node in nodes)


@pytest.mark.parametrize("path", ["direct", "trusted relay", "untrusted relay"])
def test_a_shop_reaches_the_applications_but_not_another_shop(shops, path):
    relay = {"name": "relay", "relay_commands": ["shop-*"], "send_commands": ["#"]} if path == "untrusted relay" else RELAY
    dc = shops.datacenter(SHOPS, relay, broker={"workers": 2})
    way = dc if path == "direct" else shops.relay(dc)
    own, other = shops.gateway(way), shops.gateway(way, name="shop-2")
    wait_subscribed(own, other)
    application, member = shops.client(dc, "shops/#"), shops.client(dc, "$share/workers/shops/+/door/set", "member")
    door, intruder = shops.client(own, "#"), shops.client(other)
    sent = [b"0", b"1", b"2", b"retained", b"delayed"]
    for qos in range(3):
        intruder.publish(DOOR, sent[qos], qos, properties=properties(UserProperty=("by", "till")))
        # Paho passes on a message with QoS 2 only at PUBREL, so the next one with QoS 1 could overtake it there.
        expect(application, *sent[:qos + 1])
        expect(member, *sent[:qos + 1])
    intruder.publish(DOOR, b"retained", 1, retain=True)
    intruder.publish(f"$delayed/1/{DOOR}", b"delayed", 1)
    expect(application, *sent)
    expect(member, *sent)
    assert application.messages[1].properties.UserProperty == [("by", "till")]
    application.publish(DOOR, b"open", 1)
    expect(door, b"open")
    assert denied(dc) == len(sent)
    wait_alarm(dc, "commands_denied", "send_commands")
    dc.wait_log(f"command_denied sender=shop-2 gateway=shop-1 topic={DOOR}")


def test_a_response_is_no_refusal_and_returns_only_to_a_replacement(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    application = shops.client(dc, "shops/#")
    shops.client(gateway).publish("shops/shop-1/door/state", b"closed", 1, retain=True)
    expect(application, b"closed")
    gateway.stop()
    gateway.data.rename(gateway.folder / "replaced")
    dc.restart()
    wait_subscribed(gateway.start())
    device = shops.client(gateway, "shops/#")
    expect(device, b"closed")  # the retained value of its predecessor
    shops.client(dc).publish(DOOR, b"open", 1)
    expect(device, b"closed", b"open")
    assert denied(dc) == 0 and "commands_denied" not in alarm_codes(dc)


def test_stored_messages_of_a_shop_stay_no_commands_after_a_crash(shops):
    """One gateway is away, and one subscribes for the first time. The sender has no grant for commands at all."""
    dc = shops.datacenter(SHOPS)
    away = shops.gateway(dc)
    wait_subscribed(away)
    away.stop()
    intruder = shops.client(shops.gateway(dc, name="kiosk", subscribe=()))
    application = shops.client(dc, "shops/#")
    for topic in DOOR, "shops/shop-3/door/set":
        intruder.publish(topic, b"forged", 1, retain=True)
    expect(application, b"forged", b"forged")
    application.publish(DOOR, b"waited", 1)
    application.publish("shops/shop-3/mode", b"day", 1, retain=True)
    dc.kill(mid_flight=True)
    intruder.publish(DOOR, b"spooled", 1, retain=True)
    dc.start()
    application = shops.client(dc, DOOR)
    wait_until(lambda: b"spooled" in application.payloads(), 90)
    expect(shops.client(dc, "shops/shop-3/door/set"), b"forged")
    new = shops.gateway(dc, name="shop-3")
    wait_subscribed(away.start(), new)
    devices = shops.client(away, "shops/#"), shops.client(new, "shops/#")
    for name in "shop-1", "shop-3":
        application.publish(f"shops/{name}/end", b"end", 1)
    expect(devices[0], b"waited", b"end")
    expect(devices[1], b"day", b"end")


def test_routes_of_the_datacenter_do_not_turn_events_of_a_shop_into_commands(shops, net):
    """Lines and messages get the door's topic from a template, also in a second step. Those of the datacenter arrive."""
    dc = net.node("dc", receiver={"peer": [SHOPS]}, listener=True, tls=shops.issue("dc"),
                  routes=[{"name": "rename", "topics": ["in/#"], "to": [{"mqtt": DOOR}]},
                          {"name": "lines", "categories": ["clicks"], "to": [{"mqtt": DOOR}]},
                          {"name": "all", "to": [{"mqtt": "in/{topic}"}]}]).start()
    own, other = shops.gateway(dc), shops.gateway(dc, name="shop-2", agent={}, routes=[{"name": "all", "to": ["dc"]}])
    wait_subscribed(own)
    application, door = shops.client(dc, DOOR), shops.client(own, DOOR)
    shops.client(other).publish("shops/shop-2/x", b"renamed", 1)
    expect(application, b"renamed")
    writers.append_lines(other.source_dir / "clicks/1.log", "shop", 0, 3)
    wait_until(lambda: len(application.messages) == 4, 90)
    application.publish("in/open", b"open", 1)
    expect(door, b"open")


def test_a_grant_covers_its_topics_and_only_the_peers_own_messages(shops):
    """hq is a second datacenter with a shop behind it. That they share a site must not hide where a message has entered."""
    dc = shops.datacenter(SHOPS, HQ)
    gateway = shops.gateway(dc)
    hq = shops.gateway(dc, name="hq", subscribe=(), receiver={}, routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}])
    behind = shops.gateway(hq, name="shop-2", subscribe=(), node={"site": "hq"})
    wait_subscribed(gateway)
    application, door, office = shops.client(dc, "shops/#"), shops.client(gateway, "shops/#"), shops.client(hq)
    sent = []

    def send(client, topic, payload):
        sent.append(payload)
        client.publish(topic, payload, 1)
        expect(application, *sent)
    send(shops.client(behind), DOOR, b"behind an untrusted relay")
    send(office, "shops/shop-1/alarm/set", b"other topic")
    send(office, DOOR, b"granted")
    grant(dc, SHOPS, {**HQ, "relays": ["*"]})
    send(shops.client(behind), DOOR, b"behind a trusted relay")
    grant(dc, {"name": "shop-2", "send_commands": [DOOR]}, SHOPS,
          {"name": "hq", "relays": ["*"]})
    send(shops.client(behind), DOOR, b"granted by its name")
    send(office, DOOR, b"withdrawn")
    send(application, DOOR, b"last")
    expect(door, b"granted", b"granted by its name", b"last")
    assert denied(dc) == 4


def test_a_grant_with_a_placeholder_lets_shops_share_a_topic(shops):
    dc = shops.datacenter({**SHOPS, "commands": ["shops/news/#"], "send_commands": ["shops/news/{node}"]})
    gateways = [shops.gateway(dc, name=name, subscribe=[{"filter": "shops/news/#"}]) for name in ("shop-1", "shop-2")]
    wait_subscribed(*gateways)
    application = shops.client(dc, "shops/#")
    reader, writer = (shops.client(one, "shops/#") for one in gateways)
    writer.publish("shops/news/shop-1", b"forged", 1)
    expect(application, b"forged")
    writer.publish("shops/news/shop-2", b"news", 1)
    expect(application, b"forged", b"news")
    application.publish("shops/news/dc", b"last", 1)
    expect(reader, b"news", b"last")
    expect(writer, b"forged", b"news", b"last")  # its own ones once, without an echo


def test_a_message_stays_no_command_at_the_other_nodes_of_a_cluster(net, shops, make_cluster):
    cluster = make_cluster("ab", route=TO_MQTT)
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}", "peer": [SHOPS, HQ]}
        node.write_config()
    shops.issue = cluster.start().certificate
    a, b = cluster
    gateway = shops.gateway(b)
    wait_subscribed(gateway)
    application, door = shops.client(b, "shops/#"), shops.client(gateway, "shops/#")
    cluster.wait_agreed(routes=2)
    intruder = shops.client(shops.gateway(a, name="shop-2", subscribe=()))
    for topic in DOOR, "shops/shop-3/door/set":
        intruder.publish(topic, b"forged", 1, retain=True)
    expect(application, b"forged", b"forged")
    shops.client(shops.gateway(a, name="hq", subscribe=())).publish(DOOR, b"granted", 1)
    expect(door, b"granted")
    assert denied(a, b) == 1
    a.stop()
    b.restart()
    new = shops.gateway(b, name="shop-3")
    wait_subscribed(new)
    device = shops.client(new, "shops/#")
    application = shops.client(b, "shops/shop-3/door/set")
    expect(application, b"forged")
    application.publish("shops/shop-3/end", b"end", 1)
    expect(device, b"end")
