"""Envelopes (docs/origin.md) at each output, and format = "otlp" (docs/outputs.md)."""
import json
import subprocess

import pytest

from harness.appending import alarms, append, audited, text_of, wait_lines, wait_total
from harness.http_hook import Hook
from harness.otlp import export
from harness.levels import as_upgraded
from harness.senders import input_node, post
from harness.waiting import eventually, patience, wait_until

ENVELOPES = [{"match": ["*"], "envelope": True}]


def events(node, category, count):
    return [json.loads(line) for line in wait_lines(node, category, count)]


def edge_with(net, **upstream):
    return net.node("edge", agent={}, upstreams={"out": upstream}, routes=[{"name": "all", "to": ["out"]}])


def test_the_origin_passes_a_relay_without_a_setting(net):
    far = net.receiver(category=ENVELOPES)
    relay = as_upgraded(net.relay("relay", [far]))
    edge = net.edge("edge", [relay], node={"site": "ams"}, routes=[{"name": "all", "to": ["next"]}])
    net.start()
    append(edge.source_dir / "app" / "1.log", b'text "x"\n21.5\n {"a": [1]}\r\n\xff\n\n{"a"\n')
    got = events(far, "app", 6)
    assert [event.get("payload") for event in got] == ['text "x"', 21.5, {"a": [1]}, None, "", '{"a"']
    assert got[3]["payload_base64"] == "/w=="
    assert len({event["id"] for event in got}) == 6
    assert {(event["site"], event["node_id"], event["category"]) for event in got} == {("ams", edge.status()["node_id"], "app")}
    assert {(event.get("node"), event.get("file")) for event in got} == {("edge", str(edge.source_dir / "app/1.log"))}


def test_events_from_the_network_have_their_origin_after_crashes_of_both_nodes(net):
    far = net.receiver(category=ENVELOPES)
    edge = input_node(net, "http", name="edge", routes=[{"name": "all", "to": ["next"]}],
                      tables={"upstreams": {"next": [far.link]}})
    net.start()
    for part in range(3):
        assert post(edge, "/events/a", text_of(range(part * 500, part * 500 + 500))).status == 200
        for node in (far, edge):
            node.kill(mid_flight=True)
            node.start()
    got = events(far, "a", 1500)
    assert [event["payload"] for event in got] == list(range(1500))
    assert {(e["site"], e["node"]) for e in got} == {("edge", "edge")}
    audited(edge)


def test_mqtt_subscribers_and_brokers_get_envelopes(net):
    broker = net.node("broker", listener=True, receiver={"link": None},
                      routes=[{"name": "got", "topics": ["#"], "to": ["files"]}])
    node = net.node("gw", listener=True,
                    upstreams={"hq": {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{broker.mqtt_port}"],
                                      "envelope": True}},
                    routes=[{"name": "s", "topics": ["s/#"], "to": ["hq", {"mqtt": "wrapped/{topic}", "envelope": True}]}])
    net.start()
    port = ["-p", str(node.mqtt_port)]
    subprocess.run(["mosquitto_pub", *port, "-V", "5", "-q", "1", "-r", "-t", "s/1", "-m", '{\n"t": 1}', "-D", "publish",
                    "content-type", "j"], check=True)
    local = subprocess.run(["mosquitto_sub", *port, "-t", "wrapped/#", "-C", "1"], stdout=subprocess.PIPE,
                           timeout=patience(20)).stdout
    event, = events(broker, "got", 1)
    assert event == json.loads(local)
    assert (event["node"], event["topic"], event["payload"], event["retain"],
            event["properties"]) == ("gw", "s/1", {"t": 1}, True, {"content_type": "j"})


def test_lsd_gets_envelopes(net):
    address = f"127.0.0.1:{net.ports.take()}"
    far = net.node("far", receiver={"link": None, "lsd": address}, routes=[{"name": "all", "to": ["files"]}])
    edge = edge_with(net, protocol="lsd", addresses=[address], envelope=True)
    net.start()
    append(edge.source_dir / "a.log", "1\n" * 100_000)
    wait_total(edge, "delivered", 100_000, 60)
    assert len({event["id"] for event in events(far, "a", 100_000)}) == 100_000


