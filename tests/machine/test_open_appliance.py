"""Lines go from this machine over an edge and a datacenter, both virtual machines, to a consumer with an SSH key. Meanwhile
the link is cut, and each machine loses its power."""
import contextlib
import json
import secrets
import subprocess
import threading
import time

import pytest
from administrator import Administrator, create_key
from machine import free_port
from neighbours import Switch, certificate, node_files

COMMON = """[node]
name = "{name}"
site = "{site}"
[tls]
ca = "/etc/posthouse/tls/ca.crt"
cert = "/etc/posthouse/tls/node.crt"
key = "/etc/posthouse/tls/node.key"
[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
"""
EDGE = COMMON + """[[input]]
name = "web"
protocol = "http"
bind = "*:8080"
insecure_plain = true
[[input.token]]
name = "shop"
secret = "{token}"
categories = ["clicks"]
[[input]]
name = "devices"
protocol = "syslog"
bind = "*:514"
insecure_plain = true
category = "syslog_{{program}}"
[[upstream]]
name = "datacenter"
addresses = ["10.9.0.2:3706"]
[[route]]
name = "all"
to = ["datacenter"]
[[route.filter]]
mask = 'password=(?P<secret>\\S+)'
"""
DATACENTER = COMMON + """[receiver]
link = "[::]:3706"
dir = "/var/lib/posthouse/events"
[[receiver.category]]
match = ["*"]
envelope = true
[[route]]
name = "all"
to = ["files"]
[[system.consumer]]
name = "billing"
keys = ["{consumer}"]
categories = ["clicks", "syslog_*"]
"""
LIMIT = 900  # seconds for a step on a busy machine without KVM
LINES = 20  # of a request


class Curl(threading.Thread):
    """Sends numbered requests, each until it has the status 200. `acknowledged` has the lines of those."""

    def __init__(self, port, token):
        super().__init__(daemon=True)
        self.url, self.token = f"http://127.0.0.1:{port}/events/clicks", token
        self.acknowledged, self.failures, self.ending = [], 0, False

    def run(self):
        deadline, answered = time.monotonic() + 6 * LIMIT, True
        while time.monotonic() < deadline and not (self.ending and answered):
            first = len(self.acknowledged)
            lines = [f"click {number}" for number in range(first, first + LINES)]
            command = ["curl", "-sf", "--noproxy", "*", "-m", "10", "--data-binary", "@-", "-H", f"Idempotency-Key: {first}",
                       "-H", f"Authorization: Bearer {self.token}", self.url]
            answered = subprocess.run(command, input="\n".join(lines), text=True, capture_output=True).returncode == 0
            self.acknowledged += lines if answered else []
            self.failures += not answered
            time.sleep(0.3)


class Consumer:
    """Keeps the envelopes of the batches that it has confirmed."""

    def __init__(self, machine, key):
        self.login, self.envelopes = Administrator(machine, key, "consumer"), []

    def read(self, category):
        """Returns the last position and the envelopes before it."""
        done = self.login.run("posthouse", "events", "read", category, "--consumer", "billing", "--json")
        assert done.returncode == 0, done
        batches = [json.loads(line) for line in done.stdout.splitlines()]
        return batches[-1]["position"] if batches else None, [json.loads(event) for batch in batches for event in batch["events"]]

    def take(self, category):
        """Returns the payloads of the category so far."""
        position, envelopes = self.read(category)
        if envelopes:
            done = self.login.run("posthouse", "events", "confirm", category, "--consumer", "billing", position)
            assert done.returncode == 0, done
            self.envelopes += envelopes
        return [envelope["payload"] for envelope in self.envelopes if envelope["category"] == category]


def eventually(machine, condition, what):
    machine.wait(condition, what, machine.seconds() + LIMIT)


def document(admin, verb):
    done = admin.run(verb, "--json")
    assert done.returncode == 0, done
    return json.loads(done.stdout)


def power_on(*admins):
    for admin in admins:
        admin.machine.start()
    for admin in admins:
        admin.machine.wait_for_mqtt(LIMIT)
        admin.wait(LIMIT)


