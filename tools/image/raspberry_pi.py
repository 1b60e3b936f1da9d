"""QEMU's Raspberry Pi 3 with the ARM64 image on its SD card.

It has the serial port, the watchdog and the missing clock of a Pi 4, and runs the same U-Boot. QEMU does not run the firmware
of the board, so this module loads U-Boot and the device tree from the boot partition in its place."""
import pathlib
import subprocess

import machine
import settings_partition
import translations


class BootPartition:
    """The files on the partition `esp` of a raw image."""

    def __init__(self, image: pathlib.Path) -> None:
        offset = next(first for label, first, _ in settings_partition.partitions(image) if label == "esp")
        self.drive = f"{image}@@{offset}"

    def run(self, program: str, *words: str, data: bytes = b"") -> bytes:
        return subprocess.run([program, "-i", self.drive, *words], input=data, stdout=subprocess.PIPE, check=True).stdout

    def names(self, folder: str = "") -> set[str]:
        return {line.rstrip("/").rpartition("/")[2] for line in self.run("mdir", "-b", f"::{folder}").decode().splitlines()}

    def read(self, path: str) -> bytes:
        return self.run("mtype", f"::{path}")

    def write(self, path: str, data: bytes) -> None:
        self.run("mcopy", "-o", "-", f"::{path}", data=data)


class RaspberryPi(machine.Machine):
    """It has only its console: no network, no root shell and no credentials. The size of its disk must be a power of two.

    The socket `pins` in its folder is the other end of the serial port."""

    def command(self) -> list[str]:
        boot, u_boot, tree = BootPartition(self.disk), self.folder / "u-boot.bin", self.folder / "board.dtb"
        u_boot.write_bytes(boot.read("u-boot.bin"))
        tree.write_bytes(boot.read("bcm2837-rpi-3-b.dtb"))
        return ["qemu-system-aarch64", "-machine", "raspi3b", "-accel", "tcg,thread=multi", "-nodefaults", "-display", "none",
                "-kernel", str(u_boot), "-dtb", str(tree), "-drive", f"if=sd,format=raw,cache=writeback,file={self.disk}",
                "-chardev", f"socket,id=pins,path={self.folder}/pins,server=on,wait=off,logfile={self.log}",
                "-serial", "null", "-serial", "chardev:pins",  # the first port belongs to Bluetooth
                "-monitor", f"unix:{self.folder}/monitor,server=on,wait=off", *translations.arguments(self.folder)]
