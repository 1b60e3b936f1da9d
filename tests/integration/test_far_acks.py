"""ack = "far" after changes of the configuration and beside targets that do not respond; changes of each key of a route and
an upstream with events before, in flight and after."""
import threading

from harness import far_update, mqtt, readers, writers
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.proxy import DelayProxy
from harness.reloads import reload
from harness.waiting import holds_for, wait_until
import pytest

ROUTE_KEYS = [{"ack": "far"}, {"name": "renamed"}, {"to": ["next", "files"]}, {"spool": {"size_max": "1GiB"}},
              {"spool": {"expire_after": "1h"}}, {"spool": {"size_max": "1GiB", "on_full": "drop_oldest"}}]
UPSTREAM_KEYS = [{"balance": {"hash": {"prefix": ":"}}}, {"window_max": "1MiB"}, {"rate": "1MiB/s"}, {"connections": 2},
                 {"compress": "zstd"}, {"balance": "round_robin"}, {"connect_timeout": "5s"}, {"request_timeout": "40s"},
                 {"resume_timeout": "40s"}, {"dedup": "strict"}, {"dedup": "strict", "strict_give_up": "1h"}]


def with_keys(tables, route=None, upstream=None):
    routes = [{**row, **(route or {})} for row in tables["route"]]
    routes[0]["name"] = tables["route"][0]["name"]  # a renamed route with a spool needs `posthouse spool move`
    return {**tables, "route": routes, "upstream": [{**row, **(upstream or {})} for row in tables["upstream"]]}


def source_files(edge):
    """Includes the files that the agent has renamed."""
    return [path for path in edge.source_dir.glob("*/*") if path.is_file()]


@pytest.mark.parametrize("ack", ["local", "far"])
def test_each_key_of_a_route_and_an_upstream_changes_under_events(net, ack):
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    with DelayProxy(relay.link_port, delay_ms=20) as way:
        edge = net.node("edge", agent={**QUICK_AGENT, "rotate_age": "1s"}, receiver={}, listener=True,
                        upstreams={"next": [way.address]},
                        routes=[{"name": "messages", "topics": ["m/#"], "to": ["next"], "ack": ack},
                                {"name": "all", "to": ["next"], "ack": ack}])
        net.start()
        client, sent = mqtt.Client(edge.mqtt_port), []

        def send():
            writers.append_lines(edge.source_dir / "clicks/a.log", "file", len(sent), 1)
            sent.append(client.publish("m/x", writers.line("mqtt", len(sent), 100)[:-1], 1, wait=False))

        def change(tables):
            send()
            if any(row["target"] == "files" for row in edge.status()["routes"]):  # a removed target keeps its waiting lines
                last = writers.line("file", len(sent) - 1)[:-1]
                wait_until(lambda: last in readers.lines_so_far(edge.events_dir, "clicks"), 20, "the line at the local target")
            reload(edge, tables)
            send()
            wait_until(lambda: all(client.published.get(one) for one in sent), 20, lambda: f"PUBACK after {tables}")

        routes = [{"ack": "local" if ack == "far" else "far"},
                  *(keys for keys in ROUTE_KEYS[1:] if ack == "local" or "spool" not in keys)]
        for tables in [*(with_keys(edge.tables, route=keys) for keys in routes),
                       *(with_keys(edge.tables, upstream=keys) for keys in [*UPSTREAM_KEYS, {"addresses": [relay.link]}])]:
            change(tables)
            change(edge.tables)
        for category, source in (("clicks", "file"), ("messages", "mqtt")):
            wait_until(lambda name=category: len(set(readers.lines_so_far(far.events_dir, name))) == len(sent), 20, category)
            readers.check_once([readers.lines(far.events_dir, category)], {source: len(sent)})
        wait_until(lambda: not source_files(edge), 30, lambda: f"the source files stay: {source_files(edge)}")
        client.close()


def test_a_used_route_changes_to_far_acknowledgements(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], listener=True, agent={**QUICK_AGENT, "rotate_age": "3s"},
                    routes=[{"name": "messages", "topics": ["m/#"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    net.start()
    client = mqtt.Client(edge.mqtt_port)
    for tables in (edge.tables, with_keys(edge.tables, route={"ack": "far"})):
        reload(edge, tables)
        client.publish("m/x", b"1", 1)
        writers.append(edge.source_dir / "clicks/a.log", b"line\n")
        wait_until(lambda: edge.route("all")["delivered"] == edge.route("messages")["in"], 20, "the line")
    wait_until(lambda: not source_files(edge), 30, lambda: f"the source files stay: {source_files(edge)}")
    client.close()


def test_a_far_acknowledgement_waits_only_for_the_targets_of_its_own_event(net):
    thawed = threading.Event()
    hook = Hook(lambda _: (200 if thawed.wait(120) else 503, b""))
    dc = net.node("dc", receiver={},
                  upstreams={"log": {"protocol": "http", "addresses": [hook.url()], "batch_interval": "100ms"}},
                  routes=[{"name": "clicks", "categories": ["clicks"], "to": ["files", "log"]}, {"name": "all", "to": ["files"]}])
    relay = net.relay("relay", [dc])
    edges = [net.node(name, listener=True, upstreams={"next": [relay.link]},
                      routes=[{"name": name, "topics": ["#"], "to": ["next"], "ack": "far"}]) for name in ("clicks", "sensors")]
    net.start()
    clicks, sensors = (mqtt.Client(edge.mqtt_port) for edge in edges)
    try:
        click = clicks.publish("click", b"1", 1, wait=False)
        wait_until(lambda: hook.requests, 20, "the click")
        sensors.publish("sensor", b"1", 1)
        relay.restart()
        sensors.publish("sensor", b"2", 1)
        holds_for(lambda: not clicks.published.get(click), 0.5, "the click waits for its server")
    finally:
        thawed.set()
    wait_until(lambda: clicks.published.get(click), 20, "PUBACK of the click")
    for client in (clicks, sensors):
        client.close()
    hook.stop()


@pytest.mark.parametrize("ack_before", ["local", "far"])
def test_after_a_restart_only_requested_far_acknowledgements_are_awaited(net, program, ack_before):
    far_update.check(net, program, ack_before)
