"""Absent gateways, mistyped listeners and outdated checkouts."""
import shutil
import subprocess
import time

from harness import mqtt, senders
from harness.fleet_scenarios import REDACTED, check_missed_rotations, fleet_table, rotate
from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE
import pytest


def test_a_gateway_that_missed_two_rotations_catches_up(shops, program):
    check_missed_rotations(shops, program)


def test_a_gateway_that_never_had_the_old_key_skips_the_rotation(shops):
    shops.add_manager().start()
    (present,) = shops.start_gateways("shop-1", allow="config,trust")
    gateways = [present, shops.net.node("shop-2", agent={}, upstreams={"datacenter": [shops.manager.link]})]
    keys = rotate(shops, gateways, "second", ["done", "pending"])
    shops.roll_out(gateways, template=REDACTED)
    shops.wait_phases("done", "pending")
    late = shops.add_gateway("shop-2", "--allow", "config,trust", folder="late", keys=keys[:1]).start()
    shops.start_agent(late)
    shops.wait_phases("done", "done")
    assert fleet_table(late)["keys"] == keys and "card=" in late.config_path.read_text()


def listening_at(port, more=""):
    return TEMPLATE + f'[[listener]]\nname = "devices"\nbind = "127.0.0.1:{port}"\n' + more


def test_a_plan_fails_if_the_clients_of_a_listener_cannot_return(shops, net):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1")
    port, mistyped = net.ports.take(), net.ports.take()
    shops.roll_out(gateways, template=listening_at(port))
    assert shops.wait_phases("done")["detail"] == "unverified: listener devices has no client"
    device = mqtt.Client(port, "till", reconnects=True)
    shops.roll_out(gateways, template=listening_at(port), site="harmless", confirm="5s")
    assert shops.wait_phases("done")["detail"] == ""
    for template in (listening_at(mistyped), listening_at(port, "allow_anonymous = false\n").replace("devices", "locked")):
        shops.roll_out(gateways, template=template, confirm="5s")
        assert f"listener devices had clients at 127.0.0.1:{port}" in shops.wait_phases("reverted")["detail"]
        assert shops.rollout()["state"] == "stopped"
        device.close()
        device = mqtt.Client(port, "till", reconnects=True)
    shops.roll_out(gateways, "--clients-may-leave", template=listening_at(mistyped), confirm="5s")
    shops.wait_phases("done")
    device.close()


# Unlike another site, it needs no restart, so the connections stay.
ROUTE = '[[route]]\nname = "doors"\ntopics = ["doors/#"]\nto = ["datacenter"]\n'


def shop_with_device(shops, port):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1")
    shops.roll_out(gateways, template=listening_at(port))
    shops.wait_phases("done")
    device = mqtt.Client(port, "till", reconnects=True)
    time.sleep(1)  # the API has the begin of a connection in seconds
    return gateways, device


@pytest.mark.parametrize("fault, phase", [("none", "reverted"), ("address", "reverted"), ("right", "refused")])
def test_a_revert_skips_a_plan_whose_soak_time_was_cut_short(shops, net, fault, phase):
    port, mistyped = net.ports.take(), net.ports.take()
    gateways, device = shop_with_device(shops, port)
    good = gateways[0].config_path.read_text()
    shops.roll_out(gateways, template=listening_at(mistyped), soak="10m")
    shops.wait_phases("soaking")
    second = {"none": {}, "address": {"address": f"127.0.0.1:{net.ports.take()}"},
              "right": {"keys": fleet_table(gateways[0])["keys"]}}[fault]
    shops.roll_out(gateways, template=listening_at(mistyped, ROUTE), confirm="5s", **second)
    shops.wait_phases(phase)
    assert gateways[0].config_path.read_text() == good
    mqtt.Client(port, "scale").close()
    must(shops.manager, "fleet", "withdraw", "shops")
    shops.roll_out(gateways, template=listening_at(port, ROUTE), confirm="5s")
    shops.wait_phases("done")
    device.close()


def test_a_gateway_that_catches_up_keeps_the_good_plan_if_the_next_one_fails(shops, net):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1", "shop-2")
    shops.kill_agent("shop-2")
    shops.roll_out(gateways, template=REDACTED, soak="8s")
    shops.wait_phases("done", "pending")
    shops.kill_agent("shop-1")
    shops.start_agent(gateways[1])
    shops.wait_phases("done", "soaking")
    shops.roll_out(gateways, address=f"127.0.0.1:{net.ports.take()}", confirm="5s")
    shops.wait_phases("pending", "reverted")
    assert "card=" in gateways[1].config_path.read_text()


