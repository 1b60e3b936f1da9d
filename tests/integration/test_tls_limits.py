"""Handshakes that are built to use the CPU time of a node (appliance/io/docs/peer_limits.md)."""
import ssl

import pytest
import tls13_wire
from mqtt_wire import CONNACK, alive, client_context, connect_packet, open_tcp, read, text
from test_tls import WAIT, authority, counters, gateway  # noqa: F401
from waiting import wait_until

CERTIFICATE, SERVER_HELLO_DONE = 11, 14


def der(tag, *parts):
    body = b"".join(parts)
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else b"\x82" + len(body).to_bytes(2, "big")) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value):
    return der(2, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def costly_certificate(number):
    """Returns the certificate of an authority with a huge RSA exponent. Its issuer has the next number."""
    def typed(oid, value):
        return sequence(der(6, bytes.fromhex(oid)), value)

    subject, issuer = (sequence(der(0x31, typed("550403", der(12, b"%d" % each)))) for each in (number, number + 1))
    rsa, sha256_with_rsa = typed("2a864886f70d010101", der(5)), typed("2a864886f70d01010b", der(5))
    dates = sequence(der(23, b"200101000000Z"), der(23, b"490101000000Z"))
    key = sequence(rsa, der(3, b"\0", sequence(integer(2**8192 - 1), integer(2**8191 - 1))))
    is_authority = der(0xA3, sequence(typed("551d13", der(4, sequence(der(1, b"\xff"))))))
    signed = sequence(der(0xA0, integer(2)), integer(1), sha256_with_rsa, issuer, dates, subject, key, is_authority)
    return sequence(signed, sha256_with_rsa, der(3, b"\0", b"\x55" * 1024))


def send_costly_chain(of):
    def sized(body):
        return len(body).to_bytes(3, "big") + body

    tls13_wire.send_tls12_hello(of)
    while tls13_wire.read_record(of)[0] != SERVER_HELLO_DONE:
        pass
    chain = sized(b"".join(sized(costly_certificate(number)) for number in range(5)))
    of.sendall(b"\x16\3\3" + text(tls13_wire.message(CERTIFICATE, chain)))


@pytest.mark.parametrize("mode", ["required", "optional"])
def test_a_costly_chain_suspends_the_handshakes_of_its_address_only(gateway, authority, mode):
    node = gateway(client_certificate=mode)
    context = client_context(authority.ca, *authority.issue("device"))

    def log_in(source):
        of = context.wrap_socket(open_tcp(node.mqtt_port, source), server_hostname="127.0.0.1")
        of.sendall(connect_packet(source))
        assert read(of, 4) == CONNACK
        return of

    def refused():
        try:
            context.wrap_socket(open_tcp(node.mqtt_port, "127.0.0.2"), server_hostname="127.0.0.1").close()
        except (ssl.SSLError, ConnectionError):
            return True
        return False

    with log_in("127.0.0.2") as established, open_tcp(node.mqtt_port, "127.0.0.2") as hostile:
        send_costly_chain(hostile)
        wait_until(refused, WAIT)
        assert alive(established)
        log_in("127.0.0.3").close()
    assert counters(node)["refused_handshakes"] >= 1
    wait_until(lambda: "an earlier TLS handshake took too much CPU time" in node.log(), WAIT)
