"""[[input]] with the protocol otlp (docs/inputs.md), with the exporters of OpenTelemetry for Node.js."""
import json

import pytest

from harness.otlp import export
from harness.senders import check_audit, input_node, numbers, post, stored

JSON = {"Content-Type": "application/json"}


def request(*resources):
    """Each resource is a name of a service, and the bodies of its records."""
    return json.dumps({"resourceLogs": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]},
        "scopeLogs": [{"logRecords": [{"body": {"stringValue": body}} for body in bodies]}]} for service, *bodies in resources]})


@pytest.mark.parametrize("encoding, compression", [("proto", "gzip"), ("http", "none")])
def test_both_encodings_give_the_same_lines(net, encoding, compression):
    node = input_node(net, "otlp", category="{service}@{host}", token=[{"name": "shop", "secret": "s3"}]).start()
    assert export(node, encoding, 1200, COMPRESSION=compression, HEADERS="Authorization=Bearer%20s3") == ""
    events = sorted(map(json.loads, stored(node, "shop_cart@web-1", 1200)), key=lambda event: event["attributes"]["number"])
    assert all(event.pop("observed_time").endswith("Z") for event in events)
    assert events == [{
        "time": "2023-11-14T22:13:20.005000000Z", "severity": "ERROR", "severity_number": 17, "body": 'grün\n"two"',
        "attributes": {"number": number, "share": 0.5, "paid": False, "tags": ["a", "b"]},
        "trace_id": "5b8efff798038103d269b633813fc60c", "span_id": "eee19b7ec3c1b174", "flags": 1,
        "scope": {"name": "checkout", "version": "1.2"}, "resource": {"service.name": "shop/cart", "host.name": "web-1"},
    } for number in range(1200)]
    check_audit(node)


def test_a_long_record_makes_a_partial_success(net):
    node = input_node(net, "otlp", line_max="1KiB").start()
    reply = post(node, "/v1/logs", request(("a", "short", "x" * 2000)), JSON)
    assert reply.status == 200 and json.loads(reply.body)["partialSuccess"]["rejectedLogRecords"] == "1"
    assert [json.loads(line)["body"] for line in stored(node, "in", 1)] == ["short"] and numbers(node)["refused"] == 1
    assert numbers(node)["dead_lettered"] == 1
    check_audit(node)


def test_a_refusal_has_the_encoding_of_its_request(net):
    node = input_node(net, "otlp").start()
    reply = post(node, "/v1/logs", b"\x0a\x7f", {"Content-Type": "application/x-protobuf"})
    assert (reply.status, reply.headers["Content-Type"]) == (400, "application/x-protobuf")
    assert reply.body[:2] == bytes([0x12, len(reply.body) - 2]) and b"no valid protobuf" in reply.body
    assert "resourceLogs must be an array" in json.loads(post(node, "/v1/logs", '{"resourceLogs": 1}', JSON).body)["message"]
    assert [post(node, "/v1/logs", "{}").status, post(node, "/v1/traces", "{}", JSON).status] == [415, 404]


def test_a_token_reaches_no_other_category_and_does_not_use_up_the_limit(net):
    node = input_node(net, "otlp", category="{service}", categories_max=1,
                      token=[{"name": "shop", "secret": "s", "categories": ["shop*"]}]).start()

    def status(*services):
        body = request(*((service, "x") for service in services))
        return post(node, "/v1/logs", body, {**JSON, "Authorization": "Bearer s"}).status
    assert [status("bank"), status("shop"), status("shop", "zoo"), status("shop2")] == [403, 200, 200, 403]
    assert len(stored(node, "shop", 2)) == 2 and [path.name for path in node.events_dir.glob("[!.]*")] == ["shop"]
    check_audit(node)
