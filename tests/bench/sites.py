"""tools/dev bench sites: MQTT from publishers at one site to subscribers at another, compared with bridges.

The plain row and the bridges have QoS 1, 100 bytes, 50 pairs, and no TLS. Each other row changes one thing. Figures are those of
all servers together, for each message that a subscriber at the far site got. posthouse has its default number of workers, and
syncs at each site before it acknowledges. Mosquitto and FlashMQ (PATH or BENCH_FLASHMQ) keep the messages in memory, and have one
thread for clients.
"""
import argparse
import collections
import contextlib
import functools
import pathlib
import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from harness.client import Session
from harness.net import Net
from harness.node import Node
from harness.path_audit import metrics
from harness.pki import Pki
from harness.waiting import wait_until
from process_counts import Allocations, SystemCalls, open_files, stored_bytes, wake_ups
from servers import Absent, Server, find, fresh_net, mosquitto

TREE = pathlib.Path(__file__).resolve().parents[2]
WARM_UP = 2  # seconds; in the first one of a connection, each message gets a sync of its own
CALLS_SHOWN_MIN = 0.005  # for each message
# Figure, words and format. A single read must not be rounded to none.
COUNTS = (("allocations", "allocations", ".1f"), ("calls", "system calls", ".2f"), ("segment_reads", "reads of segments", ".2g"))

# A key is the name of a figure of mqtt_load, or a tuple: (figure, site), or ("call", site, thread, name).
type Figures = dict[str | tuple[str, ...], float]


class Site(NamedTuple):
    name: str
    pid: int
    port: int | None  # of MQTT
    node: Node | None = None  # None: another broker


class Row(NamedTuple):
    start: Callable[[Net, contextlib.ExitStack], list[Site]]  # returns the sites in the order of a message's way
    load: tuple[str, ...] = ()  # options of mqtt_load that replace those of the plain row
    program: pathlib.Path | None = None


def sites_of(*nodes: Node) -> list[Site]:
    return [Site(one.name, one.pid, one.mqtt_port if "listener" in one.tables else None, one) for one in nodes]


def link(net: Net, stack: contextlib.ExitStack, tls: bool = False, relay: bool = False, files: bool = False) -> list[Site]:
    pki = Pki(net, "pki") if tls else None

    def secured(name: str) -> dict[str, object]:
        return {"tls": pki.issue(name)} if pki else {}
    targets = [{"mqtt": "{topic}"}, *(["files"] if files else [])]
    way = [net.node("far", receiver={} if files else {"dir": None}, routes=[{"name": "all", "to": targets}], listener=True,
                    **secured("far")).start()]
    if relay:
        way.insert(0, net.relay("relay", way, **secured("relay")).start())
    near = net.node("near", upstreams={"far": [way[0].link]}, routes=[{"name": "load", "topics": ["load/#"], "to": ["far"]}],
                    listener=True, **secured("near")).start()
    return sites_of(near, *way)


def commands(net: Net, stack: contextlib.ExitStack) -> list[Site]:
    """The other direction: from a datacenter to the devices of a gateway. It needs TLS."""
    pki = Pki(net, "pki")
    centre = net.node("centre", tls=pki.issue("centre"), routes=[{"name": "all", "to": ["files"]}], listener=True,
                      receiver={"peer": [{"name": "shop", "commands": ["load/#"], "command_expiry": "1h"}]}).start()
    shop = net.node("shop", tls=pki.issue("shop"), routes=[{"name": "up", "topics": ["up/#"], "to": ["centre"]}], listener=True,
                    upstreams={"centre": {"addresses": [centre.link], "subscribe": [{"filter": "load/#"}]}}).start()
    wait_until(lambda: centre.status()["receiver"]["command_channels"] == 1, 30, centre.status)
    return sites_of(centre, shop)


