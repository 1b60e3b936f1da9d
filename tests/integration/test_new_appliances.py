"""The steps of docs/shops.md on appliances as they are flashed (restricted_login.py): their names, and their own settings."""
import json
import tomllib

import pytest

from harness.machines import site  # noqa: F401
from harness.recipes import Recipe
from harness.restricted_login import ANNA, BERT, CONFIG, STATE, Appliance
from harness.waiting import wait_until

SETUP = "fleet setup --names 'shop-*' --address fra.example:3706"
INVITE = "ssh admin@fra fleet invite shop-1 --address fra.example:3706 --allow config"
SYSTEM = f'[system]\nadmin_keys = ["{ANNA}"]\n[[system.interface]]\nname = "eth0"\naddresses = ["10.0.0.77/24"]\n'
FIRST_FILE_OF_0_4_0 = '[[listener]]\nname = "mqtt"\nbind = "[::]:1883"\n'
TILL_FILES = '[[agent.directory]]\ndir = "/srv/till"\ncategory = "till"\n'


def flash(site, name, configuration=SYSTEM):  # noqa: F811
    return Appliance(site, name, {"posthouse.toml": configuration}, flashed=True)


def tables(appliance):
    return tomllib.loads(appliance.read(CONFIG))


def names(appliance):
    return appliance.status()["node"], appliance.machine.run("uname -n").strip()


@pytest.fixture
def fra(site):  # noqa: F811
    made = flash(site, "fra")
    made.ssh(f"{SETUP} | tar -x")
    return made


def test_a_seed_with_only_system_keeps_the_default_listener(site):  # noqa: F811
    gw = flash(site, "gw", '[system]\nhostname = "gw-17"\n')
    assert "error" not in gw.read("/var/lib/posthouse-system/provisioning.txt")
    assert names(gw) == ("gw-17", "gw-17") and [one["name"] for one in tables(gw)["listener"]] == ["mqtts"]


def test_system_alone_changes_only_its_keys(site):  # noqa: F811
    gw = flash(site, "gw")
    before = tables(gw)
    gw.machine.write("name.toml", '[system]\nhostname = "gw-17"\n')
    assert gw.ssh("config check < name.toml").endswith("(stdin): valid\n")
    gw.ssh("config apply --no-confirm < name.toml")
    assert tables(gw) == {**before, "system": {**before["system"], "hostname": "gw-17"}}
    assert names(gw) == ("gw-17", "gw-17") and gw.read(CONFIG).startswith("# Configuration of this gateway")
    assert "in use already" in gw.ssh("config apply --no-confirm < name.toml")

    gw.apply(f'[system]\nadmin_keys = ["{BERT}"]\n')
    assert gw.administrators() == ["bert"]
    gw.machine.write("wrong.toml", '[system]\nhost_name = "gw-18"\n')
    assert "posthouse.toml:2:1: error" in gw.refused("config apply < wrong.toml", 2)


def test_a_node_whose_name_is_in_use_keeps_it(site):  # noqa: F811
    gw = flash(site, "fra", SYSTEM + '[receiver]\nlink = "*:3706"\ninsecure_plain = true\ndir = "/var/lib/posthouse/events"\n'
               '[[route]]\nname = "all"\nto = ["files"]\n')
    assert "posthouse keeps its name" in gw.refused(f"{SETUP} --name fra > /dev/null", 2)
    gw.apply('[system]\nhostname = "fra"\n')
    assert names(gw) == ("posthouse", "fra")


def test_setup_names_a_new_appliance_after_its_address(fra):
    assert names(fra) == ("fra", "fra") and (fra.machine.home / "fleet-fra/plan.key").exists()
    assert json.loads(fra.ssh("pki show --json"))["name"] == "fra"
    assert tables(fra)["system"] == tomllib.loads(SYSTEM)["system"]


def test_setup_asks_for_a_name_that_the_address_lacks(site):  # noqa: F811
    fra, setup = flash(site, "fra"), SETUP.replace("fra.example", "10.0.0.1")
    assert "add --name" in fra.refused(f"{setup} > /dev/null", 2)
    assert "like a gateway" in fra.refused(f"{setup} --name shop-0 > /dev/null", 2)
    assert "--name must be" in fra.refused(f"{setup} --name a/b > /dev/null", 2)
    for _ in range(2):
        fra.ssh(f"{setup} --name fra | tar -x")
    assert names(fra) == ("fra", "fra") and (fra.machine.home / "fleet-fra/plan.key").exists()


