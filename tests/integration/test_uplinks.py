"""Failover between uplinks, with the real networkd, firewall, watcher and nodes. The far host is also both routers."""
import json
import subprocess

import pytest
from harness.console import appliance  # noqa: F401
from harness.waiting import patience, wait_until

ROUTERS = """
ip link add wan type veth peer name wan netns {gateway}
ip link add lte type veth peer name lte netns {gateway}
ip address add 192.0.2.1/24 dev wan; ip address add 2001:db8:1::1/64 dev wan nodad
ip address add 198.51.100.1/24 dev lte; ip address add 2001:db8:2::1/64 dev lte nodad
ip address add 203.0.113.9/32 dev lo; ip address add 2001:db8:9::9/128 dev lo
ip link set wan up; ip link set lte up
nft -f - <<END
table inet line {{
  counter lte {{}}
  counter probes {{}}
  chain cut {{ type filter hook input priority 1; }}
  chain received {{
    type filter hook input priority 0
    iifname lte tcp dport 3706 counter name lte
    iifname lte tcp dport 3706 tcp flags syn counter name probes
  }}
  chain sent {{ type filter hook output priority 0; oifname lte tcp sport 3706 counter name lte; }}
}}
END
"""
NODE = '[node]\nname = "{name}"\ndata_dir = "{folder}/data"\n[api]\nsocket = "/run/api.sock"\n'
RECEIVER = '[receiver]\nlink = "[::]:3706"\ndir = "{folder}/events"\ninsecure_plain = true\n[[route]]\nname = "all"\n' \
           'to = ["files"]\n'
SENDER = """[agent]
dir = "{folder}/in"
mode = "spool"
[[upstream]]
name = "dc"
addresses = ["{upstream}:3706"]
insecure_plain = true
[[route]]
name = "all"
to = ["dc"]
[system]
uplink_check = "300ms"
[[system.interface]]
name = "wan"
addresses = ["192.0.2.10/24", "2001:db8:1::10/64"]
gateway = "192.0.2.1"
gateway6 = "2001:db8:1::1"
metric = 100
[[system.interface]]
name = "lte"
addresses = ["198.51.100.10/32", "2001:db8:2::10/64"]
gateway = "198.51.100.1"
gateway6 = "2001:db8:2::1"
metric = 200
"""
# A read-only /sys makes networkd configure devices without udev, as in a container.
PREPARE = """
mkdir -p /run/systemd/netif/links /run/systemd/netif/leases /run/systemd/netif/lldp /run/posthouse-uplink
chown -R systemd-network:systemd-network /run/systemd/netif
mount -t sysfs -o ro sysfs /sys
rm -f /etc/hosts; echo '203.0.113.9 dc.example' >/etc/hosts
echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter
posthouse system apply
"""
WATCHER = "setpriv --bounding-set -all,+net_admin,+dac_read_search posthouse system watch-uplinks"
RUN = "posthouse run --config /etc/posthouse/posthouse.toml"
SOURCES = {"wan": ("192.0.2.10", "2001:db8:1::10"), "lte": ("198.51.100.10", "2001:db8:2::10")}


class Host:
    def __init__(self, image, folder):
        self.folder, self.environment = folder, image.environment
        for name in "data", "events":  # an appliance refuses directories that its node could not make
            (folder / name).mkdir(parents=True)
        self.processes = [subprocess.Popen(image.command("echo; exec cat"), stdin=subprocess.PIPE, stdout=subprocess.PIPE)]
        assert self.processes[0].stdout.readline(), "the namespaces were not made"
        self.pid = self.processes[0].pid
        self.shell = ["nsenter", "--mount", "--net", "--uts", "--target", str(self.pid), "sh", "-ec"]

    def run(self, script, text=""):
        done = subprocess.run([*self.shell, script], input=text, capture_output=True, text=True, env=self.environment,
                              timeout=patience(60))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def configure(self, tables, **values):
        self.run("cat >/etc/posthouse/posthouse.toml; posthouse config check /etc/posthouse/posthouse.toml",
                 (NODE + tables).format(name=self.folder.name, folder=self.folder, **values))

    def start(self, command):
        with open(self.folder / "log", "ab") as log:
            self.processes.append(subprocess.Popen([*self.shell, "exec " + command], stdout=log, stderr=log,
                                                   env=self.environment))
        return self.processes[-1]

    def end(self):
        for process in self.processes:
            process.kill()
            process.communicate()


