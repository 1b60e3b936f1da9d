#!/usr/bin/env python3
"""Time to read the API of a broker with many offline sessions, each with one subscription, over TCP with a viewer's key.
It includes the parsing of JSON in this script. Arguments: the program, sessions (50000)."""
import pathlib
import random
import statistics
import sys
import tempfile
import time

from harness.api import Api, add_key
from harness.client import Session
from harness.net import Net

RUNS = 5
sessions = int(sys.argv[2]) if len(sys.argv) > 2 else 50_000


def scrape(api, path):
    """Returns the seconds for a document, or for all pages of a list."""
    begun = time.monotonic()
    page = api.get(path)
    if "limit" in path:
        rows = len(page["data"])
        while page["meta"]["hasnext"]:
            page = api.get(f"{path}&cursor={page['meta']['cursor']}")
            rows += len(page["data"])
        assert rows == sessions, rows
    return time.monotonic() - begun


with tempfile.TemporaryDirectory(prefix="scrape-") as folder:
    net = Net(sys.argv[1], pathlib.Path(folder), random.Random())
    try:
        port = net.ports.take()
        node = net.node("gw", listener=True, api={"bind": f"127.0.0.1:{port}"},
                        broker={"sessions_max": 4 * sessions, "durability": "lazy"}).start()
        for number in range(sessions):
            client = Session(node.mqtt_port, f"device-{number}")
            client.subscribe(f"commands/{number}", 1)
            client.disconnect()
        viewer = Api(port, add_key(node, "bench", "viewer"))
        for target in ("/metrics", "/api/v5/stats", "/api/v5/clients?limit=10000", "/api/v5/clients?limit=1000",
                       "/api/v5/subscriptions?limit=1000"):
            times = [scrape(viewer, target) for _ in range(RUNS)]
            print(f"{target:36} median {statistics.median(times):.3f} s, maximum {max(times):.3f} s")
    finally:
        net.end()
