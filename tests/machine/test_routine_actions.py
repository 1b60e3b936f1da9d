"""A full disk, resets, a second network card and a restore leave one machine reachable and closed to strangers, and each event
that it has acknowledged reaches a far receiver once. The machine has only SSH and its console. The tests run in order."""
import json
import os
import re
import subprocess

import pytest
from administrator import LIMIT, Administrator, create_key
from machine import SERVERS, free_port

BROKER = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
FAR = BROKER + """[receiver]
link = "[::]:3706"
insecure_plain = true
dir = "/var/lib/posthouse/events"
[[route]]
name = "all"
to = ["files"]
"""
GATEWAY = BROKER + """[[input]]
name = "web"
protocol = "http"
bind = "*:8080"
insecure_plain = true
allow_anonymous = true
[receiver]
dir = "/var/lib/posthouse/events"
[[upstream]]
name = "far"
addresses = ["{far}"]
insecure_plain = true
[[route]]
name = "orders"
categories = ["orders"]
to = ["far"]
[[route]]
name = "others"
to = ["files"]
"""
NETWORK = """[system]
dns = ["10.0.2.3"]
[[system.interface]]
name = "{name}"
addresses = ["10.0.2.15/24", "2001:db8::15/64"]
gateway = "10.0.2.2"
gateway6 = "2001:db8::1"
route = [{{ to = "10.30.0.0/16", via = "10.0.2.2" }}, {{ to = "10.40.0.0/16" }}]
"""
NOT_AUTHORIZED = "Not authorized"
SMALLEST_MEMORY = 256  # MiB, as docs/appliance.md states
SMALLEST_DISK = 1892  # MiB; the data partition gets 256 of them


class Orders:
    """Numbered events for the far receiver."""

    def __init__(self, gateway, far):
        self.machine, self.far, self.acknowledged = gateway.machine, far, []

    def send(self):
        lines = [f"order {len(self.acknowledged) + number}" for number in range(100)]
        self.machine.wait(lambda: post(self.machine, "orders", "\n".join(lines)).endswith("200"), "an order", self.limit())
        self.acknowledged += lines

    def limit(self):
        return self.machine.seconds() + LIMIT

    def received(self):
        return self.far.run("events", "read", "orders").stdout.splitlines()

    def assert_delivered(self):
        self.machine.wait(lambda: set(self.received()) >= set(self.acknowledged), "the orders", self.limit())
        assert self.received() == self.acknowledged


@pytest.fixture(scope="module")
def far(new_gateway):
    return new_gateway(FAR, ports=(22, 1883, 3706))


@pytest.fixture(scope="module")
def configuration(far):
    return GATEWAY.format(far=f"{SERVERS}:{far.machine.ports[3706]}")


@pytest.fixture(scope="module")
def gateway(new_machine, key, far, configuration, tmp_path_factory):
    seed = tmp_path_factory.mktemp("seed")
    (seed / "posthouse.toml").write_text(configuration)
    (seed / "authorized_keys").write_text(key.with_suffix(".pub").read_text())
    machine = new_machine(files=list(seed.iterdir()), memory=SMALLEST_MEMORY, shell=False, servers=[far.machine.ports[3706]],
                          ports={port: free_port() for port in (22, 1883, 8080)})
    os.truncate(machine.disk, SMALLEST_DISK << 20)
    machine.start().wait_for_mqtt(LIMIT)
    return Administrator(machine, key).wait(LIMIT)


@pytest.fixture(scope="module")
def orders(gateway, far):
    return Orders(gateway, far)


def post(machine, category, lines):
    """Returns the body of the answer, followed by its status."""
    return subprocess.run(["curl", "-s", "--noproxy", "*", "--max-time", str(LIMIT), "--data-binary", "@-", "-w", "%{http_code}",
                           f"http://127.0.0.1:{machine.ports[8080]}/events/{category}"],
                          input=lines + "\n", capture_output=True, text=True).stdout


def status(admin):
    return json.loads(admin.must("status", "--json"))


def mqtt(admin, program, *words):
    done = subprocess.run([program, "-V", "5", "-h", "127.0.0.1", "-p", str(admin.machine.ports[1883]), "-q", "1", *words],
                          capture_output=True, text=True, timeout=LIMIT)
    return done.stdout + done.stderr


def publish(admin, topic, *words):
    return mqtt(admin, "mosquitto_pub", "-t", topic, "-m", "4.5", *words)


