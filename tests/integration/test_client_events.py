"""The messages below $SYS/brokers/NODE/clients/ when a client connects or leaves. Topics and fields are those of
docs.emqx.com/en/emqx/latest/observability/mqtt-system-topics.html and of EMQX's emqx_sys.erl."""
import json
import time

import pytest
from harness import readers, wire
from harness.client import Client, Session
from harness.devices import connect
from harness.waiting import wait_until

EVENTS = "$SYS/brokers/+/clients/#"


def watch(node, topics=EVENTS):
    watcher = Session(node.mqtt_port, "watcher", clean=True)
    watcher.subscribe(topics, 1)
    return watcher


def event(watcher, name, change, node="gw"):
    return json.loads(watcher.message(f"$SYS/brokers/{node}/clients/{name}/{change}", retain=False).payload)


@pytest.mark.parametrize("v", [3, 4, 5])
def test_the_messages_have_the_fields_of_emqx(net, v):
    node = net.node("gw", listener=True).start()
    watcher, began = watch(node), int(time.time() * 1000)
    pump = Client(node.mqtt_port, v).connect("pump", keep_alive=60, user="eva", password="hush", props={"session_expiry": 90})
    pump.disconnect()
    came, left = event(watcher, "pump", "connected"), event(watcher, "pump", "disconnected")
    common = {"clientid": "pump", "username": "eva", "ipaddress": "127.0.0.1", "sockport": node.mqtt_port, "protocol": "mqtt",
              "proto_name": "MQIsdp" if v == 3 else "MQTT", "proto_ver": v, "connected_at": came["ts"]}
    assert came == {**common, "ts": came["ts"], "connack": 0, "keepalive": 60, "clean_start": True,
                    "expiry_interval": 90 if v == 5 else 0}
    assert left == {**common, "ts": left["ts"], "disconnected_at": left["ts"], "reason": "normal"}
    assert began - 1000 <= came["ts"] <= left["ts"] <= time.time() * 1000 + 1000


def test_each_end_has_its_reason(net):
    """A stop disconnects the watcher too, so the test of a route has that reason."""
    node = net.node("gw", listener=True, broker={"workers": 2}).start()
    watcher = watch(node, "$SYS/brokers/gw/clients/+/disconnected")

    def run(*arguments):
        assert node.command(*arguments, "-c", str(node.config_path)).returncode == 0
    ends = {"tcp_closed": lambda client: client.drop(),
            "keepalive_timeout": lambda client: client.closed(),
            "takenover": lambda _: Client(node.mqtt_port, 4).connect("takenover", clean=False),
            "discarded": lambda _: Client(node.mqtt_port, 4).connect("discarded"),
            "kicked": lambda _: run("clients", "kick", "kicked"),
            "banned": lambda _: run("ban", "add", "client", "banned"),
            "malformed_packet": lambda client: client.send(b"\0\0")}
    kept = []
    for reason, end in ends.items():
        client = Client(node.mqtt_port, 4).connect(reason, clean=False, keep_alive=int(reason == "keepalive_timeout"))
        kept += [client, end(client)]
        left = json.loads(watcher.message().payload)
        assert (left["clientid"], left["reason"], left["username"]) == (reason, reason, "undefined")


def test_takeovers_keep_the_order_over_all_workers(net):
    node = net.node("gw", listener=True, broker={"workers": 4}).start()
    watcher = watch(node)
    clients = [Client(node.mqtt_port, 4).connect("twin", clean=turn % 3 == 0) for turn in range(200)]
    clients[-1].disconnect()
    assert [watcher.message().topic.rsplit("/", 1)[1] for _ in range(400)] == ["connected", "disconnected"] * 200


def test_a_client_id_stays_text_and_one_level(net):
    node = net.node("gw", listener=True).start()
    watcher, name = watch(node), 'a/#+%",\n"reason":"\\ Küche'
    Client(node.mqtt_port, 4).connect(name, user=name).disconnect()
    came = event(watcher, 'a%2F%23%2B%25",\n"reason":"\\ Küche', "connected")
    assert (came["clientid"], came["username"], came.get("reason")) == (name, name, None)


def test_only_those_who_may_read_sys_get_them_and_no_client_can_forge_one(net):
    ports = [net.ports.take() for _ in range(3)]
    node = net.node("gw", listener=[{"bind": f"127.0.0.1:{ports[0]}"},
                                    {"bind": f"127.0.0.1:{ports[1]}", "allow_anonymous": True, "proxy_protocol": True},
                                    {"bind": f"127.0.0.1:{ports[2]}", "mountpoint": "tenant/"}]).start()
    remote = Client(ports[1], 5).send(b"PROXY TCP4 192.0.2.7 192.0.2.1 50000 1883\r\n").connect("remote")
    tenant, local = Client(ports[2], 5).connect("tenant"), Client(ports[0], 5).connect("local")
    assert remote.subscribe([EVENTS, "$share/g/" + EVENTS, "+/brokers/#"]) == [0x87, 0x87, 0]
    assert tenant.subscribe([EVENTS, "#"]) == local.subscribe(["#", "+/brokers/#"]) == [0, 0]
    watcher = watch(node, "$SYS/brokers/+/clients/pump/+")
    local.send(wire.publish(5, "$SYS/brokers/gw/clients/pump/connected", "{}", 1)).expect("puback", reason=0x87)
    Client(ports[2], 4).connect("pump").disconnect()
    assert event(watcher, "pump", "connected")["mountpoint"] == event(watcher, "pump", "disconnected")["mountpoint"] == "tenant/"
    for client in (remote, tenant, local):
        client.nothing()


def test_a_route_forwards_them_if_it_names_them_also_at_a_stop(net):
    far = net.receiver("far").start()
    routes = [{"name": "presence", "topics": [EVENTS], "to": ["far"]}, {"name": "all", "topics": ["#"], "to": ["far"]}]
    edge = net.node("gw", listener=True, upstreams={"far": {"addresses": [far.link]}}, routes=routes).start()
    Client(edge.mqtt_port, 4).connect("pump").disconnect()
    stays = Client(edge.mqtt_port, 4).connect("valve")
    edge.restart()
    stays.closed()
    wait_until(lambda: len(readers.lines(far.events_dir, "presence")) == 4, 60, edge.status)
    events = [json.loads(line) for line in readers.lines(far.events_dir, "presence")]
    assert [one.get("reason") for one in events if one["clientid"] == "pump"] == [None, "normal"]
    assert [one.get("reason") for one in events if one["clientid"] == "valve"] == [None, "server_shutting_down"]
    net.wait_drained()
    assert not readers.lines(far.events_dir, "all")


def test_a_subscriber_at_one_node_gets_those_of_the_whole_cluster_once(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    connect(a, "unseen", durable=False).disconnect()
    watchers = [connect(b, f"watcher-{durable}", durable) for durable in (False, True)]
    for watcher in watchers:
        watcher.subscribe("$SYS/brokers/+/clients/pump/+", 1)
    watchers[1].disconnect()
    for node in (a, b):
        connect(node, "pump", durable=False).disconnect()
        for change in ("connected", "disconnected"):
            assert event(watchers[0], "pump", change, node.name)["clientid"] == "pump"
    cluster.wait_drained()
    returned = connect(b, "watcher-True")
    assert sorted(returned.message().topic for _ in range(4)) == [
        f"$SYS/brokers/{node.name}/clients/pump/{change}" for node in (a, b) for change in ("connected", "disconnected")]
    for watcher in (watchers[0], returned):
        watcher.nothing()
