"""docs/clients.md: a node runs the configuration of each section, and MQTT clients do what the page says of Home Assistant,
Node-RED, Sparkplug and browsers."""
import base64
import json
import os
import pathlib
import random
import subprocess
import time
import tomllib

import pytest

from harness import client, readers, tokens, transports, wire
from harness.job_pages import PageNode
from harness.net import Net
from harness.node import binary
from harness.pki import Pki
from harness.recipes import Recipe
from harness.waiting import patience, wait_until

MODULES = pathlib.Path(os.environ.get("MQTT_JS", pathlib.Path(__file__).resolve().parents[2] / "build/interop")) / "node_modules"
NOT_AUTHORIZED, SERVER_BUSY = 0x87, 0x89


class Page:
    """A node with the configuration of a section."""

    def __init__(self, net, title):
        self.recipe, self.node, self.passwords = Recipe(title, "clients.md"), PageNode(net, "gw-17"), {}
        for table, content in tomllib.loads(self.recipe.toml[0]).items():
            for one in content if isinstance(content, list) else [content]:
                self.node.take(table + "[]" * isinstance(content, list), one)
        tables = self.node.tables
        tables["listener"][0]["bind"] = f"127.0.0.1:{net.ports.take()}"
        if "tls" in tables:
            tables["tls"].update(Pki(net, "authority").issue("gw-17"))
        if "receiver" in tables:
            tables["receiver"]["dir"] = self.node.folder / "events"

    def run(self, script, **variables):
        script = script.replace("gw-17.example -p 1883", f"127.0.0.1 -p {self.node.mqtt_port}")
        environment = {**os.environ, "POSTHOUSE_CONFIG": self.node.config_path, **variables}
        return subprocess.run(["bash", "-eo", "pipefail", "-c", f'posthouse() {{ "{self.node.program}" "$@"; }}\n{script}'],
                              env=environment, stdout=subprocess.PIPE, text=True, check=True, timeout=patience(60)).stdout

    def generate_users(self):
        self.passwords = dict(line.split(":") for line in self.run(self.recipe.scripts[0]).split())

    def check_console(self, lines, category):
        """Runs the page's command when the events have arrived, and compares its output with the page."""
        wait_until(lambda: len(readers.lines_so_far(self.node.events_dir, category)) >= lines, 60, self.node.status)
        command, _, shown = self.recipe.blocks["console"][0].partition("\n")
        wait_until(lambda: self.run(command.removeprefix("$ ")) == shown, 60, f"{command} prints {shown}", step=0.5)

    def connect(self, name, **how):
        def admitted():
            tls, port = self.node.tables.get("tls"), self.node.mqtt_port
            made = client.Client(port, 5, stream=tls and transports.open_tls(port, transports.client_context(tls["ca"])))
            login = {"user": name, "password": self.passwords[name]} if self.passwords else {}
            reason = made.send(wire.connect(5, name, **login, **how)).expect("connack").reason
            assert reason in (0, SERVER_BUSY), reason  # the overload protection is on
            return reason == 0 and made

        return wait_until(admitted, 60, f"the broker admits {name}", step=0.5)


@pytest.fixture
def net(tmp_path):
    made = Net(binary(), tmp_path, random.Random())
    yield made
    made.end()


def refuses(publisher, topic):
    return publisher.send(wire.publish(5, topic, b"x", 1, publisher.new_id())).expect("puback").reason == NOT_AUTHORIZED


def test_home_assistant_discovers_a_sensor_after_a_restart(net):
    page = Page(net, "Home Assistant")
    page.node.start()
    page.generate_users()
    page.run(page.recipe.scripts[1], password=page.passwords["hall"])
    page.node.restart()
    assistant, device = page.connect("homeassistant"), page.connect("hall")
    assert assistant.subscribe("homeassistant/+/+/+/config") == [0]
    sensor = json.loads(assistant.message(retain=True).payload)
    assert sensor["unit_of_measurement"] == "°C" and assistant.subscribe(sensor["state_topic"]) == [0]
    assistant.message(payload="21.5")
    assert device.subscribe(["homeassistant/status", "devices/door/#"], 1) == [1, NOT_AUTHORIZED]
    assistant.publish("homeassistant/status", b"online", 1)
    device.message("homeassistant/status", "online")
    assert refuses(device, "homeassistant/lock/door/config") and refuses(device, "homeassistant/status")


