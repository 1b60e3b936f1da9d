"""Each kind of listener against each kind of address: absent, vanishing, named, and localhost (appliance/io/docs/listening.md).
Each test has a network namespace, and its node has a hosts file and a name server of its own."""
import contextlib
import http.client
import itertools
import json
import pathlib
import socket
import tomllib

import pytest

from harness import lsd, namespaces, readers, wire, writers
from harness.forms import cases
from harness.senders import TO_FILES, reload
from harness.toml_text import document
from harness.transports import WebSocketBytes, read, upgrade
from harness.waiting import eventually, patience, wait_until

pytestmark = pytest.mark.skipif(not namespaces.available(), reason="needs root, for network namespaces")
PORTS = {"mqtt": 1883, "ws": 8083, "http": 8080, "otlp": 4318, "syslog": 1514, "link": 3706, "lsd": 3701, "api": 18083}
KINDS = [*PORTS, "datagram"]
V4, V6, OTHER, NAME = "198.18.0.7", "2001:db8::7", "198.18.0.8", "vpn.posthouse.test"
LOCAL_PORT = 1884
numbers = itertools.count()


@pytest.fixture
def machine(net):
    with namespaces.entered(None):
        yield Machine(net)


def endpoint(host, kind):
    return f"[{host}]:{PORTS[kind]}" if ":" in host else f"{host}:{PORTS[kind]}"


