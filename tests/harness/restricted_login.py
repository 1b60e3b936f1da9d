"""Turns a machine of machines.py into an appliance. `ssh admin@NAME` runs the forced command as the user admin, who reaches root
only through the real root helper. A directory of systemd credentials stands for the settings partition, because a
kernel may lack FAT.
"""
import json
import subprocess

from harness.machines import TREE
from harness.waiting import wait_until

ANNA, BERT, CLEO = (f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{letter}ABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f {name}"
                    for letter, name in zip("ABC", ("anna", "bert", "cleo")))
CONFIG = "/etc/posthouse/posthouse.toml"
STATE = "/var/lib/posthouse-system"
PLAIN = '[[listener]]\nname = "plain"\nbind = "127.0.0.1:1883"\n'
SYSTEM = TREE / "firmware/system/usr/lib"
# The clock belongs to the machine that runs the tests.
AS_SERVICE = "env CREDENTIALS_DIRECTORY=/srv/settings setpriv --bounding-set -sys_time"
CONVERT = f"""
mkdir ../layers/lib ../layers/lib.work
mount -t overlay lib -o lowerdir=/usr/lib,upperdir=$PWD/../layers/lib,workdir=$PWD/../layers/lib.work /usr/lib
mkdir -p /usr/lib/posthouse /var/lib/posthouse-system/hypervisor /run/posthouse-system /srv/settings
cp -r {SYSTEM}/posthouse/appliance {SYSTEM}/posthouse/settings /usr/lib/posthouse
uname -n >/var/lib/posthouse-system/hypervisor/hostname
touch /run/program /run/posthouse-system/clock-raised
mount -t tmpfs hardware /sys/class
mkdir -p /sys/class/dmi/id
mount --bind "$SITE/bin/posthouse" /run/program
"""


def connects(gw, login):
    return gw.machine.attempt(f"mosquitto_pub -h 127.0.0.1 -t a -m 1 -q 1 {login}").returncode == 0


class Appliance:
    def __init__(self, site, name, seed=None, flashed=False):
        """`seed`: the files of the first start. A `flashed` one has neither a host name nor the package's configuration."""
        self.name, self.machine = name, site[name]
        self.machine.run(CONVERT)
        if flashed:
            self.machine.run(f"systemctl stop posthouse; rm {CONFIG} {STATE}/hypervisor/hostname")
        self.supply(seed or {})
        self.boot()
        helper = f"exec {AS_SERVICE} systemd-socket-activate --accept --inetd -E SITE -E CREDENTIALS_DIRECTORY " \
            "-l /run/posthouse-helper.sock /run/program helper"
        with open(self.machine.folder / "helper.log", "ab") as log:
            site.processes.append(subprocess.Popen(self.machine.command("umask 027; " + helper), env=site.environment,
                                                   stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        share = "chgrp posthouse-admin /run/posthouse-helper.sock; chmod 660 /run/posthouse-helper.sock"
        wait_until(lambda: self.machine.attempt(share).returncode == 0, 30, (self.machine.folder / "helper.log").read_text)

    def supply(self, files):
        for name, text in files.items():
            self.machine.write("/srv/settings/posthouse." + name.removeprefix("posthouse."), text)

    def boot(self, hardware="same"):
        self.machine.run(f"echo {hardware} >/sys/class/dmi/id/product_uuid")
        self.machine.run(f"systemctl stop posthouse; {AS_SERVICE} posthouse firstboot; posthouse config revert --boot; "
                         "posthouse system apply; systemctl start posthouse")

    def ssh(self, command):
        """Returns the output. Redirections of the command refer to the operator's files, in the machine's home."""
        return self.machine.run(f"ssh admin@{self.name} posthouse {command}")

    def refused(self, command, code):
        """Returns the error of a command that has to fail."""
        done = self.machine.attempt(f"ssh admin@{self.name} posthouse {command}")
        assert done.returncode == code, done
        return done.stderr

    def apply(self, text, *files, flags="--no-confirm"):
        self.machine.write("next.toml", text)
        return self.machine.run(f"tar -c next.toml {' '.join(files)} | ssh admin@{self.name} posthouse config apply {flags}")

    def status(self):
        return json.loads(self.machine.attempt("posthouse status --json").stdout)

    def alarms(self):
        return [alarm["code"] for alarm in self.status()["alarms"]]

    def read(self, path):
        return self.machine.run(f"cat {path}")

    def administrators(self):
        """Returns the comments of the keys that sshd would accept."""
        return sorted(line.split()[-1] for line in self.read("/run/posthouse-system/authorized_keys").splitlines())
