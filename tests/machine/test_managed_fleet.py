"""Two virtual machines without a shell and without an SSH key follow docs/enrolment.md and docs/rollouts.md. Manager and relay
are processes of the development build. The journals that arrive as events show which system has started."""
import json
import os
import pathlib
import random
import re
import subprocess
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools"))

import build  # noqa: E402
import image_update  # noqa: E402
from harness import managed, readers  # noqa: E402
from harness.fleet_verbs import must  # noqa: E402
from harness.mqtt import Client  # noqa: E402
from harness.net import Net  # noqa: E402
from harness.node import binary  # noqa: E402
from harness.waiting import eventually, wait_until  # noqa: E402
import program  # noqa: E402
import release  # noqa: E402
import roots  # noqa: E402
from machine import SERVERS  # noqa: E402

NEWS = 8_000_000  # bytes of each update that no other version has
SALES = """
[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true

[[route]]
name = "sales"
topics = ["sales/#"]
format = "raw"
to = ["datacenter"]
"""


def manifest_of(update):
    with open(update, "rb") as file:
        return json.loads(file.read(int.from_bytes(file.read(80)[12:16], "little")))


def build_update(folder, version, service=""):
    """`service` is a line for posthouse.service."""
    unit = folder / "extra/usr/lib/systemd/system/posthouse.service.d/test.conf"
    unit.parent.mkdir(parents=True)
    unit.write_text(f"[Service]\n{service}\n")
    (folder / "extra/usr/lib/news").write_bytes(random.Random(version).randbytes(NEWS))
    with roots.locked("x86-64"):
        built = program.build("x86-64", build.version())
    subprocess.run([sys.executable, TREE / "tools/image", "build", "--version", version, "--output", folder, "--extra",
                    folder / "extra", "--program", built], check=True, timeout=1800, stdout=subprocess.DEVNULL)
    return next(folder.glob("*.update"))


def require_version(update, version):
    content = update.read_bytes()
    manifest = json.dumps({**manifest_of(update), "readable_from": version}).encode()
    head = content[:12] + len(manifest).to_bytes(4, "little")
    chunks = content[80 + int.from_bytes(content[12:16], "little"):]
    update.write_bytes(head + image_update.sign(head + manifest, release.signing_key(None)) + manifest + chunks)


@pytest.fixture(scope="module")
def updates(tmp_path_factory):
    """A good version, and a later one that needs it and cannot connect. PH_FLEET_UPDATES names two that exist already."""
    if "PH_FLEET_UPDATES" in os.environ:
        return [pathlib.Path(path) for path in os.environ["PH_FLEET_UPDATES"].split(":")]
    mute = build_update(tmp_path_factory.mktemp("mute"), "99.0.0", f"IPAddressDeny={SERVERS}")
    require_version(mute, "98.0.0")
    return [build_update(tmp_path_factory.mktemp("good"), "98.0.0"), mute]


class Shops(managed.Fleet):
    def __init__(self, net):
        super().__init__(net, "--ip", SERVERS)
        self.machines, self.addresses, self.sold = {}, {}, []
        with open(self.folder / "gateway.toml", "a") as template:
            template.write(SALES)

    def enrol(self, new_machine, names, via):
        """Starts a machine with the files of an invitation. Returns the name under which it has enrolled."""
        seed, address = self.net.folder / f"seed-{via.name}", f"{SERVERS}:{via.link_port}"
        must(self.manager, "fleet", "invite", names, seed, "--address", address, "--allow", "config,update")
        configuration = seed / "posthouse.toml"
        configuration.write_text(configuration.read_text().replace("[fleet]\n", '[fleet]\npoll = "5s"\n'))
        machine = new_machine(files=list(seed.iterdir()), shell=False, servers=[via.link_port]).start()
        (name,) = machine.wait(lambda: {row["name"]
                                        for row in self.manager.request("GET", "/fleet/certificates").document["data"]}
                               - set(self.machines), "the enrolment", 600)
        self.machines[name], self.addresses[name] = machine, address
        return name

    def plan(self, addresses, updates=(), confirm="10m"):
        rows = "".join(f"{name},north,{address}\n" for name, address in addresses.items())
        (self.folder / "gateways.csv").write_text("name,site,address\n" + rows)
        (self.folder / "fleet.toml").write_text(
            '[[group]]\nname = "shops"\ngateways = "gateways.csv"\ntemplate = "gateway.toml"\nsoak = "5s"\n'
            f'confirm = "{confirm}"\nupdates = {json.dumps(list(map(str, updates)))}\n')
        for update in updates:
            must(self.manager, "fleet", "upload", update)
        (preview,) = must(self.manager, "fleet", "apply", "--dry-run", text=self.sign("--dry-run").stdout)["groups"]
        self.apply()
        return preview

    def sell(self, *names):
        for machine in map(self.machines.get, names or self.machines):
            machine.wait_for_mqtt(machine.seconds() + 300)
            client = Client(machine.ports[1883])
            for _ in range(20):
                self.sold.append(b"%d" % len(self.sold))
                client.publish("sales/till", self.sold[-1], qos=1)
            client.close()

    def check_sales(self):
        wait_until(lambda: len(readers.lines_so_far(self.manager.events_dir, "sales")) >= len(self.sold), 180, step=1)
        assert sorted(readers.lines_so_far(self.manager.events_dir, "sales"), key=int) == self.sold

    def starts_of(self, update):
        line = re.compile(b"Kernel command line.*roothash=" + manifest_of(update)["root_hash"].encode())
        return sum(bool(line.search(entry)) for entry in readers.lines_so_far(self.manager.events_dir, "journal"))


