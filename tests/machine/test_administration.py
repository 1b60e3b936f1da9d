"""One gateway after its first day. It has no shell: an administrator uses only SSH and reads the console. The tests are the steps
of its life, in their order, and each one ends with all acknowledged events at the datacenter, once. The datacenter and a cloud's
broker are processes of the development build."""
import datetime
import io
import json
import random
import re
import subprocess
import tarfile

import build
import emulated
import pytest
from administrator import LIMIT, Administrator, create_key
from machine import SERVERS, free_port
from updates import install, wait_for_slots

from harness import fleet_verbs, managed, readers
from harness.net import Net
from harness.node import binary
from harness.pki import Pki

SHOP = """[[listener]]
name = "tills"
bind = "[::]:1883"
tls = false
allow_anonymous = true

[[route]]
name = "sales"
topics = ["sales/#"]
format = "raw"
to = ["datacenter"]

"""
WITH_FILES = """[[listener]]
name = "meters"
bind = "[::]:8883"
tls = true
client_certificate = "required"
allow_anonymous = true
ca = "/etc/posthouse/plant.crt"
cert = "/etc/posthouse/gateway.crt"
key = "/etc/posthouse/gateway.key"
crl = "/etc/posthouse/ca.crl"

[[upstream]]
name = "cloud"
protocol = "mqtt"
addresses = ["mqtts://{cloud}"]
ca = "/etc/posthouse/plant.crt"
cert = "/etc/posthouse/gateway.crt"
key = "/etc/posthouse/gateway.key"

[[route]]
name = "power"
topics = ["power/#"]
to = ["cloud"]

"""


class Shop:
    def __init__(self, net, new_machine, key):
        self.folder, self.sold = net.folder, []
        self.datacenter = managed.Fleet(net, "--ip", SERVERS).add_manager().start(LIMIT)
        self.plant = Pki(net, "plant")
        listener = {"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True, "client_certificate": "required"}
        routes = [{"name": "power", "topics": ["power/#"], "format": "raw", "to": ["files"]}, {"name": "rest", "to": ["files"]}]
        self.cloud = net.node("cloud", listener=[listener], tls=self.plant.issue("cloud", "--ip", SERVERS), receiver={},
                              routes=routes).start(LIMIT)
        self.meters = {name: self.plant.issue(name) for name in ("kept", "stolen", "scrapped")}
        seed, address = self.folder / "seed", f"{SERVERS}:{self.datacenter.link_port}"
        fleet_verbs.must(self.datacenter, "fleet", "invite", "shop-1", seed, "--address", address)
        (seed / "authorized_keys").write_text(key.with_suffix(".pub").read_text())
        self.machine = new_machine(
            files=list(seed.iterdir()), shell=False, ports={port: free_port() for port in (22, 1883, 8883)},
            servers=[self.datacenter.link_port, self.cloud.mqtt_port], hardware=emulated.Hardware(boot_first=False),
            arguments=["-device", "qemu-xhci,addr=10", *self.disk("internal", "nvme,serial=1,addr=11"),
                       *self.disk("4kn", "virtio-blk-pci,logical_block_size=4096,physical_block_size=4096,addr=12")])
        self.admin = Administrator(self.machine, key)

    def disk(self, name, device):
        with open(self.folder / name, "wb") as file:
            file.truncate(4 << 30)
        return ["-drive", f"if=none,id=disk-{name},format=raw,file={file.name}", "-device", f"{device},drive=disk-{name}"]

    def wait(self, reached, what):
        return self.machine.wait(reached, what, self.machine.seconds() + LIMIT)

    def power_on(self):
        self.machine.start()
        self.admin.wait(LIMIT)
        self.wait(lambda: self.admin.run("status", "--json").stdout, "the node")

    def power_off(self):
        self.admin.run("system", "poweroff")
        self.machine.process.wait(LIMIT)

    def document(self, *words):
        return json.loads(self.admin.must(*words, "--json"))

    def publish(self, topic, lines, *options, port=1883):
        """Returns the errors of the client."""
        done = subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(self.machine.ports[port]), "-V", "5", "-q", "1",
                               "-t", topic, *(["-l"] if lines[1:] else ["-m", *lines]), *options],
                              input="\n".join(lines) + "\n", capture_output=True, text=True, timeout=LIMIT)
        return done.stderr or (f"exit code {done.returncode}" if done.returncode else "")

    def admitted_meters(self):
        return {name for name, files in self.meters.items() if not self.publish(
            "power/1", [name], "--cafile", files["ca"], "--cert", files["cert"], "--key", files["key"], port=8883)}

    def sell(self):
        self.wait(lambda: self.machine.connack() == b"\x20\x02\x00\x00", "the broker")
        lines = [str(len(self.sold) + number) for number in range(100)]
        assert self.publish("sales/till", lines) == ""
        self.sold += lines

    def sell_during_an_outage(self):
        self.datacenter.stop()
        self.sell()

    def received(self):
        return [line.decode() for line in readers.lines_so_far(self.datacenter.events_dir, "sales")]

    def cloud_has(self, payload):
        return payload in readers.lines_so_far(self.cloud.events_dir, "power")

    def check_sales(self):
        if not self.datacenter.running():
            self.datacenter.start(LIMIT)
        self.sell()
        self.wait(lambda: self.sold[-1] in self.received(), "the last event")
        assert self.received() == self.sold
        print(f"{len(self.sold)} events have arrived once")

    def identity(self):
        host_key = subprocess.run(["ssh-keyscan", "-T", "120", "-t", "ed25519", "-p", str(self.machine.ports[22]), "127.0.0.1"],
                                  capture_output=True, text=True, check=True).stdout
        listings = ("config export", "config files", "system keys", "users list", "acl list")
        return [host_key, self.document("status")["node_id"], *map(self.admin.must, listings)]


