"""Gateways keep their identity, and revoked ones stay out, after restores, copies of cards and wrong clocks."""
from harness import fleet, managed, readers, wire
from harness.fleet_verbs import must, run
from harness.identities import UNKNOWN, alarm_codes, back_up, certificates, copy_card, renew_at, restore, start_at, wait_states
from harness.managed import files_of, own_state, wait_alarm, wait_enrolled
from harness.transports import open_tcp, read
from harness.waiting import eventually, holds_for, wait_until
import pytest

each_path = pytest.mark.parametrize("relayed", [False, True], ids=["direct", "relayed"])


def differences(manager, name):
    return {one["kind"]: one["text"] for one in fleet.gateways(manager).get(name, {}).get("differences", [])}


def check_locked_out(shops, gateway):
    gateway.wait_log("is revoked", 60)
    shops.write(gateway)
    shops.written[gateway.name] -= 100
    holds_for(lambda: len(shops.received()) == sum(shops.written.values()), 1)


@each_path
def test_gateways_that_a_restore_has_forgotten_are_adopted_or_revoked(shops, relayed):
    manager = shops.add_manager().start()
    relay = shops.add_relay().start() if relayed else None
    own, stolen = (shops.add_gateway(name, via=relay, poll=None) for name in ("shop-1", "shop-2"))
    back_up(manager)
    wait_enrolled(own.start(), stolen.start())
    restore(manager)
    wait_alarm(manager, UNKNOWN, "fleet adopt shop-1")
    wait_states(manager, "shop-1 unknown", "shop-2 unknown")
    listed = run(manager, "fleet", "certificates").stdout
    assert "shop-1" in listed and certificates(manager)[0]["until_at"][:10] not in listed
    wait_until(lambda: "certificate_unknown" in differences(manager, "shop-1"), 60)
    assert run(manager, "fleet", "adopt", "shop-3").returncode != 0
    assert run(manager, "fleet", "revoke", "shop-1", "--key", "00").returncode != 0
    assert must(manager, "fleet", "adopt", "shop-1")["replaced"] is None
    must(manager, "fleet", "revoke", "shop-2")
    wait_states(manager, "shop-1 valid", "shop-2 revoked")
    assert must(manager, "fleet", "invitations")["data"] == []  # the restore had made both tokens valid again
    wait_until(lambda: UNKNOWN not in alarm_codes(manager))
    own.restart()  # instead of ten minutes until its next request
    own.wait_log("certificate_installed", 60)
    shops.write(own)
    shops.check_delivered()
    check_locked_out(shops, stolen)


def test_a_restored_manager_misses_an_enrolled_gateway_that_is_off(shops):
    shops.table.update(fleet.WATCH)
    manager = shops.add_manager().start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    gateway.stop()
    back_up(manager)
    restore(manager, new_disk=True)
    wait_alarm(manager, "gateway_silent", "no contact since")

    @eventually
    def _():
        assert "silent" in run(manager, "fleet", "show", "shop-1").stdout
    again = run(manager, "restore", manager.folder / "backup.tar", "--no-confirm").stdout
    assert "restored the backup" in again and "nothing was changed" not in again
    gateway.start()
    fleet.wait_states(manager, {"shop-1": "online"})
    shops.roll_out([gateway])
    must(manager, "fleet", "revoke", "shop-1")
    wait_until(lambda: "is revoked" in shops.places()[0]["detail"], 60, shops.places)


@pytest.mark.parametrize("keeper", ["manager", "relay", "gateway"])
def test_a_restore_undoes_no_revocation(shops, keeper):
    manager = shops.add_manager().start()
    stolen = shops.add_gateway("shop-1").start()
    wait_enrolled(stolen)
    stolen.stop()
    back_up(manager)
    must(manager, "fleet", "revoke", "shop-1")
    node = manager if keeper == "manager" else (shops.add_relay() if keeper == "relay" else shops.add_gateway("shop-2")).start()
    wait_until((node.data / "fleet/receipts").exists, 60)
    node.kill(mid_flight=True)
    node.start()
    restore(manager, new_disk=keeper != "manager")
    manager.wait_log("revocation_restored", 60)
    check_locked_out(shops, stolen.start())


