"""With default settings, each log arrives once and in order: over rotations, outages, several addresses and a new disk."""
import contextlib
import random
import shutil
import subprocess
import time

import pytest
from harness import readers
from harness.appending import alarms, append, text_of
from harness.proxy import DelayProxy
from harness.tailed_site import Site
from harness.waiting import eventually, holds_for, wait_until


class Log:
    """A program that appends numbered lines to one name."""

    def __init__(self, path, category):
        self.path, self.category, self.lines = path, category, []

    def write(self, count, size=0):
        lines = [f"{self.category} {len(self.lines) + n:07} {random.randbytes(size // 2).hex()}" for n in range(count)]
        self.lines += lines
        append(self.path, text_of(lines))

    def at(self, *receivers):
        return [line.decode() for far in receivers for line in readers.lines_so_far(far.events_dir, self.category)]

    def wait_arrived(self, *receivers):
        wait_until(lambda: set(self.at(*receivers)) >= set(self.lines), 60,
                   lambda: f"{len(self.at(*receivers))} of {len(self.lines)} lines", step=0.2)

    def check(self, far):
        self.wait_arrived(far)
        got = self.at(far)
        late = sum(line < before for before, line in zip(got, got[1:]))
        assert (len(got), late) == (len(self.lines), 0)


def logs_of(edge, count):
    return [Log(edge.source_dir / f"log{n}.log", f"log{n}") for n in range(count)]


def states(node):
    return [one["state"] for one in node.status()["upstreams"][0]["receivers"]]


def wait_connected(*senders):
    wait_until(lambda: all(set(states(node)) == {"ready"} for node in senders), 60)


def proxy_to(stack, node, **way):
    return stack.enter_context(DelayProxy(int(node.link.rsplit(":", 1)[1]), **way))


def logrotate(log, *directives):
    config = log.parent.with_name("logrotate.conf")
    config.write_text(text_of([f"{log} {{", "rotate 9", *directives, "}"]))
    config.chmod(0o644)
    subprocess.run(["logrotate", "--force", "--state", config.with_suffix(".state"), config], check=True)


@pytest.fixture
def stack():
    with contextlib.ExitStack() as made:
        yield made


def test_the_backlog_of_one_name_arrives_oldest_first(net, stack):
    """The link is slow, so the backlog lasts for some seconds."""
    far = net.receiver()
    edge = net.edge("edge", [], upstream={"addresses": [proxy_to(stack, far, rate=300_000).address]}).start()
    (log,) = logs_of(edge, 1)
    for rotations in range(1, 4):
        log.write(5000, 300)
        wait_until(lambda n=rotations: edge.status()["agent"]["rotated"] == n, 90, step=0.2)
    log.write(2000, 300)
    far.start()
    log.check(far)


@pytest.mark.parametrize("way", ["rename", "dates", "copytruncate", "olddir"])
def test_rotations_during_a_stop_arrive_oldest_first(net, tmp_path, way):
    site = Site(net, tmp_path)
    log = Log(site.logs / ("app-2027-01-01.log" if way == "dates" else "app.log"), "app")
    site.far.start()
    log.write(100)
    site.start()
    log.wait_arrived(site.far)
    site.node.stop()
    for day in range(2, 6):
        log.write(2000, 200)
        if way == "dates":
            log.path = site.logs / f"app-2027-01-0{day}.log"
        else:
            logrotate(log.path, *{"rename": ["create"], "copytruncate": ["copytruncate"],
                                  "olddir": ["copytruncate", "olddir old", "createolddir"]}[way])
        time.sleep(0.02)  # the clock of a file system has coarse steps
    log.write(2000, 200)
    site.start()
    log.check(site.far)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("way", ["create", "copytruncate", "create compress", "create compress delaycompress",
                                 "copytruncate compress"])
def test_rotations_that_a_relay_has_lost_are_resent_oldest_first(net, tmp_path, way, restarts):
    site = Site(net, tmp_path)
    relay = net.relay("relay", [site.far]).start()
    site.node.tables["upstream"][0]["addresses"] = [relay.link]
    log = Log(site.log, "app")
    site.start()
    for day in range(6):
        if day:
            logrotate(log.path, *way.split())
        log.write(50, 100)
        wait_until(lambda: site.node.total("delivered") == len(log.lines), 60, site.node.status)
    holds_for(lambda: not alarms(site.node), 2)  # the agent closes the deleted files meanwhile
    if restarts:
        site.node.restart()
    relay.kill()
    shutil.rmtree(relay.data)
    relay.start()
    site.far.start()
    log.check(site.far)
    assert not alarms(site.node) and site.stat("tail_copied_bytes") == 0


