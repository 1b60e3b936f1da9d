"""[[input]] with the protocol http (docs/inputs.md)."""
import concurrent.futures
import gzip
import http.client
import json
import select
import socket
import struct
import subprocess
import time

import pytest

from harness import readers, writers
from harness.disk_faults import disk  # noqa: F401
from harness.disks import alarm_codes, fill, needs_root, small_disk  # noqa: F401
from harness.node import MIB
from harness.senders import check_audit, connect, input_node, numbers, port_of, post, reload, stored, wait_number
from harness.tls_gateway import authority  # noqa: F401
from harness.waiting import eventually, wait_until


def batch(source, first, count):
    return b"".join(writers.line(source, number) for number in range(first, first + count))


def curl(*arguments, given=b""):
    return subprocess.run(["curl", "-sS", "--max-time", "60", *map(str, arguments)], input=given, capture_output=True)


def test_curl_sends_lines_json_and_gzip(net):
    node = input_node(net, "http").start()
    url = f"http://127.0.0.1:{port_of(node)}/events/clicks"
    large = batch("a", 0, 20_000)  # curl sends Expect: 100-continue
    assert json.loads(curl("--data-binary", "@-", url, given=large).stdout) == {"events": 20_000, "repeated": False}
    assert readers.lines(node.events_dir, "clicks") == large.splitlines()  # the response follows the commit
    curl("--data-binary", "@-", "-H", "Transfer-Encoding: chunked", "-H", "Content-Encoding: gzip", url,
         given=gzip.compress(b"z1\r\nz2"))
    curl("--json", '[{"a": 1},\n {"a": 2}]', url)
    assert stored(node, "clicks", 20_004)[20_000:] == [b"z1", b"z2", b'{"a":1}', b'{"a":2}']
    assert node.route("all")["delivered"] == 20_004
    check_audit(node)


