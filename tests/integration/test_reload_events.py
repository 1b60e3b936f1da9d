"""SIGHUP changes every section of the event plane while events flow from files and MQTT clients through an edge and a
relay to a receiver: none is lost, none arrives twice, each is counted, and no MQTT client is disconnected."""
import itertools
import signal
import threading

from harness import mqtt, readers, writers
from harness.reloads import EDGE, FAR, RELAY, changed, reload
from harness.waiting import patience, wait_until


def publish(client, stop, sent):
    while not stop.is_set():
        client.publish("m/x", writers.line("mqtt", len(sent), 100)[:-1], 1)
        sent.append(len(sent))


def test_events_flow_through_reloads(net, full):
    total, seconds = (600_000, 60) if full else (15_000, 15)
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay], listener=True, routes=[
        {"name": "messages", "topics": ["m/#"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    net.start()
    producer = writers.Producer(edge.source_dir / "clicks", total, total / seconds, net.random, 100)
    watcher, client = mqtt.Client(edge.mqtt_port, "watcher"), mqtt.Client(edge.mqtt_port, "publisher")
    watcher.subscribe("m/#", 1)
    stop, sent = threading.Event(), []
    publisher = threading.Thread(target=publish, args=(client, stop, sent))
    producer.start()
    publisher.start()
    reloads = 0
    changes = {edge: itertools.cycle(EDGE), relay: itertools.cycle(RELAY), far: itertools.cycle(FAR)}
    try:
        while producer.is_alive() or reloads < 2 * len(EDGE) * len(changes):
            for node, of_node in changes.items():
                reload(node, changed(node.tables, next(of_node)))
                reloads += 1
    finally:
        stop.set()
        publisher.join(patience(60))
    written = producer.finish()
    for node in changes:
        reload(node, node.tables)
    net.wait_drained(120, {**written, "mqtt": len(sent)}, flush=False)
    print(f"{total} lines, {len(sent)} messages, {reloads} reloads")
    readers.check_once([readers.lines(far.events_dir, "clicks")], written)
    readers.check_once([readers.lines(far.events_dir, "messages")], {"mqtt": len(sent)})
    wait_until(lambda: len(watcher.payloads()) >= len(sent), 30, "the subscriber has all messages")
    assert len(watcher.payloads()) == len(sent)
    assert edge.status()["mqtt"]["connections_in"] == 2, "no client had to connect again"  # once
    for node in changes:
        node.balanced()
        assert node.starts == 1
        assert not any(row["maybe_duplicate"] or row["dropped"] for row in node.status()["routes"]), node.status()["routes"]
    for one in (watcher, client):
        one.close()
    net.stop()


def test_a_reload_names_its_error_when_the_previous_settings_fail_too(net):
    edge = net.edge("edge", [net.receiver("far")], agent={"mode": None})
    net.start()
    writers.append_lines(edge.source_dir / "clicks/a.log", "a", 0, 1)
    net.wait_drained(flush=False)  # until its first delivery, the agent may still make its hidden directory
    (edge.source_dir / ".posthouse").rename(edge.source_dir / "foreign")  # now the directory is another program's
    edge.tables = changed(edge.tables, {"route": {"name": "other"}})
    edge.write_config()
    edge.process.send_signal(signal.SIGHUP)
    assert "agent.unmarked" in wait_until(lambda: edge.status()["configuration"]["error"], 60)
    (edge.source_dir / "foreign").rename(edge.source_dir / ".posthouse")
    wait_until(lambda: edge.status()["routes"], 30, "the previous settings are in use again")
    edge.stop()


def test_a_removed_route_leaves_no_folder_unless_its_events_wait(net):
    far = net.receiver("far")
    kept = [{"name": "all", "to": ["files"]}]
    routes = [{"name": f"route_{to}", "topics": [f"{to}/#"], "to": [to]} for to in ("files", "far", "away")]
    upstreams = {"far": [far.link], "away": [f"127.0.0.1:{net.ports.take()}"]}
    edge = net.node("edge", receiver={"link": None}, listener=True, upstreams=upstreams, routes=routes + kept)
    net.start()
    client = mqtt.Client(edge.mqtt_port, "publisher")
    for turn in (1, 2):
        for to in ("files", "far", "away"):
            client.publish(f"{to}/x", b"%d" % turn, 1)
        wait_until(lambda: all(len(readers.lines_so_far(node.events_dir, name)) == turn and edge.route(name)["queued"] == 0
                               for node, name in ((edge, "route_files"), (far, "route_far"))), 30)
        reload(edge, {**edge.tables, "route": kept})
        assert [path.name for path in (edge.data / "spool").iterdir() if "route_" in path.name] == ["route_away"]
        reload(edge, {**edge.tables, "route": routes + kept})
    assert edge.route("route_away")["queued"] == 2
    edge.balanced()
    assert not {alarm["code"] for alarm in edge.status()["alarms"]} - {"route_stalled", "upstream_unreachable"}
    client.close()
