"""A gateway and a server in two network namespaces, with a path between them that a test can spoil.

The server listens on the loopback of the far namespace. A NAT there passes it the connections to FIRST and SECOND. The gateway
knows it only by NAME, from a name server in its own namespace. Packets are dropped where they arrive, so no sender gets an
error. A Path belongs to one thread, which is in the far namespace.
"""
import base64
import contextlib
import os
import pathlib
import socket
import subprocess
import threading

from harness import kafka, namespaces, output_servers, readers, writers
from harness.name_server import NameServer
from harness.output_servers import line, lines_in
from harness.pki import Pki

NAME = "path.test"  # as long as 127.0.0.1, which it replaces in the answers of Kafka
NEAR, FIRST, SECOND = "192.0.2.2", "192.0.2.101", "192.0.2.102"
PAGE = b"<!DOCTYPE html>\n<html><body>Please accept the terms of this hotel.</body></html>\n"


class Tcp:
    """Gives each connection to `serve` on a thread, and keeps it open until end() or `serve` closes it."""

    def __init__(self, serve, buffer=None):
        self.listener, self.connections = socket.create_server(("127.0.0.1", 0)), []
        if buffer:
            self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer)
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, args=[serve], daemon=True).start()

    def accept(self, serve):
        def run(connection):
            with contextlib.suppress(OSError):
                serve(connection)

        with contextlib.suppress(OSError):
            for _ in range(2000):
                self.connections.append(self.listener.accept()[0])
                threading.Thread(target=run, args=[self.connections[-1]], daemon=True).start()

    def end(self):
        for one in (self.listener, *self.connections):
            with contextlib.suppress(OSError), one:
                one.shutdown(socket.SHUT_RDWR)


def portal(connection, status=b"200 OK"):
    """Answers each request with the page, and keeps the connection. It also takes anything else for a request."""
    stream = connection.makefile("rb")
    while start := stream.peek(1):
        if start.startswith((b"POST ", b"PUT ", b"GET ", b"OPTIONS ")):
            head = list(iter(lambda: stream.readline().strip().lower(), b""))
            stream.read(sum(int(field.split(b":")[1]) for field in head if field.startswith(b"content-length:")))
        else:
            stream.read(len(start))
        connection.sendall(b"HTTP/1.1 %s\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s" % (status, len(PAGE), PAGE))


class Link:
    def __init__(self, net, tls=False):
        self.node = net.receiver()
        self.port, self.keys = self.node.link_port, {"addresses": [self.node.link]}
        if tls:
            pki = Pki(net, "pki")
            self.node.tables["tls"], self.tables = pki.issue("far", "--dns", NAME), {"tls": pki.issue("edge")}
            self.node.write_config()
        self.start, self.end = self.node.start, self.node.end

    def lines(self, category):
        return lines_in(b"\n".join(readers.lines_so_far(self.node.events_dir, category)), category)


class Kafka:
    """The mock advertises 127.0.0.1, so a relay puts NAME into its answers."""

    def __init__(self, _net):
        self.cluster, self.relay = kafka.Cluster(), Tcp(self.forward)
        self.port, self.target = int(self.cluster.addresses[0].rpartition(":")[2]), self.relay.port
        self.keys, self.lines = self.cluster.upstream()["kafka"], self.cluster.values

    def forward(self, client):
        def copy(source, sink):
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    sink.sendall(data.replace(b"127.0.0.1", NAME.encode()))
                sink.shutdown(socket.SHUT_RDWR)

        with socket.create_connection(("127.0.0.1", self.port)) as broker:
            threading.Thread(target=copy, args=(broker, client), daemon=True).start()
            copy(client, broker)

    def start(self):
        self.cluster.call("topic_create", "a", 1, 1)

    def end(self):
        self.relay.end()
        self.cluster.end()


SERVERS = {"link": Link, "link_tls": lambda net: Link(net, tls=True), "mqtt": output_servers.Mosquitto,
           "http": output_servers.Http, "otlp": lambda net: output_servers.Http(net, "otlp", "/v1/logs"),
           "s3": output_servers.S3, "syslog": output_servers.Rsyslog, "lsd": output_servers.Lsd, "kafka": Kafka}


def nft(text):
    subprocess.run(["nft", "-f", "-"], input=text, text=True, check=True)


