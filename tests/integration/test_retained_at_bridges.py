"""A bridged Mosquitto ends with the retained values of the node (docs/bridge.md)."""
import contextlib
import signal
import time
from types import SimpleNamespace

import pytest

from harness import wire
from harness.devices import Device
from harness.foreign_broker import Mosquitto
from harness.sites import WAIT, Cable, broker_at, connect, publish, retained, wait_retained
from harness.waiting import wait_until

LAMP = "shops/both/lamp"


@pytest.fixture(params=[{}, {"mqtt_version": "3.1.1"}, {"clean_session": True}], ids=["5", "3.1.1", "clean session"])
def bridged(net, request):
    """The node sends `shops/#` and `orders/#`, and fetches `shops/both/#` and `orders/#`."""
    with contextlib.ExitStack() as stack:
        stack.callback((broker := Mosquitto(net.folder, net.ports.take())).end)
        stack.callback((cable := Cable(net.ports.take(), broker.port)).cut)
        upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{cable.port}"],
                    "subscribe": [{"filter": "shops/both/#"}, {"filter": "orders/#"}], **request.param}
        node = net.node("gw", upstreams={"hq": upstream}, listener=True,
                        routes=[{"name": "up", "topics": ["shops/#", "orders/#"], "to": ["hq"]}]).start()
        yield SimpleNamespace(node=node, broker=broker, cable=cable, stack=stack,
                              hq=SimpleNamespace(name="hq", mqtt_port=broker.port))


def test_a_broker_that_has_lost_its_values_gets_those_of_the_node_once(bridged, rng):
    node, hq = bridged.node, bridged.hq
    publish(hq, {"orders/1": "1"})
    wait_retained(node, {"orders/1": "1"}, "orders/#")
    values = {f"shops/lamp/{number}": str(number) for number in range(rng.randrange(2000, 3000))} | {LAMP: "1"}
    publish(node, values)
    wait_retained(hq, values)
    bridged.cable.cut()
    bridged.cable.open()  # without MQTT 5 and a session, the broker returns LAMP for the new subscription
    publish(node, {"shops/seen": "1"})
    wait_retained(hq, values := {**values, "shops/seen": "1"})
    publish(hq, {"orders/2": "1"})
    wait_retained(node, {"orders/1": "1", "orders/2": "1"}, "orders/#")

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


def test_the_writes_of_the_node_in_an_outage_win_at_both_ends(bridged):
    node, hq = bridged.node, bridged.hq
    here, there = {"both": "1", "deleted here": "", "deleted there": "1", "only here": "1"}, {"both": "2", "deleted here": "2",
                                                                                              "deleted there": ""}

    def below(values):
        return {f"shops/both/{name}": text for name, text in values.items()}
    publish(node, before := below(dict.fromkeys(here, "0")))
    wait_retained(hq, before)
    bridged.cable.cut()
    publish(node, below(here))
    publish(hq, below(there))
    bridged.cable.open()
    agreed = {topic: text for topic, text in below(here).items() if text}
    wait_retained(hq, agreed)
    publish(hq, {"orders/last": "1"})
    wait_retained(node, {"orders/last": "1"}, "orders/#")
    time.sleep(3)  # a copy would follow after 2 s
    assert retained(node, "shops/#") == retained(hq, "shops/#") == agreed


def test_both_ends_agree_after_their_messages_have_crossed_on_a_hanging_connection(bridged):
    node, hq = bridged.node, bridged.hq
    publish(node, {LAMP: "0"})
    wait_retained(hq, {LAMP: "0"})
    writer = connect(hq)
    bridged.broker.process.send_signal(signal.SIGSTOP)
    writer.send(wire.publish(5, LAMP, "2", 1, writer.new_id(), retain=True))
    publish(node, {LAMP: "1"})
    time.sleep(2)  # a message that is confirmed so late may have crossed another one
    bridged.broker.process.send_signal(signal.SIGCONT)
    writer.expect("puback")
    publish(hq, {"orders/last": "1"})
    wait_retained(node, {"orders/last": "1"}, "orders/#")
    wait_until(lambda: retained(node, "shops/#") == retained(hq, "shops/#") != {LAMP: "0"}, WAIT, step=0.2)
