"""A virtual machine follows its hypervisor: a larger disk, a pause, and the calls of QEMU's guest agent."""
import json
import socket
import subprocess
import time

import pytest
from administrator import LIMIT
from machine import free_port

CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
ALLOWED = {"guest-sync", "guest-sync-delimited", "guest-ping", "guest-info", "guest-network-get-interfaces",
           "guest-fsfreeze-status",
           "guest-fsfreeze-freeze", "guest-fsfreeze-freeze-list", "guest-fsfreeze-thaw", "guest-shutdown"}


@pytest.fixture(scope="module")
def machine(new_machine, tmp_path_factory):
    settings = tmp_path_factory.mktemp("settings") / "posthouse.toml"
    settings.write_text(CONFIGURATION)
    made = new_machine(files=[settings], ports={1883: free_port()})
    made.arguments += ["-device", "virtio-serial-pci,id=guest",
                       "-chardev", f"socket,id=agent,path={made.folder}/agent,server=on,wait=off",
                       "-device", "virtserialport,bus=guest.0,chardev=agent,name=org.qemu.guest_agent.0"]
    made.start().wait_for_mqtt(LIMIT)
    until(made, lambda: made.run("systemctl is-active qemu-guest-agent", check=False) == "active", "the agent")
    return made


def until(machine, reached, what):
    return machine.wait(reached, what, machine.seconds() + LIMIT)


def call(machine, name, **arguments):
    with socket.socket(socket.AF_UNIX) as agent:
        agent.settimeout(LIMIT)
        agent.connect(f"{machine.folder}/agent")
        agent.sendall(json.dumps({"execute": name, "arguments": arguments}).encode() + b"\n")
        return json.loads(agent.makefile().readline() or "{}")


def enabled(machine):
    return {command["name"] for command in call(machine, "guest-info")["return"]["supported_commands"] if command["enabled"]}


def started(machine, unit):
    """Identifies the present run of a unit; empty unless it is active."""
    shown = machine.run(f"systemctl show --property=ActiveState,InvocationID {unit}")
    return shown if "ActiveState=active" in shown else ""


def test_the_agent_shows_the_addresses_and_allows_no_access(machine):
    cards = call(machine, "guest-network-get-interfaces")["return"]
    assert "10.0.2.15" in [address["ip-address"] for card in cards for address in card.get("ip-addresses", [])]
    assert enabled(machine) == ALLOWED
    assert call(machine, "guest-exec", path="/bin/true")["error"]["class"] == "CommandNotFound"


def test_a_backup_freezes_and_thaws_the_data(machine):
    assert call(machine, "guest-fsfreeze-freeze") == {"return": 1}
    assert call(machine, "guest-fsfreeze-thaw") == {"return": 1}
    assert machine.run("systemctl is-active posthouse-thaw.timer", check=False) == "inactive"
    assert enabled(machine) == ALLOWED


def test_an_abandoned_freeze_ends_before_the_watchdog_fires(machine):
    node, agent = started(machine, "posthouse"), started(machine, "qemu-guest-agent")
    assert call(machine, "guest-fsfreeze-freeze") == {"return": 1}
    # The node acknowledges a retained message when it is on the disk.
    subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(machine.ports[1883]), "-q", "1", "-r", "-t", "a", "-m", "b"],
                   check=True, timeout=LIMIT)
    until(machine, lambda: started(machine, "qemu-guest-agent") not in ("", agent), "a new agent")
    assert call(machine, "guest-fsfreeze-status") == {"return": "thawed"}
    machine.run("touch /var/thawed")
    assert started(machine, "posthouse") == node
    test_a_backup_freezes_and_thaws_the_data(machine)


def test_the_data_grow_with_the_disk_without_a_reboot(machine):
    size, node = machine.data_bytes(), started(machine, "posthouse")
    machine.monitor("block_resize disk 6G")
    until(machine, lambda: machine.data_bytes() - size > 1.9 * (1 << 30), "a larger file system")
    assert "No errors detected" in machine.run("sfdisk --verify /dev/vda")
    assert started(machine, "posthouse") == node


def test_the_clock_catches_up_after_a_pause(machine):
    machine.monitor("stop")
    time.sleep(20)
    machine.monitor("cont")
    until(machine, lambda: abs(int(machine.run("date +%s")) - time.time()) < 5, "the right time")
    until(machine, lambda: "behind the hardware clock" in machine.run("journalctl --unit posthouse-follow-clock"), "the log")
    assert machine.run("systemctl --failed --no-legend --plain") == ""


def test_the_agent_shuts_the_machine_down(machine):
    call(machine, "guest-shutdown")
    assert machine.process.wait(LIMIT) == 0