def reset(admin, scope):
    """Resets the machine when its queues are empty. Returns the output of the command, when the machine has started again."""
    machine = admin.machine

    def boots():
        return machine.serial().count("BdsDxe: starting")

    machine.wait(lambda: not any(route["queued"] for route in status(admin)["routes"]), "empty queues", machine.seconds() + LIMIT)
    before = boots()
    done = admin.run("reset", scope, "--yes", limit=LIMIT)
    assert done.returncode in (0, 255), done
    machine.wait(lambda: boots() > before, "a restart", machine.seconds() + LIMIT)
    machine.wait_for_mqtt(machine.seconds() + LIMIT)
    return done.stdout


def host_key(admin):
    return subprocess.run(["ssh-keyscan", "-T", "60", "-t", "ed25519", "-p", str(admin.machine.ports[22]), "127.0.0.1"],
                          capture_output=True, text=True, timeout=LIMIT).stdout


def differences(admin):
    return [f"{alarm['about']}: {alarm['text']}" for alarm in status(admin)["alarms"] if alarm["code"] == "machine_differs"]


def test_a_full_disk_is_named_and_a_reset_of_the_state_keeps_users_rules_and_bans(gateway, orders):
    gateway.must("users", "add", "anna", "--stdin", "--iterations", "1000", text="secret\n")
    gateway.must("acl", "add", "deny", "door/open")
    gateway.must("ban", "add", "client", "thief")
    assert publish(gateway, "fridge", "--retain") == ""
    orders.send()
    answers = (post(gateway.machine, "filler", "\n".join(["x" * 65535] * 64)) for _ in range(64))
    refusal = next(answer for answer in answers if not answer.endswith("200"))
    assert refusal.endswith("503") and "the disk is full" in refusal

    node_id = status(gateway)["node_id"]
    reset(gateway, "state")
    assert NOT_AUTHORIZED in publish(gateway, "door/open")
    assert "anned" in publish(gateway, "light", "-i", "thief")
    assert publish(gateway, "light", "-u", "anna", "-P", "secret") == ""
    assert "anna" in gateway.wait(LIMIT).must("users", "list")
    assert "4.5" not in mqtt(gateway, "mosquitto_sub", "-t", "fridge", "-W", "5")
    assert status(gateway)["node_id"] != node_id
    orders.send()
    orders.assert_delivered()


def test_the_settings_follow_a_renamed_card_and_an_absent_one_is_named(gateway, configuration, orders):
    machine = gateway.machine
    name = re.search(r"10\.0\.2\.15/24 +(\S+)", gateway.must())[1]
    static = configuration + NETWORK.format(name=name)
    gateway.must("config", "apply", "--no-confirm", text=static)
    orders.send()
    machine.power_cut()
    machine.arguments += ["-device", "virtio-net-pci,mac=52:54:00:00:00:02,romfile="]  # in front of all other devices
    machine.start().wait_for_mqtt(LIMIT)
    assert f"interface {name}: its card has the name" in gateway.wait(LIMIT).must("config", "check", text=static)

    gateway.must("config", "apply", "--no-confirm", text=static + '[[system.interface]]\nname = "enp9s0"\n')
    machine.wait(lambda: differences(gateway), "the alarm", machine.seconds() + LIMIT)
    assert [text.split(";")[0] for text in differences(gateway)] == ["interface enp9s0: its card is absent"]  # once
    machine.wait(lambda: "Configured cards that are absent" in machine.serial(), "the console", machine.seconds() + LIMIT)
    orders.send()
    orders.assert_delivered()


def test_a_reset_of_all_names_the_keys_and_a_restore_returns_the_host_key_at_once(gateway, orders, tmp_path):
    colleague = Administrator(gateway.machine, create_key(tmp_path / "colleague"))
    gateway.must("system", "add-key", colleague.key.with_suffix(".pub").read_text().strip())
    colleague.must("system", "remove-key", gateway.fingerprint())
    backup = subprocess.run(colleague.unshared("backup", "--private-keys"), capture_output=True, check=True, timeout=LIMIT).stdout
    before = host_key(colleague)
    orders.send()

    working, ending = reset(colleague, "all").split("will no longer work")
    assert gateway.fingerprint() in working and "REMOVED BEFORE" in working and colleague.fingerprint() in ending
    assert gateway.wait(LIMIT).can_log_in() and not colleague.can_log_in()
    assert host_key(gateway) not in ("", before)
    orders.send()

    subprocess.run(gateway.unshared("restore", "--no-confirm", "--host-keys"), input=backup, check=True, timeout=LIMIT)
    assert host_key(gateway) == before != ""
    assert NOT_AUTHORIZED in publish(gateway, "door/open")
    orders.send()
    orders.assert_delivered()
