"""The data move to a disk of their own. The tests of `site` are steps in the life of one node, and run in their order."""
import json
import os
import subprocess

import pytest
from administrator import LIMIT, Administrator, create_key
from machine import free_port

CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
[system]
admin_keys = ["{key}"]
"""
RECORD = "/var/lib/posthouse-system/data-disk"
SECRET = "a text that only the data disk may keep"
CONTROLLER = ["-device", "virtio-scsi-pci,id=scsi"]


class Site:
    """A machine, its second disk, and the messages that it has acknowledged for a client that is away."""

    def __init__(self, new_machine, folder, key, more="", **options):
        self.new_machine, self.folder, self.options = new_machine, folder, options
        self.disk, self.sent = folder / "data.raw", []
        self.disk.touch()
        os.truncate(self.disk, 2 << 30)
        self.replace_system_disk(key, CONFIGURATION + more)
        self.boot()
        self.subscribe("-E")
        self.publish()
        self.identity = self.status()["node"], self.status()["node_id"]

    def replace_system_disk(self, key, configuration):
        settings = self.folder / "posthouse.toml"
        settings.write_text(configuration.format(key=key.with_suffix(".pub").read_text().strip()))
        self.machine = self.new_machine(files=[settings], ports={1883: free_port(), 22: free_port()}, **self.options)
        self.admin = Administrator(self.machine, key)

    def until(self, reached, what):
        return self.machine.wait(reached, what, self.machine.seconds() + LIMIT)

    def boot(self, with_disk=True):
        self.machine.power_cut()
        drive = ["-drive", f"if=none,id=data,format=raw,file={self.disk}", "-device", "scsi-hd,bus=scsi.0,drive=data"]
        self.machine.arguments = CONTROLLER + (drive if with_disk else [])
        self.machine.start()
        self.admin.wait(LIMIT)
        self.until(lambda: "alarms" in self.status(), "the node")

    def plug_in(self):
        self.machine.monitor(f"drive_add 0 if=none,id=data,format=raw,file={self.disk}",
                             "device_add scsi-hd,bus=scsi.0,drive=data")

    def status(self):
        return json.loads(self.admin.run("status", "--json").stdout or "{}")

    def fault(self):
        return "".join(alarm["text"] for alarm in self.status().get("alarms", []) if alarm["code"] == "data_disk_missing")

    def client(self, program, *words, text=""):
        return subprocess.run([program, "-h", "127.0.0.1", "-p", str(self.machine.ports[1883]), "-q", "1", "-t", "orders",
                               *words],
                              input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=LIMIT).stdout

    def subscribe(self, *words):
        self.machine.wait_for_mqtt(self.machine.seconds() + LIMIT)
        return self.client("mosquitto_sub", "-c", "-i", "away", *words).splitlines()

    def publish(self):
        self.machine.wait_for_mqtt(self.machine.seconds() + LIMIT)
        lines = [f"order {len(self.sent) + number}" for number in range(20)]
        self.client("mosquitto_pub", "-l", text="\n".join(lines) + "\n")
        self.sent += lines

    def expect_same_node(self):
        self.publish()
        assert (self.status()["node"], self.status()["node_id"]) == self.identity

    def uses_data_disk(self):
        return self.machine.run("mountpoint --quiet /var/lib/posthouse && echo yes", check=False) == "yes"

    def wrap(self, program, script):
        """Until the next boot, the machine runs a script instead of a program.
        `real` is that program, and `halt` never returns."""
        real = f"/run/real/{os.path.basename(program)}"
        self.machine.run(f"""set -e; path=$(readlink -f $(command -v {program})); mkdir -p /run/real; cp $path {real}
