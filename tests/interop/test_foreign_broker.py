"""[[upstream]] protocol = "mqtt" with Debian's Mosquitto: both directions under load, while each side is killed and started
again.

Environment: POSTHOUSE, the program."""
import collections
import json
import os
import pathlib
import subprocess
import tempfile
import time
import unittest

from harness import writers
from harness.foreign_broker import WAIT, Mosquitto
from harness.net import QUICK_AGENT, Net
from harness.seeds import seeded
from harness.waiting import patience, wait_until


class Subscriber:
    """Writes every message of a topic to a file, over all restarts of the broker."""

    def __init__(self, test, mosquitto, topic, qos):
        self.port = mosquitto.port
        self.out = test.folder / "received"
        self.log = test.folder / "subscriber.log"
        with open(self.out, "wb") as out, open(self.log, "wb") as log:
            self.process = subprocess.Popen(["stdbuf", "-oL", "mosquitto_sub", "-d", "-p", str(mosquitto.port), "-i", "reader",
                                             *mosquitto.login, "-q", str(qos), "-t", topic], stdout=out, stderr=log)
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)
        self.wait_subscribed(1)

    def subscriptions(self):
        return self.out.read_bytes().count(b"Subscribed (mid")

    def wait_subscribed(self, times):
        wait_until(lambda: self.subscriptions() >= times, WAIT, "the subscription of the reader")

    def lines(self):
        """The payloads, without the debug output of the client."""
        noise = (b"Client ", b"Subscribed ")
        return [line for line in self.out.read_bytes().splitlines() if line and not line.startswith(noise)]