@pytest.mark.parametrize("format", ["lines", "loki", "elasticsearch"])
def test_http_servers_get_envelopes(net, format):
    hook = Hook(lambda request: (200, b'{"errors": false}'))
    edge = edge_with(net, protocol="http", addresses=[hook.url()], format=format, envelope=True, batch_interval="10ms")
    append(edge.source_dir / "a.log", "one\n[2]\n")
    wait_total(edge.start(), "delivered", 2)
    got = [json.loads(line) for line in hook.requests[0].body.splitlines()]
    if format == "loki":
        got = [json.loads(line) for _, line in got[0]["streams"][0]["values"]]
    if format == "elasticsearch":
        assert [action["create"]["_id"] for action in got[::2]] == [event["id"] for event in got[1::2]] and "@timestamp" in got[1]
        got = got[1::2]
    member, texts = ("message", ["one", "[2]"]) if format == "elasticsearch" else ("payload", ["one", [2]])
    assert [(event[member], event["file"]) for event in got] == [(text, str(edge.source_dir / "a.log")) for text in texts]
    hook.stop()


def otlp_to(far):
    return {"protocol": "http", "format": "otlp", "addresses": [f"http://{far.tables['input'][0]['bind']}/v1/logs"],
            "batch_interval": "10ms"}


def test_a_line_becomes_a_record_of_otlp(net):
    far = input_node(net, "otlp", category="{service}")
    edge = edge_with(net, **otlp_to(far), compress="gzip")
    net.start()
    append(edge.source_dir / "app.log", b'gr\xc3\xbcn\n\xff\n{"body":"x","user":1}\n')
    got = events(far, "app", 3)
    assert [event["body"] for event in got] == ["grün", "/w==", '{"body":"x","user":1}']
    assert got[0]["resource"] == {"service.name": "app", "host.name": "edge", "posthouse.site": "edge", "posthouse.node": "edge"}
    assert got[0]["attributes"]["log.file.path"] == str(edge.source_dir / "app.log") and "log.record.uid" in got[0]["attributes"]


def test_a_record_of_an_exporter_stays_the_same(net):
    far = input_node(net, "otlp", name="far")
    edge = input_node(net, "otlp", routes=[{"name": "all", "to": ["files", "out"]}], tables={"upstreams": {"out": otlp_to(far)}})
    net.start()
    assert export(edge, "proto", 20) == ""
    got = events(far, "in", 20)
    assert len({event["attributes"].pop("log.record.uid") for event in got}) == 20 and got == events(edge, "in", 20)


def test_refusals_of_an_otlp_server(net):
    def respond(request):
        if b"invalid" in request.body:
            return 400, b"\x12\x08bad text"
        return 200, b"\x0a\x07\x08\x01\x12\x03old" if b"stale" in request.body else b""
    hook = Hook(respond)
    edge = edge_with(net, protocol="http", format="otlp", addresses=[hook.url()], batch_interval="10ms").start()
    append(edge.source_dir / "a.log", "a\ninvalid\nb\n")
    wait_total(edge, "dead_lettered", 3)
    append(edge.source_dir / "a.log", "stale\n")
    wait_total(edge, "dead_lettered", 4)

    @eventually
    def _():
        assert "bad text" in edge.command("dead-letter", "list", "-c", str(edge.config_path)).stdout
    append(edge.source_dir / "a.log", "once\nstale\n")
    wait_until(lambda: "1 event rejected: HTTP 200 OK" in alarms(edge).get("upstream_discards", ""), 30, edge.status)
    assert "OK: old" not in alarms(edge)["upstream_discards"]  # once
    assert "HTTP 200 OK: old" in edge.command("upstream", "answers", "-c", str(edge.config_path)).stdout
    assert sum(b"once" in request.body for request in hook.requests) == 1
    hook.stop()
