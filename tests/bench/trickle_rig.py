"""For trickle.py: a gateway and a datacenter, joined by a veth pair, with disks whose writes the kernel counts. Needs root.

A Rig moves its process into new namespaces for network and mounts, so the kernel removes everything when the process ends.
"""
import os
import pathlib
import subprocess

from harness import namespaces

CLONE_NEWNS = 0x20000
GATEWAY, DATACENTER = "198.18.0.1", "198.18.0.2"  # of the range for benchmarks, RFC 2544
MAC = {GATEWAY: "02:00:00:00:00:01", DATACENTER: "02:00:00:00:00:02"}
ETHERNET_HEADER = 14
SECTOR = 512


def run(*command):
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


class Flash:
    """ext4 on a loop device of 8 GB, mounted as on the appliance."""

    def __init__(self, stack, path):
        self.path = path
        image = path.with_suffix(".image")
        path.mkdir()
        run("truncate", "--size=8GB", image)
        # Otherwise the kernel writes these tables during the measurement.
        run("mkfs.ext4", "-q", "-b", 4096, "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
        run("mount", "-o", "loop,noatime,lazytime", image, path)
        stack.callback(run, "umount", "--lazy", path)

    def counts(self):
        """Returns the bytes written and the flushes. Dirty pages count, since the kernel writes them anyway."""
        run("sync", "--file-system", self.path)
        device = self.path.stat().st_dev
        fields = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
        return int(fields[6]) * SECTOR, int(fields[15])


class Rig:
    """The caller is on the gateway, except in `with rig.datacenter()`."""

    def __init__(self, net, stack):
        self.net, self.stack = net, stack
        namespaces.check(namespaces.LIBC.unshare(CLONE_NEWNS | namespaces.CLONE_NEWNET))
        run("mount", "--make-rprivate", "/")
        # With the images in memory, rows that run at the same time do not wait for each other's syncs.
        run("mount", "-t", "tmpfs", "tmpfs", net.folder)
        stack.callback(run, "umount", "--lazy", net.folder)
        with namespaces.entered(None):
            self.far = namespaces.open_current()
        namespaces.ip(f"link add wan type veth peer name wan netns /proc/{os.getpid()}/fd/{self.far.fileno()}")
        self.configure(GATEWAY, DATACENTER)
        with self.datacenter():
            self.configure(DATACENTER, GATEWAY)

    @staticmethod
    def configure(own, other):
        """Without ARP, IPv6 and segmentation offload, the counters of the interface are those of a carrier's bill."""
        ipv6 = pathlib.Path("/proc/sys/net/ipv6/conf/wan/disable_ipv6")
        if ipv6.exists():
            ipv6.write_text("1")
        namespaces.ip("link set lo up", f"link set wan address {MAC[own]} gso_max_segs 1 up", f"address add {own}/30 dev wan",
                      f"neighbour add {other} lladdr {MAC[other]} nud permanent dev wan")

    def datacenter(self):
        return namespaces.entered(self.far)

    def flash(self, name):
        return Flash(self.stack, self.net.folder / f"{name}-flash")

    @staticmethod
    def ip_bytes():
        """Returns the sum of both directions."""
        rows = pathlib.Path("/proc/thread-self/net/dev").read_text()
        fields = [int(field) for field in rows.partition("wan:")[2].split()[:16]]
        return fields[0] + fields[8] - ETHERNET_HEADER * (fields[1] + fields[9])
