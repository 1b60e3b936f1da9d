"""Browsers connect to a default listener for WebSocket with TLS, and devices can still log in there by certificate."""
import json
import os
import pathlib
import shutil
import subprocess

import pytest
from harness import wire
from harness.chromium import installed
from harness.pki import Authority
from harness.transports import BINARY, client_context, frame, open_websocket, read_frame
from harness.waiting import patience

TESTS = pathlib.Path(__file__).resolve().parents[1]
pytestmark = pytest.mark.usefixtures("private_network")


def start(net, authority, *listeners, tls=None, **tables):
    """Returns the ports of a node with these listeners for WebSocket with TLS."""
    cert, key = authority.issue("gw")
    ports = [net.ports.take() for _ in listeners]
    rows = [{"bind": f"127.0.0.1:{port}", "protocol": "ws", "tls": True, **keys} for port, keys in zip(ports, listeners)]
    net.node("gw", listener=rows, tls={"ca": authority.ca, "cert": cert, "key": key, **(tls or {})}, **tables).start()
    return ports


def asks_for_certificate(port):
    done = subprocess.run(["openssl", "s_client", "-msg", "-connect", f"127.0.0.1:{port}"], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=patience(30))
    assert "ServerHello" in done.stdout, done.stdout + done.stderr
    return "CertificateRequest" in done.stdout


@pytest.fixture
def authority(program, tmp_path):
    return Authority(program, tmp_path / "pki")


@pytest.mark.skipif(not installed(), reason="needs the program and `tools/dev install browser`")
def test_chromium_connects_with_and_without_the_path(net, authority):
    default, own_path = start(net, authority, {}, {"path": "/x"})
    expected = {f"{default}/mqtt": "echo", f"{default}": "echo", f"{default}/other": "echo",
                f"{own_path}/x": "echo", f"{own_path}": "closed"}
    urls = [f"wss://127.0.0.1:{end}" for end in expected]
    command = ["node", TESTS / "harness/browser_mqtt.js", shutil.which("chromium"), *urls]
    done = subprocess.run(command, env={"MQTT_JS": str(TESTS.parent / "build/interop"), **os.environ}, capture_output=True,
                          text=True, timeout=patience(300))
    assert done.returncode == 0, done.stderr
    assert dict(zip(expected, json.loads(done.stdout))) == expected


def test_a_listener_asks_for_a_certificate_if_it_is_told_to_or_uses_it(net, authority):
    users = [{"certificate_as": "username", "allow_anonymous": False}, {"client_certificate": "optional"}, {"ca": authority.ca},
             {"protocol": "mqtt"}]
    ports = start(net, authority, {}, *users)
    assert [asks_for_certificate(port) for port in ports] == [False] + [True] * len(users)
    with open_websocket(ports[1], client_context(authority.ca, *authority.issue("meter-1"))) as device:
        device.sendall(frame(wire.connect(4, "meter")))
        assert read_frame(device) == (BINARY, wire.connack())


def test_an_authentication_server_still_gets_certificates(net, authority):
    server = {"http": {"url": f"http://127.0.0.1:{net.ports.take()}/login"}}
    ports = start(net, authority, {}, {"authn": ["users"]}, broker=server)
    assert [asks_for_certificate(port) for port in ports] == [True, False]


def test_a_revocation_list_still_applies(net, authority):
    authority.write_crl()
    assert asks_for_certificate(*start(net, authority, {}, tls={"crl": authority.crl}))
