#!/usr/bin/env python3
"""Tests portable archives, as root: try_portable.py ARCHIVE...

Each program runs tests/integration/test_portable.py, that for ARM64 in QEMU. The archive for x86-64 is also installed, used,
upgraded and removed in a booted Debian 11. Its systemd 247 and glibc 2.31 are older than those of RHEL 9 and Ubuntu 22.04."""
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools/image"))
import container  # noqa: E402
import foreign  # noqa: E402
import roots  # noqa: E402

MERGED_USR = 'for name in bin sbin lib lib64; do mkdir -p "$1/usr/$name"; ln -s "usr/$name" "$1/$name"; done'  # as on both
AGENT = """agent = { dir = "/var/spool/posthouse" }
receiver = { dir = "/var/lib/posthouse/events" }
route = [{ name = "all", to = ["files"] }]"""


def old_system():
    image = roots.CACHE / "debian-11.root.raw"
    if not image.exists():
        tools = roots.tools()
        with tempfile.TemporaryDirectory(dir=roots.CACHE) as folder:
            subprocess.run(["mmdebstrap", "--quiet", "--mode=root", "--variant=apt", "--include=systemd-sysv,dbus",
                            f"--setup-hook={MERGED_USR}", "--dpkgopt=force-unsafe-io",
                            *(f"--aptopt={option}" for option in roots.apt_options()),
                            "bullseye", f"{folder}/root", roots.sources()[0].split()[2]], check=True)
            roots.run_in(tools, ["mkfs.erofs", "--quiet", "/old/image", "/old/root"], [(folder, "/old", True)])
            os.rename(f"{folder}/image", image)
    return image


class Host(container.Container):
    def command(self):
        return [*super().command(), "--volatile=overlay"]

    def deliver(self, last):
        """Another user appends the hundred numbers up to `last`. All numbers from 1 on must be there once."""
        self.run("setpriv --reuid=nobody --regid=posthouse-spool --clear-groups sh -c "
                 f"'cd /var/spool/posthouse; mkdir -p clicks; seq {last - 99} {last} >>clicks/1.log'")
        expected = [str(number) for number in range(1, last + 1)]
        self.wait(lambda: self.run("posthouse events read clicks", check=False).split() == expected, "the lines",
                  self.seconds() + 120)


def check(host, archive):
    host.wait(lambda: host.run("systemctl is-active multi-user.target", check=False) == "active", "systemd", 120)
    pathlib.Path("/proc", str(host.leader()), "root", "srv/archive").write_bytes(archive.read_bytes())
    host.run("mkdir -p /etc/pki/tls/certs && echo authorities >/etc/pki/tls/certs/ca-bundle.crt")
    host.run("umask 077; mkdir '/srv/a b' && tar -xf /srv/archive --no-same-permissions --strip-components=1 -C '/srv/a b'")
    install = "'/srv/a b/install.sh'"
    print(host.run(install, limit=300))
    assert host.run("cat /etc/ssl/certs/ca-certificates.crt") == "authorities"
    administrator = "setpriv --reuid=nobody --regid=posthouse --groups=posthouse-admin posthouse"
    host.run(f"echo '{AGENT}' | {administrator} config apply && {administrator} config confirm", limit=300)
    host.deliver(100)
    daemon = "systemctl show --value -p MainPID posthouse"
    before = host.run(daemon)
    assert host.run(f"grep '[.]so' /proc/{before}/maps | grep -v /opt/posthouse/lib/", check=False) == ""
    print("installed: the root helper applies a configuration, and the agent delivers with the archive's libraries")

    host.run("cp -a '/srv/a b' /srv/damaged && truncate --size=4096 /srv/damaged/bin/posthouse")
    assert "nothing was changed" in host.run("! /srv/damaged/install.sh") and host.run(daemon) == before
    host.run(f"systemctl disable --now posthouse-fleet && {install} && ! systemctl is-enabled posthouse-fleet", limit=300)
    assert host.run(daemon) not in ("0", before)
    host.deliver(200)
    assert "posthouse" not in host.run("systemctl --failed")
    print("upgraded: a damaged archive is refused, and the administrator's choices stay")

    host.run("/opt/posthouse/install.sh --remove && ! systemctl is-active posthouse", limit=300)
    assert host.run("find /opt /usr /etc/systemd -iname '*posthouse*'") == ""
    assert "another installation" in host.run(f"touch /usr/bin/posthouse && ! {install} && rm /usr/bin/posthouse")
    host.run(install, limit=300)
    host.deliver(300)
    print("removed and installed again: configuration and data are unchanged")


def try_install(archive):
    image, network = old_system(), container.Network()
    try:
        with tempfile.TemporaryDirectory() as folder:
            host = Host(image, folder, network, ports=(1883,))
            try:
                check(host.start(), archive)
            finally:
                host.power_cut()
    finally:
        network.end()


def main():
    for archive in (pathlib.Path(name).resolve() for name in sys.argv[1:]):
        architecture = archive.name.removesuffix(".tar.gz").rpartition("_")[2]
        with foreign.programs(architecture):
            # The fixtures require a program of this machine, which these tests never run.
            subprocess.run([sys.executable, "-m", "pytest", "-v", roots.TREE / "tests/integration/test_portable.py"],
                           env={**os.environ, "PH_PORTABLE": str(archive), "POSTHOUSE": "/bin/false"}, check=True)
        if architecture == "x86-64":
            try_install(archive)


if __name__ == "__main__":
    main()