@pytest.mark.parametrize("path, body, headers, status, text", [
    ("/events/a", b'\n{"a": }\n', {"Content-Type": "application/x-ndjson"}, 400, "line 2, column 7"),
    ("/events/a", b"x" * (MIB + 1), {}, 413, "event 1 is longer than input.line_max"),
    ("/events/a", gzip.compress(b"x\n" * 17 * MIB), {"Content-Encoding": "gzip"}, 413, "input.request_max"),
    ("/events/a", gzip.compress(b"\n" * 9 * MIB), {"Content-Encoding": "gzip"}, 413, "8388608 events"),
    ("/events/a", b"\x81\xa1k", {"Content-Type": "application/msgpack"}, 400, "MessagePack, byte 4"),
    ("/events/a", b"\x0a\x00", {"Content-Type": "application/x-protobuf"}, 415, "protocol otlp"),
    ("/events/a", gzip.compress(b"x\n" * 1000)[:-9], {"Content-Encoding": "gzip"}, 400, "gzip"),
    ("/events/a", gzip.compress(b"x\n"), {}, 400, "Content-Encoding"),
    ("/events/a", b"x", {"Content-Encoding": "br"}, 415, "gzip"),
    ("/events/a", b"x", {"Content-Type": "multipart/form-data; boundary=x"}, 415, "form"),
    ("/events/a", b"x\0", {"Content-Type": "text/plain; charset=UTF-16LE"}, 415, "byte order mark"),
    ("/events/a", b"x", {"Idempotency-Key": "k" * 256}, 400, "Idempotency-Key"),
    ("/events/a", b"x", {"Origin": "https://page.example"}, 403, "web page"),
    ("/events/..%2Fstore", b"x", {}, 400, "category"),
    ("/event/a", b"x", {}, 404, "POST /events/{category}"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_a_bad_request_names_its_fault_and_stores_nothing(net, path, body, headers, status, text):
    node = input_node(net, "http").start()
    reply = post(node, path, body, headers)
    assert reply.status == status and text in json.loads(reply.body)["message"]
    assert post(node, "/events/a", b"good").status == 200 and stored(node, "a", 1) == [b"good"]


def test_another_method_gets_the_permitted_one(net):
    reply = post(input_node(net, "http").start(), "/events/a", b"x", method="PUT")
    assert (reply.status, reply.headers["Allow"]) == (405, "POST")


@pytest.mark.parametrize("protocol", ["http", "syslog"])
def test_the_error_of_a_busy_port_names_its_input(net, protocol):
    node = input_node(net, protocol)
    node.write_config()
    with socket.create_server(("127.0.0.1", port_of(node))):
        done = node.command("run", "-c", str(node.config_path))
    assert done.returncode != 0 and "input in: " in done.stderr and str(port_of(node)) in done.stderr, done


def test_a_large_body_is_refused_before_it_arrives(net):
    node = input_node(net, "http").start()
    with connect(node) as sender:
        sender.sendall(b"POST /events/a HTTP/1.1\r\nHost: x\r\nContent-Length: 34000000\r\n\r\n")
        response = sender.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 413") and b"33554432 bytes" in response
    assert numbers(node)["bad_requests"] == 1


def test_a_token_sends_only_its_categories_and_a_reload_reads_its_file(net, tmp_path):
    secret = tmp_path / "shop.token"
    secret.write_bytes(b"\xef\xbb\xbffirst\r\n")
    node = input_node(net, "http", token=[{"name": "shop", "secret": {"file": secret}, "categories": ["shop_*"]},
                                          {"name": "all", "secret": "in the file"}]).start()

    def status(category, token):
        return post(node, f"/events/{category}", b"x", {"Authorization": f"Bearer {token}"}).status
    assert [status("shop_a", "first"), status("other", "first"), status("other", "in the file")] == [200, 403, 200]
    assert [status("shop_a", "firs"), status("shop_a", ""), post(node, "/events/shop_a", b"x").status] == [401] * 3
    assert b'"events":1' in curl("-u", "any:first", "-d", "x", f"http://127.0.0.1:{port_of(node)}/events/shop_a").stdout
    secret.write_text("in the file\n")
    assert "input.same_secret: tokens shop and all" in reload(node)
    secret.write_text("second\n")
    assert reload(node) is None and [status("shop_a", "first"), status("shop_a", "second")] == [401, 200]
    assert (numbers(node)["stored"], numbers(node)["refused_senders"]) == (4, 5)
    assert "in the file" not in node.command("config", "show", "-c", str(node.config_path)).stdout + node.log()
    check_audit(node)


def test_tls_with_ca_needs_a_certificate(net, authority):  # noqa: F811
    server, client = authority.issue("gw"), authority.issue("device")
    node = input_node(net, "http", tls=True, cert=server[0], key=server[1], ca=authority.ca).start()
    request = ["--cacert", authority.ca, f"https://127.0.0.1:{port_of(node)}/events/a"]
    assert curl("-d", "without", *request).returncode != 0
    assert curl("-d", "with", "--cert", client[0], "--key", client[1], *request).returncode == 0
    assert stored(node, "a", 1) == [b"with"]


def test_allow_from_refuses_other_addresses(net):
    node = input_node(net, "http", allow_from=["127.0.0.2"]).start()
    assert post(node, "/events/a", b"x").status == 403
    assert b'"events":1' in curl("--interface", "127.0.0.2", "-d", "x", f"http://127.0.0.1:{port_of(node)}/events/a").stdout


def test_a_repeated_key_stores_nothing_twice(net):
    node = input_node(net, "http").start()

    def send(body=b"once", category="a"):
        reply = post(node, f"/events/{category}", body, {"Idempotency-Key": "k1"})
        return json.loads(reply.body).get("repeated", reply.status)
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        assert sorted(pool.map(lambda _: send(), range(20))) == [False] + [True] * 19
    node.kill(mid_flight=True)
    node.start()
    assert [send(), send(b"other"), send(category="b")] == [True, 422, False]
    assert readers.lines(node.events_dir, "a") == [b"once"]
    check_audit(node)


def test_keys_are_forgotten_by_number_and_by_age(net):
    node = input_node(net, "http", idempotency_keys_max=2).start()

    def repeated(key):
        return json.loads(post(node, "/events/a", b"x", {"Idempotency-Key": key}).body)["repeated"]
    assert [repeated(key) for key in "abc"] == [False] * 3
    wait_number(node, "keys_forgotten", 1)
    assert repeated("b") and repeated("c")
    node.tables["input"][0].update(idempotency_ttl="1s", idempotency_keys_max=None)
    node.write_config()
    node.restart()
    wait_until(lambda: not repeated("c"), 20)
    assert not repeated("a") and numbers(node)["keys_forgotten"] == 0  # once


def test_senders_with_keys_get_each_line_through_once_over_kills_and_reloads(net, rng):
    far = net.receiver()
    node = input_node(net, "http", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}})
    net.start()
    disturbing, deadline = True, time.monotonic() + 120

    def send(source):
        sent = 0
        while disturbing and time.monotonic() < deadline:
            while time.monotonic() < deadline:
                try:
                    if post(node, "/events/a", batch(source, sent, 20), {"Idempotency-Key": f"{source}-{sent}"}).status == 200:
                        break
                except (OSError, http.client.HTTPException):
                    time.sleep(0.02)
            sent += 20
        return source, sent
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        senders = [pool.submit(send, source) for source in "abcd"]
        try:
            for turn in range(6):
                wait_until(lambda: numbers(node)["stored"] > 200, 30)
                time.sleep(rng.random() / 5)
                node.tables["route"][0]["spool"] = {"size_max": f"{turn + 1}GiB"}
                assert reload(node) is None
                node.kill(mid_flight=True)
                node.start()
        finally:
            disturbing = False
    net.wait_drained(flush=False)
    readers.check_once([readers.lines(far.events_dir, "a")], dict(one.result() for one in senders))
    check_audit(node)


def test_a_full_spool_answers_503_and_delays_no_other_route(net):
    far = net.receiver()
    node = input_node(net, "http", tables={"upstreams": {"far": [far.link]}}, routes=[
        {"name": "up", "categories": ["up"], "to": ["far"], "spool": {"size_max": "1MiB"}},
        {"name": "all", "to": ["files"]}]).start()
    sent = 0
    while (reply := post(node, "/events/up", batch("a", sent, 1000))).status == 200 and sent < 1_000_000:
        sent += 1000
    assert (reply.status, reply.headers["Retry-After"]) == (503, "5") and b"route up is full" in reply.body
    assert post(node, "/events/other", b"x").status == 200
    wait_until(lambda: post(node, "/events/up", b"x").status == 503 and "input_blocked" in alarm_codes(node), 30, step=0.5)
    far.start()
    wait_until(lambda: post(node, "/events/up", batch("a", sent, 1)).status == 200, 60)
    net.wait_drained(flush=False)
    readers.check_once([readers.lines(far.events_dir, "up")], {"a": sent + 1})
    check_audit(node)


def test_the_lines_of_a_removed_input_are_still_delivered(net):
    far = net.receiver()
    node = input_node(net, "http", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}}).start()
    assert post(node, "/events/a", b"waits").status == 200
    del node.tables["input"]
    assert reload(node) is None
    far.start()
    wait_until(lambda: readers.lines(far.events_dir, "a") == [b"waits"], 60)

    @eventually
    def _():
        assert "spool_orphaned" not in alarm_codes(node)


