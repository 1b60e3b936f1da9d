"""protocol = "kafka" (docs/outputs.md), with the mock cluster of librdkafka. kcat reads the records.

With $PH_SERVERS, the fixture `cluster` is Apache Kafka. test_kafka_real.py has the counterparts of the cases with `mock` or
a gate, except for errors that only a mock can be told to return."""
import collections
import json
import re
import shutil
import subprocess

import pytest

from harness import kafka, kafka_shared, servers
from harness.appending import alarms, append, audited, text_of, wait_total
from harness.kafka_cases import BY_SITE, TO_KAFKA, check_offline_partition, relay_to, send_old, wait_unreachable
from harness.pki import Authority
from harness.waiting import eventually, wait_until


@pytest.fixture
def cluster(net):
    made = kafka_shared.cluster(net, 3)
    yield made
    made.end()


@pytest.fixture
def mock():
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
    assert cluster.values("logs.clicks") == [*lines, "last"] and edge.total("maybe_duplicate") == 0  # once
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
    if not servers.REAL:
        cluster.fail_requests(kafka.NOT_ENOUGH_REPLICAS, kafka.TRANSPORT, kafka.NOT_LEADER, kafka.TIMED_OUT)
    append(edge.source_dir / "a.log", text_of(lines[:200]))
    wait_total(edge, "delivered", 200)
    cluster.set_up(False)
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "unreachable", 30, edge.status)
    append(edge.source_dir / "a.log", text_of(lines[200:]))
    edge.restart()
    cluster.set_up(True)
    wait_total(edge, "delivered", 300)
    assert cluster.values("a") == lines and edge.total("dead_lettered") == edge.total("maybe_duplicate") == 0  # once


def test_duplicates_after_a_crash_are_counted_and_have_one_identity(net, mock):
    edge = edge_to(net, mock).start()
    append(edge.source_dir / "a.log", "first\n")
    wait_total(edge, "delivered", 1)
    leader = mock.records("a")[0]["broker"]
    mock.call("broker_push_request_error_rtts", leader, kafka.PRODUCE, 1, 0, 20_000)  # stored, and answered late
    append(edge.source_dir / "a.log", "x\ny\n")
    wait_until(lambda: len(mock.records("a")) == 3)
    edge.kill(mid_flight=True)
    append(edge.source_dir / "a.log", "new\n")
    edge.start()
    wait_total(edge, "delivered", 4)
    copies = collections.Counter((record["payload"], record["headers"][1]) for record in mock.records("a"))
    assert [(text, count) for (text, _), count in copies.items()] == [("first", 1), ("x", 2), ("y", 2), ("new", 1)]
    assert edge.total("maybe_duplicate") == 2


@pytest.mark.parametrize("at_once", [True, False], ids=["closed-while-idle", "closed-by-the-request"])
def test_a_producer_that_resumes_from_a_snapshot_loses_no_line(net, at_once):
    broker = kafka.NumberingBroker("resumed")
    try:
        keys = {"protocol": "kafka", "addresses": [f"kafka://127.0.0.1:{broker.port}"], "compress": "none"}
        edge = net.node("edge", agent={}, routes=TO_KAFKA, upstreams={"kafka": keys})
        append(edge.source_dir / "resumed.log", "old line\n")
        wait_total(edge.start(), "delivered", 1)
        broker.forget_future(at_once)
        append(edge.source_dir / "resumed.log", "new line\n")
        wait_total(edge, "delivered", 2)
        assert [b"new line" in batch for batch in broker.batches] == [False, True]
        assert at_once or edge.total("maybe_duplicate") == 1
    finally:
        broker.end()


def test_a_batch_that_was_damaged_on_its_way_is_sent_again(net, mock):
    edge = edge_to(net, mock)
    mock.fail_requests(*[kafka.CORRUPT_MESSAGE] * 3)
    append(edge.source_dir / "a.log", text_of(list("abcd")))
    edge.start()
    wait_total(edge, "delivered", 4)
    assert mock.values("a") == list("abcd")


@pytest.mark.parametrize("refusals", [1, 2])
def test_a_refused_timestamp_moves_to_a_header(net, mock, refusals):
    """The second refusal stands for a node whose own clock is wrong."""
    edge = edge_to(net, mock, envelope=True)
    mock.fail_requests(*[kafka.INVALID_TIMESTAMP] * refusals)
    append(edge.source_dir / "a.log", "x\n")
    wait_total(edge.start(), "delivered", 1)
    record, = mock.records("a")
    assert record["headers"][2:] == ["posthouse-time", json.loads(record["payload"])["time"]]
    assert (record.get("ts", -1) == -1) == (refusals == 2)


