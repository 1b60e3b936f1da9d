"""With default settings, an origin keeps spare copies of the events that wait on a relay, and gives them up first."""
import os
import shutil

import pytest
from harness import mqtt, readers, senders, writers
from harness.disks import alarm_codes, free_bytes, needs_root, small_disk  # noqa: F401
from harness.net import QUICK_AGENT
from harness.node import MIB
from harness.reloads import reload
from harness.waiting import holds_for, wait_until

COUNT = 100
ORIGINS = ("messages", "posted", "written", "tailed")


def make_edge(net, nexts, name="next", agent=None, route=None, upstream=None):
    return net.node("edge", agent={**(agent or {}), "category": [{"match": ["tailed"], "mode": "tail"}]}, listener=True,
                    input=[{"name": "in", "protocol": "http", "bind": f"127.0.0.1:{net.ports.take()}"}],
                    upstreams={name: {"addresses": [one.link for one in nexts], **(upstream or {})}},
                    routes=[{"name": "messages", "topics": ["m/#"], "to": [name]},
                            {"name": "all", "to": [name], **(route or {})}])


def post(edge, first, count, size=100):
    body = b"".join(writers.line("posted", number, size) for number in range(first, first + count))
    assert senders.post(edge, "/events/posted", body).status == 200


def send_all(edge):
    """Returns when the next node has COUNT events of each origin."""
    client = mqtt.Client(edge.mqtt_port)
    sent = [client.publish("m/x", writers.line("messages", number)[:-1], 1, wait=False) for number in range(COUNT)]
    wait_until(lambda: all(client.published.get(one) for one in sent), 20, "PUBACK")
    client.close()
    post(edge, 0, COUNT)
    for category in ("written", "tailed"):
        writers.append_lines(edge.source_dir / category / "a.log", category, 0, COUNT)
    wait_until(lambda: edge.total("delivered") == len(ORIGINS) * COUNT, 30, edge.status)


def expect_all(dc, counts=None):
    for category, count in (counts or dict.fromkeys(ORIGINS, COUNT)).items():
        wait_until(lambda name=category, n=count: len(readers.lines_so_far(dc.events_dir, name)) >= n, 30, category)
        readers.check_once([sorted(readers.lines(dc.events_dir, category))], {category: count})


def spare_files(edge):
    return edge.status()["agent"]["spare_files"]


def spare_records(node):
    return sum(row["spare_records"] for row in node.status()["spool"])


def lose_disk(relay):
    relay.kill()
    shutil.rmtree(relay.data)


@pytest.mark.parametrize("hops, victim", [(1, 0), (2, 0), (2, 1)])
def test_a_relay_loses_its_disk_during_an_outage_of_the_datacenter(net, hops, victim):
    dc = net.receiver("dc")
    relays = []
    for number in range(hops):
        relays.insert(0, net.relay(f"relay{number}", relays[:1] or [dc]).start())
    edge = make_edge(net, relays[:1]).start()
    send_all(edge)
    assert edge.flush() and edge.idle() and edge.total("awaiting_far") == 0
    edge.restart()
    lose_disk(relays[victim])
    relays[victim].start()
    dc.start()
    expect_all(dc)
    wait_until(lambda: not any(spare_records(node) for node in (edge, *relays)), 30, edge.status)
    edge.balanced()


def test_a_rotated_source_file_stays_until_the_datacenter_has_it_and_a_tailed_log_gets_no_copy(net):
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc]).start()
    edge = make_edge(net, [relay], agent=QUICK_AGENT).start()
    send_all(edge)
    holds_for(lambda: edge.status()["agent"]["tail_copied_bytes"] == 0, 4)
    wait_until(lambda: spare_files(edge) == 1, 20, edge.status)
    assert not alarm_codes(edge) and edge.status()["agent"]["kept_files"] in (0, [])  # once
    lose_disk(relay)
    relay.start()
    dc.start()
    expect_all(dc)
    wait_until(lambda: edge.status()["agent"]["deleted"] == 1 and spare_files(edge) == 0, 20, edge.status)


