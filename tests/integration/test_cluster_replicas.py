"""The start of a core whose sessions have a replica. test_cluster_replicants.py has the failovers."""
from harness.devices import UNAVAILABLE, connect, try_connect
from harness.waiting import wait_until


def test_a_core_serves_its_sessions_only_after_a_quorum_has_confirmed_them(make_cluster):
    a, b, c = cluster = make_cluster("abc", etcd=True, route=[{"name": "all", "to": ["files"]}])
    for node in cluster:  # a receiver with TLS reads records of the store that also has the replicas
        node.tables["receiver"] = {"link": f"127.0.0.1:{cluster.net.ports.take()}", "tls": True, "dir": node.folder / "events"}
        node.write_config()
    cluster.start()
    subscriber = connect(a, "subscriber")
    subscriber.subscribe("t", 1)
    subscriber.drop()
    for node in cluster:
        node.freeze(mid_flight=True)
    for node in cluster:
        node.kill(mid_flight=True)

    a.start(60)
    wait_until(lambda: a.view()["ready"] and "replicas_missing" in str(a.status()["alarms"]), 90, step=0.5)
    assert connect(a, "visitor", durable=False).connack.reason == 0
    assert try_connect(a, "subscriber").connack.reason == UNAVAILABLE

    cluster.start()
    assert connect(b, "subscriber").connack.present
