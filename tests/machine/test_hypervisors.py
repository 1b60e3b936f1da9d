"""Machines whose network, host name and SSH key come from the volume of a hypervisor. The samples configure a card that has a
network of its own, in which QEMU forwards one port to the static address."""
import pathlib
import re
import shutil
import subprocess

import machine as virtual
import pytest

SAMPLES = pathlib.Path(__file__).resolve().parents[1] / "support/hypervisors"
REPORT = "/var/lib/posthouse-system/provisioning.txt"
START = 900  # seconds that a start may take on a busy machine without KVM


class Guest:
    """A machine with a sample as its CD. Its first two cards on the bus are those of the samples."""

    def __init__(self, new_machine, folder, key, sample, label):
        self.files, self.image, self.label = folder / "files", folder / "volume.iso", label
        shutil.copytree(SAMPLES / sample, self.files)
        public = " ".join(key.with_suffix(".pub").read_text().split()[:2])
        for path in filter(pathlib.Path.is_file, self.files.rglob("*")):
            path.write_text(re.sub(r"ssh-ed25519 \S+", public, path.read_text()))
        self.ports = {address: virtual.free_port() for address in ("192.0.2.10", "192.0.2.11")}
        forwards = "".join(f",hostfwd=tcp:127.0.0.1:{port}-{address}:1883" for address, port in self.ports.items())
        self.drive = ["-drive", f"if=none,id=cd,format=raw,readonly=on,media=cdrom,file={self.image}",
                      "-device", "ide-cd,drive=cd"]
        self.cards = ["-netdev", f"user,id=static,restrict=on,net=192.0.2.0/24,host=192.0.2.1,dhcpstart=192.0.2.100{forwards}",
                      "-device", "virtio-net-pci,netdev=static,romfile=,mac=52:54:00:00:00:01",
                      "-netdev", "user,id=second,restrict=on,net=203.0.113.0/24",
                      "-device", "virtio-net-pci,netdev=second,romfile=,mac=52:54:00:00:00:02"]
        self.machine = new_machine(arguments=self.drive + self.cards)

    def start(self, address="192.0.2.10"):
        """Writes the volume, starts the machine, and waits for a CONNACK from this address."""
        subprocess.run(["genisoimage", "-quiet", "-iso-level", "3", "-R", "-V", self.label, "-o", self.image, self.files],
                       check=True)
        self.machine.start()
        usual = self.machine.ports
        self.machine.ports = {1883: self.ports[address]}
        try:
            self.machine.wait_for_mqtt(START)
        finally:
            self.machine.ports = usual
        self.machine.wait(self.machine.boot_id, "a shell", START)
        return self.machine

    def stop(self):
        self.machine.run("sync")
        self.machine.power_cut()

    def edit(self, name, old, new):
        text = (self.files / name).read_text()
        assert old in text
        (self.files / name).write_text(text.replace(old, new))


@pytest.fixture
def new_guest(new_machine, tmp_path, key):
    made = []

    def make(sample, label="cidata"):
        made.append(Guest(new_machine, tmp_path, key, sample, label))
        return made[-1]

    yield make
    for guest in made:
        guest.machine.power_cut()


def shown(machine, command, text):
    machine.wait(lambda: text in machine.run(command, check=False), f"{text} in the output of {command}", machine.seconds() + 120)


def assert_configured(machine, key):
    assert "error" not in machine.run(f"cat {REPORT}")
    assert machine.run("uname -n") == "gw-17"
    assert re.search(r'"node":\s*"gw-17"', machine.run("posthouse status --json"))
    assert key.with_suffix(".pub").read_text().split()[1] in machine.run("cat /run/posthouse-system/authorized_keys")
    shown(machine, "ip route", "default via 192.0.2.1 ")
    shown(machine, "ip -6 route", "default via 2001:db8::1 ")
    shown(machine, "resolvectl dns", "192.0.2.53")
    shown(machine, "ip -4 address", "inet 203.0.113.")


def test_proxmox_changes_the_address_and_an_invalid_file_keeps_it(new_guest, key):
    guest = new_guest("proxmox")
    assert_configured(guest.start(), key)
    shown(guest.machine, "resolvectl domain", "plant.example")
    guest.stop()

    guest.edit("network-config", "192.0.2.10", "192.0.2.11")
    guest.edit("network-config", "name: eth1\n", "name: eth1\n      wakeonlan: true\n")
    machine = guest.start("192.0.2.11")
    assert "192.0.2.10/" not in machine.run("ip address")
    machine.wait(lambda: "network-config:16:7: unsupported key `wakeonlan`" in machine.serial(), "the key on the console", START)
    guest.stop()

    guest.edit("network-config", "192.0.2.11", "192.0.2.311")
    assert "network-config:8:9: `192.0.2.311` is not an IP address" in guest.start("192.0.2.11").run(f"cat {REPORT}")


def test_the_settings_of_libvirt_outlive_its_volume(new_guest, key):
    guest = new_guest("libvirt")
    assert_configured(guest.start(), key)
    guest.stop()
    guest.machine.arguments = guest.cards
    assert_configured(guest.start(), key)
    assert "mtu 1400 " in guest.machine.run("ip link")


@pytest.mark.parametrize("sample", ["openstack", "proxmox_config_drive"])
def test_a_config_drive(new_guest, key, sample):
    machine = new_guest(sample, "config-2").start()
    assert_configured(machine, key)
    assert "from volume config-2 (/dev/sr0)" in machine.run(f"cat {REPORT}")


def test_a_bond_and_its_vlan(new_guest):
    machine = new_guest("bonded").start()
    shown(machine, "cat /proc/net/bonding/bond0", "52:54:00:00:00:02")
    bond = machine.run("cat /proc/net/bonding/bond0")
    assert "active-backup" in bond and "52:54:00:00:00:01" in bond and "Interval (ms): 200" in bond, bond
    shown(machine, "ip address show office", "198.51.100.10/24")
    assert "vlan protocol 802.1Q id 20" in machine.run("ip -details link show office")
    # The members have the flag of a virtual function, but not its bus.
    machine.run("udevadm verify /usr/lib/udev/rules.d/62-posthouse-virtual-function.rules")
    machine.run("udevadm trigger --settle --subsystem-match=net")
    assert "POSTHOUSE_VIRTUAL_FUNCTION" not in machine.run("udevadm info --export-db")