class Site:
    def __init__(self, gateway, far):
        self.gateway, self.far, self.lines = gateway, far, []

    def start(self, upstream):
        (self.gateway.folder / "in/clicks").mkdir(parents=True)
        self.far.run(ROUTERS.format(gateway=self.gateway.pid))
        self.far.configure(RECEIVER)
        self.far.start(RUN)
        self.gateway.configure(SENDER, upstream=upstream)
        self.gateway.run(PREPARE)
        self.gateway.start("/usr/lib/systemd/systemd-networkd")
        self.wait(lambda: self.gateway.run("ip route; ip -6 route").count("default") == 4 and "3706" in self.far.run("ss -Hltn"))
        # IPv6 works only after the detection of duplicate addresses, which is longer than three checks of this test.
        self.wait(lambda: not any(host.run("ip -6 address show tentative") for host in (self.gateway, self.far)))
        self.gateway.start(RUN)

    def log(self):
        return (self.gateway.folder / "log").read_text()

    def wait(self, condition):
        wait_until(condition, 60, lambda: self.log()[-3000:] + self.gateway.run("ip rule; ip -6 rule; ss -tn"), step=0.2)

    def write(self):
        lines = [f"line {len(self.lines) + n}" for n in range(500)]
        self.lines += lines
        with open(self.gateway.folder / "in/clicks/1.log", "a") as file:
            file.write("\n".join(lines) + "\n")

    def arrived(self):
        return self.far.run(f"cat {self.far.folder}/events/clicks/clicks-* || true").splitlines()

    def delivers_over(self, uplink):
        """Lines are written before and after the switch. Each must arrive once."""
        def uses_only_it():
            sockets = self.gateway.run("ss -Htnp state established dport = :3706").splitlines()
            sockets = [line for line in sockets if "%" not in line]  # probes are bound to a device
            return sockets and all(any(source in line for source in SOURCES[uplink]) for line in sockets)
        self.write()
        self.wait(uses_only_it)
        self.write()
        self.wait(lambda: set(self.arrived()) >= set(self.lines))
        assert sorted(self.arrived()) == sorted(self.lines)

    def alarms(self):
        status = json.loads(self.gateway.run("curl -sS --unix-socket /run/api.sock http://localhost/api/v5/status"))
        return [f"{alarm['about']} {alarm['text']}" for alarm in status["alarms"] if alarm["code"] == "uplink_down"]

    def counters(self):
        rows = json.loads(self.far.run("nft --json list counters"))["nftables"]
        return {row["counter"]["name"]: row["counter"] for row in rows if "counter" in row}


@pytest.fixture
def site(appliance, tmp_path):  # noqa: F811
    hosts = [Host(appliance, tmp_path / name) for name in ("gateway", "far")]
    yield Site(*hosts)
    for host in hosts:
        host.end()


@pytest.mark.parametrize("upstream", ["dc.example", "[2001:db8:9::9]"])
def test_events_leave_a_dead_line_that_has_a_carrier_and_return(site, upstream):
    site.start(upstream)
    watcher = site.gateway.start(WATCHER)
    site.delivers_over("wan")
    site.far.run("nft add rule inet line cut iifname wan meta l4proto tcp drop")
    site.delivers_over("lte")
    assert site.alarms() == ["interface wan reaches no upstream; the traffic uses lte"]
    # Neighbours, and answers from the address of the first uplink, stay there.
    assert site.gateway.run("ip route get 192.0.2.77; ip route get 203.0.113.50 from 192.0.2.10").count("dev wan") == 2

    watcher.kill()
    watcher = site.gateway.start(WATCHER)
    site.delivers_over("lte")
    site.far.run("nft flush chain inet line cut")
    site.delivers_over("wan")
    assert site.alarms() == []
    assert site.log().count("uplink_selected") == 3 and "uplink_round_failed" not in site.log(), site.log()

    watcher.kill()
    watcher.wait()
    site.gateway.run(f"sed -i '/^.system/,$d' /etc/posthouse/posthouse.toml; {WATCHER}")
    assert "proto 112" not in site.gateway.run("ip rule; ip -6 rule; ip route show table all")


def test_an_idle_backup_gets_one_short_probe_and_takes_over_from_a_pulled_cable(site):
    site.start("203.0.113.9")
    site.delivers_over("wan")
    site.gateway.start(WATCHER)
    site.wait(lambda: "32002" in site.gateway.run("ip rule"))
    site.delivers_over("wan")
    counters = site.counters()
    print("bytes of a probe:", counters["lte"]["bytes"])
    # A busy machine may send the delayed ACK before the RST.
    assert counters["probes"]["packets"] == 1 and counters["lte"]["bytes"] in (172, 224), counters

    site.far.run("ip link set wan down")
    site.delivers_over("lte")
    site.wait(lambda: site.alarms() == ["interface wan has no carrier or no gateway; the traffic uses lte"])
    site.far.run("ip link set wan up")
    site.delivers_over("wan")
