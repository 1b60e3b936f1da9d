"""Scenarios of certificate names, key rotations and secrets, which run with this release and with an earlier one."""
import base64
import json
import os
import shutil
import ssl
import subprocess
import tomllib

import pytest

from harness import managed
from harness.faketime import shifted_clock
from harness.fleet_verbs import init_fleet, must, run
from harness.foreign_broker import Mosquitto
from harness.identities import start_at
from harness.managed import TEMPLATE, wait_enrolled
from harness.transports import open_tcp
from harness.waiting import eventually, holds_for, wait_until

REDACTED = TEMPLATE + '[[route.filter]]\nmask = "card=[0-9]+"\n'
CLOUD = """[[upstream]]
name = "cloud"
protocol = "mqtt"
addresses = ["mqtt://127.0.0.1:PORT"]
username = "${value.name}"
password = { file = "${files}/${value.name}.password" }
[[route]]
name = "cloud"
categories = ["orders"]
to = ["cloud"]
[[listener]]
name = "devices"
bind = "127.0.0.1:0"
[broker.authn]
password_file = "${files}/devices"
"""


def add_listener(shops, gateway):
    gateway.tls_port = shops.net.ports.take()
    gateway.tables["listener"] = [{"name": "devices", "bind": f"127.0.0.1:{gateway.tls_port}", "tls": True}]
    gateway.write_config()
    return gateway


def passes_as(shops, gateway, host, authority=None):
    context = ssl.create_default_context(cafile=authority or shops.folder / "issuer.crt")
    try:
        context.wrap_socket(open_tcp(gateway.tls_port), server_hostname=host).close()
    except ssl.SSLCertVerificationError:
        return False
    return True


def describe(shops, names):
    (shops.folder / "gateways.csv").write_text("Name,Site,Address,Certificate names\n" + "".join(
        f'{name},berlin,{shops.manager.link},"{hosts}"\n' for name, hosts in names.items()))


def posthouse(net, *words, text="", days=0):
    return subprocess.run([net.program, *map(str, words)], input=text, capture_output=True, text=True,
                          env={**os.environ, **(shifted_clock(f"+{days}d") if days else {})})


def check_signed_names(shops, gateway_program):
    """The gateway enrols with `gateway_program`, and is upgraded before its renewal."""
    manager = shops.add_manager().start()
    shared = shops.invite("shop-*", "--uses", 5)
    gateway, thief = (add_listener(shops, shops.add_gateway(name, invitation=shared)) for name in ("shop-1", "shop-1.example"))
    gateway.program = gateway_program
    wait_enrolled(gateway.start(), thief.start())
    assert passes_as(shops, gateway, "shop-1") and not passes_as(shops, gateway, "shop-1.example")
    assert not passes_as(shops, thief, "shop-1.example")
    assert "listener devices under no name" in str(run(thief, "config", "check"))

    describe(shops, {"shop-1": "Shop-1.example, 10.0.0.2 0:0::1"})
    shops.apply()
    gateway.restart()  # instead of the ten minutes until it asks
    wait_until(lambda: passes_as(shops, gateway, "shop-1.example"), 60, "the signed name")
    assert passes_as(shops, gateway, "10.0.0.2") and passes_as(shops, gateway, "::1")
    assert not passes_as(shops, gateway, "shop-2.example")
    assert not passes_as(shops, gateway, "shop-1.example", manager.tables["tls"]["ca"])
    gateway.program = shops.net.program
    assert "certificate_names" not in str(run(gateway, "config", "check"))
    holds_for(lambda: manager.status()["fleet"]["certificates_issued"] == 3, 2)

    must(manager, "fleet", "withdraw", "gateways")
    shops.net.stop()
    start_at(manager, 100)
    start_at(gateway, 100)
    wait_until(lambda: manager.status()["fleet"]["certificates_issued"] == 1, 60, "the renewal")
    wait_enrolled(gateway)
    shown = json.loads(posthouse(shops.net, "pki", "show", managed.files_of(gateway)["cert"], "--json").stdout)  # once
    assert sorted(shown["names"]) == ["10.0.0.2", "::1", "shop-1", "shop-1.example"]


