"""The devices of a fleet (docs/devices.md), judged by the logins at real gateways."""
import base64
import json
import shutil
import subprocess

import pytest

from harness import managed
from harness.api import Api, add_key
from harness.fleet_devices import Devices
from harness.fleet_verbs import init_fleet, must, run
from harness.waiting import holds_for, wait_until


@pytest.fixture
def devices(shops):
    return Devices(shops)


def start(devices, *names, **keys):
    gateways = [devices.start_gateway(name, **keys) for name in names]
    managed.wait_enrolled(*gateways)
    devices.shops.describe(gateways)
    devices.save_keys()
    return gateways


def test_a_device_works_only_at_its_shop_until_it_is_revoked(shops, devices):
    """With the default poll of a minute, and one shop behind a relay."""
    port = shops.net.ports.take()
    manager = shops.add_manager(api={"bind": f"127.0.0.1:{port}", "tls": False}).start()
    (one,), (two,) = start(devices, "shop-1", poll=None), start(devices, "shop-2", via=shops.add_relay().start(), poll=None)
    shops.describe([one, two])
    for shop in "shop-1", "shop-2":
        assert devices.add(shop, "press")["added"] == devices.add(shop, "till", "--password")["added"] == 1
    devices.settle(10)
    for own, other in (one, two), (two, one):
        for name in "press", "till":
            credential = devices.credential(f"{own.name}/{name}")
            assert devices.admits(own, credential) and not devices.admits(other, credential)
    assert not devices.admits(one, {})

    press, till = devices.credential("shop-1/press"), devices.credential("shop-2/till")
    connected = devices.connect(one, **press), devices.connect(two, **till)
    assert not devices.add("shop-1", "press")["changed"]
    assert Api(port, add_key(manager, "viewer", "viewer")).ask("DELETE", "/api/v5/fleet/devices/shop-1/press")[0] == 403
    assert "--unlisted" in run(manager, "fleet", "devices", "revoke", "shop-1", "pres").stderr
    assert "gateway shop-11" in run(manager, "fleet", "devices", "revoke", "shop-11", "press").stderr
    assert devices.revoke("shop-1", "press")["changed"] and not devices.revoke("shop-1", "press")["changed"]
    assert manager.request("DELETE", "/fleet/devices/shop-2/till").status == 200
    devices.settle(10)
    for client in connected:
        client.expect("disconnect")
    assert not devices.admits(one, press) and not devices.admits(two, till)
    assert devices.admits(two, devices.credential("shop-2/press"))

    assert devices.add("shop-1", "press")["revoked_names"] == ["shop-1/press"]  # as a pipeline would repeat it
    assert devices.apply("sign")["revoked"] == 2
    assert devices.add("shop-1", "press", "--replace")["added"] == 1
    devices.settle(10)
    assert devices.admits(one, devices.credential("shop-1/press")) and not devices.admits(one, press)


def test_existing_credentials_work_until_they_are_revoked(shops, devices):
    manager = shops.add_manager().start()
    one, two = start(devices, "shop-1", "shop-2")
    files = shops.pki.issue("press", "--role", "client")
    old, local = devices.certificate(files["cert"], files["key"]), {"user": "till", "password": "local secret"}
    must(one, "users", "add", "till", "--stdin", text="local secret\n")
    devices.add("shop-1", "press")
    devices.settle()
    assert devices.admits(one, old) and devices.admits(two, old) and devices.admits(one, local)
    connected = devices.connect(one, **old)
    one.freeze()  # the first change answers its open request, so it gets the next two at once
    devices.revoke("shop-1", "till", "--unlisted")
    assert devices.revoke("shop-*", "press", "--unlisted")["gateways"] == 2
    devices.add("shop-1", "press", "--replace", "--password")
    one.thaw()
    devices.settle()
    connected.expect("disconnect")
    manager.stop()
    one.restart()
    assert not devices.admits(one, old) and not devices.admits(two, old) and not devices.admits(one, local)
    assert devices.admits(one, devices.credential("shop-1/press"))