class ForeignBroker(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="posthouse-foreign-")
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.rng = seeded(self.id())
        self.net = Net(pathlib.Path(os.environ["POSTHOUSE"]), self.folder, self.rng)
        self.addCleanup(self.net.end)
        self.mosquitto = Mosquitto(self.folder, self.net.ports.take())
        self.addCleanup(self.mosquitto.end)

    def sender(self, qos):
        """A node that sends the lines of its files to Mosquitto."""
        return self.net.node(
            "gw", agent=QUICK_AGENT, routes=[{"name": "all", "to": [{"upstream": "hq", "topic": "site1/{topic}"}]}],
            upstreams={"hq": {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.mosquitto.port}"], "qos": qos}})

    def receiver(self):
        """A node that writes the messages of Mosquitto to files."""
        return self.net.node(
            "gw", receiver={}, routes=[{"name": "commands", "topics": ["hq/#"], "to": ["files"]},
                                       {"name": "rest", "to": ["files"]}],
            upstreams={"hq": {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.mosquitto.port}"],
                              "subscribe": [{"filter": "commands/#", "qos": 2, "topic": "hq/{topic}",
                                             "strip": "commands/"}]}})

    def send_lines(self, node, rounds, disturb):
        """Appends lines during all disturbances, and returns what was written."""
        written = []
        for turn in range(rounds):
            lines = [f"line {turn}-{n}" for n in range(300)]
            writers.append(node.source_dir / "clicks/a.log", "".join(f"{line}\n" for line in lines).encode())
            written += lines
            time.sleep(self.rng.random() * 0.3)
            disturb(turn)
        return collections.Counter(line.encode() for line in written)

    def arrived(self, subscriber, written):
        def missing():
            return written - collections.Counter(subscriber.lines())
        wait_until(lambda: not missing(), WAIT, lambda: f"{len(missing())} lines are missing, as {list(missing())[:3]}")
        return collections.Counter(subscriber.lines()) - written

    def test_qos_2_delivers_once_while_the_node_is_killed(self):
        node = self.sender(2)
        subscriber = Subscriber(self, self.mosquitto, "site1/#", 2)
        node.start()

        def kill(_):
            node.kill(mid_flight=True)
            node.start()

        written = self.send_lines(node, 12, kill)
        self.assertFalse(self.arrived(subscriber, written), "lines that arrived twice")
        node.wait_idle(flush=False)
        node.balanced()
        self.assertEqual([line for line in subscriber.lines()], [line.encode() for turn in range(12) for line in
                                                                 (f"line {turn}-{n}" for n in range(300))])

    def test_nothing_is_lost_while_the_broker_is_killed(self):
        for qos in (1, 2):
            with self.subTest(qos=qos):
                self.mosquitto.end()
                self.mosquitto.start()
                node = self.sender(qos)
                # With a higher QoS it sends acknowledgements. If Mosquitto dies before it reads them, the kernel resets the
                # connection, and messages that already arrived here are lost.
                subscriber = Subscriber(self, self.mosquitto, "site1/#", 0)
                node.start()

                def kill(_):
                    self.mosquitto.kill()
                    # Mosquitto keeps no session over this, so the reader has to be there before the node returns. It may
                    # have subscribed more than once after an earlier kill.
                    node.freeze(mid_flight=True)
                    before = subscriber.subscriptions()
                    self.mosquitto.start()
                    subscriber.wait_subscribed(before + 1)
                    node.thaw()

                written = self.send_lines(node, 6, kill)
                twice = sum(self.arrived(subscriber, written).values())
                node.wait_idle(flush=False)
                counted = node.route("all")["maybe_duplicate"]
                print(f"QoS {qos}: {twice} lines arrived twice, {counted} counted")
                self.assertLessEqual(twice, counted)
                node.stop()
                subscriber.process.kill()
                subscriber.process.wait()
                self.net.nodes.remove(node)
                subprocess.run(["rm", "-rf", str(node.folder)], check=True)

    def test_messages_of_the_broker_arrive_once_while_the_node_is_killed(self):
        node = self.receiver()
        node.start()
        wait_until(lambda: "upstream_connected" in node.log(), WAIT, "the connection")
        time.sleep(1)  # for SUBSCRIBE, which the log does not show
        written = []
        for turn in range(8):
            payloads = [f"{turn}-{n}" for n in range(200)]
            subprocess.run(["mosquitto_pub", "-p", str(self.mosquitto.port), "-q", "2", "-t", "commands/a", "-l"],
                           input="".join(f"{p}\n" for p in payloads), text=True, check=True, timeout=patience(WAIT))
            written += payloads
            node.kill(mid_flight=True)
            node.start()

        def received():
            files = sorted((node.events_dir / "commands").glob("commands-*"))
            return [line for path in files for line in path.read_text().splitlines()]
        # The file can still end with lines that the killed node has not committed, and that its next write replaces.
        wait_until(lambda: node.route("commands")["delivered"] >= len(written), WAIT,
                   lambda: f"{len(received())} of {len(written)}")
        self.assertEqual(received(), written)
        node.wait_idle(flush=False)
        print(json.dumps([row for row in node.status()["routes"] if row["in"]]))

    def test_every_transport_with_password_and_certificate(self):
        pki, passwords = self.folder / "pki", self.folder / "passwords"
        for verb in (["init", str(pki)], ["issue", str(pki), "hq", "--ip", "127.0.0.1"], ["issue", str(pki), "gw"]):
            subprocess.run([os.environ["POSTHOUSE"], "pki", *verb], check=True, stdout=subprocess.DEVNULL)
        subprocess.run(["mosquitto_passwd", "-b", "-c", str(passwords), "gw", "horse"], check=True, stderr=subprocess.DEVNULL)
        tls = f"cafile {pki}/ca.crt\ncertfile {pki}/hq.crt\nkeyfile {pki}/hq.key\nrequire_certificate true\n"
        ports = {scheme: self.net.ports.take() for scheme in ("mqtts", "ws", "wss")}
        secure = Mosquitto(self.folder, self.net.ports.take(), (
            f"listener {ports['mqtts']} 127.0.0.1\n{tls}listener {ports['ws']} 127.0.0.1\nprotocol websockets\n"
            f"listener {ports['wss']} 127.0.0.1\nprotocol websockets\n{tls}password_file {passwords}\n"), ("-u", "gw", "-P", "horse"))
        self.addCleanup(secure.end)
        subscriber = Subscriber(self, secure, "#", 2)
        (self.folder / "secret").write_text("horse\n")
        own = {"ca": str(pki / "ca.crt"), "cert": str(pki / "gw.crt"), "key": str(pki / "gw.key")}
        node = self.net.node(
            "gw", agent=QUICK_AGENT, routes=[{"name": "all", "to": [{"upstream": scheme, "topic": scheme} for scheme in ports]}],
            upstreams={scheme: {"protocol": "mqtt", "addresses": [f"{scheme}://127.0.0.1:{port}"], "username": "gw",
                                "mqtt_version": "5" if scheme == "wss" else "3.1.1", "client_id": scheme,
                                "password": {"file": str(self.folder / "secret")}, **(own if scheme != "ws" else {})}
                       for scheme, port in ports.items()})
        node.start()
        lines = [f"{n} ".encode() + b"x" * (n * 50) for n in range(500)]
        writers.append(node.source_dir / "clicks/a.log", b"".join(line + b"\n" for line in lines))
        self.arrived(subscriber, collections.Counter(lines * 3))
        node.wait_idle()
        for upstream in node.status()["upstreams"]:
            self.assertEqual(upstream["receivers"][0]["state"], "ready", upstream)


if __name__ == "__main__":
    unittest.main()
