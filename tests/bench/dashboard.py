#!/usr/bin/env python3
"""Times of the dashboard in headless Chromium, for a broker with many sessions, each with one subscription. First content is
the painted map with live data, from an empty cache. A response lasts from a click to the painted data."""
import argparse
import contextlib
import os
import pathlib
import random
import resource
import statistics
import tempfile

from harness.chromium import Chromium, url_of
from harness.dashboard_client import add_account
from harness.net import Net
from harness.client import Session

TREE = pathlib.Path(__file__).resolve().parents[2]


def populate(node, sessions, connected):
    """Returns the clients that stay connected."""
    clients = []
    for number in range(sessions):
        client = Session(node.mqtt_port, f"device-{number:06}")
        client.subscribe(f"commands/{number}", 1)
        if number < sessions - connected:
            client.disconnect()
        else:
            clients.append(client)
    return clients


def measure(net, options):
    node = net.node("gateway", listener=True, api={"bind": f"127.0.0.1:{net.ports.take()}"},
                    broker={"sessions_max": 4 * options.sessions, "durability": "lazy"}).start()
    add_account(node)
    with contextlib.closing(Chromium()) as browser:
        clients = populate(node, options.sessions, options.connected)
        browser.sign_in(node)
        for client in clients:
            client.send_publish("readings", "a candidate for the top clients")
        result = browser.run("measures", url_of(node), f"device-{options.sessions - 1:06}", options.runs)
    broker = node.status()["mqtt"]
    print(f"{broker['sessions']} sessions, {broker['clients']} connected; {options.runs} runs; load {os.getloadavg()[0]:.1f}")
    print(f"{'':24}{'median':>10}{'maximum':>10}{'goal':>10}")
    for name, times in result["times"].items():
        print(f"{name:24}{statistics.median(times):7.0f} ms{max(times):7.0f} ms{1000 if name == 'first content' else 100:7} ms")
    print(f"files over the wire: {result['bytes'] / 1024:.0f} KiB (limit 300 KiB)")


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench dashboard", description=__doc__)
    parser.add_argument("--sessions", type=int, default=50_000)
    parser.add_argument("--connected", type=int, default=10_000)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory(prefix="dashboard-") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        try:
            measure(net, options)
        finally:
            net.end()


if __name__ == "__main__":
    main()
