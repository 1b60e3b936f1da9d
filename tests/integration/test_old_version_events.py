"""Events on paths with the real program of the previous release, and events that it has stored at each of its levels."""
import json
import subprocess

import pytest

from harness import levels, previous, senders
from harness.appending import alarms, append, text_of, wait_lines
from harness.event_shapes import (ENVELOPES, LOOKALIKES, PAYLOADS, TEXTS, TRACES, check_plain, check_record, documents,
                                  otlp_server, otlp_to, send_record)
from harness.path_audit import delete_spare_copies, deliver, has_row, wipe
from harness.previous import switch
from harness.tailed_site import Site
from harness.waiting import holds_for

each_level = pytest.mark.parametrize("level", [*levels.LOWER, levels.OLD])


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def otlp_edge(net, upstream, **tables):
    table = {"name": "app", "protocol": "otlp", "bind": f"127.0.0.1:{net.ports.take()}"}
    return net.node("edge", input=[table], upstreams={"out": upstream}, routes=[{"name": "all", "to": ["out"]}], **tables)


@pytest.mark.parametrize("older", ["edge", "relay", "last"])
def test_records_stay_records_and_lines_stay_lines(net, old, older):
    far = otlp_server(net)
    last = net.node("last", receiver={"dir": None}, upstreams={"out": otlp_to(far)}, routes=[{"name": "all", "to": ["out"]}])
    relay = net.relay("relay", [last])
    edge = otlp_edge(net, [relay.link], agent={})
    {"edge": edge, "relay": relay, "last": last}[older].program = old
    net.start()
    send_record(edge, "real")
    check_record(documents(far, "in", 1)[0], "real")
    append(edge.source_dir / "app/1.log", text_of(LOOKALIKES))
    for one, text in zip(documents(far, "in", 3)[1:], LOOKALIKES, strict=True):
        check_plain(one, text, "app", "edge")


@each_level
def test_stored_records_stay_records(net, program, old, level):
    """At the lowest level, events have no fields that would say so."""
    far = otlp_server(net)
    edge = levels.at_level(otlp_edge(net, otlp_to(far)), level)
    edge.program = old
    send_record(edge.start(), "real")
    switch(edge, program)
    check_record(documents(far.start(), "in", 1)[0], "real")


def test_an_old_relay_passes_the_original_text_of_multiline_events_on(net, old):
    far = net.receiver(category=ENVELOPES)
    relay = net.relay("relay", [far])
    relay.program = old
    edge = net.edge("edge", [relay], agent={"category": TRACES})
    net.start()
    append(edge.source_dir / "app/1.log", text_of(TEXTS))
    assert [one["payload"] for one in documents(far, "app", len(TEXTS))] == PAYLOADS


@pytest.mark.parametrize("older", ["edge", "relay", "dc"])
def test_the_path_audit_is_exact_with_an_old_node_and_after_its_upgrade(net, program, old, older):
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay])
    node = {"edge": edge, "relay": relay, "dc": dc}[older]
    node.program = old
    net.start()
    deliver(edge, 50)
    has_row([dc], taken=50, arrived=50, missing=0, state="complete")
    switch(node, program)
    deliver(edge, 5)
    has_row([dc], taken=55, arrived=55, missing=0, state="complete")
    dc.stop()
    deliver(edge, 7)
    delete_spare_copies(edge)
    wipe(relay)
    dc.start()
    has_row([dc], missing=7)


@pytest.mark.parametrize("protocol", ["http", "otlp"])
def test_idempotency_keys_still_match_after_the_upgrade(net, program, old, rng, protocol):
    values = [{"bytesValue": "cGluPTE="}, {"doubleValue": 2.0}, *({"doubleValue": rng.random()} for _ in range(200))]
    logs = json.dumps({"resourceLogs": [{"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": name}}]},
                                         "scopeLogs": [{"logRecords": [{"body": value} for value in values]}]}
                                        for name in "bab"]})
    requests = [("/v1/logs", logs, "json")]
    if protocol == "http":
        requests = [("/events/a", logs, "json"), ("/events/a", b"\x81\xa1k\n\x80", "msgpack")]
    node = senders.input_node(net, protocol, category="{service}" if protocol == "otlp" else None,
                              routes=[{"name": "all", "to": ["files"], "filter": [{"mask": "pin=1"}]}])

    def statuses():
        return {senders.post(node, path, body, {"Content-Type": f"application/{form}", "Idempotency-Key": form}).status
                for path, body, form in requests}
    node.program = old
    node.start()
    assert statuses() == {200}
    switch(node, program)
    assert statuses() == {200} and senders.numbers(node)["stored"] == 0


@each_level
def test_an_upgrade_repeats_no_archive_and_reads_the_missed_one(net, tmp_path, program, old, level):
    site = Site(net, tmp_path)
    site.far.start()
    levels.at_level(site.node, level).program = old
    site.start()
    for n in (1, 2, 3):
        site.write(100, site.logs / f"app.{n}.log")
        wait_lines(site.far, "app", len(site.lines))
        if n < 3:
            subprocess.run(["gzip", site.logs / f"app.{n}.log"], check=True)
    site.node.wait_idle(flush=False)
    site.node.stop()
    for n in (3, 4):
        site.write(100, site.logs / f"app.{n}.log")
        subprocess.run(["gzip", site.logs / f"app.{n}.log"], check=True)
    site.node.program = program
    site.start()
    site.check_arrived()
    holds_for(lambda: len(wait_lines(site.far, "app", 0)) == len(site.lines) and not alarms(site.node), 5)
