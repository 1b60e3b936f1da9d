"""The stages (page_reader.py) of the pages about MQTT and clusters."""
import contextlib

from harness.machines import TREE
from harness.page_reader import stage
from harness.page_starts import (add_secret, certified, cluster, datacenter, headquarters, password_in, sender, wait_for_output,
                                 wait_ready)
from harness.waiting import wait_until


@stage("access.md")
def access(reader, site):
    gw = reader.on(certified(site, "gw-17"))
    reader.do('-P "$token"')
    assert "230" in gw.run("posthouse retained show meters/meter-17/power")
    assert gw.attempt("mosquitto_pub -u meter-17 -P a.b.c -t a -m 1").returncode != 0
    reader.do("certificate_as")
    gw.run("posthouse pki issue authority meter-18 --role client")
    gw.run("mosquitto_pub -h gw-17.example -p 8883 --cafile authority/ca.crt "
           "--cert authority/meter-18.crt --key authority/meter-18.key -q 1 -r -t meters/meter-18/power -m 110")
    assert "110" in gw.run("posthouse retained show meters/meter-18/power")


@stage("access.md", "Separate users for one listener")
def realms(reader, site):
    reader.do("visitors")
    reader.here().run("posthouse publish public/menu soup --retain")
    assert reader.here().run("mosquitto_sub -p 1884 -t 'public/#' -C 1") == "soup\n"
    assert "Not authorized" in reader.here().run("mosquitto_pub -p 1884 -V 5 -q 1 -t public/menu -m stew 2>&1")


@stage("bridge.md")
def bridge(reader, site):
    read = headquarters(site, reader.here(), "hq-ca.crt")
    reader.here().write("hq.password", "secret17\n")
    reader.save("[[upstream]]", "posthouse.toml")
    reader.finish()
    assert read() == "site1/sensors/1 21.5\n"


def replace_configuration(reader, cue):
    reader.save(cue, "next.toml")
    reader.here().run("posthouse config apply next.toml")


@stage("clients.md")
def clients(reader, site):
    """jobs/test_mqtt_pages.py plays the programs that the page describes."""
    gw = reader.on(certified(site, "gw-17"))
    replace_configuration(reader, "homeassistant")
    reader.terminal().type("password=" + password_in(reader.do("users generate"), "hall"))

    replace_configuration(reader, "results/#")
    flow = "mosquitto_sub -i node-red -c -q 1 -t 'sensors/#'"
    gw.run(f"{flow} -E")
    reader.do("posthouse publish")
    gw.run(f"{flow} -C 1 | mosquitto_pub -q 1 -t results/hall -l")

    replace_configuration(reader, "spBv1.0/#")
    users = reader.do("users generate")
    for user, topic in ("scada", "STATE/scada"), *(("press-1", f"plant/N{kind}/press-1") for kind in ("BIRTH", "DATA", "DEATH")):
        gw.run(f"mosquitto_pub -h gw-17.example -p 8883 --cafile authority/ca.crt -u {user} -P {password_in(users, user)} "
               f"-q 1 -t spBv1.0/{topic} -m 1")
    reader.do("subscribe = [")
    reader.do("[[receiver.peer]]", on=datacenter(site, "dc"))

    add_secret(gw, "jwt.secret")
    replace_configuration(reader, "origins")


@stage("recipes.md", "Replace Mosquitto")
def mosquitto(reader, site):
    gw = reader.here()
    reader.save("acl_file", "/etc/mosquitto/mosquitto.conf")
    gw.write("/etc/mosquitto/acl", "pattern readwrite meters/%u/#\n")
    gw.run("touch /etc/mosquitto/passwd; mosquitto_passwd -b /etc/mosquitto/passwd meter-17 secret17")
    excerpt = reader.text("[[listener]]")
    assert [line for line in excerpt.splitlines() if line not in gw.run("cat posthouse.toml")] == []
    gw.run("posthouse config apply posthouse.toml; mosquitto_pub -u meter-17 -P secret17 -t meters/meter-17/power -m 230 -q 1; "
           "echo bind_interface eth0 >> /etc/mosquitto/mosquitto.conf")
    errors = gw.attempt("posthouse migrate mosquitto /etc/mosquitto/mosquitto.conf").stderr
    assert [line for line in reader.text("bind_interface").splitlines() if line not in errors] == [], errors


@stage("mirroring.md")
def mirroring(reader, site):
    dc, shop = reader.on(site["dc"]), site["shop-17"]
    reader.shows_errors = False
    reader.save("[[upstream.subscribe]]", "shop-17.toml")
    reader.save("[receiver]", "dc.toml")
    reader.until("state_topic")
    for machine in shop, dc:
        subscribe = "mosquitto_sub -t 'shops/#' -v -W 1"
        wait_until(lambda one=machine: one.attempt(subscribe).stdout == "shops/shop-17/door open\n", 60)
    reader.do("state_topic", on=shop)
    wait_for_output(dc, "mosquitto_sub -t gateways/shop-17/state -C 1 -W 1", "1\n")


@stage("device-commands.md")
def device_commands(reader, site):
    dc, shop = datacenter(site, "dc"), reader.on(certified(site, "shop-17", sender("dc", "dc")))
    reader.do("[[upstream.subscribe]]")
    reader.do("[[receiver.peer]]", on=dc)
    publish = reader.steps.pop(1).text
    reader.watch("mosquitto_sub -t door/set", lambda: dc.run(publish), "open")
    reader.close()
    reader.terminals.clear()

    reader.do('topics = ["shops/#"]')
    reader.on(dc)
    reader.do('categories = ["responses"]')
    shop.run("posthouse publish shops/shop-17/door open --qos 1 --retain")
    assert dc.run("posthouse subscribe shops/shop-17/door --count 1") == "shops/shop-17/door open\n"

    shop.start("mosquitto_sub -i door -t door/set -q 1")
    command = "mosquitto_pub -V 5 -D publish correlation-data 42 -t shops/shop-17/door/set -m open -q 1"
    reader.watch("$SYS/commands", lambda: dc.run(command))


@stage("cluster.md", long=True)
def failover(reader, site):
    """`tools/dev cluster` would first install packages and build."""
    tool = f"PH_CLUSTER_DIR=/run/cluster POSTHOUSE=$SITE/bin/posthouse python3 {TREE}/tools/local_cluster.py"
    reader.replace("tools/dev cluster", tool)
    with contextlib.ExitStack() as stack:
        stack.callback(reader.here().attempt, f"{tool} down")
        reader.finish()


@stage("cluster.md", "From one node to three", long=True)
def from_one_node_to_three(reader, site):
    first, *others = [certified(site, f"mq-{number}", {"cluster": {"role": "core"}}) for number in (1, 2, 3)]
    reader.on(first)
    join = reader.text("cluster join")
    for one in others:
        one.run(join)
    reader.finish()
    wait_for_output(first, "posthouse cluster status", "3 of 3 nodes up")


@stage("membership.md", long=True)
def membership(reader, site):
    first, second, _ = cluster(site)
    fourth = certified(site, "mq-4", {"cluster": {"role": "replicant"}})
    reader.on(first)
    reader.seconds = 240  # an evacuation waits twice for a minute
    reader.do("cluster join", on=fourth)
    wait_for_output(first, "posthouse cluster status", "4 of 4 nodes up")
    reader.until("rebalance start --evacuation")
    wait_ready(fourth)
    reader.do("rebalance stop")
    assert "the nodes are balanced" in first.attempt(reader.text("rebalance start")).stderr  # no node has clients
    reader.until("cluster status")
    second.run("systemctl stop posthouse")
