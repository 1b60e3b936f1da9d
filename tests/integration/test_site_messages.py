"""MQTT between two sites: order over all topics, wills at a stop, and messages for subscribers that return after a start."""
import contextlib
import json

import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from harness import mqtt
from harness.forms import long_form
from harness.shops import DOOR, SHOPS, Shops, expect, link_of, wait_subscribed
from harness.waiting import eventually, wait_until

WORKERS = {"workers": 4}
NUMBERS = [b"%d" % number for number in range(200)]


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def clean_client(shops, node, name="", *filters):
    client = mqtt.Client(node.mqtt_port, name, version=5, connect=False)
    shops.clients.append(client.connect())
    if filters:
        client.subscribe([(one, mqtt.paho.SubscribeOptions(qos=1)) for one in filters])
    return client


def device_with_will(shops, node, name, expiry=None, delay=0):
    client = mqtt.Client(node.mqtt_port, name, version=5, clean=expiry is None, expiry=expiry, connect=False)
    will = Properties(PacketTypes.WILLMESSAGE)
    will.WillDelayInterval = delay
    client.paho.will_set(f"shops/shop-1/{name}", name, 1, retain=True, properties=will)
    shops.clients.append(client.connect())


def publish_all(client, payloads, topic="shops/shop-1/t"):
    for number, payload in enumerate(payloads):
        client.publish(f"{topic}/{number % 10}", payload, 1, wait=number == len(payloads) - 1)


def wait_number(node, name, value):
    wait_until(lambda: node.status()["mqtt"][name] == value, 60, lambda: f"{name}: {node.status()['mqtt'][name]}")


def wait_recorded(node, subscribe):
    """Runs `subscribe`, and waits until the node has written the subscription, which SUBACK does not wait for."""
    before = node.status()["mqtt"]["journal_batches"]
    client = subscribe()
    wait_until(lambda: node.status()["mqtt"]["journal_batches"] > before, 60)
    return client


def test_messages_of_one_publisher_keep_their_order_over_all_topics(shops):
    dc = shops.datacenter(SHOPS, broker=WORKERS)
    gateway = shops.gateway(dc, broker=WORKERS)
    subscribers = [clean_client(shops, dc, "", "shops/#"), clean_client(shops, dc, "", "$share/g/shops/#"),
                   shops.client(dc, "shops/#", "durable")]
    publisher = clean_client(shops, gateway)
    for number, payload in enumerate(NUMBERS):
        publisher.publish(f"shops/shop-1/{number % 10}", payload, 1, retain=number % 3 == 0, wait=number == 199)
    for one in subscribers:
        expect(one, *NUMBERS)


def test_a_stop_publishes_each_will_once_at_both_sites(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc, broker=WORKERS)
    far = clean_client(shops, dc, "", "shops/#")
    shops.client(gateway, "shops/#", "near").close()
    device_with_will(shops, gateway, "clean", delay=3600)  # the delay ends with the session
    device_with_will(shops, gateway, "durable", expiry=3600)
    device_with_will(shops, gateway, "delayed", expiry=3600, delay=2)
    device_with_will(shops, gateway, "patient", expiry=3600, delay=3000)
    wait_subscribed(gateway)
    gateway.stop()
    wait_until(lambda: {b"clean", b"durable"} <= set(far.payloads()), 60, far.payloads)
    gateway.start()
    wait_until(lambda: b"delayed" in far.payloads(), 60, far.payloads)
    clean_client(shops, gateway).publish("shops/shop-1/end", b"end", 1)
    for one in far, shops.client(gateway, name="near"):
        wait_until(lambda: b"end" in one.payloads(), 60, one.payloads)
        assert sorted(one.payloads()) == [b"clean", b"delayed", b"durable", b"end"]


