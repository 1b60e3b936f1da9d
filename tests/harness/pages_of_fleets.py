"""The stages (page_reader.py) of the recipes, and of the pages about fleets."""
import json
import re

from harness.job_pages import block
from harness.page_reader import extend, stage
from harness.page_starts import (DATACENTER, add_secret, headquarters, wait_for_exit_code, wait_for_output, wait_ready,
                                 wait_received)
from harness.restricted_login import ANNA, Appliance
from harness.toml_text import document
from harness.waiting import wait_until

POLLS = 200  # seconds for a few rounds of fleet.poll
FLEET_AGENT = "posthouse fleet agent"  # stands in for posthouse-fleet.service


def appliance(site, name):
    return Appliance(site, name, {"authorized_keys": ANNA}).machine


def fleet(site, *shops, allow="config,update,trust,diagnose,actions"):
    """Returns the manager fra, whose home has the directory fleet-fra, and enrols the shops."""
    fra = appliance(site, "fra")
    fra.run("ssh admin@fra fleet setup --names 'shop-*' --address fra.example:3706 | tar -x")
    for name in shops:
        site[name].run(f"ssh admin@fra fleet invite {name} --address fra.example:3706 --allow {allow} | "
                       "posthouse config apply --no-confirm")
        wait_for_output(fra, "posthouse fleet certificates | tr -s ' '", f"{name} valid")
    return fra


@stage("recipes.md")
def edge_to_datacenter(reader, site):
    fra, edge = reader.on(site["fra-1"]), site["edge-17"]
    reader.save("[receiver]", "fra-1.toml")
    reader.save("[agent]", "edge-17.toml")
    assert "1 of 1 paths work" in reader.do("selftest")
    reader.on(edge)
    reader.until("cat /var/lib")
    wait_received(fra, "clicks", ["hello"])
    assert reader.do("cat /var/lib", on=fra) == "hello\n"

    reader.on(fra)
    reader.append("topics", "edge-17.toml")
    reader.append("categories", "fra-1.toml")
    assert reader.do("posthouse subscribe") == "sensors/hall 21.5\n"
    reader.on(edge)


@stage("recipes.md", "Replace LSD")
def replace_lsd(reader, site):
    host, far = reader.here(), extend(site["lsd-1"], block("recipes.md", "receiver.lsd"))
    host.write("/srv/lsd/clicks/1.log", "sent\nnew\n")
    inode = int(host.run("stat -c %i /srv/lsd/clicks/1.log"))
    offset = {"Ino": inode, "Off": len("sent\n"), "LastFileName": "/srv/lsd/clicks/1.log"}
    host.write("/var/lib/lsd/offsets.db", json.dumps([offset]))
    host.write("/etc/lsd.conf", json.dumps({"client_config": {
        "source_dir": "/srv/lsd", "offsets_db": "/var/lib/lsd/offsets.db",
        "routing": [{"receivers": [{"addr": "lsd-1:3701"}]}]}}))
    reader.until('protocol = "lsd"')
    wait_received(far, "clicks", ["new"])
    reader.do('protocol = "lsd"', on=site["app-2"])
    reader.on(far)
    site["app-2"].run("echo other > /var/spool/posthouse/clicks.log")
    wait_received(far, "clicks", ["new", "other"])


@stage("recipes.md", "Switch over, with a bridge")
def replace_mosquitto(reader, site):
    gw = reader.here()
    read = headquarters(site, gw, "/etc/mosquitto/hq-ca.crt")
    bridge = next(step.text for step in reader.steps if step.kind == "conf")
    gw.write("/etc/mosquitto/mosquitto.conf", "listener 1883 127.0.0.1\nallow_anonymous true\n" + bridge)
    assert "hq.example:8883" in reader.do("upstream list")
    assert [line for line in reader.text("[[upstream]]").splitlines() if line not in gw.run("cat posthouse.toml")] == []
    gw.run("mosquitto_pub -t sensors/1 -m 21.5 -q 1")
    assert read() == "site1/sensors/1 21.5\n"


@stage("recipes.md", "Send to AWS IoT or Azure")
def clouds(reader, site):
    gw = reader.on(appliance(site, "gw"))
    gw.run("posthouse pki init authority; posthouse pki issue authority aws; cp authority/aws.* .")
    gw.write("aws.toml", re.sub(r"[\w.-]+\.amazonaws\.com", "localhost", reader.text("amazonaws.com")))
    reader.do("config apply")
    add_secret(gw, "azure.token")


