"""Properties of all upstreams: proxies, the time to drain, and the self-test."""
import base64
import contextlib
import json
import os
import shutil
import socket
import ssl
import time

from harness import mqtt, readers, writers
from harness.appending import wait_total
from harness.connect_proxy import ConnectProxy
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.pki import Authority
from harness.reloads import reload
from harness.waiting import patience, wait_until


def credentials(authority, name):
    cert, key = authority.issue(name)
    return {"ca": authority.ca, "cert": cert, "key": key}


def test_each_protocol_goes_through_a_proxy(net, program, tmp_path):
    authority, hook = Authority(program, tmp_path / "pki"), Hook(lambda _: (200, b""))
    far = net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}], listener=True,
                   tls=credentials(authority, "far"))
    names = {"far:3706": far.link_port, "broker.invalid:1883": far.mqtt_port, "log.invalid:80": hook.port}
    with ConnectProxy(names, "Basic " + base64.b64encode(b"gw:p@ss").decode()) as proxy:
        def upstreams(password):
            url = f"http://gw:{password}@127.0.0.1:{proxy.port}"
            return {"link": {"addresses": ["far:3706"], "proxy": url},
                    "mqtt": {"protocol": "mqtt", "addresses": ["mqtt://broker.invalid"], "insecure_plain": True, "proxy": url},
                    "http": {"protocol": "http", "addresses": ["http://log.invalid/"], "insecure_plain": True, "proxy": url}}

        edge = net.node("edge", agent=QUICK_AGENT, upstreams=upstreams("horse"), tls=credentials(authority, "edge"),
                        routes=[{"name": "all", "to": ["link", "mqtt", "http"]}])
        net.start()
        subscriber = mqtt.Client(far.mqtt_port)
        subscriber.subscribe("clicks", 1)
        writers.append(edge.source_dir / "clicks/a.log", b"one\n")
        cause = f"proxy 127.0.0.1:{proxy.port}: CONNECT refused: 407"
        wait_until(lambda: all(cause in one["receivers"][0]["last_error"] for one in edge.status()["upstreams"]), 20, cause)
        assert "horse" not in edge.log() + edge.command("config", "show", "-c", str(edge.config_path)).stdout  # once
        reload(edge, {**edge.tables, "upstream": [{"name": name, **keys} for name, keys in upstreams("p%40ss").items()]})
        wait_total(edge, "delivered", 3)
        edge.wait_idle()
        assert edge.total("maybe_duplicate") == 0  # once
        assert wait_until(subscriber.payloads) == [b"one"]
        assert [request.body for request in hook.requests] == [b"one\n"]
        assert len(readers.lines(far.events_dir, "clicks")) == 1
        subscriber.close()
        net.stop()
    hook.stop()


def test_a_refused_login_is_the_cause_if_the_end_of_tls_arrives_with_it(net, program, tmp_path):
    """Mosquitto's CONNACK and close_notify arrive in one read only sometimes. This server corks them."""
    authority, context = Authority(program, tmp_path / "pki"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("localhost"))
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(patience(30))
        upstream = {"protocol": "mqtt", "addresses": [f"mqtts://localhost:{server.getsockname()[1]}"], "ca": authority.ca}
        edge = net.node("edge", agent={}, upstreams={"hq": upstream}, routes=[{"name": "all", "to": ["hq"]}]).start()
        with context.wrap_socket(server.accept()[0], server_side=True) as connection:
            connection.recv(4096)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            connection.sendall(bytes([0x20, 3, 0, 0x87, 0]))
            with contextlib.suppress(OSError):
                connection.unwrap()
        cause = wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["last_error"])
        assert "refused: not_authorized" in cause