def test_throttling_by_errors_keeps_the_order(net):
    broker = kafka.ThrottlingBroker("a", [0, kafka.POLICY_VIOLATION, 0, 0] * 5)
    try:
        keys = {"protocol": "kafka", "addresses": [f"kafka://127.0.0.1:{broker.port}"], "compress": "none",
                "message_max": "16KiB"}
        edge = net.node("edge", agent={}, routes=TO_KAFKA, upstreams={"kafka": keys})
        # librdkafka sends a further request only while fewer than five records are in flight, so the first ones are large.
        lines = [f"line {n}" + "x" * (6000 if n < 20 else 0) for n in range(5000)]
        append(edge.source_dir / "a.log", text_of(lines[:1]))
        wait_total(edge.start(), "delivered", 1)  # until its first answer, a topic has one request at a time
        append(edge.source_dir / "a.log", text_of(lines[1:]))
        wait_total(edge, "delivered", len(lines), 60)
        assert [line.decode() for line in re.findall(rb"line \d+x*", b"".join(broker.batches))] == lines
        assert broker.refused[:2] == [kafka.POLICY_VIOLATION, kafka.OUT_OF_ORDER], "no request followed the first error"
        assert broker.refused.count(kafka.POLICY_VIOLATION) == 5
    finally:
        broker.end()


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


def test_a_refusal_costs_one_line(net, mock):
    edge = edge_to(net, mock, message_max="2KiB")
    mock.fail_requests(*[kafka.TOO_LARGE] * 3)  # for four lines, for two, and for one
    append(edge.source_dir / "a.log", text_of(["refused", "b", "c", "d"]))
    edge.start()
    wait_total(edge, "delivered", 3)
    append(edge.source_dir / "a.log", text_of(["e", "x" * 3000, "f"]))
    wait_total(edge, "delivered", 5)
    assert mock.values("a") == list("bcdef")

    @eventually
    def _():
        assert edge.total("dead_lettered") == 2
    letters = edge.command("dead-letter", "list", "-c", str(edge.config_path)).stdout  # once
    assert "Message size too large" in letters and "message_max" in letters
    audited(edge)


def test_a_missing_topic_delays_no_other_category_and_keeps_its_lines(net, cluster):
    cluster.deny("later")
    edge = edge_to(net, cluster, window_max="256KiB")
    lines = [f"line {n:0100}" for n in range(10_000)]
    append(edge.source_dir / "later.log", text_of(lines))
    edge.start()
    wait_until(lambda: "topic later" in alarms(edge).get("upstream_refuses", ""), 40, edge.status)
    append(edge.source_dir / "other.log", "passes\n")
    wait_total(edge, "delivered", 1)
    cluster.allow("later")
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
        assert edge.total("delivered") == 0  # once
        password.write_text("right\n")
        wait_total(edge, "delivered", 1)
        assert cluster.values("a") == ["line"] and "right" not in edge.log(whole=True)
    finally:
        gate.end()
        cluster.end()


@pytest.mark.parametrize("scheme, cause", [("kafka", "may require TLS: try kafkas://"), ("kafkas", "may require a login")])
def test_the_alarm_names_what_a_port_requires(net, program, tmp_path, scheme, cause):
    cluster, authority = kafka.Cluster(), Authority(program, tmp_path / "pki")
    gate = kafka.Gate(cluster, *authority.issue("broker"), ("gw", "right"))
    try:
        trust = {"ca": authority.ca} if scheme == "kafkas" else {}
        wait_unreachable(edge_to(net, cluster, addresses=[f"{scheme}://127.0.0.1:{gate.port}"], **trust).start(), cause)
    finally:
        gate.end()
        cluster.end()


