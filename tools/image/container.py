"""The root file system of an image as a container: the real systemd, sshd and units start within seconds on the kernel of this
machine. A container has neither loader nor initrd nor partitions; machine.py boots these in QEMU. Needs root."""
import contextlib
import fcntl
import os
import pathlib
import socket
import subprocess
import sys
import time
import uuid

import machine
import roots
import settings_partition

# Arguments: folder of tools, configuration of the DHCP server. The shell stays: as first process of its namespace it takes the
# others with it when it ends.
NETWORK = """set -eu
mount --make-rprivate /
ip link set lo up
ip link add bridge type bridge
ip link set bridge up
ip address add 10.0.2.2/24 dev bridge
mount -t proc proc "$1/proc"
mount -t sysfs -o ro sysfs "$1/sys"
mount -t tmpfs tmpfs "$1/run"
mkdir -p "$1/run/systemd/network" "$1/run/systemd/netif"
chroot "$1" chown systemd-network: /run/systemd/netif
printf %s "$2" >"$1/run/systemd/network/bridge.network"
echo ready
chroot "$1" /usr/lib/systemd/systemd-networkd
"""
DHCP_SERVER = """[Match]
Name=bridge
[Network]
Address=10.0.2.2/24
DHCPServer=yes
IPv6AcceptRA=no
ConfigureWithoutCarrier=yes
[DHCPServer]
PersistLeases=no
"""

# Arguments: folder of tools, image, offset of the root in it, folders over the root, data disk, name, MAC address, then those
# of systemd-nspawn. Its exit code 133 requests a restart.
CONTAINER = """set -eu
tools=$1 image=$2 offset=$3 over=$4 data=$5 name=$6 mac=$7
shift 7
mount --make-rprivate /
if [ ! -e /sys/fs/cgroup/cgroup.procs ]; then
  umount -R /sys/fs/cgroup
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
fi
mkdir -p "/sys/fs/cgroup/$name"
echo $$ >"/sys/fs/cgroup/$name/cgroup.procs"
mount --bind "$tools" "$tools"
mount -t sysfs sysfs "$tools/sys"
mount --rbind /sys/fs/cgroup "$tools/sys/fs/cgroup"
mount --rbind /dev "$tools/dev"
mount -t proc proc "$tools/proc"
mount -t tmpfs tmpfs "$tools/run"
mount -t tmpfs tmpfs "$tools/tmp"
mkdir "$tools/run/systemd" "$tools/tmp/image" "$tools/tmp/root" "$tools/tmp/var"
mount -t erofs -o "ro,loop,offset=$offset" "$image" "$tools/tmp/image"
if [ -n "$over" ]; then
  mount -t overlay -o "ro,lowerdir=$over:$tools/tmp/image" overlay "$tools/tmp/root"
else
  mount --bind "$tools/tmp/image" "$tools/tmp/root"
fi
mount -t ext4 -o loop,noatime "$data" "$tools/tmp/var"
while :; do
  ip link add "$name" type veth peer name "$name-in" address "$mac"
  ip link set "$name" master bridge up
  code=0
  chroot "$tools" systemd-nspawn --quiet --boot --register=no --keep-unit --directory=/tmp/root --read-only --bind=/tmp/var:/var \
    --machine="$name" --network-interface="$name-in:eth0" --resolv-conf=off --timezone=off --link-journal=no --console=pipe \
    "$@" </dev/null || code=$?
  [ "$code" = 133 ] || exit "$code"
  ip link delete "$name" 2>/dev/null || true
done
"""

# From the kernel's ext4.h. The file system writes nothing more, not even its journal.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = (2).to_bytes(4, sys.byteorder)


