"""Data levels and rollbacks with a backlog, with the real program of the previous release."""
import json

from harness import kafka, levels, previous, senders
from harness.levels import OLD, as_upgraded, check_rollback, finalize, snapshot
from harness.previous import switch
import pytest


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def test_the_old_program_stops_at_a_finalized_directory_and_changes_nothing(net, program, old):
    backlog = levels.Origin(net, old)
    node = backlog.node
    finalize(node)
    node.kill(mid_flight=True)
    before, node.program = snapshot(node.data), old
    for command in (["run"], ["spool", "repair"], ["dead-letter", "remove", "--all"]):
        done = node.command(*command, "--config", node.config_path)
        assert done.returncode == 1 and f"the data level is {levels.CURRENT}" in done.stderr, done
        assert snapshot(node.data) == before, command
    node.program = program
    net.start()
    backlog.check_arrived()


@pytest.mark.parametrize("feature", levels.BACKLOGS)
def test_the_old_program_delivers_the_backlog_once(net, program, old, feature):
    backlog = feature(net, old)
    assert check_rollback(backlog.node, OLD)["possible"]
    switch(backlog.node, old)
    backlog.far.start()
    backlog.check_arrived()
    switch(backlog.node, program)
    backlog.check_arrived()


def test_the_old_program_delivers_a_backlog_of_envelopes_to_kafka(net, old, request):
    server = kafka.Cluster()
    request.addfinalizer(server.end)
    server.set_up(False)
    node = senders.input_node(net, "http", routes=[{"name": "all", "to": ["kafka"]}],
                              tables={"upstreams": server.upstream(envelope=True), "listener": True})
    as_upgraded(node, old).start()
    assert senders.post(node, "/events/app", b"1\n2\n").status == 200
    assert check_rollback(node, OLD)["possible"]
    switch(node, old)
    server.set_up(True)
    node.wait_idle(60, flush=False)
    assert [(event["payload"], event["node"]) for event in map(json.loads, server.values("app"))] == [(1, "gw"), (2, "gw")]