@needs_root
def test_a_full_disk_answers_503_and_keeps_no_key(net, small_disk):  # noqa: F811
    node = input_node(net, "http")
    small_disk(node.events_dir, "16m")
    node.start()
    assert post(node, "/events/a", b"before").status == 200
    fill(node.events_dir / ".ballast")
    body, key = b"x" * 100_000, {"Idempotency-Key": "k"}
    reply = post(node, "/events/a", body, key)
    assert reply.status == 503 and b"the disk is full" in reply.body, reply
    (node.events_dir / ".ballast").unlink()
    wait_until(lambda: post(node, "/events/a", body, key).status == 200, 30)
    assert stored(node, "a", 2) == [b"before", body]
    check_audit(node)


def test_a_failed_commit_answers_503_and_keeps_neither_lines_nor_key(net, disk):  # noqa: F811
    node = input_node(net, "http")
    failing = disk(node)
    failing.start()
    assert post(node, "/events/a", b"before").status == 200
    failing.fail("write", node.events_dir)
    assert post(node, "/events/a", b"once", {"Idempotency-Key": "k"}).status == 503
    failing.heal()
    wait_until(lambda: post(node, "/events/a", b"once", {"Idempotency-Key": "k"}).status == 200, 60)
    assert stored(node, "a", 2) == [b"before", b"once"]
    check_audit(node)