class Network:
    """A network in its own namespace, so that the interfaces of this machine never change. Like QEMU's user network it is
    10.0.2.0/24 with a DHCP server. Containers have the addresses from 10.0.2.15 on."""

    HOSTS = range(15, 25)

    def __init__(self):
        leases = "".join(f"[DHCPServerStaticLease]\nMACAddress={self.mac(host)}\nAddress=10.0.2.{host}\n" for host in self.HOSTS)
        self.process = subprocess.Popen(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", NETWORK,
                                         "sh", roots.tools(), DHCP_SERVER + leases], stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.proxies = []
        if self.process.stdout.readline() != "ready\n":
            raise AssertionError("the network namespace was not created")

    @staticmethod
    def mac(host):
        """MAC address of 10.0.2.HOST; that of 10.0.2.15 is the one that QEMU uses first."""
        return f"52:54:00:12:34:{0x56 - 15 + host:02x}"

    def command(self, *words):
        """Returns a command that runs in the network."""
        return ["nsenter", f"--net=/proc/{self.process.pid}/ns/net", *map(str, words)]

    def run(self, *words):
        return subprocess.run(self.command(*words), check=True, capture_output=True, text=True).stdout

    def forward(self, host, port):
        """Forwards a new port on loopback of this machine to 10.0.2.HOST, and returns it."""
        script = "LISTEN_PID=$$ LISTEN_FDS=1 exec /usr/lib/systemd/systemd-socket-proxyd 10.0.2.$1:$2"
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            listener.listen()
            self.proxies.append(subprocess.Popen(
                ["bash", "-c", f'exec 3<&{listener.fileno()}; exec "$@"', "bash",
                 *self.command("chroot", roots.tools(), "sh", "-c", script, "sh", host, port)],
                pass_fds=[listener.fileno()], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            return listener.getsockname()[1]

    def end(self):
        for process in [*self.proxies, self.process]:
            process.kill()
            process.wait()


class Container(machine.Machine):
    """One container at a time over one data disk, with the interface of a virtual machine. `files` are settings that the first
    start imports; the files of the folders `over` replace those of the image."""

    def __init__(self, image, folder, network, host=15, files=(), over=(), size="1G", ports=(22, 1883, 8883)):
        credentials = {f"posthouse.{file.name.removeprefix('posthouse.')}": file.read_text() for file in map(pathlib.Path, files)}
        super().__init__(image, folder, ports={port: network.forward(host, port) for port in ports}, credentials=credentials)
        self.network, self.host, self.over = network, host, over
        self.name = f"ph{network.process.pid}-{host}"
        # The DHCP server gives an address to one machine ID only.
        self.uuid = uuid.uuid5(uuid.NAMESPACE_DNS, self.name).hex
        self.data = self.folder / "data.ext4"
        with open(self.data, "wb") as file:
            file.truncate(int(size[:-1]) << {"M": 20, "G": 30}[size[-1]])
        subprocess.run(["mkfs.ext4", "-q", "-L", "posthouse-data", self.data], check=True)

    def command(self):
        offset = 0
        if not self.disk.name.endswith(".root.raw"):
            offset = next(first for label, first, _ in settings_partition.partitions(self.disk)
                          if label.startswith("posthouse_") and not label.endswith("_verity"))
        options = [f"--set-credential={name}:{value}" for name, value in self.credentials.items()]
        return self.network.command(
            "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", CONTAINER, "sh", roots.tools(), self.disk, offset,
            ":".join(map(str, self.over)), self.data, self.name, self.network.mac(self.host), f"--uuid={self.uuid}", *options)

    def start(self):
        self.starts += 1
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.started_at = time.monotonic()
        self.wait(self.leader, "the container's first process", 30)
        return self

    def leader(self):
        """Returns the process ID of the container's systemd, or None."""
        waiting = [self.process.pid]
        for process in waiting:
            with contextlib.suppress(OSError):
                status = pathlib.Path(f"/proc/{process}/status").read_text()
                if "Name:\tsystemd\n" in status and status.partition("NSpid:")[2].split("\n")[0].split()[2:] == ["1"]:
                    return process
                for children in pathlib.Path(f"/proc/{process}/task").glob("*/children"):
                    waiting += map(int, children.read_text().split())
        return None

    def run(self, command, limit=60, check=True):
        """Runs a command as root in the container and returns its output."""
        leader = self.leader()
        if not leader:
            raise AssertionError(f"the container does not run: {command}")
        done = subprocess.run(["nsenter", "--target", str(leader), "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--root",
                               "--wd", "/bin/sh", "-c", command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=limit, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})
        text = done.stdout.decode(errors="replace")
        if check and done.returncode:
            raise AssertionError(f"{command}: exit code {done.returncode}\n{text}")
        return text.strip()

    def restart(self, limit=60):
        before = self.boot_id()
        self.run("systemctl reboot")
        self.wait(lambda: self.boot_id() not in ("", before), "a restart", self.seconds() + limit)

    def boot_id(self):
        """Identifies the current start; the kernel's own boot ID never changes in a container."""
        leader = self.leader()
        return f"{leader}" if leader else ""

    def power_cut(self):
        """Ends all processes at once. As with a power cut, data that were written but not synced are lost."""
        if self.process and (leader := self.leader()):
            data = os.open(pathlib.Path("/proc", str(leader), "root", "var"), os.O_RDONLY)
            fcntl.ioctl(data, EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)
            os.close(data)
        super().power_cut()
        with contextlib.suppress(subprocess.CalledProcessError):
            self.network.run("ip", "link", "delete", self.name)
        while subprocess.run(["losetup", "--associated", self.data], capture_output=True, check=True).stdout:
            time.sleep(0.05)
        for line in pathlib.Path("/proc/mounts").read_text().splitlines():
            if line.split()[2] == "cgroup2":
                for folder, _, _ in os.walk(f"{line.split()[1]}/{self.name}", topdown=False):
                    with contextlib.suppress(OSError):
                        os.rmdir(folder)
