"""Changes of the configuration that remove a target or route with unsent events: none is lost unless the operator drops it."""
import time

import pytest

from harness import mqtt, readers, writers
from harness.forms import long_form
from harness.output_servers import Http, line
from harness.waiting import eventually, wait_until

MESSAGES, LINES = 200, 300


def nowhere(gateway):
    return f"127.0.0.1:{gateway.net.ports.take()}"


def with_routes(gateway, upstreams, routes):
    return gateway.text(agent={"dir": gateway.source, "mode": "spool", "rotate_age": "1s", "delete_grace": "1s",
                               "rescan_interval": "1s"},
                        upstream=[{"name": name, "addresses": [at]} for name, at in upstreams.items()], route=routes)


def start(gateway, upstreams, routes, messages=MESSAGES, lines=LINES):
    """Starts the node and fills the queue of its first target, which does not answer."""
    gateway.source = gateway.directory.parent / "in"
    (gateway.source / "files").mkdir(parents=True)
    gateway.file.write_text(with_routes(gateway, upstreams, routes))
    assert gateway.systemd.restart() == 0, gateway.systemd.log()
    publish(gateway, 0, messages)
    writers.append_lines(gateway.source / "files" / "202612170900.log", "lines", 0, lines)
    wait_until(lambda: sum(row["unread_bytes"] for row in gateway.status()["routes"]) > 0 or not lines, 20)


def publish(gateway, first, count):
    client = mqtt.Client(int(gateway.tables["listener"][0]["bind"].rsplit(":", 1)[1]), "pub")
    for number in range(first, first + count):
        client.publish("up/x", f"message {number}".encode(), 1)
    client.close()


def check_arrived(far, first=0, messages=MESSAGES, lines=LINES):
    """Every message and line is in the files of the receiver, once."""
    wanted = [b"message %d" % number for number in range(first, messages)]
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "up")) >= len(wanted), 40,
               lambda: f"{len(readers.lines_so_far(far.events_dir, 'up'))} of {len(wanted)} messages arrived")
    assert readers.lines(far.events_dir, "up") == wanted
    if lines:
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, "files")) >= lines, 40)
        readers.check_once([readers.lines(far.events_dir, "files")], {"lines": lines})


def alarms(gateway):
    return {alarm["code"] for alarm in gateway.status()["alarms"]}


TO_OLD = [{"name": "up", "topics": ["up/#"], "to": ["old"]}, {"name": "all", "to": ["old"]}]
TO_NEW = [{"name": "up", "topics": ["up/#"], "to": ["new"]}, {"name": "all", "to": ["new"]}]


def test_queue_moves_to_another_upstream(gateway):
    far = gateway.net.receiver()
    far.start()
    start(gateway, {"old": nowhere(gateway)}, TO_OLD)
    fresh = with_routes(gateway, {"new": far.link}, TO_NEW)
    code, refused = gateway.run("apply", "--no-confirm", text=fresh)
    assert code == 6 and {row["route"] for row in refused["queues"]} == {"up", "all"}
    assert "old" in gateway.file.read_text()
    assert gateway.run("apply", "--no-confirm", "--move-queued", "old=new", text=fresh)[0] == 0
    publish(gateway, MESSAGES, 20)
    check_arrived(far, messages=MESSAGES + 20)
    wait_until(lambda: gateway.idle(), 20)
    assert not {"spool_orphaned", "source_orphaned", "source_bytes_lost", "orphaned_bytes_lost"} & alarms(gateway)  # once


@long_form
def test_a_removed_target_leaves_no_stall_behind(gateway):
    far = gateway.net.receiver().start()
    start(gateway, {"old": nowhere(gateway)}, TO_OLD)
    time.sleep(70)  # a stall without a known cause is an alarm after one minute
    fresh = with_routes(gateway, {"new": far.link}, TO_NEW)
    assert gateway.run("apply", "--no-confirm", "--move-queued", "old=new", text=fresh)[0] == 0
    check_arrived(far)
    assert "route_stalled" not in alarms(gateway)  # once


def test_new_events_do_not_overtake_the_queue_of_a_renamed_route(gateway):
    far = gateway.net.receiver()
    start(gateway, {"old": far.link}, TO_OLD, messages=0, lines=0)
    wanted = [b"%04d" % number + b"x" * 50_000 for number in range(120)]  # several batches

    def send(payloads):
        client = mqtt.Client(int(gateway.tables["listener"][0]["bind"].rsplit(":", 1)[1]), "pub")
        for payload in payloads:
            client.publish("up/x", payload, 1)
        client.close()
    send(wanted[:100])
    fresh = with_routes(gateway, {"old": far.link}, [{**TO_OLD[0], "name": "renamed", "category": "up"}, TO_OLD[1]])
    assert gateway.run("apply", "--no-confirm", "--move-queued", "up/old=renamed/old", text=fresh)[0] == 0
    send(wanted[100:])
    far.start()
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "up")) == len(wanted), 40)
    assert [one[:4] for one in readers.lines(far.events_dir, "up")] == [one[:4] for one in wanted]


