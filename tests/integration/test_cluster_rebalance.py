"""Evacuation and rebalance with real clients. Only the long forms assert upper limits of times."""
import datetime
import resource
import time

import pytest
from harness.api import Api
from harness.client import TransportClient
from harness.client_log import wait_decision
from harness.cluster import LOSSLESS
from harness.cluster_admin import HEALTH, PLAIN_API, apply, ask, wait_value, wait_alarms, whole
from harness.devices import USE_ANOTHER_SERVER, Client, connect, wire
from harness.waiting import eventually, wait_until

STRICT = {"abs_conn_threshold": 1, "abs_sess_threshold": 1, "rel_conn_threshold": 1.01, "rel_sess_threshold": 1.01}


def health(node):
    return {Api(node.ports["api"]).ask("GET", path)[0] for path in HEALTH}


def status(node):
    return node.request("GET", "/load_rebalance/status").document


def wait_state(node, state):
    wait_until(lambda: status(node).get("state") == state, 120, lambda: status(node), step=0.1)


def wait_load(node, connections, sessions):
    wait_value(node.view, lambda view: (view["connections"], view["sessions"]) == (connections, sessions))


def start(node, path, **options):
    """Repeats the start while other nodes are too slow."""
    wait_value(lambda: node.request("POST", f"/load_rebalance/{node.name}/{path}", options), lambda got: got.status == 200)


def expiry_of(node, name):
    row = wait_value(lambda: whole(node, f"/clients/{name}").document, lambda got: got.get("disconnected_at"))
    return datetime.datetime.fromisoformat(row["disconnected_at"]).timestamp() + row["expiry_interval"]


def check_closed(node, server_reference):
    assert health(node) == {503}
    assert connect(node, "late", reason=USE_ANOTHER_SERVER).connack.props.all == {"server_reference": server_reference}
    assert not connect(node, "small", reason=USE_ANOTHER_SERVER, props={"maximum_packet_size": 10}).connack.props.all
    Client(node.mqtt_port, 4).send(wire.connect(4, "late")).refused(None, 3)


def test_an_evacuation_moves_all_clients_and_sessions_and_outlasts_a_restart(make_cluster, device, net, full):
    each, offline, rate = (334, 100, 200) if full else (8, 10, 8)
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    a, b, c = cluster = make_cluster(api=PLAIN_API, cluster=LOSSLESS["cluster"], broker={**LOSSLESS["broker"], "workers": 2})
    a.ports_of = {"ws": net.ports.take()}
    a.tables["listener"].append({"bind": f"127.0.0.1:{a.ports_of['ws']}", "protocol": "ws", "tls": False, "allow_anonymous": True})
    a.write_config()
    cluster.start()
    for n in range(offline):
        client = connect(a, f"offline-{n}")
        client.subscribe("stored", 2)
        client.disconnect()
    expiry = expiry_of(a, "offline-0")
    new = [connect(a, f"new-{n}") for n in range(each)]
    old = [Client(a.mqtt_port, 4).connect(f"old-{n}", clean=False) for n in range(each)]
    web = [TransportClient(a, "ws", 5).connect(f"web-{n}") for n in range(each)]
    mover, publisher = device(a, "mover", ["live/#"]), device(c, "publisher")
    mover.server = b  # for its next connection
    cluster.wait_agreed(routes=offline + 1)
    publisher.publish("stored", [0], 2).wait_idle()

    began, count = time.monotonic(), 0
    start(a, "evacuation/start", wait_health_check=0, wait_takeover="1s", conn_evict_rate=rate, redirect_to="b:1883", migrate_to=["c"])
    assert health(a) == {503} and health(b) == {200}

    def evicted():
        nonlocal count
        for one in (publisher, mover):
            one.publish(f"live/{one.name}", [count], 2)
        count += 1
        return a.status()["mqtt"]["redirected"] == 3 * each + 1
    wait_until(evicted, 60, lambda: status(a), step=0.05)
    seconds = time.monotonic() - began
    print(f"{3 * each + 1} clients at {rate} a second in {seconds:.1f} s")
    assert seconds >= 3 * each / rate and (seconds < 3 * each / rate + 2 or not full)
    for client in new:
        assert client.expect("disconnect", reason=USE_ANOTHER_SERVER).props.all == {"server_reference": "b:1883"}
    for client in old:
        client.closed()
    assert {one.expect("disconnect").reason for one in web} == {USE_ANOTHER_SERVER}
    TransportClient.close_all()
    wait_decision(a, "redirected")
    connect(a, "late", reason=USE_ANOTHER_SERVER)
    wait_decision(a, "node_evacuating", client_id="late")
    assert all(connect(b, f"new-{n}").connack.present for n in range(each))
    wait_state(a, "prohibiting")
    check_closed(a, "b:1883")
    assert [row["node"] for row in whole(b, "/load_rebalance/global_status").document["evacuations"]] == ["a"]
    wait_value(lambda: whole(b, "/clients?node=c").document["meta"]["count"], lambda got: got == offline + each + 1)
    assert abs(expiry_of(b, "offline-0") - expiry) <= 2
    for name in ("publisher", "mover"):
        mover.wait(lambda: len(mover.numbers(f"live/{name}")) >= count)
        assert sorted(mover.numbers(f"live/{name}")) == list(range(count))

    cluster.wait_agreed()
    a.kill(mid_flight=True)
    for n in range(offline):
        client = connect(c, f"offline-{n}")
        client.message("stored", "0", qos=2)
        client.nothing()
    check_closed(a.start(60), "b:1883")
    wait_state(a, "prohibiting")

    @eventually
    def _():
        assert "node_evacuating" in [alarm["code"] for alarm in a.status()["alarms"]]
    wait_value(lambda: ask(b, "rebalance", "status").stdout, lambda text: "prohibiting" in text)
    wait_value(lambda: ask(b, "rebalance", "stop", "--node", "a"), lambda _: status(a)["status"] == "disabled")
    connect(a, "back")
    a.restart()
    connect(a, "back")


