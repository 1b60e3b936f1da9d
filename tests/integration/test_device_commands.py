"""Commands go down links with TLS to devices behind gateways. Applications and devices are Paho clients."""
import contextlib
import time

import pytest

from harness.disks import alarm_codes, free_bytes, needs_root, small_disk  # noqa: F401
from harness.fleet_verbs import must
from harness.managed import Fleet, wait_alarm, wait_enrolled
from harness.reloads import changed, reload
from harness.shops import DOOR, RELAY, SHOPS, TO_MQTT, Shops, expect, grant, link_of, properties, wait_subscribed
from harness.waiting import eventually, wait_until


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def test_a_request_passes_two_relays_and_its_response_returns_without_an_echo(shops):
    dc = shops.datacenter(SHOPS, RELAY, broker={"keep_alive_max": "1s"})
    upper = shops.relay(dc)
    grant(upper, RELAY)
    gateway = shops.gateway(shops.relay(upper, "relay-2"))
    wait_subscribed(gateway)
    reload(dc, changed(dc.tables, {"broker": {"keep_alive_max": "60s"}}))
    application, device = shops.client(dc, "shops/#"), shops.client(gateway, "shops/#")
    request = properties(ResponseTopic="shops/shop-1/door/state", CorrelationData=b"\0id", MessageExpiryInterval=600,
                         UserProperty=("by", "till"))
    sent = [b"0", b"1", bytes(range(256)) * 3000]
    for qos, payload in enumerate(sent):
        application.publish(DOOR, payload, qos, properties=request)
    expect(device, *sent)
    assert [one.qos for one in device.messages] == [0, 1, 2]
    got = device.messages[1].properties
    assert 500 < got.MessageExpiryInterval <= 600 and got.UserProperty == [("by", "till")]
    device.publish(got.ResponseTopic, b"opened", 1, properties=properties(CorrelationData=got.CorrelationData))
    expect(application, *sent, b"opened")
    assert application.messages[-1].properties.CorrelationData == b"\0id"
    time.sleep(2)  # longer than the keep-alive of the gateway's session
    application.publish(DOOR, b"last", 1)
    expect(device, *sent, b"opened", b"last")
    assert gateway.route("up")["in"] == 1
    assert gateway.log().count("commands_subscribed") == 1
    shops.net.stop()