@pytest.mark.parametrize("receipts", [True, False])
def test_a_forgotten_replacement_is_adopted(shops, receipts):
    manager = shops.add_manager().start()
    old = shops.add_gateway("shop-1").start()
    wait_enrolled(old)
    old.stop()
    (before,) = certificates(manager)
    back_up(manager)
    new = shops.add_gateway("shop-1", "--replace", folder="new").start()
    wait_until((new.data / "fleet/receipts").exists, 60)
    new.stop()
    if not receipts:
        (new.data / "fleet/receipts").unlink()
    restore(manager, new_disk=True)
    new.start()
    wait_alarm(manager, UNKNOWN, "another key")
    wait_states(manager, "shop-1 unknown", "shop-1 revoked" if receipts else "shop-1 valid")
    assert must(manager, "fleet", "adopt", "shop-1")["replaced"] == before["key"]
    new.wait_log("certificate_installed", 60)
    shops.write(new)
    shops.check_delivered()
    check_locked_out(shops, old.start())


def test_a_forgotten_gateway_with_an_expired_certificate_is_adopted(shops):
    manager = shops.add_manager().start()
    back_up(manager)
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    gateway.stop()
    restore(manager, new_disk=True)
    manager.stop()
    start_at(manager, 200)
    shops.write(start_at(gateway, 200))
    wait_states(manager, "shop-1 unknown")
    must(manager, "fleet", "adopt", "shop-1")
    shops.check_delivered()


def test_each_node_of_a_cluster_shows_and_adopts_an_unknown_certificate(shops, net, make_cluster):
    cluster = shops.add_managers(make_cluster)
    a, b, c = cluster
    shops.manager = lost = net.node("lost", receiver={}, routes=managed.TO_FILES, tls=a.tables["tls"], fleet=shops.table,
                                    node={"name": a.name}).start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    lost.stop()
    gateway.tables["upstream"][0]["addresses"] = [a.link]
    gateway.write_config()
    gateway.restart()
    wait_alarm(b, UNKNOWN, "fleet adopt shop-1")
    c.must("fleet", "adopt", "shop-1")
    gateway.wait_log("certificate_installed", 60)
    wait_until(lambda: all(UNKNOWN not in alarm_codes(node) for node in cluster), 60)


# --- copies

def test_the_manager_names_a_gateway_that_runs_twice_behind_a_relay(shops):
    manager = shops.add_manager().start()
    relay, invitation = shops.add_relay().start(), shops.invite("shop-1")
    original, copy = (shops.add_gateway("shop-1", via=relay, invitation=invitation, folder=name) for name in ("one", "two"))
    wait_enrolled(original.start())
    original.stop()
    copy_card(original, copy)
    shops.write(original.start(), copy.start())
    wait_alarm(manager, "node_id_twice", "place at relay")

    @eventually
    def _():
        assert "gateway shop-1" in [alarm["about"] for alarm in manager.status()["alarms"]]


def with_broker(net, gateway):
    gateway.tables["listener"] = [{"name": "plain", "bind": f"127.0.0.1:{net.ports.take()}"}]
    gateway.tables["route"].insert(0, {"name": "tills", "topics": ["tills"], "category": "tills", "to": ["datacenter"]})
    gateway.write_config()
    return gateway


def publish(gateway, text):
    with open_tcp(gateway.mqtt_port) as client:
        client.sendall(wire.connect(4, "till") + bytes([0x32, 9 + len(text)]) + b"\0\5tills\0\1" + text)
        assert read(client, 8) == wire.connack() + b"\x40\2\0\1"


@each_path
def test_a_copied_card_gets_a_new_key_and_node_id_and_delivers_its_waiting_events(shops, net, relayed):
    manager = shops.add_manager().start()
    first_hop = shops.add_relay().start() if relayed else manager
    original, copy = (with_broker(net, shops.add_gateway(name, via=first_hop)) for name in ("shop-1", "shop-2"))
    shops.write(original.start())
    shops.check_delivered()
    original.wait_idle(flush=False)
    first_hop.stop()
    shops.write(original)
    publish(original, b"waiting")
    original.stop()
    copy_card(original, copy)
    run(copy, "config", "check", "--connect", copy.config_path)  # it must not hide the change of the name
    first_hop.start()
    shops.write(copy.start())
    shops.check_delivered()
    wait_until(lambda: b"waiting" in readers.lines_so_far(manager.events_dir, "tills"), 60)

    @eventually
    def _():
        assert len({row["key"] for row in certificates(manager)}) == 2
    assert original.start().status()["node_id"] != copy.status()["node_id"]  # once
    assert files_of(original)["key"].read_bytes() not in [file.read_bytes() for file in (copy.data / "fleet").iterdir()]
    wait_until(lambda: {"shop-1", "shop-2"} <= set(fleet.gateways(manager)), 60)
    publish(copy, b"of the copy")
    wait_until(lambda: b"of the copy" in readers.lines_so_far(manager.events_dir, "tills"), 60)
    must(manager, "fleet", "revoke", "shop-2")
    copy.wait_log("is revoked", 60)
    publish(original, b"of the original")
    wait_until(lambda: b"of the original" in readers.lines_so_far(manager.events_dir, "tills"), 60)


