#!/usr/bin/env python3
"""Finds the lists that a message, a request or a command scans. Each case runs with one entry and with many, of which the last
one matches. The table has the CPU time of the node for one operation, the worst ratio first."""
import argparse
import dataclasses
import http.client
import pathlib
import random
import socket
import subprocess
import tempfile
from collections.abc import Callable
from typing import Any

from harness import wire
from harness.net import Net
from harness.node import Node
from servers import cpu_seconds

TREE = pathlib.Path(__file__).resolve().parents[2]
Tables = dict[str, Any]
Load = Callable[[Node, int], int]  # gets the size of the list, and returns the number of its operations
MESSAGES, REQUESTS = 20_000, 1000
HASH = "$7$101$" + "A" * 16 + "$" + "A" * 86 + "=="  # of no password
FILES = [{"name": "all", "to": ["files"]}]
DENY = {"no_match": "deny"}


def exchange(node: Node, packets: bytes) -> None:
    """Sends the packets in a connection of their own, and waits until the broker has handled them."""
    with socket.create_connection(("127.0.0.1", node.mqtt_port), timeout=120) as client, client.makefile("rb") as answers:
        client.sendall(wire.connect(4, "meter") + packets + wire.pingreq())
        assert answers.read(6) == b"\x20\x02\x00\x00" + wire.pingresp()


def messages(node: Node, size: int) -> int:
    """Each has a topic of its own, which no cache knows."""
    exchange(node, b"".join(wire.publish(4, f"t{size - 1}/meter/{number}", b"21.5") for number in range(MESSAGES)))
    assert node.flush(120)
    return MESSAGES


def connections(node: Node, _: int) -> int:
    for _ in range(REQUESTS):
        exchange(node, b"")
    return REQUESTS


def requests(node: Node, size: int) -> int:
    client = http.client.HTTPConnection(node.tables["input"][0]["bind"], timeout=120)
    for _ in range(REQUESTS):
        client.request("POST", f"/events/c{size - 1}_app", b"a line\n", {"Authorization": f"Bearer {secret(size - 1)}"})
        answer = client.getresponse()
        assert answer.status == 200, answer.read()
        answer.read()
    client.close()
    return REQUESTS


def command(*words: str, line: str) -> Load:
    """The command reads as many lines as the list has entries. An operation is the whole command."""
    def run(node: Node, size: int) -> int:
        subprocess.run([node.program, *words, "-c", node.config_path], check=True, capture_output=True, text=True,
                       input="".join(line.format(number) + "\n" for number in range(size)))
        return 1
    return run


def secret(number: int) -> str:
    return f"{number:032}"


def broker(routes: list[Tables] | None = None, **keys: Any) -> Tables:
    return {"listener": True, "broker": keys, **({"receiver": {}, "routes": routes + FILES} if routes else {})}


def web(routes: list[Tables] | None = None, receiver: Tables | None = None, **keys: Any) -> Tables:
    return {"receiver": receiver or {}, "routes": (routes or []) + FILES, "input": [{"name": "web", "protocol": "http", **keys}]}


@dataclasses.dataclass
class Case:
    name: str
    load: Load
    tables: Callable[[range], Tables]


CASES = [
    Case("message: broker.acl", messages,
         lambda n: broker(authz=DENY, acl=[{"permission": "allow", "topics": [f"t{i}/%c/#"]} for i in n])),
    Case("message: broker.acl of its client", messages,
         lambda n: broker(authz=DENY, acl=[{"permission": "allow", "clientid": "meter", "topics": [f"t{i}/#"]} for i in n])),
    Case("connection: broker.acl", connections,
         lambda n: broker(authz=DENY, acl=[{"permission": "allow", "topics": [f"t{i}/%c/#"]} for i in n])),
    Case("connection: broker.acl with addresses", connections,
         lambda n: broker(authz=DENY, acl=[{"permission": "allow", "ipaddress": f"10.{i // 256}.{i % 256}.0/24"} for i in n])),
    Case("connection: broker.user", connections,
         lambda n: broker(user=[{"username": f"u{i}", "password_hash": HASH} for i in n])),
    Case("message: broker.rewrite", messages, lambda n: broker(rewrite=[{"from": f"t{i}/#", "to": "new/{1}"} for i in n])),
    Case("message: route.topics", messages, lambda n: broker([{"name": "r", "topics": [f"t{i}/#" for i in n], "to": ["files"]}])),
    Case("message: route", messages, lambda n: broker([{"name": f"r{i}", "topics": [f"t{i}/#"], "to": ["files"]} for i in n])),
    Case("request: input.token", requests, lambda n: web(token=[{"name": f"t{i}", "secret": secret(i)} for i in n])),
    Case("request: input.token.categories", requests,
         lambda n: web(token=[{"name": "t", "secret": secret(n[-1]), "categories": [f"c{i}_*" for i in n]}])),
    Case("request: input.allow_from", requests,
         lambda n: web(allow_from=[*(f"10.{i // 256}.{i % 256}.0/24" for i in n[1:]), "127.0.0.1"])),
    Case("request: route.categories", requests,
         lambda n: web([{"name": "r", "categories": [f"c{i}_*" for i in n], "to": ["files"]}])),
    Case("request: receiver.category", requests, lambda n: web(receiver={"category": [{"match": [f"c{i}_*"]} for i in n]})),
    Case("command: acl import", command("acl", "import", "-", line="user u{}\ntopic write t"), lambda _: broker(authz=DENY)),
    Case("command: users import", command("users", "import", "-", line="u{}:" + HASH), lambda _: broker()),
    Case("command: publish --lines", command("publish", "hall", "--lines", line="{}"), lambda _: broker()),
]


def measure(case: Case, size: int, program: pathlib.Path) -> float:
    with tempfile.TemporaryDirectory(prefix="lists-") as folder:
        net = Net(program, pathlib.Path(folder), random.Random())
        try:
            tables = case.tables(range(size))
            for table in tables.get("input", []):
                table["bind"] = f"127.0.0.1:{net.ports.take()}"
            node = net.node("one", **tables).start(120)
            before = cpu_seconds([node.pid])
            operations = case.load(node, size)
            return (cpu_seconds([node.pid]) - before) / operations
        finally:
            net.end()


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench lists", description=__doc__)
    parser.add_argument("--entries", type=int, default=1000)
    parser.add_argument("--only", default="", help="the cases with this text in their name")
    parser.add_argument("--program", type=pathlib.Path, default=TREE / "build/release/posthouse")
    options = parser.parse_args()
    rows = [(case.name, measure(case, 1, options.program), measure(case, options.entries, options.program))
            for case in CASES if options.only in case.name]
    print(f"{'':40}{'1 entry':>12}{options.entries:>12}{'ratio':>8}")
    for name, one, many in sorted(rows, key=lambda row: row[1] / row[2]):
        print(f"{name:40}{one * 1e6:9.1f} us{many * 1e6:9.1f} us{many / one:8.1f}")


if __name__ == "__main__":
    main()
