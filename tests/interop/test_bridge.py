"""Debian's Mosquitto as a bridge to the program: its default configuration with one `connection`, messages in both
directions, and a restart of each side.

Environment: POSTHOUSE, the program."""
import os
import pathlib
import random
import subprocess
import tempfile
import unittest

from harness.net import Net
from harness.waiting import patience, wait_until

WAIT = 120  # Mosquitto waits up to 30 s before it connects again


class Mosquitto:
    """A broker on a free port that bridges a/# to the program and b/# from it."""

    def __init__(self, folder, port, remote_port, version):
        self.port, self.process = port, None
        self.config = folder / "mosquitto.conf"
        self.config.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\n"
                               f"connection test\naddress 127.0.0.1:{remote_port}\n"
                               f"topic a/# out 1\ntopic b/# in 1\ntopic c/# both 1\n" + version)
        self.start()

    def start(self):
        with open(self.config.with_suffix(".log"), "ab") as log:
            self.process = subprocess.Popen(["mosquitto", "-c", str(self.config)], stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()
        self.process.wait(patience(WAIT))


def publish(port, topic, *payloads, retain=False):
    subprocess.run(["mosquitto_pub", "-p", str(port), "-q", "1", "-t", topic, "-l", *["-r"] * retain], input="".join(f"{p}\n" for p in payloads),
                   text=True, check=True, timeout=patience(WAIT))


def subscribe(port, name, topic):
    """Creates a session that keeps messages."""
    subprocess.run(["mosquitto_sub", "-p", str(port), "-i", name, "-c", "-q", "1", "-t", topic, "-E"], check=True,
                   timeout=patience(WAIT))


class Reader:
    """A client that continues its session and connects again after each end of its broker."""

    def __init__(self, test, port, name, topic):
        subscribe(port, name, topic)
        self.out = test.folder / f"{name}-{port}"
        with open(self.out, "w", encoding="utf-8") as out:
            self.process = subprocess.Popen(["stdbuf", "-oL", "mosquitto_sub", "-p", str(port), "-i", name, "-c", "-q", "1",
                                             "-t", topic], stdout=out, stderr=subprocess.DEVNULL)
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)

    def expect(self, *payloads):
        """Everything that was received so far, without repeats."""
        def lines():
            return list(dict.fromkeys(self.out.read_text().splitlines()))
        wait_until(lambda: lines() == list(payloads), WAIT, lambda: f"{payloads}, received {lines()}")


class Bridge(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="posthouse-bridge-")
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.net = Net(pathlib.Path(os.environ["POSTHOUSE"]), self.folder, random.Random())
        self.addCleanup(self.net.end)
        self.node = self.net.node("gw", listener=True)
        self.node.start()

    def bridge(self, version=""):
        mosquitto = Mosquitto(self.folder, self.net.ports.take(), self.node.mqtt_port, version)
        self.addCleanup(mosquitto.stop)
        self.wait_state("1")
        return mosquitto

    def wait_state(self, wanted):
        """The state that the bridge announces with a retained message, and with its will."""
        def state():
            return subprocess.run(["mosquitto_sub", "-p", str(self.node.mqtt_port), "-t", "$SYS/broker/connection/+/state",
                                   "-C", "1", "-W", "2"], stdout=subprocess.PIPE, text=True, check=False).stdout.strip()
        wait_until(lambda: state() == wanted, WAIT, lambda: f"the state {wanted} of the bridge\n{self.node.log()[-2000:]}")

    def test_both_directions_and_restarts_of_both_sides(self):
        mosquitto = self.bridge()
        here = Reader(self, self.node.mqtt_port, "here", "a/#")
        there = Reader(self, mosquitto.port, "there", "b/#")
        publish(mosquitto.port, "a/1", "1", "2")
        publish(self.node.mqtt_port, "b/1", "3", "4")
        here.expect("1", "2")
        there.expect("3", "4")

        self.node.stop()
        publish(mosquitto.port, "a/1", "while the program is away")
        self.node.start()
        here.expect("1", "2", "while the program is away")
        publish(self.node.mqtt_port, "b/1", "after its restart")
        there.expect("3", "4", "after its restart")

        mosquitto.process.kill()
        mosquitto.process.wait()
        self.wait_state("0")
        publish(self.node.mqtt_port, "b/1", "while Mosquitto is away", retain=True)
        mosquitto.start()
        self.wait_state("1")
        # The message waited in the session of the bridge and is retained by Mosquitto, too.
        Reader(self, mosquitto.port, "late", "b/#").expect("while Mosquitto is away")

    def test_without_the_bridge_bit(self):
        for number, version in enumerate(("mqttv31", "mqttv311", "mqttv50")):
            with self.subTest(version):
                mosquitto = self.bridge(f"try_private false\nbridge_protocol_version {version}\n")
                here = Reader(self, self.node.mqtt_port, version, f"a/{number}")
                publish(mosquitto.port, f"a/{number}", "from there")
                here.expect("from there")
                mosquitto.process.kill()
                self.wait_state("0")

    def test_a_listener_that_replaces_the_client_id_costs_a_bridge_only_its_state(self):
        self.node.stop()
        port = self.net.ports.take()
        self.node.tables["listener"].append({"name": "sites", "bind": f"127.0.0.1:{port}", "username_as_clientid": True})
        self.node.tables["listener"][0]["authn"] = ["unverified"]
        self.node.write_config()
        self.node.start()
        self.assertEqual(self.node.command("users", "add", "site", "-p", "right", "-c", str(self.node.config_path)).returncode, 0)
        here = Reader(self, self.node.mqtt_port, "here", "a/#")
        mosquitto = Mosquitto(self.folder, self.net.ports.take(), port, "remote_username site\nremote_password right\n")
        self.addCleanup(mosquitto.stop)
        self.node.wait_log(r"publish_denied .*client_id=site topic=\$SYS/broker/connection/")
        self.node.wait_log(r"will_denied .*client_id=site topic=\$SYS/broker/connection/")
        publish(mosquitto.port, "a/1", "1")
        here.expect("1")

    def test_no_message_returns_to_the_bridge(self):
        for version in ("", "bridge_protocol_version mqttv31\n", "bridge_protocol_version mqttv50\n"):
            with self.subTest(version):
                mosquitto = self.bridge(version)
                there = Reader(self, mosquitto.port, "there", "c/#")
                publish(mosquitto.port, "c/1", "from there")
                publish(self.node.mqtt_port, "c/1", "from here")
                there.expect("from there", "from here")
                self.assertEqual(len(there.out.read_text().splitlines()), 2)
                mosquitto.stop()


if __name__ == "__main__":
    unittest.main()
