"""The fleet of a node as its API lists it, and a relay that makes up the reports of many gateways."""
import hashlib
import os
import struct

from harness import link
from harness.waiting import wait_until

REPORT = 22
WATCH = {"watch": [{"name": "shop-*", "silent_after": "15s"}]}


def gateways(node, query=""):
    answer = node.request("GET", f"/fleet/gateways?limit=500&{query}")
    assert answer.status == 200, answer
    return {row["name"]: row for row in answer.document["data"]}


def wait_states(node, expected, seconds=60):
    """Waits until the node lists exactly these gateways, in these states."""
    def states():
        return {name: row["state"] for name, row in gateways(node).items()}
    wait_until(lambda: states() == expected, seconds, lambda: f"{node.name}: {states()}", step=0.2)


def verb(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def alarms(node):
    return sorted((alarm["code"], alarm["about"]) for alarm in node.status()["alarms"]
                  if alarm["code"].startswith(("gateway", "fleet")))


def report(name, origin=None, site="site", age=0, lag=0, version="0.2.0", alarm=None, disk=2**30, certificate=None):
    """Returns a REPORT with one route. Without a version, it is that of release 0.1.0."""
    origin = origin or hashlib.sha256(repr(name).encode()).digest()[:16]
    route = link.sized("all") + link.sized("dc") + b"\0\0\0" + b"".join(map(link.varint, (100 * lag, 0, 600, 1000 * lag, 0)))
    body = origin + link.sized(name) + link.sized(site) + os.urandom(8) + struct.pack("<IBB", 1000 * age, 1, 0) + b"\1" + route
    if version is not None:
        body += link.sized(version) + link.sized("arm64")
        body += b"".join(map(link.varint, (3600, disk + 1, 0 if certificate is None else certificate + 1)))
        body += b"\1\1" + link.sized(alarm) + b"\2" + link.sized(alarm) if alarm else b"\0\0"
    return link.frame(REPORT, body)


def pass_on(peer, *reports):
    """Returns when the node has read the reports."""
    peer.send(b"".join(reports) + link.frame(link.PING, bytes(8)))
    peer.wait_for(link.PONG)


def relay_of(node, name):
    peer = link.Peer(node.link_port, 60)
    assert peer.greet(name=name, site=name)[0] == link.HELLO
    return peer
