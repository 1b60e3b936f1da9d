"""Sessions, shared subscriptions and retained messages in a cluster."""
import pytest

from harness.devices import connect
from harness.waiting import wait_until


def leave_session(cluster, node, name="subscriber"):
    """Leaves a durable session for t/# on the node. It must be the first subscription in the cluster."""
    client = connect(node, name)
    client.subscribe("t/#", 2)
    client.disconnect()
    cluster.wait_agreed(routes=1)


def retained(node, topic):
    client = connect(node, "reader", False)
    client.subscribe(topic, 1)
    return client.message(topic).payload


def retained_at(node):
    client = connect(node, f"reader-{node.name}", durable=False)
    client.subscribe("kept/#")
    return {one.topic: int(one.payload) for one in client.ping()}


def check_order(cluster, numbers, count):
    """Checks that each number arrived once, and in order unless a node has counted a session move that may reorder."""
    assert sorted(numbers) == list(range(count))
    wait_until(lambda: numbers == sorted(numbers) or cluster.total("fence_timeouts"), 10, f"order of {numbers}")


def check_shared_group(cluster, nodes, device, durable, messages):
    a, b, c = nodes
    members = [device(node, node.name, ["$share/group/t/#"], durable) for node in nodes]
    cluster.wait_agreed(routes=3)
    publisher = device(a, "publisher")

    def share(topic, count):
        publisher.publish(topic, range(count), 1).wait_idle()
        publisher.wait(lambda: sum(len(one.numbers(topic)) for one in members) >= count)
        assert sorted(number for one in members for number in one.numbers(topic)) == list(range(count))
        assert all(len(one.numbers(topic)) == pytest.approx(count / len(members), rel=0.1) for one in members)

    share("t/all", messages)
    members.pop().stop()
    wait_until(lambda: a.peer(c)["connections"] == 0)
    share("t/without_member", 100)
    b.kill()
    members.pop()
    a.wait_peer(b, "down")
    share("t/without_node", 100)
