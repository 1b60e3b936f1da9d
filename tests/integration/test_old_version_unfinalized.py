"""A receiver of the real release 0.4.0 that is not finalized. Events that it could not store whole wait for `finalize`."""
import json

from harness import levels, previous, readers
from harness.appending import alarms, append
from harness.recorded_site import messages_of, numbers, publish, resume, subscribe
from harness.waiting import eventually
import pytest

LINE = '{"ts":"2027-01-02T08:15:00Z","path":"/cart"}\n'


def start_unfinalized(node, program):
    levels.at_level(node, "0.2.0").program = previous.LAST.program(program)
    assert levels.level_of(node.start()) == "0.2.0"
    return node


def wait_held(sender):
    @eventually
    def _():
        assert "posthouse upgrade finalize" in alarms(sender)["receiver_not_finalized"]
        assert sender.waiting()


def check_released(sender):
    @eventually
    def _():
        assert "receiver_not_finalized" not in alarms(sender) and sender.idle()
    assert sender.total("dropped") == sender.total("dead_lettered") == 0


@pytest.mark.parametrize("setting, field, value", [({"time_key": "ts"}, "event_time", "2027-01-02T08:15:00.000000000Z"),
                                                   ({}, "node", "edge")], ids=["time", "origin"])
def test_lines_wait_and_keep_their_context(net, program, setting, field, value):
    far = start_unfinalized(net.receiver(), program)
    edge = net.edge("edge", [far], routes=[{"name": "all", "to": ["next"], **setting}]).start()
    append(edge.source_dir / "rich/1.log", LINE * 50)
    wait_held(edge)
    assert readers.lines_so_far(far.events_dir, "rich") == []
    # Envelopes show the details. They would enable origin details below data level 0.3.0, so they begin only now.
    edge.stop()
    levels.finalize(far)
    far.tables["receiver"]["category"] = [{"match": ["rich"], "envelope": True}]
    far.write_config()
    far.restart()
    edge.start()

    @eventually
    def _():
        assert [json.loads(line)[field] for line in readers.lines_so_far(far.events_dir, "rich")] == [value] * 50
    check_released(edge)


def test_a_retained_message_waits_and_finalize_alone_releases_it(net, program):
    far = start_unfinalized(net.receiver(listener=True, routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}]), program)
    far.host = "127.0.0.1"
    subscribe(far, "reader", "shop/#")
    edge = net.edge("edge", [far], listener=True).start()
    edge.host = far.host
    publish(edge, "shop/sign", [99], retain=True)  # no route takes it, so only a comparison can bring it to the receiver
    edge.tables["route"].insert(0, {"name": "shop", "topics": ["shop/#"], "to": ["next"]})
    edge.write_config()
    edge.restart()

    @eventually
    def _():  # the comparison of retained values, which each new link begins, is no reason to wait
        assert edge.status()["upstreams"][0]["receivers"][0]["stripped_batches"] > 0
    assert "receiver_not_finalized" not in alarms(edge)  # once
    reader = resume(far, "reader")
    publish(edge, "shop/till", range(5))
    publish(edge, "shop/door", [5], retain=True)
    publish(edge, "shop/till", [6])
    wait_held(edge)
    reader.nothing()
    levels.finalize(far)
    assert numbers(messages_of(reader, 8)) == [*range(7), 99]
    check_released(edge)


def test_a_finalized_receiver_takes_the_events_of_one_that_is_not(net, program):
    behind, ahead = start_unfinalized(net.receiver("behind"), program), net.receiver("ahead").start()
    edge = net.edge("edge", [behind, ahead], upstream={"balance": "round_robin"},
                    routes=[{"name": "all", "to": ["next"], "time_key": "ts"}]).start()
    for count in range(1, 11):
        append(edge.source_dir / "rich/1.log", LINE)

        @eventually
        def _():
            assert len(readers.lines_so_far(ahead.events_dir, "rich")) == count
    assert readers.lines_so_far(behind.events_dir, "rich") == []
    assert "receiver_not_finalized" in alarms(edge)
