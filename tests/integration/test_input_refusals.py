"""Senders that an [[input]] refuses in part or as a whole, and the compressions of a Collector (docs/inputs.md)."""
import contextlib
import http.client
import json
import ssl
import subprocess
import zlib

import pytest

from harness import readers
from harness.appending import alarms, wait_lines
from harness.collector import Collector, needs_collector, to_grpc, to_http
from harness.senders import check_audit, connect, input_node, numbers, port_of, post, reload, stored
from harness.waiting import eventually, patience, wait_until

JSON = {"Content-Type": "application/json"}
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def logs(**bodies_by_service):
    return json.dumps({"resourceLogs": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]},
        "scopeLogs": [{"logRecords": [{"body": {"stringValue": body}} for body in bodies]}]}
        for service, bodies in bodies_by_service.items()]}).encode()


def bodies(node, category, count):
    return [json.loads(line)["body"] for line in wait_lines(node, category, count, 120)]


def wait_alarm(node, code, text):
    wait_until(lambda: text in alarms(node).get(code, ""), 30, lambda: str(alarms(node)))


@pytest.fixture
def collector(net, tmp_path):
    """Starts a Collector with these exporters, and returns a function that gives it a request."""
    running = []

    def start(exporters):
        running.append(Collector(tmp_path / "collector", net.ports, exporters))
        port = running[0].start().port

        def give(body):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=patience(30))) as connection:
                connection.request("POST", "/v1/logs", body, JSON)
                assert connection.getresponse().status == 200
        return give
    yield start
    for each in running:
        each.end()


def node_at_quota(net, on_quota):
    """The category "loud" is at its quota."""
    node = input_node(net, "otlp", category="{service}",
                      receiver={"on_quota": on_quota, "category": [{"match": ["loud"], "quota": "4KiB"}]}).start()
    assert post(node, "/v1/logs", logs(loud=["x" * 5000]), JSON).status == 200
    return node


def test_a_service_at_its_quota_costs_no_other_and_its_records_can_be_retried(net):
    node = node_at_quota(net, "dead_letter")
    body, headers = logs(calm=["one", "two"], loud=["three"]), {**JSON, "Idempotency-Key": "k"}
    answer = json.loads(post(node, "/v1/logs", body, headers).body)["partialSuccess"]
    assert answer["rejectedLogRecords"] == "1" and 'category "loud"' in answer["errorMessage"]
    assert post(node, "/v1/logs", body, headers).status == 200
    assert post(node, "/v1/logs", logs(loud=["four"]), JSON).status == 200
    assert bodies(node, "calm", 2) == ["one", "two"]
    assert (numbers(node)["refused"], numbers(node)["dead_lettered"]) == (2, 2)
    wait_alarm(node, "input_refuses", 'category "loud"')
    assert "input_records_lost" not in alarms(node)  # once
    check_audit(node)
    del node.tables["receiver"]["category"]
    assert reload(node) is None
    # The command leaves letters alone for their first seconds.
    wait_until(lambda: node.command("dead-letter", "retry", "--all", "-c", str(node.config_path)).returncode == 0, 60, step=1)
    assert sorted(bodies(node, "loud", 3)[1:]) == ["four", "three"]


def test_a_service_that_waits_delays_another_only_for_a_while(net):
    node, statuses = node_at_quota(net, "block"), []

    def accepted():
        statuses.append(post(node, "/v1/logs", logs(calm=["one"], loud=["two"]), JSON).status)
        return statuses[-1] == 200
    wait_until(accepted, 60, step=1)
    assert set(statuses[:-1]) == {503} and bodies(node, "calm", 1) == ["one"]
    assert post(node, "/v1/logs", logs(loud=["alone"]), JSON).status == 503

    @eventually
    def _():
        assert numbers(node)["dead_lettered"] == 1
    check_audit(node)


@needs_collector
@pytest.mark.parametrize("on_quota", ["dead_letter", "block"])
def test_the_batches_of_a_collector_keep_the_service_below_its_quota(net, collector, on_quota):
    node = node_at_quota(net, on_quota)
    give = collector(to_http(port_of(node)))
    for batch in range(10):
        give(logs(calm=[f"{batch}.{n}" for n in range(20)], loud=["more"] * 20))
    assert sorted(bodies(node, "calm", 200)) == sorted(f"{batch}.{n}" for batch in range(10) for n in range(20))
    assert numbers(node)["dead_lettered"] == 200


