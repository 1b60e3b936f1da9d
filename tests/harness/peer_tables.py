"""A datacenter whose [[receiver.peer]] tables name only some of its senders."""
import tomllib

from harness import readers, senders
from harness.appending import alarms
from harness.shops import RELAY, grant
from harness.waiting import eventually

RELAY_TABLES = [[], [RELAY]]


def http_input(net):
    return [{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}]


def expect_lines(node, category, *expected):
    @eventually(seconds=60)
    def _():
        assert sorted(readers.lines_so_far(node.events_dir, category), key=lambda line: line.split()[0]) == [
            f"{name} {number}".encode() for name in sorted(expected) for number in range(20)]


def check_only_unlisted_nodes_wait(net, shops, relay_table, senders_program):
    tables = [{"name": "shop-*", "categories": ["clicks"]}, *relay_table]
    far = net.node("dc", receiver={"peer": tables}, routes=senders.TO_FILES, tls=shops.issue("dc")).start()
    net.program = senders_program
    relay = shops.relay(far, input=http_input(net))
    nodes = {name: net.edge(name, [to], tls=shops.issue(name), input=http_input(net)).start()
             for name, to in (("direct", far), ("behind", relay), ("shop-1", relay))} | {"relay": relay}
    # The alarm names only the origins whose events the receiver has seen, and the relay parks later ones behind the first.
    assert senders.post(nodes["behind"], "/events/clicks", b"behind 0\n").status == 200

    @eventually(seconds=60)
    def _():
        assert "certificate behind" in [one["about"] for one in far.status()["alarms"]]
    for number in range(20):
        for name, node in nodes.items():
            if (name, number) != ("behind", 0):
                assert senders.post(node, "/events/clicks", f"{name} {number}\n".encode()).status == 200
        assert senders.post(nodes["shop-1"], "/events/debug", f"shop-1 {number}\n".encode()).status == 200
    expect_lines(far, "clicks", "shop-1", *(["relay"] if relay_table else []))

    @eventually(seconds=60)
    def printed():
        texts = {one["about"]: one["text"] for one in far.status()["alarms"] if one["code"] == "peer_without_table"}
        assert {"certificate direct", "certificate behind"} <= set(texts) and "upstream_refuses" in alarms(nodes["direct"])
        return [tomllib.loads(text.partition("\n")[2])["receiver"]["peer"][0] for text in texts.values()]
    assert not readers.lines_so_far(far.events_dir, "debug"), "the table of an origin applies behind a relay"
    grant(far, *tables, *printed, {"name": "*"})
    expect_lines(far, "clicks", *nodes)
    grant(far, {"name": "shop-*", "categories": ["clicks", "debug"]}, *relay_table)
    expect_lines(far, "debug", "shop-1")
    assert not any(node.total("dead_lettered") or node.total("dropped") for node in nodes.values())
