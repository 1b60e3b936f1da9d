"""The host names in the certificates of gateways, the life of those of receivers, and the invitation of a datacenter."""
import base64
import datetime
import json
import tomllib

from harness import managed
from harness.fleet_scenarios import add_listener, check_signed_names, describe, passes_as, posthouse
from harness.fleet_verbs import must, run
from harness.managed import wait_alarm, wait_enrolled
from harness.waiting import wait_until
import pytest


def test_a_gateway_gets_the_signed_names_and_no_others(shops, program):
    check_signed_names(shops, program)


def test_an_old_name_stays_until_the_gateway_is_done_with_the_new_one(shops):
    shops.add_manager().start()
    gateway = add_listener(shops, shops.add_gateway("shop-1", "--allow", "config")).start()
    wait_enrolled(gateway)
    listener = f'[[listener]]\nname = "devices"\nbind = "127.0.0.1:{gateway.tls_port}"\ntls = true\ntls_profile = "strict"\n'
    for host in ("old.example", "new.example"):
        shops.describe([gateway], managed.TEMPLATE.replace("${value.folder}", str(gateway.source_dir)) + listener)
        describe(shops, {"shop-1": host})
        shops.apply("--clients-may-leave")
        wait_until(lambda host=host: passes_as(shops, gateway, host), 60, host, step=0.2)
        assert passes_as(shops, gateway, "old.example")
        shops.start_agent(gateway)
        shops.wait_phases("done")
        shops.kill_agent(gateway.name)
    wait_until(lambda: not passes_as(shops, gateway, "old.example"), 60, "the end of the old name", step=0.2)


def test_a_plan_that_removes_a_name_is_shown_and_refused(shops):
    manager = shops.add_manager().start()
    wait_enrolled(shops.add_gateway("shop-1").start())
    describe(shops, {"shop-1": "shop-1.example"})
    assert "+ certificate_names: shop-1.example" in run(manager, "fleet", "apply", text=shops.sign().stdout).stdout
    serial = shops.rollout()["serial"]
    for names in ("shop-1.exmaple", ""):
        describe(shops, {"shop-1": names})
        for options in ([], ["--force"], ["--dry-run", "--force"]):
            refused = run(manager, "fleet", "apply", *options, text=shops.sign().stdout)
            assert refused.returncode != 0 and "would lose the name shop-1.example" in refused.stderr, refused
            assert "- certificate_names: shop-1.example" in refused.stdout and names in refused.stdout
    assert shops.rollout()["serial"] == serial
    describe(shops, {"shop-1": "new.example SHOP-1.example"})
    shops.apply()


def test_a_gateway_with_the_name_of_a_datacenter_gets_no_events(shops, net):
    shops.add_manager().start()
    describe(shops, {"shop-1": "127.0.0.1"})
    shops.apply()
    gateway = add_listener(shops, shops.add_gateway("shop-1")).start()
    victim = shops.add_gateway("shop-2")
    victim.tables["upstream"][0]["addresses"] = [f"127.0.0.1:{gateway.tls_port}"]
    wait_enrolled(gateway)
    assert passes_as(shops, gateway, "127.0.0.1")
    victim.write_config()
    wait_alarm(victim.start(), "fleet_certificate_missing", "issued by a different CA")


def test_the_manager_takes_no_names_without_a_signature(shops):
    manager = shops.add_manager().start()
    describe(shops, {"shop-1": "one.example", "shop-2": "two.example"})
    signed = json.loads(shops.sign().stdout)
    signed["plans"] = base64.b64encode(base64.b64decode(signed["plans"]).replace(b"two.example", b"one.example")).decode()
    refused = run(manager, "fleet", "apply", text=json.dumps(signed))
    assert refused.returncode != 0 and "certificate_names of shop-2" in refused.stderr


def test_sign_refuses_names_that_other_machines_could_have(shops):
    shops.add_manager()
    for hosts, reason in {"*.example": "wildcard", "a.example:8883": "port", "mqtt://a.example": "scheme", "shop-2": "no dot",
                          "10.0.0.256": "no IP address", "a..example": "empty part", "bücher.example": "no host name",
                          " ".join(f"{i}.example" for i in range(17)): "more than 16"}.items():
        describe(shops, {"shop-1": hosts})
        done = shops.sign()
        assert done.returncode == 2 and "gateways.csv: certificate_names of shop-1" in done.stderr and reason in done.stderr
    describe(shops, {"shop-1": "192.168.1.2", "shop-2": "192.168.1.2"})
    done = shops.sign()
    assert done.returncode == 0 and "shop-1 and shop-2 both have the name 192.168.1.2" in done.stderr


