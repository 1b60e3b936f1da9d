"""Spools with two copies: acknowledged events survive the disk of their core. All limits have their defaults."""
import shutil
import tomllib

from harness import lsd, readers
from harness.appending import text_of, wait_total
from harness.cluster import wait_status
from harness.cluster_admin import add_receivers, alarms
from harness.output_servers import DENYING, line
from harness.proxy import DelayProxy
from harness.recipes import Recipe
from harness.reloads import reload
from harness.waiting import eventually, holds_for, wait_until
from harness.writers import append
import pytest

NAMES = ("mq-1", "mq-2", "mq-3")
OF_CLUSTER, OF_RECEIVER = map(tomllib.loads, Recipe("Events that survive a core").toml)


@pytest.fixture
def site(net, make_cluster):
    """Returns a function that starts the cluster of the recipe, and returns it with its receiver, which is not started."""
    def make(names=NAMES, *, etcd=True, way=None, route=None, upstreams=(), **tables):
        port = net.ports.take()
        upstream = {**OF_CLUSTER["upstream"][0], "addresses": [way(port) if way else f"127.0.0.1:{port}"], "tls": True}
        by_default = etcd and len(names) >= 3
        routes = [{**OF_CLUSTER["route"][0], **({} if by_default else {"spool": {"copies": 2}}), **(route or {})}]
        cluster = make_cluster(names, etcd=etcd, upstream=[upstream, *upstreams], route=routes, **tables)
        far = net.node("fra-1", receiver={"link": f"127.0.0.1:{port}", "tls": True, **OF_RECEIVER["receiver"]},
                       routes=[{"name": "all", "to": ["files"]}], tls=cluster.certificate("fra-1", "--ip", "127.0.0.1"))
        return cluster.start(), far
    return make


def publish(device, node, numbers):
    publisher = device(node, f"from-{numbers[0]}", durable=False).publish("sensors/1", numbers, 1).wait_idle()
    assert len(publisher.acknowledged) == len(numbers)
    publisher.stop()


def lose(node):
    node.kill(mid_flight=True)
    shutil.rmtree(node.data)
    node.data.mkdir()


def expect_once(cluster, far, count, category="sensors"):
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, category)) >= count, 90,
               lambda: f"{len(readers.lines_so_far(far.events_dir, category))} of {count} events\n{cluster.describe()}", step=0.2)
    for node in cluster.running():
        node.wait_idle(flush=False)
        node.balanced()
    assert sorted(map(int, readers.lines(far.events_dir, category))) == list(range(count))


def wait_taken(cluster, events):
    """Returns the holder, which is the core that the owner has reached first."""
    def holders():
        return [node for node in cluster.running() if node.view()["spool_copy_events_taken"] >= events]
    wait_status(holders, cluster.describe)
    return holders()[0]


def wait_copied(node):
    wait_status(lambda: node.view()["spool_copies_missing"] == 0, node.view)


def test_a_backlog_survives_its_core(site, device, full):
    count = 100_000 if full else 20_000
    cluster, far = site()
    a = cluster.nodes[0]
    publish(device, a, range(count))
    lose(a)
    b = wait_taken(cluster, count)

    @eventually
    def _():
        assert (b.route("sensors")["queued"], b.route("sensors")["retried"]) == (count, 0)
    expect_once(cluster, far.start(), count)
    assert b.route("sensors")["maybe_duplicate"] == 0
    wait_status(lambda: not list((b.data / "copies").iterdir()), "the copy is erased")


def test_batches_in_flight_arrive_once(site, device, request):
    ways = []

    def way(port):
        ways.append(DelayProxy(port, delay_ms=200, rate=400_000))
        request.addfinalizer(ways[0].end)
        return ways[0].address
    cluster, far = site(way=way)
    a = cluster.nodes[0]
    publish(device, a, range(20_000))
    far.start()
    wait_until(lambda: readers.lines_so_far(far.events_dir, "sensors"), 60)
    lose(a)
    expect_once(cluster, far, 20_000)
    assert far.status()["receiver"]["duplicates"] > 0 and far.status()["receiver"]["adopted"] == 0


def test_the_events_of_a_takeover_survive_the_next_core(site, device):
    cluster, far = site(etcd=False)
    a = cluster.nodes[0]
    publish(device, a, range(2000))
    lose(a)
    b = wait_taken(cluster, 2000)
    wait_status(lambda: b.view()["spool_copy_sent_bytes"] > 0, b.view)  # one request has all events
    lose(b)
    expect_once(cluster, far.start(), 2000)


def test_another_core_gets_the_backlog_when_the_holder_fails(site, device):
    cluster, far = site(etcd=False)
    a, b, c = cluster
    publish(device, a, range(2000))
    lose(b)
    publish(device, a, range(2000, 2100))
    assert "spool_copy_missing" not in alarms(a)
    lose(a)
    expect_once(cluster, far.start(), 2100)


def test_a_restored_disk_loses_no_event(site, device):
    cluster, far = site(etcd=False)
    a = cluster.nodes[0]
    publish(device, a, range(100))
    a.stop()
    snapshot = shutil.copytree(a.data, a.folder / "snapshot", ignore=shutil.ignore_patterns("*:0"))  # sockets of etcd
    cluster.start()
    publish(device, a, range(100, 600))
    a.stop()
    shutil.rmtree(a.data)
    snapshot.rename(a.data)
    cluster.start()
    publish(device, a, range(600, 1600))  # these get the positions of the lost events
    wait_taken(cluster, 600)
    expect_once(cluster, far.start(), 1600)