def mosquitto_bridge(net: Net, stack: contextlib.ExitStack) -> list[Site]:
    """With its default queue of 1,000 messages, Mosquitto would be measured by how fast it drops them."""
    def start(name: str, more: str = "") -> Site:
        port = net.ports.take()
        text = f"max_queued_messages 0\nset_tcp_nodelay true\nlistener {port} 127.0.0.1\n{more}"
        return Site(name, mosquitto(stack, net.folder / name, text).wait_port(port).pid, port)
    far = start("far")
    return [start("near", f"connection far\naddress 127.0.0.1:{far.port}\ntopic load/# out 1"), far]


def flashmq_bridge(net: Net, stack: contextlib.ExitStack) -> list[Site]:
    """FlashMQ drops the messages beyond its limits for a client, so these hold the whole window of the load."""
    def start(name: str, more: str = "") -> Site:
        port, folder = net.ports.take(), net.folder / name
        folder.mkdir()
        (folder / "conf").write_text(
            f"allow_anonymous true\nthread_count 1\nlog_file {folder}/flashmq.log\nrlimit_nofile 1024\n"
            "max_qos_msg_pending_per_client 65000\nmax_qos_bytes_pending_per_client 64000000\n"
            f"listen {{\n protocol mqtt\n inet_protocol ip4\n inet4_bind_address 127.0.0.1\n port {port}\n"
            f" tcp_nodelay true\n}}\n{more}")
        command = [find("flashmq", "BENCH_FLASHMQ"), "--config-file", folder / "conf"]
        return Site(name, Server(stack, folder / "log", command).wait_port(port).pid, port)
    far = start("far")
    near = start("near", f"bridge {{\n address 127.0.0.1\n port {far.port}\n protocol_version mqtt5\n tcp_nodelay true\n"
                         " publish load/# 1\n}\n")
    log = net.folder / "near/flashmq.log"  # the bridge connects after a delay, and keeps no message before that
    wait_until(lambda: "connection established" in log.read_text(), 60, log.read_text)
    return [near, far]


POSTHOUSE_ROWS = {
    "plain": Row(link),
    "local subscriber": Row(link, ("local_subscribers=1",)),
    "retained": Row(link, ("retain=1",)),
    "QoS 0": Row(link, ("qos=0",)),
    "TLS": Row(functools.partial(link, tls=True)),
    "4 kB": Row(link, ("payload=4000",)),
    "relay": Row(functools.partial(link, relay=True)),
    "files": Row(functools.partial(link, files=True)),
    "commands": Row(commands),
}
BRIDGE_ROWS = {"Mosquitto": Row(mosquitto_bridge), "FlashMQ": Row(flashmq_bridge)}