def test_the_list_has_presence_and_the_shops_that_lack_a_change(shops, devices):
    manager = shops.add_manager().start()
    (shop,) = start(devices, "shop-1")
    devices.add("shop-1", "press", "fridge", "--offline-after", "1s")
    devices.add("shop-1", "sleeper", "--offline-after", "never")
    devices.wait("shop-1/press", state="offline", reason="not_seen", pending=False, credential="certificate")
    press, fridge = (devices.connect(shop, **devices.credential(f"shop-1/{name}")) for name in ("press", "fridge"))
    devices.wait("shop-1/press", state="online", reason=None)
    press.drop()
    devices.wait("shop-1/press", state="offline", reason="tcp_closed", overdue=True)
    wait_until(lambda: devices.overdue() == ['{gateway="shop-1"} 1'], 30, devices.overdue)
    assert list(devices.rows("--state", "overdue")) == ["shop-1/press"]  # once
    since = devices.rows()["shop-1/press"]["since_at"]

    shop.kill()
    fridge.drop()
    devices.revoke("shop-1", "sleeper")
    devices.wait("shop-1/fridge", state="unknown", since_at=None, pending=False)
    assert list(devices.rows("--state", "pending")) == ["shop-1/sleeper"] and devices.overdue() == []  # once
    shop.start()
    devices.wait("shop-1/fridge", state="offline", reason="gateway_restarted")
    devices.wait("shop-1/sleeper", state="revoked", pending=False)
    devices.wait("shop-1/press", reason="tcp_closed", since_at=since)
    assert "tcp_closed" in run(manager, "fleet", "devices", "list").stdout  # once


def test_an_import_leaves_no_secret_in_the_datacenter_and_reaches_a_replaced_gateway(shops, devices, tmp_path):
    manager = shops.add_manager().start()
    (shop,) = start(devices, "shop-1")
    subprocess.run(["mosquitto_passwd", "-c", "-b", tmp_path / "users", "scale", "of the scale"], check=True)
    hashed = (tmp_path / "users").read_text().strip().split(":")[1]
    table = ("Gateway;Name;Credential;Password;Password hash\nshop-1;press;;;\nshop-1;till;;of the till;\n"
             f"shop-1;scale;;;{hashed}\n" + "".join(f"shop-1;tag-{number};password;;\n" for number in range(1200)))
    for *wrong, text in (("Password;", "Pasword;", "pasword"), ("shop-1;till", "shop-9;till", "shop-9"),
                         ("till;", "press;", "twice"), ("press;;", "press;Key;", "Key")):
        refused = devices.sign("import", text=table.replace(*wrong, 1))
        assert refused.returncode == 2 and text in refused.stderr and not devices.folder.exists(), refused
    assert devices.apply("import", text=table)["added"] == 1203
    assert devices.apply("import", text=table)["unchanged"] == 1203
    assert devices.apply("import", text="gateway,name,offline_after\nshop-1,till,5m\n")["added"] == 1  # it keeps its password
    (tmp_path / "ansi.csv").write_bytes("gateway;name;password\r\nshop-1;oven;grün\r\n".encode("cp1252"))
    assert "UTF-8" in devices.sign("import", tmp_path / "ansi.csv").stderr
    assert "no gateway shop-11" in run(manager, "fleet", "devices", "list", "shop-11").stderr
    devices.revoke("shop-1", "tag-7")
    devices.settle()
    assert len(devices.rows()) == 1203
    passwords = [{"user": "till", "password": "of the till"}, {"user": "scale", "password": "of the scale"},
                 devices.credential("shop-1/tag-1199")]
    assert all(devices.admits(shop, one) for one in passwords)
    stored = [path.read_bytes() for path in manager.folder.rglob("*") if path.is_file()]
    stored.append(base64.b64decode(json.loads(devices.sign("sign").stdout)["devices"]))
    for secret in hashed[-40:], *(one["password"] for one in passwords):
        assert not any(secret.encode() in one for one in stored)

    shop.stop()
    new = devices.start_gateway("shop-1", "--replace", folder="new")
    wait_until(lambda: "fleet devices sign" in str(devices.rows("shop-1", "till")), 60, "the remedy", step=0.2)
    devices.wait("shop-1/press", pending=False)
    assert devices.admits(new, devices.credential("shop-1/press")) and not devices.admits(new, passwords[0])
    devices.save_keys()
    assert devices.apply("sign", "shop-1")["added"] == 1201
    devices.settle()
    assert all(devices.admits(new, one) for one in passwords) and not devices.admits(new, devices.credential("shop-1/tag-7"))


