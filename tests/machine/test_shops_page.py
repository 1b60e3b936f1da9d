"""Takes the commands from the text of docs/shops.md, and runs them on two new appliances with fixed addresses: the datacenter fra
and the gateway shop-1. The test has no shell on them. The operator's program is the development build.

The tests run in order. One that disturbs a machine does so within `with press:`, and ends with `press.check_each_once()`."""
import dataclasses
import tomllib

import pytest
from administrator import LIMIT
from harness.node import binary
from harness.page_reader import Reader
from harness.page_steps import part_of
from harness.waiting import wait_until
from shop_site import Press, Site


def steps_for_two_machines():
    """The page says to leave out `sin` with one datacenter. A replacement would need a third machine."""
    return [dataclasses.replace(step, text=step.text.replace("admin@sin", "admin@fra")) for step in part_of("shops.md", None, [])
            if "invite sin" not in step.text and "--replace" not in step.text]


@pytest.fixture(scope="module")
def site(new_machine, key, tmp_path_factory):
    assert binary(), "run `tools/dev build` first"
    made = Site(tmp_path_factory.mktemp("operator"), binary(), key)
    try:
        for machine in [made.flash(new_machine, name).start() for name in ("fra", "shop-1")]:
            machine.wait_for_ssh()
        yield made
    finally:
        made.end()


@pytest.fixture(scope="module")
def reader(site):
    made = Reader(site, "shops.md", steps_for_two_machines())
    made.on(site)
    made.seconds = LIMIT
    yield made
    made.close()


@pytest.fixture(scope="module")
def press(site):
    command = next(step.text for step in steps_for_two_machines() if step.text.startswith("mosquitto_pub"))
    return Press(site, command.partition(" -t ")[0])


def exported(site, name):
    return tomllib.loads(site.run(f"ssh admin@{name} posthouse config export"))


def wait_admitted(site, command, admitted=True):
    def attempt():
        return site.attempt(f"{command} -t local/test -n")
    wait_until(lambda: (attempt().returncode == 0) == admitted, LIMIT, lambda: str(attempt()), step=2)


def test_the_commands_of_the_page_connect_a_shop(site, reader, press):
    assert [site.ask(name, "status")["node"] for name in site.machines] == ["posthouse", "posthouse"]
    own_settings = [exported(site, name)["system"] for name in site.machines]

    heading, first_shop, *_ = reader.text("certificate_names").splitlines(keepends=True)
    site.write("fleet-fra/gateways.csv", heading + first_shop)
    reader.append("[[input]]", "fleet-fra/gateway.toml")
    reader.until("mosquitto_pub")
    wait_until(lambda: [row["phase"] for row in site.ask("fra", "fleet status gateways").get("data", [])] == ["done"], LIMIT,
               lambda: str(site.ask("fra", "fleet status gateways")), step=3)
    wait_admitted(site, press.command)
    reader.do("events read")

    assert reader.differences == []
    assert [site.ask(name, "status")["node"] for name in site.machines] == ["fra", "shop-1"]
    assert [exported(site, name)["system"] for name in site.machines] == own_settings


def test_the_logs_of_a_till_and_the_journal_arrive(site):
    site.run("logger --server shop-1.example --port 514 --tcp 'one sale'")
    for category in "till", "journal":
        wait_until(lambda category=category: any(event["node"] == "shop-1" for event in site.stored(category)),
                   LIMIT, category, step=3)


def test_the_configurations_have_no_warnings(site):
    assert site.run("ssh admin@shop-1 posthouse config check < fleet-fra/gateway.toml") == "(stdin): valid\n"
    for name in site.machines:
        config = f"ssh admin@{name} posthouse config"
        assert site.run(f"{config} export | {config} check") == "(stdin): valid\n"


def test_a_directory_on_the_read_only_root_is_refused(site):
    refused = site.attempt("""(ssh admin@shop-1 posthouse config export; printf '[[agent.directory]]\\ndir = "/srv/till"\\n') |
                           ssh admin@shop-1 posthouse config apply""")
    assert refused.returncode == 2 and "/srv/till cannot exist" in refused.stderr


def test_each_acknowledged_message_arrives_once_through_power_cuts(site, press):
    fra, shop = site.machines.values()
    with press:
        press.wait_for_more()
        fra.power_cut()
        press.wait_for_more()  # these are only on the disk of the shop
        shop.power_cut()
        for machine in fra, shop:
            machine.start()
        press.wait_for_more()
    fra.wait_for_ssh()
    press.check_each_once()


# Further disturbances go here: the next test revokes the device.


def test_the_last_commands_of_the_page_replace_the_device(site, reader, press):
    reader.finish()
    wait_admitted(site, press.command, False)
    wait_admitted(site, press.command.replace("press-1", "press-2"))
    assert reader.differences == []
