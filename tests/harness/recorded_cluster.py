"""Clusters whose data directories and frames one program records, and another one reads."""
import contextlib
import functools
import pathlib
import select
import shutil
import socket
import ssl
import threading

from harness import config_api, previous, readers, tables
from harness.cluster import LOSSLESS, PATIENT, Cluster
from harness.devices import NOT_AUTHORIZED, QUOTA_EXCEEDED, connect
from harness.recorded_link import split_frames
from harness.recorded_site import BANNED, FOREVER, publish, resume, stored_numbers, subscribe
from harness.waiting import patience, wait_until

CHANNELS = ("metadata", "messages")
PROXY_HOST = "127.0.0.2"
FIRST_PORT = 14850
RECORDS = {tables.USERS: tables.user("alice"), tables.RULES: {"permission": "deny", "topics": ["secret/#"]},
           "banned": {"as": "clientid", "who": "mallory"}, "api_key": {"name": "grafana"}}


@contextlib.contextmanager
def cluster_of(net, program, *arguments, **options):
    """Yields a cluster whose nodes run `program`."""
    cluster = Cluster(net, *arguments, **options)
    for node in cluster:
        node.program = program
    try:
        yield cluster
    finally:
        cluster.end()


def start_upgraded(cluster, creator):
    """Starts a cluster. With `creator`, that program forms it first, so the data directories permit a rollback to it."""
    if creator:
        program = cluster.nodes[0].program
        for node in cluster:
            node.program = creator
        for node in cluster.start():
            node.stop()
            node.program = program
    return cluster.start()


