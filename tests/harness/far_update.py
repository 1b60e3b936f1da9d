"""A route gets ack = "far" together with an update of its nodes."""
from harness import readers, writers
from harness.net import QUICK_AGENT
from harness.recorded_site import publish, stored_numbers
from harness.waiting import holds_for, wait_until


def check(net, program_before, ack_before):
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    routes = [{"name": "all", "to": ["next"], "ack": ack_before}, {"name": "pay", "topics": ["pay"], "to": ["next"]}]
    edge = net.edge("edge", [relay], agent={**QUICK_AGENT, "rotate_age": "1h"}, routes=routes, listener=True)
    edge.host = "127.0.0.1"
    for node in (relay, edge):
        node.program = program_before
        node.start()
    writers.append(edge.source_dir / "clicks/a.log", b"line\n")
    publish(edge, "pay", [0])
    wait_until(lambda: edge.total("delivered") == 2, 20, "the events at the relay")
    for route in routes:
        route["ack"] = "far"
    edge.tables["agent"]["rotate_age"] = "1s"
    for node in (edge, relay):
        node.stop()
        node.program = net.program
        node.write_config()
        node.start()
    if ack_before == "far":
        holds_for(lambda: edge.status()["agent"]["deleted"] == 0, 5, "the file waits for the end of the path")
    far.start()
    wait_until(lambda: edge.status()["agent"]["deleted"] == 1, 30, "the deletion of the source file")
    publish(edge, "pay", [1])
    assert stored_numbers(far, "pay", 2) == [0, 1] and readers.lines(far.events_dir, "clicks") == [b"line"]
