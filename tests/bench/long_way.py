"""tools/dev bench long_way: throughput of one address over a link with a long delay, beside a raw TCP stream over the
same link.

Both go through tools/delay_proxy. Prints, per run, megabytes per second of a raw stream and of lines through posthouse,
and their ratio; lines count from the first append to the last one delivered, so the start of the stream is included.
With --live SECONDS it prints instead the latency of lines of another category while a backlog drains over the same
link. --mobile prints the rows of long_way_mobile.py.
"""
import argparse
import pathlib
import random
import shutil
import socket
import statistics
import threading
import time

from harness import readers
from harness.net import Net
from harness.proxy import DelayProxy
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
MIB = 1024 * 1024


def raw_stream(way, total):
    """Bytes per second of one TCP connection through a proxy, from connect to the last byte's arrival."""
    sink = socket.create_server(("127.0.0.1", 0))
    took = []

    def receive():
        connection, _ = sink.accept()
        buffer, left = bytearray(MIB), total
        while left:
            count = connection.recv_into(buffer)
            assert count, "the raw stream ended early"
            left -= count
        took.append(time.monotonic())
        connection.close()

    with DelayProxy(sink.getsockname()[1], **way) as proxy:
        receiver = threading.Thread(target=receive)
        receiver.start()
        begun = time.monotonic()
        with socket.create_connection(("127.0.0.1", proxy.port)) as source:
            piece, left = bytes(MIB), total
            while left:
                left -= source.send(piece[:left])
            receiver.join()
    sink.close()
    return total / (took[0] - begun)


def link_stream(program, folder, way, total, proxy_program=None, upstream=None, line=1000):
    """The same of lines from an edge to a receiver, through one address."""
    net = Net(program, folder, random.Random(1))
    far = net.receiver("far")
    port = net.ports.take()
    edge = net.node("edge", agent={}, upstreams={"next": {"addresses": [f"127.0.0.1:{port}"], **(upstream or {})}},
                    routes=[{"name": "all", "to": ["next"]}])
    try:
        with DelayProxy(far.link_port, port, program=proxy_program, **way) as proxy:
            net.start()
            source = edge.source_dir / "clicks/1.log"
            source.parent.mkdir(parents=True)
            text = b"".join(b"%08d %s\n" % (n, b"x" * (line - 10)) for n in range(2000))
            source.write_bytes(text[:line])
            wait_until(lambda: far.total("delivered") == 1, 20)
            lines = total // line
            begun = time.monotonic()
            with open(source, "ab", buffering=0) as out:
                left = lines
                while left:
                    count = min(left, 2000)
                    out.write(text[:count * line])
                    left -= count
            wait_until(lambda: far.total("delivered") >= lines + 1, 600)
            took = time.monotonic() - begun
            carried = proxy.stats()["forward"]
            net.wait_drained(flush=False)
            net.stop()
    finally:
        net.end()
    return {"rate": lines * line / took, "carried": carried, "peak": edge.peak_rss, "peak_far": far.peak_rss}


def live_delays(program, folder, way, seconds, proxy_program=None):
    """Seconds from the append of a line to its place in the far chunk, ascending, while a backlog fills the link. Ten lines
    a second; the first three seconds do not count."""
    net = Net(program, folder, random.Random(1))
    far = net.receiver("far")
    port = net.ports.take()
    edge = net.node("edge", agent={}, upstreams={"next": {"addresses": [f"127.0.0.1:{port}"], "compress": "none"}},
                    routes=[{"name": "all", "to": ["next"]}])
    backlog, live = edge.source_dir / "backlog/1.log", edge.source_dir / "live/1.log"
    for path in (backlog, live):
        path.parent.mkdir(parents=True)
    with open(backlog, "wb") as out:
        for _ in range(int(way["rate"] * (seconds + 10)) // 1_000_000 + 1):
            out.write((b"x" * 999 + b"\n") * 1000)
    written, arrived = [], []
    try:
        with DelayProxy(far.link_port, port, program=proxy_program, **way) as proxy:
            net.start()
            wait_until(lambda: far.total("delivered") > 0, 20)
            begun = time.monotonic()
            with open(live, "ab", buffering=0) as out:
                while len(arrived) < seconds * 10:
                    assert time.monotonic() < begun + 10 * seconds + 60, f"{len(arrived)} of {len(written)} lines arrived"
                    if len(written) < seconds * 10 and time.monotonic() >= begun + len(written) / 10:
                        out.write(b"now\n")
                        written.append(time.monotonic())
                    here = sum(path.stat().st_size for path in readers.chunks(far.events_dir, "live")) // 4
                    arrived += [time.monotonic()] * (here - len(arrived))
                    time.sleep(0.005)
            took = time.monotonic() - begun
            used = proxy.stats()["forward"] / (way["rate"] * took)
            assert edge.waiting(), "the backlog was over before the live lines were"
    finally:
        net.end()
    return sorted(there - here for here, there in zip(written[30:], arrived[30:])), used


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench long_way")
    options.add_argument("--round-trip", type=int, default=125, help="milliseconds")
    options.add_argument("--rate", type=int, default=125_000_000, help="bytes per second")
    options.add_argument("--bytes", type=int, default=1_000_000_000)
    options.add_argument("--runs", type=int, default=3)
    options.add_argument("--window", help="upstream.window_max")
    options.add_argument("--connections", type=int, help="upstream.connections")
    options.add_argument("--live", type=int, metavar="SECONDS", help="delays of live lines beside a backlog")
    options.add_argument("--mobile", nargs="?", const=".", metavar="REGEX", help="rows of slow and lossy links")
    options.add_argument("--preset", default="release")
    asked = options.parse_args()
    build = TREE / f"build/{asked.preset}"
    folder = TREE / "build/bench/long_way"
    if asked.mobile:
        import long_way_mobile  # not at the top: tests import this file from another folder
        shutil.rmtree(folder, ignore_errors=True)
        raise SystemExit(0 if long_way_mobile.run(build / "posthouse", folder, asked.mobile) else 1)
    way = {"delay_ms": asked.round_trip // 2, "rate": asked.rate, "queue": 4 * MIB}
    upstream = {key: value for key, value in (("window_max", asked.window), ("connections", asked.connections)) if value}
    if asked.connections:
        upstream["balance"] = "round_robin"  # its one log would use only one of them
    ratios = []
    for _ in range(asked.runs):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        if asked.live:
            delays, used = live_delays(build / "posthouse", folder, way, asked.live, build / "tools/delay_proxy")
            print(f"live lines: p50 {delays[len(delays) // 2]:.2f} s, p99 {delays[len(delays) * 99 // 100]:.2f} s, longest "
                  f"{delays[-1]:.2f} s; link used {used:.0%}", flush=True)
            continue
        raw = raw_stream({**way, "program": build / "tools/delay_proxy"}, asked.bytes)
        got = link_stream(build / "posthouse", folder, way, asked.bytes, build / "tools/delay_proxy", upstream)
        ratios.append(got["rate"] / raw)
        print(f"raw {raw / 1e6:.1f} MB/s, lines {got['rate'] / 1e6:.1f} MB/s, ratio {ratios[-1]:.2f}, resident: edge "
              f"{got['peak'] / MIB:.0f} MiB, receiver {got['peak_far'] / MIB:.0f} MiB", flush=True)
    if ratios:
        print(f"median ratio {statistics.median(ratios):.2f}")
    shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
