#!/usr/bin/env python3
"""The devices of a fleet: many shops, whose requests this script makes through one relay, and one large real shop."""
import argparse
import pathlib
import random
import tempfile
import time

from harness import fleet, link, managed
from harness.fleet_devices import Devices
from harness.net import Net
from harness.node import MIB

TREE = pathlib.Path(__file__).resolve().parents[2]
CHANGES, PRESENCE = 22, 23


def timed(rows, title, work):
    begun = time.monotonic()
    result = work()
    rows[title] = f"{time.monotonic() - begun:.2f} s"
    return result


def table_of(names, devices):
    return "gateway,name,credential\n" + "".join(f"{name},tag-{number},password\n" for name in names for number in range(devices))


def fetch(relay, name, position):
    """Returns the bytes of the changes behind a position, and the new position (core/fleet/devices.h)."""
    size = 0
    while True:
        status, body = managed.ask(relay, CHANGES, name, link.sized(position) + bytes(3), hops=1)
        assert status == managed.OK, body
        answer = link.Reader(body)
        if not [answer.sized() for _ in range(answer.varint())]:
            return size, position
        size, position = size + len(body), answer.sized()


def report(relay, name, devices):
    """Reports the devices as online. The serial is that of a later addition, which the manager need not know."""
    rows = [link.sized(link.sized(link.sized(f"tag-{number}") + bytes(2)) + link.varint(2**50) + b"\1\0\0")
            for number in range(devices)]
    for number, first in enumerate(range(0, devices, 100)):
        part = rows[first:first + 100]
        body = b"\1" + link.varint(number + 1) + link.varint(number) + b"\0" + link.varint(len(part)) + b"".join(part)
        assert managed.ask(relay, PRESENCE, name, body, hops=1) == (managed.OK, b"\0")


def many_shops(devices, key, shops, each):
    rows, manager, folder = {}, devices.shops.manager, devices.shops.folder
    names = [f"shop-{number}" for number in range(shops)]
    (folder / "gateways.csv").write_text("name\n" + "\n".join(names) + "\n")
    (folder / "gateway-keys.csv").write_text("name,key\n" + "".join(f"{name},{key}\n" for name in names))
    timed(rows, "import", lambda: devices.apply("import", text=table_of(names, each)))
    relay = managed.connect(manager, devices.shops.pki.issue("relay"))
    relay.greet(name="relay", site="relay")
    first = timed(rows, "all shops fetch their devices", lambda: [fetch(relay, name, bytes(2)) for name in names])
    rows["bytes for each device"] = str(sum(size for size, _ in first) // (shops * each))
    timed(rows, "all shops report them", lambda: [report(relay, name, each) for name in names])
    fleet.pass_on(relay, *map(fleet.report, names))
    timed(rows, "add one device", lambda: devices.add(names[0], "new", "--password"))
    size, position = fetch(relay, names[0], first[0][1])
    rows["bytes of that change"] = str(size)
    timed(rows, "revoke it", lambda: devices.revoke(names[0], "new"))
    rows["bytes of the revocation"] = str(fetch(relay, names[0], position)[0])
    timed(rows, "list one shop", lambda: devices.rows(names[0]))
    assert len(timed(rows, "list all", lambda: devices.rows("--state", "online"))) == shops * each
    assert len(timed(rows, "GET /metrics", devices.overdue)) >= shops
    rows["peak memory of the manager"] = f"{manager.note_rss() / MIB:.0f} MiB"
    return rows


def large_shop(devices, shop, count):
    rows = {}
    timed(rows, "import", lambda: devices.apply("import", text=table_of([shop.name], count)))
    timed(rows, "until the shop has confirmed all", lambda: devices.settle(600))
    timed(rows, "add one device, until confirmed", lambda: (devices.add(shop.name, "new", "--password"), devices.settle()))
    client = devices.connect(shop, **devices.credential(f"{shop.name}/new"))
    timed(rows, "revoke it, until disconnected", lambda: (devices.revoke(shop.name, "new"), client.expect("disconnect")))
    rows["peak memory of the shop"] = f"{shop.note_rss() / MIB:.0f} MiB"
    return rows


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench devices", description=__doc__)
    parser.add_argument("--shops", type=int, default=1000)
    parser.add_argument("--devices", type=int, default=100, help="of each of them")
    parser.add_argument("--large", type=int, default=10_000, help="devices of the large shop")
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="devices-") as folder:
        net = Net(options.program, pathlib.Path(folder), random.Random())
        try:
            devices = Devices(managed.Fleet(net))
            devices.shops.add_manager().start()
            shop = devices.start_gateway("shop-large", poll=None)
            managed.wait_enrolled(shop)
            devices.shops.describe([shop])
            devices.save_keys()
            key = (devices.shops.folder / "gateway-keys.csv").read_text().split(",")[-1].strip()
            results = {f"one shop with {options.large} devices": large_shop(devices, shop, options.large),
                       f"{options.shops} more with {options.devices} each":
                       many_shops(devices, key, options.shops, options.devices)}
        finally:
            net.end()
    for title, rows in results.items():
        print(title + "".join(f"\n  {name:36}{value:>12}" for name, value in rows.items()))


if __name__ == "__main__":
    main()
