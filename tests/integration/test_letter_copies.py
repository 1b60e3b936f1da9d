"""With default settings, a dead letter at a relay has a second copy at its sender, until an operator has handled it."""
import shutil

import pytest
from harness import mqtt, readers, senders, writers
from harness.disks import needs_root, small_disk  # noqa: F401
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.reloads import changed, reload
from harness.waiting import holds_for, wait_until

ORIGINS = ("messages", "posted", "written", "tailed")


class Server:
    """Rejects each request with a bad event until it is repaired."""

    def __init__(self):
        self.repaired = False
        self.events = []
        self.hook = Hook(self.respond)

    def respond(self, request):
        if b"bad" in request.body and not self.repaired:
            return 400, b""
        self.events += request.body.decode().splitlines()
        return 200, b""


@pytest.fixture
def server():
    made = Server()
    yield made
    made.hook.stop()


def last_node(net, server, name="last"):
    return net.node(name, receiver={"dir": None}, routes=[{"name": "all", "to": ["out"]}],
                    upstreams={"out": {"protocol": "http", "addresses": [server.hook.url()], "batch_interval": "20ms"}})


def make_edge(net, to, **route):
    return net.node("edge", agent={**QUICK_AGENT, "category": [{"match": ["tailed"], "mode": "tail"}]}, listener=True,
                    input=[{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}],
                    upstreams={"next": {"addresses": [to.link]}},
                    routes=[{"name": "messages", "topics": ["m/#"], "to": ["next"], **route},
                            {"name": "all", "to": ["next"], **route}])


def send(edge, origin, *texts):
    if origin == "messages":
        client = mqtt.Client(edge.mqtt_port)
        sent = [client.publish("m/x", text.encode(), 1, wait=False) for text in texts]
        wait_until(lambda: all(client.published.get(one) for one in sent), 20, "PUBACK")
        client.close()
    elif origin == "posted":
        for text in texts:
            assert senders.post(edge, "/events/posted", text.encode() + b"\n").status == 200
    else:
        writers.append(edge.source_dir / origin / "a.log", "".join(text + "\n" for text in texts).encode())


def send_one_bad_of_each(edge, server, last):
    """Returns all events, when the good ones have arrived and the edge has freed their spare copies."""
    events = []
    for origin in ORIGINS:
        texts = [f"{origin} {word}" for word in ("one", "two", "bad", "three")]
        send(edge, origin, *texts)
        events += texts
    wait_until(lambda: last.total("dead_lettered") == 4 and len(server.events) == 12, 30, last.status)
    wait_until(lambda: only_letters_are_kept(edge), 30, edge.status)
    return sorted(events)


def only_letters_are_kept(edge):
    status = edge.status()
    return (not any(row["spare_records"] for row in status["spool"]) and status["agent"]["deleted"] == 1
            and edge.total("awaiting_far") == 0)


def copy_bytes(node):
    return sum(row["letter_copy_bytes"] for row in node.status()["upstreams"])


def lose_disk(node):
    node.kill()
    shutil.rmtree(node.data)


def letters(node, verb):
    """Repeats the verb until no letter is too young for it."""
    wait_until(lambda: node.command("dead-letter", verb, "--all", "-c", str(node.config_path)).returncode == 0, 30, step=1)


def expect(server, events):
    wait_until(lambda: sorted(server.events) == events, 30, lambda: sorted(server.events))


@pytest.mark.parametrize("ack", ["default", "far"])
def test_dead_letters_survive_the_disk_of_their_node(net, server, ack):
    last = last_node(net, server).start()
    edge = make_edge(net, last, **({"ack": ack} if ack == "far" else {})).start()
    events = send_one_bad_of_each(edge, server, last)
    (edge.source_dir / "tailed/a.log").unlink()
    edge.kill()
    lose_disk(last)
    server.repaired = True
    last.start()
    edge.start()
    expect(server, events)
    wait_until(lambda: copy_bytes(edge) == 0, 30, edge.status)
    assert edge.total("maybe_duplicate") == 4
    edge.balanced()