def test_a_will_waits_in_its_route_if_the_link_is_down_at_the_stop(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    shops.client(dc, "shops/#", "far").close()
    device_with_will(shops, gateway, "clean")
    dc.stop()
    gateway.stop()
    dc.start()
    clean_client(shops, gateway.start()).publish("shops/shop-1/end", b"end", 1)
    expect(shops.client(dc, name="far"), b"clean", b"end")


@pytest.mark.parametrize("killed, name, next_name, count", [
    (False, "app", "app", 1200),  # more than the queue of a clean session holds
    (True, "", "", 100), (False, "nodered_5f1c0a77", "nodered_09be4d12", 100)])
def test_a_clean_subscriber_gets_the_messages_that_came_before_its_return(shops, killed, name, next_name, count):
    dc = shops.datacenter(broker=WORKERS)
    wait_recorded(dc, lambda: clean_client(shops, dc, name, "shops/#"))
    dc.kill(mid_flight=True) if killed else dc.stop()
    sent = [b"%d" % number for number in range(count)]
    publisher = clean_client(shops, shops.gateway(dc.start(), subscribe=()))
    publish_all(publisher, sent)
    wait_number(dc, "link_messages_kept", len(sent))
    stranger = clean_client(shops, dc, "stranger", "shops/#")
    publisher.publish("shops/shop-1/live", b"live", 1)
    expect(stranger, b"live")
    returned = clean_client(shops, dc, next_name, "shops/#")
    publish_all(publisher, NUMBERS)
    expect(returned, *sent, b"live", *NUMBERS)
    assert dc.status()["mqtt"]["link_messages_without_subscriber"] == 0


def test_a_subscriber_that_returns_in_a_flow_gets_each_message_once_and_in_order(shops):
    dc = shops.datacenter(broker=WORKERS)
    names = [f"app-{number}" for number in range(3)]
    for name in names:
        clean_client(shops, dc, name, "shops/+/t/#", "shops/shop-1/#")
    gateway = shops.gateway(dc.restart(), subscribe=())
    publisher, sent, returned = clean_client(shops, gateway), [], []
    publisher.publish("shops/shop-1/t/0", b"first", 1)
    wait_number(dc, "link_messages_kept", 1)
    for name in names:
        for payload in NUMBERS:
            sent.append(name.encode() + payload)
            publisher.publish(f"shops/shop-1/t/{len(sent) % 10}", sent[-1], 1, wait=False)
        returned.append(clean_client(shops, dc, name, "shops/+/t/#", "shops/shop-1/#"))
    for one in returned:
        expect(one, b"first", *sent)
    wait_number(dc, "link_messages_kept", 0)


def test_kept_messages_survive_the_next_crash_and_are_not_repeated(shops):
    dc = shops.datacenter()
    gateway = shops.gateway(dc, subscribe=())
    for name in "early", "late":
        clean_client(shops, dc, name, "shops/#")
    dc.stop()
    publisher = clean_client(shops, gateway)
    publish_all(publisher, NUMBERS)
    expect(clean_client(shops, dc.start(), "early", "shops/#"), *NUMBERS)
    dc.stop()
    dc.start().kill(mid_flight=True)
    wait_number(dc.start(), "link_messages_kept", len(NUMBERS))
    early, late = (clean_client(shops, dc, name, "shops/#") for name in ("early", "late"))
    publisher.publish("shops/shop-1/end", b"end", 1)
    expect(late, *NUMBERS, b"end")
    expect(early, b"end")


def test_messages_without_a_subscriber_are_shown(shops):
    dc = shops.datacenter()
    gateway = shops.gateway(dc, subscribe=())
    publish_all(clean_client(shops, gateway), NUMBERS[:7])
    wait_number(dc, "link_messages_without_subscriber", 7)

    @eventually
    def _():
        assert "no subscriber: 7 messages from links" in dc.command("audit", "-c", str(dc.config_path)).stdout
        assert json.loads(dc.command("audit", "--json", "-c", str(dc.config_path)).stdout)["without_subscriber"] == 7


@pytest.mark.parametrize("replaced", [False, True])
def test_an_absent_device_delays_no_other_and_gets_its_commands(shops, replaced):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc, broker=WORKERS)
    wait_subscribed(gateway)
    clean_client(shops, gateway, "door", DOOR)
    shops.client(gateway, "shops/#", "logger").close()
    gateway.stop()
    if replaced:
        gateway.data.rename(gateway.folder / "replaced")
    application = shops.client(dc)
    application.publish(DOOR, b"open", 1)
    application.publish("shops/shop-1/light", b"on", 1)
    light = clean_client(shops, gateway.start(), "light", "shops/shop-1/light")
    wait_until(lambda: link_of(gateway)["commands"] == 2, 60)
    application.publish(DOOR, b"close", 1)
    application.publish("shops/shop-1/light", b"off", 1)
    wait_until(lambda: light.payloads()[-1:] == [b"off"], 60, light.payloads)
    if not replaced:
        expect(shops.client(gateway, name="logger"), b"open", b"on", b"close", b"off")
    gateway.stop()
    expect(clean_client(shops, gateway.start(), "door", DOOR), b"open", b"close")


def test_a_device_that_does_not_acknowledge_delays_no_other(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc, broker=WORKERS)
    wait_subscribed(gateway)
    stuck, light = clean_client(shops, gateway, "door", DOOR), clean_client(shops, gateway, "light", "shops/shop-1/light")
    stuck.paho.loop_stop()
    application, sent = shops.client(dc), [b"%d" % number for number in range(700)]  # over half of its queue
    for payload in sent:
        application.publish(DOOR, payload, 1, wait=False)
    application.publish("shops/shop-1/light", b"on", 1, wait=False)
    expect(light, b"on")
    assert "subscriber_stalled" not in gateway.log()
    stuck.paho.loop_start()
    expect(stuck, *sent)


@long_form
def test_the_wait_for_a_subscriber_ends_after_two_minutes(shops):
    dc = shops.datacenter()
    gateway = shops.gateway(dc, subscribe=())
    clean_client(shops, dc, "app", "shops/#")
    dc.stop()
    publisher = clean_client(shops, gateway)
    publish_all(publisher, NUMBERS)
    wait_number(dc.start(), "link_messages_kept", len(NUMBERS))
    wait_until(lambda: dc.status()["mqtt"]["link_messages_without_subscriber"] == len(NUMBERS), 200, step=1)
    late = clean_client(shops, dc, "app", "shops/#")
    publisher.publish("shops/shop-1/end", b"end", 1)
    expect(late, b"end")
