"""Handshakes that are built to use the CPU time of a node (appliance/io/docs/listening.md)."""
import ssl
import subprocess

import pytest
from harness import tls13_wire, wire
from harness.tls_gateway import WAIT, authority, counters  # noqa: F401
from harness.transports import alive, client_context, open_tcp, read
from harness.waiting import wait_until

CERTIFICATE, SERVER_HELLO_DONE = 11, 14


def der(tag, *parts):
    body = b"".join(parts)
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else b"\x82" + len(body).to_bytes(2, "big")) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value):
    return der(2, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def costly_certificate(number, bits=8192, signature_bytes=1024, until=b"490101000000Z"):
    """Returns the certificate of an authority with a huge RSA exponent. Its issuer has the next number."""
    def typed(oid, value):
        return sequence(der(6, bytes.fromhex(oid)), value)

    subject, issuer = (sequence(der(0x31, typed("550403", der(12, b"%d" % each)))) for each in (number, number + 1))
    rsa, sha256_with_rsa = typed("2a864886f70d010101", der(5)), typed("2a864886f70d01010b", der(5))
    dates = sequence(der(23, b"200101000000Z"), der(23, until))
    key = sequence(rsa, der(3, b"\0", sequence(integer(2**bits - 1), integer(2**(bits - 1) - 1))))
    is_authority = der(0xA3, sequence(typed("551d13", der(4, sequence(der(1, b"\xff"))))))
    signed = sequence(der(0xA0, integer(2)), integer(1), sha256_with_rsa, issuer, dates, subject, key, is_authority)
    return sequence(signed, sha256_with_rsa, der(3, b"\0", b"\x55" * signature_bytes))


def send_costly_chain(of):
    def sized(body):
        return len(body).to_bytes(3, "big") + body

    tls13_wire.send_tls12_hello(of)
    while tls13_wire.read_record(of)[0] != SERVER_HELLO_DONE:
        pass
    # Two signatures cost about nine times the limit. More would hold the only worker past the deadlines on a busy machine.
    chain = sized(b"".join(sized(costly_certificate(number)) for number in range(3)))
    of.sendall(b"\x16\3\3" + wire.text(tls13_wire.message(CERTIFICATE, chain)))


def log_in(port, context, source):
    of = context.wrap_socket(open_tcp(port, source), server_hostname="127.0.0.1")
    of.sendall(wire.connect(4, f"{source}-{port}"))
    assert read(of, 4) == wire.connack()
    return of


def refused(port, context, source):
    try:
        context.wrap_socket(open_tcp(port, source), server_hostname="127.0.0.1").close()
    except (ssl.SSLError, ConnectionError):
        return True
    return False


@pytest.mark.parametrize("mode", ["required", "optional"])
def test_a_costly_chain_suspends_its_address_at_listeners_that_ask_for_certificates(net, authority, mode):
    asking, other = net.ports.take(), net.ports.take()
    tls = {"ca": authority.ca, "cert": authority.folder / "server.crt", "key": authority.folder / "server.key"}
    node = net.node("gw", tls=tls, broker={"workers": 1}, listener=[
        {"name": "asking", "bind": f"127.0.0.1:{asking}", "tls": True, "client_certificate": mode},
        {"name": "other", "bind": f"127.0.0.1:{other}", "tls": True, "client_certificate": "none"}]).start(WAIT)
    context = client_context(authority.ca, *authority.issue("device"))
    with log_in(asking, context, "127.0.0.2") as established, open_tcp(asking, "127.0.0.2") as hostile:
        send_costly_chain(hostile)
        wait_until(lambda: refused(asking, context, "127.0.0.2"), WAIT)
        assert alive(established)
        log_in(other, context, "127.0.0.2").close()
        log_in(asking, context, "127.0.0.3").close()
    assert counters(node)["refused_handshakes"] >= 1
    wait_until(lambda: "an earlier TLS handshake took too much CPU time" in node.log(), WAIT)


def test_costly_unused_certificates_in_a_valid_chain_suspend_its_address(net, authority):
    folder = authority.folder

    def issue(name, issuer, is_authority, key="rsa:2048"):
        signer = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
        subprocess.run(["openssl", "req", "-x509", "-nodes", "-newkey", key, "-subj", f"/CN={name}", *signer, "-addext",
                        f"basicConstraints=CA:{is_authority}", "-keyout", f"{name}.key", "-out", f"{name}.crt"],
                       cwd=folder, check=True, capture_output=True)
        return (folder / f"{name}.crt").read_text()

    def context_with(chain):
        (folder / "chain.crt").write_text(chain)
        return client_context(authority.ca, folder / "chain.crt", folder / "device.key")

    issue("root", None, "TRUE")  # an authority of `posthouse pki` allows no intermediate
    intermediate, leaf = issue("1", "root", "TRUE", "rsa:4096"), issue("device", "1", "FALSE")
    expired = ssl.DER_cert_to_PEM_cert(costly_certificate(1, bits=4096, signature_bytes=1, until=b"210101000000Z"))
    port = net.ports.take()
    tls = {"ca": folder / "root.crt", "cert": folder / "server.crt", "key": folder / "server.key"}
    net.node("gw", tls=tls, broker={"workers": 1},
             listener=[{"name": "tls", "bind": f"127.0.0.1:{port}", "tls": True, "client_certificate": "required"}]).start(WAIT)
    honest = context_with(leaf + intermediate)
    log_in(port, honest, "127.0.0.2").close()
    refused(port, context_with(leaf + 11 * expired + intermediate), "127.0.0.2")  # the suspension may end this handshake, too
    wait_until(lambda: refused(port, honest, "127.0.0.2"), WAIT)
    log_in(port, honest, "127.0.0.3").close()