@stage("recipes.md", "Three nodes as one broker")
def three_nodes(reader, site):
    cores = [site[f"mq-{number}"] for number in (1, 2, 3)]
    operator, fra = reader.on(site["operator"]), site["fra-1"]
    reader.save("[cluster]", "cluster.toml")
    operator.write("password", "correct horse\n")
    reader.do("users add")
    wait_ready(*cores)
    for core in cores:
        wait_for_output(core, "posthouse users list", "meter-17")
    login = "-h mqtt.example -p 8883 --cafile authority/ca.crt -u meter-17 -P 'correct horse' -t hall"
    reach = "rm /etc/hosts; (cat $SITE/hosts; echo 10.0.0.{} mqtt.example) > /etc/hosts; "
    operator.run(reach.format(2) + f"mosquitto_pub {login} -m 21 -q 1 -r")
    assert operator.run(reach.format(3) + f"mosquitto_sub {login} -C 1") == "21\n"

    reader.append("[[upstream]]", "cluster.toml")
    operator.write("fra-1.toml", document(DATACENTER))
    reader.append("relays", "fra-1.toml")
    operator.run("ssh fra-1 posthouse pki request --dns fra-1.example | posthouse pki sign authority | "
                 "ssh fra-1 posthouse pki install")
    reader.finish()
    wait_received(fra, "sensors", ["21.5"])


@stage("takeover.md")
def two_datacenters(reader, site):
    """jobs/test_shops.py runs these commands with shops, and without fra."""
    fra, sin = reader.on(fleet(site)), appliance(site, "sin")
    fra.run("posthouse fleet invite sin --fleet fleet-fra --datacenter sin.example:3706 --address fra.example:3706 | "
            "ssh admin@sin config apply --no-confirm")
    fra.run("echo shop-1,berlin,fra.example:3706, >> fleet-fra/gateways.csv")
    fra.run("posthouse fleet sign fleet-fra | ssh admin@fra fleet apply")
    wait_for_output(sin, "posthouse fleet status gateways", "shop-1")
    wrong = fra.attempt("posthouse fleet takeover sin --fleet fleet-fra --address sin.example:3707 --dry-run | "
                        "ssh admin@sin posthouse fleet promote")
    assert wrong.returncode != 0 and "sin listens on port 3706" in wrong.stderr, wrong
    assert "sin manages the fleet now" in reader.do("takeover sin")
    reader.until("takeover fra")
    wait_for_output(fra, "posthouse fleet revoke shop-1 2>&1", "sin manages the fleet")
    assert "fra manages the fleet now" in reader.do("takeover fra")


@stage("shops.md", long=True)
def the_three_jobs_of_the_readme(reader, site):
    """jobs/test_shops.py runs these commands in each run of the suite, with further checks."""
    operator, shops = reader.on(site["operator"]), ("shop-1", "shop-2")
    for name in "fra", "sin", *shops:
        Appliance(site, name, {"authorized_keys": ANNA}, flashed=True)

    def connects(device):
        files = f"fleet-fra/devices/shop-1/{device}"
        return operator.attempt("mosquitto_pub -h shop-1.example -p 8883 --cafile fleet-fra/issuer.crt -q 1 -t local/test -n "
                                f"--cert {files}.crt --key {files}.key").returncode == 0

    def wait_admitted(device, admitted=True):
        wait_until(lambda: connects(device) == admitted, POLLS, device, step=2)
    reader.save("certificate_names", "fleet-fra/gateways.csv")
    reader.append("[[input]]", "fleet-fra/gateway.toml")
    reader.until("mosquitto_pub")
    for shop in shops:
        site[shop].start(FLEET_AGENT)

    def phases():
        return [row["phase"] for row in json.loads(site["fra"].attempt("posthouse fleet status gateways --json").stdout)["data"]]
    wait_until(lambda: phases() == ["done"] * len(shops), POLLS, lambda: str(phases()), step=1)
    wait_admitted("press-1")
    reader.until("events read")
    wait_for_output(operator, reader.steps[0].text.replace("@sin", "@fra"), reader.steps[0].shown)

    reader.until("--replace")
    site.replace("shop-1")
    Appliance(site, "shop-1", {"authorized_keys": ANNA}, flashed=True)
    reader.do("--replace")
    site["shop-1"].start(FLEET_AGENT)
    wait_admitted("press-1")

    reader.finish()
    wait_admitted("press-1", False)
    wait_admitted("press-2")


