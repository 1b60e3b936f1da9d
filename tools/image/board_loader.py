"""Leaves room for U-Boot in front of the partitions of the ARM64 image.

The boot ROMs of Rockchip and i.MX 8M read the board's loader from 32 KiB on, and Rockchip's parts end at 16 MiB. systemd-repart
always begins at 1 MiB. The room is no partition, so machines of all releases have the same partitions and take the same updates.
"""
import os
import pathlib
import re
import subprocess

import settings_partition

END = 16 << 20  # kBoardLoaderEnd of appliance/host/update/bootable_disk.h


def make_room(image: pathlib.Path) -> None:
    """Moves all partitions of a raw image, so that the first one begins at END. Their contents and IDs stay."""
    first = min(start for _, start, _ in settings_partition.partitions(image))
    sectors = (END - first) // settings_partition.SECTOR
    table = subprocess.run(["sfdisk", "--dump", image], stdout=subprocess.PIPE, text=True, check=True).stdout
    table = re.sub(r"^(device|last-lba):.*\n", "", table, flags=re.M)
    table = re.sub(r"^.* : start= *(\d+)", lambda row: f"start={int(row[1]) + sectors}", table, flags=re.M)
    moved = image.with_name("moved.raw")
    moved.unlink(missing_ok=True)
    subprocess.run(["dd", f"if={image}", f"of={moved}", f"skip={first}", f"seek={END}", "iflag=skip_bytes", "oflag=seek_bytes",
                    "bs=64K", "conv=sparse", "status=none"], check=True)
    subprocess.run(["sfdisk", "--quiet", "--no-tell-kernel", "--wipe=never", "--wipe-partitions=never", moved], input=table,
                   text=True, check=True)
    os.replace(moved, image)
