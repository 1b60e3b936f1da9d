"""Machines with the layout of the Debian package, for the commands of the manual. Needs root.

Each machine has its own namespaces for network, mounts and host name, and all are joined by a bridge that leads nowhere else. Its
/etc is an overlay; /var/lib, /var/log, /var/spool, /srv and /run are empty. Two programs are replaced: `ssh` enters the
namespaces of the named machine, and `systemctl` runs the node through unit_runner.py and notes requests for other units.
"""
import os
import pathlib
import subprocess

import pytest

from harness.faketime import shifted_clock
from harness.unit_runner import UnitRunner
from harness.waiting import patience, wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
SECONDS = 120
ENTER = "nsenter --mount --net --uts --target"
SSH = f"""#!/bin/sh
host=${{1#*@}} user=${{1%@*}}
shift
if [ "$user" = admin ]; then  # restricted_login.py
  export SSH_ORIGINAL_COMMAND="$*"
  set -- "cd /; exec setpriv --reuid 804 --regid posthouse-admin --groups posthouse /run/program ssh"
fi
unset LD_PRELOAD FAKETIME_SHARED  # the other machine has its own /dev/shm
exec {ENTER} "$(cat "$SITE/${{host%.example}}/pid")" "$SITE/shell" "$*"
"""
SHELL = """#!/bin/sh
cd -P "$SITE/namespaces/$(readlink /proc/self/ns/uts)/home" && LD_PRELOAD=$CLOCK_LIBRARY exec bash -e -o pipefail -c "$1"
"""
SYSTEMD = """#!/bin/sh
service=$(readlink -f "$SITE/namespaces/$(readlink /proc/self/ns/uts)/service")
[ "$*" = "restart posthouse.service" ] && [ -e /run/posthouse-system/moving ] && exit  # the condition of 10-moved.conf
case "${0##*/} $*" in
  "systemctl start posthouse") set -- restart posthouse.service ;;
  "systemctl stop posthouse") set -- stop posthouse.service ;;
  "systemctl restart posthouse-system.service") umask 022 && exec posthouse system apply ;;
  systemctl*posthouse-fleet.service) echo "$*" >>"$service/other units" && exit ;;
  systemctl*posthouse*) ;;
  systemctl*) echo "$*" >>"$service/other units" && exit ;;
esac
# Python cannot sleep with libfaketime.
unset LD_PRELOAD FAKETIME_SHARED
RUNTIME_DIRECTORY=/run/posthouse exec "$service/bin/${0##*/}" "$@"
"""
# The user, groups and capabilities of posthouse.service.
NODE = """#!/bin/sh
rights=+lease,+dac_read_search,+net_bind_service
umask 027
rm -f /dev/shm/*faketime_*_$$  # left by a process of root that had this id
exec setpriv --reuid posthouse --regid posthouse --groups posthouse-spool --inh-caps $rights --ambient-caps $rights \\
  env LD_PRELOAD="$CLOCK_LIBRARY" "$SITE/bin/posthouse" "$@"
"""
INSTALL = f"""
mount -t tmpfs layers ../layers
mkdir ../layers/etc ../layers/etc.work ../layers/doc
mount -t overlay etc -o lowerdir=/etc,upperdir=$PWD/../layers/etc,workdir=$PWD/../layers/etc.work /etc
for folder in /var/lib /var/log /var/spool /srv /run /usr/share/doc; do mount -t tmpfs -o mode=755 empty $folder; done
mount -t tmpfs empty /dev/shm
rm -rf /etc/hosts /etc/resolv.conf /etc/posthouse /etc/mosquitto
echo nameserver 127.0.0.1 >/etc/resolv.conf
ln -s "$SITE/hosts" /etc/hosts
systemd-sysusers {TREE}/firmware/sysusers.d/posthouse.conf
systemd-tmpfiles --create {TREE}/firmware/tmpfiles.d/posthouse.conf
install -d -o posthouse -g posthouse -m 750 /run/posthouse
mkdir /usr/share/doc/posthouse
ln -s {TREE}/config/monitoring /usr/share/doc/posthouse/examples
cp {TREE}/config/default.toml /etc/posthouse/posthouse.toml
systemctl start posthouse
"""


