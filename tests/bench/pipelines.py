"""tools/dev bench pipelines: CPU per line and peak memory, from a tailed file to an HTTP server or to files on a second node.
The peers are Fluent Bit and vlagent, from PATH or from BENCH_FLUENT_BIT and BENCH_VLAGENT. README.md has the method."""
import argparse
import collections
import contextlib
import gzip
import http.server
import os
import pathlib
import re
import statistics
import subprocess
import threading

import beside
import pipeline_lines as lines
from harness import fluent_bit, readers
from harness.waiting import wait_until
from servers import Absent, Server, cpu_seconds, find, fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
DROPS = ["GET /health", "kube-probe/", r"\bDEBUG\b", r"\bTRACE\b", r"favicon\.ico", "heartbeat (sent|received)",
         r"GET /metrics\b", r"status=30[14]"]
MASKS = [r'password=[^&\s"]+', r"[A-Za-z0-9._%+-]+@[A-Za-z0-9.-]+\.[A-Za-z]{2,}", r"\b\d{1,3}\.\d{1,3}\.\d{1,3}\.\d{1,3}\b",
         r"Bearer [A-Za-z0-9._~+/-]+"]

Row = collections.namedtuple("Row", "source target drops masks compress", defaults=([], [], None))
ROWS = {
    "plain-http": Row("plain", "http"),
    "plain-envelopes": Row("plain", "envelopes"),
    "plain-gzip": Row("plain", "envelopes", compress="gzip"),
    "plain-zstd": Row("plain", "envelopes", compress="zstd"),
    "plain-drops": Row("plain", "envelopes", drops=DROPS),
    "cri-envelopes": Row("cri", "envelopes"),
    "docker-envelopes": Row("docker", "envelopes"),
    "cri-loki": Row("cri", "loki"),
    "cri-otlp": Row("cri", "otlp"),
    "plain-files": Row("plain", "files"),
    "cri-files": Row("cri", "json-files"),
    "plain-masks": Row("plain", "http", masks=MASKS),
    "json-masks": Row("json", "http", masks=MASKS),
}
READERS = {"http": lines.from_text, "envelopes": lines.from_json, "loki": lines.from_loki, "otlp": lines.from_otlp,
           "files": lines.from_text, "json-files": lines.from_json}
UPSTREAM_KEYS = {"http": {}, "envelopes": {"envelope": True}, "loki": {"format": "loki"}, "otlp": {"format": "otlp"}}
PEER_OUTPUTS = {
    "http": ("http", {"format": "json_lines", "json_date_key": "false"}),  # it has no format for bare lines
    "envelopes": ("http", {"format": "json_lines", "json_date_format": "iso8601"}),
    "loki": ("loki", {"labels": "category=app", "remove_keys": "time,stream,_p", "drop_single_key": "raw"}),
    "otlp": ("opentelemetry", {"logs_body_key": "$log"}),
}
# `arrived` returns the bytes at the far end as a growing list of parts, and `read` returns the lines of a part.
Pipeline = collections.namedtuple("Pipeline", "pids arrived read describe")
Peer = collections.namedtuple("Peer", "name start place runs")
Cost = collections.namedtuple("Cost", "microseconds mebibytes")


def decompressed(encoding, body):
    if encoding == "zstd":
        return subprocess.run(["zstd", "-dc"], input=body, stdout=subprocess.PIPE, check=True).stdout
    return gzip.decompress(body) if encoding == "gzip" else body


def http_sink(stack, target):
    """Returns the port of a server, and a function that returns its request bodies."""
    bodies = []

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            bodies.append(decompressed(self.headers["Content-Encoding"], self.rfile.read(int(self.headers["Content-Length"]))))
            with contextlib.suppress(ConnectionError):  # the run ends with its last line
                self.send_response_only(204 if target == "loki" else 200)
                self.send_header("Content-Type", self.headers["Content-Type"])
                self.send_header("Content-Length", "0")
                self.end_headers()

    server = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    server.socket.listen(1024)  # Fluent Bit opens a connection for each waiting chunk
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port, bodies.copy


def follow(list_files):
    """Returns a function that returns the whole lines of growing files."""
    parts, offsets = [], collections.Counter()

    def arrived():
        for path in list_files():
            with open(path, "rb") as file:
                file.seek(offsets[path])
                added = file.read()
            if size := added.rfind(b"\n") + 1:
                parts.append(added[:size])
                offsets[path] += size
        return parts
    return arrived


