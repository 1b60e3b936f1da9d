"""config/haproxy.cfg and `tools/dev cluster`."""
import os
import re
import subprocess
import sys

from harness import namespaces
from harness.balancer import HAPROXY, Balancer
from harness.cluster import LOSSLESS
from harness.devices import Closed, node_of, try_connect
from harness.proxy import TREE
from harness.waiting import patience, wait_until
import pytest


@pytest.mark.skipif(not HAPROXY, reason="haproxy is not installed")
def test_haproxy_uses_the_nodes_that_pass_the_health_check(make_cluster, device):
    a, b, c = cluster = make_cluster(peer_timeout=None, **LOSSLESS)
    with Balancer(cluster) as balancer:
        clients = []

        def reaches(*nodes):
            try:
                clients.append(try_connect(balancer, "", durable=False))
            except Closed:  # on a busy machine, all nodes can fail their checks
                pass
            return set(map(node_of, clients)) >= {node.name for node in nodes}

        balancer.wait_up(*cluster.start())
        wait_until(lambda: reaches(a, b, c), 60, balancer.servers)
        a.freeze()  # its kernel still accepts connections
        b.kill()
        balancer.wait_up(c)
        assert {device(balancer, f"new-{n}").connections[0].node for n in range(3)} == {"c"}
        a.thaw()
        balancer.wait_up(*cluster.start())
        next(client for client in clients if node_of(client) == "a").nothing()
        clients.clear()
        wait_until(lambda: reaches(a, b, c), 60, balancer.servers)


def test_the_verbs_of_the_tool_change_a_running_cluster(program, tmp_path):
    if not namespaces.available():
        pytest.skip("needs root, for network namespaces")

    def tool(*words, code=0):
        done = subprocess.run([sys.executable, TREE / "tools/local_cluster.py", *words], capture_output=True, text=True,
                              env={**os.environ, "PH_CLUSTER_DIR": str(tmp_path)}, timeout=patience(180))
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def shows(pattern):
        wait_until(lambda: re.search(pattern, tool("status"), re.M), 60, lambda: tool("status"), step=1)

    a, b = re.findall(r"^\w +([\d.]+):1883", tool("up", "--nodes", "2"), re.M)
    try:
        assert "already" in tool("up", code=1)
        assert "no node" in tool("kill", "x", code=1)
        tool("cut", "a", "b", "one-way")
        shows("^b .* a (suspect|down)")
        subprocess.run(["mosquitto_pub", "-h", a, "-t", "t", "-m", "hello", "-q", "1", "-r"], check=True, timeout=patience(60))
        tool("heal")
        assert "frozen" in tool("freeze", "b")
        assert "frozen" not in tool("thaw", "b")
        assert "stopped" in tool("kill", "b")
        tool("start", "b")
        shows("digests are equal")
        wait_until(lambda: subprocess.run(["mosquitto_sub", "-h", b, "-t", "t", "-C", "1", "-W", "2"],
                                          capture_output=True).stdout == b"hello\n", 60)
    finally:
        tool("down")
    assert "no cluster" in tool("status", code=1)
