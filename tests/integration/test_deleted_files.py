"""An operator deletes, moves or empties files of a running node. Later events arrive, or are not acknowledged."""
import shutil

import pytest

from harness import mqtt
from harness.appending import alarms, wait_lines, wait_total
from harness.senders import input_node, post
from harness.waiting import holds_for, wait_until

ACCIDENTS = {
    "deleted": lambda path, aside: path.unlink(),
    "moved": lambda path, aside: path.rename(aside),
    "emptied": lambda path, aside: path.write_bytes(b""),
    "replaced": lambda path, aside: shutil.copy(path, aside).rename(path),
}


def in_an_outage(net):
    """Returns a node that has delivered one event, and its stopped receiver."""
    far = net.receiver().start()
    node = input_node(net, "http", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}}).start()
    assert post(node, "/events/in", "before\n").status == 200
    wait_total(node, "delivered", 1)
    far.stop()
    return node, far


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("accident", ACCIDENTS)
def test_events_after_the_loss_of_the_open_segment_arrive(net, tmp_path, accident, end):
    node, far = in_an_outage(net)
    segment, = node.data.glob("spool/all/*.seg")
    ACCIDENTS[accident](segment, tmp_path / "aside")
    for line in ("one\n", "two\n"):
        assert post(node, "/events/in", line).status == 200
    getattr(node, end)()
    net.start()
    assert wait_lines(far, "in", 3) == ["before", "one", "two"]


def test_a_deleted_spool_directory_refuses_events_until_a_restart(net):
    node, far = in_an_outage(net)
    shutil.rmtree(node.data / "spool")
    assert post(node, "/events/in", "refused\n").status == 503
    assert "restart the node" in node.log()
    node.restart()
    assert post(node, "/events/in", "after\n").status == 200
    assert wait_lines(far.start(), "in", 2) == ["before", "after"]


def test_a_store_that_is_moved_away_acknowledges_nothing_until_it_returns(net, tmp_path):
    node = net.node("broker", listener=True).start()
    subscriber = mqtt.Client(node.mqtt_port, "durable", clean=False)
    subscriber.subscribe("t", 1)
    subscriber.close()
    publisher = mqtt.Client(node.mqtt_port)
    publisher.publish("t", b"before", 1)
    (node.data / "store").rename(tmp_path / "aside")
    packet = publisher.publish("t", b"during", 1, wait=False)
    wait_until(lambda: "restart the node" in alarms(node).get("store_write_failed", ""), 20, lambda: str(alarms(node)))
    holds_for(lambda: packet not in publisher.published, 1.5)
    (tmp_path / "aside").rename(node.data / "store")
    wait_until(lambda: packet in publisher.published)
    publisher.close()
    node.kill(mid_flight=True)
    subscriber = mqtt.Client(node.start().mqtt_port, "durable", clean=False)
    wait_until(lambda: subscriber.payloads() == [b"before", b"during"], 20, lambda: str(subscriber.payloads()))
    subscriber.close()