class Load:
    """A run of mqtt_load that is warmed up. It publishes before and after measure(), so its start and end are not counted."""

    def __init__(self, stack: contextlib.ExitStack, asked: argparse.Namespace, row: Row, rate: int, sites: list[Site]) -> None:
        near, *relays, far = sites
        probe = Session(far.port, "probe", clean=True)
        probe.subscribe("load/probe", 0)
        Session(near.port, "probe", clean=True).publish("load/probe", b"x", 1)
        probe.message()
        self.process = stack.enter_context(subprocess.Popen(
            [asked.load, f"127.0.0.1:{near.port}", "pair", "qos=1", "payload=100", "publishers=50", f"rate={rate}",
             f"seconds={asked.seconds}", f"pid={near.pid}", f"subscribers_port={far.port}", f"subscribers_pid={far.pid}",
             *(f"relay_pid={one.pid}" for one in relays), f"end_to_end={int(rate == 0)}", "window=100",
             f"warmup={WARM_UP * 1000}", "observed=1", *row.load], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        stack.callback(self.end)
        self.line()

    def line(self) -> str:
        if not (line := self.process.stdout.readline()):
            raise subprocess.CalledProcessError(self.process.wait(), self.process.args)
        return line

    def measure(self) -> Figures:
        print(file=self.process.stdin, flush=True)
        words = self.line().split()
        figures = dict(zip(words[::2], map(float, words[1::2])))
        if not figures["delivered_per_s"]:
            raise RuntimeError(f"no message was delivered: {self.process.args}")
        return {**figures, "messages": figures["delivered_per_s"] * figures["seconds"]}

    def end(self) -> None:
        self.process.kill()


def commit_groups(node: Node) -> int:
    return int(re.search(r"^posthouse_commit_duration_seconds_count\S* (\d+)", metrics(node), re.MULTILINE)[1])


@contextlib.contextmanager
def group_rates(sites: list[Site]) -> Iterator[Figures]:
    """Fills its result at the end of the block. A request for metrics costs CPU, so it must lie outside of the measured time."""
    before = {site: (commit_groups(site.node), time.monotonic()) for site in sites if site.node}
    yield (rates := {})
    for site, (groups, begin) in before.items():
        rates["groups", site.name] = (commit_groups(site.node) - groups) / (time.monotonic() - begin)


def measure_with(load: Load, sites: list[Site], **counters: Callable[[int], int]) -> Figures:
    """Adds to the figures of the load by how much each counter of each site has grown for a message."""
    def read() -> Figures:
        return {(name, site.name): counter(site.pid) for name, counter in counters.items() for site in sites}
    before, figures, after = read(), load.measure(), read()
    return figures | {key: (after[key] - before[key]) / figures["messages"] for key in before}


def time_pass(asked: argparse.Namespace, row: Row, rate: int) -> Figures:
    """Returns the CPU time, the latency, and those counts that cost the servers nothing."""
    with fresh_net(row.program, "sites") as net, contextlib.ExitStack() as stack:
        sites = row.start(net, stack)
        load = Load(stack, asked, row, rate, sites)
        with group_rates(sites) as groups:
            figures = measure_with(load, sites, wake_ups=wake_ups, stored=stored_bytes)
    return figures | groups


def count_pass(asked: argparse.Namespace, row: Row, rate: int) -> Figures:
    """Returns allocations, system calls and reads of segments, for each message."""
    with fresh_net(row.program, "sites") as net, contextlib.ExitStack() as stack:
        allocations = Allocations(asked.counter, net.folder / "allocations")
        with allocations.preloaded():
            sites = row.start(net, stack)
        by_pid = {site.pid: site for site in sites}
        load = Load(stack, asked, row, rate, sites)
        files_before = {pid: open_files(pid) for pid in by_pid}
        with SystemCalls(by_pid, net.folder) as recorded:
            begin, figures, end = time.monotonic(), measure_with(load, sites, allocations=allocations.of), time.monotonic()
        # A segment may be open only for a moment. So each read counts, unless its descriptor is known to be another file.
        other_files = {(pid, descriptor) for pid in by_pid for descriptor, path in open_files(pid).items()
                       if files_before[pid].get(descriptor) == path and ".seg" not in pathlib.Path(path).name}
        stack.close()
        calls = recorded.between(begin, end)
    counts = collections.Counter({("segment_reads", site.name): 0 for site in sites if site.node})
    for call, count in calls.items():
        if site := by_pid.get(call.pid):  # otherwise a child process
            counts["calls", site.name] += count
            counts["call", site.name, call.thread, call.name] += count
            if site.node and call.name == "pread64" and (call.pid, call.descriptor) not in other_files:
                counts["segment_reads", site.name] += count
    return ({("allocations", site.name): figures["allocations", site.name] for site in sites}
            | {key: count / figures["messages"] for key, count in counts.items()})


def measure(asked: argparse.Namespace, row: Row, rate: int) -> Figures:
    return time_pass(asked, row, rate) | (count_pass(asked, row, rate) if asked.counts else {})


def report(title: str, runs: list[Figures], calls: bool) -> None:
    median = {key: statistics.median(run.get(key, 0) for run in runs) for keys in runs for key in keys}
    sites = [key[1] for key in median if key[0] == "wake_ups"]

    def each(figure: str, form: str) -> str:
        return ", ".join(f"{site} {median.get((figure, site), 0):{form}}" for site in sites)

    def total(figure: str) -> float:
        return statistics.median(sum(run.get((figure, site), 0) for site in sites) for run in runs)

    def detail(text: str) -> None:
        print(f"{'':14}{text}", flush=True)
    print(f"{title} {1e6 / median['per_cpu_second']:7.1f} us of CPU, {total('wake_ups'):5.2f} wake-ups, "
          f"{total('stored'):6,.0f} bytes stored, "
          f"{median['delivered_per_s']:7,.0f} of {median['sent_per_s']:7,.0f} a second delivered"
          + (f" ({median['local_per_s']:,.0f} locally)" if "local_per_s" in median else "")
          + f", p50 {median['p50_us'] / 1000:.1f} ms, p99 {median['p99_us'] / 1000:.1f} ms"
          + (f", groups a second: {each('groups', '.0f')}" if ("groups", sites[0]) in median else ""), flush=True)
    if parts := [f"{total(figure):{form}} {words} ({each(figure, form)})" for figure, words, form in COUNTS
                 if (figure, sites[0]) in median]:
        detail(", ".join(parts))
    if calls:
        threads = collections.defaultdict(list)
        for key in sorted((key for key in median if key[0] == "call"), key=lambda key: (sites.index(key[1]), -median[key])):
            if median[key] >= CALLS_SHOWN_MIN:
                threads[key[1:3]].append(f"{key[3]} {median[key]:.2f}")
        for (site, thread), names in threads.items():
            detail(f"  {site}, {thread}: {', '.join(names)}")


def selected_rows(asked: argparse.Namespace) -> dict[str, Row]:
    rows = {}
    for name, row in POSTHOUSE_ROWS.items():
        if re.search(asked.only, name):
            rows[name] = row._replace(program=asked.program)
            if asked.beside:
                rows[f"{name}, beside"] = row._replace(program=asked.beside)
    rows |= {name: row for name, row in BRIDGE_ROWS.items() if re.search(asked.only, name)}
    if "FlashMQ" in rows:
        try:
            find("flashmq", "BENCH_FLASHMQ")
        except Absent as absent:
            print(absent)
            del rows["FlashMQ"]
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench sites", description=__doc__)
    parser.add_argument("--program", type=pathlib.Path, default=TREE / "build/release/posthouse")
    parser.add_argument("--beside", type=pathlib.Path, metavar="PROGRAM", help="another build, for each row of posthouse")
    parser.add_argument("--load", type=pathlib.Path, default=TREE / "build/release/tests/mqtt_load")
    parser.add_argument("--counter", type=pathlib.Path, metavar="LIBRARY",
                        help="default: liballocation_counter.so in the folder of --load")
    parser.add_argument("--rates", type=int, nargs="+", default=[100, 1000, 20_000, 0], help="messages a second; 0: full speed")
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", default="", metavar="REGEX",
                        help="the rows whose names match: " + ", ".join(POSTHOUSE_ROWS | BRIDGE_ROWS))
    parser.add_argument("--counts", action="store_true",
                        help="count allocations, system calls and reads of segments in a second pass; needs root and perf")
    parser.add_argument("--calls", action="store_true", help="--counts, with the system calls by site, thread and name")
    asked = parser.parse_args()
    asked.counts |= asked.calls
    asked.counter = asked.counter or asked.load.with_name("liballocation_counter.so")
    if asked.counts:
        if not asked.counter.exists():
            parser.error(f"{asked.counter} is missing: build the target allocation_counter")
        try:
            find("perf", "BENCH_PERF")
        except Absent as absent:
            parser.error(f"{absent}: install linux-perf")
    if not (rows := selected_rows(asked)):
        parser.error(f"no row to run for --only {asked.only}")
    width = max(map(len, rows))
    for rate in asked.rates:
        runs = [{name: measure(asked, row, rate) for name, row in rows.items()} for _ in range(asked.runs)]
        for name in rows:
            report(f"{rate or 'full speed':>10} {name:{width}}", [run[name] for run in runs], asked.calls)


if __name__ == "__main__":
    main()
