"""A datacenter, relays and gateways that mirror topics as in docs/mirroring.md, with links that a test can cut."""
import contextlib
import shutil
import socket
from types import SimpleNamespace

from harness import devices, wire
from harness.faketime import shifted_clock
from harness.gate import Gate
from harness.pki import Pki
from harness.waiting import wait_until

PEERS = [{"name": "shop-*", "commands": ["shops/{node}/#", "all/#"], "command_expiry": "30d"},
         {"name": "relay-*", "relays": ["*"], "relay_commands": ["shop-*"]}]
# On a busy machine, the overload protection would drop retained values with QoS 0, and the births of Sparkplug.
BROKER = {"workers": 4, "overload_protection": {"enable": False}}
WAIT = 90


class Cable(Gate):
    """A gate that counts the bytes of both directions, and can break its connections."""

    def __init__(self, port, target):
        super().__init__(port, target)
        self.ends, self.sizes = [], []
        self.open()

    @property
    def bytes(self):
        return sum(self.sizes)

    def forward(self, client, *more):
        self.ends.append(client)
        if self.listener:  # cut() may have come between the accept and this thread
            super().forward(Metered(client, self.sizes), *more)

    def cut(self):
        self.close()
        while self.ends:
            with contextlib.suppress(OSError):
                self.ends.pop().shutdown(socket.SHUT_RDWR)

    def open(self):
        self.listener = True  # the server's thread can call forward() before Gate.open() returns
        super().open()


class Metered:
    """A socket that appends the size of each read and write to a list."""

    def __init__(self, inner, sizes):
        self.inner, self.sizes = inner, sizes
        self.setsockopt, self.shutdown = inner.setsockopt, inner.shutdown

    def recv(self, size):
        data = self.inner.recv(size)
        self.sizes.append(len(data))
        return data

    def sendall(self, data):
        self.sizes.append(len(data))
        self.inner.sendall(data)


def broker_at(port):
    """Returns a `server` for devices.py."""
    return SimpleNamespace(host="127.0.0.1", mqtt_port=port)


def connect(node, name=""):
    """Returns a raw client of MQTT 5 with a clean session."""
    return devices.connect(broker_at(node.mqtt_port), name, durable=False)


def publish(node, values, qos=1, retain=True, **properties):
    """Publishes a dictionary of topics and texts, and returns when the broker has them. An empty text is a deletion."""
    client = connect(node)
    packets = [wire.publish(5, topic, text, qos, client.new_id(), retain, props=properties) for topic, text in values.items()]
    for first in range(0, len(packets), devices.WINDOW):
        client.send(*(window := packets[first:first + devices.WINDOW]))
        for _ in window if qos else ():
            assert client.expect("puback").reason < 0x80
    client.ping()
    client.disconnect()


def retained(node, *filters):
    """Returns the retained values that a new subscriber gets, by topic. A value that no route takes marks their end,
    so no filter may be "#"."""
    client, values = connect(node).publish("end", b"end", 1, retain=True), {}
    client.send(wire.subscribe(5, [(one, 1) for one in (*filters, "end")], client.new_id()))
    with client.socket:
        while "end" not in values:
            if (packet := client.receive()).type == "publish":
                if packet.retain:
                    values[packet.topic] = packet.payload.decode()
                if packet.qos:
                    client.send(wire.ack(wire.PUBACK, packet.id))
        client.ping()  # a close with unread input resets the connection, and the broker would lose the last PUBACK
    del values["end"]
    return values


def wait_retained(node, values, topics="shops/#"):
    def difference():
        return sorted(retained(node, topics).items() ^ values.items())
    wait_until(lambda: not difference(), WAIT, lambda: f"at {node.name}, missing or surplus: {difference()[:20]}", step=0.1)


class Sites:
    """The functions that make a node also start it. Apart from BROKER, all settings are defaults."""

    def __init__(self, net):
        self.net, self.issue = net, Pki(net, "authority").issue
        self.cables, self.clocks = {}, {}  # by the name of a node: its cables to the next nodes, and the error of its clock

    def addresses(self, name, nodes):
        self.cables[name] = [Cable(self.net.ports.take(), node.link_port) for node in nodes]
        return [f"127.0.0.1:{cable.port}" for cable in self.cables[name]]

    def datacenter(self, to=({"mqtt": "{topic}"},)):
        return self.start(self.net.node("dc", receiver={"peer": PEERS}, routes=[{"name": "all", "to": list(to)}], listener=True,
                                        broker=BROKER, tls=self.issue("dc")))

    def relay(self, to, name="relay-1"):
        """Returns a relay without a broker."""
        return self.start(self.net.node(name, receiver={"dir": None}, upstreams={"dc": self.addresses(name, [to])},
                                        routes=[{"name": "all", "to": ["dc"]}], tls=self.issue(name)))

    def gateway(self, *to, name="shop-1", down=("shops/{node}/#", "all/#"), **route):
        """`down`: the filters of its subscriptions. `route`: further keys of the route for the other direction."""
        upstream = {"addresses": self.addresses(name, to), "subscribe": [{"filter": one} for one in down] or None}
        routes = [{"name": "shops", "topics": [f"shops/{name}/#"], "to": ["dc"], **route}]
        return self.start(self.net.node(name, upstreams={"dc": upstream}, routes=routes, listener=True,
                                        broker=BROKER, tls=self.issue(name)))

    def start(self, node):
        offset = self.clocks.get(node.name)
        return node.launch(**(shifted_clock(offset) if offset else {})).wait_ready(WAIT)

    def wipe(self, node):
        """Stops the node. At its next start, it is a replacement with the same configuration and certificate."""
        node.stop()
        shutil.rmtree(node.data)
        node.data.mkdir()
        return node

    def cut(self, *nodes):
        for node in nodes:
            for cable in self.cables[node.name]:
                cable.cut()

    def mend(self, *nodes):
        for node in nodes:
            for cable in self.cables[node.name]:
                cable.open()

    def wait_subscribed(self, dc, *gateways):
        """Waits until both ends know the subscriptions, because a gateway behind a relay may not yet have noticed a new `dc`."""
        def subscribed():
            sessions = {row["clientid"] for row in dc.request("GET", "/clients").document["data"]
                        if row["connected"] and row["subscriptions_cnt"]}
            return all(f"$link/{one.name}" in sessions and one.status()["upstreams"][0]["commands_subscribed"]
                       for one in gateways)
        wait_until(subscribed, WAIT, lambda: str(dc.request("GET", "/clients").document), step=0.1)

    def close(self):
        for cables in self.cables.values():
            for cable in cables:
                cable.cut()
