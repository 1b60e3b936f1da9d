"""For long_way.py --mobile: default settings and mutual TLS over slow, long and lossy links. Needs root.

A TCP proxy answers the SYN itself and loses nothing, so these rows carry IP packets between two TUN devices instead.
Each row runs in a process and in network namespaces of its own.
"""
import collections
import concurrent.futures
import fcntl
import functools
import multiprocessing
import os
import random
import re
import select
import struct
import threading
import time

from harness import namespaces, readers
from harness.client import Session
from harness.net import Net
from harness.pki import Pki
from harness.proxy import DelayProxy
from harness.waiting import wait_until

NEAR, FAR = "198.18.0.1", "198.18.0.2"  # of the range for benchmarks, RFC 2544
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
QUEUE_BYTES = 256 * 1024  # modems have long queues
PATIENCE = 400  # seconds


class PacketWay:
    """Moves the caller into the near namespace."""

    def __init__(self, kilobits, round_trip, loss):
        self.rate, self.delay, self.loss, self.carried = kilobits * 125, round_trip / 2, loss, 0
        with namespaces.entered(None):
            self.far, far = namespaces.open_current(), self.open_device(FAR)
        namespaces.check(namespaces.LIBC.unshare(namespaces.CLONE_NEWNET))
        near = self.open_device(NEAR)
        for ends in ((near, far), (far, near)):
            threading.Thread(target=self.carry, args=ends, daemon=True).start()

    @staticmethod
    def open_device(address):
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_NO_PI))
        namespaces.ip("link set lo up", f"address add {address}/30 dev wan", "link set wan up")
        return device

    def carry(self, source, target):
        under_way, free_at = collections.deque(), 0
        while True:
            if select.select([source], [], [], max(0, under_way[0][0] - time.monotonic()) if under_way else None)[0]:
                packet, now = os.read(source, 2048), time.monotonic()
                if (free_at - now) * self.rate < QUEUE_BYTES:
                    free_at = max(free_at, now) + len(packet) / self.rate
                    self.carried += len(packet)
                    if random.random() >= self.loss:
                        under_way.append((free_at + self.delay, packet))
            while under_way and under_way[0][0] <= time.monotonic():
                os.write(target, under_way.popleft()[1])


class Sites:
    """An edge with a backlog of random lines and a route for alarms, and its receiver."""

    def __init__(self, net, way, backlog, priority=0, protocol="link", **upstream):
        pki = Pki(net, "pki")
        tls = pki.issue("far", "--ip", FAR)
        receiver, tables, to = {"link": f"{FAR}:3706"}, {"routes": [{"name": "all", "to": ["files"]}]}, "far"
        upstream["addresses"] = [receiver["link"]]
        if protocol == "lsd":
            receiver.update(lsd=f"{FAR}:3701", insecure_plain=True)
            upstream.update(addresses=[receiver["lsd"]], tls=False, insecure_plain=True)
        elif protocol == "http":
            tables["input"] = [{"name": "in", "protocol": "http", "bind": f"{FAR}:443", "tls": True, "allow_anonymous": True}]
            upstream.update(addresses=[f"https://{FAR}/events/{{category}}"], ca=tls["ca"])
        elif protocol == "mqtt":
            tables["listener"] = [{"name": "in", "bind": f"{FAR}:8883", "tls": True, "allow_anonymous": True}]
            tables["routes"].insert(0, {"name": "backlog", "topics": ["#"], "to": ["files"]})
            upstream.update(addresses=[f"mqtts://{FAR}"], ca=tls["ca"], cert=tls["cert"], key=tls["key"])
        self.far = net.node("far", receiver=receiver, tls=tls, **tables)
        alarms = {"name": "alarms", "topics": ["alarms/#"], "to": [to], "priority": priority or None}
        self.edge = net.node("edge", agent={}, listener=True, tls=pki.issue("edge"),
                             upstreams={to: {"protocol": protocol, **upstream}}, routes=[alarms, {"name": "all", "to": [to]}])
        source = self.edge.source_dir / "backlog/1.log"
        source.parent.mkdir(parents=True)
        self.lines = backlog // 500
        source.write_text("".join(random.randbytes(250).hex()[1:] + "\n" for _ in range(self.lines)))
        with namespaces.entered(way.far):
            self.far.start()
        self.edge.start()

    def arrived(self, category):
        return sum(path.read_bytes().count(b"\n") for path in readers.chunks(self.far.events_dir, category))

    def seconds_until(self, category, count, step=0.05):
        begun = time.monotonic()
        wait_until(lambda: self.arrived(category) >= count, PATIENCE, self.edge.log, step=step)
        return time.monotonic() - begun


def delivery(net, way, protocol):
    sites = Sites(net, way, 200_000, protocol=protocol)
    first, rest = sites.seconds_until("backlog", 1, 0.5), sites.seconds_until("backlog", sites.lines, 0.5)
    failures = sites.edge.status()["upstreams"][0]["receivers"][0]["failures"]
    return f"first line after {first:.0f} s, 200 kB after {first + rest:.0f} s, {failures} failed connections"


