"""The image starts, serves clients, and keeps its persistent state."""
import json
import os
import pathlib
import statistics
import subprocess

import pytest
import settings_partition
from administrator import Administrator

TREE = pathlib.Path(__file__).resolve().parents[2]
STARTS = 5 if os.environ.get("PH_FULL") else 1
FIRST_PARTITION = {"x86-64": 1 << 20, "arm64": 16 << 20}


@pytest.fixture(scope="module", params=["x86-64", "arm64"])
def machine(request, new_machine, key, tmp_path_factory):
    """A machine of each architecture after its first start."""
    keys = tmp_path_factory.mktemp("settings") / "authorized_keys"
    keys.write_bytes(key.with_suffix(".pub").read_bytes())
    started = new_machine(files=[keys], architecture=request.param).start()
    print(f"\nfirst start: CONNACK after {started.wait_for_mqtt():.1f} s")
    started.run("systemctl is-system-running --wait", limit=180, check=False)
    yield started
    started.power_cut()


def test_loader_has_its_settings_and_no_other_files():
    image = os.environ["PH_IMAGE"]
    offset = next(first for label, first, _ in settings_partition.partitions(image) if label == "esp")
    read = subprocess.run(["mtype", "-i", f"{image}@@{offset}", "::loader/loader.conf"], stdout=subprocess.PIPE, check=True)
    assert read.stdout == (TREE / "firmware/system/efi/loader/loader.conf").read_bytes()
    listed = subprocess.run(["mdir", "-b", "-i", f"{image}@@{offset}", "::"], stdout=subprocess.PIPE, check=True, text=True)
    assert {name.strip("/:").lower() for name in listed.stdout.split()} == {"efi", "loader"}


def test_broker_answers(machine):
    assert machine.connack()[:2] == b"\x20\x02"


def test_an_administrator_reads_the_status(machine, key):
    status = Administrator(machine, key).wait().run("status", "--json")
    assert status.returncode == 0 and "routes" in json.loads(status.stdout), status


def test_no_unit_failed(machine):
    assert machine.run("systemctl --failed --no-legend --plain") == ""


def test_the_console_has_the_status_and_no_error_of_udev(machine):
    machine.wait(lambda: "SHA256:" in machine.serial(), "the status page", machine.seconds() + 120)
    assert "udev" not in machine.serial() and "No such file" not in machine.serial()
    assert machine.run("systemctl is-active getty@tty1") == "active"


def test_free_blocks_of_the_data_partition_are_trimmed(machine):
    assert machine.run("systemctl is-active fstrim.timer") == "active"
    assert "/var: " in machine.run("systemctl start fstrim && journalctl --sync && journalctl -t fstrim | grep trimmed", limit=300)


def test_only_arm64_has_room_for_the_loader_of_a_board(machine):
    first = min(start for _, start, _ in settings_partition.partitions(machine.disk))
    assert first == FIRST_PARTITION[machine.architecture]


def test_root_is_verified_and_read_only(machine):
    source, options = machine.run("findmnt --noheadings --output SOURCE,OPTIONS /").split()
    assert source == "/dev/mapper/root" and "ro" in options.split(",")
    assert machine.run("cat /sys/block/dm-0/dm/uuid").startswith("CRYPT-VERITY-")
    assert "Read-only file system" in machine.run("touch /usr/file", check=False)


def test_data_partition_fills_the_disk(machine):
    table = json.loads(machine.run("lsblk --bytes --json --output NAME,PARTLABEL,SIZE,MOUNTPOINTS /dev/vda"))
    disk = table["blockdevices"][0]
    parts = {part["partlabel"]: part for part in disk["children"]}
    assert sum(part["size"] for part in disk["children"]) > disk["size"] - FIRST_PARTITION[machine.architecture] - (7 << 20)
    assert "/var" in parts["posthouse-data"]["mountpoints"]
    assert machine.data_bytes() > 0.9 * parts["posthouse-data"]["size"]
    assert [part["partlabel"] for part in disk["children"]].count("_empty") == 2, "the second pair of root and hashes"


def test_daemon_is_confined(machine):
    shown = machine.run("systemd-analyze security --no-pager posthouse.service | tail -n 1")
    assert float(shown.split(":")[1].split()[0]) <= 2.0, shown


def start_again(machine, more_bytes=0):
    """Starts the machine after a power cut, and returns the seconds until its first CONNACK. No unit may fail."""
    machine.run("sync")
    machine.power_cut()
    os.truncate(machine.disk, machine.disk.stat().st_size + more_bytes)
    seconds = machine.start().wait_for_mqtt(attempt=1)
    machine.run("systemctl is-system-running --wait", limit=180, check=False)
    assert machine.run("systemctl --failed --no-legend --plain") == ""
    return seconds


def test_second_start_is_fast_and_keeps_the_machine_id(machine):
    before = machine.run("cat /etc/machine-id")
    assert len(before) == 32
    times = [round(start_again(machine), 1) for _ in range(STARTS)]
    assert machine.run("cat /etc/machine-id") == before
    print(f"\nsecond start: CONNACK after {statistics.median(times)} s, the median of {times}")
    print(machine.run("systemd-analyze; systemd-analyze critical-chain posthouse.service; systemd-analyze blame | head -n 25",
                      limit=600))  # each of them queries all units, which takes minutes on an emulated ARM64


def test_data_partition_grows_with_the_disk(machine):
    kept = "cat /etc/machine-id; lsblk --output PARTLABEL,PARTUUID,PARTTYPE,START /dev/vda"
    before, size = machine.run(kept), machine.data_bytes()
    start_again(machine, more_bytes=1 << 30)
    assert machine.data_bytes() - size > 0.9 * (1 << 30), machine.run("dmesg | grep -i -A5 -e 'data partition' -e resiz")
    assert machine.run(kept) == before
    assert "No errors detected" in machine.run("sfdisk --verify /dev/vda")
