"""The owners of stored records keep to their own keys, and obey their row of appliance/base/stored_records.h."""
import contextlib
import json
import pathlib
import re
import shutil
import tomllib

from harness import readers
from harness.cluster import wait_status
from harness.node import READY, UnixConnection
from harness.senders import post
from harness.waiting import patience, wait_until
import plyvel
import pytest

KINDS = tomllib.loads((pathlib.Path(__file__).resolve().parents[2] / "appliance/disk_formats.toml").read_text())["format"]
SHARING_INPUTS = ("c", "r", "t")  # their prefixes are also those of the copies of spools


@contextlib.contextmanager
def store_of(node):
    """Opens the store of a node that has stopped in order. Its journal is removed, because it would undo each change."""
    folder = node.data / "store"
    shutil.rmtree(node.data / "store.journal", ignore_errors=True)
    marker = (folder / "CURRENT").read_bytes()  # appliance/io/data_level_marker.h
    (folder / "CURRENT.leveldb").replace(folder / "CURRENT")
    try:
        with contextlib.closing(plyvel.DB(str(folder))) as store:
            yield store
    finally:
        (folder / "CURRENT").replace(folder / "CURRENT.leveldb")
        (folder / "CURRENT").write_bytes(marker)


def records_of(node, prefix):
    with store_of(node) as store:
        return dict(store.iterator(prefix=prefix))


def http_input(net, name, **keys):
    return {"name": name, "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}", **keys}


def repeated(node, index, key, category="a"):
    reply = post(node, f"/events/{category}", b"line of %d" % index, {"Idempotency-Key": key}, index=index)
    assert reply.status == 200, reply
    return json.loads(reply.body)["repeated"]


# --- the prefix k/


@pytest.fixture
def peers(net, make_cluster):
    """Returns a function that starts two peers. The first has the inputs, and each route has a copy on the second."""
    def make(inputs, routes):
        far = net.receiver()
        cluster = make_cluster("ab", upstream=[{"name": "far", "addresses": [far.link], "tls": False}],
                               route=[{"name": name, "topics": [f"{name}/#"], "to": ["far"], "spool": {"copies": 2}}
                                      for name in routes])
        node = cluster.nodes[0]
        node.tables["input"] = inputs
        node.tables["route"].append({"name": "lines", "to": ["far"]})
        node.write_config()
        return cluster.start(), node, far
    return make


def test_each_input_of_a_cluster_node_keeps_its_idempotency_keys_over_a_restart(net, peers):
    names = (*SHARING_INPUTS, "web")
    _, node, far = peers([http_input(net, name) for name in names], ["end", "nginx"])
    far.start()
    assert [repeated(node, index, "first") for index in range(len(names))] == [False] * len(names)
    node.restart()
    assert [repeated(node, index, "first") for index in range(len(names))] == [True] * len(names)
    node.wait_idle()
    assert sorted(readers.lines(far.events_dir, "a")) == [b"line of %d" % index for index in range(len(names))]
    assert "stored_record_unreadable" not in node.log(whole=True)


def test_expiring_keys_leave_the_records_of_spool_copies_alone(net, peers, device):
    """The routes have the names that the keys of an input begin with: end, and n with a number."""
    routes = ["end", "nginx"]
    cluster, node, _ = peers([http_input(net, name, idempotency_ttl="1s") for name in SHARING_INPUTS], routes)
    other = cluster.nodes[1]

    def publish(numbers):
        for route in routes:
            device(other, f"{route}-{numbers[0]}", durable=False).publish(f"{route}/1", numbers, 1).wait_idle().stop()
    publish(range(5))
    other.kill(mid_flight=True)
    shutil.rmtree(other.data)
    other.data.mkdir()
    cluster.start()
    wait_status(lambda: node.view()["spool_copy_events_taken"] == 10, node.view)
    publish(range(5, 10))
    node.restart().stop()
    before = records_of(node, b"k/")
    assert {b"k/r/end", b"k/r/nginx", b"k/t/end/far", b"k/t/nginx/far"} < set(before) and records_of(node, b"k/c/")

    node.start()
    for index in range(len(SHARING_INPUTS)):
        assert not repeated(node, index, "first")
        for _ in range(2):  # a sweep that has strayed into foreign keys deletes nothing afterwards
            wait_until(lambda: not repeated(node, index, "first"), 30, "the key expires", step=0.2)  # noqa: B023
    node.stop()
    after = records_of(node, b"k/")
    assert set(before) <= set(after)
    assert all(after[key] == value for key, value in before.items() if key.startswith(b"k/t/"))
    # Each start adds a run to the list, which begins behind the format, the epoch and the count.
    assert all(len(after[key]) > len(before[key]) and after[key][:4] == before[key][:4] for key in (b"k/r/end", b"k/r/nginx"))


