"""A slow subscriber in the datacenter delays no message for another one (docs/mqtt.md)."""
import contextlib
import threading
import time

import pytest

from harness import wire
from harness.devices import Device
from harness.sites import Sites, broker_at, connect, publish

READING, DOOR = "shops/shop-1/reading", "shops/shop-2/door"
READINGS = 20_000


class Display(threading.Thread):
    """Takes 20 messages a second until `hurry` is set, and then the rest."""

    def __init__(self, node, qos):
        super().__init__(daemon=True)
        self.client, self.numbers, self.hurry = connect(node, "display"), [], threading.Event()
        self.client.send(wire.subscribe(5, [(READING, qos)])).expect("suback")
        self.start()

    def run(self):
        while (packet := self.client.receive()).payload != b"end":
            self.numbers.append(int(packet.payload.split()[0]))
            if packet.qos:
                self.client.send(wire.ack(wire.PUBACK, packet.id))
            self.hurry.wait(0.05)


@pytest.mark.parametrize("published, subscribed", [(1, 1), (1, 0), (0, 1)])
def test_a_display_of_one_shop_does_not_hold_up_the_messages_of_another(net, published, subscribed):
    with contextlib.ExitStack() as stack:
        sites = stack.enter_context(contextlib.closing(Sites(net)))
        dc = sites.datacenter()
        busy, quiet = (sites.gateway(dc, name=name, down=()) for name in ("shop-1", "shop-2"))
        display = Display(dc, subscribed)
        stack.callback((guard := Device(broker_at(dc.mqtt_port), "guard", [DOOR])).stop)
        guard.wait_idle()
        sensor = connect(busy)
        for first in range(0, READINGS, 25):
            sensor.send(*(wire.publish(5, READING, f"{number} " + "x" * 1000, published, sensor.new_id())
                          for number in range(first, first + 25)))
            for _ in range(25 * published):
                sensor.expect("puback")
        sensor.ping()
        publish(quiet, {DOOR: "1"}, retain=False)
        guard.wait(lambda: guard.received)
        assert len(display.numbers) < READINGS // 5 and "subscriber_stalled" not in dc.log()  # once

        display.hurry.set()
        deadline = time.monotonic() + 120
        while display.is_alive() and time.monotonic() < deadline:
            publish(busy, {READING: "end"}, qos=published, retain=False)
            display.join(1)
        assert not display.is_alive()
        assert display.numbers == (list(range(READINGS)) if published and subscribed else sorted(set(display.numbers)))
