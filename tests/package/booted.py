"""Boots a Debian root with systemd-nspawn, so that the package's scripts and units run as on a machine. Needs root, and a mount
namespace of its own. The container has no network but loopback."""
import contextlib
import os
import pathlib
import subprocess
import time

PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
# Arguments: the root, an empty folder, and the name of a control group. The first mount omits those below the root.
BOOT = """mount --bind "$1" "$2"
mount -t tmpfs tmpfs /run
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir "/sys/fs/cgroup/$3"
echo $$ >"/sys/fs/cgroup/$3/cgroup.procs"
exec systemd-nspawn --quiet --boot --register=no --keep-unit --private-network --directory="$2" --machine="$3" \
  --resolv-conf=off --timezone=off --link-journal=no --console=pipe
"""


class Booted:
    def __init__(self, process):
        self.process = process

    def leader(self):
        """Returns the process ID of the container's systemd, or None."""
        assert self.process.poll() is None, "systemd-nspawn has ended"
        for child in pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                if pathlib.Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    return child
        return None

    def run(self, command, check=True):
        """Runs a command of the shell as root in the container, and returns its output."""
        done = subprocess.run(["nsenter", "--target", self.leader(), "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup",
                               "--root", "--wd", "sh", "-ec", command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=600,
                              env={"PATH": PATH, "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"})
        assert not check or done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}"
        return done.stdout.strip()

    def wait(self, condition, what):
        end = time.monotonic() + 120
        while not condition():
            assert time.monotonic() < end, f"{what}\n{self.run('journalctl --lines=60', check=False) if self.leader() else ''}"
            time.sleep(0.2)


def remove_control_group(name):
    for line in pathlib.Path("/proc/mounts").read_text().splitlines():
        if line.split()[2] == "cgroup2":
            for folder, _, _ in os.walk(f"{line.split()[1]}/{name}", topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(folder)


@contextlib.contextmanager
def boot(root):
    folder = root.with_name("booted")
    folder.mkdir()
    name = root.parent.name.replace("_", "x")
    process = subprocess.Popen(["unshare", "--mount", "sh", "-ec", BOOT, "sh", root, folder, name], stdin=subprocess.DEVNULL,
                               stdout=subprocess.DEVNULL)
    try:
        host = Booted(process)
        host.wait(lambda: host.leader() and host.run("systemctl is-active multi-user.target", check=False) == "active", "boot")
        yield host
    finally:
        process.terminate()  # an orderly shutdown
        process.wait(120)
        remove_control_group(name)
