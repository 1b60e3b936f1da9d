"""A file share that is slow or hangs delays only its own events, and loses none (docs/agent.md#file-shares)."""
import fcntl
import os
import shutil
import signal
import time

import pytest

from harness import mqtt, readers
from harness.appending import alarms, append, audited, text_of, wait_lines
from harness.disks import needs_root
from harness.forms import cases, long_form
from harness.share import Share
from harness.waiting import check_deadline, wait_until

pytestmark = needs_root
SLOW = 1.5  # seconds for each call
PROMPT = 0.5  # seconds for a step of other clients and routes
CALLS_OF = {"tree": ["open", "read", "stat", "list", "sync", "all"],  # a tailed log stays open
            "agent.dir": ["open", "read", "stat", "list", "create", "rename", "sync", "close", "all"],  # it deletes nothing there
            "receiver.dir": ["open", "write", "stat", "list", "create", "rename", "delete", "sync", "close", "space", "all"]}


@pytest.fixture
def share(tmp_path):
    made = Share(tmp_path / "served", tmp_path / "share")
    yield made
    made.end()


class Site:
    """`node` has the share. Its category "shared" uses it, while "local" and "messages" go to `far` without it."""

    def __init__(self, net, share, place):
        self.net, self.share, self.place = net, share, place
        self.written = {"shared": [], "local": [], "messages": []}
        self.far = net.receiver()
        self.receives = place == "receiver.dir"
        routes = [{"name": "messages", "topics": ["t"], "category": "messages", "to": ["far"]},
                  {"name": "local", "categories": ["local"], "to": ["far"]},
                  {"name": "shared", "to": ["files"] if self.receives else ["far", "files", {"mqtt": "lines"}]}]
        agent, receiver = None, {"dir": share.path / "events"} if self.receives else {}
        receiver["category"] = [{"match": ["expiring"], "chunk_interval": "200ms", "retain_age": "1s"}]
        logs = net.folder / "logs"
        logs.mkdir()
        if place == "tree":
            agent = {"directory": [{"dir": share.path, "category": "shared"}], "rescan_interval": "1s"}
            self.logs = {"shared": share.served, "local": net.folder / "node/in/local"}
        elif place == "agent.dir":
            agent = {"dir": share.path, "directory": [{"dir": logs, "category": "local"}], "rescan_interval": "1s",
                     "rotate_age": "1s"}
            self.logs = {"shared": share.served / "shared", "local": logs}
        self.node = net.node("node", agent=agent, receiver=receiver, listener=True, upstreams={"far": [self.far.link]},
                             routes=routes)
        if self.receives:
            self.edge = net.edge("edge", [self.node])
            self.logs = {name: self.edge.source_dir / name for name in ("shared", "local")}

    def start(self):
        self.net.start()
        self.connect()
        self.write("shared")
        self.check_arrived()
        return self

    def connect(self):
        self.client = mqtt.Client(self.node.mqtt_port, "device")

    def write(self, category):
        lines = [f"{category} {len(self.written[category]) + n}" for n in range(self.net.random.randint(1, 50))]
        append(self.logs[category] / "app.log", text_of(lines))
        self.written[category] += lines

    def delay(self, call, seconds=None):
        """Returns when the node waits for such a call."""
        self.share.delay(call, seconds)
        if (self.place, call) == ("agent.dir", "create"):
            os.rename(self.share.served / ".posthouse", self.share.served / ".moved")

        def reached():
            self.write("shared")
            if self.receives:  # new chunks, and their retention
                append(self.edge.source_dir / "expiring/app.log", "line\n")
                if call in ("list", "delete"):
                    self.node.request("POST", "/flush", {"timeout_seconds": 1, "upkeep_only": True})
            return self.share.delayed
        wait_until(reached, 30, self.node.log, step=0.2)

    def add_route(self):
        self.node.tables["route"].insert(0, {"name": "added", "topics": ["u"], "category": "added", "to": ["far"]})
        self.node.write_config()
        self.node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: any(row["route"] == "added" for row in self.node.status()["routes"]), 10, self.node.log)
        self.client.publish("u", b"first", 1)
        assert wait_lines(self.far, "added", 1) == ["first"]

    def check_others_are_served(self):
        begun = time.monotonic()
        self.node.status()
        check_deadline(begun, PROMPT, "status")
        begun = time.monotonic()
        self.written["messages"].append(f"message {len(self.written['messages'])}")
        self.client.publish("t", self.written["messages"][-1].encode(), 1)
        check_deadline(begun, PROMPT, "PUBACK")
        begun = time.monotonic()
        self.write("local")
        for category in ("messages", "local"):
            assert wait_lines(self.far, category, len(self.written[category])) == self.written[category]
        check_deadline(begun, 2 * PROMPT, "the other routes")

    def wait_alarm(self, *codes):
        def raised():
            self.write("shared")
            self.check_others_are_served()
            return set(codes) & set(alarms(self.node))
        wait_until(raised, 40, self.node.log, step=0.2)

    def check_arrived(self):
        for folder in [self.share.served / "events"] if self.receives else [self.far.events_dir, self.node.events_dir]:
            def stored(folder=folder):
                return [line.decode() for line in readers.lines_so_far(folder, "shared")]
            wait_until(lambda: len(stored()) >= len(self.written["shared"]), 40, self.node.log)
            assert stored() == self.written["shared"]

    def check_recovered(self):
        self.share.answer()
        self.write("shared")
        self.check_arrived()
        self.net.wait_drained()
        self.check_arrived()
        audited(self.node)


