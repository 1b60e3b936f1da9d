"""The machines that pages of the manual start from. They have the configurations of recipes.md, and one authority."""
import re

from harness.job_pages import block
from harness.page_reader import extend
from harness.waiting import wait_until

DATACENTER = block("recipes.md", "receiver.link", "tls.ca")
LOCAL_FILES = {"agent": {"dir": "/var/spool/posthouse"}, "receiver": {"dir": "/var/lib/posthouse/events"},
               "route": [{"name": "all", "to": ["files"]}]}


def certified(site, name, *tables):
    """The directory `authority` in the home of each such machine is the same."""
    site[name].run("test -d $SITE/authority || posthouse pki init $SITE/authority; ln -s $SITE/authority .; "
                   f"posthouse pki request --dns {name}.example | posthouse pki sign authority | posthouse pki install")
    return extend(site[name], {"tls": DATACENTER["tls"]}, *tables)


def datacenter(site, name="fra-1", *tables):
    return certified(site, name, DATACENTER, *tables)


def sender(upstream="datacenter", to="fra-1"):
    return {"agent": LOCAL_FILES["agent"], "upstream": [{"name": upstream, "addresses": [f"{to}.example:3706"]}],
            "route": [{"name": "all", "to": [upstream]}]}


def edge(site, name="gw-17", upstream="datacenter", to="fra-1"):
    return certified(site, name, sender(upstream, to))


def cluster(site, *tables):
    """Returns mq-1 to mq-3, which must be the first machines of the site."""
    seeds = {"cluster": block("recipes.md", "cluster.seeds")["cluster"]}
    cores = [site[f"mq-{number}"] for number in (1, 2, 3)]
    for number in 1, 2, 3:
        certified(site, f"mq-{number}", seeds, *tables)
    wait_ready(*cores)
    return cores


def wait_ready(*machines):
    for machine in machines:
        wait_for_output(machine, "curl -s --unix-socket /run/posthouse/api.sock -w '%{http_code}' http://node/readyz", "200")


def wait_for_output(machine, script, expected, seconds=60):
    wait_until(lambda: expected in machine.attempt(script).stdout, seconds, lambda: str(machine.attempt(script)), step=0.3)


def wait_for_exit_code(machine, script, code):
    wait_until(lambda: machine.attempt(script).returncode == code, 60, lambda: str(machine.attempt(script)), step=0.5)


def received(machine, category):
    return sorted(machine.attempt(f"cat /var/lib/posthouse/events/{category}/{category}-*").stdout.splitlines())


def wait_received(machine, category, lines):
    wait_until(lambda: received(machine, category) == sorted(lines), 60, lambda: str(received(machine, category)), step=0.3)


def add_secret(machine, name):
    machine.run(f"openssl rand -hex 32 | posthouse config put {name} --no-confirm")


def headquarters(site, gateway, ca_file):
    """Starts a Mosquitto with TLS, and returns a function that reads the next message of a session there."""
    hq = site["hq"]
    hq.run("posthouse pki init ca; posthouse pki issue ca hq --dns hq.example; "
           "touch users; mosquitto_passwd -b users gw-17 secret17")
    hq.write("mosquitto.conf", "user root\npassword_file users\nlistener 8883\ncertfile ca/hq.crt\nkeyfile ca/hq.key\n")
    hq.serve("mosquitto -c mosquitto.conf", 8883)
    gateway.write(ca_file, hq.run("cat ca/ca.crt"))
    reader = "mosquitto_sub -h hq.example -p 8883 --cafile ca/ca.crt -u gw-17 -P secret17 -i reader -c -q 1 -t 'site1/#' -v"
    hq.run(reader + " -E")
    return lambda: hq.run(reader + " -C 1")


def password_in(output, user):
    """Reads the output of `users generate`."""
    return re.search(rf"^{user}:(\w+)$", output, re.M)[1]
