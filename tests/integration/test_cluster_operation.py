"""A cluster as its operator sees it: command line, API, metrics, alarms, reloads, and nodes that are refused."""
import contextlib
import json
import re
import socket
import ssl
import subprocess


from harness import mqtt
from harness.api import Api, add_key, check
from harness.clocks import needs_faketime
from harness.cluster_admin import HEALTH, PLAIN_API, apply, ask, wait_value, wait_alarms
from harness.faketime import shifted_clock
from harness.waiting import eventually, patience


def wait_cause(node, other, pattern):
    wait_value(lambda: node.peer(other), lambda row: re.search(pattern, row["cause"]))


def test_each_view_shows_an_absent_node_until_it_is_back(make_cluster):
    a, b, c = cluster = make_cluster("abc", api=PLAIN_API, cluster={"name": "plant"}).start()
    api = Api(a.ports["api"], add_key(a, "ops", "viewer"))
    c.kill()
    for words in (["cluster", "status"], ["status", "--verbose"]):
        wait_value(lambda words=words: ask(a, *words).stdout, lambda text: "cluster plant: 2 of 3 nodes up" in text and re.search(
            r"c is down for \d+ s: connection refused; other nodes do not reach it either", text))
    assert "\ncluster: 2 of 3 nodes up\n" in ask(a, "status").stdout
    view = json.loads(ask(a, "cluster", "status", "--json").stdout)
    assert view.keys() == a.view().keys() | {"schema"}
    assert [view["peers"][1][key] for key in ("name", "state", "in_sync")] == ["c", "down", False]
    assert "c (down)" in wait_alarms(a, "peer_down", "partition")["partition"]

    wait_value(lambda: api.get("/api/v5/cluster"),
               lambda got: got == {"name": "plant", "nodes": ["a", "b"], "stopped_nodes": ["c"], "self": "a"})
    wait_value(lambda: {row["node"]: row["node_status"] for row in api.get("/api/v5/nodes")},
               lambda got: got == {"a": "running", "b": "running", "c": "stopped"})
    assert api.get("/api/v5/nodes/c")["cause"]
    assert api.ask("GET", "/api/v5/nodes/d")[0] == 404  # once
    paths = api.get("/api-docs")["paths"]
    for path in ("/api/v5/cluster", "/api/v5/nodes", "/api/v5/nodes/{node}"):
        check(paths[path]["get"]["responses"]["2XX"]["content"]["application/json"]["schema"], api.get(path.format(node="c")), path)
    assert [Api(a.ports["api"]).ask("GET", path)[0] for path in HEALTH] == [200] * 3, "a partition stops no node"

    samples = ('nodes{state="up"} 2', 'nodes{state="down"} 1', 'peer_up{peer="b"} 1', 'peer_up{peer="c"} 0',
               'peer_in_sync{peer="c"} 0', 'peer_spool_bytes{peer="c"} 0')
    text = wait_value(lambda: api.get("/metrics"), lambda got: all(f"posthouse_cluster_{one}\n" in got for one in samples))
    assert 'plane="cluster"' in text
    subprocess.run(["promtool", "check", "metrics"], input=text, text=True, check=True, timeout=patience(30))

    cluster.start()
    wait_alarms(a)
    with contextlib.closing(mqtt.Client(b.mqtt_port, "meter")):
        wait_value(lambda: api.get("/api/v5/nodes/b"), lambda row: row.get("live_connections") == 1)


def test_a_single_node_has_no_cluster(net):
    node = net.node("gw", listener=True).start()
    assert "cluster" not in node.status()
    done = ask(node, "cluster", "status")
    assert done.returncode == 1 and "the node is in no cluster" in done.stderr, done
    assert json.loads(ask(node, "cluster", "status", "--json").stdout)["code"] == "admin.no_cluster"


def test_a_node_ends_if_a_port_of_the_cluster_is_in_use(make_cluster):
    a, _ = make_cluster("ab")
    with socket.create_server((a.host, a.ports["messages"])):
        done = ask(a, "run")
    assert done.returncode == 1 and f"{a.host}:{a.ports['messages']}" in done.stderr, done