@pytest.fixture(scope="module")
def shops(new_machine, updates, tmp_path_factory):
    assert binary(), "run `tools/dev build` first"
    net = Net(binary(), tmp_path_factory.mktemp("fleet"), random.Random())
    try:
        made = Shops(net)
        made.add_manager().start()
        made.relay = made.add_relay(poll=None).start()
        made.direct, made.relayed = made.enrol(new_machine, "shop-1", made.manager), made.enrol(new_machine, "shop-*", made.relay)
        yield made
    finally:
        net.end()


def test_two_machines_enrol_and_take_a_plan(shops):
    assert re.fullmatch("shop-[0-9a-f]{10}", shops.relayed)
    shops.plan(shops.addresses)
    shops.wait_phases("done", "done", seconds=400)
    shops.sell()
    shops.check_sales()


def test_a_wrong_address_reverts_on_the_first_and_stops_the_rollout(shops):
    shops.plan(dict.fromkeys(shops.machines, f"{SERVERS}:1"), confirm="30s")
    shops.wait_phases("applying", "pending")
    shops.sell()
    shops.wait_phases("reverted", "pending", seconds=300)

    @eventually
    def _():
        assert shops.rollout()["state"] == "stopped"
    shops.check_sales()


def test_an_update_continues_after_a_power_cut(shops, updates):
    machine, running = shops.machines[shops.relayed], updates[0].with_name("running.update")
    running.unlink(missing_ok=True)
    running.symlink_to(pathlib.Path(os.environ["PH_IMAGE"]).resolve().with_suffix(".update"))
    (download,) = shops.plan({shops.relayed: shops.addresses[shops.relayed]}, updates[:1])["downloads"]
    size = download["size_bytes"]
    assert download["exact"] and NEWS < size < 12e6
    shops.sell()
    wait_until(lambda: shops.relay.status()["fleet"]["update_bytes"] > size // 2, 600, lambda: str(shops.places()), step=0.5)
    machine.power_cut()
    machine.start()
    shops.wait_phases("done", seconds=1200)
    assert shops.starts_of(updates[0]) == 1
    relayed = shops.relay.status()["fleet"]["update_bytes"]  # once
    print(f"\n{size} bytes stated, {relayed} bytes through the relay")
    assert abs(relayed - size) < 100_000  # the last piece of the header has the beginning of the chunks
    shops.sell()
    shops.check_sales()


def test_a_machine_takes_each_required_version_and_leaves_one_that_cannot_connect(shops, updates):
    before = shops.starts_of(updates[0])
    shops.plan({shops.direct: shops.addresses[shops.direct]}, updates, confirm="20s")
    assert "no manager answered version 99.0.0" in shops.wait_phases("rolled_back", seconds=1800)["detail"]
    assert shops.rollout()["state"] == "stopped"
    wait_until(lambda: [shops.starts_of(update) for update in updates] == [before + 2, 1], 120, step=1)
    shops.sell()
    shops.check_sales()


def test_a_revoked_machine_loses_its_link(shops):
    must(shops.manager, "fleet", "revoke", shops.relayed)
    shops.relay.wait_log(f"link_peer_refused.*{shops.relayed}.*is revoked", 120)
    shops.sell(shops.direct)
    shops.check_sales()
