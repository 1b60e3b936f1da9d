"""Signed plans reach real gateways in waves. A gateway takes a bad one back, and the rollout stops."""
import subprocess
import tomllib

from harness import disks, managed
from harness.disks import small_disk  # noqa: F401
from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE, wait_alarm
from harness.pki import Pki
from harness.waiting import eventually, holds_for, wait_until
import pytest


def site_of(gateway):
    return gateway.status()["site"]


def nowhere(shops):
    return f"127.0.0.1:{shops.net.ports.take()}"


def test_a_good_plan_reaches_all_and_a_wrong_address_stops_at_the_first(shops):
    manager = shops.add_manager().start()
    gateways = shops.start_gateways("shop-1", "shop-2") + shops.start_gateways("shop-3", via=shops.add_relay().start())
    shops.write(*gateways)
    good = shops.roll_out(gateways, site="007", soak="1s")
    shops.wait_phases("done", "done", "done")
    assert [site_of(one) for one in gateways] == ["007"] * 3  # once
    assert sorted(row["wave"] for row in shops.places()) == [1, 2, 3]
    assert must(manager, "fleet", "apply", text=good)["data"][0]["state"] == "finished"

    before = [one.config_path.read_text() for one in gateways]
    shops.roll_out(gateways, site="007", address=nowhere(shops), confirm="5s")
    shops.wait_phases("applying", "pending", "pending")
    shops.write(*gateways)
    first = shops.wait_phases("reverted", "pending", "pending")
    assert "connection refused" in first["detail"]
    wait_alarm(next(one for one in gateways if one.name == first["name"]), "fleet_plan_failed", "reverted")
    manager.kill(mid_flight=True)
    wait_alarm(manager.start(), "rollout_stopped", first["name"])
    shops.write(*gateways)
    shops.check_delivered()
    holds_for(lambda: shops.phases() == ["pending", "pending", "reverted"], 3)
    assert [one.config_path.read_text() for one in gateways] == before
    assert f"shops was stopped by {first['name']}" in run(manager, "fleet", "status").stdout
    assert "sign them again" in run(manager, "fleet", "apply", text=good).stderr
    assert must(manager, "fleet", "withdraw", "shops")["data"] == []
    assert "rollout_stopped" not in disks.alarm_codes(manager)


def test_a_gateway_that_missed_three_plans_takes_the_newest_and_blocks_no_wave(shops):
    shops.add_manager().start()
    present, absent = gateways = shops.start_gateways("shop-1", "shop-2")
    absent.stop()
    for site in ("one", "two", "three", "four"):
        shops.roll_out(gateways, site=site)
        shops.wait_phases("done", "pending")
    must(shops.manager, "fleet", "pause", "shops")
    managed.wait_enrolled(absent.start())
    holds_for(lambda: shops.phases() == ["done", "pending"], 3)
    must(shops.manager, "fleet", "resume", "shops")
    shops.wait_phases("done", "done")
    assert site_of(absent) == site_of(present) == "four"  # once
    _, planned = must(absent, "config", "history")["data"]
    assert (planned["origin"], planned["detail"]) == ("apply", "fleet plan")


def test_the_report_of_an_old_machine_does_not_count_for_its_replacement(shops):
    shops.add_manager().start()
    (old,) = shops.start_gateways("shop-1")
    shops.roll_out([old])
    shops.wait_phases("done")
    new = shops.add_gateway("shop-1", "--replace", "--allow", "config", folder="new")
    shops.wait_phases("done")
    old.stop()
    shops.kill_agent("shop-1")
    managed.wait_enrolled(new.start())
    shops.wait_phases("waiting")
    shops.start_agent(new)
    shops.wait_phases("done")


def test_a_replacement_gets_the_plan_of_its_name(shops):
    shops.add_manager().start()
    (old,) = shops.start_gateways("shop-1")
    shops.roll_out([old, shops.add_gateway("shop-2")])
    assert "no gateway with this name" in shops.wait_phases("done", "pending")["detail"]
    old.stop()
    new = shops.add_gateway("shop-1", "--replace", "--allow", "config", folder="new")
    shops.wait_phases("waiting", "pending")
    assert "still running" in run(shops.manager, "fleet", "status", "--wait", "--timeout", "1s").stderr  # once
    shops.start_agent(new.start())
    wait_until(lambda: (new.status_or_none() or {}).get("site") == "planned", 60)
    shops.wait_phases("done", "pending")

    @eventually
    def _():
        assert shops.rollout()["done"] == 1


@pytest.mark.parametrize("whole_machine", [True, False])
def test_an_interrupted_change_is_taken_back_and_tried_three_times(shops, whole_machine):
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    before, address = gateway.config_path.read_text(), nowhere(shops)
    shops.roll_out([gateway], address=address)
    for revision in (2, 3, 4):
        wait_until(lambda: (gateway.folder / f"revisions/{revision}.toml").exists()
                   and address in gateway.config_path.read_text(), 60)
        shops.write(gateway)
        shops.kill_agent("shop-1")
        if whole_machine:
            gateway.kill(mid_flight=True)
            assert site_of(gateway.start()) == "shop-1"
        shops.start_agent(gateway)
    assert "3 attempts" in shops.wait_phases("refused")["detail"]
    assert gateway.config_path.read_text() == before
    shops.check_delivered()