def test_a_connection_counts_for_the_address_at_which_it_began(shops, net):
    port, mistyped = net.ports.take(), net.ports.take()
    gateways, device = shop_with_device(shops, port)
    shops.roll_out(gateways, "--clients-may-leave", template=listening_at(mistyped))
    assert shops.wait_phases("done")["detail"] == "unverified: listener devices has no client"
    shops.roll_out(gateways, template=listening_at(mistyped, ROUTE), confirm="5s")
    assert f"had clients at 127.0.0.1:{port}" in shops.wait_phases("reverted")["detail"]
    shops.roll_out(gateways, template=listening_at(port), confirm="5s")
    assert shops.wait_phases("done")["detail"] == ""
    device.close()


def test_the_spare_key_is_found_in_the_directory_and_git_ignores_secrets(shops):
    shops.add_manager().start()
    shops.roll_out(shops.start_gateways("shop-1"), "--key", "spare.key")
    shops.wait_phases("done")
    subprocess.run(["git", "init", "-q", shops.folder], check=True)
    names = ["files/shop-1.password", "files/shop-1/token", "files/cloud-ca.crt", "gateway.toml"]
    ignored = subprocess.run(["git", "check-ignore", *names], cwd=shops.folder, capture_output=True, text=True)
    assert ignored.stdout.split() == names[:2]


def test_a_quiet_input_is_unverified_and_fails_nothing(shops, net):
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    inputs = [{"name": name, "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"} for name in ("busy", "quiet")]
    tables = "".join("[[input]]\n" + "".join(f'{key} = "{value}"\n' for key, value in one.items()) for one in inputs)
    shops.roll_out([gateway], template=TEMPLATE + tables, soak="8s")
    shops.wait_phases("soaking")
    gateway.tables["input"] = inputs
    assert senders.post(gateway, "/events/app", b"line\n").status == 200
    assert shops.wait_phases("done")["detail"] == "unverified: input quiet has received nothing"


def test_plans_from_an_outdated_checkout_are_refused_with_their_difference(shops, net):
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    shops.describe([gateway])
    stale = shutil.copytree(shops.folder, net.folder / "stale")

    def from_stale(*options):
        signed = subprocess.run([net.program, "fleet", "sign", stale], capture_output=True, text=True, check=True)
        return run(manager, "fleet", "apply", *options, text=signed.stdout)

    shops.sign()  # never applied, which outdates nothing
    shops.roll_out([gateway], template=REDACTED)
    shops.wait_phases("done")
    serial = shops.rollout()["serial"]
    for options in ([], [], ["--dry-run"]):
        refused = from_stale(*options)
        assert refused.returncode != 0 and "base of these plans is outdated" in refused.stderr, refused
        assert any(line.startswith("-") and "card=" in line for line in refused.stdout.splitlines()), refused.stdout
    assert from_stale("--dry-run", "--force").returncode == 0 and shops.rollout()["serial"] == serial
    for name in ("gateway.toml", "signed.txt"):  # as an editor on Windows saves them
        (stale / name).write_bytes(b"\xef\xbb\xbf" + (shops.folder / name).read_bytes().replace(b"\n", b"\r\n"))
    assert from_stale().returncode == 0
    shops.wait_phases("done")

    assert "outdated" in run(manager, "fleet", "apply", text=shops.sign().stdout).stderr
    must(manager, "fleet", "apply", "--force", text=shops.sign().stdout)
    (stale / "signed.txt").unlink()
    assert from_stale().returncode == 0, "plans without a base are accepted"
    (stale / "signed.txt").write_text("since 0\n<<<<<<< HEAD\n")
    assert "signed.txt:2:" in subprocess.run([net.program, "fleet", "sign", stale], capture_output=True, text=True).stderr


def test_a_rollback_on_the_manager_outdates_no_directory(shops):
    manager = shops.add_manager().start()
    gateways = shops.start_gateways("shop-1")
    for site in ("good", "bad"):
        shops.roll_out(gateways, site=site)
        shops.wait_phases("done")
    for _ in range(2):
        must(manager, "fleet", "rollback", "shops", "--key", shops.folder / "plan.key")
        shops.wait_phases("done")
    shops.roll_out(gateways, site="corrected")
    shops.wait_phases("done")