def test_commands_wait_on_disk_and_enter_the_gateway_once_across_kills(shops):
    rules = {"authz": {"no_match": "deny"}, "acl": [{"permission": "allow", "action": "publish", "topics": ["shops/#"]}]}
    dc = shops.datacenter(SHOPS, broker=rules)
    gateway = shops.gateway(dc, broker={"workers": 2})
    wait_subscribed(gateway)
    shops.client(gateway, "shops/#", "device").close()
    gateway.kill()
    application = shops.client(dc)
    sent = [b"%d" % (number // 2) for number in range(1500)]  # equal commands are no repetitions
    for number, payload in enumerate(sent):
        application.publish(f"{DOOR}/{number // 2 % 5}", payload, 1, wait=number % 20 == 19)
    application.close()
    dc.kill(mid_flight=True)
    dc.start()
    gateway.start()

    def queued():
        return gateway.request("GET", "/clients/device").document["mqueue_len"]
    for step, node in enumerate([gateway, dc, gateway, dc], 1):
        wait_until(lambda: queued() >= 250 * step, 90, gateway.log)
        node.kill(mid_flight=True)
        node.start()
    shops.client(dc).publish(DOOR, b"last", 1)
    expect(shops.client(gateway, name="device"), *sent, b"last")


@pytest.mark.parametrize("replaced", [False, True])
def test_commands_that_waited_for_a_gateway_also_wait_for_its_device(shops, replaced):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc, broker={"workers": 2})
    wait_subscribed(gateway)
    gateway.kill()
    if replaced:
        gateway.data.rename(gateway.folder / "replaced")
    application, sent = shops.client(dc), [b"%d" % number for number in range(50)]
    for payload in sent:
        application.publish(DOOR, payload, 1)
    wait_subscribed(gateway.start())
    time.sleep(1)  # the device is slower than the link
    expect(shops.client(gateway, DOOR), *sent)


def test_expiry_and_retained_messages(shops):
    dc = shops.datacenter({**SHOPS, "command_expiry": "1s"})
    application = shops.client(dc)
    application.publish("shops/shop-1/mode", b"day", 1, retain=True)
    gateway = shops.gateway(dc, subscribe=[{"filter": "shops/{node}/#", "strip": "shops/{node}/", "topic": "in/{topic}"}])
    wait_until(lambda: link_of(gateway)["commands"] == 1, 60)
    device = shops.client(gateway, "in/#", "device")
    expect(device, b"day")
    assert device.messages[0].retain and device.topics() == ["in/mode"]
    device.publish("sync", qos=1)
    device.close()
    gateway.stop()
    hour = properties(MessageExpiryInterval=3600)
    application.publish(DOOR, b"by the setting", 1)
    application.publish(DOOR, b"by its own expiry", 1, properties=properties(MessageExpiryInterval=1))
    application.publish(DOOR, b"kept", 1, properties=hour)
    time.sleep(1.1)
    wait_subscribed(gateway.start())
    application.publish(DOOR, b"last", 1, properties=hour)
    device = shops.client(gateway, name="device")
    expect(device, b"kept", b"last")
    device.close()
    # A replacement gets each command again whose acknowledgement has not reached the datacenter.
    wait_until(lambda: not any(row["inflight_cnt"] for row in dc.request("GET", "/clients").document["data"]), 60)

    gateway.stop()
    gateway.data.rename(gateway.folder / "replaced")
    application.publish("shops/shop-1/price", b"7", 1, retain=True)
    wait_subscribed(gateway.start())
    wait_until(lambda: link_of(gateway)["commands"] >= 2, 60)
    application.publish("shops/shop-1/end", b"end", 1, retain=True)
    device = shops.client(gateway, "in/#")
    wait_until(lambda: set(device.payloads()) == {b"day", b"7", b"end"}, 60, lambda: str(device.payloads()))
    wait_until(lambda: link_of(gateway)["commands"] == 3, 60, lambda: str(link_of(gateway)))


def test_both_sides_and_the_relay_need_a_grant_also_for_waiting_commands(shops):
    dc = shops.datacenter(SHOPS, {"name": "relay", "relays": ["*"]})
    relay = shops.relay(dc)
    gateway = shops.gateway(relay, subscribe=[{"filter": "shops/#"}, {"filter": "secret"}])
    application, device = shops.client(dc), shops.client(gateway, "#")
    wait_alarm(gateway, "commands_refused", "relay_commands")
    grant(dc, RELAY)
    wait_alarm(gateway, "commands_refused", "'dc' grants no commands to 'shop-1'")
    grant(dc, SHOPS, RELAY)
    wait_alarm(gateway, "commands_refused", 'does not grant "secret"')
    for topic in "secret", "shops/shop-2/door/set", "all/unwanted", DOOR:
        application.publish(topic, topic, 1)
    expect(device, DOOR.encode())

    grant(dc, SHOPS, {**RELAY, "relay_commands": ["shop-2"]})
    application.publish(DOOR, b"withdrawn", 1)
    application.publish("shops/shop-1/light", b"waited", 1)
    wait_alarm(gateway, "commands_refused", "relay_commands")
    grant(dc, {**SHOPS, "commands": ["shops/{node}/light", "secret"]}, RELAY)
    expect(device, DOOR.encode(), b"waited")
    wait_until(lambda: "commands_refused" not in alarm_codes(gateway), 60)

    namesake = shops.client(dc, "own", name="$link/shop-1")
    application.publish("shops/shop-1/light", b"later", 1)
    application.publish("own", b"own", 1)
    expect(device, DOOR.encode(), b"waited", b"later")
    expect(namesake, b"own")


def test_a_gateway_names_the_relay_that_has_lost_the_datacenter(shops):
    dc = shops.datacenter(SHOPS, RELAY)
    gateway = shops.gateway(shops.relay(dc))
    wait_subscribed(gateway)
    dc.kill()
    wait_alarm(gateway, "commands_interrupted", "'relay' has no link to a receiver")
    device = shops.client(gateway, DOOR)
    shops.client(dc.start()).publish(DOOR, b"open", 1)
    expect(device, b"open")
    wait_until(lambda: "commands_interrupted" not in alarm_codes(gateway), 60)


def test_a_gateway_without_a_certificate_is_listed_and_gets_no_commands(net):
    dc = net.receiver(listener=True).start()
    gateway = net.edge("shop-1", [dc], upstream={"subscribe": [{"filter": "#"}]}).start()
    wait_alarm(gateway, "commands_refused", "has no TLS")

    @eventually
    def _():
        assert dc.request("GET", "/fleet").document["online"] == 1
    assert dc.status()["mqtt"]["sessions"] == 0  # once


@needs_root
def test_commands_pass_a_backlog_and_full_disks(shops, small_disk):  # noqa: F811
    def use_up(node):
        (node.folder / "ballast").write_bytes(bytes(free_bytes(node.folder) - 1_000_000))  # the rest is part of the reserve

    for name in "relay", "shop-1":
        small_disk(shops.net.folder / name, "32m")
    dc = shops.datacenter(SHOPS, RELAY)
    relay = shops.relay(dc)
    gateway = shops.gateway(relay)
    wait_subscribed(gateway)
    device = shops.client(gateway, DOOR)
    use_up(relay)
    for _ in range(50):
        device.publish("shops/shop-1/readings", bytes(50_000), 1)
    wait_alarm(relay, "streams_held", "")
    use_up(gateway)
    wait_alarm(gateway, "disk_full", "")
    shops.client(dc).publish(DOOR, b"open", 1)
    expect(device, b"open")
    assert gateway.waiting()


def test_nodes_that_subscribe_to_each_other_make_no_loop(shops):
    everything = {"name": "*", "commands": ["all/#"], "command_expiry": "1h"}
    dc = shops.datacenter(everything)
    gateway = shops.gateway(dc, subscribe=[{"filter": "all/#"}], receiver={"peer": [everything]}, routes=TO_MQTT)
    reload(dc, {**dc.tables, "upstream": [{"name": "back", "addresses": [gateway.link], "subscribe": [{"filter": "all/#"}]}]})
    wait_subscribed(dc)
    wait_until(lambda: dc.status()["receiver"]["command_channels"] == 1, 60)
    ends = shops.client(dc, "all/#"), shops.client(gateway, "all/#")
    sent = []
    for number in range(4):
        sent.append(b"%d" % number)
        ends[number % 2].publish("all/x", sent[-1], 1)
        for end in ends:
            expect(end, *sent)


def test_a_revocation_ends_commands_behind_a_relay_that_has_not_heard_of_it(net, shops):
    fleet = Fleet(net)
    dc = fleet.add_manager(listener=True).start()
    grant(dc, SHOPS, RELAY)
    relay = fleet.add_relay(poll="3m").start()
    gateway = fleet.add_gateway("shop-1", via=relay).start()
    wait_enrolled(gateway)
    tables = changed(gateway.tables, {"upstream": {"subscribe": [{"filter": "shops/{node}/#"}]}})
    gateway.tables = {**tables, "listener": [{"bind": f"127.0.0.1:{net.ports.take()}"}]}
    reload(gateway, gateway.tables)
    wait_subscribed(gateway)
    application, device = shops.client(dc), shops.client(gateway, DOOR)
    application.publish(DOOR, b"before", 1)
    expect(device, b"before")
    must(dc, "fleet", "revoke", "shop-1")
    application.publish(DOOR, b"after", 1)
    wait_alarm(gateway, "commands_refused", "is revoked")
    expect(device, b"before")


def test_commands_come_from_any_node_of_a_cluster_and_survive_the_loss_of_one(net, shops, make_cluster):
    cluster = make_cluster("abc", etcd=True, route=TO_MQTT)
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}", "peer": [SHOPS]}
        node.write_config()
    shops.issue = cluster.start().certificate
    gateway = shops.gateway(*cluster)
    wait_subscribed(gateway)
    wait_until(lambda: all(node.status()["receiver"]["connections"] for node in cluster), 60)
    device, sent = shops.client(gateway, "shops/#"), []
    for node in cluster:
        cluster.wait_agreed(routes=1)  # only the subscription of the gateway
        application = shops.client(node, "shops/+/state")
        cluster.wait_agreed(routes=2)  # the SUBACK of a memory session does not wait for a slow node
        device.publish("shops/shop-1/state", b"no echo", 1)
        expect(application, b"no echo")
        application.publish(DOOR, node.name, 1)
        sent += [b"no echo", node.name.encode()]
        expect(device, *sent)
        application.close()
    (host,) = [node for node in cluster if node.status()["receiver"]["command_channels"]]
    application = shops.client(next(node for node in cluster if node is not host))
    gateway.freeze()  # it gets one window of commands, but its acknowledgements come too late
    for number in range(100):
        sent.append(b"%d" % number)
        application.publish(DOOR, sent[-1], 1)
    host.kill(mid_flight=True)
    gateway.thaw()
    expect(device, *sent)
    application.publish(DOOR, b"last", 1)
    expect(device, *sent, b"last")


@pytest.mark.parametrize("peer, text", [({"commands": ["shops/{site}/#"]}, "unknown placeholder"),
                                        ({"commands": ["$share/g/x"]}, "not a topic filter for commands"),
                                        ({"send_commands": ["shops/#/x"]}, "not a topic filter for commands"),
                                        ({"commands": ["shops/{node}/#"]}, "`commands` needs `command_expiry`"),
                                        ({"relay_commands": ["shops/#"]}, "names of gateways")])
def test_a_wrong_grant_is_an_error(shops, peer, text):
    node = shops.net.node("dc", receiver={"peer": [{"name": "a", **peer}]}, routes=TO_MQTT, tls=shops.issue("dc"))
    done = node.command("config", "check", "-c", node.config_path)
    assert done.returncode != 0 and text in done.stdout + done.stderr