cat >{real}.sh <<'END'
#!/bin/sh
real() {{ {real} "$@"; }}
halt() {{ touch /run/halted; exec sleep infinity; }}
{script}
END
chmod +x {real}.sh; mount --bind {real}.sh $path""")

    def cut_at_halt(self):
        self.until(lambda: self.machine.run("ls /run/halted", check=False) == "/run/halted", "the step")
        self.machine.power_cut()

    def move_until_halt(self, *options):
        self.machine.run(f"systemd-run posthouse system data-disk sda {' '.join(options)}")
        self.cut_at_halt()

    def wait_until_erased(self):
        self.until(lambda: "old-copy" not in self.machine.run(f"ls {RECORD}"), "the end of the old copy")

    def reset_all(self):
        boot = self.machine.boot_id()
        self.machine.run("posthouse reset all --yes --discard-events", limit=LIMIT, check=False)
        self.until(lambda: self.machine.boot_id() not in ("", boot), "a restart")
        self.until(lambda: self.status().get("node_id"), "the new node")
        assert self.status()["node_id"] != self.identity[1] and not self.uses_data_disk()
        with open(self.disk, "rb") as disk:
            assert not any(disk.read(17 << 20)), "the table, and the keys or the beginning of the file system"


def contains(disk, text):
    return subprocess.run(["grep", "--quiet", "--text", "--null-data", "--fixed-strings", text, disk]).returncode == 0


@pytest.fixture(scope="module")
def site(new_machine, tmp_path_factory, key):
    made = Site(new_machine, tmp_path_factory.mktemp("site"), key)
    made.machine.run(f"echo {SECRET} >/var/lib/posthouse/secret; sync")
    return made


def test_a_disk_with_data_and_the_system_disk_are_refused(site):
    site.machine.run("echo data | dd of=/dev/sda conv=fsync")
    for words, reason in ((["sda"], "--yes overwrites"), (["vda", "--yes"], "holds the running system"),
                          (["sdz"], "no disk named")):
        refused = site.admin.run("system", "data-disk", *words)
        assert refused.returncode and reason in refused.stdout + refused.stderr, refused
    assert site.machine.run("head -c4 /dev/sda") == "data"
    site.expect_same_node()


def test_the_move_waits_for_finalize(site):
    """Without its marker, a store has the level of the previous release."""
    hidden = "mount -t tmpfs none /var/lib/posthouse/store && posthouse system data-disk sda --yes"
    assert "upgrade finalize" in site.machine.run(f"! unshare --mount sh -c '{hidden}'")


def test_a_copy_that_differs_is_given_up(site):
    site.wrap("mke2fs", 'real "$@" && echo late >/var/lib/posthouse/late')
    refused = site.admin.run("system", "data-disk", "sda", "--yes", limit=LIMIT)
    assert refused.returncode and "the copy differs" in refused.stdout + refused.stderr, refused
    assert not site.uses_data_disk()
    site.expect_same_node()


def test_a_power_cut_during_the_copy_changes_nothing(site):
    site.wrap("e2fsck", "halt")
    site.move_until_halt("--yes")
    site.boot()
    assert not site.uses_data_disk()
    site.expect_same_node()


def test_a_power_cut_after_the_partition_table_changes_nothing(site):
    site.wrap("sfdisk", 'real "$@" || exit; [ "$1" != --quiet ] || halt')
    site.move_until_halt()  # the interrupted copy needs no --yes
    site.boot()
    assert not site.uses_data_disk()
    site.expect_same_node()


def test_after_the_decision_the_node_waits_for_the_disk(site):
    site.wrap("/usr/lib/posthouse/data-disk/attach", "halt")
    site.move_until_halt("--yes")
    site.boot(with_disk=False)
    assert "absent" in site.fault() and site.machine.connack() == b""
    for words in (["config", "apply"], ["reset", "state", "--yes", "--discard-events"]):
        refused = site.admin.run(*words, text="[node]\n")
        assert refused.returncode and "absent" in refused.stdout + refused.stderr, refused


def test_a_power_cut_between_the_mounts_loses_nothing(site):
    site.wrap("mount", 'case $* in *data-disk/node*) halt ;; *) real "$@" ;; esac')
    site.plug_in()
    site.cut_at_halt()
    site.boot(with_disk=False)
    assert "absent" in site.fault() and contains(site.machine.disk, SECRET)


def test_a_power_cut_while_the_old_copy_is_erased_loses_nothing(site):
    site.wrap("shred", 'real "$@"; halt')
    site.plug_in()
    site.expect_same_node()
    site.cut_at_halt()
    site.boot()
    site.expect_same_node()
    site.wait_until_erased()
    assert site.uses_data_disk() and site.machine.run("cat /var/lib/posthouse/secret") == SECRET
    assert not contains(site.machine.disk, SECRET)
    assert site.machine.run("systemctl --failed --no-legend --plain") == ""


def test_the_data_disk_grows_without_a_reboot(site):
    site.machine.monitor("block_resize data 4G")
    site.until(lambda: int(site.machine.run("df --output=size /var/lib/posthouse").split()[1]) > 3.7 * (1 << 20), "more space")


def test_without_the_disk_ssh_follows_the_last_configuration(site, tmp_path):
    key = create_key(tmp_path / "next")
    site.admin.must("config", "apply", "--no-confirm", text=CONFIGURATION.format(key=key.with_suffix(".pub").read_text().strip()))
    site.admin = Administrator(site.machine, key)
    site.boot(with_disk=False)
    assert "absent" in site.fault()


def test_a_new_system_disk_continues_as_the_same_node(site, key):
    former = site.admin.key
    site.machine.power_cut()
    site.replace_system_disk(key, CONFIGURATION.replace("1883", "1884") + 'ntp = ["10.0.2.9"]\n')
    site.boot()
    site.expect_same_node()
    assert "10.0.2.9" in site.admin.must("config", "export") and not Administrator(site.machine, former).can_log_in()
    assert site.subscribe("-C", str(len(site.sent))) == site.sent


def test_a_reset_erases_the_data_disk(site):
    site.reset_all()
    site.machine.power_cut()


def test_the_data_disk_of_an_encrypted_machine_is_encrypted(new_machine, signed, key, tmp_path):
    configuration = 'encrypt = "tpm2"\n'
    site = Site(new_machine, tmp_path, key, configuration, image=signed, tpm=True)
    recovery_key = site.admin.must("system", "recovery-key")
    site.machine.run(f"echo {SECRET} >/var/lib/posthouse/secret")
    site.admin.must("system", "data-disk", "sda")
    site.expect_same_node()
    assert site.uses_data_disk() and not contains(site.disk, SECRET)
    test_the_data_disk_grows_without_a_reboot(site)

    # Another machine has another TPM.
    site.machine.power_cut()
    site.replace_system_disk(key, CONFIGURATION + configuration)
    site.boot()
    assert "does not unlock" in site.fault()
    assert site.admin.run("system", "unlock-data-disk", text="-".join(["c" * 8] * 8), limit=LIMIT).returncode == 1
    site.admin.must("system", "unlock-data-disk", text=recovery_key)
    site.expect_same_node()
    assert site.subscribe("-C", str(len(site.sent))) == site.sent
    site.reset_all()
