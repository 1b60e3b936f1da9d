"""The page of the devices in images/hardware.toml."""
import itertools

import hardware
from pages import NOTICE, table

HEAD = """# Hardware

The [appliance](../appliance.md) needs UEFI, and a disk with sectors of 512 bytes. It has Debian's drivers for all wired
network cards, and for all controllers of local disks, MMC and USB. [drivers.conf](../../images/mkosi.conf.d/drivers.conf) lists
the exceptions, such as Fibre Channel. The image has firmware only for the cards of this page and the Raspberry Pi,
with the licences in `/usr/share/licenses`.
The image for x86-64 also has microcode for AMD and Intel, except for Intel's server processors since
Ice Lake. Keep the firmware of those servers up to date.

## Common machines

None of these was tried. The table follows from their firmware and from the drivers below.

| machine | result |
| --- | --- |
| mini PCs with an Intel N100 | should boot. Turn off Secure Boot, or [sign the image](../appliance.md#secure-boot) |
| industrial x86 PCs | should boot with a 64-bit UEFI. \
Some with Bay Trail have only a 32-bit one, for which the image has no loader |
| PC Engines APU | does not boot as shipped, because its firmware has only a BIOS. It needs a firmware with UEFI |
| NanoPi R4S, R5S and R6S | should boot after you [add the board's U-Boot](appliance.md#other-arm64-boards) |
| Raspberry Pi 4 and Compute Module 4 | should boot [as flashed](appliance.md#raspberry-pi-4-and-compute-module-4) |
| Raspberry Pi 5 | does not boot: the image lacks its device tree, \
and Linux 6.12 has no driver for the chip with its Ethernet and USB ports |
| Siemens IOT2050 | unknown. Its U-Boot can start UEFI programs, but no test looks for its drivers, \
and its Ethernet ports need firmware that the image lacks |

## Drivers

| state | meaning |
| --- | --- |
| booted | a test starts the image for x86-64 with QEMU's emulation of this device |
| driver present | a test finds the driver for this ID in the image. No such machine was tried |

If the start finds no disk within 30 s, or no network card, the console lists the devices without a driver.
"""


def text() -> str:
    out = NOTICE + HEAD
    for (title, architectures), devices in itertools.groupby(hardware.devices(), lambda one: (one.group, one.architectures)):
        rows = [(one.name, one.machines, f"`{one.id}`", f"`{one.module}`", "booted" if one.booted else "driver present")
                for one in devices]
        out += f"\n## {title}\n\nFor {' and '.join(architectures).replace('arm64', 'ARM64')}.\n\n"
        out += table(("device", "found in", "ID", "driver", "state"), rows)
    return out
