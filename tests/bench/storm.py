"""tools/dev bench storm: the latency of established MQTT clients and of a link while many mutual TLS handshakes arrive at once.

One storm goes to the MQTT listener of a node, and one to the link listener of a new node.
"""
import argparse
import collections
import contextlib
import ctypes
import multiprocessing
import os
import pathlib
import resource
import select
import shutil
import socket
import ssl
import subprocess
import sys
import time

import beside
import storm_clients
import tls
from harness import wire
from harness.transports import client_context, open_tls, read
from harness.waiting import wait_until
from servers import cpu_seconds, fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
MQTT_PROBES = 8  # several, because each connection belongs to one worker
IN_MODIFY = 2


class Probe:
    """Sends `message` without waiting for earlier ones, so a stall counts for each message that falls into it."""

    def __init__(self, message):
        self.message, self.pending, self.arrived = message, collections.deque(), 0

    def send(self):
        self.pending.append(time.monotonic())
        self.write()

    def receive(self):
        """Returns the milliseconds of each message that has arrived since the last call."""
        count, self.arrived = divmod(self.arrived + self.new_bytes(), len(self.message))
        now = time.monotonic()
        return [(now - self.pending.popleft()) * 1000 for _ in range(count)]


class MqttProbe(Probe):
    title = "MQTT round trip"

    def __init__(self, stack, node, name):
        super().__init__(wire.publish(4, name, b"x" * 64))
        self.socket = stack.enter_context(open_tls(node.mqtt_port, client_context(*tls.files_of("edge").values())))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(wire.connect(4, name) + wire.subscribe(4, name))
        assert read(self.socket, 9) == wire.connack() + wire.packet(wire.SUBACK, 0, b"\0\1\0")
        self.socket.setblocking(False)

    def fileno(self):
        return self.socket.fileno()

    def write(self):
        self.socket.sendall(self.message)

    def new_bytes(self):
        try:
            return len(self.socket.recv(65536)) or sys.exit("the node closed an established MQTT connection")
        except ssl.SSLWantReadError:
            return 0


class LinkProbe(Probe):
    title = "append to visible"

    def __init__(self, stack, edge, node):
        super().__init__(b"x" * 299 + b"\n")
        (edge.source_dir / "probe").mkdir()
        self.source = stack.enter_context(open(edge.source_dir / "probe/202611300900.log", "ab", buffering=0))
        self.chunks, self.sizes = node.events_dir / "probe", {}
        self.write()
        wait_until(lambda: self.chunks.exists() and self.growth(), 20, "the first line over the link")
        libc = ctypes.CDLL(None)
        self.watch = libc.inotify_init1(os.O_CLOEXEC)
        stack.callback(os.close, self.watch)
        if libc.inotify_add_watch(self.watch, bytes(self.chunks), IN_MODIFY) < 0:
            sys.exit(f"inotify cannot watch {self.chunks}")

    def fileno(self):
        return self.watch

    def write(self):
        self.source.write(self.message)

    def growth(self):
        before = sum(self.sizes.values())
        for entry in os.scandir(self.chunks):
            with contextlib.suppress(FileNotFoundError):
                if entry.is_file(follow_symlinks=False):
                    self.sizes[entry.inode()] = entry.stat().st_size
        return sum(self.sizes.values()) - before

    def new_bytes(self):
        os.read(self.watch, 65536)
        return self.growth()


class Stopwatch:
    def __init__(self, clients, link, rate):
        self.probes, self.gap = [*clients, link], 0.5 / rate
        self.turns = collections.deque(probe for client in clients for probe in (client, link))
        self.times = {probe.title: [] for probe in self.probes}

    def receive(self, seconds):
        for probe in select.select(self.probes, [], [], max(seconds, 0))[0]:
            self.times[probe.title] += probe.receive()

    def run(self, seconds, ended=lambda: False):
        due = time.monotonic()
        deadline = due + seconds
        while due < deadline:
            if time.monotonic() >= due:
                if ended():
                    return
                self.turns[0].send()
                self.turns.rotate()
                due += self.gap
            self.receive(due - time.monotonic())

    def report(self, phase):
        """Waits for the messages that are under way, and prints the percentiles since the last report."""
        wait_until(lambda: self.receive(0.01) or not any(probe.pending for probe in self.probes), 30, "all probes", step=0)
        for title, times in self.times.items():
            times.sort()
            cells = "".join(f"{times[int(part * (len(times) - 1))]:10.2f}" for part in (0.5, 0.99, 1) if times)
            print(f"  {title + ', ' + phase:28}{cells}{len(times):10}", flush=True)
            times.clear()