def test_a_rebalance_spreads_connections_and_sessions(make_cluster):
    a, b, c = make_cluster(api=PLAIN_API, **LOSSLESS).start()
    for n in range(12):
        connect(b, f"offline-{n}").disconnect()
    clients = [connect(b, f"online-{n}", durable=False) for n in range(12)]
    wait_load(b, 12, 24)
    wait_value(lambda: ask(a, "rebalance", "start"), lambda done: "balanced within the thresholds" in done.stderr)
    for options in ({"conn_evict_rate": 0}, {"wait_takeover": "soon"}, {"rel_conn_threshold": 1}, {"nodes": "a"}, {"migrate_to": []}):
        refusal = a.request("POST", "/load_rebalance/a/start", options)
        assert refusal.status == 400 and refusal.document["message"].startswith(*options)
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in {**STRICT, "wait_health_check": 0, "wait_takeover": 0}.items()]
    wait_value(lambda: ask(a, "rebalance", "start", "--nodes", "a b c", *flags), lambda done: done.returncode == 0)
    wait_state(a, None)

    @eventually
    def _():
        assert status(a)["last_result"] == "rebalance completed"
    for node, load in ((a, (0, 4)), (b, (4, 8)), (c, (0, 4))):
        wait_load(node, *load)
    wait_value(lambda: health(b), lambda got: got == {200})
    clients.append(connect(b, "back"))


@pytest.mark.parametrize("failed", ["coordinator", "recipient"])
def test_a_rebalance_ends_on_all_nodes_if_one_fails(make_cluster, full, failed):
    a, b, c = cluster = make_cluster(api=PLAIN_API, peer_timeout=None if full else "5s").start()
    clients = [connect(b, f"online-{n}", durable=False) for n in range(6)]
    wait_load(b, 6, 6)
    start(a, "start", nodes=["a", "b", "c"], wait_health_check="1h", **STRICT)
    wait_value(lambda: status(b), lambda got: got.get("state") == "wait_health_check" or "last_result" in status(a))

    @eventually
    def _():
        assert [health(node) for node in cluster] == [{200}, {503}, {200}]
    assert "takes part" in b.request("POST", "/load_rebalance/b/evacuation/start").document.get("message", "")
    clients.append(connect(b, "still accepted"))
    victim = a if failed == "coordinator" else c
    victim.freeze(mid_flight=True)
    began = time.monotonic()
    for node in {a, b, c} - {victim}:
        wait_state(node, None)

        @eventually
        def _():
            assert health(node) == {200}
    print(f"ended after {time.monotonic() - began:.1f} s")
    assert time.monotonic() - began < 5 or not full
    victim.thaw()
    wait_state(a, None)

    @eventually
    def _():
        assert "unreachable" in status(a)["last_result"]


def test_an_imbalance_is_an_alarm_and_can_start_a_rebalance(make_cluster):
    a, b, c = make_cluster(cluster={"imbalance_after": "1s", "imbalance_connections_min": 10}).start()
    clients = [connect(b, f"online-{n}", durable=False) for n in range(12)]
    wait_value(lambda: wait_alarms(b, "imbalanced")["imbalanced"], lambda text: "has 12 connections" in text)
    assert "has 12 connections, and the mean is 4" in wait_alarms(b, "imbalanced")["imbalanced"]
    assert all(client.ping() == [] for client in clients) and status(b)["status"] == "disabled"  # once
    apply(b, "cluster", rebalance="auto")
    wait_value(lambda: status(b).get("last_result"), lambda result: result == "rebalance completed")
    wait_load(b, 4, 4)
    wait_alarms(b)
