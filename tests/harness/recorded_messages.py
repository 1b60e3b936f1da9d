"""Backlogs of MQTT messages (recorded_backlogs.py)."""
import os
import shutil
import unittest.mock

from harness import previous, sites
from harness.client import Client
from harness.cluster import LOSSLESS, Cluster
from harness.devices import connect, wire
from harness.pki import Pki
from harness.recorded_nodes import Backlog
from harness.recorded_site import FOREVER, messages_of, numbers, publish, resume, stored_numbers, subscribe
from harness.waiting import wait_until


class Commands(Backlog):
    """Commands wait for a device at its gateway, and for the gateway in the datacenter. They are retained, because all others
    expire at a node that cannot tell how long it was down, and no replay can confirm its clock."""
    DOOR = "shops/shop-1/door"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        issue = Pki(self.net, "authority").issue
        grant = {"name": "shop-*", "commands": ["shops/{node}/#"], "command_expiry": "1h"}
        self.dc = self.net.node("dc", receiver={"dir": None, "peer": [grant]},
                                routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}], listener=True, tls=issue("dc"))
        upstream = {"addresses": [self.dc.link], "subscribe": [{"filter": "shops/{node}/#"}]}
        self.gateway = self.net.node("shop-1", upstreams={"dc": upstream}, listener=True, tls=issue("shop-1"),
                                     routes=[{"name": "up", "topics": ["up"], "to": ["dc"]}])
        self.dc.host = self.gateway.host = "127.0.0.1"

    def send(self, chosen):
        for number in chosen:
            publish(self.dc, f"{self.DOOR}/{number}", [number], retain=True)

    def wait_queued(self, count):
        wait_until(lambda: self.gateway.request("GET", "/clients/device").document["mqueue_len"] >= count, 60, self.gateway.log)

    def fill(self):
        self.dc.start()
        subscribe(self.gateway.start(), "device", f"{self.DOOR}/#")
        wait_until(lambda: self.gateway.status()["upstreams"][0]["commands_subscribed"], 60, self.gateway.log)
        self.send(range(5))
        self.wait_queued(5)
        self.gateway.kill(mid_flight=True)
        self.send(range(5, 10))
        self.dc.kill(mid_flight=True)
        return {}

    def check(self, _):
        self.net.start()
        publish(self.dc, self.DOOR, [10])
        self.wait_queued(11)
        assert numbers(messages_of(resume(self.gateway, "device"), 11)) == list(range(11))


class Peers(Backlog):
    """Node a has begun to move a long queue to node b, and keeps messages for a subscription that it does not know."""
    QUEUED = 2100  # more than a move copies

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.cluster = Cluster(self.net, "ab", **LOSSLESS)
        self.servers.callback(self.cluster.end)

    def fill(self):
        a, b = self.cluster.start()
        subscribe(a, "mover", "q")
        publisher = connect(a, "publisher", durable=False)
        for first in range(0, self.QUEUED, 20):
            publisher.send(*(wire.publish(5, "q", str(n), 1, pid=n + 1) for n in range(first, first + 20)))
            for _ in range(20):
                publisher.expect("puback")
        self.cluster.wait_agreed()
        a.freeze(mid_flight=True)
        mover = Client(b.mqtt_port, 5, b.host).send(wire.connect(5, "mover", clean=False, props=FOREVER))
        subscribe(b, "late", "kept")  # its SUBACK waits for the lease of node a, and by then the claim is on its way
        b.kill(mid_flight=True)
        mover.drop()
        a.thaw()
        wait_until(lambda: a.view()["sessions_moved_out"] == 1, 60, a.view)
        a.wait_peer(b, "down")
        publish(a, "kept", range(5))
        wait_until(lambda: a.view()["kept_bytes"] > 0, 60, a.view)
        a.kill(mid_flight=True)
        return {}

    def check(self, _):
        _, b = self.cluster.start()
        self.cluster.wait_drained()
        late = resume(b, "late")
        assert numbers(messages_of(late, 5)) == list(range(5))
        mover = resume(b, "mover")
        assert numbers(mover.message() for _ in range(self.QUEUED)) == list(range(self.QUEUED))


