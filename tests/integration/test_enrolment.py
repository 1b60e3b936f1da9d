"""Gateways enrol with a token, renew their certificates, and are revoked, also behind relays and at a cluster."""
import io
import signal
import ssl
import subprocess
import tarfile
import time

from harness import link, managed
from harness.faketime import shifted_clock
from harness.fleet_verbs import must, run
from harness.managed import CERTIFICATE, OK, REFUSED, STANDING, ask, connect, files_of, own_state, wait_alarm, wait_enrolled
from harness.waiting import check_deadline, holds_for, wait_until
import pytest

NO_CERTIFICATE = "fleet_certificate_missing"


def certificates(manager):
    return {row["name"]: row for row in must(manager, "fleet", "certificates")["data"]}


def test_gateways_spool_until_they_have_enrolled_directly_or_through_a_relay(shops):
    manager = shops.add_manager().start()
    relay = shops.add_relay(poll=None).start()
    gateways = [shops.add_gateway("shop-1", poll=None), shops.add_gateway("shop-2", via=relay, poll=None)]
    manager.stop()
    for one in gateways:
        assert run(one, "config", "check", one.config_path).returncode == 0
        shops.write(one.start())
    for one in gateways:
        wait_alarm(one, NO_CERTIFICATE, "connection refused")
    manager.start()
    shops.check_delivered()
    assert {name: row["state"] for name, row in certificates(manager).items()} == {"shop-1": "valid", "shop-2": "valid"}
    assert must(manager, "fleet", "invitations")["data"] == []
    assert must(gateways[0], "fleet", "status")["allow"] == []
    assert files_of(gateways[0])["key"].stat().st_mode & 0o077 == 0
    assert "manager" in run(gateways[0], "pki", "request", "--renew").stderr


def test_an_invitation_is_a_directory_or_an_archive(shops, tmp_path):
    manager = shops.add_manager().start()
    words = ["fleet", "invite", "shop-1", "--address", "fra.example:3706"]
    assert run(manager, *words, tmp_path / "seed").returncode == 0
    assert (tmp_path / "seed/ca.crt").read_text() == manager.tables["tls"]["ca"].read_text()
    assert "there already" in run(manager, *words, tmp_path / "seed").stderr
    with tarfile.open(fileobj=io.BytesIO(run(manager, *words).stdout.encode())) as archive:
        assert archive.getnames() == ["posthouse.toml", "ca.crt"]
    for wrong, reason in ((["fra-2"], "shop-*"), (["*"], "shop-*"), (["shop-1", "--uses", "2"], "name pattern"),
                          (["shop-*", "--replace"], "one gateway"), (["shop-1", "--address", 'x"\n[api]'], "address")):
        refused = run(manager, "fleet", "invite", "--address", manager.link, *wrong)
        assert refused.returncode == 2 and reason in refused.stderr
    assert [set(row) & {"token"} for row in must(manager, "fleet", "invitations")["data"]] == [set(), set()]


def test_a_token_admits_only_its_names_its_uses_and_its_time(shops):
    manager = shops.add_manager().start()
    expired, withdrawn = shops.invite("shop-*", "--for", "1s"), shops.invite("shop-*")
    single, shared = shops.invite("shop-*"), shops.invite("shop-1*", "--uses", "5")
    must(manager, "fleet", "uninvite", withdrawn["id"])
    wait_enrolled(shops.add_gateway("shop-1", invitation=single).start())
    wait_until(lambda: len(must(manager, "fleet", "invitations")["data"]) == 1)
    cases = [("shop-2", expired, "has e"), ("shop-2", withdrawn, "withdrawn"), ("shop-2", single, "used up"),
             ("shop-2", shared, "not for shop-2"), ("shop-1", shared, "another key"), ("fra-2", shared, "the issuer is for")]
    for number, (name, invitation, reason) in enumerate(cases):
        gateway = shops.add_gateway(name, invitation=invitation, folder=f"case-{number}").start()
        wait_alarm(gateway, NO_CERTIFICATE, reason)
        gateway.stop()
    assert list(certificates(manager)) == ["shop-1"]


