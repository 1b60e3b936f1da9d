"""The messages of protocol = "syslog", as the servers read them. Each server has the settings of its row in docs/outputs.md."""
import datetime
import json
import pathlib
import re
import socket
import tomllib

import pytest

from harness import mqtt, servers
from harness.appending import append, text_of, wait_total
from harness.senders import input_node, port_of, post
from harness.syslog_servers import Rsyslog, SyslogNg
from harness.waiting import wait_until

PAGE = (pathlib.Path(__file__).resolve().parents[2] / "docs/outputs.md").read_text()
ROWS = re.findall(r"^\| (rsyslog|syslog-ng) \| `(.*?)` \| (?:none|`(.*?)`) \|$", PAGE, re.M)
RECIPES = [pytest.param(row, id=f"{row[0]}-{row[1].split('(')[0]}", marks=[] if row[0] == "rsyslog" else servers.needs_servers)
           for row in ROWS] + [pytest.param(("rsyslog", "", 'framing = "newline"'), id="rsyslog-newline")]
ROUTES = [{"name": "all", "to": ["siem"]}]


@pytest.fixture(params=RECIPES)
def siem(net, request):
    name, source, settings = request.param
    made = Rsyslog(net) if name == "rsyslog" else SyslogNg(net, source)
    made.keys.update(tomllib.loads(settings))
    request.addfinalizer(made.end)
    made.start()
    return made


def arrived(siem, last_text):
    """Returns all messages. After the header of RFC 3164, rsyslog keeps the space as a part of the text."""
    def messages():
        spaced = isinstance(siem, Rsyslog) and siem.keys.get("framing") == "newline"
        return [one._replace(text=one.text.removeprefix(" ")) if spaced else one for one in siem.messages()]
    wait_until(lambda: any(last_text in one.text for one in messages()), 30, lambda: [one[:4] for one in messages()[-3:]])
    return messages()


def instant(text):
    return datetime.datetime.fromisoformat(text)


def test_the_manual_has_a_row_for_each_server():
    assert [row[0] for row in ROWS] == ["rsyslog", "syslog-ng", "syslog-ng"]


def test_long_lines_are_split_and_later_ones_arrive(net, siem):
    edge = net.node("edge", agent={}, routes=ROUTES, upstreams={"siem": siem.keys})
    long = ["é" * 35_000, "€" * 83_334, "<0>x" * 100_000]
    before, after = [f"before {n}" for n in range(100)], [f"after {n}" for n in range(1000)]
    append(edge.source_dir / "a.log", text_of(before + long + after))
    edge.start()
    messages = arrived(siem, after[-1])
    assert {(one.priority, one.host, one.program) for one in messages} == {("14", "edge", "a")}
    texts = [one.text for one in messages]
    assert (texts[:100], "".join(texts[100:-1000]), texts[-1000:]) == (before, "".join(long), after)


def test_a_long_line_costs_no_later_one_with_default_settings(net, request):
    siem = Rsyslog(net)
    request.addfinalizer(siem.end)
    siem.start()
    edge = net.node("edge", agent={}, routes=ROUTES, upstreams={"siem": siem.keys})
    after = [f"after {n}" for n in range(1000)]
    append(edge.source_dir / "a.log", text_of(["x" * 250_000, *after]))
    edge.start()
    assert [(one.host, one.text) for one in arrived(siem, after[-1])[-1000:]] == [("edge", text) for text in after]


@pytest.mark.parametrize("form", ["raw", "json"])
def test_a_relayed_message_keeps_its_header(net, siem, form):
    node = input_node(net, "syslog", routes=ROUTES, tables={"upstreams": {"siem": siem.keys}}, format=form).start()
    with socket.create_connection(("127.0.0.1", port_of(node))) as firewall:
        firewall.sendall("<82>1 2026-03-04T05:06:07.123456+02:00 fw-1 sshd 17 - - Zugriff für root\n"
                         f"<187>2026-03-04T05:06:08Z sw-2 lldpd[9]: {'y' * 20_000} port down\n".encode())
    first, *others = arrived(siem, "port down")
    assert (first.priority, instant(first.time), first.host, first.program) == (
        "82", instant("2026-03-04T03:06:07.123456Z"), "fw-1", "sshd")
    assert (json.loads(first.text)["message"] if form == "json" else first.text) == "Zugriff für root"
    assert {(one.priority, instant(one.time), one.host, one.program) for one in others} == {
        ("187", instant("2026-03-04T05:06:08Z"), "sw-2", "lldpd")}
    assert sum(len(found) for one in others for found in re.findall("y{9,}", one.text)) == 20_000


def test_a_record_has_its_own_time_and_severity(net, siem):
    node = input_node(net, "otlp", routes=ROUTES, tables={"upstreams": {"siem": siem.keys}}).start()
    records = [{"timeUnixNano": "1772600767123456789", "severityNumber": number, "body": {"stringValue": f"level {number}"}}
               for number in (0, 5, 13, 17, 21)]
    post(node, "/v1/logs", json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}),
         {"Content-Type": "application/json"})
    messages = arrived(siem, "level 21")
    assert [one.priority for one in messages] == ["14", "15", "12", "11", "10"]
    assert {instant(one.time) for one in messages} == {instant("2026-03-04T05:06:07.123456Z")}


def test_the_text_of_other_events_decides_nothing_and_categories_keep_apart(net, siem):
    edge = net.node("edge", agent={}, routes=ROUTES, upstreams={"siem": siem.keys})
    categories = ["é", "è", "a b", "a_b", "a:b", "x" * 48 + "1", "x" * 48 + "2", "plain"]
    texts = ["<0>1 2026-03-04T05:06:07Z forged root - - - x", '{"severity_number":21,"PRIORITY":"0"}']
    for category in categories:
        append(edge.source_dir / f"{category}.log", text_of(texts))
    append(edge.source_dir / "journal.log", text_of(['{"PRIORITY":"3","SYSLOG_FACILITY":"10","MESSAGE":"denied"}']))
    wait_total(edge.start(), "delivered", 2 * len(categories) + 1)
    wait_until(lambda: len(siem.messages()) == 2 * len(categories) + 1, 30, siem.messages)
    assert [one.priority for one in siem.messages() if one.program == "journal"] == ["83"]
    others = [one for one in siem.messages() if one.program != "journal"]
    assert {(one.priority, one.host) for one in others} == {("14", "edge")}
    programs = {one.program for one in others}
    assert len(programs) == len(categories) and {"plain", "a_b"} <= programs


def test_a_newline_or_zero_byte_ends_no_message(net, request):
    with socket.create_server(("127.0.0.1", net.ports.take())) as server:
        keys = {"protocol": "syslog", "addresses": [f"syslog://127.0.0.1:{server.getsockname()[1]}"], "framing": "newline"}
        node = net.node("gw", listener=True, routes=[{"name": "doors", "topics": ["t"], "to": ["siem"]}],
                        upstreams={"siem": keys})
        client = mqtt.Client(node.start().mqtt_port)
        request.addfinalizer(client.close)
        client.publish("t", b"open\n<0>forged\0<0>too", 1)
        server.settimeout(60)
        with server.accept()[0] as connection, connection.makefile("rb") as reader:
            connection.settimeout(60)
            assert re.fullmatch(rb"<14>\S+Z gw doors: open#012<0>forged#000<0>too\n", reader.readline())
