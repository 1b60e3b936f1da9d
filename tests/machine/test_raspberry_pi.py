"""The ARM64 image on a Raspberry Pi. No emulator runs the firmware of a Pi 4, so the first tests hold the boot partition against
Raspberry Pi's documentation (config.txt, the boot folder) and the release notes of its EEPROM.
The other tests start a Pi 3, and run in order."""
import contextlib
import datetime
import json
import os
import pathlib
import socket
import struct

import build
import hardware
import pytest
import settings_partition
from administrator import LIMIT
from raspberry_pi import BootPartition, RaspberryPi

# The filters of config.txt that apply to a model, the device tree that it takes by default, and the name of the model in a tree.
MODELS = {"Raspberry Pi 4": ({"all", "pi4"}, "bcm2711-rpi-4-b.dtb", b"raspberrypi,4-model-b"),
          "CM4": ({"all", "pi4", "cm4"}, "bcm2711-rpi-4-b.dtb", b"raspberrypi,4-compute-module")}
LINE_MAX = 98  # the firmware ignores the rest of a line
EFI_SYSTEM_PARTITION = bytes.fromhex("28732ac11ff8d211ba4b00a0c93ec93b")
COUNTER = "EFI/Linux/tries.txt"
GOOD, BROKEN = f"posthouse_{build.version()}.efi", "posthouse_99.0.0+3.efi"


@pytest.fixture(scope="module", params=["arm64"])
def image():
    return pathlib.Path(os.environ["PH_IMAGE_ARM64"])


def options_of(text, filters):
    options, applies = {}, True
    for line in text.splitlines():
        assert len(line) <= LINE_MAX
        if line.startswith("["):
            applies = line.strip("[]") in filters
        elif line and not line.startswith("#") and applies:
            key, value = line.split("=")
            options[key] = value
    return options


def test_the_first_partition_is_one_that_the_eeprom_reads(image):
    """It accepts an EFI system partition in a GPT since 2020-09-03; some versions fail with a hybrid MBR, or with FAT16."""
    _, first, _ = next(settings_partition.partitions(image))
    with open(image, "rb") as disk:
        head = disk.read(first + 512)
    assert [head[450 + 16 * entry] for entry in range(4)] == [0xEE, 0, 0, 0]
    assert head[1024:1040] == EFI_SYSTEM_PARTITION
    assert head[first + 82:first + 90] == b"FAT32   " and struct.unpack_from("<H", head, first + 11) == (512,)


@pytest.mark.parametrize("model", MODELS)
def test_the_firmware_finds_u_boot_and_the_device_tree_of_the_model(image, model):
    (filters, default_tree, compatible), boot = MODELS[model], BootPartition(image)
    options = options_of(boot.read("config.txt").decode(), filters)
    assert boot.read("start4.elf").startswith(b"\x7fELF") and boot.read("fixup4.dat")
    assert options["arm_64bit"] == options["upstream_kernel"] == options["enable_uart"] == "1"
    assert b"U-Boot 20" in boot.read(options["kernel"]) and b"brcm,bcm2711-emmc2" in boot.read(options["kernel"])
    tree = boot.read(options.get("device_tree", default_tree))
    assert struct.unpack_from(">2I", tree) == (0xD00DFEED, len(tree))
    assert compatible + b"\0" in tree and COUNTER.encode() in tree
    # test_drivers.py finds the drivers of these devices.
    devices = [device.id[3:] for device in hardware.devices() if model in device.machines and device.id.startswith("of:")]
    assert devices and [device for device in devices if device.encode() + b"\0" not in tree] == []


def test_the_firmware_has_its_licence(image):
    assert b"Redistributions must reproduce" in BootPartition(image).read("raspi-firmware-copyright.txt")
    packages = {row["name"]: row for row in json.loads(image.with_suffix(".spdx.json").read_text())["packages"]}
    assert "only on a Raspberry Pi" in packages["raspi-firmware"]["licenseComments"] and "u-boot-rpi" in packages


def with_argument(kernel_image, old, new):
    """Replaces an argument of the kernel. The sections keep their sizes."""
    assert kernel_image.count(old) == 1 and len(new) <= len(old)
    return kernel_image.replace(old, new.ljust(len(old)))


def counter_of(machine):
    return dict(line.split("=") for line in BootPartition(machine.disk).read(COUNTER).decode().rstrip("\0").splitlines())


@pytest.fixture(scope="module")
def board(image, new_machine):
    # The first start erases the free space, which QEMU's card does sector by sector.
    machine = new_machine(size="2G", architecture="arm64", kind=RaspberryPi, shell=False)
    # QEMU's watchdog has no timer: it resets the board as soon as systemd starts it.
    boot, flashed = BootPartition(machine.disk), f"EFI/Linux/posthouse_{build.version()}+3.efi"
    boot.write(flashed, with_argument(boot.read(flashed), b"systemd.show_status=error", b"systemd.watchdog_sec=off"))
    return machine


def start(machine):
    machine.start().wait(lambda: "running; 0 events waiting" in machine.serial(), "the node on the console", LIMIT)


def test_the_card_starts_and_passes_the_health_gate(board):
    boot = BootPartition(board.disk)
    boot.write(COUNTER, b"trial=posthouse_0.1.0+3.efi\ntries=0\nfallback=posthouse_0.0.1.efi\n")  # outdated
    start(board)
    board.wait(lambda: GOOD in boot.names("EFI/Linux"), "the health gate", board.seconds() + LIMIT)
    board.power_cut()
    assert counter_of(board)["trial"] == ""


def test_the_clock_starts_at_the_build_of_the_image(board, image, tmp_path):
    """The health gate has written the counter with the time of the board."""
    BootPartition(board.disk).run("mcopy", "-m", f"::{COUNTER}", str(tmp_path / "counter"))
    built = json.loads(image.with_suffix(".spdx.json").read_text())["creationInfo"]["created"]
    written = datetime.datetime.fromtimestamp((tmp_path / "counter").stat().st_mtime)  # mtools takes it as local time
    assert 0 < (written - datetime.datetime.fromisoformat(built.removesuffix("Z"))).total_seconds() < 2 * LIMIT


def test_bytes_on_the_serial_pins_do_not_stop_the_start(board):
    """A modem sends them. A space would open the menu of systemd-boot, and Ctrl-C would end the script of U-Boot."""
    board.start()
    with socket.socket(socket.AF_UNIX) as pins:
        board.wait(lambda: pins.connect_ex(f"{board.folder}/pins") == 0, "the serial port", 120)

        def has_started():
            with contextlib.suppress(BlockingIOError):
                pins.send(b" \x03", socket.MSG_DONTWAIT)
            with contextlib.suppress(BlockingIOError):  # QEMU waits if nobody reads
                pins.recv(1 << 20, socket.MSG_DONTWAIT)
            return "EFI stub" in board.serial()
        board.wait(has_started, "Linux", LIMIT)
    board.power_cut()


def test_a_kernel_that_crashes_uses_up_its_tries_and_the_old_version_returns(board):
    boot = BootPartition(board.disk)
    boot.write(f"EFI/Linux/{BROKEN}", with_argument(boot.read(f"EFI/Linux/{GOOD}"), b"rootfstype=erofs", b"rdinit=/absent"))
    boot.write(COUNTER, f"trial={BROKEN}\ntries=1\nfallback={GOOD}\n".encode())
    start(board)
    board.power_cut()
    assert board.serial().count("Kernel panic") == 1 and f"{BROKEN} has no tries left" in board.serial()
    assert counter_of(board) == {"trial": BROKEN, "tries": "0", "fallback": GOOD}
