"""The machine follows the table [system] and the listeners of its configuration."""
import subprocess

import pytest

from administrator import create_key

LISTENER = '[[listener]]\nname = "{}"\nbind = "{}"\ntls = false\nallow_anonymous = true\n'
BASE = LISTENER.format("mqtt", "[::]:1883")


@pytest.fixture(scope="module")
def admin(new_gateway):
    return new_gateway(BASE)


def apply(admin, text):
    done = admin.run("config", "apply", "--no-confirm", text=text)
    assert done.returncode == 0, done


def is_open(admin, port):
    """Whether another machine of the network can connect."""
    words = admin.machine.network.command("timeout", "2", "bash", "-c", f"exec 3<>/dev/tcp/10.0.2.15/{port}")
    return subprocess.run(words, capture_output=True).returncode == 0


def test_names_and_servers(admin):
    machine = admin.machine
    apply(admin, BASE + '[system]\nhostname = "gw-42"\ndns = ["192.0.2.53"]\nntp = ["192.0.2.123"]\nproxy = "http://192.0.2.80:3128"\n')
    assert machine.run("hostname") == "gw-42"
    machine.wait(lambda: "192.0.2.53" in machine.run("resolvectl dns --no-pager"), "the name server", machine.seconds() + 20)
    assert "192.0.2.123" in machine.run("systemd-analyze cat-config systemd/timesyncd.conf")
    assert "192.0.2.80" in machine.run("cat /run/posthouse-system/environment")
    apply(admin, BASE)
    assert machine.run("hostname") == "posthouse"
    machine.wait(lambda: "192.0.2.53" not in machine.run("resolvectl dns --no-pager"), "no name server", machine.seconds() + 20)
    machine.run("! test -e /run/posthouse-system/environment")


def test_the_firewall_follows_the_listeners(admin):
    machine = admin.machine
    more = BASE + LISTENER.format("second", "[::]:1884") + LISTENER.format("local", "127.0.0.1:1885")
    assert is_open(admin, 1883) and is_open(admin, 22) and not is_open(admin, 1884)
    apply(admin, more)
    assert is_open(admin, 1884) and not is_open(admin, 1885)
    apply(admin, BASE)
    assert "1884" not in machine.run("nft list ruleset")
    # Nothing is open that no rule needs: the firewall is a second line of defence.
    listening = machine.run("ss --no-header --listening --tcp --udp --numeric | awk '{ print $5 }'").splitlines()
    foreign = {address for address in listening if not address.startswith(("127.", "[::1]"))}
    assert {address.rpartition(":")[2] for address in foreign} <= {"22", "1883", "68", "546"}, foreign


def test_keys_of_the_configuration(admin, tmp_path):
    other = create_key(tmp_path / "other")
    command = [str(other) if word == admin.key else word for word in admin.arguments("version", options=["-S", "none"])]

    def may_log_in():
        return subprocess.run(command, capture_output=True, timeout=60).returncode == 0

    assert not may_log_in()
    apply(admin, BASE + f'[system]\nadmin_keys = ["{other.with_suffix(".pub").read_text().strip()}"]\n')
    assert may_log_in()
    apply(admin, BASE)
    assert not may_log_in() and admin.run("version").returncode == 0


def test_the_daemon_is_confined(admin):
    shown = admin.machine.run("systemd-analyze security --no-pager posthouse.service | tail -n 1")
    assert float(shown.split(":")[1].split()[0]) <= 2.0, shown
    assert admin.machine.run("systemctl --failed --no-legend --plain") == ""


def test_the_key_of_a_consumer_reads_only_its_categories(admin, tmp_path):
    key = create_key(tmp_path / "billing")
    stores = BASE + """
        [receiver]
        dir = "/var/lib/posthouse/events"
        [[route]]
        name = "clicks"
        topics = ["clicks/#"]
        category = "clicks"
        to = ["files"]
        [[route]]
        name = "rest"
        to = ["files"]
        """

    def ssh(*words, user="consumer"):
        changed = {admin.key: key, "admin@127.0.0.1": f"{user}@127.0.0.1"}
        command = [changed.get(word, word) for word in admin.arguments(*words, options=["-S", "none"])]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    public = key.with_suffix(".pub").read_text().strip()
    apply(admin, stores + f'[[system.consumer]]\nname = "billing"\nkeys = ["{public}"]\ncategories = ["clicks"]\n')
    assert admin.run("publish", "clicks/1", "hello").returncode == 0
    admin.machine.wait(lambda: ssh("events", "read", "clicks").stdout == "hello\n", "the event", admin.machine.seconds() + 20)
    assert ssh("posthouse", "events", "confirm", "clicks", "--consumer", "job", "end").returncode == 0
    assert [ssh("events", "read", "other").returncode, ssh("status").returncode,
            ssh("version", user="admin").returncode] == [1, 2, 255]  # once
    apply(admin, stores)
    assert ssh("version").returncode == 255
    apply(admin, BASE)
