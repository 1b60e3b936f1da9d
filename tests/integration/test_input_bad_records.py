"""A bad record costs no other record of its request, with default settings (docs/inputs.md#bad-records)."""
import json
import struct

import pytest

from harness import readers
from harness.appending import alarms
from harness.node import MIB
from harness.senders import check_audit, input_node, numbers, post, stored
from harness.waiting import wait_until

JSON = {"Content-Type": "application/json"}
MASKED = [{"name": "all", "to": ["files"], "filter": [{"mask": r'"password":"(?P<secret>[^"]*)"'}]}]
FORMS = {"ndjson": ("application/x-ndjson", b"", b"\n", b"\n"), "lines of json": ("application/json", b"", b"\n", b""),
         "stream": ("application/json", b"", b"", b""), "array": ("application/json", b"[", b",", b"]"),
         "array on lines": ("application/json", b"[\n  ", b",\n  ", b"\n]")}


def letters(node):
    return b"".join(path.read_bytes() for path in (node.data / "dead-letters").glob("*.log"))


@pytest.mark.parametrize("routes", [None, MASKED], ids=["plain", "masked"])
@pytest.mark.parametrize("form", FORMS)
def test_a_cut_record_among_1000_costs_only_itself(net, rng, form, routes):
    node = input_node(net, "http", routes=routes).start()
    media, head, between, tail = FORMS[form]
    whole, expected = b'{"n":0,"user":{"roles":["a"],"password":"hunter2"},"ok":true}', []
    for size in (whole.index(b"2"), *rng.sample(range(1, len(whole)), 8)):
        records = [b'{"n":%d,"tags":["x"]}' % n for n in range(999)]
        expected += records
        records.insert(rng.choice([0, 999, rng.randrange(999)]) if size > 4 else 500, whole[:size])
        reply = post(node, "/events/a", head + between.join(records) + tail, {"Content-Type": media})
        assert (reply.status, json.loads(reply.body).get("events"), json.loads(reply.body).get("rejected")) == (200, 999, 1), size
    assert stored(node, "a", len(expected)) == expected and numbers(node)["dead_lettered"] == 9
    assert b'"roles":["a"]' in letters(node) and (b"hunter" in letters(node)) == (routes is None)
    check_audit(node)


def test_a_bad_entry_of_messagepack_costs_only_itself(net):
    node = input_node(net, "http").start()
    entries = [b"\x92\x92\xd7\0" + struct.pack(">II", 1, n) + b"\x80\x81\xa3log\xa1x" for n in range(1000)]
    body = b"".join(entries[:500]) + entries[0][:-2] + b"\xc1" + b"".join(entries[500:]) + entries[0][:-1]
    answer = json.loads(post(node, "/events/a", body, {"Content-Type": "application/msgpack"}).body)
    assert (answer.get("events"), answer.get("rejected"), numbers(node)["dead_lettered"]) == (1000, 2, 2)
    assert stored(node, "a", 1000) == [b'{"date":1.%09d,"log":"x"}' % n for n in range(1000)]


def test_a_line_that_is_too_long_for_a_dead_letter_is_reported_as_lost(net):
    node = input_node(net, "http").start()
    answer = json.loads(post(node, "/events/a", b"a\n" + b"x" * 2 * MIB + b"\n" + b"y" * 9 * MIB + b"\nb").body)
    assert (answer.get("events"), answer.get("rejected"), numbers(node)["dead_lettered"]) == (2, 2, 1)
    assert stored(node, "a", 2) == [b"a", b"b"]
    wait_until(lambda: "input.line_max" in alarms(node).get("input_records_lost", ""))
    check_audit(node)


def test_otlp_stores_the_good_records_and_never_a_denied_one(net):
    node = input_node(net, "otlp", category="{service}", routes=MASKED,
                      token=[{"name": "shop", "secret": "s", "categories": ["shop"]}]).start()
    password = {"attributes": [{"key": "password", "value": {"stringValue": "hunter2"}}]}

    def record(text, **more):
        return {"body": {"stringValue": text}, **more}

    def send(**services):
        return post(node, "/v1/logs", json.dumps({"resourceLogs": [
            {"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": name}}]},
             "scopeLogs": [{"logRecords": records}]} for name, records in services.items()]}),
            {**JSON, "Authorization": "Bearer s"})
    bad = [record("wrong id", traceId="zz", **password), record("long" + "x" * MIB, **password)]
    reply = send(shop=[record("one"), *bad, record("two")], bank=[record("foreign"), record("foreign", traceId="zz")])
    assert reply.status == 200
    partial = json.loads(reply.body)["partialSuccess"]
    assert partial["rejectedLogRecords"] == "4" and "may not send the category bank" in partial["errorMessage"]
    assert [send(shop=bad).status, send(bank=[record("foreign")]).status] == [400, 403]
    assert [json.loads(line)["body"] for line in stored(node, "shop", 2)] == ["one", "two"]
    assert numbers(node)["dead_lettered"] == 2 and b'"body":"wrong id","attributes":{"password":"***"}' in letters(node)
    assert b"hunter2" not in letters(node) and b"foreign" not in letters(node) and not readers.lines(node.events_dir, "bank")
    wait_until(lambda: "bank" in alarms(node).get("input_records_lost", ""))
    check_audit(node)


@pytest.mark.parametrize("value", ["refuse", "dead_letter"])
def test_a_file_with_the_former_setting_still_starts(net, value):
    node = input_node(net, "http", on_bad_record=value).start()
    assert post(node, "/events/a", b"1\nbad", {"Content-Type": "application/x-ndjson"}).status == 200