@pytest.mark.parametrize("change", ["address", "upstream", "route", "both"])
def test_the_copies_follow_a_change_of_the_configuration(net, change):
    dc = net.receiver("dc")
    relay, other = net.relay("relay", [dc]).start(), net.relay("other", [dc]).start()
    edge = make_edge(net, [relay]).start()
    send_all(edge)
    lose_disk(relay)
    name = "new" if change in ("upstream", "both") else "next"
    routes = [{**row, "to": [name]} for row in edge.tables["route"]]
    if change in ("route", "both"):
        routes[1]["name"] = "renamed"
    reload(edge, {**edge.tables, "upstream": [{"name": name, "addresses": [other.link]}], "route": routes})
    dc.start()
    expect_all(dc)
    assert not alarm_codes(edge) & {"spool_orphaned", "source_orphaned"}
    assert edge.route("messages")["maybe_duplicate"] == COUNT, "the copies of a renamed route count for its new name"


def two_relays(net, **keys):
    """Returns an edge whose events wait on the first of its relays, which is down; the second one runs."""
    dc = net.receiver("dc")
    first, second = net.relay("first", [dc]).start(), net.relay("second", [dc])
    edge = make_edge(net, [first, second], **keys).start()
    post(edge, 0, COUNT)
    wait_until(lambda: edge.total("delivered") == COUNT, 30, edge.status)
    first.stop()
    second.start()
    return edge, first, dc


def test_a_relay_that_is_down_for_a_while_causes_no_duplicates(net):
    # The time after which ack = "far" resends is 0.6 s here, and the hour is 72 s.
    edge, first, dc = two_relays(net, upstream={"resume_timeout": "100ms"})
    dc.start()
    holds_for(lambda: edge.total("maybe_duplicate") == 0, 6)
    first.start()
    expect_all(dc, {"posted": COUNT})


def test_the_time_without_a_relay_continues_over_restarts(net):
    edge, _, dc = two_relays(net, upstream={"resume_timeout": "100ms"})  # the hour is 72 s
    dc.start()

    def arrived_after_restart():
        edge.restart()
        return readers.lines_so_far(dc.events_dir, "posted")
    wait_until(arrived_after_restart, 120, "the resent events", step=5)
    expect_all(dc, {"posted": COUNT})


def test_copies_of_an_unreachable_relay_are_resent_before_size_max_frees_them(net):
    edge, _, dc = two_relays(net, route={"spool": {"size_max": "1MiB"}})
    for batch in range(1, 21):
        post(edge, batch * COUNT, COUNT, 1000)
        wait_until(lambda: edge.total("queued") == 0, 30, edge.status)
    wait_until(lambda: edge.spool_bytes() <= MIB, 20, edge.status)
    dc.start()
    expect_all(dc, {"posted": 21 * COUNT})


def test_copies_obey_expiry(net):
    relay = net.relay("relay", [net.receiver("dc")]).start()
    edge = make_edge(net, [relay], route={"spool": {"expire_after": "4s"}}).start()
    post(edge, 0, COUNT)
    wait_until(lambda: spare_records(edge) > 0, 20, edge.status)
    wait_until(lambda: spare_records(edge) == 0, 20, edge.status)
    assert edge.total("dropped") == 0


def test_a_drop_by_the_policy_of_a_relay_ends_the_path(net):
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc], routes=[{"name": "all", "to": ["far"], "spool": {"expire_after": "3s"}}]).start()
    edge = make_edge(net, [relay]).start()
    post(edge, 0, COUNT)
    wait_until(lambda: relay.total("dropped") == COUNT, 20, relay.status)
    wait_until(lambda: spare_records(edge) == 0, 20, edge.status)
    assert edge.total("maybe_duplicate") == 0


