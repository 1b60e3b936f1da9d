"""Slow, hanging and replaced subscribers with the default limits, on the publisher's node and on another one."""
import pytest

from harness import mqtt
from harness.client import Session
from harness.sessions import drain, publish_all
from harness.waiting import wait_until

GROUP = "$share/g/t/#"
WINDOW = 32


@pytest.fixture(params=["single", "cluster"])
def nodes(request, net, make_cluster):
    if request.param == "cluster":
        return list(make_cluster("ab", broker={"workers": 2}).start())
    node = net.node("one", listener=True, broker={"workers": 2})
    node.start()
    return [node, node]


def subscriber(node, name, topic, clean=False):
    client = Session(node.mqtt_port, name, clean=clean)
    client.subscribe(topic, 1)
    return client


def test_a_subscriber_that_falls_behind_and_reconnects_gets_all_messages_in_order(nodes):
    slow = [subscriber(node, f"slow{n}", "t/#") for n, node in enumerate(nodes)]
    publish_all(nodes[0], 6000)
    for n, node in enumerate(reversed(nodes)):
        slow[n].drop()
        assert drain(Session(node.mqtt_port, f"slow{n}"), 6000) == list(range(1, 6001))
    assert [node.status()["mqtt"]["limit_subscriber_behind"] for node in nodes] == [0, 0]


@pytest.mark.parametrize("clean", [False, True])
def test_working_members_take_the_messages_of_a_hanging_one(nodes, clean):
    hung = subscriber(nodes[1], "hung", GROUP, clean)
    working = [mqtt.Client(node.mqtt_port, f"working{n}", clean=clean) for n, node in enumerate(nodes)]
    for member in working:
        member.subscribe(GROUP, 1)
    publish_all(nodes[0], 6000)
    wait_until(lambda: sum(len(member.messages) for member in working) >= 6000 - WINDOW, 30)
    got = [int(payload) for member in working for payload in member.payloads()]
    assert sorted(got + drain(hung, WINDOW)) == list(range(1, 6001))
    for member in working:
        member.close()


@pytest.mark.parametrize("clean", [False, True])
def test_a_member_with_a_new_client_id_takes_the_backlog(nodes, clean):
    for n, node in enumerate(nodes):
        subscriber(node, f"old{n}", GROUP).disconnect()
    publish_all(nodes[0], 5000)
    nodes[0].kill(mid_flight=True)
    nodes[0].start()
    assert sorted(drain(subscriber(nodes[1], "new", GROUP, clean), 5000)) == list(range(1, 5001))


def test_an_offline_member_keeps_the_messages_that_a_hanging_memory_session_would_drop(nodes):
    subscriber(nodes[0], "away", GROUP).disconnect()
    hung = subscriber(nodes[1], "hung", GROUP, clean=True)
    publish_all(nodes[0], 3000)
    got = drain(Session(nodes[0].mqtt_port, "away"), 3000 - WINDOW)
    assert sorted(got + drain(hung, WINDOW)) == list(range(1, 3001))