class Machine:
    def __init__(self, net):
        self.net, self.hosts, self.program = net, net.folder / "hosts", net.folder / "with-own-names"
        self.hosts.write_text("")
        (net.folder / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30\n")
        mounts = f"mount --bind {self.hosts} /etc/hosts && mount --bind {net.folder}/resolv.conf /etc/resolv.conf"
        self.program.write_text(f"#!/bin/sh\nexec unshare --mount sh -c '{mounts} && exec \"$0\" \"$@\"' {net.program} \"$@\"\n")
        self.program.chmod(0o755)

    def name(self, *addresses):
        self.hosts.write_text("".join(f"{address} {NAME}\n" for address in addresses))

    @staticmethod
    def add(address):
        """Makes an interface with the address, as a VPN does."""
        namespaces.ip("link add vpn0 up type veth peer name far0", "link set far0 up",
                      f"address add {address.partition('%')[0]} dev vpn0" + " nodad" * (":" in address))

    @staticmethod
    def remove():
        namespaces.ip("link delete vpn0")

    @staticmethod
    def tables(host):
        """Returns a listener of each kind at the host, and one on loopback."""
        anonymous, plain = {"tls": False, "allow_anonymous": True}, {"insecure_plain": True}
        return {"listener": [{"name": "local", "bind": f"127.0.0.1:{LOCAL_PORT}"},
                             {"name": "mqtt", "bind": endpoint(host, "mqtt"), **anonymous},
                             {"name": "ws", "bind": endpoint(host, "ws"), "protocol": "ws", **anonymous}],
                "input": [{"name": kind, "protocol": kind, "bind": endpoint(host, kind), **plain,
                           **({} if kind == "http" else {"category": "in"}),
                           **({} if kind == "syslog" else {"allow_anonymous": True})} for kind in ("http", "otlp", "syslog")],
                "receiver": {"link": endpoint(host, "link"), "lsd": endpoint(host, "lsd"), **plain},
                "api": {"bind": endpoint(host, "api"), **plain}}

    def node(self, host):
        node = self.net.node("gw", routes=TO_FILES, agent={}, broker={"workers": 3}, **self.tables(host))
        node.program = self.program
        return node

    def move(self, node, host):
        for title, table in self.tables(host).items():
            node.tables[title] = {**node.tables[title], **table} if isinstance(table, dict) else table


def mqtt_answers(of):
    of.sendall(wire.connect(4, f"c{next(numbers)}") + wire.publish(4, "t", "x", qos=1))
    answer = b""
    while len(answer) < 8 and (more := of.recv(8)):
        answer += more
    assert answer == wire.connack() + wire.ack(wire.PUBACK, 1)


def request(host, kind, method, path, body=None, **fields):
    with contextlib.closing(http.client.HTTPConnection(host, PORTS[kind], timeout=patience(30))) as connection:
        connection.request(method, path, body, fields)
        assert connection.getresponse().status == 200, kind


def serves(net, node, host, kind):
    """Uses a listener as its clients do, and waits for their event."""
    mark = f"mark{next(numbers)}x"
    family, _, _, _, at = socket.getaddrinfo(host, PORTS.get(kind, PORTS["syslog"]))[0]
    if kind in ("mqtt", "ws"):
        for _ in range(8):  # the kernel chooses a worker for each
            with socket.create_connection((host, PORTS[kind]), patience(30)) as of:
                if kind == "ws":
                    upgrade(of)
                mqtt_answers(WebSocketBytes(of) if kind == "ws" else of)
        return
    if kind == "api":
        request(host, kind, "GET", "/readyz")
        return
    if kind == "http":
        request(host, kind, "POST", "/events/in", mark)
    elif kind == "otlp":
        logs = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": mark}}]}]}]}
        request(host, kind, "POST", "/v1/logs", json.dumps(logs), **{"Content-Type": "application/json"})
    elif kind == "link":
        edge = net.node(mark, agent={}, routes=[{"name": "all", "to": ["gw"]}],
                        upstreams={"gw": {"addresses": [endpoint(host, kind)], "insecure_plain": True}})
        writers.append(edge.source_dir / "in.log", mark.encode() + b"\n")
        edge.start()
    else:
        with socket.socket(family, socket.SOCK_DGRAM if kind == "datagram" else socket.SOCK_STREAM) as of:
            of.settimeout(patience(30))
            of.connect(at)
            line = f"<13>{mark}\n".encode()
            of.sendall(lsd.request(lsd.event("in", next(numbers), len(line), [line])) if kind == "lsd" else line)
            assert kind != "lsd" or read(of, 4)
    wait_stored(node, mark)
    if kind == "link":
        edge.end()


def wait_stored(node, mark):
    wait_until(lambda: any(mark.encode() in line for line in readers.lines_so_far(node.events_dir, "in")), 30, mark)


def all_serve(net, node, *hosts):
    for host, kind in itertools.product(hosts, KINDS):
        serves(net, node, host, kind)


def waiting(node):
    return {alarm["about"]: alarm["text"] for alarm in node.status()["alarms"] if alarm["code"] == "listener_waits"}


def wait_waiting(node, host, reason):
    """Waits until each listener at the host has the alarm, and checks that the rest of the node works."""
    @eventually
    def _():
        assert {at for at, text in waiting(node).items() if reason in text} == {endpoint(host, kind) for kind in PORTS}
    with socket.create_connection(("127.0.0.1", LOCAL_PORT), patience(30)) as of:
        mqtt_answers(of)
    mark = f"mark{next(numbers)}x"
    writers.append(node.source_dir / "in.log", mark.encode() + b"\n")
    wait_stored(node, mark)


def wait_resumed(node):
    wait_until(lambda: not waiting(node), 30, lambda: waiting(node))


def refuses(host, port):
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection((host, port), patience(30)):
        return False
    return True


@pytest.mark.parametrize("host", cases([V4, V6], [V4]))
def test_each_listener_waits_for_its_address_and_survives_its_loss(net, machine, host):
    node = machine.node(host).start()
    for _ in range(2):
        wait_waiting(node, host, "is no address of this machine")
        machine.add(host)
        all_serve(net, node, host)
        wait_resumed(node)
        machine.remove()
    assert node.log().count(f"listener_resumed address={endpoint(host, 'mqtt')}") == 2, "one line for all workers"
    node.stop()


def test_an_address_with_an_interface_follows_a_new_interface_of_that_name(net, machine):
    host = "fe80::7%vpn0"
    node = machine.node(host).start()
    for _ in range(2):
        wait_waiting(node, host, "is no address of this machine")
        machine.add(host)
        wait_resumed(node)
        for kind in ("mqtt", "syslog", "datagram"):
            serves(net, node, host, kind)
        machine.remove()


def test_each_listener_waits_for_its_name_takes_all_its_addresses_and_follows_it(net, machine):
    node = machine.node(NAME).start()
    wait_waiting(node, NAME, "cannot resolve")
    machine.name("0.0.0.0")  # as a name server that blocks the name answers
    wait_waiting(node, NAME, "has no address")
    assert refuses("127.0.0.1", PORTS["mqtt"])
    machine.add(V4)
    namespaces.ip(f"address add {V6} dev vpn0 nodad")
    machine.name(V4, V6, "198.18.0.99")  # the last one is of another machine
    wait_resumed(node)
    all_serve(net, node, V4, V6)

    machine.name()  # DNS fails, and a reload opens the inputs again
    node.tables["route"] = [{**TO_FILES[0], "name": "renamed"}]
    assert reload(node) is None
    for kind in ("mqtt", "http", "datagram"):
        serves(net, node, V4, kind)

    machine.remove()
    wait_waiting(node, NAME, "is no address of this machine")
    machine.add(OTHER)
    machine.name(OTHER)
    wait_resumed(node)
    all_serve(net, node, OTHER)
    namespaces.ip(f"address add {V4} dev vpn0")
    wait_until(lambda: all(refuses(V4, port) for port in PORTS.values()), 30, "the old address is given up")


def test_a_silent_name_server_delays_nothing_else(machine):
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 53))
        wait_waiting(machine.node(NAME).start(), NAME, "the name server does not answer")


