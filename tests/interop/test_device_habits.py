"""Odd habits of real devices, each against Debian's Mosquitto and against the program with its default settings.

Environment: POSTHOUSE, the program."""
import os
import pathlib
import random
import socket
import subprocess
import tempfile
import unittest

from harness import wire
from harness.client import Client, Session
from harness.net import Net
from harness.waiting import wait_until


def padded(packet):
    """Returns the packet with a remaining length of four bytes, as an encoder writes it that fills the length in last."""
    return packet[:1] + wire.varint(packet[1], 4) + packet[2:]


def habits(v):
    """Returns for each habit the bytes of a device, whose last message is "x" below "t/"."""
    hello, last = wire.connect(v, "device"), wire.publish(v, "t/a", "x")
    out = {
        "padded lengths": padded(hello) + padded(wire.pingreq()) + padded(last),
        "200 levels": hello + wire.publish(v, "t/" * 199 + "a", "x"),
        "a long password and an empty user": wire.connect(v, "device", user="", password="p" * 9000) + last,
        "a will for the state of a bridge":
            wire.connect(v, "device", will={"topic": "$SYS/broker/connection/device/state", "qos": 1, "retain": True}) + last,
        "a burst that ignores the receive maximum":
            hello + b"".join(wire.publish(v, "stored", "1", 1, n + 1) for n in range(500)) + last,
        "one packet id for all messages": hello + wire.publish(v, "stored", "1", 1, 1) * 300 + last,
    }
    if v == 3:
        out["will flags without a will"] = wire.connect(v, "device", flags=2 | 8 | 32) + last
        out["PUBREL with QoS 0"] = hello + wire.publish(v, "u", qos=2) + wire.ack(wire.PUBREL, 1, flags=0) + last
    if v == 5:
        out["authentication data without a method"] = wire.connect(v, "device", props={"authentication_data": b""}) + last
        out["the properties of a received message"] = hello + wire.publish(v, "t/a", "x", props={"subscription_id": 7})
    return out


class Habits(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="posthouse-habits-")
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.net = Net(pathlib.Path(os.environ["POSTHOUSE"]), self.folder, random.Random())
        self.addCleanup(self.net.end)

    def both(self):
        """Returns the ports of both brokers by their names."""
        port, config = self.net.ports.take(), self.folder / "mosquitto.conf"
        config.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\nlog_dest none\n")
        process = subprocess.Popen(["mosquitto", "-c", str(config)])
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0
        wait_until(listens, 20, "Mosquitto")
        return {"mosquitto": port, "posthouse": self.net.node("gw", listener=True).start().mqtt_port}

    def client(self, port, v):
        client = Client(port, v)
        self.addCleanup(client.drop)
        return client

    def test_each_habit_that_mosquitto_accepts_delivers_its_message(self):
        for broker, port in self.both().items():
            archive = Session(port, "archive")  # makes PUBACK wait for the disk
            archive.subscribe("stored", 1)
            archive.disconnect()
            for v in (3, 4, 5):
                for habit, data in habits(v).items():
                    with self.subTest(broker=broker, v=v, habit=habit):
                        reader = self.client(port, 5).connect("reader")
                        reader.subscribe("t/#")
                        device = self.client(port, v).send(data, wire.unsubscribe(v, "none"))
                        while device.receive().type != "unsuback":
                            pass
                        self.assertEqual(reader.message(payload="x").props.ids, [])

    def test_a_client_subscribes_to_each_topic_of_a_large_house(self):
        for broker, port in self.both().items():
            with self.subTest(broker):
                client = self.client(port, 4).connect("home")
                self.assertEqual(set(client.subscribe([f"house/sensor-{n}/state" for n in range(10_000)])), {0})
                self.client(port, 4).connect("sensor").publish("house/sensor-9999/state", "on")
                client.message(payload="on")

    def test_copies_of_unacknowledged_messages_neither_count_nor_arrive(self):
        """ESP-IDF repeats them each second, with DUP. With ack = "far", they are unacknowledged until the receiver runs."""
        far = self.net.receiver("far")
        route = {"name": "far", "topics": ["t/#"], "to": ["far"], "ack": "far"}
        node = self.net.node("gw", listener=True, upstreams={"far": {"addresses": [far.link]}}, routes=[route]).start()
        reader = self.client(node.mqtt_port, 4).connect("reader")
        reader.subscribe(["t/#", "local/#"])
        devices = {(v, qos): self.client(node.mqtt_port, v).connect(f"esp-{v}-{qos}") for v in (3, 4, 5) for qos in (1, 2)}
        # The acknowledgement of an even message is ready at once, but has to follow those before it.
        topics = {n: f"{'t' if n % 2 else 'local'}/{n}" for n in range(1, 11)}
        for (v, qos), device in devices.items():
            for second in range(30):
                device.send(*(wire.publish(v, topic, f"{v} {qos}", qos, n, dup=second > 0) for n, topic in topics.items()))
                device.nothing()  # its ping is answered, too
        far.start()
        for (v, qos), device in devices.items():
            for n in topics:
                device.expect("puback" if qos == 1 else "pubrec", id=n)
            device.nothing()
        wanted = sorted((topic, f"{v} {qos}".encode()) for v, qos in devices for topic in topics.values())
        self.assertEqual(sorted((one.topic, one.payload) for one in (reader.message() for _ in wanted)), wanted)
        reader.nothing()
        wait_until(lambda: far.total("delivered") == len(wanted) // 2, 20, far.status)


if __name__ == "__main__":
    unittest.main()
