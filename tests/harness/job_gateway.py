"""One node of tests/jobs: it connects several sources to one output, and takes them through the scenarios together.

Each pair has its own category, route and upstream, so that the events of one cannot wake another. The scenarios poll the
node's status and the far end, and never flush."""
import collections
import signal
import time

from harness import job_events
from harness.job_events import Event, Promise, number_of
from harness.job_pages import PageNode
from harness.pki import Pki
from harness.waiting import patience, wait_until

# In the order in which they run. An oversized event is last, because a fault there can ruin the rest of its stream.
SCENARIOS = ("trickle", "reload", "outage", "oversized")
BACKLOG_BATCHES = 3.5
# Above the limits of syslog servers and Loki; above Kafka's, but within those of the sources; above those, too.
OVERSIZED = {300_000: "é√", 1_020_000: "ñ→", 1_200_000: "å∑"}
POLL = 0.5


def allowance():
    """Returns the seconds after which a late event counts as lost. The limit keeps several stalls within the timeout of ctest."""
    return min(patience(60), 180)


class Job:
    """One source with one output."""

    def __init__(self, gateway, name, source):
        self.name, self.source, self.output = name, source, gateway.output
        self.category, self.topic, self.site = source.category, source.topic, source.origin.tables["node"]["site"]
        self.events, self.count = [], 0  # of this scenario, and of all
        self.is_stalled = False

        def own_keys(route):
            return {key: value for key, value in route.items() if key not in ("name", "categories", "to")}

        keys = {**own_keys(self.output.route), **own_keys(source.route)}
        if not self.topic:
            keys.pop("topics", None)
        select = {} if self.topic else {"categories": [self.category]}
        self.route = gateway.node.take("route[]", keys, name=name, to=[self.output.target(f"to-{name}")], **select)
        self.node_name = source.origin.name

    def send(self, count=1, size=0):
        for done in range(0, count, 100):
            self.send_events([self.next_event(size=size) for _ in range(min(100, count - done))])

    def next_event(self, **keys):
        self.count += 1
        return Event(self.count, **keys)

    def send_events(self, events):
        self.events += events
        self.source.send(events)

    def note(self, row, now):
        """Returns true if the node has seen all events, and records that time in them."""
        if not self.source.is_seen(row, self.count):
            return False
        for event in self.events:
            event.seen_by = event.seen_by or now
        return True

    def read(self):
        """Reads the far end, without the events of earlier scenarios. Returns the number of missing ones."""
        self.arrivals, self.foreign = [], []
        for arrival in self.output.arrivals(self):
            if self.source.is_foreign(arrival.line):
                self.foreign.append(arrival.line)
            elif (number_of(arrival) or self.count) >= self.events[0].number:
                self.arrivals.append(arrival)
        return len({event.number for event in self.events if not event.oversized} - set(map(number_of, self.arrivals)))


