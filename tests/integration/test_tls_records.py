"""Records and resumption (appliance/io/docs/tls.md) against OpenSSL. Cases of TLS 1.3 need a build with mbedTLS 3.6."""
import concurrent.futures
import contextlib
import os
import re
import socket
import ssl
import subprocess

import pytest
from harness import tls13_wire, wire
from harness.tls_gateway import WAIT, authority, counters, gateway, library_has_tls_13, reload  # noqa: F401
from harness.transports import alive, client_context, open_tcp, open_tls, read
from harness.waiting import wait_until

SUBACK = b"\x90\3\0\1\0"
TLS12, TLS13 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
each_version = pytest.mark.parametrize("version", [TLS12, TLS13], ids=["1.2", "1.3"])


def context_for(node, authority, version, *credentials):
    """Returns a context for one version of TLS. Skips the test if the library does not support the version."""
    context = client_context(authority.ca, *credentials)
    context.maximum_version = version
    if version == TLS13 and not library_has_tls_13():
        pytest.skip("this build has no TLS 1.3")
    with open_tls(node.mqtt_port, context) as probe:
        assert (probe.version() == "TLSv1.3") == (version == TLS13)
    return context


def log_in(node, context, session=None):
    of = context.wrap_socket(open_tcp(node.mqtt_port), server_hostname="127.0.0.1", session=session,
                             suppress_ragged_eofs=False)
    of.sendall(wire.connect(4, "c"))
    assert read(of, 4) == wire.connack()
    return of


@contextlib.contextmanager
def s_client(node, *options):
    """Yields a socket for the standard input and output of `openssl s_client`."""
    ours, theirs = socket.socketpair()
    ours.settimeout(WAIT)
    with ours, subprocess.Popen(["openssl", "s_client", "-connect", f"127.0.0.1:{node.mqtt_port}", "-quiet", *options],
                                stdin=theirs, stdout=theirs, stderr=subprocess.PIPE) as process:
        theirs.close()
        try:
            ours.sendall(wire.connect(4, "c"))
            assert read(ours, 4) == wire.connack()
            yield ours, process
        finally:
            process.kill()


def echo(of):
    of.sendall(wire.subscribe(4, "t"))
    assert read(of, 5) == SUBACK
    for size in (0, 16_378, 16_379, 300_000):  # the second one fills a record
        message = wire.publish(4, "t", os.urandom(size))
        of.sendall(message)
        assert read(of, len(message)) == message


def test_each_cipher_of_tls12_carries_data_and_is_counted_by_its_library(gateway):
    node = gateway()
    for cipher in ("AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305", "AES128-SHA256", "AES128-CCM"):
        with s_client(node, "-tls1_2", "-cipher", f"ECDHE-ECDSA-{cipher}") as (of, _):
            echo(of)
    with s_client(node, "-tls1_2", "-maxfraglen", "1024") as (of, _):
        echo(of)
    assert (counters(node)["tls_by_libcrypto"], counters(node)["tls_by_mbedtls"]) == (4, 2)


def test_each_cipher_of_tls13_carries_padded_data(gateway, authority):
    node = gateway()
    context_for(node, authority, TLS13)
    for cipher in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256", "AES_128_CCM_SHA256"):
        with s_client(node, "-tls1_3", "-ciphersuites", f"TLS_{cipher}", "-record_padding", "256") as (of, _):
            echo(of)
    assert counters(node)["tls_by_mbedtls"] == 1


def test_tls13_accepts_elliptic_groups_and_refuses_finite_fields(gateway, authority):
    node = gateway()
    context_for(node, authority, TLS13)
    # OpenSSL sends a key share only for its first group, so the last case needs a second ClientHello.
    for groups in ("X25519", "P-256", "P-384", "P-521", "X448", "ffdhe8192:X25519"):
        with s_client(node, "-tls1_3", "-groups", groups) as (of, _):
            assert alive(of)
    for group in ("ffdhe2048", "ffdhe8192"):
        refused = subprocess.run(["openssl", "s_client", "-connect", f"127.0.0.1:{node.mqtt_port}", "-tls1_3", "-groups", group],
                                 input="", capture_output=True, text=True, timeout=WAIT)
        assert "Cipher is (NONE)" in refused.stdout, group


def test_keys_are_updated_on_request(gateway, authority, tmp_path):
    node = gateway()
    context_for(node, authority, TLS13)
    with s_client(node, "-no_ign_eof", "-msg", "-msgfile", str(tmp_path / "messages")) as (of, process):
        for command in (b"K\n", b"k\n", b"K\n"):  # K also requests an update of the node's key
            of.sendall(command)
            assert b"KEYUPDATE\n" in process.stderr
            of.sendall(wire.pingreq())
            assert read(of, 2) == wire.pingresp()
    lines = (tmp_path / "messages").read_text().splitlines()
    assert sum(line.startswith("<<<") and "KeyUpdate" in line for line in lines) == 2


