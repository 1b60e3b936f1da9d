"""protocol = "kafka" with Apache Kafka, for cases that the mock lacks.
The program must load librdkafka 2.10 or later, as the shipped builds do."""
import itertools
import json
import random
import shutil

import pytest

from harness import kafka_server, servers
from harness.appending import alarms, append, audited, text_of, wait_total
from harness.kafka_cases import BY_SITE, ONE_FILE, TO_KAFKA, check_offline_partition, relay_to, send_old, wait_unreachable
from harness.node import Ports, binary
from harness.pki import Authority
from harness.waiting import holds_for, wait_until

pytestmark = servers.needs_servers

TOPICS = [f"topic{number}" for number in range(8)]
OVERWRITING = {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=0:glibc.malloc.perturb=165"}


def lines_of(node, turn):
    return [f"{node.name} {turn} {number}" for number in range(100)]


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(binary(), tmp_path_factory.mktemp("pki") / "pki")


@pytest.fixture(scope="module")
def brokers(tmp_path_factory, authority):
    made = kafka_server.Server(tmp_path_factory.mktemp("kafka") / "kafka", Ports(random.Random()), brokers=3, creates_topics=True,
                               tls=(authority.ca, *authority.issue("broker")), users={"gw": "right"})
    try:
        made.wait_ready()
        yield made
    finally:
        made.end()


@pytest.fixture
def server(brokers):
    """Only the first broker runs, and it has no topics."""
    for number in (2, 3):
        brokers.brokers[number].stop()
    brokers.clear()
    return brokers


def upstream_to(address, **keys):
    return {"kafka": {"protocol": "kafka", "addresses": [f"kafka{'s' if 'ca' in keys else ''}://{address}"], **keys}}


def edge_to(net, address, name="edge", **keys):
    return net.node(name, agent=ONE_FILE, routes=TO_KAFKA, upstreams=upstream_to(address, **keys))


def test_each_kind_of_login_gets_its_rights(net, server, authority):
    cert, key = authority.issue("gw")
    login = {"username": "gw", "password": "right"}
    ways = {"mutual": ("mutual", {"ca": authority.ca, "cert": cert, "key": key}),
            "open": ("open_login", {**login, "sasl": "scram-sha-512"}),
            **{sasl: ("login", {"ca": authority.ca, **login, "sasl": sasl})
               for sasl in ("plain", "scram-sha-256", "scram-sha-512")}}
    for topic, users in (("granted", ["gw"]), ("later", [])):
        server.create(topic)
        server.allow_only(topic, *users)
    edges = [edge_to(net, server.secure[listener], name, **keys) for name, (listener, keys) in ways.items()]
    for edge, topic in itertools.product(edges, ("granted", "later")):
        append(edge.source_dir / f"{topic}.log", f"{edge.name} grüßt\n")
    net.start()
    for edge in edges:
        wait_until(lambda edge=edge: "topic later" in alarms(edge).get("upstream_refuses", ""), 40, edge.status)
        wait_total(edge, "delivered", 1)
    assert server.values("later") == []
    server.allow_only("later", "gw")
    for edge in edges:
        wait_total(edge, "delivered", 2, 60)
    assert sorted(server.values("granted")) == sorted(server.values("later")) == sorted(f"{name} grüßt" for name in ways)


def test_the_alarm_names_the_likely_cause_of_a_failed_connection(net, server, authority, program, tmp_path):
    trust, login = {"ca": authority.ca}, {"username": "gw", "password": "right"}
    cases = [(server.secure["tls"], {}, "may require TLS: try kafkas://"),
             (server.secure["login"], login, "may require TLS: try kafkas://"),
             (server.secure["open_login"], {}, "may require a login"),
             (server.secure["login"], trust, "may require a login"),
             (server.secure["mutual"], trust, "requires a client certificate"),
             (server.address, trust, "may not use TLS: try kafka://"),
             (server.address, login, "takes no login"),
             (server.secure["tls"], {"ca": Authority(program, tmp_path / "other").ca}, "certificate verify failed"),
             (server.secure["login"], {**trust, **login, "password": "wrong", "sasl": "scram-sha-256"}, "invalid credentials")]
    for number, (address, keys, cause) in enumerate(cases):
        edge = edge_to(net, address, f"edge{number}", **keys)
        wait_unreachable(edge.start(), cause)
        edge.kill()


def test_a_renewed_certificate_and_a_corrected_password_need_no_reload(net, server, authority, tmp_path):
    """The renewed certificate has another name, so that an ACL shows which one is in use."""
    for topic, users in (("before", ["old", "gw"]), ("after", ["new"])):
        server.create(topic)
        server.allow_only(topic, *users)
    (cert, key), password = authority.issue("old"), tmp_path / "password"
    password.write_text("wrong\n")
    edge = edge_to(net, server.secure["mutual"], ca=authority.ca, cert=cert, key=key)
    other = edge_to(net, server.secure["login"], "other", ca=authority.ca, username="gw", password={"file": password})
    for node in (edge, other):
        append(node.source_dir / "before.log", f"{node.name}\n")
    net.start()
    wait_total(edge, "delivered", 1)
    wait_unreachable(other, "Authentication failed")
    password.write_text("right\n")
    for new, used in zip(authority.issue("new"), (cert, key)):
        shutil.copy(new, used)
    append(edge.source_dir / "after.log", "line\n")
    wait_total(edge, "delivered", 2)
    wait_total(other, "delivered", 1)
    assert server.values("before") == ["edge", "other"] and server.values("after") == ["line"]


def test_the_crash_of_a_leader_loses_and_repeats_nothing(net, server):
    server.start()
    server.create("a", replicas=[[2, 3, 1]], settings={"min.insync.replicas": 2})
    edge = edge_to(net, server.address).start()
    lines = [f"line {number:0100}" for number in range(100_000)]
    append(edge.source_dir / "a.log", text_of(lines[:80_000]))
    wait_until(lambda: edge.total("delivered") > 0, 30, edge.status, step=0.002)
    server.brokers[2].kill()
    append(edge.source_dir / "a.log", text_of(lines[80_000:]))
    wait_total(edge, "delivered", len(lines), 60)
    assert server.leaders()["a"] == [3] and server.values("a") == lines and edge.total("maybe_duplicate") == 0  # once
    audited(edge)


@pytest.mark.parametrize("replicas", [[[1], [2]], [[1, 2], [1, 2]]], ids=["no_leader", "too_few_replicas"])
def test_an_offline_partition_stops_no_other_topic(net, server, replicas):
    server.brokers[2].start()
    server.create("healthy")
    server.create("sick", replicas=replicas, settings={"min.insync.replicas": len(replicas[0])})
    check_offline_partition(net, upstream_to(server.address, **BY_SITE), server.records, server.brokers[2].stop,
                            server.brokers[2].start)


@pytest.mark.parametrize("limit, keys", [(256 << 10, {}), (256 << 10, {"compress": "zstd"}), (20_000, {"partition_key": "one"})])
def test_a_topic_with_a_low_limit_keeps_the_order_of_each_key(net, server, rng, limit, keys):
    server.create("small", 3, settings={"max.message.bytes": limit})
    edge = edge_to(net, server.address, topic="small", **keys)
    sent = {category: [f"{category} {number} {rng.randbytes(rng.randrange(200)).hex()}" for number in range(10_000)]
            for category in "abc"}
    for category, lines in sent.items():
        append(edge.source_dir / f"{category}.log", text_of([*lines[:7000], rng.randbytes(300_000).hex(), *lines[7000:]]))
    wait_total(edge.start(), "delivered", 30_000, 60)
    arrived = server.values("small")
    for category, lines in sent.items():
        assert [line for line in arrived if line[0] == category] == lines
    assert edge.total("dead_lettered") == 3 and "kafka_batches_reduced" in edge.log(whole=True)
    assert "max.message.bytes" in edge.command("dead-letter", "list", "-c", str(edge.config_path)).stdout
    audited(edge)


def test_the_alarm_about_old_events_follows_the_settings_of_their_topic(net, server):
    topics = {"stamped": {"message.timestamp.type": "LogAppendTime"}, "endless": {"retention.ms": -1},
              "short": {"retention.ms": 3_600_000}}
    relay = relay_to(net, upstream_to(server.address, topic="{topic}")).start()
    for number, (topic, settings) in enumerate(topics.items(), 1):
        server.create(topic, settings=settings)
        send_old(net, relay, "3h" if topic == "short" else "8d", topic, topic)
        wait_total(relay, "delivered", number)
    text = wait_until(lambda: alarms(relay).get("upstream_retention_exceeded"), 30, relay.status)
    assert "topic short has got events that are 3 hours old" in text and "its retention is 60 min" in text
    assert relay.log(whole=True).count("kafka_retention_exceeded") == 1


@pytest.mark.parametrize("tolerance_ms", [600_000, 0])
def test_a_refused_timestamp_moves_to_a_header(net, server, tolerance_ms):
    """If the node's own time is refused too, as with a slow clock, the record gets no timestamp. libfaketime cannot provide that
    clock: it does not translate the deadlines of C11 threads, so librdkafka would spin instead of waiting."""
    server.create("strict", settings={"message.timestamp.before.max.ms": tolerance_ms})
    relay = relay_to(net, upstream_to(server.address, topic="strict", envelope=True)).start()
    send_old(net, relay, "3h", "t")
    wait_total(relay, "delivered", 1)
    record, = server.records("strict")
    assert record["headers"][2:] == ["posthouse-time", json.loads(record["payload"])["time"]]
    assert (record.get("ts", -1) == -1) == (tolerance_ms == 0)


def test_only_an_event_creates_a_deleted_topic_again(net, server):
    edge = edge_to(net, server.address)
    append(edge.source_dir / "rare.log", "1\n")
    wait_total(edge.start(), "delivered", 1)
    server.delete("rare")
    wait_until(lambda: not server.leaders())
    append(edge.source_dir / "other.log", "creates only its own topic\n")
    wait_total(edge, "delivered", 2)
    holds_for(lambda: list(server.leaders()) == ["other"], 12)  # the library asks about its topics each 10 s
    append(edge.source_dir / "rare.log", "2\n")
    wait_total(edge, "delivered", 3)
    assert server.values("rare") == ["2"]


def test_nodes_deliver_to_topics_that_were_deleted_and_created_again(net, server):
    """Older libraries use freed memory here, which crashes a process only by chance. Every second node therefore has an
    allocator that overwrites freed memory."""
    nodes = [edge_to(net, server.address, f"edge{n}") for n in range(6)]
    for number, node in enumerate(nodes):
        node.launch(**(OVERWRITING if number % 2 else {})).wait_ready()

    def alive():
        ended = {node.name: node.process.returncode for node in nodes if not node.running()}
        assert not ended
        return True

    for turn in range(3):
        for topic in TOPICS:
            if turn:
                server.delete(topic)
            server.create(topic)
        for topic, node in itertools.product(TOPICS, nodes):
            append(node.source_dir / f"{topic}.log", text_of(lines_of(node, turn)))
        holds_for(alive, 11)  # the library asks for the ids of its topics each 10 s
        for topic in TOPICS:
            wait_until(lambda topic=topic: alive() and len(server.values(topic)) >= 100 * len(nodes), 60,
                       lambda: [node.status()["upstreams"] for node in nodes], step=0.5)
            arrived = server.values(topic)
            for node in nodes:
                assert [line for line in arrived if line.startswith(node.name)] == lines_of(node, turn)
        for node in nodes:
            wait_total(node, "delivered", 100 * len(TOPICS) * (turn + 1))
