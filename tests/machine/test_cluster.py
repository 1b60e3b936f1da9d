"""Three virtual machines form a cluster from FAT partitions that list the same seeds."""
import contextlib
import json
import re
import time

import pytest
from administrator import Administrator
from neighbours import Switch, certificate, node_files

ADDRESSES = {"a": "10.9.0.1", "b": "10.9.0.2", "c": "10.9.0.3"}
STRANGER = "10.9.0.99"
PORTS = (4370, 5370, 6370)
# Without KVM, a machine can be silent for seconds.
CONFIGURATION = """[node]
name = "{name}"
[tls]
ca = "/etc/posthouse/tls/ca.crt"
cert = "/etc/posthouse/tls/node.crt"
key = "/etc/posthouse/tls/node.key"
[cluster]
seeds = {seeds}
[cluster.store]
heartbeat_interval = "1s"
election_timeout = "10s"
[api]
bind = "127.0.0.1:18083"
[broker]
workers = 1
[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""


def write_settings(authority, name, mac, key):
    """Returns the files for the FAT partition of one machine."""
    seeds = json.dumps([f"{seed}@{address}" for seed, address in ADDRESSES.items()])
    return node_files(authority, name, CONFIGURATION.format(name=name, seeds=seeds), mac, ADDRESSES[name], key)


def output(machine, command):
    return machine.run(command, limit=300, check=False)


def eventually(machine, condition, what):
    deadline = time.monotonic() + 900
    while not condition():
        assert time.monotonic() < deadline, what + "\n" + output(
            machine, "posthouse cluster status; ip -br address; nft list ruleset; journalctl -n 60 -u 'posthouse*'")
        time.sleep(3)


def membership(machine):
    with contextlib.suppress(ValueError, KeyError):
        return json.loads(output(machine, "posthouse cluster status --json"))["membership"]
    return {}


def wait_member(machine):
    def complete():
        seen = membership(machine)
        return seen.get("quorum") and {row["name"] for row in seen["members"] if row["state"] == "active"} == set(ADDRESSES)
    eventually(machine, complete, "three active cores")


def add_user(machine, name):
    eventually(machine, lambda: name in output(machine, f"posthouse users add {name} -p secret >/dev/null 2>&1; posthouse users list"),
               "a write")


@pytest.fixture(scope="module")
def cores(new_machine, key, tmp_path_factory):
    authority, switch, machines = tmp_path_factory.mktemp("authority"), Switch(), []
    certificate(authority / "ca", "/CN=authority")
    for number, name in enumerate(ADDRESSES, 1):
        mac = f"52:54:00:09:00:{number:02}"
        machine = new_machine(files=write_settings(authority, name, mac, key), arguments=switch.arguments(mac)).start()
        machine.wait(machine.boot_id, "a shell", 1200)
        eventually(machine, lambda: membership(machine), "a status")
        machines.append(machine)
    for machine in machines:
        wait_member(machine)
    yield machines
    switch.ending = True


def test_the_machines_share_their_users(cores):
    add_user(cores[1], "meter-17")
    for machine in cores:
        eventually(machine, lambda: "meter-17" in output(machine, "posthouse users list"), "the user")


def test_etcd_runs_only_as_a_confined_child(cores):
    machine = cores[0]
    assert output(machine, "systemctl is-enabled etcd.service") == "masked"
    status = output(machine, "cat $(grep -ls '^Name:.etcd$' /proc/[0-9]*/status)")
    assert status.count("Name:\tetcd") == 1
    daemon = output(machine, "systemctl show -P MainPID posthouse")
    for line in (f"PPid:\t{daemon}\n", "Uid:\t800\t", "CapEff:\t0000000000000000", "Seccomp:\t2"):
        assert line in status
    assert "etcd" not in output(machine, "ss -tanp")


def test_the_firewall_admits_members_and_follows_invitations(cores, key):
    a, b, _ = cores
    b.run(f"ip address add {STRANGER}/24 dev $(ip -o address show to {ADDRESSES['b']} | cut -d' ' -f2)")

    def open_ports(source):
        probe = f"curl -s -m 8 -o /dev/null -w '%{{time_connect}}' --interface {source} http://{ADDRESSES['a']}"
        return tuple(port for port in PORTS if float(output(b, f"{probe}:{port}")) > 0)

    eventually(a, lambda: open_ports(ADDRESSES["b"]) == PORTS, "open ports for a member")
    assert open_ports(STRANGER) == ()
    admin = Administrator(b, key).wait()
    eventually(b, lambda: admin.run("cluster", "invite", "d", "--role", "replicant").returncode == 0, "an invitation over SSH")
    eventually(a, lambda: open_ports(STRANGER) == (4370,), "one open port for invited nodes")


def test_the_code_on_the_console_opens_the_dashboard(cores):
    machine, origin = cores[0], "https://127.0.0.1:18083"
    curl = f"curl -sk --compressed -b /tmp/cookies -c /tmp/cookies -H 'Origin: {origin}' {origin}"
    assert "/assets/" in output(machine, f"{curl}/")
    code = re.search(r"setup code (\S+)", output(machine, "TERM=dumb posthouse console </dev/null"))[1]
    account = json.dumps({"username": "admin", "password": "correct horse", "code": code})
    eventually(machine, lambda: "csrf" in output(
        machine, f"{curl}/api/v5/dashboard/setup --json '{account}'; {curl}/api/v5/dashboard/login --json '{account}'"), "a session")
    seen = json.loads(output(machine, f"{curl}/api/v5/machine"))
    assert seen["appliance"] and sorted(slot["running"] for slot in seen["slots"]) == [False, True], seen
    assert seen["disks"] and seen["certificates"], seen


def test_a_core_returns_after_a_power_cut(cores):
    a, b, _ = cores
    a.power_cut()
    add_user(b, "meter-18")
    a.start().wait(a.boot_id, "a shell", 1200)
    wait_member(a)
    eventually(a, lambda: "meter-18" in output(a, "posthouse users list"), "the user that it has missed")