def test_selftest_finds_a_category_that_the_receiver_allows(net, program, tmp_path):
    authority = Authority(program, tmp_path / "pki")
    far = net.node("far", receiver={"peer": [{"name": "edge", "categories": ["app_web", "clicks*"]}]},
                   routes=[{"name": "all", "to": ["files"]}], tls=credentials(authority, "far"))
    edge = net.edge("edge", [far], tls=credentials(authority, "edge"),
                    routes=[{"name": "apps", "categories": ["app_*"], "to": ["next"]},
                            {"name": "forbidden", "categories": ["db_*"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    net.start()
    rows = json.loads(edge.command("selftest", "--json", "-c", str(edge.config_path)).stdout)["data"]
    assert {row["route"]: row["ok"] for row in rows} == {"apps": True, "forbidden": False, "all": True}, rows


def test_the_time_to_drain_follows_a_limited_rate(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent=QUICK_AGENT, upstream={"rate": "32KiB/s", "compress": "none"})
    net.start()
    time.sleep(2.5)  # for a sample of the empty queue
    writers.append_lines(edge.source_dir / "clicks/a.log", "a", 0, 40_000, 200)
    row = wait_until(lambda: (now := edge.route("all"))["delivered"] * 200 >= 15 * 32768 and now, 60, "15 s of events")
    truth = row["waiting_bytes"] / 32768
    assert truth / 1.5 <= row["drain_seconds"] <= truth * 1.5, row


def test_a_restored_disk_from_before_the_first_connection_loses_no_new_event(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail"}, listener=True,
                    routes=[{"name": "messages", "topics": ["#"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    data = edge.tables["node"]["data_dir"]

    def send(first, count):
        client = mqtt.Client(edge.mqtt_port)
        for number in range(first, first + count):
            client.publish("m", writers.line("a", number)[:-1], 1)
        client.close()
        writers.append_lines(edge.source_dir / "clicks/a.log", "a", first, count)
        wait_until(lambda: edge.route("all")["unread_bytes"] or edge.route("all")["in"], 20, "the lines")

    edge.start()
    send(0, 5)
    edge.stop()
    copy = shutil.copytree(data, f"{data}.copy")
    net.start()
    send(5, 10)
    wait_until(lambda: edge.total("delivered") == 30, 20, "the first events")
    edge.stop()
    os.truncate(edge.source_dir / "clicks/a.log", 5 * writers.LINE_BYTES)  # a snapshot keeps the inode
    shutil.rmtree(data)
    shutil.copytree(copy, data)
    edge.start()
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "ready", 20, "the link")
    send(15, 30)
    for category in ("messages", "clicks"):
        wait_until(lambda name=category: len(set(readers.lines_so_far(far.events_dir, name))) == 45, 20, category)


def test_a_restored_disk_is_noticed_after_new_events_and_another_restart(net):
    far = net.receiver("far")
    edge = net.node("edge", listener=True, upstreams={"next": [far.link]},
                    routes=[{"name": "messages", "topics": ["#"], "to": ["next"]}])
    data = edge.tables["node"]["data_dir"]

    def send(numbers):
        client = mqtt.Client(edge.mqtt_port)
        for number in numbers:
            client.publish("m", writers.line("a", number)[:-1], 1)
        client.close()

    net.start()
    send(range(5))
    edge.wait_idle(flush=False)
    edge.stop()
    copy = shutil.copytree(data, f"{data}.copy")
    edge.start()
    send(range(5, 15))
    edge.wait_idle(flush=False)
    net.stop()
    shutil.rmtree(data)
    shutil.copytree(copy, data)
    edge.start()
    send(range(15, 45))
    edge.restart()
    far.start()
    edge.wait_idle(flush=False)
    readers.check_once([readers.lines(far.events_dir, "messages")], {"a": 45})


def test_a_restored_source_file_may_grow_before_the_node_starts(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail"})
    data, log = edge.tables["node"]["data_dir"], edge.source_dir / "clicks/a.log"
    net.start()
    for first, count in ((0, 5), (5, 10)):
        writers.append_lines(log, "a", first, count)
        wait_until(lambda end=first + count: edge.total("delivered") == end, 20, "the first events")
        edge.stop()
        if first == 0:
            copy = shutil.copytree(data, f"{data}.copy")
            edge.start()
    os.truncate(log, 5 * writers.LINE_BYTES)
    shutil.rmtree(data)
    shutil.copytree(copy, data)
    writers.append_lines(log, "a", 15, 30)
    edge.start()
    wait_until(lambda: len(set(readers.lines_so_far(far.events_dir, "clicks"))) == 45, 20, "all lines")
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"a": 45})


def test_a_restored_disk_is_noticed_by_a_receiver_that_returns_after_another_one(net):
    first, second = net.receiver("first"), net.receiver("second")
    edge = net.node("edge", listener=True, upstreams={"next": [first.link, second.link]},
                    routes=[{"name": "messages", "topics": ["#"], "to": ["next"]}])
    data = edge.tables["node"]["data_dir"]

    def send(numbers):
        client = mqtt.Client(edge.mqtt_port)
        for number in numbers:
            client.publish("m", writers.line("a", number)[:-1], 1)
        client.close()

    def deliver_to(receiver, numbers):
        receiver.start()
        edge.start()
        send(numbers)
        edge.wait_idle(flush=False)
        edge.stop()
        receiver.stop()

    deliver_to(first, range(3))
    deliver_to(second, range(3, 5))
    copy = shutil.copytree(data, f"{data}.copy")
    deliver_to(first, range(5, 15))
    shutil.rmtree(data)
    shutil.copytree(copy, data)
    deliver_to(second, range(15, 17))
    edge.start()
    send(range(17, 45))
    edge.stop()
    deliver_to(first, [])
    readers.check_once([readers.lines(r.events_dir, "messages") for r in (first, second)], {"a": 45})
