"""The data behind the dashboard: reports of links, top clients, the stream, queues, categories and the log."""
import base64
import contextlib
import os
import struct
import urllib.parse

from harness import link, writers
from harness.client import Session
from harness.dashboard_client import SECONDS, Browser, add_account, administrator
from harness.pki import Pki
from harness.tls_link import connect
from harness.waiting import wait_until
import pytest

REPORT = 22
HOSTILE = '</script><img src=x onerror="alert(1)">\u2028\u202e'


def datacenter(net, **tables):
    return net.node("dc", receiver=tables.pop("receiver", {}), routes=[{"name": "all", "to": ["files"]}],
                    api={"bind": f"127.0.0.1:{net.ports.take()}"}, **tables)


def link_of(wait_event, name, condition):
    def matching(overview):
        return [row for row in overview["links"] if row["node"] == name and condition(row)]
    return matching(wait_event("overview", matching))[0]


def test_the_lag_of_an_edge_passes_a_relay_and_outlives_the_edge(net):
    dc = datacenter(net)
    relay = net.relay("relay", [dc])
    edge = net.edge("edge", [relay], upstream={"rate": "32KiB/s", "compress": "none"})  # compressed, no backlog would remain
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 20_000, 1000)
    admin = administrator(dc.start())
    relay.start()
    edge.start()
    with admin.stream() as wait_event:
        row = link_of(wait_event, "edge", lambda row: row["drain_seconds"] and row["events_rate"] and row["state"] == "ready")
        assert row["waiting_bytes"] > 1_000_000 and row["lag_seconds"] > 1 and not row["member"]
        assert (row["route"], row["upstream"], row["to"]) == ("all", "next", [{"node": "relay", "site": "relay"}])
        edge.kill()
        row = link_of(wait_event, "edge", lambda row: row["state"] == "down")
        assert row["lag_seconds"] is None and row["last_report"]["lag_seconds"] > 1 and row["waiting_bytes"] > 1_000_000
        relay.kill()
        first = link_of(wait_event, "relay", lambda row: row["state"] == "down")
        assert link_of(wait_event, "relay", lambda row: row["age_seconds"] > first["age_seconds"])["lag_seconds"] is None


def report(origin, name, routes=1):
    route = link.sized("\n\nevent: end\n\n") + link.sized(b"\xff") + b"\0\xff" + link.sized(HOSTILE) + link.varint(2**64 - 1) * 5
    return link.frame(REPORT, origin + link.sized(name) + link.sized("site") + os.urandom(8) + struct.pack("<IBB", 0, 0, 0)
                      + link.varint(routes) + route * routes)


def test_a_peer_reports_only_for_itself_and_the_origins_that_it_may_relay(net):
    pki = Pki(net, "pki")
    dc = datacenter(net, tls=pki.issue("dc"), receiver={"peer": [{"name": "relay", "relays": ["*"]}, {"name": "*"}]}).start()
    admin = administrator(dc)
    assert admin.fields["Set-Cookie"].startswith("__Host-") and admin.fields["Set-Cookie"].endswith("; Secure")
    for name in ("liar", "relay"):
        peer = connect(dc, pki.issue(name), os.urandom(16))
        peer.send(report(peer.node, "forged") + report(os.urandom(16), "behind-" + name) + report(peer.node, name, routes=33))
        assert peer.wait_for(link.GOODBYE)
    with admin.stream() as wait_event:
        rows = wait_event("overview")["links"]
    assert sorted((row["node"], row["member"]) for row in rows) == [("behind-relay", False), ("liar", False), ("relay", False)]
    assert all((row["route"] + row["cause"]).isprintable() for row in rows)
    assert dc.status()["receiver"]["reports_refused"] == 1


@pytest.fixture
def node(net):
    return datacenter(net, listener=True, broker={"workers": 2}).start(SECONDS)