def test_a_copy_that_replaces_its_original_gets_a_new_key(shops):
    shops.add_manager().start()
    original = shops.add_gateway("shop-1").start()
    wait_enrolled(original)
    original.stop()
    copy = shops.add_gateway("shop-1", "--replace", folder="copy", poll=None)
    copy_card(original, copy)
    copy.start().wait_log("certificate_installed", 60)
    shops.write(copy)
    shops.check_delivered()
    check_locked_out(shops, original.start())


def test_a_mistyped_name_costs_no_identity(shops):
    shops.add_manager().start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    ids = [gateway.status()["node_id"]]
    for name in ("shop-11", "shop-111", "shop-1"):
        gateway.tables["node"]["name"] = name
        gateway.write_config()
        gateway.restart()
        ids.append(gateway.status()["node_id"])
        shops.write(gateway)
    shops.check_delivered()
    assert ids[0] == ids[3] and len(set(ids)) == 3


# --- clocks

@each_path
@pytest.mark.parametrize(("days", "text"), [(-5, "5 days behind"), (4000, "4000 days ahead")])
def test_a_gateway_with_a_wrong_clock_connects_and_reports_the_offset(shops, relayed, days, text):
    manager = shops.add_manager().start()
    receivers = [manager, shops.add_relay().start()] if relayed else [manager]
    gateway = shops.add_gateway("shop-1", via=receivers[-1], poll=None).start()
    wait_enrolled(gateway)
    gateway.stop()
    for node in receivers:
        node.stop()
        renew_at(shops, node, 10)
        start_at(node, 10)
    shops.write(start_at(gateway, 10 + days))
    shops.check_delivered()
    wait_alarm(gateway, "clock_offset", text)

    @eventually
    def _():
        assert round(own_state(gateway)["clock_offset_seconds"] / 86400) == days
    wait_until(lambda: text in differences(manager, "shop-1").get("clock", ""), 60, step=0.2)


def test_a_gateway_enrols_with_a_clock_that_is_years_ahead(shops):
    shops.add_manager().start()
    shops.write(start_at(shops.add_gateway("shop-1", poll=None), 4000))
    shops.check_delivered()


@pytest.mark.parametrize("days", [5, 200], ids=["late", "early"])
def test_a_relay_with_a_wrong_clock_admits_gateways(shops, days):
    start_at(shops.add_manager(), 10)
    relay = start_at(shops.add_relay(), days)
    shops.write(start_at(shops.add_gateway("shop-1", via=relay), 10))
    shops.check_delivered()
    wait_alarm(relay, "clock_offset", "days")


@pytest.mark.parametrize("case", ["expired", "expired_and_wrong_clock", "strict", "other_issuer"])
def test_dates_are_still_checked(shops, net, case):
    manager = shops.add_manager().start()
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    net.stop()
    if case.startswith("expired"):
        renew_at(shops, manager, -900)
    elif case == "strict":
        gateway.tables["tls"]["clock"] = "strict"
    else:
        other = managed.init_fleet(net, "other")
        manager.tables["fleet"] = {**other, "issuers": other["issuers"] + shops.table["issuers"]}
    manager.write_config()
    gateway.write_config()
    manager.start()
    shops.write(start_at(gateway, 0 if case == "expired" else 1000))
    gateway.wait_log("manager_time_refused" if case == "other_issuer" else "certificate has expired", 60)
    if case.startswith("expired"):
        wait_until(lambda: own_state(gateway)["clock_offset_seconds"] is not None, 60)
    holds_for(lambda: not shops.received(), 3)
