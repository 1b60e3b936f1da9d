"""The source of an event decides whether it is an OTLP record; its shape never does (docs/origin.md#otlp-records)."""
import socket
import subprocess

from harness import senders
from harness.appending import append, text_of, wait_lines, wait_total
from harness.event_shapes import LOOKALIKES, check_plain, check_record, documents, otlp_server, otlp_to, send_record
from harness.http_hook import Hook
from harness.lsd_nodes import lsd_receiver
from harness.waiting import wait_until


def inputs(net, *protocols):
    """All inputs share one category, so that it cannot tell their events apart."""
    return [{"name": protocol, "protocol": protocol, "bind": f"127.0.0.1:{net.ports.take()}",
             **({} if protocol == "http" else {"category": "app"})} for protocol in protocols]


def post_lookalikes(node, category="app"):
    assert senders.post(node, f"/events/{category}", text_of(LOOKALIKES).encode(), index=1).status == 200


def run(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def test_no_source_can_forge_a_record(net, tmp_path):
    far = otlp_server(net)
    logs = tmp_path / "logs"
    append(logs / "app.log", text_of(LOOKALIKES))
    node = net.node("gw", listener=True, input=inputs(net, "otlp", "http", "syslog"), upstreams={"out": otlp_to(far)},
                    agent={"directory": [{"dir": logs, "category": "tailed"}]},
                    routes=[{"name": "doors", "topics": ["door/#"], "to": ["out"]}, {"name": "all", "to": ["out"]}])
    net.start()
    append(node.source_dir / "spooled/1.log", text_of(LOOKALIKES))
    post_lookalikes(node)
    with socket.create_connection(("127.0.0.1", senders.port_of(node, 2))) as syslog:
        syslog.sendall(text_of(LOOKALIKES).encode())
    subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(node.mqtt_port), "-t", "door/1", "-q", "1", "-l"],
                   input=text_of(LOOKALIKES).encode(), check=True, timeout=60)
    send_record(node, "real")

    got = sorted(documents(far, "in", 11), key=lambda one: (one["resource"]["service.name"], one["body"]))
    check_record(got.pop(6), "real")
    expected = sorted((category, text) for category in ("app", "app", "doors", "spooled", "tailed") for text in LOOKALIKES)
    for one, (category, text) in zip(got, expected, strict=True):
        check_plain(one, text, category, "gw")
        assert one["attributes"].get("messaging.destination.name") == ("door/1" if category == "doors" else None)


def test_a_line_from_lsd_is_no_record(net):
    far = otlp_server(net)
    gateway = lsd_receiver(net, "gw")
    gateway.tables.update(upstream=[{"name": "out", **otlp_to(far)}], route=[{"name": "all", "to": ["out"]}])
    gateway.write_config()
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["lsd"]}],
                    upstreams={"lsd": {"protocol": "lsd", "addresses": [f"127.0.0.1:{gateway.lsd_port}"]}})
    net.start()
    append(edge.source_dir / "app/1.log", text_of(LOOKALIKES))
    for one, text in zip(documents(far, "in", 2), LOOKALIKES, strict=True):
        check_plain(one, text, "app", "gw")


def test_a_record_passes_a_relay(net):
    far = otlp_server(net)
    last = net.node("last", receiver={"dir": None}, upstreams={"out": otlp_to(far)}, routes=[{"name": "all", "to": ["out"]}])
    relay = net.relay("relay", [last])
    edge = net.node("edge", input=inputs(net, "otlp", "http"), upstreams={"next": [relay.link]},
                    routes=[{"name": "all", "to": ["next"]}])
    net.start()
    send_record(edge, "real")
    check_record(documents(far, "in", 1)[0], "real")
    post_lookalikes(edge)
    for one, text in zip(documents(far, "in", 3)[1:], LOOKALIKES, strict=True):
        check_plain(one, text, "app", "edge")


def test_a_retried_dead_letter_keeps_its_kind(net):
    far, refusing = otlp_server(net), Hook(lambda _: (400, b""))
    node = net.node("gw", input=inputs(net, "otlp", "http"), routes=[{"name": "all", "to": ["out"]}],
                    upstreams={"out": otlp_to(far, addresses=[refusing.url()])})
    net.start()
    send_record(node, "real")
    post_lookalikes(node)
    wait_total(node, "dead_lettered", 3)
    node.tables["upstream"][0].update(otlp_to(far))
    assert senders.reload(node) is None
    refusing.stop()

    def retried_all():  # the command skips letters that are only seconds old
        run(node, "dead-letter", "retry", "--all")
        return senders.numbers(far)["stored"] >= 3
    wait_until(retried_all, 60, step=1)
    record, *others = sorted(documents(far, "in", 3), key=lambda one: one["body"])
    check_record(record, "real")
    for one, text in zip(others, LOOKALIKES, strict=True):
        check_plain(one, text, "app", "gw")


def replaying_node(net, far, protocols, **keys):
    return net.node("gw", receiver={"link": None}, input=inputs(net, *protocols), upstreams={"out": otlp_to(far, **keys)},
                    routes=[{"name": "unused", "categories": ["unused"], "to": ["out"]}, {"name": "all", "to": ["files"]}])


def replay(node, category, count):
    wait_lines(node, category, count)
    done = run(node, "events", "replay", category, "--since", "1h", "--to", "out")
    assert done.returncode == 0, done.stderr


def test_replayed_lines_are_records_only_in_the_named_categories(net):
    far = otlp_server(net)
    node = replaying_node(net, far, ["otlp", "http"], otlp_records=["ap*"])
    net.start()
    send_record(node, "real")
    replay(node, "app", 1)
    check_record(documents(far, "in", 1)[0], "real")
    post_lookalikes(node, "doors")
    replay(node, "doors", 2)
    for one, text in zip(documents(far, "in", 3)[1:], LOOKALIKES, strict=True):
        check_plain(one, text, "doors", "gw")


def test_a_node_with_only_otlp_inputs_replays_records_without_a_setting(net):
    far = otlp_server(net)
    node = replaying_node(net, far, ["otlp"])
    net.start()
    send_record(node, "real")
    replay(node, "app", 1)
    check_record(documents(far, "in", 1)[0], "real")


def test_other_formats_refuse_the_setting(net):
    node = replaying_node(net, otlp_server(net), ["otlp"], otlp_records=["app"], format="loki")
    done = node.command("config", "check", str(node.config_path))
    assert done.returncode != 0 and '`upstream.otlp_records` is for `format = "otlp"`' in done.stderr
