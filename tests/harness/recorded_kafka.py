"""A node that crashes while Kafka has a record without an acknowledgement. One program records it, and another one continues.

Both have the real clock, because libfaketime disturbs the timers of librdkafka."""
import contextlib
import json

from harness import kafka, previous, senders
from harness.appending import audited, wait_total
from harness.event_ids import without_hash
from harness.waiting import wait_until


@contextlib.contextmanager
def producer_of(net):
    """Yields the node and an empty cluster."""
    cluster = kafka.Cluster()
    try:
        yield senders.input_node(net, "http", routes=[{"name": "all", "to": ["kafka"]}],
                                 tables={"upstreams": cluster.upstream()}), cluster
    finally:
        cluster.end()


def order(node, text):
    assert senders.post(node, "/events/orders", text).status == 200


def orders(cluster):
    return [{member: row[member] for member in ("key", "headers", "payload")} for row in cluster.records("orders")]


def record(net, folder):
    with producer_of(net) as (node, cluster):
        order(node.start(), "acknowledged")
        wait_total(node, "delivered", 1)
        node.restart()  # stores the cursor at once
        cluster.call("broker_push_request_error_rtts", 1, kafka.PRODUCE, 1, 0, 600_000)  # stores, and answers late
        order(node, "in flight")
        wait_until(lambda: len(orders(cluster)) == 2, 60, step=0.1)
        node.kill(mid_flight=True)
        (folder / "kafka.json").write_text(json.dumps(orders(cluster)[1]) + "\n")
        previous.pack(folder / "kafka.tar.xz", net.folder, [node.data])


def check(net, folder):
    with producer_of(net) as (node, cluster):
        previous.unpack(folder / "kafka.tar.xz", net.folder)
        order(node.start(), "new")
        wait_total(node, "delivered", 3)
        repeated, new = orders(cluster)
        recorded = json.loads((folder / "kafka.json").read_text())
        context = ["posthouse-site", "gw", "posthouse-node", "gw", "posthouse-category", "orders"]
        if recorded["headers"][2:] == []:  # releases up to 0.4.0 sent only the id, without its hash
            recorded["headers"] += context
            repeated["headers"][1] = without_hash(repeated["headers"][1])
        assert repeated == recorded and new["payload"] == "new"
        assert node.total("maybe_duplicate") == 1
        audited(node)
        node.stop()
