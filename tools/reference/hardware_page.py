"""The page of the devices in images/hardware.toml."""
import itertools

import hardware
from pages import NOTICE, table

HEAD = """# Hardware

The [appliance](../appliance.md) needs UEFI, and a disk with sectors of 512 bytes. It has Debian's drivers for all wired
network cards, and for all controllers of local disks, MMC and USB. [drivers.conf](../../images/mkosi.conf.d/drivers.conf) lists
the exceptions, such as Fibre Channel. The image has firmware only for the cards of this page, with the licences in
`/usr/share/licenses`.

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