class Gateway:
    def __init__(self, net, sdk, name, output, sources):
        """`output` is a class of job_outputs.py, and `sources` maps names to classes of job_sources.py."""
        self.net, self.sdk, self.node = net, sdk, PageNode(net, name)
        self.pki, self.jobs = None, {}
        self.output, self.kinds = output(self), sources

    def issue(self, name):
        self.pki = self.pki or Pki(self.net, f"{self.node.name}-authority")
        return self.pki.issue(name)

    def with_tls(self, node, page):
        if "tls" not in node.tables:
            node.take("tls", page["tls"], **self.issue(node.name))

    def start(self):
        self.output.configure()
        for name, kind in self.kinds.items():
            self.jobs[name] = Job(self, name, kind(self))
        self.add_route("rest")
        self.output.start()
        self.start_node()
        for job in self.jobs.values():
            self.output.prepare(job)
        self.interval, self.batch = self.output.batches()

    def add_route(self, name, **keys):
        """Adds a route that gets no events."""
        self.node.take("route[]", {}, name=name, to=[self.output.target(f"to-{name}")], **keys)

    def start_node(self):
        self.node.start()
        for job in self.jobs.values():
            job.source.start()

    def end(self):
        for job in self.jobs.values():
            job.source.end()
        self.net.end()
        self.output.end()

    def rows(self):
        return {row["route"]: row for row in self.node.status()["routes"]}

    def all_seen(self, jobs):
        rows = self.rows()
        return all([job.note(rows[job.name], time.time()) for job in jobs])

    def run(self, scenario, names):
        """Returns the faults of each of these sources."""
        jobs = [self.jobs[name] for name in names if not self.jobs[name].is_stalled]
        found = {name: ["events of an earlier scenario have not arrived"] for name in names}
        for job in jobs:
            job.events, job.faults = [], []
        before = {job.name: self.counters(job) for job in jobs}
        if jobs:
            getattr(self, scenario)(jobs)
        self.wait_arrived(jobs, note=scenario != "oversized")
        for job in jobs:
            found[job.name] = self.judge(job, scenario, before[job.name])
        self.node.balanced()
        return found

    def wait_arrived(self, jobs, note):
        """Reading the far end is expensive, so it begins when nothing waits on the node."""
        begun, waiting = time.monotonic(), list(jobs)
        while waiting:
            time.sleep(POLL)
            rows, is_late = self.rows(), time.monotonic() - begun > 2 * self.interval + allowance()
            for job in list(waiting):
                row = rows[job.name]
                if note:
                    job.note(row, time.time())
                is_idle = not row["queued"] and not row["unread_bytes"] and row["in"] >= job.count - len(OVERSIZED)
                if is_idle or is_late:
                    job.is_stalled = job.read() > 0
                    if is_late or not job.is_stalled:
                        waiting.remove(job)

    def counters(self, job):
        rows = [self.rows()[job.name], *(job.source.peer.status()["routes"] if job.source.peer else [])]
        return {key: sum(row[key] for row in rows) for key in ("maybe_duplicate", "dead_lettered", "dropped")}

    def judge(self, job, scenario, before):
        def faults():
            counted = {key: value - before[key] for key, value in self.counters(job).items()}
            losses = counted["dead_lettered"] + job.source.losses(job.foreign)
            may_repeat = scenario in ("reload", "outage") and not (self.output.once and job.source.once)
            promise = Promise(self.output.holds(job), self.output.origin(job), job.source.has_own_time,
                              job.source.runs(job.events) * self.output.runs, counted["maybe_duplicate"] * may_repeat, losses)
            found = job.faults + job_events.faults(job.events, job.arrivals, promise)
            if counted["dropped"] or (losses and scenario != "oversized"):
                found.append(f"the nodes have counted {counted}")
            return found

        found, begun = faults(), time.monotonic()
        # A piece of an oversized event can be behind the events that follow it.
        while found and scenario == "oversized" and not job.is_stalled and time.monotonic() - begun < allowance() / 10:
            time.sleep(2 * POLL)
            job.read()
            found = faults()
        kinds = collections.defaultdict(list)
        for fault in found:
            kinds[fault.partition(":")[0]].append(fault)
        row = {key: value for key, value in self.rows()[job.name].items() if value}
        shown = [fault for same in kinds.values() for fault in same[:3]]
        return found and [*shown, f"{len(found)} faults; {row}", *self.alarms()]

    def alarms(self):
        return [f"alarm {alarm['code']}: {alarm['text']}" for alarm in self.node.status()["alarms"]]

    def trickle(self, jobs):
        """Single events for three batch intervals. Then it goes on until the first ones have arrived: an output that waits for
        a pause or for a full batch must not pass because the trickle ends."""
        begun, starving = time.monotonic(), list(jobs)
        while starving and time.monotonic() - begun < 3 * self.interval + allowance():
            for job in jobs:
                job.send()
            time.sleep(min(self.interval / 5, 1))
            self.all_seen(jobs)
            time.sleep(max(self.interval / 5 - 1, 0))
            if time.monotonic() - begun > 3 * self.interval:
                rows = self.rows()
                starving = [job for job in starving if not rows[job.name]["delivered"] or job.read() == len(job.events)]
        for job in starving:
            job.faults.append("nothing has arrived during the trickle")

    def reload(self, jobs):
        """The first reload changes nothing. The second adds a route, and gives the output another address or path."""
        for changes in (False, True):
            for job in jobs:
                job.send(20)
            if changes:
                self.add_route("further", categories=["further"])
                for upstream in self.node.tables.get("upstream", []):
                    self.output.move(upstream)
            before = self.node.status()["configuration"]["reloads"]
            self.node.write_config()
            self.node.process.send_signal(signal.SIGHUP)
            for job in jobs:
                job.send(20)
            wait_until(lambda before=before: self.node.status()["configuration"]["reloads"] > before, 60, "the reload", POLL / 5)
            assert not (report := self.node.status()["configuration"]).get("error"), report  # once
        for job in jobs:
            job.send(20)

    def outage(self, jobs):
        """The server stops, a backlog builds up, the node restarts, and the server returns. The pauses are longer than the
        tolerance for times, so an event that is dated to the restart or to its delivery shows."""
        self.output.stop()
        for job in jobs:
            job.send(int(BACKLOG_BATCHES * self.batch / self.output.event_size), self.output.event_size)
        wait_until(lambda: self.all_seen(jobs), 120, lambda: f"the node notices the backlog: {self.rows()}", POLL)
        time.sleep(2 * job_events.COARSE)
        rows = self.rows()
        assert not self.output.has_server or all(rows[job.name]["queued"] or rows[job.name]["unread_bytes"] for job in jobs), rows
        self.node.stop()
        self.start_node()
        for job in jobs:
            job.send(10)
        wait_until(lambda: self.all_seen(jobs), 120, lambda: f"the node notices new events: {self.rows()}", POLL)
        time.sleep(2 * job_events.COARSE)
        self.output.start()

    def oversized(self, jobs):
        for job in jobs:
            events = [job.next_event() for _ in range(5)]
            for size, letters in OVERSIZED.items():
                events += [job.next_event(size=size, letters=letters, oversized=True), *(job.next_event() for _ in range(5))]
            job.send_events(events)
