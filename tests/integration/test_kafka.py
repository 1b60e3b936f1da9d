"""protocol = "kafka" (docs/outputs.md), with the mock cluster of librdkafka. kcat reads the records."""
import collections
import ctypes
import json
import subprocess

import pytest

from harness import kafka
from harness.appending import alarms, append, audited, text_of, wait_total
from harness.pki import Authority
from harness.waiting import wait_until

TO_KAFKA = [{"name": "all", "to": ["kafka"]}]


@pytest.fixture
def cluster():
    made = kafka.Cluster(3)
    yield made
    made.end()


def edge_to(net, cluster, **keys):
    return net.node("edge", agent={}, routes=TO_KAFKA, upstreams=cluster.upstream(**keys))


@pytest.mark.parametrize("compress", ["none", "zstd"])
def test_lines_keep_their_order_and_have_their_identity(net, cluster, compress):
    edge = edge_to(net, cluster, topic="logs.{category}", compress=compress).start()
    lines = [f"line {n}" for n in range(5000)] + [""]
    append(edge.source_dir / "clicks.log", text_of(lines))
    wait_total(edge, "delivered", len(lines))
    records = cluster.records("logs.clicks")
    assert [record["payload"] for record in records] == lines and {record["key"] for record in records} == {"edge/clicks"}
    assert {record["headers"][0] for record in records} == {"posthouse-id"}
    assert len({record["headers"][1] for record in records}) == len(lines)
    edge.restart()
    append(edge.source_dir / "clicks.log", "last\n")
    wait_total(edge, "delivered", len(lines) + 1)
    assert cluster.values("logs.clicks") == [*lines, "last"] and edge.total("maybe_duplicate") == 0
    audited(edge)


def test_an_mqtt_message_has_an_envelope_with_the_identity_of_its_header(net, cluster):
    node = net.node("gw", listener=True, routes=[{"name": "sensors", "topics": ["s/#"], "to": ["kafka"]}],
                    upstreams=cluster.upstream(envelope=True, topic="{topic}", partition_key="")).start()
    subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-q", "1", "-t", "s/t", "-m", "21.5"], check=True)
    wait_total(node, "delivered", 1)
    record, = cluster.records("s.t")
    event = json.loads(record["payload"])
    assert (event["payload"], event["topic"], event["id"], record["key"]) == (21.5, "s/t", record["headers"][1], None)


def test_temporary_errors_and_an_outage_lose_no_line(net, cluster):
    edge = edge_to(net, cluster).start()
    lines = [f"line {n}" for n in range(300)]
    cluster.fail_requests(kafka.NOT_ENOUGH_REPLICAS, kafka.TRANSPORT, kafka.NOT_LEADER, kafka.TIMED_OUT)
    append(edge.source_dir / "a.log", text_of(lines[:200]))
    wait_total(edge, "delivered", 200)
    cluster.set_up(False)
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "unreachable", 30, edge.status)
    append(edge.source_dir / "a.log", text_of(lines[200:]))
    edge.restart()
    cluster.set_up(True)
    wait_total(edge, "delivered", 300)
    assert cluster.values("a") == lines and edge.total("dead_lettered") == edge.total("maybe_duplicate") == 0


def test_duplicates_after_a_crash_are_counted_and_have_one_identity(net, cluster):
    edge = edge_to(net, cluster).start()
    append(edge.source_dir / "a.log", "first\n")
    wait_total(edge, "delivered", 1)
    leader = cluster.records("a")[0]["broker"]
    cluster.call("broker_push_request_error_rtts", leader, kafka.PRODUCE, 1, 0, 20_000)  # stored, and answered late
    append(edge.source_dir / "a.log", "x\ny\n")
    wait_until(lambda: len(cluster.records("a")) == 3)
    edge.kill()
    append(edge.source_dir / "a.log", "new\n")
    edge.start()
    wait_total(edge, "delivered", 4)
    copies = collections.Counter((record["payload"], record["headers"][1]) for record in cluster.records("a"))
    assert [(text, count) for (text, _), count in copies.items()] == [("first", 1), ("x", 2), ("y", 2), ("new", 1)]
    assert edge.total("maybe_duplicate") == 2


def test_a_batch_that_was_damaged_on_its_way_is_sent_again(net, cluster):
    edge = edge_to(net, cluster)
    cluster.fail_requests(*[kafka.CORRUPT_MESSAGE] * 3)
    append(edge.source_dir / "a.log", text_of(list("abcd")))
    edge.start()
    wait_total(edge, "delivered", 4)
    assert cluster.values("a") == list("abcd")


@pytest.mark.parametrize("refusals", [1, 2])
def test_a_refused_timestamp_moves_to_a_header(net, cluster, refusals):
    """The second refusal stands for a node whose own clock is wrong."""
    edge = edge_to(net, cluster, envelope=True)
    cluster.fail_requests(*[kafka.INVALID_TIMESTAMP] * refusals)
    append(edge.source_dir / "a.log", "x\n")
    wait_total(edge.start(), "delivered", 1)
    record, = cluster.records("a")
    assert record["headers"][2:] == ["posthouse-time", json.loads(record["payload"])["time"]]
    assert (record.get("ts", -1) == -1) == (refusals == 2)


