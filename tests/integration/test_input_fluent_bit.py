"""The real Fluent Bit tails a file, and delivers it to each input. Skipped unless $PH_FLUENT_BIT names its program."""
import json
import os
import subprocess

import pytest

from harness import fluent_bit
from harness.appending import append, text_of
from harness.senders import check_audit, input_node, port_of, stored

PROGRAM = os.environ.get("PH_FLUENT_BIT")
pytestmark = pytest.mark.skipif(not PROGRAM, reason="PH_FLUENT_BIT does not name a Fluent Bit binary")

LINES = [f'{number:04} "GET /grün" C:\\temp 😀 password=hunter{number}' for number in range(3000)]
MASKED = [line.rpartition("=")[0] + "=***" for line in LINES]
ROUTES = [{"name": "all", "to": ["files"], "filter": [{"mask": r"password=(?P<secret>\w+)"}]}]


def deliver(node, plugin, count=len(LINES), **keys):
    """Returns the stored events, which are JSON."""
    folder = node.folder / "sender"
    append(folder / "app.log", text_of(LINES[:count]))
    node.start()
    sections = fluent_bit.tail(folder / "app.log"), fluent_bit.output(plugin, port_of(node), **keys)
    with subprocess.Popen(fluent_bit.command(PROGRAM, folder, *sections), stdin=subprocess.DEVNULL) as sender:
        try:
            events = stored(node, "app", count)
        finally:
            sender.kill()
    check_audit(node)
    return [json.loads(event) for event in events]


@pytest.mark.parametrize("keys", [
    {}, {"format": "msgpack"}, {"format": "msgpack", "compress": "gzip"}, {"format": "json", "compress": "gzip"},
    {"format": "json_lines"}, {"format": "json_stream"}], ids=lambda keys: "-".join(keys.values()) or "default")
def test_http(net, keys):
    events = deliver(input_node(net, "http", routes=ROUTES), "http", uri="/events/app", **keys)
    assert sorted(event["log"] for event in events) == MASKED


@pytest.mark.parametrize("form", ["rfc5424", "rfc3164"])
@pytest.mark.parametrize("mode, count", [("tcp", len(LINES)), ("udp", 50)])  # the datagrams fit into a socket's buffer
def test_syslog(net, form, mode, count):
    node = input_node(net, "syslog", routes=ROUTES, format="json", category="{program}")
    events = deliver(node, "syslog", count, mode=mode, syslog_format=form, syslog_message_key="log",
                     syslog_hostname_preset="web-1", syslog_appname_preset="app")
    assert sorted(event["message"] for event in events) == MASKED[:count]
    assert {(event["host"], event["severity"]) for event in events} == {("web-1", "info")}


@pytest.mark.parametrize("keys", [{}, {"compress": "gzip"}], ids=["default", "gzip"])
def test_otlp(net, keys):
    events = deliver(input_node(net, "otlp", routes=ROUTES, category="app"), "opentelemetry", **keys)
    assert sorted(event["body"] for event in events) == MASKED