def test_one_of_two_machines_enrols_with_one_token_at_two_managers(shops, make_cluster):
    a, b, c = shops.add_managers(make_cluster)
    invitation = a.must("fleet", "invite", "shop-*", "--address", a.link)
    machines = [shops.add_gateway(f"shop-{node.name}", invitation=invitation, via=node).launch() for node in (b, c)]
    for one in machines:
        one.wait_ready()
    (winner,) = wait_until(lambda: [one for one in machines if own_state(one)["enrolled"]], 60)
    (loser,) = [one for one in machines if one is not winner]
    wait_alarm(loser, NO_CERTIFICATE, "used up")
    winner.kill()
    files_of(winner)["cert"].unlink()  # the state after a lost answer
    wait_enrolled(winner.start())
    assert list(certificates(a)) == [winner.name]
    a.must("fleet", "revoke", winner.name)
    wait_alarm(winner, NO_CERTIFICATE, "revoked")


def test_a_certificate_is_renewed_without_a_token_and_without_an_alarm(shops):
    shops.add_manager({"certificate_life": "15s"}).start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    del gateway.tables["fleet"]["token"]
    gateway.write_config()
    gateway.restart()
    ends = set()
    wait_until(lambda: ends.add(own_state(gateway)["certificate_until_at"]) or len(ends) == 5, 60, step=0.2)
    assert [alarm for alarm in gateway.status()["alarms"] if "certificate" in alarm["code"]] == []  # once
    shops.manager.restart()  # the first certificate has expired, so the new link needs a renewed one
    shops.write(gateway)
    shops.check_delivered()


def restart_later(shops, days, monkeypatch):
    """Starts the manager at a later date, with a certificate of that date."""
    shops.manager.stop()
    with monkeypatch.context() as patch:
        for name, value in shifted_clock(f"+{days}d").items():
            patch.setenv(name, value)
        for file in ("cert", "key"):
            shops.manager.tables["tls"][file].unlink()
        shops.pki.issue("fra")
        shops.manager.start()


def test_a_gateway_returns_after_a_year_with_a_stopped_clock(shops, monkeypatch):
    shops.add_manager().start()
    gateway, late = shops.add_gateway("shop-1").start(), shops.add_gateway("shop-2").start()
    wait_enrolled(gateway, late)
    gateway.stop()
    late.stop()
    shops.write(gateway, count=5000)
    restart_later(shops, 365, monkeypatch)
    assert certificates(shops.manager)["shop-1"]["state"] == "expired"
    gateway.start()
    shops.check_delivered()
    restart_later(shops, 731, monkeypatch)
    wait_alarm(late.start(), NO_CERTIFICATE, "absent_max")


def test_a_stolen_gateway_loses_its_link_to_a_relay(shops):
    manager = shops.add_manager().start()
    relay = shops.add_relay(poll=None).start()
    invitation = shops.invite("shop-*", "--uses", "3", via=relay)
    stolen, honest = (shops.add_gateway(name, invitation=invitation).start() for name in ("shop-1", "shop-2"))
    shops.write(stolen, honest)
    shops.check_delivered()
    begun = time.monotonic()
    assert must(manager, "fleet", "revoke", "shop-1")["withdrawn"] == invitation["id"]
    stolen.wait_log("upstream_disconnected.*is revoked", 120)
    check_deadline(begun, 120)
    wait_alarm(stolen, NO_CERTIFICATE, "revoked")
    assert "upstream_disconnected" not in honest.log().partition("upstream_connected")[2]

    revoked = relay.data / "fleet/revoked"  # a version byte and the keys; a revocation applies before it is stored
    wait_until(lambda: revoked.exists() and revoked.stat().st_size > 1, 60, relay.log)
    manager.stop()
    relay.kill(mid_flight=True)
    shops.write(stolen)
    relay.start().wait_log("link_peer_refused.*is revoked", 60)
    assert ask(connect(relay, files_of(stolen)), STANDING, "shop-1", b"\0\0")[0] == REFUSED
    holds_for(lambda: len(shops.received()) == 200, 1)

    # The gateway is found again. A new token gives it a new key, and its events arrive.
    before = certificates(manager.start())["shop-1"]["key"]
    stolen.tables["fleet"]["token"] = shops.invite("shop-1", "--replace")["token"]
    stolen.write_config()
    stolen.process.send_signal(signal.SIGHUP)
    shops.check_delivered()
    assert certificates(manager)["shop-1"]["key"] != before


def test_a_relay_that_has_not_heard_of_a_revocation_is_no_way_round_it(shops):
    manager = shops.add_manager().start()
    relay = shops.add_relay(poll="3m").start()
    stolen, honest = (shops.add_gateway(name, via=relay).start() for name in ("shop-1", "shop-2"))
    shops.write(stolen, honest)
    shops.check_delivered()
    must(manager, "fleet", "revoke", "shop-1")
    shops.write(stolen)
    wait_alarm(manager, "origin_revoked", "revoked")
    shops.write(honest)
    wait_until(lambda: len(shops.received()) >= 300, 60, manager.status)
    holds_for(lambda: len(shops.received()) == 300, 1)


