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
from harness.pki import Pki
from harness.waiting import wait_until
from servers import cpu_seconds

TREE = pathlib.Path(__file__).resolve().parents[2]
Tables = dict[str, Any]
Load = Callable[[Node, int], int]  # gets the size of the list, and returns the number of its operations
MESSAGES, REQUESTS, LOGS = 20_000, 1000, 500
PROXY_HEADER = b"PROXY TCP4 127.0.0.2 127.0.0.1 5000 1883\r\n"
HASH = "$7$101$" + "A" * 16 + "$" + "A" * 86 + "=="  # of no password
FILES = [{"name": "all", "to": ["files"]}]
DENY = {"no_match": "deny"}


def exchange(node: Node, packets: bytes, header: bytes = b"") -> None:
    """Sends the packets in a connection of their own, and waits until the broker has handled them."""
    with socket.create_connection(("127.0.0.1", node.mqtt_port), timeout=120) as client, client.makefile("rb") as answers:
        client.sendall(header + wire.connect(4, "meter") + packets + wire.pingreq())
        assert answers.read(6) == b"\x20\x02\x00\x00" + wire.pingresp()


def messages(node: Node, size: int) -> int:
    """Each has a topic of its own, which no cache knows."""
    exchange(node, b"".join(wire.publish(4, f"t{size - 1}/meter/{number}", b"21.5") for number in range(MESSAGES)))
    assert node.flush(120)
    return MESSAGES


def connections(node: Node, _: int) -> int:
    header = PROXY_HEADER if node.tables["listener"][0].get("proxy_protocol") else b""
    for _ in range(REQUESTS):
        exchange(node, b"", header)
    return REQUESTS


def log_files(node: Node, size: int) -> int:
    """Each is a category of its own, with one line."""
    for number in range(LOGS):
        (node.folder / f"logs/c{size - 1}_{number}.log").write_text("a line\n")
    wait_until(lambda: node.total("delivered") == LOGS, 120, node.log, step=0.2)
    return LOGS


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


def agent(categories: list[Tables] | None = None, **keys: Any) -> Tables:
    directory = {"dir": "logs", "category": "{path}", **keys}
    return {"agent": {"dir": None, "mode": None, "directory": [directory], "category": categories},
            "receiver": {}, "routes": FILES}


def peers(*tables: Tables) -> Tables:
    return {"listener": True, "receiver": {"peer": list(tables)}, "routes": [{"name": "all", "to": [{"mqtt": "{topic}"}]}]}


def relay(*routes: Tables) -> Tables:
    return {"listener": True, "receiver": {}, "routes": [*routes, {"name": "all", "to": [{"mqtt": "{topic}"}]}]}


def networks(entries: range) -> list[str]:
    return [*(f"10.{i // 256}.{i % 256}.0/24" for i in entries[1:]), "127.0.0.1"]


@dataclasses.dataclass
class Case:
    name: str
    load: Load
    tables: Callable[[range], Tables]
    over_link: bool = False  # the load goes to a gateway that sends to the measured node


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
    Case("connection: listener.proxies", connections,
         lambda n: {"listener": [{"name": "plain", "proxy_protocol": True, "proxies": networks(n), "allow_anonymous": True}]}),
    Case("message: broker.rewrite", messages, lambda n: broker(rewrite=[{"from": f"t{i}/#", "to": "new/{1}"} for i in n])),
    Case("message: route.topics", messages, lambda n: broker([{"name": "r", "topics": [f"t{i}/#" for i in n], "to": ["files"]}])),
    Case("message: route", messages, lambda n: broker([{"name": f"r{i}", "topics": [f"t{i}/#"], "to": ["files"]} for i in n])),
    Case("request: input.token", requests, lambda n: web(token=[{"name": f"t{i}", "secret": secret(i)} for i in n])),
    Case("request: input.token.categories", requests,
         lambda n: web(token=[{"name": "t", "secret": secret(n[-1]), "categories": [f"c{i}_*" for i in n]}])),
    Case("request: input.allow_from", requests, lambda n: web(allow_from=networks(n))),
    Case("request: route.categories", requests,
         lambda n: web([{"name": "r", "categories": [f"c{i}_*" for i in n], "to": ["files"]}])),
    Case("request: receiver.category", requests, lambda n: web(receiver={"category": [{"match": [f"c{i}_*"]} for i in n]})),
    Case("request: route", requests, lambda n: web([{"name": f"r{i}", "categories": [f"c{i}_*"], "to": ["files"]} for i in n])),
    Case("file: agent.category", log_files, lambda n: agent([{"match": [f"c{i}_*"], "encoding": "raw"} for i in n])),
    Case("file: agent.directory.include", log_files, lambda n: agent(include=[f"c{i}_*.log" for i in n])),
    Case("file: agent.directory.exclude", log_files, lambda n: agent(exclude=[f"d{i}_*.log" for i in n])),
    Case("link: receiver.peer", messages,
         lambda n: peers(*({"name": f"shop-{i}", "topics": [f"t{i}/#"]} for i in n)), over_link=True),
    Case("link: receiver.peer with commands", messages,
         lambda n: peers(*({"name": f"shop-{i}", "commands": [f"c{i}/#"], "command_expiry": "1h"} for i in n)), over_link=True),
    Case("link: receiver.peer.topics", messages,
         lambda n: peers({"name": "shop-*", "topics": [f"t{i}/#" for i in n]}), over_link=True),
    Case("link: receiver.peer.categories", messages,
         lambda n: peers({"name": "shop-*", "categories": [*(f"c{i}_*" for i in n[1:]), "up"]}), over_link=True),
    Case("link: route.categories", messages,
         lambda n: relay({"name": "r", "categories": [f"c{i}_*" for i in n], "to": ["files"]}), over_link=True),
    Case("link: route", messages,
         lambda n: relay(*({"name": f"r{i}", "categories": [f"c{i}_*"], "to": ["files"]} for i in n)), over_link=True),
    Case("command: acl import", command("acl", "import", "-", line="user u{}\ntopic write t"), lambda _: broker(authz=DENY)),
    Case("command: users import", command("users", "import", "-", line="u{}:" + HASH), lambda _: broker()),
    Case("command: publish --lines", command("publish", "hall", "--lines", line="{}"), lambda _: broker()),
]


def start(net: Net, case: Case, size: int) -> tuple[Node, Node]:
    """Returns the node to measure, and the one that gets the load."""
    tables, gateway = case.tables(range(size)), f"shop-{size - 1}"
    for table in [*tables.get("input", []), *(tables["listener"] if isinstance(tables.get("listener"), list) else [])]:
        table["bind"] = f"127.0.0.1:{net.ports.take()}"
    for table in tables.get("agent", {}).get("directory", []):
        table["dir"] = net.folder / "one" / table["dir"]
        table["dir"].mkdir(parents=True)
    if not case.over_link:
        node = net.node("one", **tables).start(120)
        return node, node
    pki = Pki(net, "pki")
    node = net.node("one", tls=pki.issue("one"), **tables).start(120)
    sender = net.node(gateway, tls=pki.issue(gateway), listener=True, upstreams={"one": [node.link]},
                      routes=[{"name": "up", "topics": ["#"], "to": ["one"]}]).start(120)
    messages(sender, size)  # the handshake is no part of the result
    return node, sender


def measure(case: Case, size: int, program: pathlib.Path) -> float:
    with tempfile.TemporaryDirectory(prefix="lists-") as folder:
        net = Net(program, pathlib.Path(folder), random.Random())
        try:
            node, loaded = start(net, case, size)
            before = cpu_seconds([node.pid])
            operations = case.load(loaded, size)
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
