"""No way back of a plan admits a device that a plan has removed."""
import subprocess

import pytest

from harness import mqtt
from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE
from harness.waiting import wait_until


def listener(port):
    return TEMPLATE + f'[[listener]]\nname = "devices"\nbind = "127.0.0.1:{port}"\nallow_anonymous = false\n'


class Shop:
    """A gateway whose users are in its template, or in a file of its plan."""

    def __init__(self, shops, form):
        shops.add_manager().start()
        self.shops, self.form, self.port = shops, form, shops.net.ports.take()
        self.gateways = shops.start_gateways("shop-1")
        self.hashes = {}

    def hash(self, password):
        if password not in self.hashes:
            self.hashes[password] = subprocess.run([self.shops.net.program, "users", "hash", "--stdin", "--iterations", "1000"],
                                                   input=password, capture_output=True, text=True, check=True).stdout.strip()
        return self.hashes[password]

    def roll_out(self, users, *options, **keys):
        """Returns the warnings of `fleet apply`."""
        if self.form == "file":
            (self.shops.folder / "files").mkdir(exist_ok=True)
            lines = [f"{name}:{self.hash(password)}\r\n" for name, password in users.items()]
            (self.shops.folder / "files/passwords").write_text("\ufeff# devices\r\n" + "".join(lines))
            tables = '[broker.authn]\npassword_file = "${files}/passwords"\n'
        else:
            tables = "".join(f'[[broker.user]]\nusername = "{name}"\npassword_hash = "{self.hash(password)}"\n'
                             for name, password in users.items())
        self.shops.describe(self.gateways, template=listener(self.port) + tables, confirm="5s", manager_reads_secrets=True,
                            **keys)
        applied = run(self.shops.manager, "fleet", "apply", text=self.shops.sign(*options).stdout)
        assert applied.returncode == 0, applied.stderr
        return applied.stderr

    def connect(self, name, password):
        client = mqtt.Client(self.port, name, connect=False, reconnects=True)
        client.paho.username_pw_set(name, password)
        client.connect()
        return client

    def admits(self, name, password):
        words = f"mosquitto_pub -p {self.port} -u {name} -P {password} -t test -n"
        return subprocess.run(words.split(), capture_output=True).returncode == 0

    def roll_back(self):
        must(self.shops.manager, "fleet", "rollback", "shops", "--key", self.shops.folder / "plan.key")
        self.shops.wait_phases("done")


@pytest.fixture(params=["template", "file"])
def shop(request, shops):
    made = Shop(shops, request.param)
    made.roll_out({"till": "stolen", "scale": "known", "door": "same"})
    shops.wait_phases("done")
    return made


def check_removed(shop):
    logins = "till:stolen", "scale:known", "guest:new", "scale:new", "door:same"
    assert [login for login in logins if shop.admits(*login.split(":"))] == ["scale:new", "door:same"]


def test_the_only_client_of_a_listener_is_removed_also_after_a_rollback(shop, shops):
    device = shop.connect("till", "stolen")
    warnings = shop.roll_out({"scale": "new", "door": "same", "guest": "new"})
    assert ("user till" if shop.form == "template" else "changes passwords") in warnings and "door" not in warnings
    shops.wait_phases("done")
    device.close()
    assert shop.admits("guest", "new")
    shop.roll_back()
    check_removed(shop)
    shop.roll_out({"till": "again", "scale": "new"})
    shops.wait_phases("done")
    assert shop.admits("till", "again")


def test_a_revert_keeps_the_removals(shop, shops):
    shop.roll_out({"scale": "new", "door": "same", "guest": "new"}, address=f"127.0.0.1:{shops.net.ports.take()}")
    shops.wait_phases("reverted")
    check_removed(shop)
    shop.roll_out({"scale": "new", "door": "same"})
    shops.wait_phases("done")  # the removal is no local edit


def test_a_revert_past_a_plan_whose_soak_time_was_cut_short_keeps_the_removals(shop, shops):
    shop.roll_out({"till": "stolen", "scale": "known", "door": "same", "guest": "new"}, soak="10m")
    shops.wait_phases("soaking")
    shop.roll_out({"scale": "new", "door": "same", "guest": "new"}, address=f"127.0.0.1:{shops.net.ports.take()}")
    shops.wait_phases("reverted")
    check_removed(shop)


def test_removing_several_connected_devices_needs_a_flag(shop, shops):
    devices = [shop.connect("till", "stolen"), shop.connect("scale", "known")]
    shop.roll_out({"door": "same"})
    assert "--clients-may-leave" in (detail := shops.wait_phases("refused")["detail"]) and "scale, till" in detail
    assert shop.admits("till", "stolen")
    shop.roll_out({"door": "same"}, "--clients-may-leave")
    wait_until(lambda: shops.phases() == ["done"] and not shop.admits("till", "stolen"), 60,
               lambda: str(shops.places()), step=0.2)
    for device in devices:
        device.close()
