"""A machine with other hardware than a single disk: volumes with settings, a USB keyboard, two network cards, and a clock that begins
in 1970 at each start."""
import json
import os
import random
import socket
import subprocess
import time

import pytest

from administrator import create_key

CONFIGURATION = "/etc/posthouse/posthouse.toml"
BASE = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
CARDS = ("52:54:00:12:34:56", "52:54:00:12:34:99")
BOND = BASE + f"""
[[system.interface]]
name = "bond0"
bond = ["{CARDS[0]}", "{CARDS[1]}"]

[[system.interface]]
name = "office"
vlan = 20
parent = "bond0"
addresses = ["192.0.2.1/24"]
"""
START = 900  # seconds that a start may take on a busy machine without KVM


def fat_volume(path, label, *files):
    """Creates a stick without partitions. Its first sector looks like a partition table, as that of many sticks does."""
    subprocess.run(["mformat", "-C", "-i", path, "-v", label, "-T", "65536", "::"], check=True)
    subprocess.run(["mcopy", "-i", path, *files, "::"], check=True)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("devices")


@pytest.fixture(scope="module")
def other_key(folder):
    return create_key(folder / "other")


@pytest.fixture(scope="module")
def machine(new_machine, folder, key, other_key):
    """A machine whose first start found each file of its settings on another volume."""
    (folder / "user-data").write_text(f"#cloud-config\nssh_authorized_keys:\n  - {key.with_suffix('.pub').read_text()}")
    (folder / "meta-data").write_text("instance-id: gw-17\n")
    (folder / "posthouse.toml").write_text(BASE)
    (folder / "authorized_keys").write_text(other_key.with_suffix(".pub").read_text())
    subprocess.run(["genisoimage", "-quiet", "-J", "-r", "-V", "cidata", "-o", folder / "cidata.iso", folder / "user-data",
                    folder / "meta-data"], check=True)
    fat_volume(folder / "cidata", "CIDATA", folder / "posthouse.toml")
    fat_volume(folder / "stick", "POSTHOUSE", folder / "authorized_keys")
    sticks = [argument for name in ("cidata", "stick")
              for argument in ("-drive", f"if=none,id={name},format=raw,file={folder}/{name}", "-device", f"usb-storage,drive={name}")]
    # A slow machine finds the device of the serial console after systemd has given up waiting for it.
    late = {"systemd.unit-dropin.dev-ttyS0.device": "[Unit]\nJobRunningTimeoutSec=1ms\n"}
    started = new_machine(credentials=late, arguments=[
        "-machine", "i8042=off", "-rtc", "base=1970-01-01", "-qmp", f"unix:{folder}/monitor,server=on,wait=off",
        "-drive", f"if=none,id=cd,format=raw,readonly=on,media=cdrom,file={folder}/cidata.iso", "-device", "ide-cd,drive=cd",
        "-device", "qemu-xhci", "-device", "usb-kbd", *sticks, "-netdev", "user,id=other,restrict=on,net=10.0.3.0/24", "-device",
        f"virtio-net-pci,netdev=other,romfile=,mac={CARDS[1]}"])
    power_on(started)
    return started


def power_on(machine):
    machine.start().wait_for_mqtt(START)
    machine.wait(machine.boot_id, "a shell", START)