@pytest.mark.parametrize("name", ["fra", "relay-9"])
def test_no_token_gives_the_name_of_a_receiver(shops, net, name):
    shops.table = managed.init_fleet(net, "wide", "*")
    shops.add_manager().start()
    wait_alarm(shops.add_gateway(name, invitation=shops.invite("*"), folder="thief").start(), "fleet_certificate_missing",
               "name of a datacenter or relay")


def test_the_life_of_a_certificate_follows_its_authority(shops, net):
    def days_of(folder, name, *words):
        assert posthouse(net, "pki", "issue", folder, name, *words).returncode == 0
        until = json.loads(posthouse(net, "pki", "show", folder / f"{name}.crt", "--json").stdout)["valid_until"]
        return round((datetime.datetime.fromisoformat(until) - datetime.datetime.now(datetime.UTC)) / datetime.timedelta(days=1))
    alone, of_fleet = net.folder / "alone", shops.folder / "authority"
    for folder in (alone, of_fleet):
        posthouse(net, "pki", "init", folder)
    assert [days_of(alone, "a"), days_of(alone, "b", "--for", "7000d")] == [825, 3650]
    assert [days_of(of_fleet, "a"), days_of(of_fleet, "b", "--for", "30d")] == [3650, 30]
    for wrong in ("soon", "0s", "9000d"):
        refused = posthouse(net, "pki", "issue", alone, "c", "--for", wrong)
        assert refused.returncode == 2 and "--for" in refused.stderr


def test_the_invitation_of_a_datacenter_extends_the_template_once(net):
    manager, keys = net.node("fra", listener=True).start(), net.folder / "keys"
    address = f"127.0.0.1:{net.ports.take()}"
    must(manager, "fleet", "setup", keys, "--names", "shop-*", "--address", address)
    template = keys / "gateway.toml"

    def invite(name, own="sin.example:3706", *words):
        return posthouse(net, "fleet", "invite", name, "--datacenter", own, "--address", address, *(words or ("--fleet", keys)))
    before = template.read_text()
    for refused, reason in ((invite("shop-dc"), "matches shop-*"), (invite("datacenter"), "another name"),
                            (invite("s*"), "letters"),
                            (invite("sin", "sin.example"), "--datacenter"), (invite("sin", address), "that of the manager"),
                            (invite("sin", "sin.example:3706", "-"), "--fleet"),
                            (invite("sin", "sin.example:3706", "--fleet", net.folder), "relay.toml")):
        assert (refused.returncode, refused.stdout) == (2, "") and reason in refused.stderr
    assert template.read_text() == before

    template.write_bytes(("\ufeff" + before).replace("\n", "\r\n").encode())
    for name in ("sin", "sin", "ams"):
        assert invite(name, f"{name}.example:3706").returncode == 0
    tables = tomllib.loads(template.read_text())
    assert [sorted(route["to"]) for route in tables["route"]] == [["ams", "datacenter", "sin"]] * 3
    # An appended [[upstream.subscribe]] belongs to the last one.
    assert [(one["name"], "subscribe" in one) for one in tables["upstream"]] == [
        ("ams", False), ("sin", False), ("datacenter", True)]
    assert template.read_text().count("# ") == before.count("# ") and not list(keys.glob("authority/sin.*"))

    assert invite("sin", "sin.example:3707").returncode == 0  # a correction
    assert [one["addresses"] for one in tomllib.loads(template.read_text())["upstream"][:2]] == [
        ["ams.example:3706"], ["sin.example:3707"]]

    unusual = before.replace('to = ["datacenter"]', 'to = [{ upstream = "datacenter" }]', 1)
    template.write_text(unusual)
    done = invite("sin", "sin.example:3706", "--fleet", keys, "--replace")
    assert done.returncode == 0 and "warning" in done.stderr and template.read_text() == unusual
