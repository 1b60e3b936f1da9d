"""Each link has a retained state at both ends. Applications are Paho clients."""
import contextlib

import pytest
from harness.fleet_verbs import must
from harness.reloads import changed, reload
from harness.shops import RELAY, TO_MQTT, Shops, grant, wait_subscribed
from harness.waiting import wait_until

STATE = "gateways/shop-1/state"
OF_GATEWAY = "$SYS/broker/connection/shop-1/state"
OF_LINK = "$SYS/broker/connection/shop-1-dc/state"


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def gateway_of(shops, *to, name="shop-1", **keys):
    upstream = {"addresses": [one.link for one in to], "state_topic": "gateways/{node}/state", **keys}
    return shops.net.node(name, upstreams={"dc": upstream}, listener=True, tls=shops.issue(name),
                          routes=[{"name": "up", "topics": ["shops/#"], "to": ["dc"]}]).start()


class Watcher:
    def __init__(self, shops, node):
        self.client = shops.client(node, "gateways/#")
        self.client.subscribe("$SYS/broker/connection/#", 1)

    def history(self, topic):
        return [one.payload for one in list(self.client.messages) if one.topic == topic]

    def wait(self, payload, *topics):
        wait_until(lambda: all(self.history(topic)[-1:] == [payload] for topic in topics), 90,
                   lambda: str([(one.topic, one.payload) for one in self.client.messages]))


def test_both_ends_see_a_link_fail_and_return(shops):
    dc = shops.datacenter()
    gateway = gateway_of(shops, dc)
    there = Watcher(shops, dc)
    there.wait(b"1", STATE, OF_GATEWAY)
    gateway.kill()
    there.wait(b"0", STATE, OF_GATEWAY)
    here = Watcher(shops, gateway.start())
    there.wait(b"1", STATE, OF_GATEWAY)
    here.wait(b"1", STATE, OF_LINK)
    assert there.history(STATE) == [b"1", b"0", b"1"]

    dc.stop()
    here.wait(b"0", STATE, OF_LINK)
    gateway.kill()  # while the datacenter cannot notice it
    there = Watcher(shops, dc.start())
    there.wait(b"0", STATE, OF_GATEWAY)
    must(dc, "fleet", "forget", "shop-1")
    there.wait(b"", STATE, OF_GATEWAY)


def test_a_plain_link_has_a_state_without_any_setting(net, shops):
    dc = net.receiver("dc", listener=True)
    gateway = net.node("shop-1", upstreams={"dc": [dc.link]}, listener=True,
                       routes=[{"name": "up", "topics": ["#"], "to": ["dc"]}])
    net.start()
    Watcher(shops, gateway).wait(b"1", OF_LINK)
    Watcher(shops, dc).wait(b"1", OF_GATEWAY)
    late = Watcher(shops, dc)
    late.wait(b"1", OF_GATEWAY)
    assert late.client.messages[0].retain and gateway.route("up")["in"] == 0  # once


def test_the_state_passes_a_relay(shops):
    dc = shops.datacenter(RELAY)
    gateway = gateway_of(shops, shops.relay(dc))
    there = Watcher(shops, dc)
    there.wait(b"1", STATE, OF_GATEWAY, "$SYS/broker/connection/relay/state")
    gateway.kill()
    there.wait(b"0", STATE, OF_GATEWAY)


def test_the_topic_obeys_the_grant_and_state_remote_and_is_no_command(shops):
    peer = {"name": "shop-*", "topics": ["gateways/{node}/#"], "commands": ["gateways/#"], "command_expiry": "1h"}
    dc = shops.datacenter(peer)
    there = Watcher(shops, dc)
    commanded = shops.gateway(dc, name="shop-5", subscribe=[{"filter": "gateways/#"}])
    wait_subscribed(commanded)
    device = shops.client(commanded, "gateways/#")
    gateway_of(shops, dc, name="shop-2", state_topic=STATE)
    gateway_of(shops, dc, name="shop-3", state_topic=OF_GATEWAY)
    private = gateway_of(shops, dc, name="shop-4", state_remote=False)
    for name in "shop-2", "shop-3":
        dc.wait_log(f"state_topic_refused.*{name}", 60)
    there.wait(b"1", "$SYS/broker/connection/shop-4/state")
    Watcher(shops, private).wait(b"1", "gateways/shop-4/state")
    assert not [topic for topic in there.client.topics() if topic.startswith("gateways/") or topic == OF_GATEWAY]

    grant(dc, {**peer, "topics": ["gateways/#"]})
    there.wait(b"1", STATE)
    reload(private, changed(private.tables, {"upstream": {"state_remote": True}}))
    there.wait(b"1", "gateways/shop-4/state")
    reload(private, private.tables)
    there.wait(b"", "gateways/shop-4/state")
    shops.client(dc).publish("gateways/end", b"end", 1)
    wait_until(lambda: b"end" in device.payloads(), 60)
    assert device.payloads() == [b"end"]


def test_a_cluster_has_one_state_while_any_member_has_the_gateway(net, shops, make_cluster):
    cluster = make_cluster("abc", route=TO_MQTT)
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}"}
        node.write_config()
    shops.issue = cluster.start().certificate
    a, b, c = cluster
    there = Watcher(shops, c)
    gateway, only_at_a = gateway_of(shops, a, b), gateway_of(shops, a, name="shop-2")
    there.wait(b"1", STATE, OF_GATEWAY, "gateways/shop-2/state")
    wait_until(lambda: b.status()["receiver"]["connections"], 60)
    gateway_of(shops, a, name="later")  # with its row, b has pulled the earlier changes of a, such as the topic of shop-2
    wait_until(lambda: "later" in b.command("fleet", "list", "-c", b.config_path).stdout, 60)
    a.kill()
    there.wait(b"0", "gateways/shop-2/state")
    assert only_at_a.running()
    assert set(there.history(STATE) + there.history(OF_GATEWAY)) == {b"1"}, (there.history(STATE), there.history(OF_GATEWAY))
    gateway.kill()
    there.wait(b"0", STATE, OF_GATEWAY)


@pytest.mark.parametrize("topic, text", [("a/{topic}", "only {site} and {node}"), ("a/#", "does not make a topic"),
                                         ("a" * 300, "at most 256 bytes")], ids=["placeholder", "wildcard", "long"])
def test_a_wrong_state_topic_is_an_error(net, topic, text):
    node = net.edge("gw", [net.receiver()], upstream={"state_topic": topic})
    done = node.command("config", "check", "-c", node.config_path)
    assert done.returncode != 0 and text in done.stdout + done.stderr