def test_a_plan_that_removes_a_route_with_unsent_events_is_refused(shops):
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    far = shops.add_relay("archive").start()
    archive = f'[[upstream]]\nname = "archive"\naddresses = ["{far.link}"]\n' \
              '[[route]]\nname = "audit"\ncategories = ["clicks"]\nto = ["archive"]\n'
    shops.roll_out([gateway], template=TEMPLATE + archive)
    shops.wait_phases("done")
    far.stop()
    shops.write(gateway)
    wait_until(gateway.waiting)
    shops.roll_out([gateway])
    assert "route audit to archive" in shops.wait_phases("refused")["detail"]
    assert gateway.waiting()
    shops.apply("--move-queued")
    shops.wait_phases("done")
    shops.check_delivered()


def test_a_local_change_stays_until_a_plan_overwrites_it(shops):
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    shops.roll_out([gateway])
    shops.wait_phases("done")
    secret = '\n[broker.jwt]\naudience = "mqtt"\nsecret = "%s"\n'
    must(gateway, "config", "apply", "--no-confirm", text=gateway.config_path.read_text() + secret % ("hidden" * 8))
    shops.roll_out([gateway], site="next")
    shops.wait_phases("edited")
    assert site_of(gateway) == "planned"  # once

    @eventually
    def _():
        assert shops.rollout()["state"] == "finished"
    shops.roll_out([gateway], "--overwrite", site="next", template=TEMPLATE + secret % "(secret)")
    shops.wait_phases("done")
    assert site_of(gateway) == "next" and "hidden" * 8 in gateway.config_path.read_text()  # once


def test_a_plan_has_only_the_rights_that_its_gateway_gives(shops):
    shops.add_manager().start()
    watched = shops.add_gateway("shop-0").start()
    shops.start_agent(watched)
    (for_updates,), (for_config,) = shops.start_gateways("shop-1", allow="update"), shops.start_gateways("shop-2")
    for gateway, keys, reason in ((for_updates, {}, 'lacks "config"'),
                                  (for_config, {"keys": shops.table["keys"]}, 'lacks "trust"'),
                                  (for_config, {"template": TEMPLATE + "[system]\n"}, "fleet.keep"),
                                  (for_config, {"template": TEMPLATE.replace("datacenter", "other")}, "fleet.upstream")):
        shops.roll_out([watched, gateway], **keys)
        assert reason in shops.wait_phases("pending", "refused")["detail"]
    assert [site_of(one) for one in (watched, for_updates, for_config)] == ["shop-0", "shop-1", "shop-2"]
    shops.kill_agent("shop-2")
    wait_alarm(for_config, "fleet_agent_missing", "")


def test_a_plan_with_trust_replaces_key_and_authorities(shops, net):
    manager = shops.add_manager()
    keys, other = managed.init_fleet(net, "next")["keys"], Pki(net, "other").folder / "ca.crt"
    manager.start()
    (gateway,) = shops.start_gateways("shop-1", allow="config,trust")
    shops.roll_out([gateway], template=None, keys=keys, authorities=other, confirm="5s")
    assert "CA" in shops.wait_phases("reverted")["detail"]
    both = other.read_text() + manager.tables["tls"]["ca"].read_text()
    (shops.folder / "both.crt").write_text(both)
    shops.roll_out([gateway], template=None, keys=keys, authorities="both.crt")
    shops.wait_phases("done")
    assert (gateway.folder / tomllib.loads(gateway.config_path.read_text())["tls"]["ca"]).read_text() == both
    shops.roll_out([gateway])
    assert "no key of fleet.keys" in shops.wait_phases("refused")["detail"]
    manager.tables["fleet"]["keys"] = keys
    manager.write_config()
    manager.restart()
    shops.apply("--key", net.folder / "next/plan.key")
    shops.wait_phases("done")


def test_a_change_of_the_authority_waits_for_an_absent_gateway(shops, net):
    manager, other = shops.add_manager().start(), Pki(net, "other").folder
    present, absent = shops.start_gateways("shop-1", "shop-2", allow="config,trust")
    shops.kill_agent("shop-2")
    absent.stop()
    both = (other / "ca.crt").read_text() + manager.tables["tls"]["ca"].read_text()
    (shops.folder / "both.crt").write_text(both)
    shops.roll_out([present, absent], template=None, authorities="both.crt")
    shops.wait_phases("done", "pending")

    def renew(authority):
        request = run(manager, "pki", "request", "--renew").stdout
        signed = subprocess.run([net.program, "pki", "sign", authority], input=request, capture_output=True, text=True,
                                check=True)
        return run(manager, "pki", "install", text=signed.stdout + both)
    assert renew(shops.pki.folder).returncode == 0
    refused = renew(other)
    assert refused.returncode == 1 and "shop-2" in refused.stderr and "shop-1" not in refused.stderr
    manager.stop()
    refused = renew(other)
    assert refused.returncode == 1 and "does not answer" in refused.stderr, refused
    manager.start()
    shops.start_agent(absent.start())
    shops.wait_phases("done", "done")
    wait_until(lambda: renew(other).returncode == 0, 60, "the report of the new authority", step=1)
    manager.restart()
    shops.write(present, absent)
    shops.check_delivered()


