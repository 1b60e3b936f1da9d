"""A broker with a TLS listener, its authority and its clients."""
import functools
import re
import shutil
import signal
import subprocess

import pytest

from harness import wire
from harness.node import binary
from harness.pki import Authority
from harness.transports import open_tls, read
from harness.waiting import patience, wait_until

WAIT = 60


@functools.cache
def library_has_tls_13() -> bool:
    """Asks the linker instead of a node, whose fault must not skip a test. mbedTLS 3.6 is libmbedtls.so.21."""
    libraries = subprocess.check_output(["ldd", binary()], text=True)
    return all(int(number) >= 21 for number in re.findall(r"libmbedtls\.so\.(\d+)", libraries))


@pytest.fixture
def authority(program, tmp_path):
    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    made = Authority(program, tmp_path / "pki")
    made.issue("server")
    return made


@pytest.fixture
def gateway(net, authority):
    """A node with a TLS listener; keys: further ones of the listener, tls: of [tls]."""
    def make(tls=None, **keys):
        cert, key = authority.folder / "server.crt", authority.folder / "server.key"
        port = net.ports.take()
        node = net.node("gw", tls={"ca": authority.ca, "cert": cert, "key": key, **(tls or {})},
                        listener=[{"name": "tls", "bind": f"127.0.0.1:{port}", "tls": True, **keys}])
        return node.start(60)
    return make


def publish(node, authority, *more, name=None):
    """Runs mosquitto_pub like a user: returns its success and its output."""
    certificate = ["--cert", str(authority.folder / f"{name}.crt"), "--key", str(authority.folder / f"{name}.key")]
    done = subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(node.mqtt_port), "--cafile", str(authority.ca),
                           "-t", "t", "-m", "x", "-q", "1", *(certificate if name else []), *more],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=patience(WAIT))
    return done.returncode == 0, done.stdout


def counters(node):
    return node.status()["mqtt"]


def reload(node):
    """Sends SIGHUP. Returns the log until the reload was complete."""
    before = node.log()
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: any(word in node.log()[len(before):] for word in ("configuration_reloaded", "reload_refused")), WAIT)
    return node.log()[len(before):]


def session(port, context, name):
    of = open_tls(port, context)
    of.sendall(wire.connect(4, name))
    assert read(of, 4) == wire.connack()
    return of
