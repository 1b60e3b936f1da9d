"""The machine below the node, in namespaces of its own: real nft, systemd-networkd and ssh-keygen, without a virtual machine."""
import os

import pytest
from harness.console import NODE, Terminal, appliance  # noqa: F401

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f anna"
FIXED = '[[system.interface]]\nname = "up0"\naddresses = ["192.0.2.10/24", "2001:db8::10/64"]\ngateway = "192.0.2.1"\nmtu = 1400\n'


def test_first_boot_makes_the_machine_reachable_and_closed(appliance):
    said = appliance(f"""
posthouse firstboot; echo "first $?"
posthouse system apply; echo "apply $?"
cat /etc/posthouse/posthouse.toml; hostname
ls /var/lib/posthouse-system/ssh
nft list ruleset
posthouse system add-key '{KEY}'; cat /run/posthouse-system/authorized_keys
posthouse system add-key 'ssh-ed25519 AAAA'; echo "bad key $?"
""")
    assert "first 0" in said and "apply 0" in said, said
    assert NODE in said and "\nposthouse\n" in said and "ssh_host_ed25519_key.pub" in said, said
    assert "tcp dport 1883 accept" in said and said.count("policy drop") == 2 and "posthouse_closed" not in said, said
    assert f"\n{KEY}\n" in said and "bad key 2" in said, said


def test_an_invalid_configuration_leaves_ssh_open_and_is_refused_later(appliance):
    said = appliance(f"""
printf '%s' '{NODE}port = 1\n{FIXED}' >/etc/posthouse/posthouse.toml
posthouse system apply; echo "boot $?"
grep -h Address= /run/systemd/network/*; nft list ruleset
printf '%s' '{NODE}' >/etc/posthouse/posthouse.toml
posthouse system apply; echo "valid $?"
printf 'x' >>/etc/posthouse/posthouse.toml
posthouse system apply; echo "later $?"; nft list ruleset
""")
    boot, later = said.split("valid 0")
    assert "boot 1" in boot and "posthouse.toml:4:1: error: unknown key `port`" in said, said
    assert "Address=192.0.2.10/24" in boot and "tcp dport 22 accept" in boot and "1883" not in boot, boot
    assert "later 1" in later and "nothing was changed" in later and "tcp dport 1883 accept" in later, later


@pytest.mark.skipif(not os.path.exists("/usr/lib/systemd/systemd-networkd"), reason="no systemd-networkd")
def test_networkd_configures_the_interface(appliance):
    # A read-only /sys makes networkd configure devices without udev, as in a container.
    said = appliance(f"""
printf '%s' '{NODE}{FIXED}' >/etc/posthouse/posthouse.toml
posthouse system apply
mkdir -p /run/systemd/netif/links /run/systemd/netif/leases /run/systemd/netif/lldp
chown -R systemd-network:systemd-network /run/systemd/netif
mount -t sysfs -o ro sysfs /sys
ip link add up0 type veth peer name far
ip link set far up
timeout 20 /usr/lib/systemd/systemd-networkd 2>&1 &
for i in $(seq 150); do ip route | grep -q default && break; sleep 0.1; done
ip address show up0; ip route
kill $!; wait $! || true
""")
    assert "inet 192.0.2.10/24" in said and "inet6 2001:db8::10/64" in said and "mtu 1400" in said, said
    assert "default via 192.0.2.1 dev up0" in said, said
    said = said.replace("Failed to get cgroup path, ignoring", "")  # systemd 257 in a namespace without cgroups
    assert "Unknown" not in said and "ignoring" not in said, said


def test_console_shows_the_state_and_changes_it(appliance):
    console = Terminal(appliance.command(f"""
ip link add up0 type dummy 2>/dev/null || ip link add up0 type veth peer name far
ip address add 192.0.2.10/24 dev up0; ip link set up0 up
posthouse firstboot
printf 'error: posthouse.toml:1:1: wrong\\033[31m\\n' >/var/lib/posthouse-system/provisioning.txt
touch /run/posthouse-system/authorized_keys
ssh-keygen -l -f /var/lib/posthouse-system/ssh/ssh_host_ed25519_key.pub
exec env TERM=dumb posthouse console"""), appliance.environment)
    try:
        page = console.read_until("Number: ")
        assert "192.0.2.10/24   up0" in page and "not running" in page, page
        fingerprints = [word for word in page.split() if word.startswith("SHA256:")]
        assert len(fingerprints) == 2 and fingerprints[0] == fingerprints[1], page  # of ssh-keygen and of the console
        assert "posthouse.toml:1:1: wrong?[31m" in page, page
        assert "Nobody can log in yet" in page and "Choose 2" in page, page
        console.write("9")
        assert "There is no item 9" in console.read_until("Press Enter")
        console.write("")
        console.read_until("Number: ")
        console.write("2")
        console.read_until("Public SSH key")
        console.write("rubbish")
        assert "does not begin with a key type" in console.read_until("Press Enter")
        console.write("")
        console.read_until("Number: ")
        console.write("2")
        console.read_until("Public SSH key")
        console.write(KEY)
        assert "The key is valid now" in console.read_until("Press Enter")
        console.write("")
        assert "Nobody can log in" not in console.read_until("Number: ")
        console.write("7")
        console.read_until("nothing: ")
        console.write("config")
        console.read_until("Write `config` to continue: ")
        console.write("no")
        assert "nothing was changed" in console.read_until("Press Enter")
    finally:
        console.close()


# Namespaces share the clock, so these commands run without the right to set it.
KEEPING_THE_CLOCK = "setpriv --bounding-set -sys_time --inh-caps -sys_time"


def test_set_time_is_available_over_ssh_and_checks_its_input(appliance):
    def set_time(time):
        return appliance(f'SSH_ORIGINAL_COMMAND="system set-time {time}" {KEEPING_THE_CLOCK} posthouse ssh 2>&1; echo "exit $?"')

    for time, text, code in (("2027-02-30T10:00:00Z", "write the time", 2), ("2027-01-31T10:00:00", "with its zone", 2),
                             ("1969-01-01T00:00:00Z", "before the build", 2), ("$(date -Iseconds)", "not permitted", 1)):
        output = set_time(time)
        assert text in output and f"exit {code}" in output, output


@pytest.mark.parametrize("mark, used", [("", False), ("earliest\\n", True)])
def test_a_start_uses_a_saved_time_in_the_future_only_if_it_was_confirmed(appliance, mark, used):
    output = appliance(f"""printf "$(date -d '+7 years' +%s)\\n{mark}" >/var/lib/posthouse-system/clock
{KEEPING_THE_CLOCK} posthouse firstboot; echo "exit $?" """)
    assert ("the clock" in output) == used and f"exit {int(used)}" in output, output