def test_a_critical_alarm_or_silence_during_the_soak_time_is_a_failure(shops, small_disk):  # noqa: F811
    shops.add_manager().start()
    small_disk(shops.net.folder / "shop-1/data", "64m")
    full, silent = shops.start_gateways("shop-1", "shop-2")
    shops.roll_out([full], soak=None)
    shops.wait_phases("soaking")
    disks.fill(full.data / "ballast")
    assert "critical alarm" in shops.wait_phases("alarmed")["detail"]
    shops.roll_out([silent], site="shop-2", soak=None, confirm="15s", silent_after="16s")
    shops.wait_phases("soaking")
    silent.kill()
    shops.wait_phases("lost")

    @eventually
    def _():
        assert shops.rollout()["state"] == "stopped"


def test_enrolment_plan_and_revocation_pass_a_relay_with_a_full_disk(shops, small_disk):  # noqa: F811
    manager = shops.add_manager().start()
    small_disk(shops.net.folder / "relay/data", "64m")
    relay = shops.add_relay().start()
    (first,) = shops.start_gateways("shop-1", via=relay)
    disks.fill(relay.data / "ballast")
    wait_alarm(relay, "disk_full", "")
    shops.write(first, count=100_000)
    wait_until(first.waiting)
    (second,) = shops.start_gateways("shop-2", via=relay)
    shops.roll_out([first, second])
    shops.wait_phases("done", "done")
    must(manager, "fleet", "revoke", "shop-2")
    second.wait_log("upstream_disconnected.*is revoked", 60)
    assert first.waiting() and not shops.received()  # once
    (relay.data / "ballast").unlink()
    shops.check_delivered()


def test_managers_give_no_place_twice_and_keep_a_stop_over_the_loss_of_their_quorum(shops, make_cluster):
    a, b, c = cluster = shops.add_managers(make_cluster)
    gateways = [shops.start_gateways(f"shop-{node.name}", via=node)[0] for node in cluster]
    shops.roll_out(gateways, address=nowhere(shops), confirm="5s")
    shops.wait_phases("applying", "pending", "pending")
    b.kill()
    c.kill()
    wait_alarm(a, "no_quorum", "")
    shops.write(gateways[0])
    shops.check_delivered()
    cluster.start()
    shops.wait_phases("reverted", "pending", "pending")
    for node in cluster:
        node.kill(mid_flight=True)
    for node in cluster.start():
        wait_alarm(node, "rollout_stopped", "reverted")
    holds_for(lambda: shops.phases() == ["pending", "pending", "reverted"], 3)
    assert sum((one.folder / "revisions/plan").exists() for one in gateways) == 1


@pytest.mark.parametrize("file, old, new, message", [
    ("gateways.csv", "shop-2;", "shop-1;", "gateways.csv: line 5: the gateway shop-1 is there already"),
    ("gateways.csv", "shop-2;planned", "shop-2;a b", "(with the values of shop-2)"),
    ("gateways.csv", ";fra.example:3706", "", "(with the values of shop-1)"),
    ("gateway.toml", "${value.folder}", "/${values.folder}", "gateway.toml:4:7: error: a value is misspelt"),
    ("gateway.toml", "${value.folder}", "/{value.folder}", "misspelt"),
    ("gateway.toml", "${value.folder}", "/${folder}", "misspelt"),
    ("gateways.csv", "Site", "Town", 'gateway.toml:2:8: error: the table has no column "site"'),
    ("gateway.toml", "[agent]", "[fleet]\n[agent]", "gateway.toml:3:1: error: no plan changes [fleet]"),
    ("fleet.toml", "soak", "sook", 'fleet.toml:5:1: error: unknown key "sook"'),
    ("fleet.toml", "soak", 'waves = ["2.5%"]\nsoak', "whole percentages"),
    ("fleet.toml", "soak", 'updates = ["gateway.toml"]\nsoak', "gateway.toml: "),
])
def test_sign_names_the_place_of_a_mistake(shops, net, file, old, new, message):
    shops.describe([net.node(name, agent={}) for name in ("shop-1", "shop-2")], address="fra.example:3706")
    (shops.folder / file).write_text((shops.folder / file).read_text().replace(old, new))
    done = shops.sign()
    assert (done.returncode, done.stdout) == (2, "") and message in done.stderr