@needs_collector
@pytest.mark.parametrize("compression", ["gzip", "zstd", "zlib", "deflate", "snappy", "lz4"])
def test_each_compression_of_a_collector_is_read(net, collector, rng, compression):
    node = input_node(net, "otlp").start()
    sent = [f"grün {n} {rng.random()} " + "ab" * (n % 300) for n in range(2000)] + [rng.randbytes(50_000).hex()]
    collector(to_http(port_of(node), compression=compression))(logs(shop=sent))
    assert bodies(node, "in", len(sent)) == sent


@needs_collector
def test_a_collector_that_sends_grpc_is_named(net, collector):
    node = input_node(net, "otlp").start()
    collector(to_grpc(port_of(node)))(logs(shop=["one"]))
    wait_alarm(node, "input_refuses", "gRPC")


def zstd(data):
    return subprocess.run(["zstd", "-c"], input=data, stdout=subprocess.PIPE, timeout=patience(30), check=True).stdout


def lz4(data):
    return subprocess.run(["lz4", "-c"], input=data, stdout=subprocess.PIPE, timeout=patience(30), check=True).stdout


@pytest.mark.parametrize("encoding, compress", [("zstd", zstd), ("lz4", lz4), ("deflate", zlib.compress)])
def test_a_compressed_body_is_read_up_to_request_max(net, encoding, compress):
    node = input_node(net, "http", request_max="1MiB").start()
    lines, headers = [b"line %d" % n for n in range(50_000)], {"Content-Encoding": encoding}
    body = compress(b"\n".join(lines))
    assert [post(node, "/events/a", each, headers).status for each in (body[:-1], compress(b"x\n" * 600_000), body)] == [
        400, 413, 200]
    assert stored(node, "a", len(lines)) == lines


def test_a_damaged_lz4_body_is_refused(net):
    node, body = input_node(net, "http").start(), lz4(b"pay 100\n")
    reply = post(node, "/events/a", body.replace(b"100", b"900"), {"Content-Encoding": "lz4"})
    assert reply.status == 400 and b"Checksum" in reply.body
    assert post(node, "/events/a", body, {"Content-Encoding": "lz4"}).status == 200
    assert stored(node, "a", 1) == [b"pay 100"]


def test_zstd_without_its_header_is_not_stored_as_lines(net):
    reply = post(input_node(net, "http").start(), "/events/a", zstd(b"line\n"))
    assert reply.status == 400 and b"Content-Encoding: zstd is missing" in reply.body


@pytest.mark.parametrize("protocol", ["otlp", "http", "syslog"])
def test_another_protocol_is_named_in_the_log_and_the_status(net, protocol):
    node = input_node(net, protocol).start()
    with connect(node) as sender:
        sender.sendall(HTTP2_PREFACE)
        wait_alarm(node, "input_refuses", "sender 127.0.0.1: the sender uses gRPC")
    node.wait_log("protocol_refused.*http/protobuf")
    with connect(node) as sender, pytest.raises(OSError):
        ssl.create_default_context().wrap_socket(sender, server_hostname="localhost")
    wait_alarm(node, "input_refuses", "the sender uses TLS")
    assert numbers(node)["received"] == 0 and readers.lines_so_far(node.events_dir, "in") == []  # once


def test_each_final_refusal_raises_the_alarm(net):
    node = input_node(net, "otlp", request_max="1KiB", token=[{"name": "shop", "secret": "s"}]).start()
    headers = {**JSON, "Authorization": "Bearer s"}
    assert post(node, "/v1/traces", "{}", headers).status == 404 and "input_refuses" not in alarms(node)
    for path, body, more, cause in (("/", "{}", {}, "unknown path /"),
                                    ("/v1/logs", "{}", {"Authorization": "Bearer old"}, "token"),
                                    ("/v1/logs", "{}", {"Content-Encoding": "br"}, "Content-Encoding"),
                                    ("/v1/logs", " " * 2000, {}, "1024 bytes")):
        assert 400 <= post(node, path, body, headers | more).status < 500
        wait_alarm(node, "input_refuses", cause)