def monitor(folder, *commands):
    """Runs commands of QEMU's monitor."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(60)
        connection.connect(f"{folder}/monitor")
        answers = connection.makefile()
        answers.readline()  # QEMU's version
        lines = [{"execute": "human-monitor-command", "arguments": {"command-line": command}} for command in commands]
        for line in [{"execute": "qmp_capabilities"}, *lines]:
            connection.sendall(json.dumps(line).encode())
            while "event" in (answer := json.loads(answers.readline())):
                pass
            assert answer.get("return") in ({}, ""), answer


def apply(machine, configuration, before="", after=""):
    machine.run(f"cat >/run/new.toml <<'END'\n{configuration}END\n{before}posthouse config apply --no-confirm </run/new.toml{after}", limit=START)


def test_copies_of_the_image_on_two_disks(new_machine, folder):
    """The machine uses the disk that the firmware has chosen, which is the last one that the kernel finds."""
    subprocess.run(["cp", "--sparse=always", os.environ["PH_IMAGE"], folder / "copy"], check=True)
    os.truncate(folder / "copy", 4 << 30)
    machine = new_machine(arguments=["-drive", f"if=none,id=copy,format=raw,file={folder}/copy", "-device",
                                     "virtio-blk-pci,drive=copy,bootindex=1"])
    power_on(machine)
    assert machine.run("ls /dev/posthouse-boot") == "vdb1"
    assert machine.run("lsblk --noheadings --output PKNAME $(readlink -f /dev/posthouse/*)").split() == ["vdb"] * 3
    assert "vdb" in machine.run("ls /sys/block/dm-0/slaves")
    machine.power_cut()


def test_volumes_configure_the_first_start(machine, key, other_key):
    report = machine.run("cat /var/lib/posthouse-system/provisioning.txt")
    for expected in ("posthouse.toml from volume cidata (/dev/sd", "authorized_keys from volume POSTHOUSE (/dev/sd",
                     "SSH keys in user-data from volume cidata (/dev/sr0)"):
        assert f"imported {expected}" in report, report
    assert "error" not in report, report
    keys = machine.run("cat /run/posthouse-system/authorized_keys")
    for accepted in (key, other_key):
        assert accepted.with_suffix(".pub").read_text().split()[1] in keys, keys
    assert machine.run(f"cat {CONFIGURATION}") == BASE.strip()


def test_the_serial_console_shows_the_menu(machine):
    machine.wait(lambda: "8  restart" in machine.serial(), "the menu", machine.seconds() + 120)


def test_a_usb_keyboard_controls_the_console(machine, folder):
    keyboards = machine.run("grep -i keyboard /proc/bus/input/devices")
    assert "USB" in keyboards and "AT " not in keyboards, keyboards
    monitor(folder, "sendkey 0", "sendkey ret")
    machine.wait(lambda: "There is no item 0" in machine.run("cat /dev/vcs1"), "the answer to a typed number", machine.seconds() + 120)


def test_a_bond_and_its_vlan(machine, folder):
    """A lease shows that the bond sends and receives. It uses the other card when the first one has no link. A configuration
    without them removes both."""
    monitor(folder, "set_link other off")
    apply(machine, BOND)

    def shown(command, text):
        machine.wait(lambda: text in machine.run(command, check=False), f"{text} in the output of {command}", machine.seconds() + 120)

    shown("ip -4 address show bond0", "dynamic")
    bond = machine.run("cat /proc/net/bonding/bond0")
    assert all(card in bond for card in CARDS) and "active-backup" in bond, bond
    vlan = machine.run("ip -details address show office")
    assert "vlan protocol 802.1Q id 20" in vlan and "192.0.2.1/24" in vlan and "office@bond0" in vlan, vlan
    cards = machine.run("cat /sys/class/net/bond0/bonding/slaves").split()
    active = machine.run("cat /sys/class/net/bond0/bonding/active_slave")
    monitor(folder, "set_link other on", "set_link net off")
    cards.remove(active)
    shown("cat /sys/class/net/bond0/bonding/active_slave", cards[0])
    monitor(folder, "set_link net on")
    apply(machine, BASE)
    machine.wait_for_mqtt(machine.seconds() + 120)
    assert "bond0" not in machine.run("ip link")


def test_three_power_cuts_during_changes_of_the_configuration(machine):
    """Each one leaves the old or the new file. The clock continues from the saved time, because the battery's is wrong."""
    assert int(machine.run("date +%s")) >= int(machine.run("stat --format %Y /usr/lib/os-release"))
    saved = int(machine.run("t=$(date -d '+3 days' +%s); posthouse system set-time $(date -Iseconds -d @$t) >/dev/null && echo $t"))
    used = machine.run(f"cat {CONFIGURATION}")
    for cut in range(3):
        changed = f"{BASE}# {cut} {'x' * 5000}\n"
        apply(machine, changed, "(", " >/run/log 2>&1 &)")
        time.sleep(random.uniform(0, 5))
        machine.power_cut()
        power_on(machine)
        found = machine.run(f"cat {CONFIGURATION}")
        assert found in (used, changed.strip())
        print("\nthe power cut left the", "old file" if found == used else "new file")
        used = found
        assert saved <= int(machine.run("date +%s")) < saved + 86400
