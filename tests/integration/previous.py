"""The previous build, and recordings of its frames and stores (appliance/service/cluster/docs/versions.md).

As a program, it renews the recordings in tests/golden/previous. The nodes then run with a clock that is years behind, so
that the first replay already shows whether a recording expires."""
import contextlib
import glob
import os
import pathlib
import random
import select
import socket
import ssl
import subprocess
import tarfile
import tempfile
import threading

from cluster import Cluster
from devices import connect, wire
from net import Net
from waiting import patience, wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
RECORDINGS = TREE / "tests/golden/previous"
CHANNELS = ("metadata", "messages")
FOREVER = {"session_expiry": 0xFFFFFFFF}
PROXY_HOST = "127.0.0.2"


def git(*arguments):
    return subprocess.check_output(["git", "-C", TREE, *arguments])


def commit():
    """Returns the commit of the newest release before HEAD or, without a release, that of tests/previous_version."""
    tags = git("tag", "--list", "v[0-9]*", "--merged", "HEAD", "--no-contains", "HEAD", "--sort=-version:refname").split()
    return git("rev-list", "-1", tags[0]).decode().strip() if tags else (TREE / "tests/previous_version").read_text().strip()


def program():
    """Returns $PH_PREVIOUS, or else builds the previous program below build/, which takes minutes the first time."""
    if ready := os.environ.get("PH_PREVIOUS"):
        return pathlib.Path(ready)
    folder = TREE / "build/previous" / commit()
    if not (folder / "build/posthouse").exists():
        folder.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", folder], input=git("archive", commit()), check=True)
        subprocess.run(["cmake", "-S", folder, "-B", folder / "build", "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None",
                        "-DPH_TESTS=OFF"], check=True)
        subprocess.run(["ninja", "-C", folder / "build", f"-j{os.cpu_count()}", "posthouse"], check=True)
    return folder / "build/posthouse"


def tls_as(node, connection, server=False):
    """Begins TLS with the certificate of a node."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(node.tables["tls"]["cert"], node.tables["tls"]["key"])
    return context.wrap_socket(connection, server_side=server)


def dial_as(node, to, channel):
    return tls_as(node, socket.create_connection((to.host, to.ports[channel]), patience(60)))


def event_tables(address):
    return {"upstream": [{"name": "far", "addresses": [address], "tls": False}],
            "route": [{"name": "events", "topics": ["queued"], "to": ["far"]}]}


def publish(node, topic, numbers, retain=False):
    client = connect(node, "publisher", durable=False)
    for number in numbers:
        client.send(wire.publish(5, topic, str(number), 1, retain=retain)).expect("puback")
    client.drop()


def fill_session(node, source):
    """Leaves a durable session on `node` with the messages 0 to 4 from `source`, the first two in flight."""
    client = connect(node, "durable", props={**FOREVER, "receive_maximum": 2})
    client.subscribe("queued", 1)
    publish(source, "queued", range(5))
    client.expect("publish")
    client.expect("publish")
    client.drop()


def record_stores(net):
    """Kills node b with a session, then node a with a spool for it, events, a retained message and access records."""
    a, b = Cluster(net, "ab", **event_tables(f"127.0.0.1:{net.ports.take()}")).start()
    fill_session(b, a)
    publish(a, "retained", [7], retain=True)
    b.kill()
    a.wait_peer(b, "down")
    publish(a, "queued", range(5, 10))
    subprocess.run([a.program, "users", "add", "ann", "-p", "recorded", "--iterations", "1", "-c", a.config_path], check=True)
    a.kill()
    with tarfile.open(RECORDINGS / "stores.tar.gz", "w:gz") as archive:
        for node in (a, b):
            archive.add(node.data, f"{node.name}/data", filter=lambda file: None if "/LOG" in file.name else file)


def record_channel(a, b, channel, listener):
    """Forwards one connection from a to b until it ends, and writes the bytes of a."""
    with tls_as(b, listener.accept()[0], server=True) as near, dial_as(a, b, channel) as far:
        with open(RECORDINGS / f"{channel}.bin", "wb") as file, contextlib.suppress(OSError):
            while data := (source := select.select([near, far], [], [], 60)[0][0]).recv(65536):
                (far if source is near else near).sendall(data)
                if source is near:
                    file.write(data)


def record_frames(net):
    """Records what node a sends to b: a subscription, messages, a retained message and a session that moves."""
    cluster = Cluster(net, "ab")
    a, b = cluster
    for node, other in ((a, b), (b, a)):  # only the proxy of b listens, so a is the dialer
        node.tables["cluster"]["peers"] = [f"{other.name}@{PROXY_HOST}:{other.ports['metadata']}"]
        node.write_config()
    proxies = [threading.Thread(target=record_channel, daemon=True,
                                args=(a, b, channel, socket.create_server((PROXY_HOST, b.ports[channel])))) for channel in CHANNELS]
    b.start()
    for proxy in proxies:
        proxy.start()
    cluster.start()
    clients = [connect(node, f"memory-{node.name}", durable=False) for node in cluster]
    clients[0].subscribe("for/a")
    clients[1].subscribe("live", 1)
    fill_session(a, a)
    publish(a, "retained", [7], retain=True)
    assert connect(b, "durable", props=FOREVER).connack.present
    publish(a, "live", range(5))
    wait_until(lambda: a.view()["routes"] == b.peer(a)["routes"] == 1)
    a.kill()
    for proxy in proxies:
        proxy.join()


if __name__ == "__main__":
    RECORDINGS.mkdir(exist_ok=True)
    built = program()
    os.environ.update(LD_PRELOAD=glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0], FAKETIME="-1000d",
                      FAKETIME_DONT_FAKE_MONOTONIC="1")
    for record in (record_stores, record_frames):
        with tempfile.TemporaryDirectory() as temporary:
            nodes = Net(built, pathlib.Path(temporary), random.Random())
            try:
                record(nodes)
            finally:
                nodes.end()
    (RECORDINGS / "commit").write_text(commit() + "\n")