@pytest.mark.parametrize("ipv6", [True, False])
def test_localhost_is_both_addresses_whatever_the_hosts_file_says(net, machine, ipv6):
    pathlib.Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("0" if ipv6 else "1")
    machine.hosts.write_text("::1 localhost\n")
    node = machine.node("localhost").start()
    all_serve(net, node, "127.0.0.1", *["::1"] * ipv6)
    assert not waiting(node)


def test_a_name_leaves_its_address_to_a_listener_that_has_the_number(net, machine):
    machine.add(V4)
    machine.name(V4)
    strict = {"name": "strict", "bind": endpoint(V4, "mqtt"), "tls": False, "allow_anonymous": False}
    node = machine.node(NAME).start()
    node.tables["listener"].append(strict)
    (node.folder / "next.toml").write_text(document(node.tables))
    refused = node.command("config", "apply", node.folder / "next.toml", "-c", node.config_path, "--force", seconds=120)
    assert refused.returncode == 2 and f"a second listener at {V4}" in refused.stderr, refused
    assert reload(node) is None
    wait_until(lambda: "in_use" in waiting(node).get(endpoint(NAME, "mqtt"), ""), 30, lambda: waiting(node))

    @eventually
    def _():
        for _ in range(30):  # the kernel chooses a socket for each
            with socket.create_connection((V4, PORTS["mqtt"]), patience(30)) as of:
                of.sendall(wire.connect(4, f"c{next(numbers)}"))
                assert read(of, 4) != wire.connack()
    node.tables["listener"].remove(strict)
    assert reload(node) is None
    wait_resumed(node)
    serves(net, node, V4, "mqtt")


def test_the_first_configuration_serves_both_addresses(net, machine):
    first = tomllib.loads((pathlib.Path(__file__).parents[2] / "config/default.toml").read_text())
    node = net.node("gw", listener=first["listener"]).start()
    for host in ("127.0.0.1", "::1"):
        serves(net, node, host, "mqtt")


@pytest.mark.parametrize("number, own, other", [("127.0.0.1", "127.0.0.1", "::1"), ("::1", "::1", "127.0.0.1"),
                                                ("0.0.0.0", "127.0.0.1", "::1")])
