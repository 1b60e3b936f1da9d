"""Upgrades and rollbacks of the files that the real program of the previous release generates."""
import json
import subprocess

import pytest

from harness import fleet, levels, previous
from harness.fleet_verbs import must
from harness.machines import site  # noqa: F401
from harness.old_plans import as_left_by_0_4_0
from harness.recipes import Recipe
from harness.unsafe_file import unsafe_alarms
from harness.waiting import eventually, wait_until

DATACENTERS, SHOPS = ("fra", "sin"), ("shop-1", "shop-2")
FILE = "/etc/posthouse/posthouse.toml"
SECONDS = 200  # a few rounds of fleet.poll


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def released(path):
    return subprocess.check_output(["git", "-C", previous.TREE, "show", f"{previous.LAST.commit}:{path}"], text=True)


class Chain:
    """The machines of shops.md of the previous release. An agent runs only to take a plan, which saves the wait for its poll."""

    def __init__(self, site, old):  # noqa: F811
        self.site, self.operator = site, site["operator"]
        for name in (*DATACENTERS, *SHOPS):
            site[name].run(f"mkdir /srv/till; systemctl stop posthouse; rm -r /var/lib/posthouse/*; cat >{FILE} <<'END'\n"
                           f"{released('config/default.toml')}END")
        self.install(old)

    def install(self, program):
        link = self.site.folder / "bin/posthouse"
        link.unlink()
        link.symlink_to(program)
        for name in (*DATACENTERS, *SHOPS):
            self.site[name].run("systemctl stop posthouse; systemctl start posthouse")
            assert self.ask(name, "status")["version"] == previous.version_of(program)  # once

    def ask(self, name, words):
        return json.loads(self.site[name].attempt(f"posthouse {words} --json").stdout)

    def append(self, file, lines):
        with open(self.operator.home / "fleet-fra" / file, "a") as out:
            out.write(lines)

    def follow_the_page(self):
        copy = self.site.folder / "shops.md"
        copy.write_text(released("docs/shops.md").replace("ssh admin@", "ssh root@"))
        page = Recipe(None, copy)
        page.run_next(self.operator)
        self.operator.write("fleet-fra/gateways.csv", page.blocks["csv"][0])
        self.append("gateway.toml", *page.toml)
        page.run_next(self.operator)
        self.run_agents("done", "done")

    def run_agents(self, *phases):
        for shop, phase in zip(SHOPS, phases, strict=True):
            def places():
                return {row["name"]: row for row in self.ask("fra", "fleet status gateways")["data"]}
            agent = self.site[shop].start("posthouse fleet agent")
            wait_until(lambda shop=shop, phase=phase: places()[shop]["phase"] == phase, SECONDS, lambda: str(places()), step=0.5)
            agent.kill()
            agent.wait()

    def check_plan(self, category, edited=None):
        """Signs a plan that tails a further directory. Its lines must arrive, except from the edited shop."""
        self.append("gateway.toml", f'[[agent.directory]]\ndir = "/srv/till/{category}"\ncategory = "{category}"\n')
        for shop in SHOPS:
            self.site[shop].run(f"mkdir /srv/till/{category}")
        self.operator.run("posthouse fleet sign fleet-fra | ssh root@fra posthouse fleet apply")
        self.run_agents(*("edited" if shop == edited else "done" for shop in SHOPS))
        for shop in SHOPS:
            self.site[shop].run(f"echo sale >/srv/till/{category}/sales.log")

        @eventually
        def _():
            for name in DATACENTERS:
                events = self.site[name].attempt(f"posthouse events read {category}").stdout.splitlines()
                assert sorted(json.loads(line)["node"] for line in events) == [shop for shop in SHOPS if shop != edited]
            assert [row["name"] for row in self.ask("fra", "fleet list")["data"]
                    if "edited" in [one["kind"] for one in row["differences"]]] == ([edited] if edited else [])
        for name in (*DATACENTERS, *SHOPS):
            assert "configuration_unsafe" not in [one["code"] for one in self.ask(name, "status")["alarms"]]  # once
            self.site[name].run(f"posthouse config check {FILE}")