def cpu_by_thread(pid):
    """Returns CPU seconds by the name of the thread. The first thread has its own entry, because others inherit its name."""
    seconds = collections.Counter(all=cpu_seconds([pid]))
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            name = "main thread" if task.name == str(pid) else (task / "comm").read_text().strip()
            seconds[name] += int((task / "schedstat").read_text().split()[0]) / 1e9
    return seconds


def start_nodes(asked, net):
    listener = {"name": "tls", "bind": f"127.0.0.1:{net.ports.take()}", "tls": True, "client_certificate": "required"}
    node = net.node("far0", receiver={"tls": True}, routes=[{"name": "all", "to": ["files"]}], listener=[listener],
                    broker={"workers": asked.workers}, tls=tls.files_of("far0"))
    return node.start(), net.edge("edge", [node], upstream={"tls": True}, tls=tls.files_of("edge")).start()


def measure(asked, listener, stack):
    """Prints the figures of one storm. Returns true if the node has accepted all clients."""
    node, edge = start_nodes(asked, stack.enter_context(fresh_net(asked.program, "storm")))
    pipe, other_end = multiprocessing.Pipe()
    port = node.mqtt_port if listener == "mqtt" else node.link_port
    crowd = multiprocessing.get_context("fork").Process(target=storm_clients.run,
                                                        args=(asked, listener, port, tls.files_of("crowd"), other_end))
    crowd.start()
    stack.callback(crowd.join)
    stack.callback(crowd.kill)
    other_end.close()

    def from_crowd():
        return pipe.recv() if pipe.poll(60) else sys.exit("the process of the storm's clients does not respond")

    from_crowd()
    clients = [MqttProbe(stack, node, f"probe{n}") for n in range(MQTT_PROBES)]
    watch = Stopwatch(clients, LinkProbe(stack, edge, node), asked.rate)
    print(f"\n{f'storm at the {listener} listener':30}    p50 ms    p99 ms    max ms   samples")
    watch.run(1)
    watch.report("before")
    before, crowd_before, begun = cpu_by_thread(node.pid), cpu_seconds([crowd.pid]), time.monotonic()
    pipe.send("start")
    watch.run(asked.timeout, pipe.poll)
    took, used = time.monotonic() - begun, cpu_by_thread(node.pid) - before
    crowd_used = cpu_seconds([crowd.pid]) - crowd_before
    watch.report("storm")
    accepted, failures = from_crowd()
    print(f"  {accepted:,} of {asked.handshakes:,} clients accepted in {took:.2f} s; {len(failures):,} failed attempts")
    for cause, count in collections.Counter(failures).most_common(3):
        print(f"    {count:,}: {cause}")
    print("  node's CPU time / duration: " + ", ".join(f"{name} {seconds / took:.2f}" for name, seconds in used.most_common()))
    print(f"  clients' CPU time / duration: {crowd_used / took:.2f}", flush=True)
    return accepted == asked.handshakes


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench storm", description=__doc__)
    options.add_argument("--program", type=beside.program, default=TREE / "build/release/posthouse")
    options.add_argument("--only", choices=("mqtt", "link"))
    tls.add_handshake_options(options)
    options.set_defaults(handshakes=2000)
    options.add_argument("--addresses", type=int, default=20, choices=range(1, 255), metavar="1..254", help="of the clients")
    options.add_argument("--workers", type=int, default=0, help="of the broker; 0: one per core")
    options.add_argument("--rate", type=int, default=200, help="messages a second of each kind of probe")
    options.add_argument("--nice", type=int, default=19, help="of the storm's clients; use 0 on a busy machine")
    options.add_argument("--timeout", type=int, default=50, help="seconds for one storm")
    asked = options.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tls.make_certificates(asked.program)
    subprocess.run([asked.program, "pki", "issue", tls.PKI, "crowd"], check=True, stdout=subprocess.DEVNULL)
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    complete = True
    for listener in [asked.only] if asked.only else ["mqtt", "link"]:
        with contextlib.ExitStack() as stack:
            complete &= measure(asked, listener, stack)
    shutil.rmtree(tls.FOLDER)
    if not complete:
        sys.exit("the node has not accepted all clients")


if __name__ == "__main__":
    main()