@stage("devices.md")
def devices(reader, site):
    fra = reader.on(fleet(site, "shop-1", "shop-2"))
    fra.write("fleet-fra/gateways.csv", "name\nshop-1\nshop-2\n")
    reader.save("gateway,name", "devices.csv")
    reader.finish()
    wait_for_output(fra, "posthouse fleet devices list --state pending", "no devices", POLLS)
    wait_for_output(site["shop-2"], "posthouse users list", "scale-1")
    wait_for_output(site["shop-1"], "posthouse ban list", "press-2")


@stage("enrolment.md")
def enrolment(reader, site):
    fra, shop = reader.on(appliance(site, "fra")), site["shop-17"]
    reader.until("config apply shop-17.tar")
    fra.run("ssh root@shop-17 'cat > shop-17.tar' < shop-17.tar")
    reader.do("config apply shop-17.tar", on=shop)
    reader.until("fleet revoke")
    wait_for_exit_code(shop, "posthouse selftest", 0)
    reader.do("fleet revoke")
    wait_for_exit_code(shop, "posthouse selftest", 1)


@stage("enrolment.md", "After a restore of the manager", long=True)
def restored_manager(reader, site):
    old = fleet(site)
    old.run("posthouse backup --private-keys > $SITE/backup")
    for name in "shop-17", "shop-18":
        site[name].run(f"ssh admin@fra fleet invite {name} --address fra.example:3706 | posthouse config apply --no-confirm")
        wait_for_exit_code(site[name], "posthouse selftest", 0)
    site.replace("fra")
    fra = reader.on(appliance(site, "fra"))
    fra.run("posthouse restore --no-confirm < $SITE/backup")
    for name in "shop-17", "shop-18":
        wait_for_output(fra, "posthouse fleet certificates --state unknown", name, POLLS)
    reader.replace("KEY", re.search(r"shop-18 .* (\w+)$", reader.do("--state unknown"), re.M)[1])


@stage("fleet.md", long=True)
def monitored_fleet(reader, site):
    reader.on(fleet(site, "shop-17"))
    site["shop-17"].start(FLEET_AGENT)
    wait_for_output(reader.here(), "posthouse fleet list", "1 online")
    reader.illustrate("fleet list", lines=1)


@stage("rollouts.md", long=True)
def rollouts(reader, site):
    """A first plan has no canary, so both shops get one before. Then shop-18 has the only running agent, and is the canary."""
    fra = reader.on(fleet(site, "shop-17", "shop-18"))
    site["shop-18"].run("mkdir -p /srv/lisbon/logs")
    reader.save("name,site", "fleet-fra/gateways.csv")
    sign = "posthouse fleet sign fleet-fra | ssh admin@fra fleet apply"
    fra.run(sign)
    agents = [site[shop].start(FLEET_AGENT) for shop in ("shop-17", "shop-18")]
    for shop in "shop-17", "shop-18":
        wait_for_output(fra, "posthouse fleet status gateways", f"{shop} done", POLLS)
    for agent in agents:
        agent.kill()
    reader.append("[[agent.directory]]", "fleet-fra/gateway.toml")
    group = reader.text("[[group]]")
    assert [line for line in group.splitlines() if line not in fra.run("cat fleet-fra/fleet.toml")] == []
    reader.do("fleet apply")
    site["shop-18"].start(FLEET_AGENT)
    reader.do("fleet status")

    fra.run(f"""printf 'soak = "10s"\\nconfirm = "30s"\\n' >> fleet-fra/fleet.toml; {sign}""")
    wait_for_output(fra, "posthouse fleet status gateways", "shop-18 done", POLLS)
    fra.run("cp fleet-fra/gateway.toml good.toml; mkdir -p fleet-fra/files; "
            "cp fleet-fra/issuer.crt fleet-fra/files/cloud-ca.crt; "
            "for shop in shop-17 shop-18; do echo secret > fleet-fra/files/$shop.password; done; "
            "ssh admin@fra fleet keys > fleet-fra/gateway-keys.csv")
    reader.append("${files}", "fleet-fra/gateway.toml")
    fra.run(f"{sign} --dry-run; cp good.toml fleet-fra/gateway.toml; sed -i s/3706/3707/ fleet-fra/gateways.csv; {sign}")
    wait_for_output(fra, "posthouse fleet status gateways", "shop-18 reverted", POLLS)
    reader.text("fleet upload")  # needs an image; tests/machine/test_managed_fleet.py has one
