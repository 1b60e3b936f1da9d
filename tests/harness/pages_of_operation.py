"""The stages (page_reader.py) of the pages about installation, configuration and monitoring."""
from harness.machines import TREE
from harness.page_reader import configuration, extend, stage
from harness.page_starts import (DATACENTER, LOCAL_FILES, certified, cluster, datacenter, edge, password_in, sender,
                                 wait_for_exit_code, wait_for_output, wait_received)
from harness.recipes import Recipe
from harness.restricted_login import ANNA, SYSTEM, Appliance

ORDERS = {"name": "orders", "topics": ["orders/#"], "to": ["datacenter"]}


@stage("install.md")
def install(reader, site):
    reader.text("tar -xf")  # tests/package installs the archive


@stage("appliance.md")
def appliance(reader, site):
    operator = reader.on(site["operator"])
    operator.write(".ssh/id_ed25519.pub", ANNA + "\n")
    operator.write("build/image/posthouse_VERSION_x86-64.qcow2", "")
    operator.run("mkdir -p /var/lib/libvirt/images")
    reader.until("users generate")
    seed = {name: operator.run(f"cat {name}") for name in ("meta-data", "user-data")}
    gw = Appliance(site, "fra", {**seed, "posthouse.toml": (SYSTEM / "posthouse/settings/posthouse.toml").read_text()})
    assert gw.administrators() == ["anna"]
    reader.replace("ADDRESS", "fra")
    reader.replace("PASSWORD", password_in(reader.do("users generate"), "meter-17"))
    reader.do("[[system.interface]]", on=gw.machine)


@stage("clouds.md")
def clouds(reader, site):
    reader.here().run("mkdir -p build/image")


@stage("container.md")
def container(reader, site):
    reader.text("mosquitto_pub")  # needs the container


@stage("updates.md")
def updates(reader, site):
    Appliance(site, "gw")


@stage("upgrade.md", "A fleet that an earlier release has set up")
def earlier_fleet(reader, site):
    fra = reader.on(Appliance(site, "fra").machine)
    fra.run("ssh admin@fra fleet setup --names 'shop-*' --address fra.example:3706 | tar -x; mv fleet-fra/issuer.crt .")
    reader.finish()
    fra.run("cmp issuer.crt fleet-fra/issuer.crt")


@stage("certificates.md")
def certificates(reader, site):
    gw = reader.here()
    reader.until("pki list")
    gw.run("ln -s $PWD/authority $SITE/authority")
    datacenter(site, "fra-1", *Recipe("Client certificates (mTLS)", "access.md").toml)
    extend(gw, {"tls": DATACENTER["tls"]}, sender())
    gw.run("posthouse selftest")
    commands = "\n".join(step.text for step in reader.steps if step.kind == "command" and "--key-type" not in step.text)
    reader.finish()
    wait_for_exit_code(gw, "posthouse selftest", 1)

    def connects(name):
        return gw.attempt(f"mosquitto_pub -h fra-1.example -p 8883 --cafile authority/ca.crt --cert authority/{name}.crt "
                          f"--key authority/{name}.key -q 1 -t a -m 1").returncode == 0
    for name in "meter-17", "meter-18":
        gw.run(f"posthouse pki issue authority {name} --role client")
        assert connects(name)
    gw.run(commands.replace("gw-17", "meter-17"))
    assert not connects("meter-17") and connects("meter-18")


@stage("backup.md")
def backup(reader, site):
    """gpg would ask for a passphrase, so `cat` takes its place."""
    reader.on(site["operator"])
    certified(site, "gw-17").run("posthouse users generate meter-17")
    for login in "admin@gw-17", "admin@new":
        reader.replace(login, "root@gw-17")
    for command in "gpg --symmetric", "gpg --decrypt":
        reader.replace(command, "cat")
    reader.do("posthouse backup")
    new = site.replace("gw-17")
    reader.finish()
    assert "meter-17" in new.run("posthouse users list")


@stage("configuration.md")
def revisions(reader, site):
    gw = reader.on(site["gw"])
    reader.until("config check")
    first = gw.run("cat next.toml")
    gw.write("next.toml", first + '\n[broker]\nsession_expiry = "7 days"\npaket_max = "1MiB"\n')
    reader.until("config diff")
    gw.write("next.toml", first + '\n[broker]\nsession_expiry = "7d"\n')


@stage("configuration.md", "Certificates and other files")
def files_of_a_configuration(reader, site):
    gw = reader.on(Appliance(site, "gw").machine)
    gw.run("posthouse pki init ca; cp ca/ca.crt hq-ca.crt; install -m 600 <(echo secret17) hq.password")
    gw.write("next.toml", configuration(gw, {"route": [{**ORDERS, "to": ["hq"]}], "upstream": [{
        "name": "hq", "protocol": "mqtt", "addresses": ["mqtts://hq.example:8883"], "ca": "/etc/posthouse/hq-ca.crt",
        "username": "gw", "password": {"file": "/etc/posthouse/hq.password"}}]}))
    reader.do("config confirm")
    assert gw.run("cat /etc/posthouse/hq.password") == "secret17\n"

    gw.run("cp /etc/posthouse/posthouse.toml next.toml")
    extend(gw, {"upstream": [{"name": "datacenter", "addresses": ["127.0.0.1:3706"]}], "route": [ORDERS]})
    gw.run("seq 1000 | mosquitto_pub -q 1 -t orders/1 -l")