def test_a_flow_of_node_red_gets_the_messages_of_its_absence(net):
    page = Page(net, "Node-RED")
    page.node.start()
    session = {"clean": False, "props": {"session_expiry": 604800}}
    flow = page.connect("node-red", **session)
    assert flow.subscribe("sensors/#", 1) == [1]
    flow.disconnect()
    page.run(page.recipe.scripts[0])
    page.node.restart()
    flow = page.connect("node-red", **session)
    flow.publish("results/hall", flow.message("sensors/hall").payload, 1)
    page.check_console(1, "results")


def test_a_sparkplug_host_and_the_archive_get_birth_data_and_death(net):
    page = Page(net, "Sparkplug")
    page.node.start()
    page.generate_users()
    topic, payload = "spBv1.0/plant/{}/press-1".format, bytes.fromhex("0880d095ffbc311800")  # a timestamp and a sequence number
    host = page.connect("scada").publish("spBv1.0/STATE/scada", b'{"online": true}', 1, retain=True)
    assert host.subscribe("spBv1.0/plant/#", 1) == [1]
    edge = page.connect("press-1", will={"topic": topic("NDEATH"), "payload": payload, "qos": 1})
    assert edge.subscribe([topic("NCMD"), topic("DCMD") + "/#", "spBv1.0/STATE/scada"], 1) == [1, 1, 1]
    edge.message("spBv1.0/STATE/scada", retain=True)
    assert refuses(edge, "spBv1.0/plant/NCMD/press-2") and refuses(edge, "spBv1.0/STATE/scada")
    for kind in ("NBIRTH", "NDATA"):  # with QoS 1, because a busy machine may drop QoS 0
        edge.publish(topic(kind), payload, 1)
    edge.drop()
    for kind in ("NBIRTH", "NDATA", "NDEATH"):
        host.message(topic(kind), payload)
    page.check_console(4, "sparkplug")
    last = json.loads(readers.lines(page.node.events_dir, "sparkplug")[-1])
    assert base64.b64decode(last["payload_base64"]) == payload


@pytest.mark.parametrize("origin, shown", [("https://app.example", "sensors/hall 21.5"), ("https://other.example", "403")])
def test_the_script_of_a_web_page_gets_a_retained_value(net, origin, shown):
    page, secret = Page(net, "Browsers"), net.random.randbytes(32).hex()
    page.node.tables["broker"]["jwt"]["secret_file"] = file = net.folder / "jwt.secret"
    file.touch(0o600)
    file.write_text(secret)
    page.node.start()
    page.run(page.recipe.scripts[0])
    claims = {"sub": "ada", "aud": "mqtt", "iss": "app.example", "exp": int(time.time()) + 3600}
    given = {"user": "ada", "token": tokens.token(claims, tokens.hs(secret.encode()), "HS256"), "origin": origin}
    # A browser adds the header Origin by itself.
    script = f"""
        const {{ user, token, origin }} = {json.dumps(given)}, library = require("{MODULES}/mqtt");
        const createWebsocket = (url, protocols) => new (require("{MODULES}/ws"))(url, protocols, {{ origin }})
          .on("unexpected-response", (_, response) => {{ console.log(response.statusCode); process.exit(); }});
        const mqtt = {{ connect: (url, keys) => library.connect(url, {{ ...keys, createWebsocket }}) }};
        {page.recipe.blocks["js"][0].replace("gw-17.example:8084", f"127.0.0.1:{page.node.mqtt_port}")}
        client.on("message", () => process.exit());
        client.on("error", (error) => {{ if (error.code !== {SERVER_BUSY}) throw error; client.reconnect(); }});"""
    done = subprocess.run(["node", "-e", script], env={**os.environ, "NODE_EXTRA_CA_CERTS": page.node.tables["tls"]["ca"]},
                          stdout=subprocess.PIPE, text=True, timeout=patience(60))
    assert done.stdout.strip() == shown
