"""The disk controllers, network cards and firmware of QEMU that a virtual machine can have."""
import dataclasses
import pathlib

U_BOOT = "/usr/lib/u-boot/qemu_arm64/u-boot.bin"


@dataclasses.dataclass(frozen=True)
class Controller:
    module: str  # of the kernel
    devices: tuple[str, ...]  # of QEMU; the last one gets the disk
    bootable: bool = True  # whether the firmware has a driver for it
    board: str = "q35"  # for x86-64


CONTROLLERS = {
    "virtio": Controller("virtio_blk", ("virtio-blk-pci",)),
    "virtio-scsi": Controller("virtio_scsi", ("virtio-scsi-pci,id=host", "scsi-hd,bus=host.0")),
    "ahci": Controller("ahci", ("ahci,id=host", "ide-hd,bus=host.0")),
    "ide": Controller("ata_piix", ("ide-hd,bus=ide.0",), board="pc"),
    "nvme": Controller("nvme", ("nvme,serial=1",)),
    "megasas": Controller("megaraid_sas", ("megasas-gen2,id=host", "scsi-hd,bus=host.0"), bootable=False),
    "mptsas": Controller("mptsas", ("mptsas1068,id=host", "scsi-hd,bus=host.0,wwn=1"), bootable=False),
    "pvscsi": Controller("vmw_pvscsi", ("pvscsi,id=host", "scsi-hd,bus=host.0"), bootable=False),
    "sd": Controller("sdhci_pci", ("sdhci-pci", "sd-card"), bootable=False),
    "usb": Controller("usb_storage", ("qemu-xhci,id=host", "usb-storage,bus=host.0")),
}
# The module of the kernel for each card of QEMU.
CARDS = {"virtio-net-pci": "virtio_net", "e1000": "e1000", "e1000e": "e1000e", "vmxnet3": "vmxnet3", "rtl8139": "8139cp"}


@dataclasses.dataclass(frozen=True)
class Hardware:
    controller: Controller = CONTROLLERS["virtio"]
    card: str = "virtio-net-pci"
    u_boot: bool = False  # for ARM64, instead of EDK II
    without: tuple[str, ...] = ()  # modules that the kernel refuses to load
    boot_first: bool = True  # False: the boot order in the variables of the firmware applies

    def disk_arguments(self, disk: pathlib.Path) -> list[str]:
        """Returns the arguments of QEMU for the disk.

        A real controller brings its driver for the firmware, and some of QEMU's do not. The firmware then reads the loader from a
        second view of the disk, for which the kernel has no driver. The changes of the loader are lost there.
        """
        *adapters, last = self.controller.devices
        drive = f"if=none,format={'qcow2' if disk.suffix == '.qcow2' else 'raw'},file={disk}"
        devices, drives, without = [*adapters, f"{last},drive=disk"], [f"{drive},id=disk,cache=writeback"], list(self.without)
        if not self.controller.bootable:
            drives.append(f"{drive},id=view,snapshot=on,file.locking=off")
            devices.append("virtio-blk-pci,drive=view")
            without.append("virtio_blk")
        if self.boot_first:
            devices[-1] += ",bootindex=0"
        strings = [f"type=11,value=io.systemd.stub.kernel-cmdline-extra=module_blacklist={',,'.join(without)}"] if without else []
        return [word for option, values in (("-drive", drives), ("-device", devices), ("-smbios", strings))
                for value in values for word in (option, value)]

    def card_arguments(self, network: str) -> list[str]:
        return ["-device", f"{self.card},netdev={network},romfile="]
