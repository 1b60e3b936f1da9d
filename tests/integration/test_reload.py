"""SIGHUP while clients publish. Built with ThreadSanitizer (preset tsan), the node ends with an error at the first data
race between the thread that reloads and the threads that serve clients."""
import fcntl
import os
import signal
import socket
import threading
import tomllib

from harness import mqtt, wire
from harness.transports import open_tcp, read
from harness.waiting import patience, wait_until
import pytest

RELOADS = 8
BURST = 50  # messages between two looks at the clock


def publish_until(stop, port, name, sent):
    """Publishes with QoS 1 to a topic of the route and to one of none; counts acknowledged bursts."""
    of = open_tcp(port)
    of.settimeout(patience(60))
    of.sendall(wire.connect(4, name))
    assert read(of, 4) == wire.connack()
    burst = b"".join(wire.publish(4, topic, name, 1, number)
                     for number in range(1, BURST + 1) for topic in [("up/x", "down/x")[number % 2]])
    while not stop.is_set():
        of.sendall(burst)
        assert len(read(of, 4 * BURST)) == 4 * BURST
        sent[name] = sent.get(name, 0) + 1
    of.close()


def test_reload_under_load(net):
    far = net.receiver()
    users = net.folder / "users"
    users.write_text("")
    node = net.node("gw", listener=True, upstreams={"far": [far.link]}, routes=[
        {"name": "asked", "topics": ["up/#"], "category": "up", "forward": "subscribed", "to": ["far"]},
        {"name": "always", "topics": ["up/+"], "category": "kept", "to": ["files"]},
        {"name": "all", "to": ["files"]}],
        receiver={}, broker={"workers": 2, "authn": {"password_file": users}})
    net.start()
    watcher = mqtt.Client(node.mqtt_port, "watcher")
    watcher.subscribe("up/watched", 1)
    stop, sent = threading.Event(), {}
    threads = [threading.Thread(target=publish_until, args=(stop, node.mqtt_port, f"p{i}", sent)) for i in range(2)]
    for one in threads:
        one.start()
    try:
        wait_until(lambda: len(sent) == 2, 60, "both clients publish")
        for count in range(1, RELOADS + 1):
            before = sum(sent.values())
            node.tables["log"]["level"] = ("info", "debug")[count % 2]
            node.write_config()
            node.process.send_signal(signal.SIGHUP)
            node.wait_log(rf"(?s)(configuration_reloaded.*){{{count}}}", 60)
            node.status()
            wait_until(lambda: sum(sent.values()) > before or not node.running(), 60, "clients publish during reloads")
            assert node.running(), node.log()[-5000:]
    finally:
        stop.set()
        for one in threads:
            one.join(patience(60))
    watcher.publish("up/watched", b"still here", 1)
    wait_until(lambda: watcher.payloads() == [b"still here"], 30)
    watcher.close()
    assert "ThreadSanitizer" not in node.log(whole=True)
    node.stop()


def test_listeners_move_while_clients_stay(net):
    node = net.node("gw", listener=True)
    node.start()
    client = mqtt.Client(node.mqtt_port, "stays")
    taken = net.ports.take()
    holder = socket.create_server(("127.0.0.1", taken))

    def reload(bind, reloads):
        node.tables["listener"][0].update(bind=bind, tls=False, allow_anonymous=True)
        node.write_config()
        node.process.send_signal(signal.SIGHUP)
        return wait_until(lambda: (found := node.status()["configuration"])["reloads"] == reloads and found, 30)

    refused = reload(f"127.0.0.1:{taken}", 1)
    assert "[[listener]] plain, key bind" in refused["error"]
    mqtt.Client(client.port, "as before").close()
    assert not reload(f"0.0.0.0:{client.port}", 2).get("error"), "the new address includes the old one"
    mqtt.Client(client.port, "after").close()
    assert not reload(f"127.0.0.1:{net.ports.take()}", 3).get("error")
    mqtt.Client(node.mqtt_port, "elsewhere").close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", client.port))
    client.publish("a", b"", 1)
    wait_until(lambda: node.status()["mqtt"]["connections"] == 1, 10, node.status)
    client.close()
    holder.close()
    node.stop()


def test_the_first_listener_starts_the_broker(net):
    node = net.node("gw", receiver={}, routes=[{"name": "all", "to": ["files"]}])
    node.start()
    node.tables["listener"] = [{"name": "plain", "bind": f"127.0.0.1:{net.ports.take()}"}]
    node.write_config()
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("configuration_reloaded", 30)
    client = mqtt.Client(node.mqtt_port, "first")
    client.subscribe("a", 1)
    client.publish("a", b"x", 1)
    wait_until(lambda: client.payloads() == [b"x"], 30)
    assert "first" in node.command("clients", "list", "-c", str(node.config_path)).stdout  # once
    client.close()
    node.stop()


def test_a_refused_change_of_the_receiver_leaves_nothing_behind(net):
    node = net.receiver()
    node.start()
    before = dict(node.tables["receiver"])

    def reload(reloads, **receiver):
        node.tables["receiver"].update(receiver)
        node.write_config()
        node.process.send_signal(signal.SIGHUP)
        return wait_until(lambda: (found := node.status()["configuration"])["reloads"] == reloads and found, 60)

    def in_use():
        return tomllib.loads(node.command("config", "show", "-c", str(node.config_path)).stdout)["receiver"]

    # The first address is in use, which the node finds out at once. The port of the second one is that of the present
    # listener, so the node first closes this one, and then returns to the previous settings.
    taken, port = net.ports.take(), node.link_port
    for reloads, address in enumerate([("127.0.0.1", taken), ("127.0.0.2", port)], 1):
        fresh = net.folder / f"events{reloads}"
        with socket.create_server(address):
            found = reload(reloads, dir=str(fresh), link=f"{address[0]}:{address[1]}")
            assert found.get("error"), found
        descriptor = os.open(fresh, os.O_RDONLY)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)  # another node may use the directory
        os.close(descriptor)
        assert in_use()["link"] == before["link"] and in_use()["dir"] == str(before["dir"])
    assert not reload(3, **before).get("error")
    node.stop()