def test_letters_that_are_rejected_again_get_a_copy_again_and_are_not_resent_while_they_wait(net, server):
    last = last_node(net, server).start()
    edge = make_edge(net, last).start()
    events = send_one_bad_of_each(edge, server, last)
    lose_disk(last)
    last.start()
    wait_until(lambda: last.total("dead_lettered") == 4, 30, last.status)
    for node in (last, edge):
        node.restart()
        holds_for(lambda: edge.total("maybe_duplicate") == 4 and copy_bytes(edge) > 0, 4)
    lose_disk(last)
    server.repaired = True
    last.start()
    expect(server, events)


@pytest.mark.parametrize("verb", ["retry", "drop"])
def test_the_copies_end_with_the_letters(net, server, verb):
    last = last_node(net, server).start()
    edge = make_edge(net, last).start()
    events = send_one_bad_of_each(edge, server, last)
    assert copy_bytes(edge) > 0
    server.repaired = True
    letters(last, verb)
    wait_until(lambda: copy_bytes(edge) == 0, 70, edge.status)
    expect(server, [one for one in events if verb == "retry" or "bad" not in one])
    assert edge.total("maybe_duplicate") == 0


def full_datacenter(net, hops):
    """Returns a path whose last relay has ten dead letters, because the datacenter takes no further category."""
    dc = net.node("dc", receiver={"categories_max": 1}, routes=[{"name": "all", "to": ["files"]}]).start()
    relays = []
    for number in range(hops):
        relays.insert(0, net.relay(f"relay{number}", relays[:1] or [dc]).start())
    edge = make_edge(net, relays[0]).start()
    send(edge, "posted", "first")
    wait_until(lambda: readers.lines_so_far(dc.events_dir, "posted"), 30, "the first category")
    writers.append_lines(edge.source_dir / "written/a.log", "written", 0, 10)
    wait_until(lambda: relays[-1].total("dead_lettered") == 10 and only_letters_are_kept(edge), 30, edge.status)
    return edge, relays, dc


def make_room(dc):
    """Leaves the datacenter stopped."""
    dc.stop()
    dc.tables = changed(dc.tables, {"receiver": {"categories_max": 10}})
    dc.write_config()


def expect_written(dc):
    wait_until(lambda: len(readers.lines_so_far(dc.events_dir, "written")) >= 10, 30, "the dead letters")
    readers.check_once([readers.lines(dc.events_dir, "written")], {"written": 10})


@pytest.mark.parametrize("hops", [1, 2])
def test_a_retried_letter_keeps_its_copy_until_the_datacenter_has_it(net, hops):
    edge, relays, dc = full_datacenter(net, hops)
    make_room(dc)
    letters(relays[-1], "retry")
    sender = [edge, *relays][-2].restart()
    holds_for(lambda: copy_bytes(sender) > 0, 8)
    lose_disk(relays[-1])
    relays[-1].start()
    dc.start()
    expect_written(dc)


def test_a_sender_takes_over_the_letters_of_a_relay_that_it_now_bypasses(net):
    edge, (relay,), dc = full_datacenter(net, 1)
    lose_disk(relay)
    reload(edge, {**edge.tables, "upstream": [{"name": "direct", "addresses": [dc.link]}],
                  "route": [{**row, "to": ["direct"]} for row in edge.tables["route"]]})
    wait_until(lambda: edge.total("maybe_duplicate") == 10 and copy_bytes(edge) == 0, 30, edge.status)
    make_room(dc)
    dc.start()
    letters(edge, "retry")
    expect_written(dc)
    edge.balanced()


@needs_root
def test_letters_beyond_the_room_for_copies_stay_spare_copies(net, server, small_disk):  # noqa: F811
    last = last_node(net, server).start()
    small_disk(net.folder / "edge", "64m")
    edge = make_edge(net, last).start()
    events = [f"{word} {number:03} " + "x" * 30_000 for number in range(100) for word in ("bad", "good")]
    send(edge, "posted", *events)
    wait_until(lambda: last.total("dead_lettered") == 100 and len(server.events) == 100, 60, last.status)
    wait_until(lambda: 0 < sum(row["spare_records"] for row in edge.status()["spool"]) < 200, 30, edge.status)
    assert 0 < copy_bytes(edge) < 90 * 30_000  # once
    lose_disk(last)
    server.repaired = True
    last.start()
    wait_until(lambda: sorted(server.events) == sorted(events), 30, lambda: len(server.events))
    wait_until(lambda: copy_bytes(edge) == 0 and not any(row["spare_records"] for row in edge.status()["spool"]), 30, edge.status)