def test_with_manager_reads_secrets_a_new_gateway_needs_no_operator(shops, devices):
    shops.add_manager().start()
    old = devices.start_gateway("shop-1")
    shops.describe([old], manager_reads_secrets=True)
    devices.add("shop-1", "till", "--password")
    devices.settle()
    old.stop()
    new = devices.start_gateway("shop-1", "--replace", folder="new")
    managed.wait_enrolled(new)
    wait_until(lambda: devices.admits(new, devices.credential("shop-1/till")), 60, lambda: str(devices.rows()), step=0.5)


def test_a_manager_can_neither_add_a_device_nor_undo_a_revocation(shops, devices):
    manager = shops.add_manager().start()
    (shop,) = start(devices, "shop-1")
    devices.add("shop-1", "press")
    devices.settle()
    manager.stop()
    shutil.copytree(manager.data, shops.net.folder / "before", symlinks=True)
    manager.start()
    devices.revoke("shop-1", "press")
    devices.settle()

    other = init_fleet(shops.net, "other")
    forged = devices.sign("add", "shop-1", "intruder", "--key", shops.net.folder / "other/plan.key").stdout
    assert "no key of fleet.keys" in run(manager, "fleet", "devices", "apply", text=forged).stderr
    manager.stop()
    shutil.rmtree(manager.data)
    shutil.copytree(shops.net.folder / "before", manager.data, symlinks=True)
    manager.tables["fleet"]["keys"] = other["keys"]
    manager.write_config()
    must(manager.start(), "fleet", "devices", "apply", text=forged)
    devices.wait("shop-1/intruder", pending=True, trouble="no key of fleet.keys has signed the devices")
    devices.wait("shop-1/press", state="revoked", pending=False)  # the gateway has returned it
    assert not any(devices.admits(shop, devices.credential(f"shop-1/{name}")) for name in ("press", "intruder"))


def test_each_node_of_a_cluster_changes_and_lists_devices(shops, devices, make_cluster):
    a, b, c = shops.add_managers(make_cluster)
    (shop,) = start(devices, "shop-1", via=a)
    shops.manager = b
    assert devices.add("shop-1", "--password", *(f"tag-{number}" for number in range(300)))["added"] == 300
    devices.settle()
    client = devices.connect(shop, **devices.credential("shop-1/tag-299"))
    devices.wait("shop-1/tag-299", at=c, state="online")
    devices.revoke("shop-1", "tag-299")
    client.expect("disconnect")


def test_an_idle_gateway_keeps_its_request_open_and_one_without_the_right_takes_no_device(shops, devices):
    manager = shops.add_manager().start()
    (shop,) = start(devices, "shop-1", poll=None)
    passive = shops.add_gateway("shop-2", "--allow", "update", poll=None).start()
    managed.wait_enrolled(passive)
    shops.describe([shop, passive])
    devices.apply("import", text="gateway,name\nshop-1,press\nshop-2,press\n")
    devices.wait("shop-1/press", pending=False)
    before = manager.status()["fleet"]["requests_ok"]
    holds_for(lambda: manager.status()["fleet"]["requests_ok"] == before, 4)
    assert list(devices.rows("--state", "pending")) == ["shop-2/press"]