def test_throttling_by_errors_keeps_the_order(net, cluster):
    edge = edge_to(net, cluster, message_max="16KiB")
    cluster.fail_requests(*[0, kafka.POLICY_VIOLATION, 0, 0] * 5)
    lines = [f"line {n}" for n in range(5000)]
    append(edge.source_dir / "a.log", text_of(lines))
    wait_total(edge.start(), "delivered", len(lines), 60)
    assert cluster.values("a") == lines


def test_selftest_fails_while_no_advertised_broker_is_reachable(net, program, tmp_path):
    cluster, authority = kafka.Cluster(), Authority(program, tmp_path / "pki")
    gate = kafka.Gate(cluster, *authority.issue("broker"), ("gw", "right"))
    try:
        edge = edge_to(net, cluster, addresses=[f"kafkas://127.0.0.1:{gate.port}"], ca=authority.ca, username="gw",
                       password="right")
        gate.port = net.ports.take()  # the advertised one
        edge.start().wait_log(f"127.0.0.1:{gate.port}")
        done = edge.command("selftest", "-c", str(edge.config_path))
        assert done.returncode != 0 and str(gate.port) in done.stdout + done.stderr
    finally:
        gate.end()
        cluster.end()


def test_a_refusal_costs_one_line(net, cluster):
    edge = edge_to(net, cluster, message_max="2KiB")
    cluster.fail_requests(*[kafka.TOO_LARGE] * 3)  # for four lines, for two, and for one
    append(edge.source_dir / "a.log", text_of(["refused", "b", "c", "d"]))
    edge.start()
    wait_total(edge, "delivered", 3)
    append(edge.source_dir / "a.log", text_of(["e", "x" * 3000, "f"]))
    wait_total(edge, "delivered", 5)
    assert cluster.values("a") == list("bcdef") and edge.total("dead_lettered") == 2
    letters = edge.command("dead-letter", "list", "-c", str(edge.config_path)).stdout
    assert "Message size too large" in letters and "message_max" in letters
    audited(edge)


def test_a_missing_topic_delays_no_other_category_and_keeps_its_lines(net, cluster):
    cluster.call("topic_set_error", "later", kafka.UNKNOWN_TOPIC)
    edge = edge_to(net, cluster, window_max="256KiB")
    lines = [f"line {n:0100}" for n in range(10_000)]
    append(edge.source_dir / "later.log", text_of(lines))
    edge.start()
    wait_until(lambda: "topic later" in alarms(edge).get("upstream_refuses", ""), 40, edge.status)
    append(edge.source_dir / "other.log", "passes\n")
    wait_total(edge, "delivered", 1)
    cluster.call("topic_set_error", "later", 0)
    wait_total(edge, "delivered", 10_001, 45)
    assert cluster.values("later") == lines


def test_tls_and_sasl(net, program, tmp_path):
    cluster = kafka.Cluster()
    authority, other = Authority(program, tmp_path / "pki"), Authority(program, tmp_path / "other")
    gate = kafka.Gate(cluster, *authority.issue("broker"), ("gw", "right"))
    try:
        password = tmp_path / "password"
        password.write_text("wrong\n")
        edge = edge_to(net, cluster, addresses=[f"kafkas://127.0.0.1:{gate.port}"], ca=other.ca, username="gw",
                       password={"file": password})
        append(edge.source_dir / "a.log", "line\n")
        edge.start().wait_log("certificate verify failed")
        edge.tables["upstream"][0]["ca"] = authority.ca
        edge.write_config()
        edge.restart()
        edge.wait_log("SASL authentication error")
        assert edge.total("delivered") == 0
        password.write_text("right\n")
        wait_total(edge, "delivered", 1)
        assert cluster.values("a") == ["line"] and "right" not in edge.log(whole=True)
    finally:
        gate.end()
        cluster.end()


def test_a_refused_scram_login_names_a_library_that_kafka_4_refuses(net, program, tmp_path):
    cluster, authority = kafka.Cluster(), Authority(program, tmp_path / "pki")
    gate = kafka.Gate(cluster, *authority.issue("broker"), ("gw", "right"),
                      b"invalid credentials with SASL mechanism SCRAM-SHA-512")
    try:
        edge = edge_to(net, cluster, addresses=[f"kafkas://127.0.0.1:{gate.port}"], ca=authority.ca, username="gw",
                       password="right", sasl="scram-sha-512")
        edge.start().wait_log("invalid credentials")
        assert ("install 2.6.1" in edge.log(whole=True)) == (ctypes.CDLL("librdkafka.so.1").rd_kafka_version() < 0x02060100)
    finally:
        gate.end()
        cluster.end()


@pytest.mark.parametrize("keys, message", [
    ({"topic": "a b"}, "`topic` must have letters"), ({"partition_key": "{host}"}, '"{host}" has no value'),
    ({"addresses": ["127.0.0.1:9092"]}, "must begin with kafka:// or kafkas://"),
    ({"addresses": ["kafka://k.example"]}, "without TLS"),
    ({"addresses": ["kafka://127.0.0.1", "kafkas://127.0.0.2"]}, "both kafka:// and kafkas://"),
    ({"sasl": "plain"}, "needs `username`"),
    ({"proxy": "http://127.0.0.1:3128"}, "`upstream.proxy` is for")])
def test_a_wrong_key_is_named(net, cluster, keys, message):
    edge = edge_to(net, cluster, **keys)
    done = edge.command("config", "check", str(edge.config_path))
    assert done.returncode != 0 and message in done.stdout + done.stderr
