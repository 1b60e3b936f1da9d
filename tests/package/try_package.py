#!/usr/bin/env python3
"""Tests a package in a clean Debian system: try_package.py ROOT PACKAGE PREVIOUS.

`tools/debian.sh RELEASE try PACKAGE` runs this as root, with mounts and processes of its own. ROOT stays as it is; all changes go to
an overlay in memory. One copy is booted, upgraded from PREVIOUS, the package of the previous release, and rolled back. In another
one, the package is installed, used, removed and purged. That one has no systemd as process 1, so the test starts the service's
command with the user, groups and capabilities of the unit, in a network namespace with nothing but loopback."""
import contextlib
import ctypes
import gzip
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import booted  # noqa: E402
from harness import kafka  # noqa: E402
from harness.waiting import wait_until  # noqa: E402

CLONE_NEWNET = 0x40000000
CONFIG = "etc/posthouse/posthouse.toml"
BUNDLED = "/usr/lib/posthouse/lib/"
AGENT = """agent = { dir = "/var/spool/posthouse" }
receiver = { dir = "/var/lib/posthouse/events" }
route = [{ name = "all", to = ["files"] }]"""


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
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")  # Debian's installer writes it, and no package does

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


def use_kafka(system):
    """A line reaches Kafka. Returns the libraries that the service has loaded by then."""
    config, broker = system.root / CONFIG, kafka.NumberingBroker("orders")
    before = config.read_text()
    config.write_text(f'''
        agent = {{ dir = "/var/spool/posthouse" }}
        upstream = [{{ name = "kafka", protocol = "kafka", addresses = ["kafka://localhost:{broker.port}"], compress = "none" }}]
        route = [{{ name = "orders", to = ["kafka"] }}]''')
    (system.root / "var/spool/posthouse/orders.log").write_text("the first order\n")
    service = system.service()
    try:
        wait_until(lambda: any(b"the first order" in batch for batch in broker.batches) or service.poll() is not None, 60, "a record")
        maps = pathlib.Path(f"/proc/{service.pid}/maps").read_text().replace(str(system.root), "")
        assert "librdkafka" not in system.call("posthouse", "config", "check", "/" + CONFIG)  # a note about its crashes
    finally:
        service.send_signal(signal.SIGTERM)
        output = service.communicate(timeout=60)[0]
        config.write_text(before)
        broker.end()
    assert service.returncode == 0, output
    return set(re.findall(r" (/\S+\.so\S*)$", maps, re.M))


def check_libraries(system, loaded):
    """On Debian 12 all libraries are the package's own, and on Debian 13 only librdkafka is."""
    own = {path for path in loaded if path.startswith(BUNDLED)}
    kafka_library = {f"{BUNDLED}librdkafka.so.1"}
    on_debian_12 = (system.root / "etc/debian_version").read_text().startswith("12.")
    assert kafka_library < loaded and own == (loaded if on_debian_12 else kafka_library), loaded
    notices = (system.root / "usr/share/doc/posthouse/copyright").read_text()
    assert "== librdkafka1\n" in notices and "== preact\n" in notices and ("== libc6\n" in notices) == on_debian_12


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
    assert b".TH " in gzip.decompress((root / "usr/share/man/man1/posthouse.1.gz").read_bytes())
    check_manual(root / "usr/share/doc/posthouse")
    loopback_only()
    use_broker(system)
    use_syslog_port(system)
    check_libraries(system, use_kafka(system))
    print("installed: the broker answers on loopback, syslog at port 514, and a line reaches Kafka")

    changed = first + '\n[log]\nlevel = "warn"\n'
    (root / CONFIG).write_text(changed)
    (root / "var/spool/posthouse/clicks").mkdir()
    (root / "var/spool/posthouse/clicks/1.log").write_text("not delivered yet\n")
    system.call("dpkg", "--install", "/srv/posthouse.deb")
    assert (root / CONFIG).read_text() == changed
    print("installed again: the configuration of the administrator is unchanged")

    system.apt("remove", "posthouse")
    assert not (root / "usr/bin/posthouse").exists()
    assert (root / CONFIG).read_text() == changed
    assert (root / "var/spool/posthouse/clicks/1.log").exists() and list((root / "var/lib/posthouse").iterdir())
    system.call("dpkg", "--install", "/srv/posthouse.deb")
    assert (root / CONFIG).read_text() == changed
    print("removed and installed again: configuration and data are unchanged")

    system.apt("purge", "posthouse")
    left = [place for place in ("etc/posthouse", "usr/lib/posthouse", "usr/share/posthouse") if (root / place).exists()]
    left += (root / "etc/systemd/system").rglob("posthouse*")
    assert not left, left
    assert (root / "var/spool/posthouse/clicks/1.log").exists() and list((root / "var/lib/posthouse").iterdir())
    print("purged: only the data is left")


