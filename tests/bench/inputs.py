"""tools/dev bench inputs: CPU time per line of 300 bytes that reaches a synced file. Syslog over TCP runs beside rsyslog, and
HTTP beside a link. It also measures the node's memory with 1,000 senders. The files are below build/bench.
"""
import argparse
import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import random
import resource
import shutil
import socket
import statistics
import subprocess

from harness import writers
from harness.net import Net
from harness.senders import input_node, numbers, port_of
from harness.waiting import wait_until
from events import cpu_seconds

TREE = pathlib.Path(__file__).resolve().parents[2]
MIB = 1024 * 1024
BATCH = 1000
HEAD = b"<13>Nov 30 09:00:00 web-1 app[17]: "
LINES = b"".join(HEAD + writers.line("a", number, 300 - len(HEAD)) for number in range(BATCH))


def address_of(sender):
    """Each sender has its own address, because one address may open only a part of the connections at once."""
    return f"127.1.{sender // 250}.{sender % 250 + 1}", 0


def send_syslog(port, batches, number=0):
    with socket.create_connection(("127.0.0.1", port), 600, address_of(number)) as sender:
        for _ in range(batches):
            sender.sendall(LINES)


def send_http(port, batches, number):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, 600, address_of(number))) as connection:
        for _ in range(batches):
            connection.request("POST", "/events/clicks", LINES)
            response = connection.getresponse()
            assert response.read() and response.status == 200


def own(net, protocol, batches, senders):
    """Returns the CPU seconds of a node with this input, and its peak memory."""
    node = input_node(net, protocol).start()
    before = cpu_seconds(node)
    with concurrent.futures.ThreadPoolExecutor(senders) as pool:
        send = send_syslog if protocol == "syslog" else send_http
        list(pool.map(send, [port_of(node)] * senders, [batches // senders] * senders, range(senders)))
    wait_until(lambda: numbers(node)["stored"] == batches * BATCH, 600, step=0.2)
    return cpu_seconds(node) - before, node.note_rss()


def rsyslog(net, batches):
    """rsyslog writes the messages as received, and syncs after each of its batches."""
    port, out = net.ports.take(), net.folder / "rsyslog.out"
    (net.folder / "rsyslog.conf").write_text(f"""
        module(load="imptcp")
        main_queue(queue.size="200000" queue.dequeueBatchSize="8192" queue.timeoutWorkerthreadShutdown="600000")
        template(name="raw" type="string" string="%rawmsg%\\n")
        input(type="imptcp" address="127.0.0.1" port="{port}")
        action(type="omfile" file="{out}" template="raw" sync="on" ioBufferSize="4m")""")

    def listens():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True
    with subprocess.Popen(["/usr/sbin/rsyslogd", "-n", "-f", net.folder / "rsyslog.conf", "-i", net.folder / "pid"]) as peer:
        try:
            wait_until(listens)
            before = cpu_seconds(peer)
            send_syslog(port, batches)
            wait_until(lambda: out.exists() and out.stat().st_size == batches * len(LINES), 600, step=0.2)
            return cpu_seconds(peer) - before, None
        finally:
            peer.kill()


def link(net, batches):
    """Returns the CPU seconds of the receiver alone."""
    far = net.receiver()
    edge = net.edge("edge", [far])
    for _ in range(batches):
        writers.append(edge.source_dir / "clicks/1.log", LINES)
    before = cpu_seconds(far.start())
    edge.start()
    wait_until(lambda: far.request("GET", "/receiver").document["events"] == batches * BATCH, 600, step=0.2)
    return cpu_seconds(far) - before, None


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench inputs")
    options.add_argument("--batches", type=int, default=2000, help="of 1,000 lines; a multiple of 1,000")
    options.add_argument("--runs", type=int, default=5)
    options.add_argument("--preset", default="release")
    asked = options.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    folder = TREE / "build/bench/inputs"

    def run(scenario):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        os.sync()
        net = Net(TREE / "build" / asked.preset / "posthouse", folder, random.Random(1))
        try:
            return scenario(net)
        finally:
            net.end()
            shutil.rmtree(folder)

    for protocol, senders, peer in (("syslog", 1, rsyslog), ("http", 4, link)):
        pairs = [(run(lambda net: own(net, protocol, asked.batches, senders))[0], run(lambda net: peer(net, asked.batches))[0])
                 for _ in range(asked.runs)]
        mine, theirs = (statistics.median(times) / (asked.batches * BATCH) * 1e6 for times in zip(*pairs))
        ratios = sorted(first / second for first, second in pairs)
        print(f"{protocol}: {mine:.2f} us a line; {peer.__name__}: {theirs:.2f} us; "
              f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})")
        print(f"{protocol}: {run(lambda net: own(net, protocol, asked.batches, 1000))[1] / MIB:.0f} MiB with 1,000 senders")


if __name__ == "__main__":
    main()
