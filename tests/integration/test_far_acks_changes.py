"""ack = "far": the edge's configuration changes while its events wait on a relay, and then that relay is lost."""
import shutil

import pytest
from harness import readers, senders, writers
from harness.output_servers import Http, line
from harness.reloads import reload
from harness.waiting import wait_until

COUNT = 500
SOURCES = {category: [line(category, number) for number in range(COUNT)] for category in ("posted", "written")}


def text_of(category):
    return "".join(one + "\n" for one in SOURCES[category]).encode()


def tables_of(net, relay, folder):
    return {"agent": {"dir": folder / "in", "mode": "spool"},
            "input": [{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}],
            "upstream": [{"name": "next", "addresses": [relay.link]}],
            "route": [{"name": "all", "to": ["next"], "ack": "far"}]}


def fill(edge):
    """Returns when the relay has all events, and the edge keeps them in its spool and in a source file."""
    assert senders.post(edge, "/events/posted", text_of("posted")).status == 200
    writers.append(edge.tables["agent"]["dir"] / "written/a.log", text_of("written"))

    def awaiting():
        (row,) = edge.status()["routes"]
        return (row["delivered"], row["awaiting_far"]) == (2 * COUNT, 2)

    wait_until(awaiting, 30, edge.status)


def wipe(relay):
    relay.kill()
    shutil.rmtree(relay.tables["node"]["data_dir"])


def expect_all(lines_of):
    for category, sent in SOURCES.items():
        wait_until(lambda name=category: len(lines_of(name)) >= COUNT, 60, category)
        assert lines_of(category) == sent


def files_of(node):
    return lambda category: [one.decode() for one in readers.lines_so_far(node.events_dir, category)]


@pytest.fixture
def path(net, tmp_path):
    """Returns an edge whose events wait on the relay, that relay, and a receiver that does not run."""
    far = net.receiver()
    relay = net.relay("relay", [far]).start()
    tables = tables_of(net, relay, tmp_path)
    edge = net.node("edge", routes=tables.pop("route"), **tables).start()
    fill(edge)
    return edge, relay, far


def test_a_renamed_route_needs_a_decision_and_keeps_the_protection(gateway, tmp_path):
    far = gateway.net.receiver()
    relay = gateway.net.relay("relay", [far]).start()
    gateway.tables.update(tables_of(gateway.net, relay, tmp_path))
    fill(gateway.start())
    renamed = gateway.text(route=[{"name": "renamed", "to": ["next"], "ack": "far"}])
    code, refused = gateway.run("apply", "--no-confirm", text=renamed)
    assert code == 6 and [(row["route"], row["awaits_far"]) for row in refused["queues"]] == [("all", True)]
    assert gateway.run("apply", "--no-confirm", "--move-queued", "all/next=next", text=renamed)[0] == 0
    assert gateway.systemd.restart() == 0
    wipe(relay)
    far.start()
    relay.start()
    expect_all(files_of(far))
    wait_until(lambda: not any(row["awaiting_far"] for row in gateway.status()["routes"]), 30, gateway.status)


def test_a_reload_that_renames_the_route_keeps_the_events_with_an_alarm(path):
    edge, relay, far = path
    reload(edge, {**edge.tables, "route": [{"name": "renamed", "to": ["next"], "ack": "far"}]})
    wait_until(lambda: "spool_orphaned" in {alarm["code"] for alarm in edge.status()["alarms"]}, 20, edge.status)
    wipe(relay)
    reload(edge, edge.tables)
    far.start()
    relay.start()
    expect_all(files_of(far))


@pytest.mark.parametrize("ack", ["local", "far"])
def test_a_removed_target_that_has_all_events_leaves_an_alarm_only_if_its_far_acknowledgement_is_awaited(net, tmp_path, ack):
    down = net.receiver("down")
    onward = net.relay("onward", [down]).start()
    relay = net.node("relay", receiver={"dir": None}, upstreams={"onward": [onward.link], "down": [down.link]},
                     routes=[{"name": "all", "to": ["onward", "down"]}]).start()
    tables = tables_of(net, relay, tmp_path)
    edge = net.node("edge", routes=[{**tables.pop("route")[0], "ack": ack}], **tables).start()
    assert senders.post(edge, "/events/posted", text_of("posted")).status == 200
    wait_until(lambda: sum(row["delivered"] for row in relay.status()["routes"]) == COUNT, 30, relay.status)
    relay.stop()
    relay.tables.update(upstream=relay.tables["upstream"][1:], route=[{"name": "all", "to": ["down"]}])
    relay.write_config()
    orphans = [alarm["about"] for alarm in relay.start().status()["alarms"] if alarm["code"] == "spool_orphaned"]
    assert orphans == (["spool all for onward"] if ack == "far" else [])


@pytest.mark.parametrize("name", ["next", "other"])
def test_another_protocol_gets_the_events_that_wait_on_the_relay(net, path, request, name):
    edge, relay, _ = path
    server = Http(net)
    request.addfinalizer(server.end)
    edge.tables.update(upstream=[{"name": name, **server.keys}], route=[{"name": "all", "to": [name], "ack": "far"}])
    reload(edge, edge.tables)
    wipe(relay)
    edge.restart()
    server.start()
    if name == "other":  # without `config apply --move-queued`, the new target begins at the oldest record that is kept
        assert "spool_orphaned" in {alarm["code"] for alarm in edge.status()["alarms"]}
    expect_all(server.lines)
    edge.wait_idle(flush=False)
    edge.restart()
    edge.wait_idle(flush=False)
    assert {category: server.lines(category) for category in SOURCES} == SOURCES
    edge.balanced()
