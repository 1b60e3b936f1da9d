"""The machines of docs/shops.md: virtual appliances and their operator, on a network with a name server and without DHCP.

The network is a namespace with a bridge, which leads nowhere else. The operator's commands run in it, so they use the names and
the ports of the page, and the real `ssh`. Needs root."""
import concurrent.futures
import ctypes
import itertools
import json
import os
import subprocess
import threading

import emulated
import machine
from administrator import LIMIT
from harness.name_server import NameServer
from harness.waiting import wait_until

OPERATOR = "10.9.0.1"
CLONE_NEWNET = 0x40000000
NETWORK = f"ip link set lo up; ip link add name bridge up type bridge; ip address add {OPERATOR}/24 dev bridge"
SSH_CONFIG = """IdentityFile {key}
StrictHostKeyChecking accept-new
UserKnownHostsFile {folder}/known_hosts
BatchMode yes
ConnectTimeout 60
LogLevel ERROR
"""


class Appliance(machine.Machine):
    """Its only card is on the bridge of the site."""

    def __init__(self, *arguments, site, name, **options):
        super().__init__(*arguments, **options)
        self.site, self.name = site, name

    def network(self):
        return f"tap,id=net,ifname={self.name},script=no,downscript=no"

    def command(self):
        return ["nsenter", "--net", "--target", str(self.site.holder.pid), *super().command()]

    def wait_for_ssh(self):
        """The node starts after sshd, so this waits for its status."""
        self.wait(lambda: self.site.attempt(f"ssh admin@{self.name} posthouse status --json").stdout.count('"node_id"'),
                  "the node over SSH", self.seconds() + LIMIT)
        return self


class Site:
    """Also the operator's machine, with the interface that harness/page_reader.py needs."""

    def __init__(self, folder, program, key):
        self.site, self.folder, self.key, self.machines = self, folder, key, {}
        (folder / "bin").mkdir()
        (folder / "bin/posthouse").symlink_to(program)
        (folder / "ssh_config").write_text(SSH_CONFIG.format(key=key, folder=folder))
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        self.environment = {**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}"}
        # The process ends at the latest with the tests.
        script = f"{NETWORK}; mount --bind hosts /etc/hosts; mount --bind ssh_config /etc/ssh/ssh_config; echo; exec cat"
        self.holder = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-ec", script], cwd=folder, stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE)
        assert self.holder.stdout.readline(), "the namespace was not created"
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            self.name_server = thread.submit(self.start_name_server).result()

    def start_name_server(self):
        """Moves the calling thread into the network."""
        with open(f"/proc/{self.holder.pid}/ns/net") as network:
            assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0
        return NameServer(53, OPERATOR)

    def flash(self, new_machine, name, **options):
        """Returns a new appliance. Its seed has only [system], with the address and the operator's key, and no name."""
        number = 10 + len(self.machines)
        address, mac, seed = f"10.9.0.{number}", f"52:54:00:09:00:{number}", self.folder / f"seed-{name}/posthouse.toml"
        seed.parent.mkdir()
        seed.write_text(f'[system]\nadmin_keys = ["{self.key.with_suffix(".pub").read_text().strip()}"]\ndns = ["{OPERATOR}"]\n'
                        f'[[system.interface]]\nmac = "{mac}"\naddresses = ["{address}/24"]\n')
        self.run(f"ip tuntap add {name} mode tap; ip link set {name} master bridge up")
        self.run(f"echo {address} {name} {name}.example >>hosts")
        self.name_server.add_address(f"{name}.example", address)
        self.machines[name] = new_machine(files=[seed], kind=Appliance, site=self, name=name, shell=False,
                                          hardware=emulated.Hardware(card=f"virtio-net-pci,mac={mac}"), **options)
        return self.machines[name]

    def command(self, script):
        return ["nsenter", "--net", "--mount", "--target", str(self.holder.pid), f"--wd={self.folder}",
                "bash", "-e", "-o", "pipefail", "-c", script]

    def attempt(self, script):
        return subprocess.run(self.command(script), env=self.environment, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=LIMIT)

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def write(self, path, text):
        (self.folder / path).write_text(text)

    def ask(self, name, words):
        """Returns the document that a command prints on an appliance; an empty one if it prints none."""
        return json.loads(self.attempt(f"ssh admin@{name} posthouse {words} --json").stdout or "{}")

    def wire_bytes(self, name):
        """Returns the bytes of all frames to and from an appliance."""
        counters = json.loads(self.run(f"ip -json -statistics link show {name}"))[0]["stats64"]
        return counters["rx"]["bytes"] + counters["tx"]["bytes"]

    def stored(self, category):
        return [json.loads(line) for line in self.attempt(f"ssh admin@fra posthouse events read {category}").stdout.splitlines()]

    def end(self):
        self.name_server.__exit__()
        self.holder.communicate()


class Press:
    """The device of the page. Within `with`, it publishes one number after the other, and repeats none."""
    TOPIC = "sensors/press-1/count"

    def __init__(self, site, command):
        """`command`: mosquitto_pub with its login and QoS 1."""
        self.site, self.command, self.numbers, self.acknowledged = site, command, itertools.count(), []
        self.ending, self.thread = threading.Event(), None

    def __enter__(self):
        self.ending.clear()
        self.thread = threading.Thread(target=self.publish)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ending.set()
        self.thread.join()

    def publish(self):
        while not self.ending.wait(0.1):
            number = next(self.numbers)
            if self.site.attempt(f"timeout 30 {self.command} -t {self.TOPIC} -m {number}").returncode == 0:
                self.acknowledged.append(number)

    def wait_for_more(self, count=20):
        enough = len(self.acknowledged) + count
        wait_until(lambda: len(self.acknowledged) >= enough, LIMIT, f"{count} acknowledgements", step=0.1)

    def check_each_once(self):
        """A message without an acknowledgement may be absent, but not stored twice."""
        def stored():
            return [event["payload"] for event in self.site.stored("messages") if event["topic"] == self.TOPIC]
        acknowledged = set(self.acknowledged)
        wait_until(lambda: acknowledged <= set(stored()), LIMIT, lambda: f"absent: {acknowledged - set(stored())}", step=3)
        numbers = stored()
        assert numbers == sorted(set(numbers))
        print(f"{len(acknowledged)} acknowledged messages are stored once and in order, of {len(numbers)}")
