"""Pipelines and scripts repeat their commands."""
import json
import subprocess

from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE, wait_enrolled


def test_signing_again_changes_nothing_and_a_correction_keeps_canary_and_pause(shops):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1", "shop-2", "shop-3")
    shops.roll_out(gateways, soak="10m")
    canary = shops.wait_phases("soaking", "pending", "pending")["name"]
    serial = shops.rollout()["serial"]
    again = run(shops.manager, "fleet", "apply", text=shops.sign().stdout)
    assert again.returncode == 0 and "unchanged" in again.stderr and shops.rollout()["serial"] == serial
    must(shops.manager, "fleet", "pause", "shops")
    shops.roll_out(gateways, soak="10m", site="corrected")
    assert shops.rollout()["state"] == "paused" and shops.rollout()["serial"] > serial
    assert run(shops.manager, "fleet", "status", "--wait").returncode == 1
    must(shops.manager, "fleet", "resume", "shops")
    assert shops.wait_phases("soaking", "pending", "pending")["name"] == canary
    assert run(shops.manager, "fleet", "status", "--wait", "--timeout", "1s").returncode == 1
    shops.roll_out(gateways, site="corrected")
    assert must(shops.manager, "fleet", "status", "--wait", "--timeout", "100s")["data"][0]["done"] == 3


def test_a_resume_tries_a_failed_gateway_again(shops, net):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1")
    second = net.node("second", receiver={}, routes=[{"name": "all", "to": ["files"]}])
    template = TEMPLATE.replace('to = ["datacenter"]', 'to = ["datacenter", "second"]')
    shops.roll_out(gateways, template=template + f'[[upstream]]\nname = "second"\naddresses = ["{second.link}"]\ntls = false\n',
                   confirm="5s")
    shops.wait_phases("reverted")
    second.start()
    must(shops.manager, "fleet", "resume", "shops")
    assert must(shops.manager, "fleet", "status", "--wait", "--timeout", "100s")["data"][0]["done"] == 1
    assert second.link in gateways[0].config_path.read_text()


def test_a_new_shop_needs_no_soak_and_is_no_canary(shops, net):
    shops.add_manager().start()
    old = shops.start_gateways("shop-1", "shop-2")
    for one in old:
        shops.kill_agent(one.name)
    planned = net.node("shop-3", agent={}, upstreams={"datacenter": [shops.manager.link]})
    shops.roll_out([*old, planned], soak="10m")
    new = shops.add_gateway("shop-3", "--allow", "config", folder="new").start()
    wait_enrolled(new)
    shops.start_agent(new)
    shops.wait_phases("done", "pending", "pending")
    for one in old:
        shops.start_agent(one)
    shops.wait_phases("done", "soaking", "pending")
    assert not shops.rollout()["completed"]  # once


def test_a_dry_run_changes_no_file(shops, net):
    shops.add_manager().start()
    shops.describe([net.node("shop-1", agent={}, upstreams={"datacenter": [shops.manager.link]})])

    def files():
        return {path: path.read_bytes() for path in shops.folder.rglob("*") if path.is_file()}
    before = files()
    plans = shops.sign("--dry-run").stdout
    assert run(shops.manager, "fleet", "apply", "--dry-run", text=plans).returncode == 0 and files() == before
    assert "signed with --dry-run" in run(shops.manager, "fleet", "apply", text=plans).stderr


def test_users_and_rules_are_added_once(net):
    node = net.node("gw", listener=True).start()
    for words, text in ((("users", "add", "till", "--stdin"), "secret\n"), (("acl", "add", "deny", "publish", "prices/#"), "")):
        assert [must(node, *words, text=text)["changed"] for _ in range(2)] == [True, False]
    assert len([row for row in must(node, "acl", "list")["data"] if row["origin"] == "api"]) == 1
    for words, text in ((), "another\n"), (("--superuser",), "secret\n"):
        assert "already exists" in run(node, "users", "add", "till", "--stdin", *words, text=text).stderr


def test_a_certificate_is_issued_once(program, tmp_path):
    def pki(verb, *words):
        done = subprocess.run([program, "pki", verb, tmp_path / "ca", *words, "--json"], capture_output=True, text=True)
        return json.loads(done.stdout).get("changed") if done.returncode == 0 else done.stderr
    pki("init")
    words = ("issue", "gw", "--dns", "gw.example", "--ip", "2001:db8::1")
    assert pki(*words) is True
    key = (tmp_path / "ca/gw.key").read_text()
    assert pki(*words) is False and "--replace" in pki("issue", "gw") and "--replace" in pki(*words, "--role", "client")
    assert (tmp_path / "ca/gw.key").read_text() == key
    pki("revoke", "gw")
    assert "--replace" in pki(*words)
    assert [pki(*words, "--replace"), pki(*words)] == [True, False] and (tmp_path / "ca/gw.key").read_text() != key
    assert "pki.bad_name" in pki("issue", "ca", "--replace")
