"""A clock that begins in 1970 and jumps by more than 55 years when a time server answers, and one that is set back: no
session expires, and every event arrives once."""
import os
import shutil
import subprocess

from harness import readers, writers
from harness.client import Session
from harness.clocks import clock, needs_faketime  # noqa: F401
from harness.faketime import shifted_clock
from harness.pki import Authority
from harness.waiting import wait_until
import pytest

pytestmark = needs_faketime


def publish(node, number):
    client = Session(node.mqtt_port, f"publisher-{number}", clean=True)
    client.send_publish("t", str(number), 1, 1)
    client.expect("puback", id=1)
    client.socket.close()


def test_sessions_and_events_survive_a_jump_of_the_clock(net, clock):
    clock.set("@1970-01-01 00:05:00")
    far = net.receiver("far", listener=True)
    edge = net.edge("edge", [far])
    for node in (far, edge):
        node.launch(**clock.environment).wait_ready()
    assert far.log().startswith("1970-01-01T"), far.log()
    session = Session(far.mqtt_port, "meter", clean=False)
    session.subscribe("t", 1)
    session.socket.close()
    total = 0
    for number, time in enumerate((None, "+0", "@2001-01-01 00:00:00", "+0")):
        if time:
            clock.set(time)
        publish(far, number)
        writers.append_lines(edge.source_dir / f"clicks/{number}.log", f"s{number}", 0, 100)
        total += 100
        wait_until(lambda total=total: far.total("delivered") == total, 20, far.status)
    far.stop()
    far.launch(**clock.environment).wait_ready()
    assert far.status()["mqtt"]["sessions"] == 1  # once
    session = Session(far.mqtt_port, "meter", clean=False)
    received = [session.expect("publish").payload for _ in range(4)]
    assert received == [b"0", b"1", b"2", b"3"]
    readers.check_once([readers.lines(far.events_dir, "clicks")], {f"s{number}": 100 for number in range(4)})
    edge.balanced()
    # The edge may have an alarm from the restart of its receiver, until it has connected again.
    wait_until(lambda: not far.status()["alarms"] and not edge.status()["alarms"], 20, lambda: str((far.status(), edge.status())))
    net.stop()


def test_a_correction_of_the_clock_is_no_absence_after_a_restart(net, clock):
    clock.set("-5d")
    node = net.receiver(listener=True)
    node.launch(**clock.environment).wait_ready()
    session = Session(node.mqtt_port, "meter", v=5, props={"session_expiry": 3600})
    session.subscribe("t", 1)
    session.socket.close()
    wait_until(lambda: node.status()["mqtt"]["connections"] == 0, 20)
    publish(node, 0)
    clock.set("+0")
    # The expiry of this session shows that the node's timers have run since the correction.
    Session(node.mqtt_port, "brief", v=5, props={"session_expiry": 2}).socket.close()
    wait_until(lambda: node.status()["mqtt"]["sessions"] == 1, 20)
    node.stop()
    node.launch(**clock.environment).wait_ready()
    assert Session(node.mqtt_port, "meter", v=5).expect("publish").payload == b"0"


@pytest.mark.parametrize("timezone, date", [("local", "2030-06-02"), ("utc", "2030-06-01")])
def test_the_date_of_a_chunk_follows_the_time_zone(net, clock, timezone, date):
    clock.set("@2030-06-02 03:00:00")  # local time, 12 hours before UTC has it
    far = net.receiver("far", timezone=timezone).launch(TZ="EAST-12", **clock.environment).wait_ready()
    edge = net.edge("edge", [far]).start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 1)
    assert date in wait_until(lambda: readers.chunks(far.events_dir, "clicks"), 30)[0].name


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not installed")
@pytest.mark.parametrize("role", ["client", "server"])
@pytest.mark.parametrize("case, refusal", [
    ("valid", None), ("strict", "is not valid yet"), ("clock_after_floor", "is not valid yet"), ("expired", "certificate has expired"),
    ("revoked", "is revoked"), ("old_list", "CA has expired"), ("foreign", "different CA")])
def test_a_node_in_1970_verifies_its_peer(net, clock, program, tmp_path, role, case, refusal):
    """The node's certificate begins in 100 days, and the peer's in 200, unless the peer's has expired before."""
    def in_days(days):
        return shifted_clock(f"+{days}d")

    def issue(by, name, day):
        subprocess.run([program, "pki", "issue", by.folder, name, "--ip", "127.0.0.1"], check=True,
                       env={**os.environ, **in_days(day)})
        return {"ca": authority.ca, "cert": by.folder / f"{name}.crt", "key": by.folder / f"{name}.key"}

    authority = Authority(program, tmp_path / "pki")
    issuer = Authority(program, tmp_path / "other") if case == "foreign" else authority
    tls = {"node": {**issue(authority, "node", 100), "crl": authority.crl, "clock": "strict" if case == "strict" else "floor"},
           "peer": {**issue(issuer, "peer", 200), "clock": "floor"}}
    if case == "expired":
        request = subprocess.check_output(["openssl", "req", "-new", "-key", tls["peer"]["key"], "-subj", "/O=posthouse/OU=node/CN=peer",
                                           "-addext", "subjectAltName=IP:127.0.0.1"])
        subprocess.run(["openssl", "x509", "-req", "-copy_extensions", "copy", "-days", "10", "-CA", authority.ca,
                        "-CAkey", authority.folder / "ca.key", "-out", tls["peer"]["cert"]], input=request, check=True)
    if case == "revoked":
        authority.revoke("peer")
    authority.write_crl("-crldays", "10" if case == "old_list" else "300")
    server, client = ("node", "peer") if role == "server" else ("peer", "node")
    far = net.node(server, receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=tls[server])
    edge = net.edge(client, [far], tls=tls[client])
    node = far if role == "server" else edge
    clock.set("+150d" if case == "clock_after_floor" else "@1970-01-01 00:05:00")
    for one in (far, edge):
        one.launch(**clock.environment).wait_ready(60)
    writers.append_lines(edge.source_dir / "clicks/a.log", "s", 0, 10)
    if refusal:
        node.wait_log(refusal, 60)
        assert far.total("in") == 0  # once
    else:
        wait_until(lambda: far.total("delivered") == 10, 60, node.log)
