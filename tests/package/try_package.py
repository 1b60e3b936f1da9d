#!/usr/bin/env python3
"""Installs a package in a clean Debian system, uses the broker, upgrades, removes and purges it.

`tools/debian.sh RELEASE try PACKAGE` runs this as root in a mount namespace of its own: try_package.py ROOT PACKAGE. ROOT
stays as it is; all changes go to an overlay in memory. There is no systemd as process 1, so the test starts the service's
command with the user, groups and capabilities of the unit, in a network namespace with nothing but loopback."""
import ctypes
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

CLONE_NEWNET = 0x40000000
CONFIG = "etc/posthouse/posthouse.toml"


def run(*command, **more):
    done = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600,
                          **more)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: exit {done.returncode}\n{done.stdout}"
    return done.stdout


class System:
    """A writable copy of a Debian root."""

    def __init__(self, lower):
        run("mount", "--make-rprivate", "/")
        self.base = pathlib.Path(tempfile.mkdtemp(prefix="posthouse-package-"))
        run("mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", self.base)
        for name in ("upper", "work", "root"):
            (self.base / name).mkdir()
        self.root = self.base / "root"
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={self.base}/upper,workdir={self.base}/work",
            self.root)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        run("mount", "--rbind", "/dev", self.root / "dev")
        shutil.copy("/etc/resolv.conf", self.root / "etc/resolv.conf")

    def close(self):
        run("umount", "--recursive", "--lazy", self.base)
        self.base.rmdir()

    def call(self, *command):
        return run("chroot", self.root, "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8",
                   "DEBIAN_FRONTEND=noninteractive", *command)

    def apt(self, *arguments):
        return self.call("apt-get", "-q", "-y", "--no-install-recommends", *arguments)

    def service(self):
        """The process of the unit, as systemd would start it."""
        unit = (self.root / "usr/lib/systemd/system/posthouse.service").read_text()
        of = {key: value for key, value in re.findall(r"^(\w+)=(.*)$", unit, re.M)}
        capabilities = ",".join("+" + name.lower().removeprefix("cap_") for name in of["AmbientCapabilities"].split())
        run_directory = self.root / "run" / of["RuntimeDirectory"]
        run_directory.mkdir(exist_ok=True)
        self.call("chown", f"{of['User']}:{of['Group']}", "/" + str(run_directory.relative_to(self.root)))
        return subprocess.Popen(
            ["chroot", str(self.root), "env", "-i", f"RUNTIME_DIRECTORY=/run/{of['RuntimeDirectory']}", "setpriv",
             f"--reuid={of['User']}", f"--regid={of['Group']}", "--init-groups", f"--inh-caps={capabilities}",
             f"--ambient-caps={capabilities}", "--no-new-privs", *of["ExecStart"].split()],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def loopback_only():
    """Moves this process, and the processes that it starts from now on, into a network of its own."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "unshare")
    run("ip", "link", "set", "lo", "up")


def use_broker(system):
    """A retained message survives an orderly restart of the service."""
    client = ["-h", "127.0.0.1", "-p", "1883", "-t", "greeting", "-q", "1"]
    for start in (1, 2):
        service = system.service()
        try:
            for _ in range(100):
                publish = subprocess.run(["mosquitto_pub", *client, *(["-r", "-m", "hello"] if start == 1 else ["-m", "again"])],
                                         capture_output=True, timeout=30)
                if publish.returncode == 0 or service.poll() is not None:
                    break
                time.sleep(0.1)
            assert publish.returncode == 0, f"no broker on loopback: {publish.stderr}\n{service.poll()}"
            assert run("mosquitto_sub", *client, "-C", "1", "-W", "20") == "hello\n"
            status = system.call("posthouse", "status", "--json")
            assert '"mqtt"' in status, status
        finally:
            service.send_signal(signal.SIGTERM)
            output = service.communicate(timeout=60)[0]
        assert service.returncode == 0, output


def use_syslog_port(system):
    """The user of the service receives at port 514."""
    config = system.root / CONFIG
    before = config.read_text()
    config.write_text('''
        input = [{ name = "devices", protocol = "syslog", bind = "127.0.0.1:514" }]
        receiver = { dir = "/var/lib/posthouse/events" }
        route = [{ name = "all", to = ["files"] }]''')
    service = system.service()
    try:
        for _ in range(100):
            run("logger", "--udp", "-n", "127.0.0.1", "-P", "514", "hello")
            chunks = list(system.root.glob("var/lib/posthouse/events/devices/devices-*"))
            if any(b"hello" in chunk.read_bytes() for chunk in chunks) or service.poll() is not None:
                break
            time.sleep(0.1)
        assert "hello" in system.call("posthouse", "events", "read", "devices")
    finally:
        service.send_signal(signal.SIGTERM)
        output = service.communicate(timeout=60)[0]
        config.write_text(before)
    assert service.returncode == 0, output


def check_manual(folder):
    """The package has each file that one of its pages links to."""
    targets = [page.parent / link for page in folder.rglob("*.md")
               for link in re.findall(r"\]\(([^):# ]+)[#)]", page.read_text())]
    assert len(targets) > 100 and [path for path in targets if not path.is_file()] == []


def check(system, package):
    root = system.root
    shutil.copy(package, root / "srv/posthouse.deb")
    system.apt("update")
    system.apt("install", "/srv/posthouse.deb")
    first = (root / CONFIG).read_text()
    stat = (root / CONFIG).stat()
    assert stat.st_mode & 0o777 == 0o640 and stat.st_uid == 0 and stat.st_gid != 0
    assert "valid" in system.call("posthouse", "config", "check", "/" + CONFIG)
    assert (root / "usr/share/bash-completion/completions/posthouse").read_text().endswith("-F _posthouse posthouse\n")
    assert (root / "etc/systemd/system/multi-user.target.wants/posthouse.service").is_symlink()
    check_manual(root / "usr/share/doc/posthouse")
    loopback_only()
    use_broker(system)
    use_syslog_port(system)
    print("installed: the broker answers on loopback, and syslog at port 514")

    changed = first + '\n[log]\nlevel = "warn"\n'
    (root / CONFIG).write_text(changed)
    (root / "var/spool/posthouse/clicks").mkdir()
    (root / "var/spool/posthouse/clicks/1.log").write_text("not delivered yet\n")
    system.call("dpkg", "--install", "/srv/posthouse.deb")
    assert (root / CONFIG).read_text() == changed
    print("upgraded: the configuration of the administrator is unchanged")

    system.apt("remove", "posthouse")
    assert not (root / "usr/bin/posthouse").exists()
    assert (root / CONFIG).read_text() == changed
    assert (root / "var/spool/posthouse/clicks/1.log").exists() and list((root / "var/lib/posthouse").iterdir())
    system.call("dpkg", "--install", "/srv/posthouse.deb")
    assert (root / CONFIG).read_text() == changed
    print("removed and installed again: configuration and data are unchanged")

    system.apt("purge", "posthouse")
    left = [place for place in ("etc/posthouse", "usr/share/posthouse") if (root / place).exists()]
    left += (root / "etc/systemd/system").rglob("posthouse*")
    assert not left, left
    assert (root / "var/spool/posthouse/clicks/1.log").exists() and list((root / "var/lib/posthouse").iterdir())
    print("purged: only the data is left")


def main():
    system = System(sys.argv[1])
    try:
        check(system, sys.argv[2])
    finally:
        system.close()


main()
