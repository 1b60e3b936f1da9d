"""The program of the portable archive in a root that has no other library or program. PH_PORTABLE names an archive of
`tools/dev package --portable`; without it, the tests make one of the program under test and the libraries of this machine.
tests/package/try_portable.py tests the install script."""
import itertools
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys

from harness import kafka, namespaces, readers, writers
from harness.appending import append, text_of, wait_total
from harness.containers import TREE, own_root
from harness.node import binary
from harness.pki import Pki
from harness.tls_gateway import library_has_tls_13
from harness.waiting import wait_until
import pytest

pytestmark = pytest.mark.skipif(not namespaces.available(), reason="needs root, for namespaces")

ENTER = """#!/bin/sh
exec unshare --mount sh -ec '
  for folder in /proc /dev "{shared}"; do mkdir -p "{root}$folder"; mount --rbind "$folder" "{root}$folder"; done
  exec chroot "{root}" /opt/posthouse/bin/posthouse "$@"' sh "$@"
"""


def build_archive(folder):
    sys.path.append(str(TREE / "tools/container"))
    import portable

    subprocess.run(["strip", "-o", folder / "stripped", binary()], check=True)
    return portable.write(portable.files(own_root(), folder / "stripped", {}), folder, "test", 0, 0)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    folder = tmp_path_factory.mktemp("portable")
    for name in ("opt/posthouse", "etc"):
        (folder / name).mkdir(parents=True)
    archive = os.environ.get("PH_PORTABLE") or build_archive(folder)
    subprocess.run(["tar", "-xf", archive, "--strip-components=1", "-C", folder / "opt/posthouse"], check=True)
    (folder / "etc/hosts").write_text("127.0.0.1 far.test\n")
    (folder / "etc/nsswitch.conf").write_text("passwd: sss files systemd\nhosts: myhostname files\n")  # with absent modules
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def pki(net, root):
    """An authority. It and all nodes of `net` use the program of the archive."""
    net.program = net.folder / "enter"
    net.program.write_text(ENTER.format(root=root, shared=net.folder))
    net.program.chmod(0o755)
    return Pki(net, "pki")


def test_the_agent_delivers_each_line_over_tls_and_a_kill(net, pki):
    far = net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=pki.issue("far", "--dns", "far.test"))
    edge = net.edge("edge", [far], upstream={"addresses": [f"far.test:{far.link_port}"]}, tls=pki.issue("edge"))
    far.start(120)
    for first in (0, 1000):
        writers.append_lines(edge.source_dir / "clicks/1.log", "edge", first, 1000)
        edge.start(120)
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, "clicks")) >= first + 1000, 120, edge.log, step=0.2)
        edge.kill(mid_flight=True)
    readers.check_once([readers.lines_so_far(far.events_dir, "clicks")], {"edge": 2000})


def test_a_listener_speaks_tls_13(net, pki):
    own = pki.issue("broker")
    node = net.node("broker", tls=own, listener=[{"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True}])
    node.start(120)
    context = ssl.create_default_context(cafile=own["ca"])
    context.load_cert_chain(own["cert"], own["key"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", node.mqtt_port), 120), server_hostname="127.0.0.1") as client:
        client.sendall(b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01c")
        assert client.recv(4) == b"\x20\x02\x00\x00"
        if "PH_PORTABLE" not in os.environ and not library_has_tls_13():
            pytest.skip("this build has no TLS 1.3")
        assert client.version() == "TLSv1.3"


def test_the_program_finds_the_library_that_it_loads_for_kafka(net, pki):
    lines, cluster = [f"line {number}" for number in range(100)], kafka.Cluster()
    try:
        edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["kafka"]}], upstreams=cluster.upstream())
        append(edge.source_dir / "clicks.log", text_of(lines))
        edge.start(120)
        wait_total(edge, "delivered", len(lines), 120)
        assert cluster.values("clicks") == lines
    finally:
        cluster.end()


def test_a_node_survives_a_broker_that_lists_the_partitions_of_a_denied_topic(net, pki):
    """This answer crashes the librdkafka of Debian 13 at each start, so the archive has a later one."""
    if "PH_PORTABLE" not in os.environ and kafka.library_version() < (2, 10):
        pytest.skip("this build has a librdkafka that the archive does not ship")
    lines = [f"line {number}" for number in range(100)]
    broker, cluster = kafka.DenyingBroker("denied"), kafka.Cluster()
    try:
        edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["kafka"]}],
                        upstreams=cluster.upstream(addresses=[f"kafka://127.0.0.1:{broker.port}"]))
        append(edge.source_dir / "denied.log", text_of(lines))
        edge.start(120)
        wait_until(lambda: not edge.running() or "upstream_refuses" in edge.log(), 120, edge.log)
        assert edge.running(), f"the node has ended with {edge.process.returncode}"
        edge.stop()
        edge.tables["upstream"][0].update(cluster.upstream()["kafka"])
        edge.write_config()
        edge.start(120)
        wait_until(lambda: cluster.values("denied") == lines, 120, edge.log, step=0.2)
    finally:
        broker.end()
        cluster.end()
    checked = edge.command("config", "check", str(edge.config_path), seconds=120)
    assert checked.returncode == 0 and "librdkafka" not in checked.stdout, checked


def test_each_retry_of_a_record_waits_for_its_backoff(net, pki):
    """The backoff of the archive's librdkafka overflows at the 26th retry, which would follow the 25th at once."""
    if "PH_PORTABLE" not in os.environ and kafka.library_version() < (2, 10):
        pytest.skip("this build has a librdkafka that the archive does not ship")
    lines, broker = [f"line {number:03}" for number in range(100)], kafka.ShortBroker("short")
    try:
        keys = {"protocol": "kafka", "addresses": [f"kafka://127.0.0.1:{broker.port}"], "compress": "none"}
        edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["kafka"]}], upstreams={"kafka": keys})
        append(edge.source_dir / "short.log", text_of(lines))
        edge.start(120)
        # The first producer ends when the topic is parked.
        wait_until(lambda: sum(len(times) for (producer, _), times in list(broker.refused.items()) if producer > 1) > 28,
                   180, edge.log, step=0.2)
        broker.short = False
        wait_total(edge, "delivered", len(lines), 120)
    finally:
        broker.end()
    waits = [later - earlier for times in broker.refused.values() for earlier, later in itertools.pairwise(times)]
    assert min(waits) >= 0.08  # the first backoff with its jitter; a slow machine only makes it longer
    assert re.findall(rb"line \d{3}", b"".join(broker.batches)) == [line.encode() for line in lines]
    assert broker.producers == 2, "a parked topic must not end further producers, which all topics share"
