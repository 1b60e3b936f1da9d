"""Listening sockets that the node inherits, as from a socket unit of systemd."""
import socket
import subprocess

from harness import wire
from harness.tls_gateway import reload
from harness.transports import open_tcp, read
from harness.waiting import patience


def activate(node, inherited, pid="$$"):
    """Starts the node with a descriptor 3 that is no socket, and with the socket as descriptor 4."""
    script = f'LISTEN_PID={pid} LISTEN_FDS=2 exec "$0" run -c "$1" 3</dev/null 4<&0 </dev/null'
    with open(node.log_path, "wb") as log:
        node.process = subprocess.Popen(["sh", "-c", script, node.program, node.config_path], stdin=inherited, stdout=log, stderr=log)
    return node


def log_in(client):
    with client:
        client.sendall(wire.connect(4, "meter"))
        assert read(client, 4) == wire.connack()


def test_clients_wait_at_the_inherited_socket_until_the_node_runs(net):
    node = net.node("gw", listener=True, broker={"workers": 2, "connect_timeout": "10m"})
    with socket.create_server(("127.0.0.1", node.mqtt_port)) as inherited:
        for _ in range(2):
            early = open_tcp(node.mqtt_port)
            activate(node, inherited).wait_ready(60)
            log_in(early)
            assert "inherited_socket_ignored" in node.log()
            for port in (net.ports.take(), node.mqtt_port):  # to an address of its own, and back
                node.tables["listener"][0]["bind"] = f"127.0.0.1:{port}"
                node.write_config()
                assert "configuration_reloaded" in reload(node)
                log_in(open_tcp(port))
            node.stop()


def test_sockets_for_another_process_are_not_used(net):
    node = net.node("gw", listener=True)
    with socket.create_server(("127.0.0.1", node.mqtt_port)) as inherited:
        assert activate(node, inherited, pid=1).process.wait(patience(60)) != 0
    node.process = None
    assert "in use" in node.log()