def test_a_node_is_unavailable_while_it_waits_for_a_peer(make_cluster):
    a, b = cluster = make_cluster("ab", api=PLAIN_API)
    with socket.create_server((b.host, b.ports["metadata"])):  # never answers
        a.start()
        answers = [Api(a.ports["api"]).ask("GET", path) for path in HEALTH]
        assert [status for status, _ in answers] == [503] * 3 and answers[2][1]["code"] == "STARTING"
    a.wait_peer(b, "down")

    @eventually
    def _():
        assert "the routes of b are missing" in ask(a, "cluster", "status").stdout
    assert a.request("POST", "/publish", {"topic": "t", "payload": "x", "qos": 1}).status == 503
    cluster.start()
    for node in cluster:
        node.kill(mid_flight=True)
    a.start()  # with the stored routes
    wait_value(lambda: [Api(a.ports["api"]).ask("GET", path)[0] for path in HEALTH], lambda got: got == [200] * 3)


def test_a_full_spool_is_an_alarm_until_a_reload_raises_the_limit(make_cluster):
    a, b = cluster = make_cluster("ab", cluster={"spool_max": "64KiB"}).start()
    with contextlib.closing(mqtt.Client(b.mqtt_port, "durable", version=5, expiry=3600)) as subscriber:
        subscriber.subscribe("t", 1)
    cluster.wait_agreed(routes=1)
    b.stop()
    with contextlib.closing(mqtt.Client(a.mqtt_port, "publisher", version=5)) as publisher:
        a.wait_peer(b, "down")
        for _ in range(10):
            publisher.publish("t", bytes(10_000), 1)
        wait_alarms(a, "peer_down", "partition", "spool_full", "messages_dropped")
        apply(a, "cluster", spool_max="1MiB")
        wait_alarms(a, "peer_down", "partition", "messages_dropped")
        publisher.publish("t", bytes(100_000), 1)
    wait_value(lambda: a.peer(b), lambda row: row["spool_bytes"] > 150_000)


@needs_faketime
def test_both_nodes_report_a_wrong_clock(make_cluster):
    a, b = cluster = make_cluster("ab")
    b.launch(**shifted_clock("+5m")).wait_ready(60)
    cluster.start()
    assert " s ahead of " in wait_alarms(a, "clock_offset")["clock_offset"]
    assert " s behind " in wait_alarms(b, "clock_offset")["clock_offset"]


def test_a_node_that_is_not_listed_is_refused(make_cluster):
    a, b = make_cluster("ab")
    a.tables["cluster"]["peers"].pop()
    a.write_config()
    a.start(), b.start()
    wait_cause(b, a, "refused by the peer: node b is not in cluster.peers of node a")
    a.wait_log("cluster_peer_refused .*node b is not in cluster.peers")


def test_only_the_node_certificate_of_a_peer_is_accepted_and_a_reload_replaces_it(make_cluster):
    a, b = cluster = make_cluster("ab")
    own = dict(b.tables["tls"])
    b.tables["tls"].update(cluster.certificate("other", "--dns", "b"))
    b.write_config()
    a.start(), b.start()
    for pair in ((a, b), (b, a)):
        wait_cause(*pair, "node b uses the certificate 'other'")
    apply(b, "tls", **cluster.certificate("device", "--role", "client"))
    wait_cause(b, a, "the certificate 'device' does not have the role node")

    context = ssl.create_default_context(cafile=own["ca"])
    for kind in ("metadata", "messages"):
        with socket.create_connection((a.host, a.ports[kind]), patience(60)) as plain, contextlib.suppress(ssl.SSLError, ConnectionError):
            anonymous = context.wrap_socket(plain, server_hostname="a")
            anonymous.sendall(bytes(12))
            assert anonymous.recv(1) == b"", "a client without a certificate gets no frame"
    assert "state=up" not in a.log()
    apply(b, "tls", **own)
    cluster.wait_agreed()