def alarms_behind_backlog(net, way, **upstream):
    sites = Sites(net, way, 5_000_000, priority=1, **upstream)
    sites.seconds_until("backlog", 1)
    device, delays, begun, before = Session(sites.edge.mqtt_port, "panel", clean=True), [], time.monotonic(), way.carried
    for count in range(1, 41):
        device.send_publish("alarms/fire", b"hall")
        delays.append(sites.seconds_until("alarms", count))
        time.sleep(random.random())
    used = (way.carried - before) / way.rate / (time.monotonic() - begun)
    return f"median {sorted(delays)[20]:.1f} s, longest {max(delays):.1f} s; both directions {used:.0%} of the rate"


def compression(net, way, compress):
    sites = Sites(net, way, 500, compress=compress)
    sites.seconds_until("backlog", 1)
    before = way.carried
    with open(sites.edge.source_dir / "backlog/1.log", "a", buffering=1) as log:
        for second in range(30):
            log.write("".join(f"GET /shop/items/{random.randrange(1000)} 200 Mozilla/5.0\n" for _ in range(10 * (second + 1))))
            time.sleep(1)
    sites.seconds_until("backlog", 1 + sum(range(10, 310, 10)))
    return f"{(way.carried - before) / 1000:.0f} kB"


def return_after_outage(net, way):
    sites = Sites(net, way, 30_000_000)
    device, delays = Session(sites.edge.mqtt_port, "panel", clean=True), []
    for count, seconds in enumerate((5, 15, 45), 1):
        sites.far.kill()
        wait_until(lambda: sites.edge.status()["upstreams"][0]["receivers"][0]["state"] != "ready", 20)
        way.loss = 1  # as if the host were off
        time.sleep(seconds)
        with namespaces.entered(way.far):
            sites.far.start()
        device.publish("alarms/fire", b"hall", 1)
        way.loss = 0
        delays.append(f"{sites.seconds_until('alarms', count):.1f} s after {seconds} s")
    return "a live event arrives in " + ", ".join(delays)


def return_behind_balancer(net, _way):
    """The proxy accepts and closes connections while the receiver is away. Without TLS."""
    far, delays = net.receiver(), []
    with DelayProxy(far.link_port, delay_ms=10, rate=1_250_000, program=net.program.parent / "tools/delay_proxy") as proxy:
        edge = net.node("edge", agent={}, listener=True, upstreams={"far": [proxy.address]},
                        routes=[{"name": "live", "topics": ["live"], "to": ["far"]}, {"name": "all", "to": ["far"]}])
        (edge.source_dir / "backlog").mkdir()
        (edge.source_dir / "backlog/1.log").write_text(100 * (random.randbytes(750_000).hex("\n", 250) + "\n"))
        device = Session(edge.start().mqtt_port, "panel", clean=True)
        for seconds in (5, 15, 45):
            time.sleep(seconds)
            far.start()
            for _ in range(10):
                begun = time.monotonic()
                device.send_publish("live", b"now")
                wait_until(lambda: len(readers.lines(far.events_dir, "live")) > len(delays), PATIENCE)
                delays.append(time.monotonic() - begun)
            far.kill()
    return f"the first live events need {', '.join(f'{one:.1f}' for one in delays[::10])} s, the slowest {max(delays):.1f} s"


# title -> (kbit/s, seconds of a round trip, loss), case
ROWS = {f"{protocol}, {name}": (way, functools.partial(delivery, protocol=protocol))
        for protocol in ("link", "mqtt", "http", "lsd")
        for name, way in (("round trip of 6 s", (256, 6, 0)), ("32 kbit/s, 5 % loss", (32, 1.2, 0.05)))}
ROWS |= {"link, round trip of 6 s, 32 kbit/s, 5 % loss": ((32, 6, 0.05), functools.partial(delivery, protocol="link")),
         "priority, 64 kbit/s, 100 ms": ((64, 0.1, 0), alarms_behind_backlog),
         "priority, 64 kbit/s, 600 ms": ((64, 0.6, 0), alarms_behind_backlog),
         "priority, 64 kbit/s, uncompressed": ((64, 0.1, 0), functools.partial(alarms_behind_backlog, compress="none")),
         "compress auto": ((256, 0.1, 0), functools.partial(compression, compress="auto")),
         "compress zstd": ((256, 0.1, 0), functools.partial(compression, compress="zstd")),
         "outage behind a load balancer": ((10_000, 0.02, 0), return_behind_balancer),
         "outage, 10 Mbit/s": ((10_000, 0.02, 0), return_after_outage)}


def run_row(program, folder, title):
    way, case = ROWS[title]
    folder.mkdir(parents=True)
    net = Net(program, folder, random.Random(1))
    try:
        return case(net, PacketWay(*way))
    finally:
        net.end()


def run(program, folder, pattern):
    """Returns true if all rows have delivered their events."""
    titles = [title for title in ROWS if re.search(pattern, title)]
    with concurrent.futures.ProcessPoolExecutor(max(1, len(titles)), multiprocessing.get_context("fork")) as pool:
        rows = {pool.submit(run_row, program, folder / str(number), title): title for number, title in enumerate(titles)}
        for row in concurrent.futures.as_completed(rows):
            print(f"{rows[row]}: {f'FAILED: {row.exception()}' if row.exception() else row.result()}", flush=True)
    return not any(row.exception() for row in rows)
