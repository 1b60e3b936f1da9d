"""A revocation ends access on each port that trusts the issuer, and alarms name the authorities that need care."""
import base64
import contextlib
import ssl

from harness import managed, readers, wire
from harness.fleet_verbs import must
from harness.identities import alarm_codes, renew_at, start_at
from harness.managed import files_of, wait_alarm, wait_enrolled
from harness.transports import WebSocketBytes, alive, client_context, open_tcp, read, read_all, send_all, upgrade
from harness.waiting import holds_for, wait_until
import pytest

KINDS = ("mqtt", "ws", "http", "syslog")


def open_ports(shops, node):
    """Gives the node a port of each kind that trusts the issuer."""
    issuer = node.folder / "issuer.crt"
    issuer.write_text(ssl.DER_cert_to_PEM_cert(base64.b64decode(shops.table["issuers"][0])))
    node.ports_of = {kind: shops.net.ports.take() for kind in KINDS}
    tables = [{"name": kind, "protocol": kind, "bind": f"127.0.0.1:{port}", "tls": True, "ca": issuer}
              for kind, port in node.ports_of.items()]
    node.tables["listener"] = [{**one, "client_certificate": "required"} for one in tables[:2]]
    node.tables["input"] = [tables[2], {**tables[3], "category": "lines"}]
    node.write_config()
    return node


def use(node, kind, context, text, session=None):
    """Returns a connection on which the node has served a request, or on which a syslog line is sent."""
    stream = context.wrap_socket(open_tcp(node.ports_of[kind]), server_hostname="127.0.0.1", session=session)
    if kind == "syslog":
        send_all(stream, f"<13>1 - host app - - - {text}\n".encode())
    elif kind == "http":
        send_all(stream, f"POST /events/lines HTTP/1.1\r\nHost: x\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        assert read(stream, 12) == b"HTTP/1.1 200"
    else:
        if kind == "ws":
            upgrade(stream)
        packets = WebSocketBytes(stream) if kind == "ws" else stream
        send_all(packets, wire.connect(4, f"{kind}-{text}"))
        assert read(packets, 4) == wire.connack()
    return stream


def check_refused(node, kind, context, session=None):
    with pytest.raises((ssl.SSLError, ConnectionError, AssertionError)):
        stream = use(node, kind, context, "after", session)
        assert kind != "syslog" or stream.recv(1)


@pytest.mark.parametrize("where", ["manager", "member"])
def test_a_revocation_closes_each_port_also_for_resumed_sessions(shops, where):
    manager = shops.add_manager()
    node = open_ports(shops, manager if where == "manager" else shops.add_relay(issuers=None))
    shops.net.start()
    gateways = [shops.add_gateway(name).start() for name in ("shop-1", "shop-2")]
    wait_enrolled(*gateways)
    stolen, honest = (client_context(manager.tables["tls"]["ca"], **files_of(one)) for one in gateways)
    first = {kind: use(node, kind, stolen, "first") for kind in KINDS}
    sessions = {kind: stream.session for kind, stream in first.items()}
    resumed = [use(node, kind, stolen, "resumed", sessions[kind]) for kind in KINDS[:3]]
    assert all(stream.session_reused for stream in resumed)
    other = use(node, "mqtt", honest, "other")
    wait_until(lambda: len(readers.lines_so_far(manager.events_dir, "lines")) == 3, 60)

    must(manager, "fleet", "revoke", "shop-1")
    for stream in [*first.values(), *resumed]:
        with contextlib.suppress(ssl.SSLError):
            read_all(stream)
    for kind in KINDS:
        check_refused(node, kind, stolen)
        check_refused(node, kind, stolen, sessions[kind])
    assert alive(other)
    holds_for(lambda: len(readers.lines_so_far(manager.events_dir, "lines")) == 3, 1)
    assert "revocations_missing" not in alarm_codes(node)

    wait_until((node.data / "fleet/receipts").exists, 60)
    shops.net.stop()
    check_refused(node.start(), "mqtt", stolen)
    assert alive(use(node, "mqtt", honest, "other"))


def test_a_node_that_trusts_the_issuer_without_a_manager_has_an_alarm(shops, net):
    shops.add_manager()
    alone = net.node("alone", receiver={}, routes=managed.TO_FILES, tls=shops.pki.issue("alone"))
    wait_alarm(open_ports(shops, alone).start(), "revocations_missing", "fleet.upstream")


def test_an_alarm_names_an_authority_a_year_before_its_end(shops):
    manager = shops.add_manager()
    wait_alarm(start_at(manager, 3200), "certificate_expires", "expired")
    assert "authority_expires" not in alarm_codes(manager)  # once
    manager.stop()
    renew_at(shops, manager, 3300)
    wait_alarm(start_at(manager, 3300), "authority_expires", str(manager.tables["tls"]["ca"]))
    (alarm,) = [one for one in manager.status()["alarms"] if one["code"] == "authority_expires"]  # once
    assert alarm["about"].startswith("authority posthouse CA")
