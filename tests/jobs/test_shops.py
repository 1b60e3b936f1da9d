"""The whole job of docs/shops.md, from its own commands, on machines with the layout of the package (harness/machines.py)."""
import contextlib
import json
import os
import re
import subprocess

import pytest

from harness.machines import Site
from harness.node import binary
from harness.recipes import DOCS, Recipe
from harness.restricted_login import ANNA, Appliance
from harness.sparkplug import BIRTH, Program
from harness.waiting import wait_until

DATACENTERS, SHOPS = ("fra", "sin"), {"shop-1": "berlin", "shop-2": "lisbon"}
POLLS = 200  # seconds for a few rounds of fleet.poll
TILL_FILES = '[[agent.directory]]\ndir = "/srv/till"\ncategory = "till"\n'  # only for the package


def files_of(shop, device="press-1"):
    return {"ca": "fleet-fra/issuer.crt", "cert": f"fleet-fra/devices/{shop}/{device}.crt",
            "key": f"fleet-fra/devices/{shop}/{device}.key"}


def login_at(shop, device="press-1", of=None):
    return f"-h {shop}.example -p 8883 -q 1 " + "--cafile {ca} --cert {cert} --key {key}".format(**files_of(of or shop, device))


@pytest.fixture
def site(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root, for the namespaces of the machines")
    made = Site(binary(), tmp_path)
    yield made
    made.end()


def with_package(commands):
    return commands.replace("ssh admin@", "ssh root@")


class Job:
    def __init__(self, site):
        self.site, self.page, self.operator = site, Recipe(None, "shops.md"), site["operator"]
        self.agents, self.sent, self.manager = {}, [], "fra"
        for name in (*DATACENTERS, *SHOPS):
            site[name].run("mkdir /srv/till")

    def start_agent(self, name):
        """Stands in for posthouse-fleet.service."""
        machine = self.site[name]
        with open(machine.folder / "agent.log", "ab") as log:
            self.agents[name] = subprocess.Popen(machine.command("umask 027; exec posthouse fleet agent"),
                                                 env=self.site.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.site.processes.append(self.agents[name])

    def stop_agent(self, name):
        self.agents[name].kill()
        self.agents[name].wait()

    def append(self, file, lines):
        with open(self.operator.home / "fleet-fra" / file, "a") as out:
            out.write(lines)

    def ask(self, name, words):
        return json.loads(self.site[name].attempt(f"posthouse {words} --json").stdout)

    def stored(self, name, category):
        return [json.loads(line) for line in self.site[name].attempt(f"posthouse events read {category}").stdout.splitlines()]

    def wait_verified(self, shop):
        def attempt():
            return self.operator.attempt(f"mosquitto_pub {login_at(shop)} -t local/test -n")
        wait_until(lambda: attempt().returncode == 0, POLLS, lambda: str(attempt()), step=1)

    def wait_done(self):
        def places():
            return self.ask(self.manager, "fleet status gateways")["data"]
        wait_until(lambda: [row["phase"] for row in places()] == ["done"] * len(SHOPS), POLLS, lambda: str(places()), step=1)

    def check_traffic(self, mark):
        """Each shop sends a message and a line, and gets a command. Both datacenters have all events so far, each once."""
        for shop, town in SHOPS.items():
            self.wait_verified(shop)
            self.operator.run(f"mosquitto_pub {login_at(shop)} -t responses/press-1/door -m {mark}")
            self.site[shop].run(f"echo {mark} >> /srv/till/sales.log")
            self.sent.append((shop, town, mark))
            device = f"mosquitto_sub {login_at(shop)} -c -i door-{mark} -t commands/press-1/{mark}"
            self.operator.run(f"{device} -E")
            self.site[self.manager].run(f"posthouse publish gateways/{shop}/commands/press-1/{mark} for-{shop} --qos 1")
            assert self.operator.run(f"{device} -C 1 -W 100") == f"for-{shop}\n"
        for name in DATACENTERS:
            for category, key, value in ("messages", "topic", "responses/press-1/door"), ("till", "file", "/srv/till/sales.log"):
                def events(name=name, category=category, key=key, value=value):
                    found = [one for one in self.stored(name, category) if one[key] == value]
                    return sorted((one["node"], one["site"], one["payload"]) for one in found)
                wait_until(lambda: events() == sorted(self.sent), POLLS, lambda: f"{self.sent} in {events()}", step=0.5)

    def check_sparkplug(self):
        fra = self.site["fra"]
        with contextlib.ExitStack() as stack:
            host = stack.enter_context(contextlib.closing(Program("host", 1883, fra.folder, fra, GROUP="shop-1")))
            before = len(self.stored("sin", "sparkplug"))
            stack.enter_context(contextlib.closing(Program("edge", 8883, self.operator.folder, self.operator, GROUP="shop-1",
                                                           TLS=json.dumps({"host": "shop-1.example", **files_of("shop-1")}))))
            host.wait_lines(len(BIRTH))
            print("rebirth", file=host.process.stdin, flush=True)
            assert [(one["type"], one.get("device")) for one in host.wait_lines(2 * len(BIRTH))] == 2 * BIRTH
            wait_until(lambda: len(self.stored("sin", "sparkplug")) == before + 2 * len(BIRTH), 60, "the archive", step=0.5)

    def check_syslog(self):
        self.operator.run("logger --server shop-1.example --port 514 --tcp 'one sale'")
        for name in DATACENTERS:
            wait_until(lambda name=name: self.stored(name, "till"), 60, "the line of the till", step=0.5)
            assert [(one["node"], one["payload"].endswith("one sale")) for one in self.stored(name, "till")] == [("shop-1", True)]

    def check_rules(self):
        """A device has only its own topics, and no client in the shop sends commands."""
        login = login_at("shop-1") + " -V 5"
        for topic in ("commands/press-1/door", "sensors/press-2/hall", "spBv1.0/shop-1/NCMD/press-1",
                      "spBv1.0/shop-1/NDATA/press-2"):
            assert "Not authorized" in self.operator.attempt(f"mosquitto_pub {login} -t {topic} -n").stderr, topic
        assert "denied" in self.operator.attempt(f"mosquitto_sub {login} -t 'commands/#' -E").stderr
        assert "Not authorized" in self.site["shop-1"].attempt("mosquitto_pub -V 5 -q 1 -t commands/press-1/door -n").stderr
        assert self.site["shop-1"].attempt("mosquitto_sub -t '#' -E").stderr == ""

    def check_repeated_setup(self, commands):
        def files():
            return {path: path.read_bytes() for path in (self.operator.home / "fleet-fra").rglob("*") if path.is_file()}
        before = files()
        self.operator.run(commands.splitlines()[0])
        assert files() == before

    def check_warning_of_a_topic(self):
        self.append("gateway.toml", '[[route]]\nname = "doors"\ntopics = ["doors/#"]\nto = ["datacenter"]\n')
        shown = self.operator.run("posthouse fleet sign fleet-fra --dry-run | ssh admin@fra posthouse fleet apply --dry-run 2>&1")
        assert re.findall(r"does not grant (\S+),", shown) == ["doors/#"]

    def add_device(self, shop, device="press-1", manager="fra", user="root"):
        self.operator.run(f"posthouse fleet devices add fleet-fra {shop} {device} | "
                          f"ssh {user}@{manager} posthouse fleet devices apply")

    def admits(self, login):
        return self.operator.attempt(f"mosquitto_pub {login} -t local/test -n").returncode == 0

    def devices(self, manager="fra"):
        return {f"{row['gateway']}/{row['name']}": row for row in self.ask(manager, "fleet devices list")["data"]}

    def wait_devices(self, *pending, manager="fra", seconds=10):
        """Waits until the shops lack only the changes of these devices."""
        wait_until(lambda: [name for name, row in self.devices(manager).items() if row["pending"]] == list(pending), seconds,
                   lambda: str(self.devices(manager)), step=0.5)

    def check_revocation(self):
        """Runs the commands of the page while shop-2 is off, and then adds a password."""
        self.add_device("shop-2", user="admin")
        self.wait_devices()
        self.wait_verified("shop-2")
        assert not self.admits(login_at("shop-2", of="shop-1"))
        self.site["shop-2"].run("systemctl stop posthouse")
        self.operator.run("ssh admin@fra posthouse fleet devices revoke shop-2 press-1")
        assert "press-2" in self.operator.run(Recipe("Revoke a device", "shops.md").scripts[0])
        self.wait_devices("shop-2/press-1")
        assert self.admits(login_at("shop-1", "press-2")) and not self.admits(login_at("shop-1"))
        self.site["shop-2"].run("systemctl start posthouse")
        self.wait_devices(seconds=POLLS)
        assert not self.admits(login_at("shop-2"))
        self.operator.run("ssh admin@fra posthouse fleet keys > fleet-fra/gateway-keys.csv")
        self.add_device("shop-2", "till-1 --password", user="admin")
        self.wait_devices()
        assert self.admits("-h shop-2.example -p 8883 --cafile fleet-fra/issuer.crt -u till-1 "
                           "-P $(cat fleet-fra/devices/shop-2/till-1.password)")

    def check_no_alarms(self):
        def alarms():
            return {name: found for name in (*DATACENTERS, *SHOPS) if (found := self.ask(name, "status")["alarms"])}
        wait_until(lambda: not alarms(), POLLS, lambda: str(alarms()), step=1)

    def move_clock(self, days):
        """Switches all machines off, and on again so many days after the setup."""
        for name in SHOPS:
            self.stop_agent(name)
        for name in (*SHOPS, *reversed(DATACENTERS)):
            self.site[name].run("systemctl stop posthouse")
        self.site.shift_clocks(f"+{days}d")
        for name in (*DATACENTERS, *SHOPS):
            self.site[name].run("systemctl start posthouse")
        for name in SHOPS:
            self.start_agent(name)


def test_the_page_has_at_most_six_commands_and_ten_lines_of_toml():
    page = Recipe(None, "shops.md")
    assert len("".join(page.scripts[:2]).splitlines()) <= 6 and len("".join(page.toml).splitlines()) <= 10


def test_appliances_are_connected_over_ssh(site):
    """The three jobs of the README."""
    job = Job(site)
    page, operator = job.page, job.operator
    for name in (*DATACENTERS, *SHOPS):
        site[name].run("rmdir /srv/till")
        Appliance(site, name, {"authorized_keys": ANNA}, flashed=True)
    setup = page.scripts[0]
    page.run_next(operator)
    job.check_repeated_setup(setup)
    operator.write("fleet-fra/gateways.csv", page.blocks["csv"][0])
    job.append("gateway.toml", *page.toml)
    page.run_next(operator)
    for shop in SHOPS:
        job.start_agent(shop)
    job.wait_done()
    job.wait_verified("shop-1")
    page.run_next(operator)
    command, shown = page.blocks["console"][0].removeprefix("$ ").split("\n", 1)
    for name in DATACENTERS:
        def read(name=name):
            return operator.attempt(command.replace("@sin", f"@{name}"))
        wait_until(lambda: read().stdout == shown, 60, lambda: str(read()), step=0.5)
    search = re.search(r"`(ssh \S+ posthouse events search .*?)`", (DOCS / "shops.md").read_text())[1]
    assert "sensors/press-1/hall" in operator.run(search) and operator.run(search.replace("shop-1", "shop-2")) == ""
    job.check_syslog()
    job.check_rules()
    job.check_revocation()
    job.check_warning_of_a_topic()


def test_shops_reach_two_datacenters_for_ten_years(site):
    job = Job(site)
    page, operator = job.page, job.operator
    page.scripts = [with_package(script) for script in page.scripts]
    page.run_next(operator)
    operator.write("fleet-fra/gateways.csv", page.blocks["csv"][0])
    job.append("gateway.toml", TILL_FILES)
    page.run_next(operator)
    for shop in SHOPS:
        job.start_agent(shop)
    job.wait_done()

    job.wait_verified("shop-1")
    for name in DATACENTERS:
        site[name].run("mosquitto_sub -c -i application -q 1 -t 'gateways/+/sensors/#' -E")
    page.run_next(operator)
    for name in DATACENTERS:
        received = site[name].run("mosquitto_sub -c -i application -q 1 -t none -C 1 -W 60 -v")
        assert received == "gateways/shop-1/sensors/press-1/hall 4.5\n"
        site[name].run("mosquitto_sub -i application -t none -E")  # ends the session
    command, shown = with_package(page.blocks["console"][0]).removeprefix("$ ").split("\n", 1)
    wait_until(lambda: operator.attempt(command).stdout == shown, 60, lambda: str(operator.attempt(command)), step=0.5)
    job.add_device("shop-2")
    job.check_traffic("first")
    job.check_sparkplug()
    job.check_no_alarms()
    assert {row["name"]: row["role"] for row in job.ask("fra", "fleet list")["data"]} == {
        "sin": "datacenter", **dict.fromkeys(SHOPS, "gateway")}
    listed = site["fra"].run("posthouse fleet list")
    assert "2 gateways: 2 online, 0 away, 0 silent; 1 further datacenter" in listed and "note" not in listed
    assert "commands" not in site["sin"].run("posthouse config export")
    for name in (*DATACENTERS, *SHOPS):
        assert "warning:" not in site[name].run("posthouse config check /etc/posthouse/posthouse.toml 2>&1")
        secret = (operator.home / "fleet-fra/authority/ca.key").read_text().splitlines()[1]
        assert site[name].attempt(f"grep -rlF -e {secret} /etc/posthouse /var/lib").stdout == ""

    for year in range(1, 11):
        job.move_clock(366 * year)
        if year == 5:
            job.stop_agent("shop-1")
            site.replace("shop-1").run("mkdir /srv/till")
            page.run_next(operator)
            job.start_agent("shop-1")
        job.check_traffic(f"year-{year}")
    times = sorted(one["time"] for one in job.stored("sin", "till"))
    assert int(times[-1][:4]) - int(times[0][:4]) >= 10
    job.check_sparkplug()
    job.wait_done()
    job.check_no_alarms()
    assert job.ask("sin", "status")["fleet"]["revoked_keys"] == 1  # of the replaced machine
    revocation, = Recipe("Revoke a device", "shops.md").scripts  # the test of the appliances runs it
    assert page.scripts == [with_package(revocation)]


class SecondWeek(Job):
    """The steps of docs/takeover.md, after those of docs/shops.md."""
    BULK = 600  # messages of 8 KB, which are more than the spool of their route takes

    def __init__(self, site):
        super().__init__(site)
        self.to_sin, self.plan_from_sin, self.to_fra = map(with_package, Recipe(None, "takeover.md").scripts)
        self.setup, self.connect = map(with_package, self.page.scripts[:2])

    def first_day(self):
        self.operator.run(self.setup)
        self.operator.write("fleet-fra/gateways.csv", self.page.blocks["csv"][0])
        self.append("gateway.toml", TILL_FILES)
        self.append("fleet.toml", 'soak = "1s"\n')
        self.operator.run("""sed -i '/^name = "messages"/a spool.size_max = "2MiB"' fleet-fra/gateway.toml""")
        self.operator.run(self.connect)
        for shop in SHOPS:
            self.start_agent(shop)
        self.wait_done()
        self.add_device("shop-2")
        self.check_traffic("first")

    def wait_for(self, read, expected):
        wait_until(lambda: read() == expected, POLLS, lambda: f"{expected}, not {read()}", step=0.5)

    def certificates(self, name):
        return {row["name"]: row["state"] for row in self.ask(name, "fleet certificates")["data"]}

    def invite_spare(self, name, options=""):
        self.operator.run(f"ssh root@{name} posthouse fleet invite shop-3 --address fra.example:3706 --allow config {options}"
                          "| ssh root@shop-3 posthouse config apply --no-confirm")

    def revoke_a_gateway(self):
        self.site["shop-3"].run("mkdir /srv/till")
        self.invite_spare("fra")
        self.wait_for(lambda: self.certificates("fra").get("shop-3"), "valid")
        self.site["fra"].run("posthouse fleet revoke shop-3")
        self.wait_for(lambda: self.certificates("sin"), self.certificates("fra"))

    def power(self, name, verb):
        self.site[name].run(f"systemctl {verb} posthouse")

    def take_over(self, name, command):
        assert "waiting and retained commands" in self.operator.run(command.replace(" |", " --dry-run |"))
        self.check_stands_by(name)
        assert f"{name} manages the fleet now" in self.operator.run(command)
        assert json.loads(self.operator.run(command.strip() + " --json"))["changed"] is False
        self.manager = name

    def check_stands_by(self, name):
        def refusal():
            return self.site[name].attempt("posthouse fleet revoke shop-0").stderr
        wait_until(lambda: "run this on the manager" in refusal(), POLLS, refusal, step=0.5)

    def door(self, shop, options):
        return self.operator.run(f"mosquitto_sub {login_at(shop)} -c -i week -t commands/press-1/week {options}")

    def command(self, name, shop, text):
        self.site[name].run(f"posthouse publish gateways/{shop}/commands/press-1/week {text} --qos 1")

    def dropped(self, route, target):
        rows = self.ask("shop-1", "status")["routes"]
        return sum(row["dropped"] for row in rows if (row["route"], row["target"]) == (route, target))

    def bulk_at(self, name):
        return int(self.site[name].attempt("posthouse events read messages | grep -c sensors/bulk").stdout)

    def fill_the_queue_for_fra(self):
        self.site["shop-1"].run(f"head -c {self.BULK * 6000} /dev/urandom | base64 -w 8000 | "
                                "mosquitto_pub -q 1 -t sensors/bulk -l")
        self.wait_for(lambda: self.bulk_at("sin"), self.BULK)

    def send_a_plan(self):
        """It adds a route to the lost datacenter, and the first configuration of a shop that was revoked."""
        self.append("gateways.csv", "shop-3,oslo,fra.example:3706,shop-3.example\n")
        self.append("gateway.toml", '[[route]]\nname = "late"\ncategories = ["late"]\nto = ["datacenter", "sin"]\n')
        self.operator.run(self.plan_from_sin)
        self.invite_spare("sin", "--replace")
        self.start_agent("shop-3")
        self.wait_for(lambda: [row["phase"] for row in self.ask("sin", "fleet status gateways")["data"]], ["done"] * 3)


def test_the_second_week(site):
    job = SecondWeek(site)
    job.first_day()
    revision = site["sin"].run("posthouse config history")
    job.operator.run(job.setup)
    assert site["sin"].run("posthouse config history") == revision
    job.revoke_a_gateway()
    for shop in SHOPS:
        job.door(shop, "-E")

    job.power("shop-2", "stop")
    job.power("fra", "stop")
    job.take_over("sin", job.to_sin)
    assert job.certificates("sin") == {"shop-1": "valid", "shop-2": "valid", "shop-3": "revoked"}
    for shop in SHOPS:
        job.command("sin", shop, "from-sin")
    job.fill_the_queue_for_fra()
    job.power("shop-2", "start")
    for shop in SHOPS:
        assert job.door(shop, "-C 1 -W 100") == "from-sin\n"
    job.send_a_plan()

    job.power("fra", "start")
    job.command("fra", "shop-1", "from-fra")
    job.check_stands_by("fra")
    job.check_traffic("second")
    job.command("sin", "shop-1", "last")
    assert job.door("shop-1", "-C 1 -W 100") == "last\n"
    assert 0 < job.bulk_at("fra") == job.BULK - job.dropped("messages", "datacenter") < job.BULK
    job.wait_for(lambda: job.certificates("fra"), dict.fromkeys([*SHOPS, "shop-3"], "valid"))

    assert "run this on the manager" in site["fra"].attempt("posthouse fleet devices revoke shop-1 press-1").stderr
    job.power("sin", "stop")
    job.command("fra", "shop-1", "while-fra-stands-by")
    job.take_over("fra", job.to_fra.replace(" |", " --drop-queued |"))
    job.command("fra", "shop-1", "back")
    assert job.door("shop-1", "-C 1 -W 100") == "back\n"
    site["shop-1"].run("echo only-for-fra >> /srv/till/other.log")
    job.wait_for(lambda: job.dropped("all", "sin"), 1)
    job.power("sin", "start")
    job.check_stands_by("sin")
    for shop in SHOPS:
        job.wait_for(lambda shop=shop: "upstream_unreachable" in site[shop].attempt("posthouse status").stdout, False)
    job.check_traffic("third")
    # The commands that fra has taken while it stood by were dropped.
    site["fra"].run("posthouse alarms resolve commands_dropped")
    site["shop-1"].run("posthouse alarms resolve mqtt_publish_refused")  # the bulk exceeds its spool, and was repeated
    for name in DATACENTERS:
        job.wait_for(lambda name=name: site[name].attempt("posthouse audit --path").returncode, 0)
    job.check_no_alarms()
    assert "sin" not in [row["name"] for row in job.ask("fra", "fleet list --state away")["data"]]


def test_no_revocation_is_forgotten_in_takeovers(site):
    job = SecondWeek(site)
    job.first_day()
    job.add_device("shop-2", "stolen changed late")
    job.operator.run("cp -r fleet-fra/devices/shop-2 fleet-fra/devices/before")
    job.wait_devices()
    job.wait_for(lambda: sorted(job.devices("sin")), sorted(job.devices()))

    # fra runs and does not learn of the takeover, so the open request of shop-1 gets no answer there.
    site["fra"].run("ip route add blackhole $(getent hosts sin.example | cut -d' ' -f1)")
    job.take_over("sin", job.to_sin)
    job.add_device("shop-1", "oven", manager="sin")
    job.wait_for(lambda: job.admits(login_at("shop-1", "oven")), True)
    site["fra"].run("ip route flush type blackhole")
    job.check_stands_by("fra")

    # Only sin has these changes, and it is off when fra takes over.
    job.power("shop-2", "stop")
    job.power("fra", "stop")
    site["sin"].run("posthouse fleet devices revoke shop-2 stolen")
    job.add_device("shop-2", "changed --replace", manager="sin")
    job.power("sin", "stop")
    job.power("fra", "start")
    job.power("shop-2", "start")
    job.take_over("fra", job.to_fra)
    job.power("sin", "start")
    job.wait_for(lambda: [job.admits(login_at("shop-2", name, of="before")) for name in ("stolen", "changed", "late")],
                 [False, False, True])
    job.operator.attempt("posthouse fleet devices sign fleet-fra shop-2 --replace | ssh root@fra posthouse fleet devices apply")
    job.wait_for(lambda: job.admits(login_at("shop-2", "changed")), True)
    assert not job.admits(login_at("shop-2", "stolen"))

    # The line for a new machine, by mistake on the one that runs.
    job.operator.run(with_package(Recipe("Replace a shop's machine", "shops.md").scripts[0]))
    job.wait_verified("shop-1")
