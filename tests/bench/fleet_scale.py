#!/usr/bin/env python3
"""A manager with a fleet of gateways (fleet_load.cc): real links with mutual TLS, and three routes in each report.
The gateways run on the same machine, so their handshakes take processor time from the receiver."""
import argparse
import contextlib
import os
import pathlib
import random
import statistics
import subprocess
import tempfile
import time

from harness import wire
from harness.chromium import Chromium, url_of
from harness.client import Client
from harness.dashboard_client import add_account
from harness.fleet_verbs import init_fleet, must
from harness.net import Net
from harness.node import MIB, UnixConnection
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
IDLE_SECONDS = 30
RUNS = 5
COMMANDS = 1000
GRANT = {"name": "gw-*", "commands": ["gateways/{node}/#", "all/#"], "command_expiry": "1h"}


def processor_seconds(node):
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def share_of_a_core(node):
    before = processor_seconds(node)
    time.sleep(IDLE_SECONDS)
    return f"{100 * (processor_seconds(node) - before) / IDLE_SECONDS:.1f} %"


def seconds_of(work):
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def median_ms(work):
    return f"{1000 * statistics.median(seconds_of(work) for _ in range(RUNS)):.0f} ms"


def issue_certificate(program, authority):
    """Makes the authority, and returns the table `tls` of the receiver."""
    for arguments in (["init", authority], ["issue", authority, "dc", "--ip", "127.0.0.1", "--dns", "localhost"]):
        subprocess.run([program, "pki", *arguments], stdout=subprocess.DEVNULL, check=True)
    return {"ca": str(authority / "ca.crt"), "cert": str(authority / "dc.crt"), "key": str(authority / "dc.key")}


def roll_out(node, folder, count):
    """Returns the rows for a plan with the default waves, and without soak time."""
    rows = "".join(f"gw-{number},north,{node.link}\n" for number in range(count))
    (folder / "gateways.csv").write_text("name,site,address\n" + rows)
    with open(folder / "fleet.toml", "a") as groups:
        groups.write('soak = "0s"\n')
    with open(folder / "plans", "w") as plans:
        signing = seconds_of(lambda: subprocess.run([node.program, "fleet", "sign", folder], stdout=plans, check=True))
    begun = time.monotonic()
    must(node, "fleet", "apply", folder / "plans")
    wait_until(lambda: node.request("GET", "/fleet/rollouts").document["data"][0]["done"] == count, 1800, step=1)
    return {"fleet sign": f"{signing:.0f} s", "a configuration reaches all": f"{time.monotonic() - begun:.0f} s",
            "peak memory with the rollout": f"{node.note_rss() / MIB:.0f} MiB"}


def send_commands(net, node, authority, count):
    """Returns the rows for commands with QoS 1. Single ones go to a device behind one more gateway, which is a real node with
    a disk. The round trip on loopback is not subtracted."""
    def wait_receiver(counter, value):
        wait_until(lambda: node.status()["receiver"][counter] >= value, 900, counter, step=0.05)

    def to_all():
        before = node.status()["receiver"]["commands_delivered"]
        application.publish("all/price", bytes(100), 1)
        wait_receiver("commands_delivered", before + count)

    def to_one():
        time.sleep(0.01)
        begun = time.monotonic()
        application.send(wire.publish(5, f"gateways/{name}/door", bytes(100), 1, pid=application.new_id()))
        device.message()
        seconds = time.monotonic() - begun
        application.expect("puback")
        return 1000 * seconds

    name = f"gw-real-{count}"
    subprocess.run([node.program, "pki", "issue", authority, name], stdout=subprocess.DEVNULL, check=True)
    gateway = net.edge(name, [node], listener=True, upstream={"subscribe": [{"filter": "gateways/{node}/#"}]},
                       tls={"ca": authority / "ca.crt", "cert": authority / f"{name}.crt",
                            "key": authority / f"{name}.key"}).start()
    wait_receiver("command_channels", count + 1)
    application, device = Client(node.mqtt_port, 5).connect(), Client(gateway.mqtt_port, 5).connect()
    device.subscribe("gateways/#", 1)
    out = {"a command reaches all, slowest run": f"{max(seconds_of(to_all) for _ in range(RUNS)):.2f} s"}
    centiles = statistics.quantiles([to_one() for _ in range(COMMANDS)], n=100)
    gateway.stop()
    return {**out, "a command to a device: median": f"{centiles[49]:.1f} ms",
            "a command to a device: p99": f"{centiles[98]:.1f} ms"}


def measure(net, authority, tls, load, count):
    node = net.node(f"dc-{count}", node={"name": "dc"}, receiver={"connections_max": 20_000, "peer": [GRANT]},
                    tls=tls, listener=True,
                    routes=[{"name": "all", "to": ["files"]}],
                    api={"bind": f"127.0.0.1:{net.ports.take()}"},
                    fleet={**init_fleet(net, f"operator-{count}", "gw-*"), "watch": [{"name": "gw-*"}]}).start()

    def wait_online():
        wait_until(lambda: node.request("GET", "/fleet").document["online"] == count, 900, step=1)

    def scrape():
        with contextlib.closing(UnixConnection(node.tables["api"]["socket"], 30)) as api:
            api.request("GET", "/metrics")
            api.getresponse().read()

    out = {}
    with subprocess.Popen([load, node.link, authority, "0", str(count)], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
        wait_online()
        time.sleep(10)
        out["idle: share of one core"] = share_of_a_core(node)
        out["peak memory"] = f"{node.note_rss() / MIB:.0f} MiB"
        out["fleet list"] = median_ms(lambda: node.command("fleet", "list", "-c", str(node.config_path)).check_returncode())
        out["GET /metrics"] = median_ms(scrape)
        add_account(node)
        with contextlib.closing(Chromium()) as browser:
            browser.sign_in(node)
            times = browser.run("measuresFleet", url_of(node), RUNS)
            out["first content of the fleet page"] = f"{statistics.median(times):.0f} ms"
            browser.run("showsView", "overview", "online", [])
            out["open overview: share of one core"] = share_of_a_core(node)
        out["restart until all are back"] = f"{seconds_of(lambda: (node.restart(), wait_online())):.0f} s"
        out["alarms after the restart"] = str(len(node.status()["alarms"]))
        out.update(roll_out(node, net.folder / f"operator-{count}", count))
        out.update(send_commands(net, node, authority, count))
    node.stop()
    return out


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench fleet", description=__doc__)
    parser.add_argument("--gateways", type=int, nargs="+", default=[1000, 10_000])
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--load", default=TREE / "build/release/tests/fleet_load")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="fleet-") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        authority = net.folder / "authority"
        tls = issue_certificate(options.program, authority)
        try:
            columns = [measure(net, authority, tls, options.load, count) for count in options.gateways]
        finally:
            net.end()
    print(f"{'gateways':36}" + "".join(f"{count:>12}" for count in options.gateways))
    for name in columns[0]:
        print(f"{name:36}" + "".join(f"{column[name]:>12}" for column in columns))


if __name__ == "__main__":
    main()