@pytest.mark.parametrize("place, call, seconds", cases(
    [(place, call, seconds) for place, calls in CALLS_OF.items() for call in calls for seconds in (SLOW, None)],
    short=[("tree", "read", SLOW), ("agent.dir", "rename", None),
           ("receiver.dir", "sync", SLOW), ("receiver.dir", "create", None)]))
def test_only_the_events_of_the_share_wait(net, share, place, call, seconds):
    site = Site(net, share.mount(), place).start()
    site.delay(call, seconds)
    site.wait_alarm("file_share_slow" if seconds else "file_share_hangs")
    site.check_recovered()


@pytest.mark.parametrize("place", cases(list(CALLS_OF), short=["tree"]))
def test_a_share_that_is_mounted_later_delays_nothing_else(net, share, place):
    site = Site(net, share, place)
    net.start()
    site.connect()
    site.check_others_are_served()
    if site.receives:
        shutil.copytree(share.path, share.served, dirs_exist_ok=True)
    share.mount()
    site.node.wait_log("file_share_mounted")
    site.write("shared")
    site.check_arrived()
    site.delay("all")
    site.wait_alarm("file_share_slow", "file_share_hangs")
    site.check_recovered()


@pytest.mark.parametrize("place, call, end", cases(
    [(place, call, end) for end in (signal.SIGTERM, signal.SIGKILL)
     for place, call in [("tree", "read"), ("agent.dir", "rename"), ("receiver.dir", "write"), ("receiver.dir", "rename")]],
    short=[("tree", "read", signal.SIGKILL), ("receiver.dir", "write", signal.SIGTERM)]))
def test_a_node_that_ends_while_its_share_hangs_loses_nothing(net, share, place, call, end):
    site = Site(net, share.mount(), place).start()
    site.delay(call)
    site.check_others_are_served()
    site.node.process.send_signal(end)
    if end == signal.SIGTERM:
        site.node.wait_log("posthouse_stopped", 20)
    share.answer()  # the kernel ends no thread while a FUSE server has its request
    assert site.node.process.wait(20) == (0 if end == signal.SIGTERM else -end)
    site.node.process = None
    site.node.start()
    site.connect()
    site.check_others_are_served()
    site.check_recovered()


@pytest.mark.parametrize("place, seconds", cases([(place, seconds) for place in CALLS_OF for seconds in (SLOW, None)],
                                                 short=[("agent.dir", SLOW), ("receiver.dir", None)]))
def test_a_node_starts_and_reloads_without_its_share(net, share, place, seconds):
    site = Site(net, share.mount(), place).start()
    site.node.stop()
    site.write("shared")
    share.delay("all", seconds)
    begun = time.monotonic()
    site.node.start()
    check_deadline(begun, 2 * SLOW, "the start")
    site.connect()
    site.wait_alarm("file_share_slow", "file_share_hangs")
    site.add_route()
    site.check_others_are_served()
    site.check_recovered()


@long_form
@pytest.mark.parametrize("place, alarm", [("agent.dir", "file_unreadable"), ("receiver.dir", "files_not_written")])
def test_a_locked_directory_on_a_share_waits(net, share, place, alarm):
    site = Site(net, share.mount(), place)
    folder = share.path / "events" if site.receives else share.path
    folder.mkdir(exist_ok=True)
    other = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(other, fcntl.LOCK_EX)
        net.start()
        site.connect()
        wait_until(lambda: "another node uses it" in alarms(site.node).get(alarm, ""), 30, site.node.log)
        site.check_others_are_served()
        assert not list(folder.iterdir())
    finally:
        os.close(other)
    wait_until(lambda: not alarms(site.node), 30, site.node.log)
    site.check_recovered()


@long_form
@pytest.mark.parametrize("place", CALLS_OF)
def test_a_slow_share_delivers_and_its_alarm_ends(net, share, place):
    site = Site(net, share.mount(), place).start()
    site.delay("write" if site.receives else "read", 2.5)
    site.wait_alarm("file_share_slow")
    site.check_arrived()
    share.answer()
    wait_until(lambda: not alarms(site.node), 30, lambda: alarms(site.node))


@long_form
def test_consumers_of_a_hanging_share_delay_nobody(net, share):
    site = Site(net, share.mount(), "receiver.dir").start()
    site.delay("all")
    for path in ("/events/shared/chunks", "/receiver/categories"):
        site.node.request("GET", path)
        site.check_others_are_served()
    site.check_recovered()
    assert site.node.request("GET", "/events/shared/chunks").status == 200