def start_posthouse(stack, net, row):
    if row.target in UPSTREAM_KEYS:
        port, arrived = http_sink(stack, row.target)
        upstream = {"protocol": "http", "addresses": [f"http://127.0.0.1:{port}/logs"], "compress": row.compress,
                    **UPSTREAM_KEYS[row.target]}
    else:
        far = net.receiver(category=[{"match": ["*"], "envelope": row.target == "json-files"}]).start()
        upstream, arrived = [far.link], follow(lambda: readers.chunks(far.events_dir, "app"))
    tree = {"dir": net.folder / "logs", "category": "app", "format": row.source if row.source in ("cri", "docker") else None}
    filters = [{"drop": pattern} for pattern in row.drops] + [{"mask": pattern} for pattern in row.masks]
    edge = net.node("edge", agent={"dir": None, "mode": None, "directory": [tree]}, upstreams={"out": upstream},
                    routes=[{"name": "all", "to": ["out"], "filter": filters or None}]).start()
    read = lines.from_json if row.source == "json" else READERS[row.target]
    return Pipeline([node.pid for node in net.nodes], arrived, read, edge.log)


def start_fluent_bit(stack, net, row):
    servers = []

    def start(name, *sections):
        servers.append(Server(stack, net.folder / f"{name}.log", fluent_bit.command(net.program, net.folder / name, *sections)))
        return servers[-1]

    if row.target in PEER_OUTPUTS:
        port, arrived = http_sink(stack, row.target)
        plugin, keys = PEER_OUTPUTS[row.target]
        if row.compress:
            keys = {**keys, "compress": row.compress}
    else:
        port, arrived = net.ports.take(), follow(lambda: net.folder.glob("far/app"))
        form = {"format": "template", "template": "{log}"} if row.target == "files" else {"format": "plain"}
        start("far", ("INPUT", {"name": "forward", "listen": "127.0.0.1", "port": port}),
              ("OUTPUT", {"name": "file", "match": "*", "path": net.folder / "far", **form})).wait_port(port)
        plugin, keys = "forward", {"require_ack_response": "on"}
    parser = {} if row.source == "plain" else {"multiline.parser": row.source}
    grep = ("FILTER", {"name": "grep", "match": "*", "exclude": [f"log {pattern}" for pattern in row.drops]})
    edge = start("edge", fluent_bit.tail(net.folder / "logs/*.log", db=net.folder / "positions", **parser),
                 *([grep] if row.drops else []), fluent_bit.output(plugin, port, **keys))
    read = lines.from_json if row.target == "http" else READERS[row.target]
    return Pipeline([server.pid for server in servers], arrived, read, edge.describe)


def start_vlagent(stack, net, row):
    port, arrived = http_sink(stack, row.target)
    flags = {"fileCollector.glob": net.folder / "logs/*.log", "fileCollector.refreshInterval": "1s", "tmpDataPath": net.folder,
             "remoteWrite.url": f"http://127.0.0.1:{port}/logs", "remoteWrite.format": "jsonline",
             "httpListenAddr": f"127.0.0.1:{net.ports.take()}"}
    agent = Server(stack, net.folder / "vlagent.log", [net.program, *(f"-{name}={value}" for name, value in flags.items())])
    return Pipeline([agent.pid], arrived, lines.from_json, agent.describe)


PEERS = [
    Peer("Fluent Bit", start_fluent_bit, ("fluent-bit", "BENCH_FLUENT_BIT", "/opt/fluent-bit/bin"),
         lambda row: not row.masks),  # it needs a script for masks
    Peer("vlagent", start_vlagent, ("vlagent", "BENCH_VLAGENT"), lambda row: row.compress == "zstd"),  # it always compresses
]


def filtered(row, texts):
    for drop in (re.compile(pattern, re.ASCII) for pattern in row.drops):
        texts = [text for text in texts if not drop.search(text)]
    for mask in (re.compile(pattern, re.ASCII) for pattern in row.masks):
        texts = [mask.sub("***", text) for text in texts]
    return texts