@pytest.mark.parametrize("parked", [False, True])
def test_queue_of_a_relay_moves_to_its_own_files(gateway, request, parked):
    server, receiver = Http(gateway.net), {"link": nowhere(gateway), "dir": gateway.directory.parent / "events"}
    request.addfinalizer(server.end)
    server.deny("a")
    if parked:
        server.start()
    gateway.file.write_text(gateway.text(receiver=receiver, upstream=[{"name": "old", **server.keys}], route=TO_OLD[1:]))
    assert gateway.systemd.restart() == 0, gateway.systemd.log()
    edge = gateway.net.node("edge", agent={}, upstreams={"new": [receiver["link"]]}, routes=TO_NEW[1:])
    sent = [line("a", number).encode() for number in range(LINES)]
    writers.append(edge.source_dir / "a.log", b"\n".join(sent[:-1]) + b"\n")
    edge.start()
    wait_until(lambda: edge.total("delivered") == LINES - 1 and (not parked or "upstream_refuses" in alarms(gateway)), 30)
    fresh = gateway.text(receiver=receiver, route=[{"name": "all", "to": ["files"]}])
    assert gateway.run("apply", "--no-confirm", "--move-queued", "old=files", text=fresh)[0] == 0
    wait_until(lambda: readers.lines_so_far(receiver["dir"], "a") == sent[:-1], 30, gateway.status)
    writers.append(edge.source_dir / "a.log", sent[-1] + b"\n")
    wait_until(lambda: readers.lines_so_far(receiver["dir"], "a") == sent, 30, gateway.status)

    @eventually
    def _():
        assert "spool_orphaned" not in alarms(gateway)


def test_queue_of_a_removed_route_moves_to_another_route(gateway):
    far = gateway.net.receiver()
    start(gateway, {"old": nowhere(gateway), "new": far.link}, [TO_OLD[0], TO_NEW[1]], lines=0)
    fresh = with_routes(gateway, {"new": far.link}, [TO_NEW[1]])
    assert gateway.run("apply", "--no-confirm", text=fresh)[0] == 6
    assert gateway.run("apply", "--no-confirm", "--move-queued", "up/old=all/new", text=fresh)[0] == 0
    assert gateway.queued() == MESSAGES
    assert gateway.systemd.restart() == 0  # the decision is carried out once
    assert gateway.queued() == MESSAGES
    far.start()
    check_arrived(far, lines=0)
    wait_until(lambda: gateway.idle(), 20)
    assert gateway.systemd.restart() == 0
    assert [row["route"] for row in gateway.status()["spool"] if row["route"].startswith("up")] == []  # once


def test_reversal_returns_the_queue(gateway):
    far = gateway.net.receiver()
    start(gateway, {"old": far.link}, TO_OLD)
    fresh = with_routes(gateway, {"new": nowhere(gateway)}, TO_NEW)
    assert gateway.run("apply", "--confirm", "1h", "--move-queued", "old=new", text=fresh)[0] == 0
    publish(gateway, MESSAGES, 20)
    assert gateway.run("revert")[0] == 0
    assert "old" in gateway.file.read_text()
    far.start()
    check_arrived(far, messages=MESSAGES + 20)
    assert not {"spool_orphaned", "source_orphaned", "source_bytes_lost", "orphaned_bytes_lost"} & alarms(gateway)


def test_the_path_audit_names_a_dropped_queue(gateway):
    far = gateway.net.receiver().start()
    start(gateway, {"old": nowhere(gateway)}, [{"name": "up", "topics": ["up/#"], "to": ["old"]}, {"name": "all", "to": ["old"]}])
    fresh = with_routes(gateway, {"new": far.link}, [{**TO_NEW[0], "name": "other"}, TO_NEW[1]])
    assert gateway.run("apply", "--no-confirm", "--drop-queued", "old", text=fresh)[0] == 0
    (row,) = wait_until(lambda: far.request("GET", "/audit/path?category=up").document["data"], 30)
    assert [(drop["policy"], drop["events"]) for drop in row["drops"]] == [("drop_queued", MESSAGES)] and row["missing"] == 0


def test_dropped_queue_leaves_nothing_behind(gateway):
    far = gateway.net.receiver()
    far.start()
    start(gateway, {"old": nowhere(gateway), "new": far.link},
          [{"name": "up", "topics": ["up/#"], "to": ["old", "new"]}, {"name": "all", "to": ["old", "new"]}])
    check_arrived(far)
    fresh = with_routes(gateway, {"new": far.link}, TO_NEW)
    assert gateway.run("apply", "--no-confirm", "--drop-queued", "all/old", text=fresh)[0] == 6
    assert gateway.run("apply", "--no-confirm", "--drop-queued", "old", text=fresh)[0] == 0
    publish(gateway, MESSAGES, 20)
    check_arrived(far, messages=MESSAGES + 20)
    assert not {"spool_orphaned", "source_orphaned", "source_bytes_lost", "orphaned_bytes_lost"} & alarms(gateway)
    wait_until(lambda: not list((gateway.source / "files").glob("*.log")), 30, "delivered files are deleted")