def test_a_fleet_of_the_manual_takes_plans_after_upgrades_and_rollbacks(site, old, program):  # noqa: F811
    chain = Chain(site, old)
    chain.follow_the_page()
    chain.append("fleet.toml", 'soak = "1s"\n')
    chain.install(program)
    chain.check_plan("upgraded")
    chain.install(old)
    chain.check_plan("returned")

    shop = chain.site["shop-2"]
    shop.run(f"(cat {FILE}; echo '[log]'; echo 'level = \"debug\"') | posthouse config apply --no-confirm")
    chain.install(program)
    chain.check_plan("edited", edited="shop-2")
    chain.install(old)
    chain.check_plan("still", edited="shop-2")
    chain.install(program)
    shop.run("posthouse config rollback --no-confirm")
    chain.check_plan("undone")


def errors_in(text, program):
    done = subprocess.run([program, "config", "check", "--json"], input=text, text=True, capture_output=True)
    return [one["message"] for one in json.loads(done.stdout)["diagnostics"] if one["severity"] == "error"]


def test_examples_and_first_files_get_no_new_error(old, program, tmp_path):
    """Both programs miss the certificates that these files name."""
    subprocess.run([old, "fleet", "init", tmp_path / "fleet", "--names", "shop-*"], check=True)
    examples = {role: subprocess.check_output([old, "config", "init", role], text=True)
                for role in ("edge", "relay", "datacenter")}
    texts = [*examples.values(), released("config/default.toml"), (tmp_path / "fleet/gateway.toml").read_text(),
             released("firmware/system/usr/lib/posthouse/settings/posthouse.toml"),
             examples["datacenter"] + (tmp_path / "fleet/manager.toml").read_text(),
             examples["relay"] + (tmp_path / "fleet/relay.toml").read_text().replace('"datacenter"', '"fra"')]
    for text in texts:
        errors = errors_in(text, program)
        assert errors == errors_in(text, old) and all("/etc/posthouse/tls/" in one for one in errors), text


def test_a_gateway_that_claims_an_edit_since_release_0_4_0_heals_and_stays_healed_after_a_rollback(shops, net, old, program):
    def install(next_program):
        shops.kill_agent(gateway.name)
        shops.start_agent(previous.switch(gateway, next_program))

    def differences():
        return [one["kind"] for one in fleet.gateways(shops.manager)[gateway.name]["differences"]]

    net.program = old
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    shops.roll_out([gateway])
    shops.wait_phases("done")
    shops.kill_agent(gateway.name)
    as_left_by_0_4_0(gateway.config_path)
    shops.start_agent(gateway)
    shops.roll_out([gateway], site="next")
    shops.wait_phases("edited")

    install(program)
    wait_until(lambda: differences() == ["configuration"], 60, differences)
    install(old)
    shops.apply()
    shops.wait_phases("done")
    assert gateway.status()["site"] == "next"  # once


def test_the_grant_of_release_0_4_0_is_safe_and_the_check_before_a_rollback_names_it(net, old, program):
    manager = net.node("fra", listener=True)
    manager.program = old
    must(manager.start(), "fleet", "setup", net.folder / "keys", "--names", "shop-*",
         "--address", f"127.0.0.1:{net.ports.take()}")
    manager.stop()
    whole = manager.config_path.read_text()
    manager.config_path.write_text(whole.replace('command_expiry = "1h"\n', ""))
    assert "command_expiry" in errors_in(manager.config_path.read_text(), old)[0]
    manager.program = program
    assert errors_in(manager.config_path.read_text(), program) == [] and not unsafe_alarms(manager.start())
    assert [row["key"] for row in levels.check_rollback(manager, previous.LAST.version)["features"]] == [
        "receiver.peer.command_expiry"]
    must(manager, "config", "apply", "--no-confirm", text=whole)
    assert levels.check_rollback(manager, previous.LAST.version)["possible"]
    assert not unsafe_alarms(previous.switch(manager, old))
