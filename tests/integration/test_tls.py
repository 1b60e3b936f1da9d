"""MQTT over TLS with clients of other projects, and the effects of a reload while they are connected."""
import re
import shutil
import signal
import socket
import ssl
import subprocess

import pytest
from harness import wire
from harness.pki import Authority
from harness.tls_gateway import WAIT, authority, counters, gateway, library_has_tls_13, publish, reload, session  # noqa: F401
from harness.transports import alive, client_context, open_tcp, open_tls, read_all
from harness.waiting import eventually, wait_until


def test_versions(gateway, authority):
    node = gateway()
    assert publish(node, authority, "--tls-version", "tlsv1.2") == (True, "")
    context = client_context(authority.ca)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    try:
        with open_tls(node.mqtt_port, context) as of:
            assert of.version() == "TLSv1.3"
        assert publish(node, authority, "--tls-version", "tlsv1.3") == (True, "")
    except ssl.SSLError as refused:  # the TLS library of Debian 12 has no 1.3, and reports that
        assert "ALERT" in str(refused) and not library_has_tls_13()
    context = client_context(authority.ca)
    context.set_ciphers("ALL:@SECLEVEL=0")
    context.minimum_version = ssl.TLSVersion.TLSv1
    context.maximum_version = ssl.TLSVersion.TLSv1_1
    with pytest.raises((ssl.SSLError, ConnectionError)):
        open_tls(node.mqtt_port, context)
    assert counters(node)["tls_failures"] >= 1


def test_a_client_that_does_not_know_the_authority_refuses_us(gateway, authority, program, tmp_path):
    node = gateway()
    other = Authority(program, tmp_path / "other")
    ok, _ = publish(node, other)
    assert not ok
    wait_until(lambda: counters(node)["tls_failures"] == 1, WAIT)
    assert counters(node)["messages_in"] == 0  # once
    node.wait_log("the peer refused: our certificate was issued by a different CA")


@pytest.mark.parametrize("wants", ["none", "optional", "required"])
def test_client_certificates(gateway, authority, program, tmp_path, wants):
    node = gateway(client_certificate=wants)
    authority.issue("alice")
    foreign = Authority(program, tmp_path / "foreign")
    foreign.issue("mallory")
    for name in ("mallory.crt", "mallory.key"):
        shutil.copy(foreign.folder / name, authority.folder / name)
    assert publish(node, authority, name="alice")[0]
    assert publish(node, authority)[0] == (wants != "required")
    assert publish(node, authority, name="mallory")[0] == (wants == "none")


def test_openssl_reads_the_alert_that_refuses_its_certificate(gateway, authority):
    revoked = authority.issue("bob")
    authority.revoke("bob")
    authority.write_crl()
    node = gateway(tls={"crl": authority.crl}, client_certificate="required")
    with pytest.raises(ssl.SSLError, match="ALERT_CERTIFICATE_REVOKED"):
        with open_tls(node.mqtt_port, client_context(authority.ca, *revoked)) as of:
            of.recv(1)  # in TLS 1.3, the client's handshake ends before the server has seen its certificate


@pytest.mark.parametrize("mode", ["optional", "required"])
def test_openssl_reads_the_alert_for_a_certificate_with_an_unknown_critical_extension(gateway, authority, mode):
    subprocess.run(["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=odd", "-CA", "ca.crt", "-CAkey",
                    "ca.key", "-addext", "1.2.3.4=critical,DER:0500", "-keyout", "odd.key", "-out", "odd.crt"],
                   cwd=authority.folder, check=True, capture_output=True)
    node = gateway(client_certificate=mode)
    context = client_context(authority.ca, authority.folder / "odd.crt", authority.folder / "odd.key")
    with pytest.raises(ssl.SSLError, match="ALERT_BAD_CERTIFICATE"), open_tls(node.mqtt_port, context) as of:
        of.recv(1)