@stage("configuration.md", "In a cluster", long=True)
def configuration_of_a_cluster(reader, site):
    first, second, third = cluster(site)
    reader.on(first)
    reader.until("config diff")
    first.run("""printf '\\n[broker]\\nsession_expiry = "7d"\\n' >> next.toml""")
    reader.do("config confirm", on=second)
    wait_for_output(third, "posthouse config export", 'session_expiry = ')


@stage("api.md")
def api(reader, site):
    reader.here().run("mosquitto_sub -i meter-17 -c -t a -E")
    assert '"meter-17"' in reader.do("--unix-socket")


@stage("monitoring.md")
def monitoring(reader, site):
    fra = reader.on(certified(site, "fra-1"))
    reader.until("--lag 2s")
    site["hq"].run("systemctl stop posthouse")
    extend(fra, {"upstream": [{"name": "hq", "protocol": "mqtt", "addresses": ["mqtts://hq.example:8884"]}],
                 "route": [{"name": "sensors", "topics": ["sensors/#"], "to": ["hq"]}]})
    fra.run("posthouse publish sensors/1 21.5 --qos 1; cp /etc/posthouse/posthouse.toml posthouse.toml")
    reader.append("[api]", "posthouse.toml")
    fra.write("prometheus.yml", "global: { scrape_interval: 1s }\n" + reader.text("scrape_configs"))
    fra.serve("prometheus --config.file=prometheus.yml --storage.tsdb.path=series --web.listen-address=127.0.0.1:9090", 9090)
    wait_for_output(fra, "curl -s 'http://127.0.0.1:9090/api/v1/query?query=posthouse_build_info'", '"job":"posthouse"')


@stage("audit.md", long=True)
def audit(reader, site):
    """tests/integration/test_path_audit.py loses events, as the first two sessions have."""
    dc, *others = [datacenter(site, f"dc-{number}", {"api": {"bind": "0.0.0.0:18083"}}) for number in (1, 2, 3)]
    reader.on(dc)
    edge(site, "shop-17", to="dc-1").run("echo 1 > /var/spool/posthouse/clicks.log")
    wait_for_output(dc, "posthouse audit --path", "complete")
    reader.illustrate("audit --path")
    reader.illustrate("--origin", lines=1)
    for number, other in enumerate(others, 2):
        dc.write(f"dc-{number}.secret", other.run("posthouse api-keys add audit --role viewer"))
    reader.until("events_unconfirmed")
    site.replace("shop-17")
    edge(site, "shop-17", to="dc-1").run("echo 2 > /var/spool/posthouse/clicks.log")
    wait_for_output(dc, "posthouse audit --path", "events_unconfirmed")


@stage("audit.md", "Audit one node")
def audit_of_a_broker(reader, site):
    reader.here().run("mosquitto_sub -V 5 -c -i pump -x 5 -q 1 -t pump -E; seq 37 | mosquitto_pub -q 1 -t pump -l")


@stage("troubleshooting.md")
def troubleshooting(reader, site):
    relay = datacenter(site, "relay-1")
    gw = reader.on(edge(site, to="relay-1"))
    gw.run("seq 85000 >> /var/spool/posthouse/clicks.log; posthouse flush")
    relay.run("systemctl stop posthouse")
    gw.run("seq 1000 >> /var/spool/posthouse/clicks.log")
    reader.illustrate("dead-letter list")


@stage("troubleshooting.md", "Source files are not deleted", long=True)
def troubleshooting_of_a_node(reader, site):
    gw = reader.here()
    gw.write("/srv/lsd/clicks/1.log", "1\n")
    extend(gw, LOCAL_FILES, {"agent": {"dir": "/srv/lsd", "mode": "spool"}})
    wait_received(gw, "clicks", ["1"])
    reader.seconds = 90  # the agent first moves a file after a minute
    reader.do("--verbose")

    gw.run("posthouse users generate ann")
    reader.watch("posthouse trace", lambda: gw.attempt("mosquitto_pub -i meter-1 -u ann -P wrong -t a -n"))

    reader.until("config check")
    gw.write("/etc/posthouse/posthouse.toml", (TREE / "config/default.toml").read_text() + """
[[upstream]]
name = "hq"
protocol = "mqtt"
addresses = ["mqtts://hq.example:8883"]

qoss = 2
[[route]]
name = "sensors"
topics = ["sensors/#"]
to = ["hq"]
""")
