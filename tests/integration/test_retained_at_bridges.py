"""A bridged Mosquitto ends with the retained values of the node (docs/bridge.md)."""
import contextlib
import time
from types import SimpleNamespace

import pytest

from harness.devices import Device
from harness.foreign_broker import Mosquitto
from harness.sites import Cable, broker_at, publish, retained, wait_retained


@pytest.fixture
def bridged(net):
    """The node sends `shops/#` and `orders/#`, and fetches `shops/both/#` and `orders/#`."""
    with contextlib.ExitStack() as stack:
        stack.callback((broker := Mosquitto(net.folder, net.ports.take())).end)
        stack.callback((cable := Cable(net.ports.take(), broker.port)).cut)
        upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{cable.port}"],
                    "subscribe": [{"filter": "shops/both/#"}, {"filter": "orders/#"}]}
        node = net.node("gw", upstreams={"hq": upstream}, listener=True,
                        routes=[{"name": "up", "topics": ["shops/#", "orders/#"], "to": ["hq"]}]).start()
        yield SimpleNamespace(node=node, broker=broker, cable=cable, stack=stack,
                              hq=SimpleNamespace(name="hq", mqtt_port=broker.port))


def test_a_broker_that_has_lost_its_values_gets_those_of_the_node_once(bridged, rng):
    node, hq = bridged.node, bridged.hq
    publish(hq, {"orders/1": "1"})
    wait_retained(node, {"orders/1": "1"}, "orders/#")
    publish(node, values := {f"shops/lamp/{number}": str(number) for number in range(rng.randrange(2000, 3000))})
    wait_retained(hq, values)

    bridged.cable.cut()
    bridged.broker.kill()
    bridged.broker.start()
    bridged.stack.callback((reader := Device(broker_at(hq.mqtt_port), "reader", ["shops/#", "orders/#"])).stop)
    reader.wait_idle()
    publish(node, {"shops/lamp/0": "7", "shops/lamp/1": ""})
    values["shops/lamp/0"] = "7"
    del values["shops/lamp/1"]
    bridged.cable.open()
    wait_retained(hq, values)
    publish(node, {"shops/last": "1"}, retain=False)
    reader.wait(lambda: ("shops/last", 1) in reader.received)
    assert sorted(topic for topic, _ in reader.received) == sorted([*values, "shops/lamp/1", "shops/last"])


@pytest.mark.parametrize("here, there", [("1", "2"), ("", "2"), ("1", "")])
def test_both_ends_agree_after_each_has_written_a_topic_in_an_outage(bridged, here, there):
    node, hq, topic = bridged.node, bridged.hq, "shops/both/lamp"
    publish(node, {topic: "0"})
    wait_retained(hq, {topic: "0"})
    bridged.cable.cut()
    publish(node, {topic: here})
    publish(hq, {topic: there})
    time.sleep(0.1)
    bridged.cable.open()
    wait_retained(node, agreed := {topic: there} if there else {})
    publish(node, {"shops/last": "1"})
    wait_retained(hq, {**agreed, "shops/last": "1"})
    assert retained(node, "shops/both/#") == agreed
