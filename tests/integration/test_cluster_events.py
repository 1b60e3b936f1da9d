"""The event plane of nodes that form a cluster."""
from harness import mqtt, readers
from harness.cluster import LOSSLESS
from harness.cluster_admin import add_receivers
from harness.interest import near_node, wait_demand
from harness.waiting import eventually, wait_until
from harness.writers import append


def test_a_remote_site_forwards_for_the_filters_of_all_nodes(net, make_cluster, device):
    a, b = cluster = add_receivers(make_cluster("ab", route=[{"name": "all", "to": [{"mqtt": "{topic}"}]}])).start()
    near = near_node(net, a).start()
    wait_demand(near, 0)
    durable, memory = device(b, "durable", ["plain/+", "$share/group/shared"]), device(b, "memory", ["memory"], durable=False)
    wait_demand(near, 3, 60)
    publisher = mqtt.Client(near.mqtt_port)
    for topic in ("unwanted", "memory", "plain/1", "shared"):
        publisher.publish(topic, b"1", 1)
    publisher.close()
    durable.wait(lambda: sorted(durable.received) == [("plain/1", 1), ("shared", 1)])
    memory.wait(lambda: len(memory.received) + a.dropped_for(b) == 1)

    @eventually
    def _():
        assert near.route("news")["in"] == 3
    cluster.wait_drained()


def test_a_message_that_returns_to_another_member_is_not_published_again(net, make_cluster, device):
    link = f"127.0.0.1:{net.ports.take()}"
    routes = [{"name": "out", "topics": ["t"], "to": ["far"]}, {"name": "all", "to": [{"mqtt": "{topic}"}]}]
    upstream = {"name": "far", "addresses": [link], "tls": False}
    a, b = cluster = add_receivers(make_cluster("ab", route=routes, upstream=[upstream])).start()
    far = net.node("far", receiver={"link": link}, listener=True, upstreams={"far": [b.link]}, routes=routes).start()
    listener = device(b, "listener", ["t"])
    cluster.wait_agreed(routes=1)
    for number, node in enumerate((a, far), 1):
        publisher = mqtt.Client(node.mqtt_port)
        publisher.publish("t", b"%d" % number, 1)
        publisher.close()
        wait_until(lambda count=number: b.route("all")["delivered"] == count, 30)
    listener.wait(lambda: ("t", 2) in listener.received)
    assert listener.received == [("t", 1), ("t", 2)]


def test_only_the_node_of_the_publisher_taps_a_message(make_cluster, device):
    routes = [{"name": "tapped", "topics": ["t/#"], "to": ["files"]}, {"name": "all", "to": ["files"]}]
    cluster = add_receivers(make_cluster(route=routes)).start()
    devices = [device(node, node.name, ["t/#"]) for node in cluster]
    for node in cluster:
        device(node, f"memory-{node.name}", ["t/#"], durable=False)
    cluster.wait_agreed(routes=6)
    for qos, one in zip((1, 2, 1), devices):
        one.publish(f"t/{one.name}", range(20), qos, retain=True)
    for node, one in zip(cluster, devices):
        one.wait(lambda: len(one.received) == 60)
        node.wait_idle()

        @eventually
        def _():
            assert node.route("tapped")["in"] == len(readers.lines(node.events_dir, "tapped")) == 20


def test_an_event_that_reaches_the_mqtt_targets_of_all_nodes_is_published_once(net, make_cluster, device, full):
    cluster = add_receivers(make_cluster(route=[{"name": "all", "to": [{"mqtt": "{category}"}]}], **LOSSLESS)).start()
    edge = net.node("edge", agent={}, upstreams={node.name: [node.link] for node in cluster},
                    routes=[{"name": "all", "to": [node.name for node in cluster]}]).start()
    devices = [device(node, f"{node.name}-{durable}", ["lines", "end"], durable) for node in cluster for durable in (False, True)]
    cluster.wait_agreed(routes=12)
    count = 5000 if full else 100
    append(edge.source_dir / "lines/1.log", b"".join(b"%d\n" % number for number in range(count)))
    for node in cluster:
        wait_until(lambda: node.route("all")["delivered"] == count, 60)
    for one in devices:
        one.publish("end", [0], 1)
    for one in devices:
        one.wait(lambda: len(one.numbers("end")) == len(devices))
        assert sorted(one.numbers("lines")) == list(range(count)), one.name