class Path:
    def __init__(self, net, protocol, cleanup):
        """`cleanup`: an ExitStack."""
        self.net, self.protocol, self.cleanup, self.sent, self.may_lose = net, protocol, cleanup, [], set()
        cleanup.enter_context(namespaces.entered(None))
        self.connect()
        cleanup.callback(net.end)
        self.server = SERVERS[protocol](net)
        cleanup.callback(self.server.end)
        self.server.start()
        with self.near():
            self.names = cleanup.enter_context(NameServer(53))
        self.resolve_to(FIRST)
        self.divert({})
        self.edge = self.make_edge()

    def connect(self):
        far = self.cleanup.enter_context(namespaces.open_current())
        with namespaces.entered(None):
            self.near_namespace = self.cleanup.enter_context(namespaces.open_current())
            # Without segmentation offload, the filters see the packets that a wire would carry.
            namespaces.ip(f"link add eth0 type veth peer name eth0 netns /proc/{os.getpid()}/fd/{far.fileno()}",
                          f"address add {NEAR}/24 dev eth0", "link set eth0 gso_max_segs 1 up")
            pathlib.Path("/proc/sys/net/ipv4/tcp_mtu_probing").write_text("0")
        namespaces.ip(*(f"address add {one}/24 dev eth0" for one in (FIRST, SECOND)), "link set eth0 gso_max_segs 1 up")
        pathlib.Path("/proc/sys/net/ipv4/conf/eth0/route_localnet").write_text("1")
        self.era = 1

    def make_edge(self):
        keys = {key: value for key, value in self.server.keys.items() if key != "batch_interval"}
        keys["addresses"] = [one.replace("127.0.0.1", NAME) for one in keys["addresses"]]
        if self.protocol != "link_tls":
            keys["insecure_plain"] = True
        if self.protocol == "s3":
            keys["path_style"], self.server.server.endpoint = True, NAME
        edge = self.net.node("edge", agent={}, upstreams={"out": keys}, routes=[{"name": "all", "to": ["out"]}],
                             **getattr(self.server, "tables", {}))
        resolver, edge.program = edge.folder / "resolv.conf", edge.folder / "program"
        resolver.write_text("nameserver 127.0.0.1\n")
        # Another thread may fork while this one writes a file, which then could not be executed. So a process writes it.
        script = (f"#!/bin/sh\nexec unshare --mount sh -c 'mount --bind {resolver} /etc/resolv.conf && "
                  f"exec {self.net.program} \"$@\"' - \"$@\"\n")
        subprocess.run(["install", "-m", "755", "/dev/stdin", edge.program], input=script, text=True, check=True)
        return edge

    def near(self):
        return namespaces.entered(self.near_namespace)

    def start(self, **environment):
        with self.near():
            self.edge.launch(**environment).wait_ready(60)

    def check(self):
        with self.near():
            return self.edge.command("config", "check", str(self.edge.config_path), "--connect", seconds=90)

    def selftest(self):
        return self.edge.command("selftest", "-c", str(self.edge.config_path), "--for", "5s")

    # --- the path

    def resolve_to(self, *addresses):
        self.names.records = []
        for address in addresses:
            self.names.add_address(NAME, address)

    def stranger(self, serve, **options):
        made = Tcp(serve, **options)
        self.cleanup.callback(made.end)
        return made

    def divert(self, strangers):
        """New connections to these addresses go to a stranger, and the others to the server."""
        ports = {one: getattr(self.server, "target", self.server.port) for one in (FIRST, SECOND)}
        ports |= {address: stranger.port for address, stranger in strangers.items()}
        self.replace("nat", "nat hook prerouting priority -100",
                     [f"ip daddr {address} tcp dport {self.server.port} ct mark set {self.era} dnat to 127.0.0.1:{port}"
                      for address, port in ports.items()])

    @staticmethod
    def replace(table, hook, rules):
        nft(f"add table ip {table}_t\nflush table ip {table}_t\nadd chain ip {table}_t c {{ type {hook}; }}\n"
            + "".join(f"add rule ip {table}_t c {rule}\n" for rule in rules))

    def filter(self, *rules):
        """Replaces the rules for packets from the gateway."""
        self.replace("filter", "filter hook prerouting priority -150", [f"iif eth0 {rule}" for rule in rules])

    def limit_packets(self, size):
        self.filter(f"meta length > {size} drop")
        with self.near():
            self.filter(f"meta length > {size} drop")

    def forget_connections(self, verdict):
        self.era += 1
        self.divert({})
        self.filter(f"meta l4proto tcp ct mark {self.era - 1} {verdict}")

    # --- events

    def write(self, *sizes):
        """Writes events that cannot be compressed, and returns them."""
        texts = [base64.b32encode(self.net.random.randbytes(size))[:size].decode() for size in sizes]
        lines = [line("a", len(self.sent) + number, text) for number, text in enumerate(texts)]
        writers.append(self.edge.source_dir / "a.log", "".join(one + "\n" for one in lines).encode())
        self.sent += lines
        return lines

    def missing(self):
        arrived = set(self.server.lines("a")) | self.may_lose
        return [one[:12] for one in self.sent if one not in arrived]

    def alarms(self):
        return " ".join(alarm["text"] for alarm in self.edge.status()["alarms"])
