"""Two brokers with a route that carries only the messages that have a subscriber."""
import json

from harness.waiting import wait_until

OPEN = {"authz": {"default_rules": False}}  # otherwise no client may subscribe to a bare #


def far_node(net, name="far", routes=None, **more):
    return net.node(name, receiver={}, listener=True, broker=OPEN,
                    routes=routes or [{"name": "mqtt", "categories": ["news"], "to": [{"mqtt": "{topic}"}]},
                                      {"name": "rest", "to": ["files"]}], **more)


def near_node(net, far, name="near"):
    return net.node(name, listener=True, broker=OPEN, upstreams={"far": [far.link]},
                    routes=[{"name": "news", "topics": ["#"], "to": ["far"], "forward": "subscribed"}])


def demand(node):
    return {row["name"]: row.get("wanted_filters") for row in node.status()["upstreams"]}["far"]


def wait_demand(node, filters, seconds=10):
    wait_until(lambda: demand(node) == filters, seconds, lambda: json.dumps(node.status()["upstreams"]))
