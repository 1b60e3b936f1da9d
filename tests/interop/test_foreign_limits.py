"""[[upstream]] protocol = "mqtt" with a Mosquitto that has limits, mostly after `posthouse migrate mosquitto`.

Environment: POSTHOUSE, the program."""
import os
import pathlib
import random
import socket
import ssl
import subprocess
import tomllib

import pytest

from harness import foreign_broker, mqtt, writers
from harness.net import QUICK_AGENT, Net
from harness.pki import Authority
from harness.waiting import eventually, holds_for, patience, wait_until


class Site:
    """A node, a Mosquitto, and clients of both."""

    def __init__(self, folder):
        self.net = Net(pathlib.Path(os.environ["POSTHOUSE"]), folder, random.Random())
        self.port, self.mosquitto, self.node, self.clients = self.net.ports.take(), None, None, []

    def start(self, broker, bridge, **upstream):
        """`broker`: settings of the remote Mosquitto. `bridge`: settings of a bridge to it, which the node replaces."""
        self.mosquitto = foreign_broker.Mosquitto(self.net.folder, self.port, broker)
        config = self.net.folder / "bridge.conf"
        config.write_text(f"connection hq\naddress 127.0.0.1:{self.port}\nremote_clientid gw\n{bridge}")
        done = subprocess.run([self.net.program, "migrate", "mosquitto", config], capture_output=True, text=True, check=True)
        tables = tomllib.loads(done.stdout)
        self.node = self.net.node("gw", listener=True, routes=tables.get("route"),
                                  upstreams={"hq": {**tables["upstream"][0], **upstream}})
        self.node.start()
        wait_until(lambda: self.node.status()["upstreams"][0]["receivers"][0]["state"] == "ready", 20, self.node.log)

    def client(self, port, topic=None):
        self.clients.append(mqtt.Client(port))
        if topic:
            self.clients[-1].subscribe(topic, 0)
        return self.clients[-1]

    def wait_subscribed(self, topic):
        here, there = self.client(self.node.mqtt_port, topic), self.client(self.port)
        wait_until(lambda: there.publish(topic, b"", 1) and here.payloads(), 20, f"the subscription to {topic}")

    def end(self):
        for client in self.clients:
            client.close()
        self.net.end()
        if self.mosquitto:
            self.mosquitto.end()


@pytest.fixture
def site(tmp_path):
    made = Site(tmp_path)
    yield made
    made.end()


def numbers(count):
    return [b"%d" % n for n in range(count)]


@pytest.mark.parametrize("broker, qos", [("max_inflight_messages 1\n", 2), ("max_qos 1\n", 1)])
def test_all_messages_with_qos_2_arrive_at_a_limited_broker(site, broker, qos):
    site.start(broker, f"topic up/# out {qos}\n")
    there, here = site.client(site.port, "up/#"), site.client(site.node.mqtt_port)
    for payload in numbers(100):
        here.publish("up/a", payload, 2, wait=False)
    wait_until(lambda: there.payloads() == numbers(100), 30, there.payloads)


@pytest.mark.parametrize("limit, version", [("max_packet_size", "mqttv311"), ("message_size_limit", "mqttv50")])
def test_oversize_messages_are_the_only_dead_letters(site, limit, version):
    site.start(f"{limit} 1000\n", f"bridge_protocol_version {version}\ntopic up/# out 1\n")
    there, here = site.client(site.port, "up/#"), site.client(site.node.mqtt_port)
    for n, payload in enumerate(numbers(180)):
        if n % 9 == 0:
            here.publish(f"up/long/{n}", b"x" * 2000, 1, wait=False)
        here.publish("up/a", payload, 1, wait=False)
    wait_until(lambda: site.node.route("hq")["delivered"] == 180, 60, lambda: site.node.route("hq"))

    @eventually
    def _():
        assert site.node.route("hq")["dead_lettered"] == 20
    wait_until(lambda: list(dict.fromkeys(there.payloads())) == numbers(180), 20, there.payloads)


def test_an_incoming_retained_message_replaces_the_value_of_the_node(site):
    site.start("", "topic config/# in 1\n")
    site.wait_subscribed("config/probe")
    live = site.client(site.node.mqtt_port, "config/a")
    site.client(site.port).publish("config/a", b"new", 1, retain=True)
    wait_until(live.payloads)
    assert wait_until(site.client(site.node.mqtt_port, "config/a").payloads) == [b"new"]


def test_an_echo_arrives_once_and_overlapping_filters_add_no_copy(site):
    site.start("", "try_private false\ntopic both/# both 1\ntopic both/+ in 1\n")
    site.wait_subscribed("both/probe")
    here, there = site.client(site.node.mqtt_port, "both/a"), site.client(site.port, "both/a")
    here.publish("both/a", b"same", 1)
    here.publish("both/a", b"same", 1)

    def counts():
        return len(here.payloads()), len(there.payloads())
    wait_until(lambda: counts() == (4, 2), 20, counts)
    holds_for(lambda: counts() == (4, 2), 1, "no further copy arrives")


def test_remote_topics_may_begin_with_a_dollar_and_lose_the_retain_flag(site):
    site.start("", 'bridge_outgoing_retain false\ntopic shadow out 1 "" $aws/things/gw/\n')
    there = site.client(site.port, "$aws/#")
    site.client(site.node.mqtt_port).publish("shadow", b"1", 1, retain=True)
    assert wait_until(there.topics) == ["$aws/things/gw/shadow"]
    late = site.client(site.port, "$aws/#")
    holds_for(lambda: not late.payloads(), 0.5)


def test_both_brokers_have_the_state_of_the_bridge(site):
    site.start("", "topic up/# out 1\ncleansession true\n")
    here, there = (site.client(port, "$SYS/broker/connection/gw/state") for port in (site.node.mqtt_port, site.port))
    for client in (here, there):
        wait_until(lambda one=client: one.payloads()[-1:] == [b"1"], 20, client.payloads)
    site.node.kill()
    wait_until(lambda: there.payloads()[-1] == b"0", 20, there.payloads)


def test_the_handshake_offers_the_protocol_of_alpn(site, tmp_path):
    authority = Authority(site.net.program, tmp_path / "pki")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("hq"))
    context.set_alpn_protocols(["x-amzn-mqtt-ca"])
    with socket.create_server(("127.0.0.1", site.port)) as listener:
        listener.settimeout(patience(20))
        node = site.net.node("gw", agent=QUICK_AGENT, routes=[{"name": "all", "to": ["hq"]}], upstreams={"hq": {
            "protocol": "mqtt", "addresses": [f"mqtts://127.0.0.1:{site.port}"], "ca": str(authority.ca),
            "alpn": "x-amzn-mqtt-ca"}})
        node.start()
        writers.append(node.source_dir / "clicks/a.log", b"one\n")
        with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            assert connection.selected_alpn_protocol() == "x-amzn-mqtt-ca"