def test_a_revoked_client_is_closed_at_the_reload_and_the_others_stay(gateway, authority):
    authority.write_crl()
    node = gateway(tls={"crl": authority.crl})
    alice, bob = authority.issue("alice"), authority.issue("bob")
    connected = [session(node.mqtt_port, client_context(authority.ca, *one), name)
                 for one, name in ((alice, "a"), (bob, "b"))]
    assert publish(node, authority, name="bob")[0]
    authority.revoke("bob")
    authority.write_crl()
    assert publish(node, authority, name="bob")[0], "the list is read on reload"
    assert "configuration_reloaded" in reload(node)
    assert not publish(node, authority, name="bob")[0]
    assert publish(node, authority, name="alice")[0]
    read_all(connected[1])
    assert alive(connected[0])
    assert counters(node)["tls_peers_closed"] == 1


def test_an_expired_revocation_list_refuses_certificates_and_is_told(gateway, authority):
    authority.issue("alice")
    authority.write_crl("-crl_lastupdate", "20200101000000Z", "-crl_nextupdate", "20200201000000Z")
    node = gateway(tls={"crl": authority.crl})
    node.wait_log("revocation_list_expired")
    assert not publish(node, authority, name="alice")[0]
    assert publish(node, authority)[0], "who shows none is not concerned"


def certificate(port, context):
    of = open_tls(port, context)
    serial = of.getpeercert()["serialNumber"]
    of.close()
    return serial


def test_a_new_certificate_is_used_after_a_reload_and_nobody_is_dropped(gateway, authority):
    node = gateway()
    context = client_context(authority.ca)
    one = session(node.mqtt_port, context, "one")
    old = certificate(node.mqtt_port, context)
    for name in ("server.crt", "server.key"):
        (authority.folder / name).rename(authority.folder / f"old-{name}")
    authority.issue("server")
    assert certificate(node.mqtt_port, context) == old
    assert "configuration_reloaded" in reload(node)
    assert certificate(node.mqtt_port, context) != old
    assert alive(one)
    # Other paths are live, too.
    node.tables["tls"].update(cert=authority.folder / "old-server.crt", key=authority.folder / "old-server.key")
    node.write_config()
    assert "needs_restart" not in reload(node)
    assert certificate(node.mqtt_port, context) == old
    assert alive(one)


def test_what_is_wrong_changes_nothing(gateway, authority):
    node = gateway()
    context = client_context(authority.ca)
    old = certificate(node.mqtt_port, context)
    good = node.config_path.read_text()

    node.config_path.write_text(good.replace('level = "info"', 'level = "debug"') + "\n[nonsense]\nx = 1\n")
    said = reload(node)
    assert "reload_refused" in said and "nonsense" in said
    key = authority.folder / "server.key"
    text = key.read_text()
    other = authority.issue("other")
    node.config_path.write_text(good.replace('level = "info"', 'level = "debug"'))
    shutil.copy(other[1], key)
    said = reload(node)
    assert "reload_refused" in said and "is not the key of" in said
    assert certificate(node.mqtt_port, context) == old
    assert " debug " not in node.log(), "the level of a refused configuration is not used"

    key.write_text(text)
    assert "configuration_reloaded" in reload(node)
    with open_tcp(node.mqtt_port) as of:  # a silent connection: logged at level debug
        of.shutdown(socket.SHUT_WR)
        read_all(of)
    node.wait_log(" debug tls_handshake_failed")


def test_who_fails_to_shake_hands_is_told_with_the_reason(gateway, authority, program, tmp_path):
    node = gateway(client_certificate="required")
    assert not publish(node, authority)[0]
    node.wait_log(r" info tls_handshake_failed listener=127.0.0.1:\d+ peer=127.0.0.1:\d+ reason=\".*certificate")
    with open_tcp(node.mqtt_port) as of:
        of.sendall(b"GET / HTTP/1.1\r\n\r\n")
        read_all(of)
    wait_until(lambda: len(re.findall(" info tls_handshake_failed", node.log())) == 2, WAIT, node.log)
    with open_tcp(node.mqtt_port) as of:
        of.shutdown(socket.SHUT_WR)
        read_all(of)
    wait_until(lambda: counters(node)["tls_failures"] == 3, WAIT)
    assert node.log().count("tls_handshake_failed") == 2, "one that says nothing is no news"