@each_version
def test_a_forged_record_gets_an_alert_and_an_orderly_end_gets_close_notify(gateway, authority, version):
    node = gateway()
    context = context_for(node, authority, version)
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    with log_in(node, context) as of:
        os.write(of.fileno(), b"\x17\3\3\0\x20" + bytes(32))
        with pytest.raises(ssl.SSLError, match="ALERT_BAD_RECORD_MAC"):
            of.recv(1)
    with log_in(node, context) as of:
        of.sendall(wire.disconnect(4))
        assert of.recv(1) == b""


@each_version
def test_all_workers_resume_with_the_clients_name_until_it_is_revoked(net, authority, version):
    authority.write_crl()
    tls = {"ca": authority.ca, "cert": authority.folder / "server.crt", "key": authority.folder / "server.key",
           "crl": authority.crl}
    node = net.node("gw", tls=tls, broker={"workers": 3},
                    listener=[{"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True,
                               "client_certificate": "required", "certificate_as": "clientid"}]).start(WAIT)
    other = log_in(node, context_for(node, authority, version, *authority.issue("other")))
    context = context_for(node, authority, version, *authority.issue("device"))
    of = log_in(node, context)
    for _ in range(12):
        earlier, of = of, log_in(node, context, of.session)
        assert of.session_reused
        assert earlier.recv(1) == b"", "the same name takes the session over"
    assert alive(other)
    assert counters(node)["tls_resumed"] == 12
    authority.revoke("device")
    authority.write_crl()
    assert "configuration_reloaded" in reload(node)
    with pytest.raises((ssl.SSLError, ConnectionError)):
        log_in(node, context, of.session)
    wait_until(lambda: "the peer's certificate is revoked" in node.log(), WAIT)


def test_a_changed_or_truncated_ticket_gets_a_full_handshake(gateway):
    node = gateway()
    shown = subprocess.run(["openssl", "s_client", "-connect", f"127.0.0.1:{node.mqtt_port}", "-tls1_2", "-cipher",
                            "ECDHE-ECDSA-AES128-GCM-SHA256"], input="", capture_output=True, text=True, timeout=WAIT).stdout
    ticket = bytes.fromhex("".join(re.findall(r"^ +[0-9a-f]{4} - (.{47})", shown, re.M)).replace("-", " "))

    def resumes(offered):
        """Returns True if the server repeats the session id (RFC 5077 3.4)."""
        session_id = os.urandom(32)
        with open_tcp(node.mqtt_port) as of:
            tls13_wire.send_tls12_hello(of, session_id, tls13_wire.extension(35, offered))
            answer = tls13_wire.read_record(of)
        assert answer[0] == 2 and len(answer) > 2, "ServerHello"
        return session_id in answer

    for at in range(len(ticket)):
        assert not resumes(ticket[:at]), at
        assert not resumes(ticket[:at] + bytes([ticket[at] ^ 1]) + ticket[at + 1:]), at
    assert resumes(ticket)


@each_version
def test_workers_verify_certificates_and_read_tickets_at_the_same_time(net, authority, version):
    tls = {"ca": authority.ca, "cert": authority.folder / "server.crt", "key": authority.folder / "server.key"}
    node = net.node("gw", tls=tls, broker={"workers": 4},
                    listener=[{"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True,
                               "client_certificate": "required", "certificate_as": "clientid"}]).start(WAIT)

    def reconnect(context):
        for _ in range(5):
            with log_in(node, context) as full, log_in(node, context, full.session) as resumed:
                assert resumed.session_reused

    contexts = [context_for(node, authority, version, *authority.issue(f"device{n}")) for n in range(8)]
    with concurrent.futures.ThreadPoolExecutor(len(contexts)) as pool:
        list(pool.map(reconnect, contexts))
    assert counters(node)["tls_resumed"] == 40


def test_the_identity_of_a_key_that_the_handshake_has_not_used_is_no_login(net, authority):
    tls = {"ca": authority.ca, "cert": authority.folder / "server.crt", "key": authority.folder / "server.key"}
    node = net.node("gw", tls=tls, broker={"psk_identity": [{"identity": "meter", "key": "ab" * 16}]},
                    listener=[{"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True, "psk": True,
                               "allow_anonymous": False}]).start(WAIT)
    context_for(node, authority, TLS13)
    # If psk_key_exchange_modes is empty, mbedTLS looks the identity up, but does not check its binder.
    offer = tls13_wire.extension(41, wire.text(wire.text("meter") + bytes(4)) + wire.text(b"\x20" + bytes(32)))
    with open_tcp(node.mqtt_port) as of:
        answer = tls13_wire.exchange(of, tls13_wire.extension(45, b"\0") + offer, wire.connect(4, "c"))
    assert answer == b"\x20\2\0\5", "not authorized"
