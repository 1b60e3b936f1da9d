"""Hosts in network namespaces on one bridge, with cuts between them. It needs root and iproute2.

The namespaces have no names, and the bridge is in one of them. The kernel therefore removes all of it when the last
process has ended. The caller's namespace gets one interface, over which it reaches each host at any time.
"""
import contextlib
import ctypes
import functools
import os
import shutil
import subprocess

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
UNUSED_MAC = "02:00:00:00:00:ff"


@functools.cache
def available():
    probe = ["unshare", "--net", "sh", "-c", "ip link add type bridge && ip link add type veth"]
    return bool(shutil.which("unshare")) and subprocess.run(probe, capture_output=True).returncode == 0


def ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True, capture_output=True)


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), "network namespace: " + os.strerror(ctypes.get_errno()))


def open_current():
    return open("/proc/thread-self/ns/net", "rb")


@contextlib.contextmanager
def entered(namespace):
    """Moves this thread into the namespace, or into a new one with loopback for None. Processes that it starts stay there."""
    with open_current() as before:
        check(LIBC.setns(namespace.fileno(), CLONE_NEWNET) if namespace else LIBC.unshare(CLONE_NEWNET))
        try:
            if not namespace:
                ip("link set lo up")
            yield
        finally:
            check(LIBC.setns(before.fileno(), CLONE_NEWNET))


class Namespaces:
    def __init__(self, names):
        self.hosts, self.addresses, self.cuts = {}, {}, set()
        with entered(None):
            self.switch = open_current()
        switch = f"/proc/{os.getpid()}/fd/{self.switch.fileno()}"
        subnet = self.connect_caller(switch)
        for number, name in enumerate(names, 1):
            self.addresses[name] = f"{subnet}.{10 + number}"
            with entered(None):
                self.hosts[name] = open_current()
                ip(f"link add eth0 type veth peer name port{number} netns {switch}",
                   f"address add {self.addresses[name]}/24 dev eth0", "link set eth0 up")
        with entered(self.switch):
            ip("link add switch up type bridge", *(f"link set port{n} master switch up" for n in range(len(names) + 1)))

    @staticmethod
    def connect_caller(switch):
        """Returns a free subnet of the range for benchmarks (RFC 2544). The name of the interface reserves it."""
        for number in range(256):
            try:
                ip(f"link add posthouse{number} type veth peer name port0 netns {switch}")
            except subprocess.CalledProcessError:
                continue
            ip(f"address add 198.18.{number}.1/24 dev posthouse{number}", f"link set posthouse{number} up")
            return f"198.18.{number}"
        raise AssertionError("no free subnet")

    def inside(self, name):
        return entered(self.hosts[name])

    def renumber(self, name):
        """Gives the host a new address, and returns it. The other hosts' packets to the old one vanish."""
        old = self.addresses[name]
        subnet = old.rpartition(".")[0]
        self.addresses[name] = f"{subnet}.{1 + max(int(each.rpartition('.')[2]) for each in self.addresses.values())}"
        with self.inside(name):
            ip(f"address delete {old}/24 dev eth0", f"address add {self.addresses[name]}/24 dev eth0")
        return self.addresses[name]

    def cut(self, source, to):
        """Discards the packets of one direction, without an error at either end."""
        with self.inside(source):
            ip(f"neighbour replace {self.addresses[to]} lladdr {UNUSED_MAC} nud permanent dev eth0")
        self.cuts.add((source, to))

    def heal(self, *cuts):
        """Ends these cuts, each a pair of names, or all of them."""
        for source, to in cuts or list(self.cuts):
            self.cuts.remove((source, to))
            with self.inside(source):
                ip(f"neighbour delete {self.addresses[to]} dev eth0")

    def end(self):
        for namespace in (self.switch, *self.hosts.values()):
            namespace.close()