def test_setup_keeps_a_name_from_the_seed_and_the_secrets_that_it_cannot_read(site):  # noqa: F811
    fra = flash(site, "fra", '[system]\nhostname = "dc-1"\n[[listener]]\nbind = "*:8884"\npsk = true\n'
                f'[[broker.psk_identity]]\nidentity = "meter"\nkey = "{"5a" * 16}"\n')
    fra.ssh(f"{SETUP} | tar -x")
    assert names(fra) == ("dc-1", "dc-1") and tables(fra)["broker"]["psk_identity"][0]["key"] == "5a" * 16
    assert tables(fra)["listener"] == [{"bind": "*:8884", "psk": True}]


def test_setup_accepts_the_first_file_of_the_previous_release(site):  # noqa: F811
    fra = flash(site, "fra")
    fra.machine.write("first.toml", FIRST_FILE_OF_0_4_0)
    # An upgrade leaves this record, without which the node would not start with the file.
    fra.machine.run(f"systemctl stop posthouse; cat first.toml > {CONFIG}; "
                    "(echo none; sha256sum first.toml | cut -c-64) > /var/lib/posthouse/found-configuration; "
                    "chown posthouse /var/lib/posthouse/found-configuration")
    fra.boot()
    assert "configuration_unsafe" in fra.alarms()
    assert "[::]:1883 still takes passwords" in fra.machine.run(f"(ssh admin@fra {SETUP} | tar -x) 2>&1")
    assert names(fra) == ("fra", "fra")


@pytest.mark.parametrize("way", ["apply", "import"])
def test_an_invitation_keeps_the_settings_of_the_machine(site, fra, way):  # noqa: F811
    shop = flash(site, "shop-1", SYSTEM + '[node]\ndata_dir = "/var/lib/posthouse/own"\n[[listener]]\nbind = "127.0.0.1:1883"\n')
    node_id = shop.status()["node_id"]
    shop.machine.run(INVITE + " > invitation.tar; tar -xf invitation.tar")
    if way == "apply":
        shop.ssh("config apply --no-confirm < invitation.tar")
        assert "in use already" in shop.ssh("config apply --no-confirm < invitation.tar")
    else:
        shop.supply({"force": "", **{name: shop.read(name) for name in ("posthouse.toml", "ca.crt")}})
        shop.boot()
    assert tables(shop)["system"] == tomllib.loads(SYSTEM)["system"] and shop.administrators() == ["anna"]
    assert names(shop) == ("shop-1", "shop-1") and shop.status()["node_id"] == node_id

    # An export is a whole configuration, so it can remove the table.
    exported = shop.ssh("config export")
    shop.apply(exported[:exported.index("[system]")])
    assert "system" not in tables(shop)


def test_an_invitation_for_another_machine_is_refused(site, fra):  # noqa: F811
    shop = flash(site, "shop-1")
    shop.machine.run(INVITE + " | ssh admin@shop-1 config apply --no-confirm")
    for wrong, place in (shop, "in a fleet as shop-1"), (fra, "the manager of a fleet"):
        before = wrong.read(CONFIG)
        wrong.machine.run(INVITE.replace("shop-1", f"shop-for-{wrong.name}") + " > other.tar")
        assert f"for shop-for-{wrong.name}, and this node is {place}" in wrong.refused("config apply --no-confirm < other.tar", 2)
        assert wrong.read(CONFIG) == before
    shop.ssh("config apply --no-confirm --force < other.tar")
    assert shop.status()["node"] == "shop-for-shop-1"


def test_an_invitation_with_its_own_table_replaces_that_of_the_machine(site, fra):  # noqa: F811
    shop = flash(site, "shop-1")
    shop.machine.run(INVITE + " | tar -x")
    shop.apply(shop.read("posthouse.toml") + f'[system]\nadmin_keys = ["{BERT}"]\n', "ca.crt")
    assert tables(shop)["system"] == {"admin_keys": [BERT]}


def test_the_invitation_of_a_datacenter_keeps_the_settings_of_the_machine(site, fra):  # noqa: F811
    sin = flash(site, "sin")
    for option in "", "--replace":
        fra.machine.run(f"posthouse fleet invite sin --fleet fleet-fra --datacenter sin.example:3706 {option} "
                        "--address fra.example:3706 | ssh admin@sin config apply --no-confirm")
        assert tables(sin)["system"] == tomllib.loads(SYSTEM)["system"] and names(sin) == ("sin", "sin")