def log(edge, phase):
    """Sends a line over TCP and one over UDP, and returns their texts. Only the status acknowledges them."""
    def stored():
        return next(row["stored"] for row in document(edge, "status")["inputs"] if row["name"] == "devices")

    before, machine = stored(), edge.machine
    for option, port in (("--tcp", machine.ports[514]), ("--udp", machine.datagram_ports[514])):
        line = f"{phase} {option} password=hunter2"
        subprocess.run(["logger", option, "-n", "127.0.0.1", "-P", str(port), "-t", "switch", line], check=True, timeout=60)
    eventually(machine, lambda: stored() == before + 2, "both lines of logger")
    return [f"{phase} --tcp password=***", f"{phase} --udp password=***"]


@pytest.fixture
def switch():
    made = Switch()
    yield made
    made.ending = True


@pytest.fixture
def parties(new_machine, key, switch, tmp_path):
    """The administrators of edge and datacenter, the sender and the consumer."""
    certificate(tmp_path / "ca", "/CN=authority")
    token, reader = secrets.token_hex(32), create_key(tmp_path / "billing")

    def gateway(number, text, name, site, **options):
        mac = f"52:54:00:09:00:{number:02}"
        text = text.format(name=name, site=site, token=token, consumer=reader.with_suffix(".pub").read_text().strip())
        files = node_files(tmp_path, name, text, mac, f"10.9.0.{number}", key)
        return Administrator(new_machine(files=files, shell=False, arguments=switch.arguments(mac), **options), key)

    edge = gateway(1, EDGE, "gw-17", "ams", ports={port: free_port() for port in (22, 514, 1883, 8080)},
                   datagram_ports={514: free_port()})
    datacenter = gateway(2, DATACENTER, "store-1", "fra")
    power_on(edge, datacenter)
    curl = Curl(edge.machine.ports[8080], token)
    yield edge, datacenter, curl, Consumer(datacenter.machine, reader)
    curl.ending = True
    for admin in (edge, datacenter):
        admin.machine.power_cut()


def test_a_consumer_gets_each_acknowledged_event_once_with_its_origin(parties, switch):
    edge, datacenter, curl, consumer = parties

    def more_requests():
        before = len(curl.acknowledged)
        eventually(edge.machine, lambda: len(curl.acknowledged) >= before + 5 * LINES, "further acknowledgements")

    curl.start()
    logged = log(edge, "connected")
    eventually(datacenter.machine, lambda: consumer.take("clicks"), "the first events")

    switch.cut = True
    logged += log(edge, "cut")
    more_requests()
    edge.machine.power_cut()
    power_on(edge)
    logged += log(edge, "restarted")
    more_requests()
    assert curl.failures > 0 and len(consumer.take("clicks")) < len(curl.acknowledged) - 5 * LINES

    switch.cut = False
    eventually(datacenter.machine, lambda: consumer.read("clicks")[1], "events that the consumer does not confirm")
    datacenter.machine.power_cut()
    logged += log(edge, "alone")
    power_on(datacenter)
    curl.ending = True
    curl.join(LIMIT)

    with contextlib.suppress(AssertionError):  # the comparisons below name the missing events
        eventually(edge.machine, lambda: not any(row["queued"] for row in document(edge, "audit")["data"]), "an empty queue")
    assert consumer.take("clicks") == curl.acknowledged
    assert sorted(line.rpartition("] ")[2] for line in consumer.take("syslog_switch")) == sorted(logged)
    assert {(envelope["site"], envelope["node"]) for envelope in consumer.envelopes} == {("ams", "gw-17")}
    assert len({envelope["id"] for envelope in consumer.envelopes}) == len(consumer.envelopes)
    for admin in (edge, datacenter):
        audit = document(admin, "audit")
        assert audit["sound"] and {row["difference"] for row in audit["data"] + audit["inputs"]} == {0}, audit
        assert sum(row["delivered"] for row in audit["data"]) == len(consumer.envelopes), audit
    print(f"\n{len(curl.acknowledged)} lines of curl and {len(logged)} of logger; {curl.failures} requests were repeated")