@pytest.fixture(scope="module")
def shop(new_machine, key, driverless_update, tmp_path_factory):
    assert binary(), "run `tools/dev build` first"
    net = Net(binary(), tmp_path_factory.mktemp("shop"), random.Random())
    try:
        made = Shop(net, new_machine, key)
        made.power_on()
        yield made
    finally:
        net.end()


@pytest.fixture(scope="module")
def colleague(shop):
    return Administrator(shop.machine, create_key(shop.folder / "colleague"))


def test_it_enrols_and_takes_a_configuration(shop):
    wait_for_slots(shop.admin, f"{build.version()} +good +running")
    shop.admin.must("config", "apply", text=SHOP + shop.admin.must("config", "export"))
    shop.admin.must("config", "confirm")
    shop.check_sales()


def test_a_stick_with_a_key_changes_nothing_else(shop, colleague):
    before, stick = shop.admin.must("config", "export"), shop.folder / "stick"
    subprocess.run(["mformat", "-C", "-i", stick, "-v", "POSTHOUSE", "-T", "65536", "::"], check=True)
    subprocess.run(["mcopy", "-i", stick, colleague.key.with_suffix(".pub"), "::authorized_keys"], check=True)
    shop.machine.monitor(f"drive_add 0 if=none,id=stick,format=raw,file={stick}", "device_add usb-storage,drive=stick")
    shop.wait(lambda: "sda" in shop.admin.must("image", "disks"), "the stick")
    assert not colleague.can_log_in()
    assert re.findall(r"imported (\S+)", shop.admin.must("firstboot", "--import")) == ["authorized_keys"]
    assert colleague.can_log_in() and shop.admin.can_log_in()
    assert shop.admin.must("config", "export") == before
    shop.check_sales()


def test_an_administrator_leaves(shop, colleague):
    assert {row["fingerprint"] for row in shop.document("system", "keys")["data"]} == {colleague.fingerprint(),
                                                                                       shop.admin.fingerprint()}
    shop.admin.must("system", "remove-key", colleague.fingerprint())
    assert shop.admin.run("system", "remove-key", shop.admin.fingerprint()).returncode == 1, "the last key"
    shop.admin.must("firstboot", "--import")  # the stick still has the key
    assert shop.admin.can_log_in() and not colleague.can_log_in()
    shop.check_sales()


def test_files_travel_with_the_configuration(shop):
    own, revoked, text = shop.plant.issue("gateway"), shop.plant.folder / "ca.crl", shop.folder / "posthouse.toml"
    shop.plant.run("revoke", shop.plant.folder, "scrapped")
    text.write_text(WITH_FILES.format(cloud=f"{SERVERS}:{shop.cloud.mqtt_port}") + shop.admin.must("config", "export"))
    bundle = io.BytesIO()
    with tarfile.open(fileobj=bundle, mode="w", format=tarfile.GNU_FORMAT) as archive:
        archive.add(own["ca"], "plant.crt")
        for file in (text, own["cert"], own["key"], revoked):
            archive.add(file, file.name)
    shop.admin.must("config", "apply", text=bundle.getvalue().decode())
    shop.admin.must("config", "confirm")
    assert shop.admitted_meters() == {"kept", "stolen"}
    shop.wait(lambda: readers.lines_so_far(shop.cloud.events_dir, "power") == [b"kept", b"stolen"], "the cloud's events")

    shop.plant.run("revoke", shop.plant.folder, "stolen")
    shop.admin.must("config", "put", "ca.crl", text=revoked.read_text())
    assert shop.admitted_meters() == {"kept"}
    shop.admin.must("config", "confirm")
    shop.admin.must("config", "rollback", "--no-confirm")
    assert shop.admitted_meters() == {"kept"}, "a rollback restores no revoked certificate"

    assert shop.admin.run("config", "put", "../authorized_keys", text="text").returncode == 2
    secret = own["key"].read_text().splitlines()[1].encode()
    revealing = [command for command in ("config export", "config files", "log show", "backup --private-keys")
                 if secret in subprocess.check_output(shop.admin.arguments(command), timeout=LIMIT)]
    assert revealing == ["backup --private-keys"]
    shop.check_sales()


