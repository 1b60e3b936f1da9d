"""Nodes that keep copies of each other's events, wills and devices (recorded_backlogs.py)."""
import base64
import contextlib
import shutil
import socket
import subprocess
import tomllib

from harness import devices, link, managed, readers, senders, sites, wire
from harness.appending import append, audited, text_of, wait_lines, wait_total
from harness.fleet_devices import Devices
from harness.fleet_verbs import must
from harness.foreign_broker import Mosquitto
from harness.http_hook import Hook
from harness.pki import Pki
from harness.recorded_fleet import write_key
from harness.recorded_nodes import Backlog
from harness.recorded_site import FOREVER, messages_of, numbers, publish, resume, subscribe
from harness.waiting import wait_until


class Letters(Backlog):
    """A relay has a dead letter in each of two routes, and their sender keeps a copy of each."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.repaired, self.arrived = False, []
        hook = Hook(self.respond, self.net.ports.take())
        self.servers.callback(hook.stop)
        routes = [{"name": "removed", "categories": ["removed"], "to": ["out"]}, {"name": "all", "to": ["out"]}]
        self.relay = self.net.node("relay", receiver={"dir": None}, routes=routes,
                                   upstreams={"out": {"protocol": "http", "addresses": [hook.url()]}})
        self.edge = senders.input_node(self.net, "http", routes=[{"name": "all", "to": ["next"]}],
                                       tables={"upstreams": {"next": [self.relay.link]}})

    def respond(self, request):
        if self.repaired:
            self.arrived += request.body.decode().splitlines()
        return 200 if self.repaired else 400, b""

    def copied_bytes(self):
        return self.edge.status()["upstreams"][0]["letter_copy_bytes"]

    def fill(self):
        self.net.start()
        facts = {}
        for text in ("removed", "kept"):
            before = self.copied_bytes()
            assert senders.post(self.edge, f"/events/{text}", text_of([text])).status == 200
            wait_until(lambda before=before: self.copied_bytes() > before, 60, self.edge.status)
            facts = facts or {"letter": must(self.relay, "dead-letter", "list")["data"][0]["id"]}
        self.net.stop()
        return facts

    def check(self, facts):
        relay = self.relay
        self.net.start()
        both = wait_until(self.copied_bytes, 30, self.edge.status)
        must(relay, "dead-letter", "remove", facts["letter"])
        wait_until(lambda: 0 < self.copied_bytes() < both, 60, "the relay reports the end of a letter")
        relay.kill()
        shutil.rmtree(relay.data)
        self.repaired = True
        relay.start()
        wait_until(lambda: self.arrived and not self.copied_bytes(), 60, self.edge.status)
        assert self.arrived == ["kept"]


class Doubts(Backlog):
    """An origin has resumed from a snapshot of its memory. The receiver takes its new lines for copies, without a proof."""
    ORIGIN = b"an origin's id.."

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.far = self.net.receiver()
        self.first, self.second = (self.net.relay(name, [self.far]) for name in ("first", "second"))

    def places(self):
        return [*super().places(), self.far.events_dir]

    @staticmethod
    def lines(word, first, count):
        return b"".join(b"%s %04d\n" % (word, number) for number in range(first, first + count))

    def send(self, relay, lines, position=0):
        with contextlib.closing(link.Peer.resumed(relay.link_port, self.ORIGIN)) as peer:
            peer.send_events(link.events("log", lines, position, peer.node))
            peer.wait_for(link.ACK)

    def fill(self):
        self.net.start()
        self.send(self.first, self.lines(b"old", 0, 100) + self.lines(b"was", 100, 100))
        wait_lines(self.far, "log", 200)
        self.send(self.second, self.lines(b"old", 0, 100) + self.lines(b"new", 100, 10))
        wait_total(self.second, "delivered", 110)
        self.net.stop()
        return {}

    def check(self, _):
        self.net.start()
        self.send(self.second, self.lines(b"new", 110, 100), len(self.lines(b"old", 0, 110)))
        sent = self.lines(b"old", 0, 100) + self.lines(b"was", 100, 100) + self.lines(b"new", 100, 110)
        wait_until(lambda: set(readers.lines_so_far(self.far.events_dir, "log")) == set(sent.splitlines()), 120, self.far.status)


class Failover(Backlog):
    """The relay of a log has failed with lines that are not at the far end, so the edge has moved the log to the other one."""
    STEP = 20

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.far = self.net.receiver()
        self.relays = [self.net.relay(name, [self.far]) for name in ("one", "two")]
        self.edge = self.net.edge("edge", self.relays, agent={"rotate_age": "30d"})
        self.source = self.edge.source_dir / "app/1.log"
        self.fix_identity(self.source)

    def places(self):
        return [*super().places(), self.edge.source_dir]

    def write(self, step):
        append(self.source, text_of(range(step * self.STEP, (step + 1) * self.STEP)))
        wait_total(self.edge, "delivered", (step + 1) * self.STEP, 90)

    def fill(self):
        for node in (*self.relays, self.edge):
            node.start()
        self.write(0)
        max(self.relays, key=lambda relay: relay.total("in")).kill()
        self.write(1)
        wait_until(lambda: self.has_stored(b"u/away/") and self.has_stored(b"u/moved/"), 90, self.edge.log, step=0.5)
        self.net.stop()
        return {}

    def check(self, _):
        self.net.start()
        self.write(2)
        assert sorted(map(int, wait_lines(self.far, "app", 3 * self.STEP, 60))) == list(range(3 * self.STEP))
        audited(self.edge)


class Wills(Backlog):
    """A datacenter knows the will of a device whose gateway is behind a relay. It has published messages with QoS 0."""
    LAMP, LEVEL = "shops/shop-1/lamp", "shops/shop-1/level"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        issue = Pki(self.net, "authority").issue
        self.dc = self.net.node("dc", receiver={"dir": None}, listener=True, tls=issue("dc"),
                                routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}])
        self.relay = self.net.relay("relay-1", [self.dc], tls=issue("relay-1"))
        self.gateway = self.net.node("shop-1", upstreams={"dc": [self.relay.link]}, listener=True, tls=issue("shop-1"),
                                     routes=[{"name": "shops", "topics": ["shops/#"], "to": ["dc"]}])
        self.dc.host = self.gateway.host = "127.0.0.1"

    def wait_wills(self, count):
        wait_until(lambda: self.dc.status()["mqtt"]["remote_wills"] == count, 60, self.dc.log)

    def fill(self):
        self.net.start()
        subscribe(self.dc, "display", "shops/#")
        display = resume(self.dc, "display")
        lamp = devices.connect(self.gateway, "lamp", props=FOREVER, will={"topic": self.LAMP, "payload": "0", "qos": 1})
        self.wait_wills(1)
        lamp.send(*(wire.publish(5, self.LEVEL, str(number), 0) for number in range(1, 6)))
        assert numbers(messages_of(display, 5)) == list(range(1, 6))
        display.disconnect()
        self.gateway.kill()
        self.relay.kill()
        self.dc.kill()
        lamp.drop()
        return {}

    def check(self, _):
        self.dc.start()
        self.wait_wills(1)
        self.relay.start()
        publish(self.gateway.start(), self.LEVEL, [6])
        self.wait_wills(0)
        assert sorted(numbers(messages_of(resume(self.dc, "display"), 2))) == [0, 6], "the will, and no message again"


class Bridge(Backlog):
    """A bridged broker has begun a new session, and has not acknowledged the copy of a retained value."""
    VALUES = {"shops/lamp": "on"}

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.hq = sites.broker_at(self.net.ports.take())
        upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.hq.mqtt_port}"], "client_id": "bridge",
                    "mqtt_version": "3.1.1"}
        self.node = self.net.node("gw", upstreams={"hq": upstream}, listener=True,
                                  routes=[{"name": "up", "topics": ["shops/#"], "to": ["hq"]}])

    def start_broker(self):
        broker = Mosquitto(self.net.folder, self.hq.mqtt_port)
        self.servers.callback(broker.end)
        self.hq.name = "hq"
        return broker

    def fill(self):
        broker = self.start_broker()
        sites.publish(self.node.start(), self.VALUES)
        wait_total(self.node, "delivered", 1)
        broker.kill()
        with socket.create_server(("127.0.0.1", self.hq.mqtt_port)) as silent:
            silent.settimeout(60)
            with silent.accept()[0] as session:
                session.sendall(b"\x20\x02\x00\x00")  # CONNACK without a session
                heard = b""
                while b"shops/lamp" not in heard:
                    heard += (part := session.recv(4096))
                    assert part
                self.node.kill()
        return {}

    def check(self, _):
        self.start_broker()
        devices.connect(self.hq, "bridge", v=4).disconnect()  # so only the stored mark makes the node send the value
        self.node.start()
        sites.wait_retained(self.hq, self.VALUES)


class Takeover(Backlog):
    """The second datacenter has copied a fleet with devices, one of them revoked, and has taken over."""
    TEMPLATE = managed.TEMPLATE + '[[upstream]]\nname = "sin"\naddresses = ["sin.example:3706"]\n'

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.shops = managed.Fleet(self.net)
        self.servers.callback(self.shops.end)
        self.devices = Devices(self.shops)

    def add_nodes(self, own_table, invitation):
        """`own_table` and `invitation` are functions of the first manager."""
        shops = self.shops
        fra = shops.add_manager()
        table = own_table(fra)
        upstreams = {"fra": [fra.link]} if "upstream" in table else None
        self.sin = self.net.node("sin", receiver={}, routes=managed.TO_FILES, tls=shops.pki.issue("sin"), fleet=table,
                                 upstreams=upstreams)
        self.shop = write_key(shops.add_gateway("shop-1", invitation=invitation(fra)))
        self.shop.tables["listener"] = [{"bind": f"127.0.0.1:{self.net.ports.take()}", "allow_anonymous": False}]
        self.shop.host = "127.0.0.1"
        self.shop.write_config()
        return fra

    def admitted(self):
        def admits(name):
            client = devices.try_connect(self.shop, name, durable=False, user=name, password=f"recorded {name}")
            client.drop()
            return client.connack.reason == 0
        return [name for name in ("till", "stolen") if admits(name)]

    def listed(self, manager):
        return {name: row["state"] for name, row in self.devices.rows(at=manager).items()}

    def fill(self):
        shops, seed = self.shops, {}
        standby = {**tomllib.loads((shops.folder / "relay.toml").read_text())["fleet"], "upstream": "fra", "poll": "1s"}

        def invite(fra):
            fra.start()
            seed.update(shops.invite("shop-1", "--allow", "config"))
            return seed
        fra = self.add_nodes(lambda _: standby, invite)
        managed.wait_enrolled(self.shop.start())
        shops.roll_out([self.shop], template=self.TEMPLATE)
        self.devices.save_keys()
        self.devices.apply("import", text="gateway,name,credential,password\n" + "".join(
            f"shop-1,{name},password,recorded {name}\n" for name in ("till", "stolen")))
        self.devices.settle()
        self.devices.revoke("shop-1", "stolen")
        self.devices.settle()
        assert self.admitted() == ["till"]
        self.devices.wait("shop-1/till", state="offline")
        wait_until(lambda: len(self.devices.rows(at=self.sin)) == 2, 60, self.sin.start().log, step=0.2)
        signed = subprocess.check_output([self.net.program, "fleet", "takeover", "sin", "--fleet", shops.folder,
                                          "--address", self.sin.link], text=True)
        must(self.sin, "fleet", "promote", text=signed)
        fra.wait_log("fleet_manager_changed", 60)
        facts = {"issuers": shops.table["issuers"], "keys": shops.table["keys"], "seed": seed["configuration"],
                 "listed": self.listed(fra)}
        self.net.stop()
        managed.files_of(self.shop)["key"].unlink()
        key = shops.table["manager"]["issuer_key"]
        assert not self.has_stored(key.encode()) and not self.has_stored(base64.b64decode(key))
        return facts

    def check(self, facts):
        shops = self.shops
        for member in ("issuers", "keys"):
            shops.table[member] += facts[member]
        fra = self.add_nodes(lambda _: shops.table, lambda fra: {"configuration": facts["seed"],
                                                                 "authorities": fra.tables["tls"]["ca"].read_text()})
        self.shop.start()
        assert self.admitted() == ["till"]
        self.shop.stop()
        assert self.listed(fra.start()) == facts["listed"]
        refused = fra.command("fleet", "devices", "revoke", "shop-1", "till", "-c", fra.config_path)
        assert refused.returncode != 0 and "sin" in refused.stderr, refused
        fra.stop()
        self.sin.start()
        assert must(self.sin, "fleet", "devices", "revoke", "shop-1", "till")["changed"]
        assert not must(self.sin, "fleet", "devices", "revoke", "shop-1", "stolen")["changed"]
