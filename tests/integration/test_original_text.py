"""Each output that can carry a newline gets the original text (docs/reference/tailing.md#multiline-events)."""
import json

import pytest

from harness import mqtt, s3
from harness.appending import append, text_of, wait_lines
from harness.event_shapes import ENVELOPES, ESCAPED, PAYLOADS, TEXTS, TRACES, documents, otlp_server, otlp_to
from harness.http_servers import Indices
from harness.output_servers import S3, Http, Kafka, Mosquitto, Rsyslog
from harness.waiting import wait_until


def payloads(envelopes):
    return [json.loads(one)["payload"] for one in envelopes]


def loki_lines(server):
    return [entry[1] for body in server.bodies for stream in json.loads(body)["streams"] for entry in stream["values"]]


def body_lines(server):
    return b"".join(server.bodies).decode().splitlines()


def object_lines(bucket):
    return b"".join(s3.unpacked(key, one.body) for key, one in sorted(bucket.server.objects.items())).decode().splitlines()


def check_arrives(read, expected):
    wait_until(lambda: len(read()) >= len(expected), 60, read)
    assert read() == expected


def test_each_output_behind_a_relay(net, request):
    texts, wrapped = TEXTS, PAYLOADS
    servers = {"lines": Http(net), "wrapped": Http(net), "loki": Http(net, "loki"), "bulk": Indices(net),
               "kafka": Kafka(net), "bridge": Mosquitto(net), "bucket": S3(net), "siem": Rsyslog(net),
               "mapped": Indices(net)}
    for server in servers.values():
        request.addfinalizer(server.end)
        server.start()
    otlp, files = otlp_server(net), net.receiver("files", category=ENVELOPES)
    upstreams = {name: dict(server.keys) for name, server in servers.items()} | {"otlp": otlp_to(otlp), "next": [files.link]}
    upstreams["wrapped"]["envelope"] = upstreams["bucket"]["envelope"] = True
    upstreams["mapped"]["envelope"] = True
    hub = net.node("hub", receiver={}, listener=True, upstreams=upstreams,
                   routes=[{"name": "all", "to": [*upstreams, "files", {"mqtt": "logs"}]}])
    edge = net.edge("edge", [hub], agent={"category": TRACES})
    net.start()
    subscriber = mqtt.Client(hub.mqtt_port)
    request.addfinalizer(subscriber.close)
    subscriber.subscribe("logs")
    append(edge.source_dir / "app/1.log", text_of(TEXTS))

    assert wait_lines(hub, "app", len(TEXTS)) == ESCAPED
    check_arrives(lambda: body_lines(servers["lines"]), ESCAPED)
    assert [one["body"] for one in documents(otlp, "in", len(TEXTS))] == texts
    check_arrives(lambda: loki_lines(servers["loki"]), texts)
    for name in ("bulk", "mapped"):
        check_arrives(lambda name=name: servers[name].lines("app"), texts)
    check_arrives(lambda: [one["payload"] for one in servers["kafka"].cluster.records("app")], texts)
    check_arrives(lambda: [one.text.replace("#012", "\n").replace("#011", "\t") for one in servers["siem"].messages()], texts)
    for client in (subscriber, servers["bridge"].subscriber):
        check_arrives(lambda: [one.decode() for one in client.payloads()], texts)
    assert payloads(wait_lines(files, "app", len(TEXTS))) == wrapped
    check_arrives(lambda: payloads(body_lines(servers["wrapped"])), wrapped)
    check_arrives(lambda: payloads(object_lines(servers["bucket"])), wrapped)


def tailing_edge(net, tmp_path, far, category, format="lines", **route):
    (tmp_path / "logs").mkdir()
    agent = {"dir": None, "mode": None, "category": category,
             "directory": [{"dir": tmp_path / "logs", "format": format, "category": "app"}]}
    return net.edge("edge", [far], agent=agent, routes=[{"name": "all", "to": ["next"], **route}]), tmp_path / "logs/0.log"


def test_masks_apply_to_the_original_text(net, tmp_path):
    far = net.receiver(category=ENVELOPES)
    masks = [{"mask": r"(?m)^ card (?P<secret>\d+)$"}, {"mask": r"key=(?P<secret>a\\b\n c)"}]
    _, log = tailing_edge(net, tmp_path, far, TRACES, filter=masks)
    append(log, "Error\n card 4111\n in C:\\new\nkey=a\\b\n c d\\n\n")
    net.start()
    assert payloads(wait_lines(far, "app", 2)) == ["Error\n card ***\n in C:\\new", "key=*** d\\n"]


def test_the_copy_of_a_deleted_log_keeps_the_text_and_gets_a_later_mask(net, tmp_path):
    far = net.receiver(category=ENVELOPES)
    edge, log = tailing_edge(net, tmp_path, far, TRACES)
    append(log, text_of(['{"a":"\n 4111"}', *TEXTS]))
    edge.start()
    wait_until(edge.waiting)
    log.unlink()
    edge.stop()
    edge.tables["route"][0]["filter"] = [{"mask": r"(?m)^ (?P<secret>\d+)"}]
    edge.write_config()
    far.start()
    edge.start()
    assert payloads(wait_lines(far, "app", 1 + len(TEXTS))) == ['{"a":"\n ***"}', *PAYLOADS]


@pytest.mark.parametrize("format", ["cri", "docker"])
def test_container_logs(net, tmp_path, format):
    """The runtime of CRI splits an event at its newlines. A record of Docker can have them inside."""
    far, time = net.receiver(category=ENVELOPES), "2020-02-29T23:59:59.000000001Z"
    category = TRACES if format == "cri" else None
    _, log = tailing_edge(net, tmp_path, far, category, format)
    if format == "cri":
        append(log, text_of(f"{time} stderr F {line}" for line in "\n".join(TEXTS).split("\n")))
    else:
        append(log, text_of(json.dumps({"log": text + "\n", "stream": "stderr", "time": time}) for text in TEXTS))
    net.start()
    assert [(one["event_time"], one["payload"]) for one in documents(far, "app", len(TEXTS))] == [(time, one) for one in PAYLOADS]