def test_the_input_r_continues_its_numbers_beside_a_route_named_end(net, peers):
    _, node, _ = peers([http_input(net, "r", idempotency_keys_max=2)], ["end"])
    assert [repeated(node, 0, key) for key in "ab"] == [False, False]
    node.restart()
    assert not repeated(node, 0, "c")
    wait_until(lambda: node.request("GET", "/status").document["inputs"][0]["keys_forgotten"] == 1, 30, "the oldest key ends")
    assert [repeated(node, 0, key) for key in "bca"] == [True, True, False]


# --- unreadable records

# What follows the prefix in a key that the node of `site` reads at its start.
KEY_ENDS = {
    "alarm_history": b"", "incident": b"x", "dashboard_history": b"0", "filter_count": b"all", "receiver_stream": bytes(32),
    "seen_events": b"", "inherited_positions": b"far", "renewed_ids": b"", "consumer_lease": b"a/reader",
    "chunk_consumer": b"a/reader", "tally_counts": b"x" * 40, "tally_upstreams": b"", "fleet_gateway": b"edge",
    "access_user": b"anna", "access_api_key": b"robot", "bridge": b"broker/out", "post_batch": b"web/" + bytes(8),
    "request_key": b"in/end", "staged_batch": b"x", "publisher": b"far/s", "write_copy": bytes(8), "session_numbers": b"",
    "chunk_journal_mark": b"", "commands": b"far", "agent_generation": bytes(8), "agent_cursor": bytes(8) + b"far",
    "chunk_category": b"a", "session": bytes(7) + b"\1", "retained_message": b"topic", "delayed_message": bytes(7) + b"\1",
}
DAMAGED, NEWER = b"\0", b"\x7f" + bytes(40)


def kinds_with(column, *policies):
    return [name for name in KEY_ENDS if KINDS[name][column] in policies]


def key_of(name):
    return (KINDS[name].get("store") or KINDS[name]["tables"]).encode() + KEY_ENDS[name]


@pytest.fixture
def site(net):
    """Returns a stopped node that has owners of many kinds. Its upstreams are down."""
    def address():
        return [f"127.0.0.1:{net.ports.take()}"]
    upstreams = {"far": {"addresses": address(), "dedup": "strict", "subscribe": [{"filter": "commands/#"}]},
                 "broker": {"protocol": "mqtt", "addresses": [f"mqtt://{address()[0]}"]},
                 "web": {"protocol": "http", "addresses": [f"http://{address()[0]}/"]}}
    routes = [{"name": "out", "topics": ["out/#"], "to": ["broker", "web"]}, {"name": "all", "to": ["files", "far"]}]
    node = net.node("site", agent={}, receiver={}, listener=True, input=[http_input(net, "in")], upstreams=upstreams,
                    routes=routes)
    node.start().restart().stop()
    assert "stored_record_unreadable" not in node.log(whole=True)
    return node


def test_the_node_starts_with_damaged_records_that_it_may_skip_remove_or_count(site):
    logged = kinds_with("damaged", "skip", "remove")
    with store_of(site) as store:
        for name in kinds_with("damaged", "skip", "remove", "count"):
            store.put(key_of(name), DAMAGED)
    site.start()
    assert not repeated(site, 0, "first")
    wait_until(lambda: readers.lines(site.events_dir, "a") == [b"line of 0"], 30)
    with contextlib.closing(UnixConnection(site.tables["api"]["socket"], patience(30))) as api:
        api.request("GET", "/metrics")
        metrics = api.getresponse().read().decode()
    for metric, count in (("agent_records_damaged_total", 2), ("mqtt_records_damaged_total", 3)):
        assert re.search(rf"^posthouse_{metric} {count}$", metrics, re.M), metric
    site.stop()

    lines = re.findall(r'stored_record_unreadable kind=(\w+) key=.* action=(\w+)', site.log())
    for name in logged:
        action = {"skip": "skipped", "remove": "removed"}[KINDS[name]["damaged"]]
        assert (name, action) in lines or (KINDS[name].get("as"), action) in lines, name
    assert not any(records_of(site, key_of(name)) for name in kinds_with("damaged", "remove"))


@pytest.mark.parametrize("column, value", [("damaged", DAMAGED), ("newer", NEWER)], ids=["damaged", "newer"])
def test_a_record_with_the_policy_fail_stops_the_start_and_stays(site, column, value):
    names = kinds_with(column, "fail")
    if column == "newer":  # NEWER is none of a kind without its own version, or with a checksum
        names = [name for name in names if "version" in KINDS[name] and name not in ("chunk_journal_mark", "chunk_category")]
    assert len(names) >= 5
    for name in names:
        with store_of(site) as store:
            before = store.get(key_of(name))
            store.put(key_of(name), value)
        site.launch()
        wait_until(lambda: not site.running() or READY in site.log(), 30, "the start ends")
        assert site.process.poll() == 1, (name, site.log())
        site.end()
        with store_of(site) as store:
            assert store.get(key_of(name)) == value, name
            store.put(key_of(name), before) if before else store.delete(key_of(name))
    site.start()
