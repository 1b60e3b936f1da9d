"""The first start imports prepared settings, and an invalid file leaves the machine reachable."""
import subprocess

import pytest

# The address that QEMU's user network and the test network give to their first machine.
NETWORK = '''[[system.interface]]
mac = "52:54:00:12:34:56"
addresses = ["10.0.2.15/24"]
gateway = "10.0.2.2"
'''
LISTENER = '[[listener]]\nname = "mqtt"\nbind = "[::]:1883"\ntls = false\nallow_anonymous = true\n'
MOUNTED = "mkdir -p /run/look && mount -o ro /dev/posthouse/settings /run/look && ls /run/look; umount /run/look"
REPORT = "/var/lib/posthouse-system/provisioning.txt"


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    """Texts of a node's self-signed certificate and its key."""
    folder = tmp_path_factory.mktemp("certificate")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days",
                    "3650", "-subj", "/CN=gw-17", "-keyout", folder / "node.key", "-out", folder / "node.crt"], check=True,
                   capture_output=True)
    return {name: (folder / name).read_text() for name in ("node.key", "node.crt")}


def test_edited_partition_configures_the_machine(new_machine, tmp_path, certificate, key):
    texts = {"posthouse.toml": '[system]\nhostname = "gw-17"\n' + NETWORK + LISTENER,
             "authorized_keys": key.with_suffix(".pub").read_text(), **certificate}
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    machine = new_machine(files=[tmp_path / name for name in texts])
    machine.start().wait_for_mqtt()
    check_configured(machine)
    assert "node.key" not in machine.run(MOUNTED).splitlines()
    machine.wait(lambda: "10.0.2.15/24" in machine.serial(), "the address on the console", 300)
    assert "SHA256:" in machine.serial()


def test_credentials_configure_the_machine(new_container, certificate, key):
    network = NETWORK.replace('mac = "52:54:00:12:34:56"', 'name = "eth0"')  # the device of a container has no permanent address
    machine = new_container({"posthouse.toml": '[system]\nhostname = "gw-17"\n' + network + LISTENER,
                             "authorized_keys": key.with_suffix(".pub").read_text(), **certificate})
    machine.start().wait_for_mqtt()
    check_configured(machine)


def check_configured(machine):
    assert machine.run("hostname") == "gw-17"
    shown = machine.run(f"ip -4 address; ip route; cat /run/posthouse-system/authorized_keys {REPORT}")
    assert "10.0.2.15/24" in shown and "dynamic" not in shown and "default via 10.0.2.2" in shown, shown
    assert "ssh-ed25519 " in shown and "error:" not in shown, shown
    assert "PRIVATE KEY" in machine.run("cat /etc/posthouse/tls/node.key")
    assert machine.run("stat --format '%a %U %G' /etc/posthouse/tls/node.key") == "640 root posthouse"
    rules = machine.run("nft list ruleset")
    assert "tcp dport 1883 accept" in rules and "policy drop" in rules and "posthouse_closed" not in rules, rules


def test_a_new_machine_has_a_broker_and_no_failed_unit(new_container):
    machine = new_container().start()
    machine.wait_for_mqtt()
    assert machine.run("systemctl is-system-running --wait", limit=180) == "running"
    assert "dynamic" in machine.run("ip -4 address show eth0")
    assert "Read-only file system" in machine.run("touch /usr/file", check=False)
    warnings = machine.run("journalctl --boot --priority=warning --output=cat --no-pager")
    assert not warnings, warnings
    assert "BEGIN CERTIFICATE" in machine.run("posthouse config ca") and "dport 1883" not in machine.run("nft list ruleset")


@pytest.mark.parametrize("wrong, error", [
    ('[[listener]]\nbnd = "[::]:1883"\n', "posthouse.toml:2:1: error: unknown key `bnd`"),
    ("[[listener\n", "posthouse.toml:1:"),
    ("\1\2\3", "posthouse.toml"),
])
def test_wrong_configuration_leaves_the_machine_reachable(new_gateway, wrong, error):
    """The console shows the error, and the table [system] applies if it is valid."""
    admin = new_gateway('[system]\nhostname = "gw-18"\n' + wrong if wrong.startswith("[[listener]]") else wrong)
    page = admin.machine.run("TERM=dumb posthouse console </dev/null")
    assert error.replace(":2:1:", ":4:1:") in page, page
    assert admin.machine.run("hostname") == ("gw-18" if "bnd" in wrong else "posthouse")
    repaired = admin.run("config", "apply", "--no-confirm", text=LISTENER)
    assert repaired.returncode == 0, repaired
    assert "error" not in admin.machine.run("TERM=dumb posthouse console </dev/null")


def test_wrong_keys_and_certificates_are_reported(new_container, certificate):
    machine = new_container({"authorized_keys": "ssh-ed25519 AAAA nonsense\n", "node.key": certificate["node.key"],
                             "node.crt": "nonsense", "posthouse.toml": LISTENER}).start()
    machine.wait_for_mqtt()
    report = machine.run(f"cat {REPORT}")
    assert report.count("error:") == 2 and "certificates are not imported" in report and "authorized_keys" in report, report
    machine.run("! test -e /etc/posthouse/tls/node.key")


def test_resets(new_gateway):
    admin = new_gateway(LISTENER)
    assert admin.run("config", "apply", "--no-confirm", text=LISTENER + '[log]\nlevel = "debug"\n').returncode == 0
    machine = admin.machine
    identity = machine.run("cat /var/lib/posthouse-system/ssh/ssh_host_ed25519_key.pub")
    machine.run("mkdir -p /var/spool/posthouse/clicks && echo event >/var/spool/posthouse/clicks/a.log")

    def reset(what):
        before = machine.boot_id()
        done = admin.run("reset", what, "--yes", "--discard-events")
        assert done.returncode in (0, 255), done
        machine.wait(lambda: machine.boot_id() not in ("", before), "a restart", machine.seconds() + 60)
        machine.wait_for_mqtt(machine.seconds() + 60)
        state = machine.run("systemctl is-system-running --wait; systemctl --failed --no-legend --plain", check=False)
        assert state == "running", state
        assert "error" not in machine.run(f"cat {REPORT}", check=False)

    assert admin.run("reset", "state", "--yes").returncode == 1  # the event would be lost
    assert admin.run("reset", "everything", "--yes").returncode == 2
    reset("config")
    admin.wait()
    assert admin.config() == LISTENER  # as the first start imported it
    assert machine.run("cat /var/spool/posthouse/clicks/a.log") == "event"
    reset("state")
    admin.wait()
    machine.run("! test -e /var/spool/posthouse/clicks && test -d /var/spool/posthouse")
    reset("all")
    assert machine.run("cat /var/lib/posthouse-system/ssh/ssh_host_ed25519_key.pub") != identity
    assert "Started posthouse.service" in machine.run("journalctl --unit=posthouse.service --no-pager")
