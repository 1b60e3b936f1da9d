"""The wills of clean sessions after the crash of their node. All limits have their defaults."""
import types

from harness.client_log import wait_decision
from harness.cluster import wait_status
from harness.cluster_sessions import retained
from harness.devices import BUSY, connect
from harness.waiting import holds_for


def connect_with_will(node, name, delay=0):
    will = {"topic": f"state/{name}", "payload": "offline", "qos": 1, "retain": True, "props": {"will_delay": delay}}
    return connect(node, name, durable=False, will=will)


def announce(node, name, delay=0):
    """Connects as Home Assistant does: a retained "online", and a retained will on the same topic."""
    return connect_with_will(node, name, delay).publish(f"state/{name}", "online", 1, retain=True)


def watch(node):
    client = connect(node, "watcher")
    client.subscribe("state/#", 1)
    return client


def test_a_failover_publishes_the_wills_of_clients_that_stay_away(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True).start()
    clients = {name: announce(a, name, 3600 if name == "delayed" else 0) for name in ("gone", "delayed", "back", "left")}
    clients["left"].disconnect()
    watcher = watch(c)
    cluster.wait_agreed(routes=1).wait_replicas()
    watcher.ping()
    for node in (b, c):
        node.freeze(mid_flight=True)  # the client returns before the failover, however slow this process is
    a.kill(mid_flight=True)
    c.thaw()
    back = connect_with_will(c, "back")
    b.thaw()
    back.publish("state/back", "online", 1, retain=True)
    watcher.message("state/back", "online")
    watcher.message("state/gone", "offline")
    cluster.start()
    wait_status(lambda: not cluster.total("stand_ins"), cluster.describe)
    holds_for(lambda: not watcher.ping(), 1.5)  # workers look for due wills twice a second
    assert [retained(a, f"state/{name}") for name in clients] == [b"offline", b"online", b"online", b"online"]
    back.ping()
    assert not connect(b, "delayed").connack.present


def test_a_client_whose_will_was_published_in_a_partition_is_disconnected_at_the_healing(make_cluster):
    a, b, c = cluster = make_cluster(etcd=True, namespaces=True, peer_timeout=None).start()
    client, watcher = announce(a, "device"), watch(c)
    cluster.wait_agreed(routes=1).wait_replicas()
    watcher.ping()
    cluster.split([a], [b, c])
    watcher.message("state/device", "offline")
    cluster.heal()
    client.closed(BUSY)
    wait_decision(a, "failed_over", client_id="device")
    again = announce(a, "device")
    watcher.message("state/device", "online")
    cluster.wait_agreed()
    watcher.nothing()
    assert retained(b, "state/device") == b"online"
    again.ping()


def test_a_single_node_publishes_the_wills_after_its_restart(net):
    node = net.node("gw", listener=True).start()
    server = types.SimpleNamespace(host="127.0.0.1", mqtt_port=node.mqtt_port)
    clients = [announce(server, name) for name in ("gone", "left")]
    clients[1].disconnect()
    watch(server).drop()
    node.kill(mid_flight=True)
    node.start()
    watcher = connect(server, "watcher")
    while watcher.message().payload != b"offline":
        pass
    holds_for(lambda: not watcher.ping(), 1.5)
    assert [retained(server, f"state/{name}") for name in ("gone", "left")] == [b"offline", b"online"]
