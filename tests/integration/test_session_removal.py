"""`clients remove` answers when the removal is on disk."""
from harness import mqtt
from harness.disk_faults import disk  # noqa: F401


def test_a_removed_session_does_not_return_after_a_crash_on_a_slow_disk(net, disk):  # noqa: F811
    node = net.node("gw", listener=True)
    slow = disk(node)
    slow.start()
    clients = [mqtt.Client(node.mqtt_port, name, clean=False) for name in "ab"]
    for client in clients:
        client.subscribe("t", 1)
    slow.slow_down(2000, node.data)
    for client in clients:
        client.close()  # its record occupies the disk
    done = node.command("clients", "remove", "a", "-c", str(node.config_path))
    assert "removed 1 session" in done.stdout, done.stderr
    node.kill(mid_flight=True)
    assert node.start().status()["mqtt"]["sessions"] == 1