def test_localhost_leaves_an_address_to_the_listener_that_has_its_number(net, machine, number, own, other):
    node = net.node("gw", listener=[{"bind": "localhost:1883"},
                                    {"bind": endpoint(number, "mqtt"), "tls": False, "allow_anonymous": False}]).start()
    assert node.command("config", "check", node.config_path).returncode == 0 and not waiting(node)
    serves(net, node, other, "mqtt")
    with socket.create_connection((own, 1883), patience(30)) as of:
        of.sendall(wire.connect(4, "c"))
        assert read(of, 4) != wire.connack()


def test_a_port_that_another_node_has_at_one_address_is_not_shared_and_is_taken_later(net, machine):
    other = net.node("other", listener=[{"bind": "[::1]:1883", "allow_anonymous": False}]).start()
    node = net.node("gw", listener=[{"bind": "localhost:1883"}], broker={"workers": 3}).start()
    wait_until(lambda: "[::1]:1883" in waiting(node).get("localhost:1883", ""), 30, lambda: waiting(node))
    serves(net, node, "127.0.0.1", "mqtt")
    for _ in range(16):
        with socket.create_connection(("::1", 1883), patience(30)) as of:
            of.sendall(wire.connect(4, "c"))
            assert read(of, 4) != wire.connack(), "only the other node answers there"
    second = net.node("second", listener=[{"bind": "localhost:1883"}]).launch()
    assert second.process.wait(patience(30)) == 1 and "net.in_use" in second.log()
    other.stop()
    wait_resumed(node)
    serves(net, node, "::1", "mqtt")


def test_apply_refuses_an_absent_address_that_it_adds_unless_it_is_forced(net, machine):
    node = machine.node("127.0.0.1").start()
    path = node.folder / "next.toml"

    def apply(*options):
        path.write_text(document(node.tables))
        return node.command("config", "apply", path, "-c", node.config_path, *options, seconds=120)

    for host, (title, keys) in itertools.product((V4, NAME), (("listener", None), ("input", None), ("api", ["bind"]),
                                                              ("receiver", ["link"]), ("receiver", ["lsd"]))):
        absent = machine.tables(host)[title]
        node.tables[title] = {**node.tables[title], **{key: absent[key] for key in keys}} if keys else absent
        done = apply()
        assert done.returncode == 2 and host in done.stderr and "--force" in done.stderr, done
        machine.move(node, "127.0.0.1")
    assert not waiting(node) and node.status()["configuration"]["reloads"] == 0

    machine.move(node, V4)
    assert apply("--force").returncode == 0
    wait_waiting(node, V4, "is no address of this machine")
    node.tables["route"] = [{**TO_FILES[0], "name": "renamed"}]
    assert apply().returncode == 0, "the address is not new"
    checked = node.command("config", "check", node.config_path)
    assert checked.returncode == 0 and f"warning: `api.bind`: {V4} is no address" in checked.stdout, checked
    machine.add(V4)
    all_serve(net, node, V4)
    wait_resumed(node)


@pytest.mark.parametrize("etcd", cases([False, True], [False]))
def test_a_node_of_a_cluster_waits_for_its_address(make_cluster, etcd):
    cluster = make_cluster("abc" if etcd else "ab", etcd=etcd, namespaces=True)
    late = cluster.nodes[0]
    if etcd:
        cluster.start()
        late.stop()
    with cluster.namespaces.inside("a"):
        namespaces.ip(f"address delete {late.host}/24 dev eth0")
    late.start(60)
    kinds = ["metadata", "messages", "api", *["etcd"] * etcd]
    wait_until(lambda: {cluster.address("a", kind) for kind in kinds} <= set(waiting(late)), 30, lambda: waiting(late))
    with cluster.namespaces.inside("a"):
        namespaces.ip(f"address add {late.host}/24 dev eth0")
    cluster.start()
    wait_resumed(late)