def test_the_spool_and_the_log_are_checked(shop):
    shop.sell_during_an_outage()
    assert "--stop-node" in shop.admin.run("spool", "check").stderr
    assert "sales" in shop.admin.must("spool", "check", "--stop-node")
    assert "datacenter" in shop.admin.must("log", "show", "--lines", "500")
    assert "Linux version" in shop.admin.must("log", "show", "--kernel", "--lines", "2000")
    shop.check_sales()


def test_the_same_machine_starts_from_its_internal_disk(shop, colleague):
    shop.admin.must("users", "add", "clerk", text="a long password\n")
    shop.admin.must("acl", "add", "deny", "safe/code", "--user", "clerk")
    before = shop.identity()
    shop.sell_during_an_outage()
    refused = shop.admin.run("image", "install", "vdb", "--yes")
    assert refused.returncode == 1 and "sectors of 4096 bytes" in refused.stderr, refused
    assert (shop.folder / "4kn").stat().st_blocks == 0
    shop.sell()
    assert shop.document("image", "install", "nvme0n1", "--yes")["boot_entry"]
    shop.power_off()

    shop.power_on()  # with the old medium, which the firmware has started so far
    assert re.search(r'starting Boot\w+ "posthouse"', shop.machine.serial())
    assert [disk["name"] for disk in shop.document("image", "disks")["data"]] == ["vda", "vdb"]
    assert shop.identity() == before
    shop.check_sales()
    assert "source_bytes_lost" not in shop.admin.must("status"), "the files of the journal have new inodes"
    assert shop.publish("door", ["1"], "-u", "clerk", "-P", "a long password") == ""
    assert shop.publish("door", ["1"], "-u", "clerk", "-P", "another password") != ""
    assert "Not authorized" in shop.publish("safe/code", ["1"], "-u", "clerk", "-P", "a long password")
    assert shop.admitted_meters() == {"kept"} and not colleague.can_log_in()


def test_one_start_with_a_clock_in_the_future_does_not_last(shop):
    year, arguments = str(datetime.date.today().year + 7), shop.machine.arguments

    def wait_for_alarm():
        alarm = shop.wait(lambda: [one for one in json.loads(shop.admin.run("status", "--json").stdout)["alarms"]
                                   if one["code"] == "clock_unsynchronized" and year in one["text"]], "the alarm")
        assert "set-time" in str(alarm)

    shop.sell_during_an_outage()
    shop.machine.power_cut()
    shop.machine.disk.write_bytes(bytes(1 << 20))  # the old medium is gone
    shop.datacenter.start(LIMIT)
    shop.machine.arguments = [*arguments, "-rtc", f"base={year}-06-01"]
    shop.power_on()
    wait_for_alarm()
    shop.wait(lambda: "clock_unsynchronized" in shop.machine.serial(), "the alarm on the console")
    assert shop.publish("power/1", ["future"]) == ""
    shop.check_sales()  # the link uses the manager's time
    assert not shop.cloud_has(b"future"), "its certificate seems expired"
    shop.power_off()
    shop.machine.arguments = arguments
    shop.power_on()
    shop.check_sales()
    shop.wait(lambda: shop.cloud_has(b"future"), "the message for the cloud")


def test_an_administrator_corrects_the_clock(shop):
    def set_time(days):
        time = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days)
        assert f"{time:%Y-%m}" in shop.admin.must("system", "set-time", f"{time:%Y-%m-%dT%H:%M:%SZ}")

    shop.sell_during_an_outage()
    set_time(7 * 365)
    shop.datacenter.start(LIMIT)
    shop.wait(lambda: "expired" in shop.admin.run("status").stdout, "the expired certificates")
    shop.sell()
    set_time(0)
    shop.check_sales()


def test_an_update_without_the_network_driver_is_rolled_back(shop, driverless_update):
    before = shop.identity()
    shop.sell_during_an_outage()
    install(shop.admin, driverless_update)
    wait_for_slots(shop.admin, f"{build.version()} +good +running", "99.0.0 +failed")
    shop.check_sales()
    assert "worked before the update" in shop.admin.must("log", "show", "--all", "--lines", "3000")
    assert shop.identity() == before and shop.document("audit")["sound"]