def test_a_receiver_tells_who_fails_to_shake_hands_on_its_link(net, authority, program, tmp_path):
    def tls(folder, name):
        return {"ca": folder / "ca.crt", "cert": folder / f"{name}.crt", "key": folder / f"{name}.key"}

    foreign = Authority(program, tmp_path / "foreign")
    foreign.issue("edge")
    foreign_ca = tmp_path / "foreign-ca.crt"  # trusts the receiver, has a certificate that the receiver does not trust
    shutil.copy(authority.ca, foreign_ca)
    far = net.node("far", receiver={"tls": True}, tls=tls(authority.folder, "server"),
                   routes=[{"name": "all", "to": ["files"]}])
    edge = net.edge("edge", [far], upstream={"tls": True}, tls={**tls(foreign.folder, "edge"), "ca": foreign_ca})
    far.start(WAIT)
    edge.start(WAIT)
    said = far.wait_log(r" info tls_handshake_failed listener=(\S+) peer=127.0.0.1:\d+ reason=\"(.*)\"", WAIT)
    assert said[1] == far.link and "CA" in said[2], said[0]

    @eventually
    def _():
        assert far.status()["receiver"]["tls_failures"] >= 1
    net.stop()


def test_what_a_reload_cannot_change_is_named(gateway):
    node = gateway()
    node.tables["listener"][0]["connections_max"] = 5
    node.tables["broker"]["workers"] = 3
    node.tables["log"]["level"] = "warn"
    node.write_config()
    said = reload_quietly(node)
    assert 'reload_needs_restart changed=broker.workers' in said, said
    node.tables["log"]["level"] = "info"
    node.write_config()
    assert "needs_restart" in reload(node), "again each time, as long as it is so"


def reload_quietly(node):
    """SIGHUP to level warn: messages of level info are not logged any more."""
    before = node.log()
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "reload_needs_restart" in node.log()[len(before):], WAIT)
    return node.log()[len(before):]


def test_renegotiation_is_off(gateway, authority):
    node = gateway()
    # s_client renegotiates at a line with R alone.
    client = subprocess.Popen(["openssl", "s_client", "-connect", f"127.0.0.1:{node.mqtt_port}", "-tls1_2", "-CAfile",
                               str(authority.ca)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True)
    wait_until(lambda: counters(node)["tls_handshakes"] == 1, WAIT)
    said, _ = client.communicate("R\n", timeout=WAIT)
    assert "RENEGOTIATING" in said
    assert counters(node)["tls_handshakes"] == 1
    assert publish(node, authority)[0]


def test_half_closed_connections_get_their_answers(gateway, authority):
    node = gateway()
    of = open_tls(node.mqtt_port, client_context(authority.ca))
    of.sendall(wire.connect(4, "half") + wire.subscribe(4, "a"))
    of.shutdown(socket.SHUT_WR)  # closes TCP without a close_notify
    raw = of.detach()
    left = socket.socket(fileno=raw)
    left.settimeout(WAIT)
    read_all(left)  # ends: the broker closes as well
    wait_until(lambda: counters(node)["connections"] == 0, WAIT)

    plain = open_tcp(node.mqtt_port)  # closed in the middle of a handshake
    plain.sendall(b"\x16\x03\x01\x02\x00\x01")
    plain.shutdown(socket.SHUT_WR)
    read_all(plain)
    wait_until(lambda: counters(node)["tls_failures"] == 1, WAIT)
    assert publish(node, authority)[0]


def test_a_certificate_that_expires_soon_is_an_alarm_until_it_is_renewed(gateway, authority):
    cert, key = authority.issue("gateway")
    renewed = cert.read_bytes()
    request = authority.folder / "gateway.csr"
    for command in (["req", "-new", "-key", key, "-subj", "/CN=gateway", "-out", request],
                    ["x509", "-req", "-in", request, "-CA", authority.ca, "-CAkey", authority.folder / "ca.key",
                     "-set_serial", "77", "-days", "10", "-out", cert]):
        subprocess.run(["openssl", *map(str, command)], check=True, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    node = gateway(tls={"cert": cert, "key": key})
    codes = lambda: [alarm["code"] for alarm in node.status()["alarms"]]  # noqa: E731
    assert "certificate_expires" in codes()
    checked = node.command("config", "check", str(node.config_path))
    assert checked.returncode == 0 and "the certificate expires on" in checked.stderr + checked.stdout, checked
    cert.write_bytes(renewed)
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "certificate_expires" not in codes(), 10)
    node.stop()
