"""Listeners accept what Mosquitto and nginx accept: slow, small and simple clients (appliance/io/docs/listening.md)."""
import contextlib
import itertools
import socket
import ssl
import subprocess
import time

import pytest

from harness import readers, wire
from harness.pki import Pki
from harness.senders import TO_FILES
from harness.transports import UPGRADE, WebSocketBytes, client_context, frame, open_tcp, read
from harness.waiting import patience, wait_until

PROXY = b"PROXY TCP4 203.0.113.7 192.0.2.1 51000 1883\r\n"
CONNECT = wire.connect(4)
POST = b"POST /events/in HTTP/1.1\r\nHost: gw\r\nContent-Length: 2\r\n\r\nx\n"
REQUESTS = {"mqtt": CONNECT, "ws": UPGRADE + frame(CONNECT), "http": POST, "syslog": b"<13>x\n",
            "api": b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n"}
# Kind, whether it has TLS, and whether it has a PROXY header.
LAYERS = [*itertools.product(["mqtt", "ws", "http", "syslog"], [False, True], [False, True]), ("api", True, False)]
TLS_KINDS = [layers for layers in LAYERS if layers[1:] == (True, False)]
LONG_NAMES = [part for number in range(20) for part in ("--dns", f"name-{number}.plant.example")]


def gateway(net, tls, **mqtt):
    """Returns a node with a listener for each of LAYERS. Its `ports` are by these."""
    ports = {layers: net.ports.take() for layers in LAYERS}
    tables = {"listener": [], "input": []}
    for (kind, secure, proxied), port in ports.items():
        row = {"name": f"p{port}", "bind": f"127.0.0.1:{port}", "protocol": kind, "tls": secure}
        row.update({"proxy_protocol": True, "proxies": ["127.0.0.1"]} if proxied else {})
        row.update({} if kind == "syslog" else {"allow_anonymous": True})
        if kind == "api":
            tables["api"] = {"bind": row["bind"]}
        elif kind in ("mqtt", "ws"):
            tables["listener"].append({**row, **(mqtt if secure else {})})
        else:
            tables["input"].append({**row, **({"transport": "tcp", "category": kind} if kind == "syslog" else {})})
    node = net.node("gw", tls=tls, receiver={"link": None}, routes=TO_FILES, **tables).start()
    node.ports = ports
    return node


def head_of(of):
    head = b""
    while not head.endswith(b"\r\n\r\n") and (more := of.recv(1)):
        head += more
    return head


def check_answer(of, kind, what):
    if kind in ("http", "api", "ws"):
        assert head_of(of)[9:12] == (b"101" if kind == "ws" else b"200"), what
    if kind in ("mqtt", "ws"):
        assert read(WebSocketBytes(of) if kind == "ws" else of, 4) == wire.connack(), what


def slow_client(node, context, layers):
    """A generator that yields at each place of its opening at which a device can pause."""
    kind, secure, proxied = layers
    of = open_tcp(node.ports[layers])
    yield
    if proxied:
        of.sendall(PROXY[:20])
        yield
        of.sendall(PROXY[20:])
    if secure:
        of = context.wrap_socket(of, server_hostname="127.0.0.1", do_handshake_on_connect=False)
        of.setblocking(False)
        # On a busy machine, the node can answer before each read, and this one call would complete the handshake.
        of.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        with pytest.raises(ssl.SSLWantReadError):
            of.do_handshake()
        of.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
        yield
        of.settimeout(patience(30))
        of.do_handshake()
    with of:
        of.sendall(REQUESTS[kind][:5])
        if kind != "api":  # it has few connections, and its clients are no small devices
            yield
        of.sendall(REQUESTS[kind][5:])
        check_answer(of, kind, layers)


def test_a_device_may_pause_at_each_step_of_its_opening(net, full):
    tls = Pki(net, "pki").issue("gw")
    node, context = gateway(net, tls), client_context(tls["ca"])
    paused, syslog = [], 0
    for layers in LAYERS:
        for steps in range(1, 2 + layers[1] + layers[2] + (layers[0] != "api")):
            paused.append(slow_client(node, context, layers))
            assert len(list(itertools.islice(paused[-1], steps))) == steps
            syslog += layers[0] == "syslog"
    time.sleep(45 if full else 17)
    for client in paused:
        list(client)
    wait_until(lambda: len(readers.lines_so_far(node.events_dir, "syslog")) == syslog, 30)


def test_a_packet_may_take_longer_than_the_keep_alive(net):
    tls = Pki(net, "pki").issue("gw")
    node, photo = gateway(net, tls), wire.publish(4, "photo", b"x" * 16_000, qos=1)
    devices = [open_tcp(node.ports["mqtt", secure, False]) for secure in (False, True)]
    devices[1] = client_context(tls["ca"]).wrap_socket(devices[1], server_hostname="127.0.0.1")
    for of in devices:
        of.sendall(wire.connect(4, keep_alive=4))
        assert read(of, 4) == wire.connack()
    for begin in range(0, len(photo), 500):  # 10 s
        time.sleep(0.3)
        for of in devices:
            of.sendall(photo[begin:begin + 500])
    for of in devices:
        with of:
            assert read(of, 4) == wire.ack(wire.PUBACK, 1)


def test_a_refusal_before_the_login_names_each_address(net):
    node = gateway(net, Pki(net, "pki").issue("gw"))
    for event, layers in ("websocket_refused", ("ws", False, False)), ("tls_handshake_failed", ("mqtt", True, False)):
        for source in ["127.0.0.2"] * 50 + ["127.0.0.3"]:
            with socket.create_connection(("127.0.0.1", node.ports[layers]), patience(30), (source, 0)) as of:
                of.sendall(CONNECT)
                with contextlib.suppress(ConnectionResetError):
                    of.recv(1)
        node.wait_log(f"{event} .*peer=127.0.0.3:")


def test_the_habits_of_simple_clients_are_accepted(net):
    node = gateway(net, Pki(net, "pki").issue("gw"))
    cookies = b"".join(b"Cookie: " + b"x" * 7000 + b"\r\n" for _ in range(4))
    of_http = [(b"\r\n", b"\n"), (b"HTTP/1.1", b"HTTP/1.0"), (b"Host: gw\r\n", b""), (b"Host:", cookies + b"Host:"),
               (b" /", b" http://gw/"), (b"Host: gw", b"host:gw")]
    of_websocket = [(b"/mqtt", b"/ws"), (b"dGhlIHNhbXBsZSBub25jZQ==", b"short"), (b"Sec-WebSocket-Version: 13\r\n", b""),
                    (b"Host:", b"Content-Length: 0\r\nHost:")]
    long_length = bytes([0x82, 0xFE, 0, len(CONNECT), 0, 0, 0, 0]) + CONNECT
    requests = [("http", POST.replace(*change)) for change in of_http] + [("http", b"\r\n" + POST)]
    requests += [("ws", UPGRADE.replace(*change) + frame(CONNECT)) for change in of_http + of_websocket]
    for kind, request in [*requests, ("ws", UPGRADE + long_length)]:
        with open_tcp(node.ports[kind, False, False]) as of:
            of.sendall(request)
            check_answer(of, kind, request[:200])


def handshake(port, tls, *options):
    """Returns whether OpenSSL completes a handshake, with a verified certificate."""
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-CAfile", tls["ca"], "-verify_return_error", "-brief"]
    done = subprocess.run([*command, *options], stdin=subprocess.DEVNULL, capture_output=True, timeout=patience(30))
    return b"CONNECTION ESTABLISHED" in done.stderr


def test_a_device_with_small_buffers_completes_its_handshake(net):
    pki = Pki(net, "pki")
    tls, device = pki.issue("gw", *LONG_NAMES), pki.issue("device", "--role", "client", *LONG_NAMES)
    node = gateway(net, tls, client_certificate="required")
    long_hello = ["-alpn", ",".join(f"protocol-{number}" for number in range(60))]
    for layers, options in itertools.product(TLS_KINDS, (["-maxfraglen", "512"], ["-max_send_frag", "512", *long_hello])):
        assert handshake(node.ports[layers], tls, "-tls1_2", "-cert", device["cert"], "-key", device["key"], *options), (
            layers, options)


def test_the_log_says_why_a_device_cannot_begin_its_handshake(net):
    tls = Pki(net, "pki").issue("gw")
    node = gateway(net, tls)
    reasons = {"only cipher suites for RSA.*--key-type rsa": ["-tls1_2", "-cipher", "ECDHE-RSA-AES128-GCM-SHA256"],
               "only TLS 1.1 or older": ["-tls1_1", "-cipher", "ALL:@SECLEVEL=0"]}
    for reason, options in reasons.items():
        for layers in TLS_KINDS:
            assert not handshake(node.ports[layers], tls, *options)
            node.wait_log(rf"tls_handshake_failed listener=127.0.0.1:{node.ports[layers]} peer=127.0.0.1:\d+ .*{reason}")
            time.sleep(0.15)  # the log limits the rate of each event
    assert not handshake(node.ports["api", True, False], tls, "-tls1_2", "-cipher", "ECDHE-ECDSA-AES128-SHA")
    node.wait_log("the strict TLS profile refuses")


@pytest.mark.parametrize("way", ["issue", "request"])
def test_pki_makes_certificates_for_devices_that_have_only_rsa(net, way):
    def pki(*arguments, given=None):
        return subprocess.run([net.program, "pki", *arguments], input=given, check=True, stdout=subprocess.PIPE).stdout

    authority, own = net.folder / "pki", net.folder / "tls"
    pki("init", authority, "--key-type", "rsa")
    if way == "issue":
        issue = ["issue", authority, "gw", "--ip", "127.0.0.1"]
        pki(*issue)
        with pytest.raises(subprocess.CalledProcessError):  # another type is no repetition
            pki(*issue, "--key-type", "rsa")
        pki(*issue, "--key-type", "rsa", "--replace")
        assert b"existing" in pki(*issue, "--key-type", "rsa")
        tls = {"ca": authority / "ca.crt", "cert": authority / "gw.crt", "key": authority / "gw.key"}
    else:
        tls = {"ca": own / "ca.crt", "cert": own / "node.crt", "key": own / "node.key"}
        config = net.node("gw", listener=True, tls=tls).config_path
        for options in (["--key-type", "rsa", "--ip", "127.0.0.1"], ["--renew"]):  # a renewal keeps the type
            pki("install", "-c", config, given=pki("sign", authority, given=pki("request", "-c", config, *options)))
    node = gateway(net, tls)
    for layers in TLS_KINDS:  # Tasmota has this one suite
        assert handshake(node.ports[layers], tls, "-tls1_2", "-cipher", "ECDHE-RSA-AES128-GCM-SHA256", "-sigalgs", "RSA+SHA256")
    assert handshake(node.ports["mqtt", True, False], tls, "-tls1_2", "-cipher", "AES128-SHA256"), "a device without ECDHE"
    with client_context(tls["ca"]).wrap_socket(socket.create_connection(("127.0.0.1", node.ports["mqtt", True, False])),
                                               server_hostname="127.0.0.1") as of:
        of.sendall(CONNECT)
        check_answer(of, "mqtt", "a modern client")