def test_the_top_clients_come_from_all_workers(node):
    admin = administrator(node)
    loads = {HOSTILE: (300, 1), "camera": (1, 200_000), **{f"meter{n}": (2, 1) for n in range(45)}}
    clients = {name: Session(node.mqtt_port, name, clean=True) for name in loads}

    def ranked():
        for name, (count, size) in loads.items():
            for _ in range(count):
                clients[name].send_publish("t", "x" * size)
        top = admin.get("dashboard/overview")["top_clients"]
        return [(len(rows), rows[0]["clientid"]) for rows in top.values() if rows] == [(20, HOSTILE), (20, "camera")]
    wait_until(ranked, SECONDS, step=0.6)
    assert admin.code("POST", f"clients/{urllib.parse.quote(HOSTILE, safe='')}/disconnect") == 204
    with admin.stream() as wait_event:
        wait_event("overview", lambda overview: HOSTILE not in [row["clientid"] for row in overview["top_clients"]["messages"]])


def test_streams_are_limited_and_name_changed_tables(node):
    admin = administrator(node)
    with contextlib.ExitStack() as pages:
        streams = [pages.enter_context(admin.stream()) for _ in range(16)]
        assert admin.code("GET", "dashboard/stream") == "TOO_MANY_REQUESTS"
        add_account(node, "guest", "viewer")
        assert "x" in streams[0]("changed")["tables"]
    wait_until(lambda: admin.send("GET", "dashboard/stream").getresponse().status == 200, SECONDS)


def test_messages_of_a_client_are_shown_and_stay_in_their_queue(node):
    admin = administrator(node)
    add_account(node, "guest", "viewer")
    client = Session(node.mqtt_port, "slow", clean=False)
    client.subscribe("t", 1)
    messages = [{"topic": "t", "qos": 1, "payload": f"{n:<2000}"} for n in range(120)]
    assert admin.code("POST", "publish/bulk", messages) == 200

    def numbers(kind):
        return [int(base64.b64decode(row["payload"])) for row in admin.get(f"clients/slow/{kind}_messages")["data"]]
    wait_until(lambda: numbers("inflight") + numbers("mqueue") == list(range(120)), SECONDS)
    client.socket.close()
    wait_until(lambda: numbers("mqueue") == list(range(100)), SECONDS, "the queue is read from the store")
    page = Browser(node).log_in("guest").get("clients/slow/mqueue_messages")
    assert page["meta"]["count"] == 120 and {(row["payload"], row["payload_bytes"]) for row in page["data"]} == {(None, 2000)}
    assert Session(node.mqtt_port, "slow", clean=False).expect("publish").payload.decode() == messages[0]["payload"]
    assert admin.code("GET", "clients/other/mqueue_messages") == "CLIENTID_NOT_FOUND"


def test_categories_log_and_disks(node):
    admin = administrator(node)
    for number in (1, 2, 3):
        writers.append(node.events_dir / f"clicks/clicks-2026-11-30_00000{number}", b"x" * number)
    (node.events_dir / "clicks/clicks_current").symlink_to("clicks-2026-11-30_000003")
    (node.events_dir / "outside").symlink_to(node.data)
    (row,) = admin.get("receiver/categories")["data"]
    assert (row["category"], row["chunks"], row["bytes"], row["backlog_chunks"], row["backlog_bytes"]) == ("clicks", 3, 6, 2, 3)
    chunks = admin.get("receiver/categories/clicks/chunks?limit=2")
    assert [(row["bytes"], row["open"]) for row in chunks["data"]] == [(3, True), (2, False)] and chunks["meta"]["hasnext"]
    for name in ("outside", "..", "clicks%2F..%2F..", "clicks%00"):
        assert admin.code("GET", f"receiver/categories/{name}/chunks") == "NOT_FOUND"

    (last,) = admin.get("logs?limit=1")["data"]
    admin.ask("POST", "dashboard/login", {"username": "\nerror forged\x1b[2J", "password": "x"})
    (line,) = [row for row in admin.get(f"logs?after={last['sequence']}")["data"] if "forged" in str(row)]
    assert (line["level"], line["event"]) == ("info", "login_refused") and line["fields"].isprintable()
    assert "info" not in [row["level"] for row in admin.get("logs?level=warn")["data"]]
    disk = admin.get("machine")["disks"][0]
    assert 0 < disk["free_bytes"] <= disk["size_bytes"]