def wait_for_marks(pipeline, count):
    """Only counts, because a parser would compete with the measured programs."""
    counts = []

    def complete():
        counts.extend(part.count(lines.MARK.encode()) for part in pipeline.arrived()[len(counts):])
        return sum(counts) >= count
    wait_until(complete, 30 + count / 1000, lambda: f"{sum(counts)} of {count} lines:\n{pipeline.describe()}", step=0.05)


def peak_mebibytes(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def measure(start, program, row, source, expected):
    first = f"first{lines.MARK}"
    wanted = collections.Counter([first, *expected])
    marks = sum(text.count(lines.MARK) for text in wanted)
    with fresh_net(program, "pipelines") as net, contextlib.ExitStack() as stack:
        (net.folder / "logs").mkdir()
        (net.folder / "logs/first.log").write_text(lines.record(row.source, 0, first) + "\n")
        with open(net.folder / "lines", "wb") as file:
            file.write(source)
            file.flush()
            os.fsync(file.fileno())
        pipeline = start(stack, net, row)
        wait_for_marks(pipeline, 1)
        before = cpu_seconds(pipeline.pids)
        (net.folder / "lines").rename(net.folder / "logs/all.log")
        wait_for_marks(pipeline, marks)
        cost = Cost((cpu_seconds(pipeline.pids) - before) / source.count(b"\n") * 1e6, sum(map(peak_mebibytes, pipeline.pids)))
        got = collections.Counter(text for part in pipeline.arrived() for text in pipeline.read(part))
    if got != wanted:
        raise SystemExit(f"{program}: missing {list(wanted - got)[:3]}, unexpected {list(got - wanted)[:3]}")
    return cost


def median_costs(row, texts, systems, runs):
    """Runs the systems in turn, and returns a cost for each."""
    source = "".join(lines.record(row.source, number, text) + "\n" for number, text in enumerate(texts)).encode()
    expected = filtered(row, texts)
    turns = [[measure(start, program, row, source, expected) for start, program in systems] for _ in range(runs)]
    return [Cost(*map(statistics.median, zip(*costs))) for costs in zip(*turns)]


def cell(cost):
    return f"{cost.microseconds:6.2f} us{cost.mebibytes:7.1f} MiB"


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench pipelines", description=__doc__)
    options.add_argument("--only", choices=ROWS, nargs="+", default=ROWS, metavar="ROW", help=", ".join(ROWS))
    options.add_argument("--lines", type=int, default=400_000)
    options.add_argument("--file", type=pathlib.Path, help="real log lines, repeated as needed, instead of generated ones")
    options.add_argument("--runs", type=int, default=3)
    options.add_argument("--program", type=beside.program, default=TREE / "build/release/posthouse")
    options.add_argument("--no-peer", action="store_true", help="measure only posthouse")
    asked = options.parse_args()
    if min(asked.lines, asked.runs) < 1:
        options.error("--lines and --runs must be at least 1")
    if asked.file and not asked.file.is_file():
        options.error(f"{asked.file} is no file")
    programs = {}
    for peer in [] if asked.no_peer else PEERS:
        try:
            programs[peer] = find(*peer.place)
        except Absent as absent:
            print(f"without {peer.name}: {absent}")
    texts = lines.numbered(lines.of_file(asked.file) if asked.file else lines.generated(), asked.lines)
    print(f"{len(texts):,} lines of {sum(len(text.encode()) for text in texts) / len(texts):.0f} bytes; "
          f"CPU per line and peak memory, medians of {asked.runs}")
    own = {}
    for name in asked.only:
        row = ROWS[name]
        peers = [peer for peer in programs if peer.runs(row)]
        systems = [(start_posthouse, asked.program), *((peer.start, programs[peer]) for peer in peers)]
        ours, *theirs = median_costs(row, texts, systems, asked.runs)
        own[name] = ours.microseconds
        print(f"{name:18}{cell(ours)}", *(f"{peer.name:>12}{cell(cost)}, lead {cost.microseconds / own[name]:4.1f}"
                                          for peer, cost in zip(peers, theirs)), flush=True)
    if {"plain-masks", "json-masks"} <= own.keys():
        print(f"with masks, JSON costs {own['json-masks'] / own['plain-masks']:.2f} times as much as plain lines")


if __name__ == "__main__":
    main()