@pytest.mark.parametrize("directives", [["olddir old", "createolddir"],
                                        ["olddir old", "createolddir", "dateext", "dateformat -%Y%m%d-%s"],
                                        ["extension .log"]], ids=["olddir", "dateext", "extension"])
def test_the_copy_of_copytruncate_is_not_sent_again(net, tmp_path, directives):
    site = Site(net, tmp_path)
    log = Log(site.log, "app")
    site.far.start()
    site.start()
    for _ in range(2):
        log.write(100)
        log.wait_arrived(site.far)
        logrotate(site.log, "copytruncate", *directives)
        time.sleep(1.1)  # the next date
    log.write(10)
    log.wait_arrived(site.far)
    holds_for(lambda: log.at(site.far) == log.lines, 5)


def test_a_log_that_begins_like_another_one_is_no_copy(net, tmp_path):
    site = Site(net, tmp_path)
    site.far.start()
    append(site.log, "started\n")
    site.start()
    log = Log(site.log, "app")
    wait_until(lambda: log.at(site.far) == ["started"], 30)
    append(site.logs / "app-2.log", "started\n")
    wait_until(lambda: log.at(site.far) == ["started"] * 2, 40)


@pytest.mark.parametrize("mode", ["spool", "tail"])
@pytest.mark.parametrize("appends", [False, True], ids=["unchanged", "appended"])
def test_a_stopped_node_moves_to_a_new_disk(net, mode, appends):
    far = net.receiver()
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay], agent={"mode": mode})
    net.start()
    logs = [*logs_of(edge, 1), Log(edge.source_dir / "clicks/1.log", "clicks")]
    for log in logs:
        log.write(20)
        log.wait_arrived(far)
    for node in (far, relay):
        node.stop()
        for log in logs:
            log.write(10)
        edge.wait_idle() if relay.running() else wait_until(edge.waiting)
    edge.stop()
    for node in net.nodes:
        old = node.folder.rename(node.folder.with_suffix(".old"))
        subprocess.run(["cp", "-a", old, node.folder], check=True)
        shutil.rmtree(old)
    for log in logs:
        log.write(10 if appends else 0)
    net.start()
    for log in logs:
        log.write(10)
        log.check(far)
    holds_for(lambda: all(log.at(far) == log.lines for log in logs) and edge.total("dropped_bytes") == 0, 4)
    assert not [code for node in net.nodes for code in alarms(node) if code.startswith(("source_", "stream_", "files_"))]


@pytest.mark.parametrize("relayed", [False, True], ids=["edge", "relay"])
def test_two_paths_of_different_length_keep_each_log_in_order_and_share_the_load(net, stack, relayed):
    far = net.receiver()
    near, distant = (net.relay(name, [far]) for name in ("near", "distant"))
    upstream = {"addresses": [near.link, proxy_to(stack, distant, delay_ms=100).address]}
    first = net.relay("first", [], upstream=upstream) if relayed else None
    edge = net.edge("edge", [first]) if relayed else net.edge("edge", [], upstream=upstream)
    net.start()
    wait_connected(*net.nodes[1:])
    logs = logs_of(edge, 23)
    for _ in range(40):
        for log in logs:
            log.write(1)
        time.sleep(0.03)
    for log in logs:
        log.check(far)

    @eventually
    def _():
        assert near.total("delivered") > 0 and distant.total("delivered") > 0


def test_a_short_fault_moves_new_lines_and_repeats_none(net, stack):
    fars = [net.receiver(name) for name in "ab"]
    proxies = [proxy_to(stack, far) for far in fars]
    edge = net.edge("edge", [], upstream={"addresses": [proxy.address for proxy in proxies]})
    net.start()
    wait_connected(edge)
    (log,) = logs_of(edge, 1)
    log.write(200)
    log.wait_arrived(*fars)
    edge.wait_idle()
    for proxy in proxies:
        proxy.say("delay 1500")
    log.write(200)
    log.wait_arrived(*fars)
    own = 0 if log.lines[-1] in log.at(fars[0]) else 1
    proxies[own].say("cut")  # with the answer on its way
    proxies[1 - own].say("delay 0")
    wait_until(lambda: states(edge)[own] != "ready", 30)
    log.write(200)
    log.wait_arrived(*fars)
    holds_for(lambda: len(log.at(*fars)) == 600, 8)
    proxies[own].say("delay 0")
    proxies[own].say("open")
    wait_connected(edge)
    edge.wait_idle()

    def has_returned():
        log.write(1)
        log.wait_arrived(*fars)
        return log.lines[-1] in log.at(fars[own])
    wait_until(has_returned, 90, step=0.5)
    assert sorted(log.at(*fars)) == log.lines
    assert edge.total("maybe_duplicate") == 0  # once