def fleet_table(gateway):
    return tomllib.loads(gateway.config_path.read_text())["fleet"]


def rotate(shops, gateways, name, phases):
    """Follows the steps of the manual."""
    old, new = shops.manager.tables["fleet"]["keys"], init_fleet(shops.net, name)["keys"]
    for keys in (old + new, new):
        shops.roll_out(gateways, template=None, keys=keys)
        shops.wait_phases(*phases)
        shutil.copy(shops.net.folder / name / "plan.key", shops.folder / "plan.key")
        shops.manager.tables["fleet"]["keys"] = keys
        shops.manager.write_config()
        shops.manager.restart()
    return new


def check_missed_rotations(shops, gateway_program):
    shops.add_manager().start()
    (present,) = shops.start_gateways("shop-1", allow="config,trust")
    absent = shops.add_gateway("shop-2", "--allow", "config,trust")
    absent.program = gateway_program
    managed.wait_enrolled(absent.start())
    absent.stop()
    for name in ("second", "third"):
        keys = rotate(shops, [present, absent], name, ["done", "pending"])
    shops.roll_out([present, absent], template=REDACTED)
    shops.wait_phases("done", "pending")
    shops.start_agent(absent.start())
    shops.wait_phases("done", "done")
    assert fleet_table(absent)["keys"] == keys and "card=" in absent.config_path.read_text()

    @eventually
    def _():
        assert shops.rollout()["state"] == "finished"


def password_of(name):
    return f"correct-horse-of-{name}"


class Cloud:
    def __init__(self, shops):
        self.files = shops.folder / "files"
        self.files.mkdir()
        passwords = shops.net.folder / "cloud.passwords"
        passwords.touch()
        for name in ("shop-1", "shop-2", "probe"):
            subprocess.run(["mosquitto_passwd", "-b", passwords, name, password_of(name)], check=True)
            (self.files / f"{name}.password").write_text(password_of(name) + "\n")
        subprocess.run(["mosquitto_passwd", "-c", "-b", self.files / "devices", "till", "secret-of-the-till"], check=True)
        self.broker = Mosquitto(shops.net.folder, shops.net.ports.take(), f"password_file {passwords}\n",
                                ["-u", "probe", "-P", password_of("probe")])
        self.template = TEMPLATE + CLOUD.replace("PORT", str(self.broker.port))

    def logins(self, name):
        return self.broker.config.with_suffix(".log").read_text().count(f"u'{name}'")


@pytest.fixture
def cloud(shops):
    made = Cloud(shops)
    yield made
    made.broker.end()


def replace(shops, old, **way):
    shops.kill_agent(old.name)
    old.stop()
    new = shops.add_gateway(old.name, "--replace", "--allow", "config", folder="new", **way).start()
    managed.wait_enrolled(new)
    shops.start_agent(new)
    return new


def check_unreadable(cloud, signed, *nodes):
    stored = [path.read_bytes() for node in nodes for path in node.folder.rglob("*") if path.is_file()]
    for secret in (password_of("shop-1").encode(), (cloud.files / "devices").read_bytes()[5:40]):
        assert not any(secret in one for one in [base64.b64decode(json.loads(signed)["plans"]), *stored])


def check_replacement_behind_relay(shops, cloud, relay_program):
    manager = shops.add_manager().start()
    relay = shops.add_relay()
    relay.program = relay_program
    (old,) = shops.start_gateways("shop-1", via=relay.start())
    signed = shops.roll_out([old], template=cloud.template, manager_reads_secrets=True)
    shops.wait_phases("done")
    before = cloud.logins("shop-1")
    replace(shops, old, via=relay)
    wait_until(lambda: cloud.logins("shop-1") > before, 60, shops.places)
    check_unreadable(cloud, signed, manager, relay)