def write_lines(host, last):
    """Another user appends the hundred numbers up to `last`."""
    host.run("setpriv --reuid=nobody --regid=posthouse-spool --clear-groups sh -c "
             f"'cd /var/spool/posthouse; mkdir -p clicks; seq {last - 99} {last} >>clicks/1.log'")


def wait_for_lines(host, last):
    """All numbers from 1 on must be there once."""
    expected = [str(number) for number in range(1, last + 1)]
    host.wait(lambda: host.run("posthouse events read clicks", check=False).split() == expected, f"{last} lines")


def switch(host, package, last):
    """Installs a package while lines arrive, and checks that the service and the fleet's agent then run its program."""
    write_lines(host, last - 100)
    host.run(f"apt-get -qy --no-install-recommends --allow-downgrades install {package}; apt-get -qy autoremove --purge")
    assert host.run("posthouse version").split()[1] == host.run(f"dpkg-deb --field {package} Version").partition("+")[0]
    for unit in ("posthouse", "posthouse-fleet"):
        assert host.run(f"readlink /proc/$(systemctl show --value -p MainPID {unit})/exe") == host.run("realpath /usr/bin/posthouse")
    write_lines(host, last)
    wait_for_lines(host, last)
    assert "posthouse" not in host.run("systemctl --failed")


def check_upgrade(system, package, previous):
    system.apt("update")
    system.apt("install", "systemd-sysv", "dbus")
    for name, file in (("previous", previous), ("new", package)):
        shutil.copy(file, system.root / f"srv/{name}.deb")
        system.apt("install", "--download-only", f"/srv/{name}.deb")
    administrator = "setpriv --reuid=nobody --regid=posthouse --groups=posthouse-admin posthouse"
    with booted.boot(system.root) as host:
        host.run("sed -i 's/^\\(passwd\\|group\\): *files/\\1: compat/' /etc/nsswitch.conf")  # as on a system from Debian 9
        host.run("apt-get -qy --no-install-recommends install /srv/previous.deb")
        host.run(f"echo '{AGENT}' | {administrator} config apply; {administrator} config confirm")
        write_lines(host, 100)
        wait_for_lines(host, 100)
        config = host.run(f"cat /{CONFIG}")

        switch(host, "/srv/new.deb", 300)
        assert host.run(f"cat /{CONFIG}") == config
        assert host.run("SSH_ORIGINAL_COMMAND=version /usr/bin/posthouse ssh") == host.run("posthouse version")
        print("upgraded from the previous release: the service has restarted, and has each line once")

        host.run(f"echo '{AGENT}\nlog = {{ level = \"warn\" }}' | {administrator} config apply --confirm 5s")
        assert "warn" in host.run(f"cat /{CONFIG}")
        host.wait(lambda: host.run(f"cat /{CONFIG}") == config, "the rollback of an unconfirmed change")
        print("the root helper applies a configuration, and its timer rolls it back")

        switch(host, "/srv/previous.deb", 500)
        print("rolled back to the previous release: it has each line once")


def main():
    root, package, previous = sys.argv[1:]
    with contextlib.closing(System(root)) as system:
        check_upgrade(system, package, previous)
    with contextlib.closing(System(root)) as system:
        check(system, package)  # last, because it leaves the network


main()
