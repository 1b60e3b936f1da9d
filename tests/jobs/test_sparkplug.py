"""A real Sparkplug B edge node at a gateway, and its host application in the datacenter (harness/sparkplug_nodes.js). The
link between them has the configuration of docs/clients.md."""
import contextlib
import json
import random
import tomllib

import pytest

from harness.net import Net
from harness.node import binary
from harness.pki import Pki
from harness.recipes import Recipe
from harness.sites import BROKER, WAIT, Cable, retained
from harness.sparkplug import BIRTH, Program
from harness.waiting import wait_until


@pytest.fixture
def nodes(tmp_path):
    """The datacenter, the gateway, and the cable between them. Only the datacenter runs."""
    net = Net(binary(), tmp_path, random.Random())
    issue = Pki(net, "authority").issue
    here, there = map(tomllib.loads, Recipe("Sparkplug", "clients.md").toml[1:])
    dc = net.node("dc", receiver={"dir": None, **there["receiver"]}, routes=there["route"], listener=True, tls=issue("dc"),
                  broker=BROKER)
    cable = Cable(net.ports.take(), dc.link_port)
    gateway = net.node("shop-17", upstreams={"dc": {**here["upstream"][0], "addresses": [f"127.0.0.1:{cable.port}"]}},
                       routes=here["route"], listener=True, tls=issue("shop-17"), broker=BROKER)
    yield dc.start(), gateway, cable
    cable.cut()
    net.end()


def is_online(node):
    return json.loads(retained(node, "spBv1.0/STATE/+").get("spBv1.0/STATE/scada", "{}")).get("online")


def test_a_host_application_follows_an_edge_node_at_another_site(nodes):
    dc, gateway, _ = nodes
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(contextlib.closing(Program("host", dc.mqtt_port, dc.folder)))
        wait_until(lambda: is_online(dc), WAIT, "the host application is online")
        gateway.start()
        wait_until(lambda: is_online(gateway), WAIT, "the gateway has the retained STATE")
        edge = stack.enter_context(contextlib.closing(Program("edge", gateway.mqtt_port, gateway.folder)))
        assert edge.wait_lines(1) == [{"online": True, "retain": True}]

        for births in range(1, 5):
            if births > 1:
                print("rebirth", file=host.process.stdin, flush=True)
            seen = host.wait_lines(births * len(BIRTH))[(births - 1) * len(BIRTH):]
            assert [one["seq"] for one in seen] == [number % 256 for number in range(len(BIRTH))]
            assert [(one["type"], one.get("device")) for one in seen] == BIRTH

        edge.process.kill()
        (death,) = host.wait_lines(4 * len(BIRTH) + 1)[4 * len(BIRTH):]
        assert (death["type"], death["bdSeq"]) == ("NDEATH", seen[0]["bdSeq"]) and death["bdSeq"] is not None
        host.process.kill()
        wait_until(lambda: is_online(gateway) is False, WAIT, "the will of the host application is retained at the gateway")


def test_a_host_application_sees_a_death_and_a_new_birth_across_a_cut(nodes):
    dc, gateway, cable = nodes
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(contextlib.closing(Program("host", dc.mqtt_port, dc.folder)))
        wait_until(lambda: is_online(dc), WAIT, "the host application is online")
        gateway.start()
        wait_until(lambda: is_online(gateway), WAIT, "the gateway has the retained STATE")
        stack.enter_context(contextlib.closing(Program("edge", gateway.mqtt_port, gateway.folder)))
        birth = host.wait_lines(len(BIRTH))[0]

        cable.cut()
        (death,) = host.wait_lines(len(BIRTH) + 1)[len(BIRTH):]
        assert (death["type"], death["bdSeq"]) == ("NDEATH", birth["bdSeq"])
        assert is_online(gateway)

        cable.open()
        seen = host.wait_lines(2 * len(BIRTH) + 2)[len(BIRTH) + 1:]
        assert [(one["type"], one.get("device")) for one in seen[:len(BIRTH) + 1]] == [("NDEATH", None), *BIRTH]
