"""Compared retained values take the same way, and need the same rights, as the messages that have set them."""
import contextlib

import pytest

from harness.devices import Device
from harness.reloads import changed, reload
from harness.sites import BROKER, WAIT, Sites, broker_at, publish, retained, wait_retained
from harness.waiting import wait_until

DOOR, LAMP, MARK = (f"shops/shop-1/{name}" for name in ("door", "lamp", "mark"))
TO_MQTT = [{"name": "all", "to": [{"mqtt": "{topic}"}]}]


@pytest.fixture
def sites(net):
    with contextlib.closing(Sites(net)) as made:
        yield made


def site(net, name, *routes, **upstreams):
    """Returns a node without TLS that publishes all that it receives."""
    return net.node(name, receiver={}, listener=True, broker=BROKER, routes=[*routes, *TO_MQTT], upstreams=upstreams)


def test_values_need_the_grant_of_topics_and_get_the_name_of_their_sender(net, sites):
    dc = net.node("dc", receiver={"peer": [{"name": "shop-*", "topics": ["shops/{node}/#"]}]}, listener=True,
                  routes=[{"name": "all", "to": [{"mqtt": "{sender}/{topic}"}]}], tls=sites.issue("dc")).start()
    gateway = sites.gateway(dc, down=(), topics=["other/#"])
    publish(gateway, {DOOR: "closed", "shops/shop-2/door": "forged"})
    reload(gateway, changed(gateway.tables, {"route": {"topics": ["shops/#"]}}))
    wait_retained(dc, {f"shop-1/{DOOR}": "closed"}, "+/shops/#")
    gateway.wait_idle(WAIT)
    assert retained(dc, "+/shops/#") == {f"shop-1/{DOOR}": "closed"} and gateway.total("dead_lettered") == 0  # once


def test_a_wider_grant_copies_the_values_that_were_refused(net, sites):
    dc = net.node("dc", receiver={"peer": [{"name": "shop-*", "topics": [DOOR]}]}, listener=True, routes=TO_MQTT,
                  tls=sites.issue("dc")).start()
    gateway = sites.gateway(dc, down=(), topics=["other/#"])
    publish(gateway, {DOOR: "closed", LAMP: "ON"})
    reload(gateway, changed(gateway.tables, {"route": {"topics": ["shops/#"]}}))
    wait_retained(dc, {DOOR: "closed"})
    dc.tables["receiver"]["peer"][0]["topics"].append(LAMP)
    reload(dc, dc.tables)
    wait_retained(dc, {DOOR: "closed", LAMP: "ON"})


def test_a_new_strip_copies_the_commands_to_their_new_topics(sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, topics=["other/#"])
    publish(dc, {LAMP: "ON"})
    wait_retained(gateway, {LAMP: "ON"})
    gateway.tables["upstream"][0]["subscribe"][0]["strip"] = "shops/{node}/"
    reload(gateway, gateway.tables)
    wait_retained(gateway, {"lamp": "ON"}, "lamp")


def test_a_route_does_not_offer_the_state_of_its_own_link(sites):
    """The gateway's "0" from before the reconnect would replace the "1" of the datacenter."""
    dc = sites.datacenter()
    gateway = sites.gateway(dc, down=())
    gateway.tables["upstream"][0]["state_topic"] = state = "shops/shop-1/state"
    gateway.write_config()
    for number in range(3):
        gateway.restart()
        publish(gateway, {MARK: str(number)})
        wait_retained(dc, {state: "1", MARK: str(number)})
        gateway.wait_idle(WAIT)
    wait_retained(dc, {state: "1", MARK: "2"})


def test_a_value_from_another_site_is_offered_under_the_site_of_its_origin(net, sites):
    far = net.node("far", receiver={}, listener=True, routes=[{"name": "all", "to": [{"mqtt": "{origin}/{topic}"}]}])
    middle = site(net, "middle", {"name": "on", "topics": ["shops/#"], "to": ["far"]}, far=[far.link])
    first = net.node("first", listener=True, upstreams={"middle": [middle.link]},
                     routes=[{"name": "up", "topics": ["other/#"], "to": ["middle"]}])
    net.start()
    publish(first, {DOOR: "closed"})
    publish(middle, {LAMP: "ON"})
    reload(first, changed(first.tables, {"route": {"topics": ["shops/#"]}}))
    expected = {f"first/{DOOR}": "closed", f"middle/{LAMP}": "ON"}
    wait_retained(far, expected, "+/shops/#")
    first.stop()
    middle.restart()
    wait_retained(sites.wipe(far).start(), expected, "+/shops/#")


def test_three_sites_that_send_everything_to_each_other_agree(net):
    nodes = [site(net, name) for name in "abc"]
    net.start()
    values = {f"shops/{node.name}/{number}": node.name for node in nodes for number in range(30)}
    for node in nodes:
        publish(node, {topic: text for topic, text in values.items() if text == node.name})
    for node in nodes:
        others = [other for other in nodes if other is not node]
        node.tables["upstream"] = [{"name": other.name, "addresses": [other.link]} for other in others]
        node.tables["route"].insert(0, {"name": "mesh", "topics": ["shops/#"], "to": [other.name for other in others]})
        reload(node, node.tables)
    for node in nodes:
        wait_retained(node, values)
    publish(nodes[0], dict.fromkeys([topic for topic, text in values.items() if text == "b"], ""))
    left = {topic: text for topic, text in values.items() if text != "b"}
    for node in nodes:
        wait_retained(node, left)
    for node in nodes:
        node.restart()
    publish(nodes[1], {MARK: "last"})
    for node in nodes:
        wait_retained(node, {**left, MARK: "last"})
        node.wait_idle(WAIT)


def test_a_new_subscriber_gets_the_values_of_a_route_that_forwards_only_subscribed_topics(net, sites):
    dc = sites.datacenter()
    gateway = sites.gateway(dc, down=(), forward="subscribed")
    wait_until(lambda: gateway.status()["upstreams"][0]["wanted_filters"] == 0, WAIT, gateway.status)
    publish(gateway, {DOOR: "7"})
    assert gateway.total("in") == 0
    with contextlib.ExitStack() as stack:
        stack.callback((reader := Device(broker_at(dc.mqtt_port), "reader", [DOOR])).stop)
        reader.wait(lambda: reader.received == [(DOOR, 7)])


def test_the_members_of_a_cluster_share_the_versions_and_the_deletions(net, sites, make_cluster):
    cluster = make_cluster("ab", route=TO_MQTT)
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}"}
        node.write_config()
    sites.issue = cluster.start().certificate
    a, b = cluster
    gateway = net.node("shop-1", listener=True, upstreams={"dc": [a.tables["receiver"]["link"]]}, tls=sites.issue("shop-1"),
                       routes=[{"name": "up", "topics": ["other"], "to": ["dc"]}]).start()
    publish(gateway, {DOOR: "open", LAMP: "ON", MARK: "compared"})
    reload(gateway, changed(gateway.tables, {"route": {"topics": [DOOR, LAMP]}}))
    wait_retained(b, {DOOR: "open", LAMP: "ON"})
    publish(a, {DOOR: "", LAMP: "OFF"})
    wait_retained(b, {LAMP: "OFF"})
    b.restart()
    reload(gateway, changed(gateway.tables, {"route": {"topics": ["shops/#"]},
                                             "upstream": {"addresses": [b.tables["receiver"]["link"]]}}))
    for node in cluster:
        wait_retained(node, {LAMP: "OFF", MARK: "compared"})
