"""protocol = "syslog" (docs/outputs.md), with rsyslog."""
import datetime
import json
import signal
import time

import pytest

from harness import mqtt
from harness.appending import alarms, append, text_of
from harness.output_servers import Rsyslog, line, wait_arrived
from harness.pki import Authority
from harness.waiting import eventually, holds_for, wait_until


@pytest.mark.parametrize("envelope", [False, True])
def test_each_event_is_one_message_over_mutual_tls(net, program, request, envelope):
    authority = Authority(program, net.folder / "pki")
    (server_cert, server_key), (cert, key) = authority.issue("siem"), authority.issue("gw")
    siem = Rsyslog(net, {"CA": authority.ca, "Cert": server_cert, "Key": server_key})
    request.addfinalizer(siem.end)
    siem.start()
    begun = time.time()
    node = net.node("gw", listener=True, routes=[{"name": "doors", "topics": ["t"], "to": ["siem"]}],
                    upstreams={"siem": {**siem.keys, "ca": authority.ca, "cert": cert, "key": key, "envelope": envelope}})
    client, texts = mqtt.Client(node.start().mqtt_port), ["open\n20 <1>1 - forged - - - -", "é"]
    for text in texts:
        client.publish("t", text.encode(), 1)
    client.close()
    wait_until(lambda: siem.out.read_bytes().count(b"\n") >= 2, 30, node.status)
    for row, text in zip(siem.out.read_text().splitlines(), texts, strict=True):
        priority, stamp, host, application, message = row.split("|")
        assert (priority, host, application) == ("14", "gw", "doors")
        assert begun <= datetime.datetime.fromisoformat(stamp).timestamp() <= time.time()
        assert (json.loads(message)["payload"] if envelope else message.replace("#012", "\n")) == text


def test_the_next_server_gets_the_events_that_a_frozen_one_has_not_read(net, request):
    first, second = Rsyslog(net), Rsyslog(net)
    for server in (first, second):
        request.addfinalizer(server.end)
        server.start()
    first.process.send_signal(signal.SIGSTOP)
    keys = {"protocol": "syslog", "addresses": first.keys["addresses"] + second.keys["addresses"], "request_timeout": "5s"}
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["siem"]}], upstreams={"siem": keys})
    lines = [line("a", number, "x" * 1000) for number in range(3000)]
    append(edge.source_dir / "a.log", text_of(lines))
    wait_arrived(second, "a", lines, edge.start())

    @eventually
    def _():
        assert edge.total("maybe_duplicate") > 0


def test_a_frozen_server_raises_an_alarm_and_gets_each_event_once(net, request):
    siem = Rsyslog(net)
    request.addfinalizer(siem.end)
    siem.start()
    siem.process.send_signal(signal.SIGSTOP)
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["siem"]}],
                    upstreams={"siem": {**siem.keys, "request_timeout": "2s"}}).start()
    lines = [line("a", number, "x" * 1000) for number in range(900)]
    append(edge.source_dir / "a.log", text_of(lines))

    def reported():
        return "read nothing" in alarms(edge).get("upstream_unreachable", "")
    wait_until(reported, 30, edge.status)
    holds_for(reported, 5)
    siem.process.send_signal(signal.SIGCONT)
    wait_until(lambda: edge.total("delivered") == len(lines) and not reported(), 30, edge.status)
    wait_arrived(siem, "a", lines, edge)