def test_a_plan_with_an_impossible_directory_is_refused_and_the_standard_one_has_no_warnings(site, fra):  # noqa: F811
    shop, template = flash(site, "shop-1"), fra.read("fleet-fra/gateway.toml")
    shop.machine.run(INVITE + " | ssh admin@shop-1 config apply --no-confirm")
    invited = shop.read(CONFIG)
    fra.machine.write("fleet-fra/gateways.csv",
                      "name,site,address,certificate_names\nshop-1,berlin,fra.example:3706,shop-1.example\n")

    def roll_out(text, phase):
        fra.machine.write("fleet-fra/gateway.toml", text)
        fra.machine.run("posthouse fleet sign fleet-fra | ssh admin@fra fleet apply")
        agent = shop.machine.start("posthouse fleet agent")  # it asks at once

        def place():
            return json.loads(fra.machine.attempt("posthouse fleet status gateways --json").stdout)["data"][0]
        wait_until(lambda: place()["phase"] == phase, 200, lambda: str(place()), step=0.5)
        agent.kill()
        agent.wait()
        return place()["detail"]
    detail = roll_out(template + TILL_FILES, "refused")
    assert "/srv/till cannot exist on the appliance" in detail and 'protocol = "syslog"' in detail
    assert shop.read(CONFIG) == invited

    assert "#journal = false\n" in template
    roll_out(template.replace("#journal", "journal") + Recipe(None, "shops.md").toml[0], "done")
    assert tables(shop)["agent"]["journal"] is False and tables(shop)["system"] == tomllib.loads(SYSTEM)["system"]
    for command in ("ssh admin@shop-1 config check < fleet-fra/gateway.toml", "posthouse config check < fleet-fra/gateway.toml",
                    "ssh admin@shop-1 config export | ssh admin@shop-1 config check",
                    "ssh admin@fra config export | ssh admin@fra config check"):
        assert fra.machine.run(command + " 2>&1") == "(stdin): valid\n", command


def test_a_mistake_in_a_template_is_still_an_error(fra):
    fra.machine.write("wrong.toml", fra.read("fleet-fra/gateway.toml").replace("tls_profile", "tls_profil"))
    assert "tls_profil" in fra.refused("config check < wrong.toml", 2)
    assert "template" in fra.refused("config check --connect < fleet-fra/gateway.toml", 2)


def test_only_a_directory_that_a_change_adds_is_refused(site):  # noqa: F811
    gw = flash(site, "gw")
    base = '[receiver]\ndir = "/var/lib/posthouse/events"\n[[route]]\nname = "all"\nto = ["files"]\n'
    gw.machine.run("mkdir /srv/fixed; mount -t tmpfs -o ro fixed /srv/fixed")
    for text, complaint in ((base + TILL_FILES, "7:7: error: `agent.directory.dir`: /srv/till cannot exist"),
                            (base + '[agent]\ndir = "/var/spool/till"\n', "`agent.dir`: /var/spool/till cannot exist"),
                            (base.replace("/var/lib/posthouse/events", "/srv/fixed"), "`receiver.dir`: /srv/fixed is read-only")):
        gw.machine.write("next.toml", text)
        for verb in "check", "apply":
            assert gw.refused(f"config {verb} < next.toml", 2).count(complaint) == 1
    gw.apply(base + TILL_FILES, flags="--no-confirm --force")
    gw.apply(base + TILL_FILES + '[log]\nlevel = "debug"\n')


def test_a_node_without_its_data_disk_answers_with_the_alarm_and_stores_nothing(site):  # noqa: F811
    """The old copy is erased, so the directory has no link to the socket from an earlier start."""
    gw = flash(site, "gw")
    gw.machine.run(f"systemctl stop posthouse; find /var/lib/posthouse -mindepth 1 -delete; mkdir {STATE}/data-disk; "
                   f"echo 1 > {STATE}/data-disk/uuid; systemctl start posthouse")
    wait_until(lambda: [alarm["code"] for alarm in gw.status().get("alarms", [])] == ["data_disk_missing"], 30,
               lambda: str(gw.status()))
    assert "data disk" in gw.refused("config apply --no-confirm < /etc/posthouse/posthouse.toml", 1)
    assert gw.machine.run("find /var/lib/posthouse -type f") == ""
