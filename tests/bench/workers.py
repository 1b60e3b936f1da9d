"""tools/dev bench workers: memory and CPU time of filters and retained messages, by the number of workers."""
import argparse
import os
import pathlib
import time
from collections.abc import Callable

from harness import wire
from harness.client import Client
from harness.node import resident
from servers import cpu_seconds, fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
CLIENTS, EACH = 200, 100


def subscribe(client: Client, topics: list[str]) -> None:
    assert set(client.subscribe([f"{topic}/+" for topic in topics])) == {0}


def retain(client: Client, topics: list[str]) -> None:
    client.send(*(wire.publish(5, f"{topic}/state", b"x" * 64, 1, number, retain=True) for number, topic in enumerate(topics, 1)))
    for _ in topics:
        assert client.expect("puback").reason < 0x80


def measure(program: str, workers: int, load: Callable[[Client, list[str]], None]) -> str:
    with fresh_net(program, "workers") as net:
        node = net.node("broker", listener=True, broker={"workers": workers}).start()
        clients = [Client(node.mqtt_port, 5).connect() for _ in range(CLIENTS)]
        time.sleep(1)
        memory, cpu = resident(node), cpu_seconds([node.pid])
        for number, client in enumerate(clients):
            load(client, [f"site/{number}/device/{device}" for device in range(EACH)])
        cpu = cpu_seconds([node.pid]) - cpu
        return f"{(resident(node) - memory) / 1e6:5.1f} MB, {cpu / (CLIENTS * EACH) * 1e6:5.1f} us each"


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench workers", description=__doc__)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--workers", type=int, nargs="+", default=[1, 16, 63])
    options = parser.parse_args()
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}; {CLIENTS * EACH} of each kind from {CLIENTS} clients")
    for workers in options.workers:
        filters, retained = (measure(options.program, workers, load) for load in (subscribe, retain))
        print(f"  {workers:2} workers: filters {filters}; retained messages {retained}")


if __name__ == "__main__":
    main()
