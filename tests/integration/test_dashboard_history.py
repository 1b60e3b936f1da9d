"""The history behind the charts of the overview: each event once, over restarts, and without writes of an idle node."""
from harness import writers
from harness.path_audit import deliver
from harness.senders import TO_FILES
from harness.waiting import eventually, wait_until


def history(node):
    return node.request("GET", "/dashboard/history?node=*").document["data"][0]["body"]


def after_next_sample(*nodes):
    """Returns the number of events in the history of each node."""
    for node, span in [(node, sum(history(node)["span_ms"])) for node in nodes]:
        wait_until(lambda: sum(history(node)["span_ms"]) > span, 60, "the next sample", step=0.2)
    return [sum(history(node)["events"]) for node in nodes]


def stored_records(node):
    """Counts the records that the store has written since the start."""
    return sum(log.read_bytes().count(b"n/history/") for log in node.data.rglob("*.log"))


def served(net):
    return {"bind": f"127.0.0.1:{net.ports.take()}"}


def test_each_event_counts_once_also_after_a_restart(net):
    dc = net.node("dc", receiver={}, routes=TO_FILES, api=served(net)).start()
    relay = net.node("relay", receiver={}, upstreams={"far": [dc.link]}, routes=[{"name": "all", "to": ["files", "far"]}]).start()
    edge = net.edge("edge", [relay], api=served(net)).start()
    deliver(edge, 300)
    wait_until(lambda: dc.total("delivered") == 300, 60)
    assert after_next_sample(dc, relay, edge) == [300, 300, 300]
    wait_until(lambda: stored_records(dc) > 0, 60)
    assert stored_records(relay) == 0, "it has no dashboard"

    deliver(edge, 40)
    wait_until(lambda: dc.total("delivered") == 340, 60)
    edge.stop()
    dc.kill(mid_flight=True)
    edge.start()
    dc.start()
    after_crash, after_stop = after_next_sample(dc, edge)
    assert 0 < after_crash <= 300 and after_stop == 340
    after_next_sample(dc, edge)
    assert [stored_records(node) for node in (dc, edge)] == [0, 0], "they are idle"


def test_a_backlog_stays_in_the_history_of_its_gateway_and_of_the_receiver(net):
    dc, late = net.receiver("dc").start(), net.receiver("late")
    edge = net.node("edge", agent={}, upstreams={"dc": [dc.link], "late": [late.link]},
                    routes=[{"name": "all", "to": ["dc", "late"]}]).start()
    log = edge.source_dir / "clicks/1.log"
    writers.append_lines(log, "s", 0, 1000)
    size = log.stat().st_size
    wait_until(lambda: dc.total("delivered") == 1000 and max(history(dc)["gateways_waiting_bytes"]) >= size, 60,
               lambda: history(dc), step=0.2)
    late.start()
    edge.wait_idle(90, flush=False)
    assert after_next_sample(edge) == [1000]
    assert max(history(edge)["waiting_bytes"]) == size and max(history(dc)["waiting_bytes"]) == 0  # once

    @eventually
    def _():
        assert edge.request("GET", "/dashboard/overview").document["nodes"][0]["waiting_bytes"] == 0
