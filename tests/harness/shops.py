"""A datacenter, relays and gateways with commands over their links, and Paho clients as applications and devices."""
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from harness import mqtt
from harness.pki import Pki
from harness.reloads import changed, reload
from harness.waiting import wait_until

SHOPS = {"name": "shop-*", "commands": ["shops/{node}/#", "all/#"], "command_expiry": "1h"}
RELAY = {"name": "relay*", "relays": ["*"], "relay_commands": ["shop-*"]}
TO_MQTT = [{"name": "all", "to": [{"mqtt": "{topic}"}]}]
DOOR = "shops/shop-1/door/set"


def link_of(node):
    return node.status()["upstreams"][0]


def wait_subscribed(*gateways):
    for one in gateways:
        wait_until(lambda: link_of(one)["commands_subscribed"], 90, one.log, step=0.05)


def expect(client, *payloads):
    wait_until(lambda: len(client.messages) >= len(payloads), 90, lambda: str(client.payloads())[-2000:])
    assert client.payloads() == list(payloads)


def properties(**values):
    out = Properties(PacketTypes.PUBLISH)
    for name, value in values.items():
        setattr(out, name, value)
    return out


def grant(node, *peers):
    reload(node, changed(node.tables, {"receiver": {"peer": list(peers)}}))


class Shops:
    def __init__(self, net):
        self.net, self.clients = net, []
        self.issue = Pki(net, "authority").issue

    def datacenter(self, *peers, **tables):
        return self.net.node("dc", receiver={"peer": list(peers) or None}, routes=TO_MQTT, listener=True, tls=self.issue("dc"),
                             **tables).start()

    def relay(self, to, name="relay", **more):
        return self.net.relay(name, [to], tls=self.issue(name), **more).start()

    def gateway(self, *to, name="shop-1", subscribe=({"filter": "shops/{node}/#"},), **tables):
        upstream = {"addresses": [one.link for one in to], "subscribe": list(subscribe)}
        return self.net.node(name, upstreams={"dc": upstream}, listener=True, tls=self.issue(name),
                             routes=[{"name": "up", "topics": ["shops/#"], "to": ["dc"]}, *tables.pop("routes", [])],
                             **tables).start()

    def client(self, node, topic=None, name="", qos=2):
        self.clients.append(client := mqtt.Client(node.mqtt_port, name, version=5, clean=not name, expiry=3600 if name else None))
        if topic:
            client.subscribe(topic, qos)
        return client

    def close(self):
        for client in self.clients:
            client.close()