def tls_as(node, connection, server=False):
    """Begins TLS with the certificate of a node."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(node.tables["tls"]["cert"], node.tables["tls"]["key"])
    return context.wrap_socket(connection, server_side=server)


def dial_as(node, to, channel):
    return tls_as(node, socket.create_connection((to.host, to.ports[channel]), patience(60)))


def fill_session(node, source):
    """Leaves a durable session on `node` with the messages 0 to 4 from `source`, the first two in flight, and a retained
    message."""
    client = connect(node, "durable", props={**FOREVER, "receive_maximum": 2})
    client.subscribe("queued", 1)
    publish(source, "queued", range(5))
    client.expect("publish")
    client.expect("publish")
    client.drop()
    publish(source, "retained", [7], retain=True)


def check_session(node, queued):
    client = resume(node, "durable")
    assert [int(client.expect("publish").payload) for _ in range(queued)] == list(range(queued))
    client.subscribe("retained")
    client.expect("publish", payload=b"7")
    assert node.status()["mqtt"]["damaged_records"] == 0


def event_tables(address, **route):
    return {"upstream": [{"name": "far", "addresses": [address], "tls": False}],
            "route": [{"name": "events", "topics": ["queued"], "to": ["far"], **route}]}


def record_peers(net, program, folder, creator=None):
    """Kills node b with a session, then node a with a spool for it, and with events."""
    with cluster_of(net, program, "ab", **event_tables(f"127.0.0.1:{net.ports.take()}")) as cluster:
        a, b = start_upgraded(cluster, creator)
        fill_session(b, a)
        b.kill(mid_flight=True)
        a.wait_peer(b, "down")
        publish(a, "queued", range(5, 10))
        a.kill(mid_flight=True)
        previous.pack(folder / "peers.tar.xz", net.folder, [a.data, b.data])


def add_to_peers(net, program, source, folder):
    """Lets each node of the recording in `source` run alone. Node a gets the messages 10 to 14."""
    with cluster_of(net, program, "ab", **event_tables(f"127.0.0.1:{net.ports.take()}")) as cluster:
        previous.unpack(source / "peers.tar.xz", net.folder)
        a, b = cluster
        b.start(60).kill(mid_flight=True)
        publish(a.start(60), "queued", range(10, 15))
        a.kill(mid_flight=True)
        previous.pack(folder / "peers.tar.xz", net.folder, [a.data, b.data])


def check_peers(net, program, folder, count=10):
    far = net.receiver().start()
    with cluster_of(net, program, "ab", **LOSSLESS, **event_tables(far.link)) as cluster:
        previous.unpack(folder / "peers.tar.xz", net.folder)
        cluster.start().wait_drained()
        check_session(cluster.nodes[1], count)
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, "events")) >= count, 60)
        assert [int(line) for line in readers.lines(far.events_dir, "events")] == list(range(count))


def copying_peers(net, program, address):
    return cluster_of(net, program, "ab", peer_timeout=PATIENT, **event_tables(address, spool={"copies": 2}))


def fill_copy(cluster):
    """Leaves the events 0 to 4 in the spool of node a, and in its copy on node b."""
    a, _ = cluster
    publish(a, "queued", range(5))
    wait_until(lambda: a.view()["spool_copies_missing"] == 0 and cluster.total("spool_copies_held") > 0, 60, cluster.describe)
    for node in cluster:
        node.freeze(mid_flight=True)
    for node in cluster:
        node.kill(mid_flight=True)


def check_copy(cluster, far, disk_lost):
    a, b = cluster
    if disk_lost:
        shutil.rmtree(a.data)
        a.data.mkdir()
    far.start()
    cluster.start()
    assert stored_numbers(far, "events", 5) == list(range(5))
    publish(a, "queued", range(5, 10))
    assert stored_numbers(far, "events", 10) == list(range(10))
    wait_until(lambda: b.view()["spool_copy_events_taken"] == (5 if disk_lost else 0), 60, b.view)


def record_copies(net, program, folder):
    with copying_peers(net, program, f"127.0.0.1:{net.ports.take()}") as cluster:
        fill_copy(cluster.start())
        previous.pack(folder / "copies.tar.xz", net.folder, [node.data for node in cluster])


def fill_tables(node):
    for path, record in RECORDS.items():
        tables.change(node, "POST", path, record)
    config_api.answer(node, "/apply", {"text": config_api.edited(node, 11)})
    subscribe(node, "holder", "$exclusive/job")


def check_tables(node):
    assert [len(tables.listed(node, path)) for path in RECORDS] == [1, 1, 1, 1]
    connect(node, "mallory", durable=False, reason=BANNED)
    alice = connect(node, f"alice-{node.name}", durable=False, user="alice", password=tables.PASSWORD)
    assert alice.subscribe("secret/1") == [NOT_AUTHORIZED]
    wait_until(lambda: alice.subscribe(f"$exclusive/{node.name}") == [0], 60, "a quorum for a free filter", step=0.1)
    assert alice.subscribe("$exclusive/job") == [QUOTA_EXCEEDED]
    alice.disconnect()
    assert (config_api.limit_of(node), config_api.history(node)) == (11, ["applied"])


def has_ended(pid):
    with contextlib.suppress(OSError):
        return ") Z " in pathlib.Path(f"/proc/{pid}/stat").read_text()
    return True


def record_cores(net, program, folder, creator=None):
    """Kills three cores at once. They have regular tables, and node a has a session with a replica."""
    with previous.fixed_ports(net, FIRST_PORT), cluster_of(net, program, "abc", etcd=True, **LOSSLESS) as cluster:
        a, b, _ = start_upgraded(cluster, creator)
        fill_tables(b)
        fill_session(a, b)
        wait_until(lambda: all(config_api.limit_of(node) == 11 for node in cluster), 60, step=0.1)
        tables.wait_equal(cluster)
        cluster.wait_agreed().wait_replicas().wait_drained()
        for node in cluster:
            node.freeze(mid_flight=True)
        members = [node.etcd_pid() for node in cluster]
        for node in cluster:
            node.kill(mid_flight=True)
        wait_until(lambda: all(map(has_ended, members)), 60, "the end of etcd")
        previous.pack(folder / "cores.tar.xz", net.folder, [node.data for node in cluster])


def check_cores(net, program, folder):
    """Node a stays away at first, so its session comes from the stored replica."""
    with previous.fixed_ports(net, FIRST_PORT), cluster_of(net, program, "abc", etcd=True, **LOSSLESS) as cluster:
        previous.unpack(folder / "cores.tar.xz", net.folder)
        a, b, c = cluster
        for node in [b.launch(), c.launch()]:
            node.wait_ready(60)
        cluster.wait_members()
        check_session(c, 5)
        cluster.formed = True
        cluster.start()
        for node in cluster:
            check_tables(node)


def record_channel(a, b, channel, listener, folder):
    """Forwards one connection from a to b until it ends, and writes the bytes of a."""
    with listener, tls_as(b, listener.accept()[0], server=True) as near, dial_as(a, b, channel) as far:
        with open(folder / f"{channel}.bin", "wb") as file, contextlib.suppress(OSError):
            while data := (source := select.select([near, far], [], [], 60)[0][0]).recv(65536):
                (far if source is near else near).sendall(data)
                if source is near:
                    file.write(data)


def record_frames(net, program, folder):
    """Records the frames from node a to b: a subscription, messages, a retained message and a session that moves."""
    with cluster_of(net, program, "ab") as cluster:
        a, b = cluster
        for node, other in ((a, b), (b, a)):  # only the proxy of b listens, so a is the dialer
            node.tables["cluster"]["peers"] = [f"{other.name}@{PROXY_HOST}:{other.ports['metadata']}"]
            node.write_config()
        proxies = [threading.Thread(target=record_channel, daemon=True,
                                    args=(a, b, channel, socket.create_server((PROXY_HOST, b.ports[channel])), folder))
                   for channel in CHANNELS]
        b.start()
        for proxy in proxies:
            proxy.start()
        cluster.start()
        clients = [connect(node, f"memory-{node.name}", durable=False) for node in cluster]
        clients[0].subscribe("for/a")
        clients[1].subscribe("live", 1)
        fill_session(a, a)
        resume(b, "durable")
        wait_until(lambda: a.view()["routes"] == b.peer(a)["routes"] == 1 and a.peer(b)["routes"] == 2)
        publish(a, "live", range(5))
        assert [int(clients[1].expect("publish").payload) for _ in range(5)] == list(range(5))
        a.kill(mid_flight=True)
        for proxy in proxies:
            proxy.join()


@contextlib.contextmanager
def replayed_frames(a, b, folder):
    """Sends the recorded metadata as node a, and keeps the connections open. Yields a function that sends the messages."""
    rest = {}
    with contextlib.ExitStack() as connections:
        for channel in CHANNELS:
            (hello, *frames), _ = split_frames((folder / f"{channel}.bin").read_bytes())
            connection = connections.enter_context(dial_as(a, b, channel))
            connection.sendall(hello)
            assert connection.recv(1), "no answer to HELLO"
            rest[channel] = functools.partial(connection.sendall, b"".join(frames))
        rest["metadata"]()
        wait_until(lambda: b.peer(a)["routes"] == 1, 60, "the route of node a")
        yield rest["messages"]