@needs_root
@pytest.mark.parametrize("origin", ["posted", "written"])
def test_an_edge_with_a_small_disk_takes_twice_its_size_and_keeps_the_newest(net, small_disk, origin):  # noqa: F811
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc]).start()
    small_disk(net.folder / "edge", "48m")
    edge = make_edge(net, [relay], agent=QUICK_AGENT).start()
    lines, batches = 1024, 96  # a MiB each
    for batch in range(batches):
        if origin == "posted":
            post(edge, batch * lines, lines, 1024)
        else:
            writers.append_lines(edge.source_dir / f"written/{batch}.log", origin, batch * lines, lines, 1024)
        wait_until(lambda done=batch + 1: edge.total("delivered") == done * lines, 30, edge.status)
        # A node of any release frees delivered events only when it has stored its cursor. Sessions stop at 24 MiB.
        wait_until(lambda: free_bytes(edge.data) > 27 * MIB, 30, edge.status)
    assert not alarm_codes(edge)
    wait_until(lambda: free_bytes(edge.data) > 30 * MIB, 30, edge.status)  # of about 40, half of 16 is for copies
    lose_disk(relay)
    relay.start()
    dc.start()
    last = writers.line(origin, batches * lines - 1, 1024)[:-1]
    wait_until(lambda: last in (arrived := readers.lines_so_far(dc.events_dir, origin)) and len(arrived) > 4 * lines, 30, origin)


@needs_root
def test_copies_go_when_another_program_fills_the_disk(net, small_disk):  # noqa: F811
    relay = net.relay("relay", [net.receiver("dc")]).start()
    small_disk(net.folder / "edge", "48m")
    edge = make_edge(net, [relay]).start()
    for batch in range(4):
        post(edge, batch * 1024, 1024, 1024)
    wait_until(lambda: spare_records(edge) >= 4 and edge.total("queued") == 0, 20, edge.status)
    (edge.data / "ballast").write_bytes(bytes(free_bytes(edge.data) - 11 * MIB))  # the reserve is 12 MiB
    wait_until(lambda: spare_records(edge) == 0 and free_bytes(edge.data) > 14 * MIB, 20, edge.status)
    post(edge, 4 * 1024, 1)
    # Sessions need twice the reserve, which the disk lacks even without the copies.
    assert {(one["code"], one["about"]) for one in edge.status()["alarms"]} <= {("disk_full", "mqtt")}  # once


@needs_root
def test_copies_go_before_the_inodes_are_used_up(net, small_disk):  # noqa: F811
    dc = net.receiver("dc")
    relay = net.relay("relay", [dc]).start()
    small_disk(net.folder / "edge", "256m", inodes=400)
    edge = make_edge(net, [relay], agent=QUICK_AGENT).start()
    files, batch = 600, 50
    for number in range(files):
        writers.append_lines(edge.source_dir / f"written/{number:04}.log", "written", number, 1)
        if number % batch == batch - 1:
            wait_until(lambda done=number + 1: edge.total("delivered") == done, 30, edge.status)
            wait_until(lambda: os.statvfs(edge.data).f_favail > 3 * batch, 30, edge.status)
    wait_until(lambda: spare_files(edge) >= batch, 20, edge.status)
    post(edge, 0, COUNT)
    assert not alarm_codes(edge)
    dc.start()
    expect_all(dc, {"written": files, "posted": COUNT})


def test_a_removed_address_makes_no_later_backlog_a_possible_duplicate(net):
    old, new = net.receiver("old").start(), net.receiver("new")
    edge = make_edge(net, [old]).start()
    post(edge, 0, COUNT)
    edge.wait_idle()
    reload(edge, {**edge.tables, "upstream": [{"name": "next", "addresses": [new.link]}]})
    post(edge, COUNT, COUNT)
    edge.restart()
    new.start()
    wait_until(lambda: edge.total("delivered") == 2 * COUNT, 30, edge.status)
    assert edge.total("maybe_duplicate") == 0  # once