def test_a_disk_that_hangs_gets_no_200_and_limits_the_requests_of_senders_that_have_left(net, disk):  # noqa: F811
    node = input_node(net, "http", memory_max="1MiB", request_max="1MiB")
    failing = disk(node)
    failing.start()
    assert post(node, "/events/a", b"before").status == 200
    failing.fail("hang", node.data / "store")
    request = b"POST /events/a HTTP/1.1\r\nHost: x\r\nContent-Length: 400000\r\n\r\n" + b"abc\n" * 100_000
    for _ in range(12):
        with connect(node) as sender:
            sender.sendall(request)
            answered = select.select([sender], [], [], 0.5)[0]
            assert not answered or sender.recv(100).startswith(b"HTTP/1.1 503")
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    failing.heal()
    wait_until(lambda: post(node, "/events/a", b"after").status == 200, 60)
    assert numbers(node)["stored"] <= 2 + 8 * 100_000  # once
    check_audit(node)


def test_bodies_beyond_memory_max_wait_and_all_are_stored(net):
    node = input_node(net, "http", memory_max="1MiB").start()
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        statuses = set(pool.map(lambda n: post(node, "/events/a", batch(f"s{n}", 0, 4000)).status, range(40)))
    assert statuses == {200}
    readers.check_once([stored(node, "a", 160_000)], {f"s{n}": 4000 for n in range(40)})


def test_a_cut_request_stores_nothing_and_frees_its_memory(net):
    node = input_node(net, "http", memory_max="1MiB").start()
    for _ in range(5):
        with connect(node) as sender:
            sender.sendall(b"POST /events/a HTTP/1.1\r\nHost: x\r\nContent-Length: 900000\r\n\r\n" + b"cut\n" * 200_000)
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    assert post(node, "/events/a", b"x" * 900_000).status == 200 and stored(node, "a", 1) == [b"x" * 900_000]


@pytest.mark.parametrize("keys, text", [
    ({"bind": "*:8080"}, "without TLS"),
    ({"bind": "*:8080", "insecure_plain": True}, "from anyone"),
    ({"token": [{"name": "a", "secret": "s", "categories": []}]}, "`categories` is empty"),
    ({"token": [{"name": "a", "secret": "s"}, {"name": "b", "secret": "s"}]}, 'token "a" has the same secret'),
    ({"protocol": "syslog", "transport": "udp", "proxy_protocol": True}, "`proxy_protocol` has no effect"),
    ({"allow_from": []}, "`allow_from` is empty"),
    ({"allow_from": ["10.0.0.0/33"]}, "no address or network"),
    ({"ca": "/etc/ca.crt"}, "`ca` needs `tls = true`"),
    ({"category": "clicks"}, "`category` has no effect"),
    ({"protocol": "syslog", "token": [{"name": "a", "secret": "s"}]}, "`token` has no effect"),
    ({"protocol": "syslog", "category": "{service}"}, "{service} is none of {host}, {program}"),
    ({"protocol": "syslog", "tls": True, "transport": "udp"}, "UDP has no TLS"),
])
def test_settings_that_would_not_work_as_written_are_refused(net, keys, text):
    node = input_node(net, **{"protocol": "http", **keys})
    done = node.command("config", "check", str(node.config_path))
    assert done.returncode == 2 and text in done.stdout + done.stderr
