"""Events that only look like OTLP records, real records, and stack traces, with the nodes that receive them."""
import json

from harness.appending import wait_lines
from harness.senders import input_node, port_of, post

ENVELOPES = [{"match": ["*"], "envelope": True}]
# The second one is byte for byte a line of the OTLP input.
LOOKALIKES = ['{"severity":"high","body":"door open"}',
              '{"time":"2026-11-30T09:00:00.005000000Z","body":"Tür","resource":{"service.name":"bank","posthouse.site":"hq"}}']

TRACES = [{"match": ["*"], "multiline_start": r"\S"}]
# The third event is valid JSON only while it is escaped, and the fourth has escapes of its own.
TEXTS = ["Fehler in C:\\new\\größe\n  at f(\"a\\n\")\n\tat g\\", "one line in C:\\new\\\\",
         '{"a":"b\n c"}', '{"a":"b\\nc"}', "end"]
ESCAPED = [text if text == TEXTS[3] else text.replace("\\", "\\\\").replace("\n", "\\n") for text in TEXTS]
PAYLOADS = [json.loads(text) if text == TEXTS[3] else text for text in TEXTS]


def otlp_server(net):
    """Returns a node that stores each record as JSON in the category "in"."""
    return input_node(net, "otlp", name="far")


def otlp_to(server, **keys):
    return {"protocol": "http", "format": "otlp", "addresses": [f"http://127.0.0.1:{port_of(server)}/v1/logs"], **keys}


def documents(node, category, count):
    return [json.loads(line) for line in wait_lines(node, category, count)]


def send_record(node, body, index=0):
    record = {"timeUnixNano": "1795000000000000000", "severityText": "WARN", "body": {"stringValue": body}}
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]}
    request = {"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": [record]}]}]}
    assert post(node, "/v1/logs", json.dumps(request).encode(), {"Content-Type": "application/json"}, index=index).status == 200


def check_record(got, body):
    assert (got["body"], got.get("severity"), got["resource"]) == (body, "WARN", {"service.name": "shop"})
    assert got["time"] == "2026-11-18T11:06:40.000000000Z"


def check_plain(got, text, category, site):
    assert got["body"] == text and "severity" not in got and "observed_time" in got, got
    assert (got["resource"]["service.name"], got["resource"]["posthouse.site"]) == (category, site)
