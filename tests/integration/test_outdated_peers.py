"""Receivers and cluster peers before the previous release are refused with the upgrade step, and their events wait.
A script plays the old node: it answers each connection with the HELLO of that release."""
import contextlib
import os
import socketserver
import ssl
import struct
import threading
import time

from harness import link, readers, writers
from harness.appending import alarms
from harness.recorded_site import messages_of, numbers, publish, resume, subscribe
from harness.waiting import eventually

LINK_FEATURES = (1 << 20) - 1 & ~0b1100  # those of a receiver of 0.4.0
CLUSTER_FEATURES = 1 | 2 | 32 | 64 | 128  # the same as in 0.5.0


class OldNode(socketserver.ThreadingTCPServer):
    """`heard` has the type and body of each frame that has arrived."""
    allow_reuse_address = daemon_threads = True

    def __init__(self, port, hello, tls=None):
        super().__init__(("127.0.0.1", port), None)
        self.hello, self.heard, self.context = hello, [], tls and ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if tls:
            self.context.load_cert_chain(tls["cert"], tls["key"])
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, _):
        with contextlib.suppress(OSError):
            peer = link.Peer(connected=self.context.wrap_socket(request, server_side=True) if self.context else request)
            peer.send(self.hello)
            while got := peer.next():
                self.heard.append(got)

    def was_told(self, text):
        return any(kind == link.REFUSE and text.encode() in body for kind, body in self.heard)


def cluster_hello(node, to, cluster):
    names = b"".join(map(link.sized, (cluster, node.name, to.name, "0.4.0")))
    return link.frame(link.HELLO, struct.pack("<HH", 1, 1) + link.varint(CLUSTER_FEATURES) + bytes(2) + names + os.urandom(24)
                      + link.varint(1) + struct.pack("<Hq", node.ports["messages"], int(time.time() * 1000)))


def test_events_wait_until_an_old_receiver_is_upgraded(net):
    far = net.receiver()
    edge = net.edge("edge", [far])
    step = "the receiver 'far' runs a release before 0.5.0; upgrade it to 0.5.0"
    with OldNode(far.link_port, link.hello(name="far", target="", features=LINK_FEATURES)) as old:
        edge.start()
        writers.append_lines(edge.source_dir / "clicks/1.log", "edge", 0, 100)

        @eventually
        def _():
            assert step in alarms(edge)["upstream_unreachable"]
            assert edge.waiting()
        checked = edge.command("config", "check", "--connect", edge.config_path)
        assert checked.returncode != 0 and step in checked.stdout + checked.stderr, checked
    assert not {kind for kind, _ in old.heard} & {link.RESUME, link.EVENTS}
    far.start()

    @eventually
    def _():
        assert readers.lines_so_far(far.events_dir, "clicks") == (edge.source_dir / "clicks/1.log").read_bytes().splitlines()
        assert [edge.total(field) for field in ("delivered", "dropped", "dead_lettered")] == [100, 0, 0]
        assert "upstream_unreachable" not in alarms(edge)


def test_messages_wait_until_an_old_cluster_peer_is_upgraded(make_cluster):
    cluster = make_cluster("ab", cluster={"name": "plant"}).start()
    a, b = cluster
    subscribe(b, "reader", "orders")
    cluster.wait_agreed()
    b.stop()
    step = "node b runs release 0.4.0, and node a needs 0.5.0 or later; upgrade it to 0.5.0"
    with OldNode(b.ports["metadata"], cluster_hello(b, a, "plant"), b.tables["tls"]) as old:
        @eventually(seconds=60)
        def _():
            assert step in alarms(a)["cluster_peer_down"]
            assert old.was_told(step)
        publish(a, "orders", range(20))
    cluster.start()
    assert numbers(messages_of(resume(b, "reader"), 20)) == list(range(20))
    assert a.dropped_for(b) == 0
