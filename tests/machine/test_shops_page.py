"""Takes the commands from the text of docs/shops.md, and runs them on two new appliances with fixed addresses: the datacenter fra
and the gateway shop-1. The test has no shell on them. The operator's program is the development build.

The tests run in order. One that disturbs a machine does so within `with press:`, and ends with `press.check_each_once()`."""
import dataclasses
import os
import pathlib
import re
import subprocess
import tomllib

import pytest
from administrator import LIMIT
from harness.node import binary
from harness.page_reader import Reader
from harness.page_steps import part_of
from harness.waiting import wait_until
from shop_site import Press, Site
from updates import VERSION, WIRE_MAX

DATA_DISK = "data.raw"  # of fra, in the folder of the site


def steps_for_two_machines():
    """The page says to leave out `sin` with one datacenter. A replacement would need a third machine."""
    return [dataclasses.replace(step, text=step.text.replace("admin@sin", "admin@fra")) for step in part_of("shops.md", None, [])
            if "invite sin" not in step.text and "--replace" not in step.text]


@pytest.fixture(scope="module")
def site(new_machine, key, tmp_path_factory):
    assert binary(), "run `tools/dev build` first"
    made = Site(tmp_path_factory.mktemp("operator"), binary(), key)
    try:
        with open(made.folder / DATA_DISK, "wb") as disk:
            disk.truncate(100 << 30)
        second_disk = ["-device", "virtio-scsi-pci,id=scsi", "-device", "scsi-hd,bus=scsi.0,drive=data",
                       "-drive", f"if=none,id=data,format=raw,discard=unmap,file={disk.name}"]
        for machine in [made.flash(new_machine, "fra", arguments=second_disk).start(), made.flash(new_machine, "shop-1").start()]:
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


def test_the_datacenter_moves_to_a_data_disk_through_a_power_cut(site, press):
    fra, move = site.machines["fra"], "ssh admin@fra posthouse system data-disk sda"
    node_id = site.ask("fra", "status")["node_id"]
    with press:
        press.wait_for_more()
        with subprocess.Popen(site.command(f"exec {move}"), stdin=subprocess.DEVNULL) as first:
            wait_until(lambda: (site.folder / DATA_DISK).stat().st_blocks * 512 > 4 << 20, LIMIT, "a part of the copy", step=0.1)
            fra.power_cut()
            first.kill()
        fra.start().wait_for_ssh()
        again = site.attempt(f"{move} --yes")
        assert again.returncode == 0 or "on a data disk already" in again.stdout + again.stderr, again
        press.wait_for_more()
        fra.power_cut()
        fra.start().wait_for_ssh()
    assert site.ask("fra", "status")["node_id"] == node_id and "on a data disk already" in site.attempt(f"{move} 2>&1").stdout
    press.check_each_once()


def test_the_shop_takes_a_small_update_through_a_power_cut(site, press, update):
    shop, fleet = site.machines["shop-1"], site.folder / "fleet-fra"
    (fleet / "running.update").symlink_to(pathlib.Path(os.environ["PH_IMAGE"]).resolve().with_suffix(".update"))
    (fleet / "new.update").symlink_to(update)
    site.run("""ssh admin@fra posthouse fleet upload < fleet-fra/new.update""")
    site.run("""echo 'updates = ["new.update"]' >> fleet-fra/fleet.toml""")
    before = site.wire_bytes("shop-1")
    answer = site.run("posthouse fleet sign fleet-fra | ssh admin@fra posthouse fleet apply")
    stated = float(re.search(rf"download from \S+ to {VERSION} \(x86-64\): ([\d.]+) MB", answer)[1]) * 1e6
    with press:
        wait_until(lambda: site.wire_bytes("shop-1") - before > stated / 2, LIMIT, "half of the download", step=0.2)
        shop.power_cut()
        shop.start()
        wait_until(lambda: re.search(f"^{VERSION} +good +running",
                                     site.attempt("ssh admin@shop-1 posthouse image list").stdout, re.M),
                   2 * LIMIT, lambda: str(site.ask("fra", "fleet status gateways")), step=20)
        press.wait_for_more()
    print(f"{stated:.0f} bytes stated; {site.wire_bytes('shop-1') - before} on the wire, with the device, the journal and SSH")
    assert stated <= WIRE_MAX and site.wire_bytes("shop-1") - before < 2 * WIRE_MAX
    press.check_each_once()


def test_the_last_commands_of_the_page_replace_the_device(site, reader, press):
    reader.finish()
    wait_admitted(site, press.command, False)
    wait_admitted(site, press.command.replace("press-1", "press-2"))
    assert reader.differences == []