class Machine:
    def __init__(self, site, name, address):
        self.site, self.folder, self.address = site, site.folder / name, address
        self.home = self.folder / "home"
        for folder in (self.home, self.folder / "layers"):
            folder.mkdir(parents=True)
        self.service = UnitRunner(self.folder / "service")
        self.service.install(site.folder / "node", "/etc/posthouse/posthouse.toml")
        self.pid = site.hold("--mount", "--net", "--uts")
        (self.folder / "pid").write_text(str(self.pid))
        # A machine can change its host name, so the scripts find its folder by its namespace.
        link = site.folder / "namespaces" / os.readlink(f"/proc/{self.pid}/ns/uts")
        link.unlink(missing_ok=True)  # the kernel can reuse the number of a machine that has ended
        link.symlink_to(self.folder)
        site.switch(f"ip link add {name} type veth peer name eth0 netns {self.pid}; ip link set {name} master bridge up")
        subprocess.run([*ENTER.split(), str(self.pid), "sh", "-ec", f"echo {name} >/proc/sys/kernel/hostname; ip link set lo up; "
                        f"ip address add {address}/24 dev eth0; ip link set eth0 up"], check=True)
        self.run(INSTALL)

    def command(self, script):
        return [*ENTER.split(), str(self.pid), self.site.folder / "shell", script]

    def attempt(self, script):
        return subprocess.run(self.command(script), env=self.site.environment, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=patience(SECONDS))

    def run(self, script):
        """Returns the output of a script in which each command must succeed."""
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def start(self, command):
        """Starts a program that ends with the site, and returns its process."""
        with open(self.folder / "servers.log", "ab") as log:
            self.site.processes.append(subprocess.Popen(self.command("umask 027; exec " + command), env=self.site.environment,
                                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        return self.site.processes[-1]

    def serve(self, command, port):
        """Starts a server, and waits until it listens."""
        self.start(command)
        wait_until(lambda: self.run(f"ss -Hltn sport = :{port}"), 60, (self.folder / "servers.log").read_text, step=0.2)

    def write(self, path, text):
        """A relative path is in the home directory."""
        (self.home / ".written").write_text(text)
        self.run(f"mkdir -p $(dirname {path}); mv .written {path}")


class Site:
    """The machines get the addresses 10.0.0.1, 10.0.0.2 and so on, and the names NAME and NAME.example."""

    def __init__(self, program, folder):
        self.folder, self.machines, self.processes = folder, {}, []
        (folder / "bin").mkdir()
        (folder / "namespaces").mkdir()
        (folder / "bin/posthouse").symlink_to(program)
        for name, text in {"bin/ssh": SSH, "shell": SHELL, "node": NODE, "bin/systemctl": SYSTEMD,
                           "bin/systemd-run": SYSTEMD, "bin/journalctl": SYSTEMD}.items():
            (folder / name).write_text(text)
            (folder / name).chmod(0o755)
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        self.environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        self.environment.update(SITE=str(folder), PATH=f"{folder}/bin:{os.environ['PATH']}")
        self.switch_pid = self.hold("--net")
        self.switch("ip link add name bridge up type bridge")

    def hold(self, *namespaces):
        """Returns the id of a process in new namespaces, which ends at the latest with the tests."""
        holder = subprocess.Popen(["unshare", *namespaces, "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE)
        self.processes.append(holder)
        assert holder.stdout.readline(), "unshare has failed"
        return holder.pid

    def switch(self, script):
        subprocess.run(["nsenter", "--net", "--target", str(self.switch_pid), "sh", "-ec", script], check=True)

    def __getitem__(self, name):
        """Returns the machine, and installs it at its first use."""
        if name not in self.machines:
            address = f"10.0.0.{len(self.machines) + 1}"
            with open(self.folder / "hosts", "a") as hosts:
                hosts.write(f"{address} {name} {name}.example\n")
            self.machines[name] = Machine(self, name, address)
        return self.machines[name]

    def shift_clocks(self, offset):
        """Applies to the programs that start from now on, on all machines."""
        variables = shifted_clock(offset)
        self.environment.update(CLOCK_LIBRARY=variables.pop("LD_PRELOAD"), **variables)

    def replace(self, name):
        """Returns a newly installed machine with the name and address of one that is unplugged."""
        old = self.machines[name]
        self.switch(f"ip link delete {name}")
        old.service.end()
        old.folder.rename(self.folder / f"{name}.{old.pid}")
        self.machines[name] = Machine(self, name, old.address)
        return self.machines[name]

    def end(self):
        for service in self.folder.glob("*/service"):
            runner = UnitRunner(service)
            runner.end()
            print(f"--- end of the log of {service.parent.name}\n{runner.log()[-1500:]}")
        for process in self.processes:
            process.kill()
            process.communicate()


@pytest.fixture
def site(program, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root, for the namespaces of the machines")
    made = Site(program, tmp_path)
    yield made
    made.end()