def test_a_replacement_revokes_the_old_machine(shops):
    shops.add_manager().start()
    old = shops.add_gateway("shop-1").start()
    wait_enrolled(old)
    wait_enrolled(shops.add_gateway("shop-1", "--replace", folder="new").start())
    old.wait_log("upstream_disconnected.*is revoked")


def forged(shops, name):
    """Returns a certificate with the role node, made with a stolen key of the issuer."""
    folder = shops.net.folder / f"forged-{name}"
    folder.mkdir()
    for file, label, text in (("ca.crt", "CERTIFICATE", shops.table["issuers"][0]),
                              ("ca.key", "EC PRIVATE KEY", shops.table["manager"]["issuer_key"])):
        (folder / file).write_text(f"-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
    subprocess.run([shops.net.program, "pki", "issue", folder, name, "--ip", "127.0.0.1"], check=True, capture_output=True)
    return {"ca": shops.manager.tables["tls"]["ca"], "cert": folder / f"{name}.crt", "key": folder / f"{name}.key"}


def test_the_key_of_the_issuer_makes_no_relay_and_no_receiver(shops, net):
    manager = shops.add_manager()
    manager.tables["receiver"]["peer"] = [{"name": "*", "relays": ["*"]}]
    manager.write_config()
    manager.start()
    with pytest.raises((ssl.SSLError, ConnectionError, AssertionError)):
        connect(manager, forged(shops, "relay")).greet(name="relay")
    tls = forged(shops, "shop-9")
    assert ask(connect(manager, tls), STANDING, "shop-9", b"\0\0")[0] == OK
    assert b"may not relay" in ask(connect(manager, tls), STANDING, "shop-1", b"\0\0")[1]
    impostor = net.node("shop-9", receiver={}, routes=managed.TO_FILES, tls=tls).start()
    shops.add_relay(upstream={"addresses": [impostor.link]}).start().wait_log("issued by a different CA")


def test_a_peer_without_a_certificate_can_only_request_one(shops):
    manager = shops.add_manager().start()
    for name in ("shop-1", ""):
        assert connect(manager).greet(name=name)[0] == link.REFUSE
    assert ask(connect(manager), STANDING, "shop-1", b"\0\0")[0] == REFUSED
    peer = connect(manager)
    assert ask(peer, CERTIFICATE, "shop-1", b"\xff") == (REFUSED, b"the request is damaged, or needs a newer manager")
    assert peer.ended()
    peer = connect(manager)
    peer.send(link.frame(managed.ASK, bytes([1, CERTIFICATE, 0]) + link.sized("shop-1") + link.sized(bytes(4097))))
    assert b"link.malformed: ASK" in peer.wait_for(link.GOODBYE)[1]
    assert ask(connect(manager, shops.pki.issue("phone", "--role", "client")), STANDING, "phone", b"\0\0")[0] == REFUSED


def test_a_relay_without_the_right_gets_the_remedy(shops):
    shops.add_manager().start()
    relay = shops.add_relay("other").start()
    wait_alarm(shops.add_gateway("shop-1", via=relay).start(), NO_CERTIFICATE, "[[receiver.peer]]")
    assert b"too many relays" in ask(connect(relay, shops.pki.issue("far")), STANDING, "far", b"\0\0", hops=8)[1]


def test_gateways_follow_a_new_issuer(shops, net):
    manager = shops.add_manager().start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    manager.tables["fleet"] = managed.init_fleet(net, "next")
    manager.write_config()
    manager.process.send_signal(signal.SIGHUP)
    wait_until(lambda: manager.status()["fleet"]["certificates_issued"] == 2, 60, step=0.2)
    shops.write(gateway)
    shops.check_delivered()


def test_an_exported_configuration_keeps_the_key_of_the_issuer(shops):
    manager = shops.add_manager().start()
    key, text = shops.table["manager"]["issuer_key"], run(manager, "config", "export").stdout
    assert key not in text
    must(manager, "config", "apply", "--no-confirm", text=text.replace('level = "info"', 'level = "debug"'))
    assert key in manager.config_path.read_text() and "debug" in manager.config_path.read_text()
