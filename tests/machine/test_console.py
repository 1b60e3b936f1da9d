"""The console: status page and menu, at the machine and over SSH."""
import subprocess

import pytest

from administrator import create_key

CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""


@pytest.fixture(scope="module")
def admin(new_gateway):
    return new_gateway(CONFIGURATION)


def type_in(admin, *lines):
    """Returns the output of the console for a person that types the lines."""
    text = "".join(f"{line}\\n" for line in lines)
    return admin.machine.run(f"printf '{text}' | TERM=dumb posthouse console", limit=120)


def test_the_page_names_what_a_person_needs(admin):
    page = type_in(admin)
    key = admin.machine.run("ssh-keygen -l -f /var/lib/posthouse-system/ssh/ssh_host_ed25519_key.pub").split()[1]
    assert "10.0.2.15/24" in page and key in page and "running" in page and "8  restart" in page, page
    over_ssh = admin.run(text="")
    assert over_ssh.returncode == 0 and "10.0.2.15/24" in over_ssh.stdout, over_ssh


def test_a_new_key_is_valid_at_once_and_after_a_restart(admin, tmp_path):
    other = create_key(tmp_path / "other")
    page = type_in(admin, "2", "ssh-ed25519 nonsense", "", "2", other.with_suffix(".pub").read_text().strip(), "")
    assert "The key is valid now" in page and page.count("The key is valid now") == 1, page
    command = [str(other) if word == admin.key else word for word in admin.arguments("version", options=["-S", "none"])]
    assert subprocess.run(command, capture_output=True, timeout=60).returncode == 0
    admin.machine.restart()
    admin.machine.wait_for_mqtt(admin.machine.seconds() + 60)
    assert subprocess.run(command, capture_output=True, timeout=60).returncode == 0


def test_the_network_can_be_repaired(admin):
    """A static address; a wrong one changes nothing."""
    wrong = type_in(admin, "1", "eth0", "10.0.2.300/24", "10.0.2.2", "", "")
    assert "Nothing was changed" in wrong, wrong
    page = type_in(admin, "1", "eth0", "10.0.2.15/24", "10.0.2.2", "", "y", "")
    assert "is in use" in page, page
    admin.machine.wait(lambda: "dynamic" not in admin.machine.run("ip -4 address show eth0"), "the static address",
                       admin.machine.seconds() + 30)
    assert "10.0.2.15/24" in admin.machine.run("ip -4 address show eth0")


def test_the_configuration_can_be_rolled_back(admin):
    page = type_in(admin, "4", "1", "")
    assert "first configuration" in page and "is in use" in page, page
    assert admin.config() == CONFIGURATION


def test_nonsense_changes_nothing(admin):
    page = type_in(admin, "9", "", "$(id)", "", "4", "999", "", "4", "--help", "", "7", "some", "", "8", "later", "6", "../sda", "no")
    assert "uid=" not in page and "There is no item" in page, page
    assert admin.config() == CONFIGURATION and admin.machine.connack()
