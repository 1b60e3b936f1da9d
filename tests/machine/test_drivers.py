"""The image has a driver for each device of images/hardware.toml, and starts with each controller and card that QEMU emulates."""
import fnmatch
import itertools
import json
import os
import pathlib
import struct
import subprocess

import emulated
import hardware
import pytest
import roots
import settings_partition

IMAGES = {"x86-64": "PH_IMAGE", "arm64": "PH_IMAGE_ARM64"}
START = 900  # seconds that a start may take on a busy machine without KVM
# The other tests use the first controller and the first card.
PAIRS = list(zip(list(emulated.CONTROLLERS)[1:], itertools.cycle(list(emulated.CARDS)[1:])))


def initrd_of(image):
    """Returns the section .initrd of the kernel image, which is the end of an update file."""
    update = image.with_suffix(".update").read_bytes()
    uki = update[-json.loads(update[80:80 + int.from_bytes(update[12:16], "little")])["parts"]["uki"]["bytes"]:]
    header = uki.index(b".initrd\0")
    size, _, _, offset = struct.unpack_from("<4I", uki, header + 8)
    return uki[offset:offset + size]


def unpack_initrd(compressed, folder):
    """An initrd is a row of compressed archives. Zero bytes align each one."""
    while compressed := compressed.lstrip(b"\0"):
        size = frame_size(compressed)
        archive = subprocess.run(["zstd", "-dc"], input=compressed[:size], stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["cpio", "--quiet", "-idu", "-D", folder], input=archive, check=True)
        compressed = compressed[size:]


def frame_size(data):
    """Returns the size of the first frame of Zstandard (RFC 8878, 3.1.1)."""
    assert data[:4] == b"\x28\xb5\x2f\xfd"
    flags = data[4]
    single = flags >> 5 & 1
    at, last = 5 + (1 - single) + (0, 1, 2, 4)[flags & 3] + (single, 2, 4, 8)[flags >> 6], False
    while not last:
        block = int.from_bytes(data[at:at + 3], "little")
        at, last = at + 3 + (1 if block >> 1 & 3 == 1 else block >> 3), block & 1
    return at + (4 if flags & 4 else 0)


@pytest.fixture(scope="module", params=list(IMAGES))
def unpacked(request, tmp_path_factory):
    """The architecture, and a folder with the files of `initrd` and `root`."""
    image, folder = pathlib.Path(os.environ[IMAGES[request.param]]).resolve(), tmp_path_factory.mktemp("unpacked")
    (folder / "initrd").mkdir()
    unpack_initrd(initrd_of(image), folder / "initrd")
    offset = next(first for label, first, _ in settings_partition.partitions(image)
                  if label.startswith("posthouse_") and not label.endswith("_verity"))
    roots.run_in(roots.tools(), ["fsck.erofs", f"--offset={offset}", "--extract=/unpacked/root", f"/image/{image.name}"],
                 [(image.parent, "/image", False), (folder, "/unpacked", True)])
    return request.param, folder


def fault_of(device, root):
    """Returns the reason why the device would have no driver, or None."""
    modules = next((root / "usr/lib/modules").iterdir())

    def modprobe(*words):
        command = ["modprobe", "-C", os.devnull, "-d", root / "usr", "-S", modules.name, *words]
        return subprocess.run(command, capture_output=True, text=True).stdout

    if device.module not in modprobe("--resolve-alias", device.alias).split():
        return f"{device.alias} does not lead to {device.module}"
    files = [line.split()[1] for line in modprobe("--show-depends", device.module).splitlines() if line.startswith("insmod")]
    missing = [file for file in files if not os.path.exists(file)]
    missing += [pattern for pattern in device.firmware if not any(root.glob(f"usr/lib/firmware/{pattern}"))]
    return f"missing: {missing}" if missing or not files else None


def test_each_device_of_the_table_has_its_driver(unpacked):
    architecture, folder = unpacked
    faults = {f"{device.name} ({device.id})": fault_of(device, folder / device.stage)
              for device in hardware.devices() if architecture in device.architectures}
    assert len(faults) > 50 and {name: fault for name, fault in faults.items() if fault} == {}


def test_the_firmware_is_that_of_the_table_and_has_its_licences(unpacked):
    root = unpacked[1] / "root"
    files = [path for path in (root / "usr/lib/firmware").rglob("*") if not path.is_dir()]
    assert files and all(path.exists() for path in files)
    patterns = [f"{root}/usr/lib/firmware/{pattern}" for pattern in hardware.firmware()]
    assert all(any(fnmatch.fnmatch(path, pattern) for pattern in patterns) for path in files)
    manifest = pathlib.Path(os.environ[IMAGES[unpacked[0]]]).with_suffix(".manifest.json")
    packages = {row["name"] for row in json.loads(manifest.read_text())["packages"]
                if row["name"].startswith("firmware-") or row["name"].endswith(("-microcode", "raspi-firmware", "u-boot-rpi"))}
    assert packages and {path.parent.name for path in root.glob("usr/share/licenses/*/copyright")} == packages


def test_the_table_marks_exactly_the_emulated_devices_as_booted():
    modules = {**{name: controller.module for name, controller in emulated.CONTROLLERS.items()}, **emulated.CARDS}
    assert {device.booted: device.module for device in hardware.devices() if device.booted} == modules


@pytest.mark.parametrize("controller, card", PAIRS)
def test_a_start_with_other_hardware(new_machine, controller, card):
    machine = new_machine(hardware=emulated.Hardware(emulated.CONTROLLERS[controller], card)).start()
    machine.wait_for_mqtt(START)
    disk = machine.run('path=$(readlink -f /sys/class/block/$(basename $(findmnt --noheadings --output SOURCE /var)))\n'
                       'while [ "$path" ]; do readlink $path/driver/module; path=${path%/*}; done; true', limit=START)
    cards = machine.run("readlink /sys/class/net/*/device/driver/module")
    machine.power_cut()
    assert emulated.CONTROLLERS[controller].module in map(os.path.basename, disk.split())
    assert os.path.basename(cards) == emulated.CARDS[card]


def test_the_console_names_a_disk_controller_without_a_driver(new_machine):
    machine = new_machine(hardware=emulated.Hardware(emulated.CONTROLLERS["nvme"], without=("nvme",)), shell=False).start()
    machine.wait(lambda: "1b36:0010, class 010802" in machine.serial(), "the controller on the console", START)
    assert "The disk of the system was not found" in machine.serial()
    machine.power_cut()


def test_the_console_names_a_network_card_without_a_driver(new_machine):
    machine = new_machine(hardware=emulated.Hardware(card="e1000", without=("e1000",)), shell=False).start()
    machine.wait(lambda: "8086:100e, class 020000" in machine.serial(), "the card on the console", START)
    assert "no network card was found" in machine.serial()
    machine.power_cut()