def test_a_renewed_certificate_is_used_without_a_reload(net, program, tmp_path):
    cluster = kafka.Cluster()
    authority, other = Authority(program, tmp_path / "pki"), Authority(program, tmp_path / "other")
    gate = kafka.Gate(cluster, *authority.issue("broker"), None, clients=authority.ca)
    try:
        cert, key = other.issue("refused")
        edge = edge_to(net, cluster, addresses=[f"kafkas://127.0.0.1:{gate.port}"], ca=authority.ca, cert=cert, key=key)
        append(edge.source_dir / "a.log", "1\n")
        wait_unreachable(edge.start(), str(gate.port))
        for new, used in zip(authority.issue("first"), (cert, key)):
            shutil.copy(new, used)
        wait_total(edge, "delivered", 1)
        new_cert, new_key = authority.issue("second")
        rejections = edge.log(whole=True).count("kafka_tls_files_rejected")
        shutil.copy(new_cert, cert)
        wait_until(lambda: edge.log(whole=True).count("kafka_tls_files_rejected") > rejections, 20, edge.log)
        append(edge.source_dir / "a.log", "2\n")
        wait_total(edge, "delivered", 2)
        shutil.copy(new_key, key)
        wait_until(lambda: edge.log(whole=True).count("kafka_tls_files_changed") == 2, 20, edge.log)
        append(edge.source_dir / "a.log", "3\n")
        wait_total(edge, "delivered", 3)
        assert gate.names == ["first", "first", "second"] and cluster.values("a") == list("123")
    finally:
        gate.end()
        cluster.end()


def test_an_offline_partition_stops_no_other_topic(net):
    mock = kafka.Cluster(2)

    def lead(topic, partition, broker):
        assert mock.call("partition_set_leader", topic, partition, broker) == 0

    def take_offline():
        mock.call("broker_set_down", 2)
        lead("sick", 1, -1)

    def bring_back():
        lead("sick", 1, 2)
        mock.call("broker_set_up", 2)

    try:
        for topic, partitions in (("healthy", 1), ("sick", 2)):
            assert mock.call("topic_create", topic, partitions, 1) == 0
            for partition in range(partitions):
                lead(topic, partition, partition + 1)
        check_offline_partition(net, mock.upstream(compress="zstd", **BY_SITE), mock.records, take_offline, bring_back)
    finally:
        mock.end()


def test_events_beyond_the_default_retention_raise_an_alarm(net, cluster):
    relay = relay_to(net, cluster.upstream(topic="{topic}")).start()
    send_old(net, relay, "8d", "quiet")
    text = wait_until(lambda: alarms(relay).get("upstream_retention_exceeded"), 30, relay.status)
    assert "topic quiet has got events that are 8 days old" in text and "retention is 7 days" in text


def test_only_an_event_creates_a_deleted_topic_again(net):
    broker = kafka.CreatingBroker("rare")
    try:
        upstreams = {"kafka": {"protocol": "kafka", "addresses": [f"kafka://127.0.0.1:{broker.port}"]}}
        edge = net.node("edge", agent={}, routes=TO_KAFKA, upstreams=upstreams)
        append(edge.source_dir / "rare.log", "1\n")
        wait_total(edge.start(), "delivered", 1)
        broker.exists, asked = False, broker.questions
        wait_until(lambda: broker.questions > asked, 30, "the next request about the topic")
        assert not broker.exists
        append(edge.source_dir / "rare.log", "2\n")
        wait_total(edge, "delivered", 2)
        assert broker.exists
    finally:
        broker.end()


def test_a_refused_scram_login_names_a_library_that_kafka_4_refuses(net, program, tmp_path):
    cluster, authority = kafka.Cluster(), Authority(program, tmp_path / "pki")
    gate = kafka.Gate(cluster, *authority.issue("broker"), ("gw", "right"),
                      b"invalid credentials with SASL mechanism SCRAM-SHA-512")
    try:
        edge = edge_to(net, cluster, addresses=[f"kafkas://127.0.0.1:{gate.port}"], ca=authority.ca, username="gw",
                       password="right", sasl="scram-sha-512")
        edge.start().wait_log("invalid credentials")
        assert ("install 2.6.1" in edge.log(whole=True)) == (kafka.library_version() < (2, 6, 1))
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
def test_a_wrong_key_is_named(net, mock, keys, message):
    edge = edge_to(net, mock, **keys)
    done = edge.command("config", "check", str(edge.config_path))
    assert done.returncode != 0 and message in done.stdout + done.stderr


def test_the_check_names_a_library_that_can_crash_the_node(net, mock):
    def check(node, *options):
        done = node.command("config", "check", "--deny-warnings", *options, str(node.config_path))
        assert done.returncode == 0, done
        return done.stdout

    edge, version = edge_to(net, mock), kafka.library_version()
    message = f'upstream "kafka" uses Kafka, and librdkafka {".".join(map(str, version))} can crash the node'
    assert (f"note: {message}" in check(edge)) == (version < (2, 10))
    notes = [row["severity"] for row in json.loads(check(edge, "--json"))["diagnostics"] if message in row["message"]]
    assert notes == (["note"] if version < (2, 10) else [])
    assert "librdkafka" not in check(net.edge("other", [net.receiver()]))