class Mirror(Backlog):
    """A gateway mirrors its topics to a datacenter. That one has forgotten a deletion after 30 days, and keeps messages for a
    clean session that has not returned since its start. Further messages wait at the gateway."""
    OLD, LAMP, BELL = (f"shops/shop-1/{name}" for name in ("old", "lamp", "bell"))

    def __init__(self, *arguments):
        super().__init__(*arguments)
        issue = Pki(self.net, "authority").issue
        self.dc = self.net.node("dc", receiver={"dir": None, "peer": sites.PEERS}, listener=True, tls=issue("dc"),
                                routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}])
        self.gateway = self.net.node("shop-1", upstreams={"dc": [self.dc.link]}, listener=True, tls=issue("shop-1"),
                                     routes=[{"name": "shops", "topics": ["shops/#"], "to": ["dc"]}])
        self.dc.host = self.gateway.host = "127.0.0.1"

    def display(self):
        client = connect(self.dc, "display", durable=False)
        client.subscribe(self.BELL, 1)
        return client

    def fill(self):
        dc, gateway = self.dc.start(), self.gateway.start()
        sites.publish(gateway, {self.OLD: "deleted"})
        sites.wait_retained(dc, {self.OLD: "deleted"})
        sites.publish(dc, {self.OLD: ""})
        self.net.stop()
        self.now += 31 * previous.DAY
        self.servers.enter_context(previous.clock_at(self.now))
        with unittest.mock.patch.dict(os.environ, FAKETIME_DONT_FAKE_MONOTONIC="0"):  # the node believes its downtime
            dc.start()
        wait_until(lambda: self.has_stored(b"m/t/"), 90, "the horizon of deletions", step=0.5)
        dc.restart()
        with self.display().socket:
            wait_until(lambda: self.has_stored(b"m/j/s/"), 60, "the subscription", step=0.2)
            dc.restart()
        publish(gateway.start(), self.BELL, range(5))
        gateway.wait_idle()
        dc.stop()
        publish(gateway, self.BELL, range(5, 10))
        sites.publish(gateway, {self.LAMP: "on"})
        gateway.kill(mid_flight=True)
        return {}

    def check(self, _):
        self.net.start()
        sites.wait_retained(self.dc, {self.LAMP: "on"})
        assert numbers(messages_of(self.display(), 10)) == list(range(10))
        self.gateway.wait_idle()
        assert sites.retained(self.dc, "shops/#") == {self.LAMP: "on"}
        assert [node.status()["mqtt"]["damaged_records"] for node in self.net.nodes] == [0, 0]  # once


class Evacuation(Backlog):
    """Node a is being evacuated, has deleted a retained message while node b was away, and has taken over the copy of a
    spool. A publisher waits for the far acknowledgement of a message with QoS 2."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.far = self.net.receiver()
        routes = [{"name": "events", "topics": ["events"], "to": ["far"], "spool": {"copies": 2}},
                  {"name": "pay", "topics": ["pay"], "to": ["far"], "ack": "far"}]
        self.cluster = Cluster(self.net, "ab", **LOSSLESS, route=routes,
                               upstream=[{"name": "far", "addresses": [self.far.link], "tls": False}])
        self.servers.callback(self.cluster.end)

    def places(self):
        return [node.data for node in self.cluster]

    def fill(self):
        a, b = self.cluster.start()
        publish(b, "events", range(5))
        wait_until(lambda: b.view()["spool_copies_missing"] == 0 and a.view()["spool_copies_held"] > 0, 60, b.view)
        b.kill(mid_flight=True)
        shutil.rmtree(b.data)
        b.data.mkdir()
        self.cluster.start()
        wait_until(lambda: a.view()["spool_copy_events_taken"] == 5, 60, a.view)
        sites.publish(a, {"state/deleted": "1", "state/kept": "2"})
        sites.wait_retained(b, {"state/deleted": "1", "state/kept": "2"}, "state/#")
        assert a.request("POST", "/load_rebalance/a/evacuation/start", {"wait_health_check": "1h"}).status == 200
        b.stop()
        sites.publish(a, {"state/deleted": ""})
        with connect(a, "payer", props=FOREVER).send(wire.publish(5, "pay", "1", 2, pid=5)).socket:
            wait_until(lambda: self.has_stored(b"m/f/"), 60, "the wait for the far end", step=0.2)
            a.stop()
        return {}

    def check(self, _):
        a, b = self.cluster
        self.far.start()
        self.cluster.start()
        assert a.request("GET", "/load_rebalance/status").document["process"] == "evacuation"
        assert stored_numbers(self.far, "events", 5) == list(range(5)) and stored_numbers(self.far, "pay", 1) == [1]
        sites.wait_retained(b, {"state/kept": "2"}, "state/#")
        assert [node.status()["mqtt"]["damaged_records"] for node in self.cluster] == [0, 0]  # once