def test_restarts_and_reloads_cause_no_takeover(site, device):
    cluster, far = site(etcd=False)
    a, b, c = cluster
    for number, node in enumerate((a, b, a)):
        publish(device, a, range(number * 100, number * 100 + 100))
        node.stop()
        cluster.start()
    publisher = device(a, "during-reloads", durable=False).publish("sensors/1", range(300, 5000), 1)
    for node in cluster:
        node.tables["route"][0]["spool"]["size_max"] = "1GiB"
        reload(node, node.tables)
    publisher.wait_idle()
    expect_once(cluster, far.start(), 5000)
    for node in cluster:
        node.tables["route"][0]["spool"]["copies"] = 1
        reload(node, node.tables)
    wait_status(lambda: cluster.total("spool_copies_held") == 0, cluster.describe)
    assert cluster.total("spool_copy_events_taken") == 0  # once


def test_only_the_target_that_lacks_an_event_gets_it_again(site, device, request):
    server = lsd.Server()
    request.addfinalizer(server.stop)
    cluster, far = site(etcd=False, route={"to": ["fra", "lsd"]},
                        upstreams=[{"name": "lsd", "protocol": "lsd", "addresses": [server.address]}])
    a = cluster.nodes[0]
    publish(device, a, range(500))
    wait_until(lambda: a.route("sensors", "lsd")["delivered"] == 500, 60)
    a.restart()  # the cursor is on disk now
    cluster.wait_agreed()
    server.stop()
    publish(device, a, range(500, 600))
    lose(a)
    b = wait_taken(cluster, 700)
    wait_status(lambda: b.route("sensors", "lsd")["maybe_duplicate"] == b.route("sensors", "lsd")["in"] == 100, b.status)

    @eventually
    def _():
        assert b.route("sensors", "fra")["in"] == 600


@pytest.mark.parametrize("required", [False, True])
def test_a_node_without_a_second_core_raises_an_alarm(site, device, required):
    cluster, far = site(NAMES[:2], etcd=False, cluster={"replicas_required": required})
    a, b = cluster
    b.kill()
    publisher = device(a, "publisher", durable=False).publish("sensors/1", range(20), 1)
    wait_status(lambda: "spool_copy_missing" in alarms(a) and a.route("sensors")["in"] == 20, a.status)
    if required:
        a.tables["route"][0]["spool"]["size_max"] = "1GiB"
        reload(a, a.tables)
        assert publisher.acknowledged == []
    else:
        publisher.wait_idle()
    cluster.start()
    assert len(publisher.wait_idle().acknowledged) == 20
    wait_copied(a)
    publisher.stop()
    lose(a)
    expect_once(cluster, far.start(), 20)


@pytest.mark.parametrize("protocol", ["link", "lsd"])
def test_the_sender_keeps_its_events_until_both_cores_have_them(net, site, protocol):
    cluster, far = site(NAMES[:2], etcd=False, route={"topics": None}, cluster={"replicas_required": True})
    a, b = cluster
    address = f"127.0.0.1:{net.ports.take()}"
    a.tables["receiver"] = {protocol: address, **({"tls": False} if protocol == "link" else {})}
    reload(a, a.tables)
    b.kill()
    edge = net.node("edge", agent={}, upstreams={"next": {"protocol": protocol, "addresses": [address]}},
                    routes=[{"name": "all", "to": ["next"]}]).start()
    append(edge.source_dir / "lines/1.log", b"".join(b"%d\n" % number for number in range(1000)))
    wait_status(lambda: a.route("sensors")["in"] == 1000, a.status)
    assert edge.route("all")["delivered"] == 0  # once
    cluster.start()
    wait_until(lambda: edge.route("all")["delivered"] == 1000, 60)
    lose(a)
    expect_once(cluster, far.start(), 1000, "lines")


def test_a_copy_waits_for_its_route(site, device):
    cluster, far = site(NAMES[:2], etcd=False)
    a, b = cluster
    route = b.tables["route"][0]
    route["name"] = "renamed"
    reload(b, b.tables)
    publish(device, a, range(100))
    lose(a)
    wait_status(lambda: "spool_copy_stranded" in alarms(b), b.status)
    route["name"] = "sensors"
    b.write_config()
    b.restart()
    expect_once(cluster, far.start(), 100)
    assert "spool_copy_stranded" not in alarms(b)


@pytest.mark.parametrize("output", ["http", "mqtt"])
def test_parked_events_delay_no_others_and_survive_their_core(net, make_cluster, output, request):
    server = DENYING[output](net)
    request.addfinalizer(server.end)
    server.deny("denied")
    server.start()
    cluster = add_receivers(make_cluster("ab", etcd=False, upstream=[{"name": "out", **server.keys}],
                                         route=[{"name": "all", "to": ["out"], "spool": {"copies": 2}}])).start()
    a, b = cluster
    edge = net.edge("edge", [a]).start()
    sent = {category: [line(category, number) for number in range(500)] for category in ("denied", "good")}
    for category, lines in sent.items():
        append(edge.source_dir / category / "1.log", text_of(lines).encode())
    wait_total(a, "delivered", 500)
    wait_until(lambda: list(a.data.glob("spool/all~p*")) and len(list((b.data / "copies").iterdir())) == 2, 30)
    wait_total(edge, "delivered", 1000)
    wait_until(lambda: len(server.lines("good")) >= 500, 30)  # a broker acknowledges before its subscriber has them
    assert (server.lines("good"), a.total("dead_lettered")) == (sent["good"], 0)  # once
    holds_for(lambda: a.total("queued") == 500, 2)  # the holder learns that the main log is empty
    lose(a)
    wait_taken(cluster, 500)
    server.allow("denied")
    wait_until(lambda: set(server.lines("denied")) == set(sent["denied"]), 60, b.status)
    assert server.lines("good") == sent["good"]
