"""Compressed files of a receiver that is killed while it writes: gunzip and zstd read them, every line is there once."""
import itertools
import subprocess
import time

import pytest
from harness import link, readers, writers
from harness.forms import cases
from harness.waiting import wait_until

READERS = {"gzip": ("gunzip", "-c"), "zstd": ("zstd", "-dc", "-q")}
SUFFIX = {"gzip": ".gz", "zstd": ".zst"}
MIB = 1024 * 1024


def unpack(path, compress):
    """Returns the lines of a file. The program's exit code shows an incomplete end."""
    with open(path, "rb") as packed:
        done = subprocess.run(READERS[compress], stdin=packed, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    return done.stdout.split(b"\n")[:-1], done.returncode


def files(far, category, compress, mode):
    if mode == "plain":
        return [far.events_dir / (category + SUFFIX[compress])]
    folder = far.events_dir / category
    return sorted(path for path in folder.iterdir() if not path.is_symlink() and path.stat().st_size > 0)


def all_lines(far, category, compress, mode):
    out = []
    for path in files(far, category, compress, mode):
        assert path.name.endswith(SUFFIX[compress]), path
        lines, code = unpack(path, compress)
        assert code == 0, f"{path} does not end with a whole member"
        out += lines
    return out


@pytest.mark.parametrize("compress, mode", cases(itertools.product(["gzip", "zstd"], ["chunks", "plain"]),
                                                 short=[("gzip", "plain"), ("zstd", "chunks")]))
def test_killed_in_the_middle(net, rng, compress, mode):
    far = net.receiver("far", category=[{"match": ["clicks"], "mode": mode, "compress": compress, "chunk_max": "1MiB",
                                         "chunk_interval": "1s"}])
    edge = net.edge("edge", [far])
    net.start()
    total, kills = 60_000, 4
    producer = writers.Producer(edge.source_dir / "clicks", total, 4_000, rng)
    producer.start()
    for _ in range(kills):
        delivered = far.total("delivered")
        wait_until(lambda: far.total("delivered") > delivered or delivered == total, 30)
        time.sleep(rng.uniform(0, 0.5))
        delivered = far.total("delivered")
        far.kill(mid_flight=True)
        # Before any repair, acknowledged lines must be readable. A plain log gets the lines of a group after their
        # acknowledgement, so it lacks the last ones until the node is back.
        if mode == "chunks":
            left = [unpack(path, compress) for path in files(far, "clicks", compress, mode)]
            assert sum(len(lines) for lines, _ in left) >= delivered
            assert all(code == 0 for _, code in left[:-1]), "closed chunks are whole"
        far.start()
    written = producer.finish()
    net.wait_drained(60, written=written, flush=False)
    wait_until(lambda: len(all_lines(far, "clicks", compress, mode)) >= total, 10)
    readers.check_once([all_lines(far, "clicks", compress, mode)], written)
    assert far.starts == kills + 1
    if mode == "chunks":
        assert (far.events_dir / "clicks" / "clicks_current").readlink().name.endswith(SUFFIX[compress])
    net.stop()


def test_two_thousand_compressed_categories_cost_little_memory(net):
    far = net.receiver("far", category=[{"match": ["z*"], "compress": "zstd"}, {"match": ["g*"], "compress": "gzip"}])
    edge = net.edge("edge", [far])
    far.start()
    count = 2000
    for n in range(count):
        writers.append_lines(edge.source_dir / f"{'zg'[n % 2]}{n:05d}" / "1.log", "s", 0, 20)
    edge.start()
    net.wait_drained(120, written={"all": count * 20})
    for n in (0, 1, count - 2, count - 1):
        compress = ("zstd", "gzip")[n % 2]
        readers.check_once([all_lines(far, f"{'zg'[n % 2]}{n:05d}", compress, "chunks")], {"s": 20})
    assert far.note_rss() < 64 * MIB, far.peak_rss
    net.stop()


@pytest.mark.parametrize("compress", READERS)
def test_a_chunk_of_single_lines_is_small_and_a_consumer_continues_in_it(net, compress):
    far = net.receiver("far", category=[{"match": ["*"], "compress": compress, "chunk_max": "6000B", "chunk_interval": "1h"}]).start()
    peer = link.Peer.resumed(far.link_port)
    lines, consumed = [writers.line("s", n, 100) for n in range(61)], ""
    for n, line in enumerate(lines):
        peer.send(link.events("slow", line, 100 * n, peer.node))
        peer.wait_for(link.ACK)
        if n == 60:
            wait_until(lambda: far.status()["files"]["repacked_chunks"] == 1, 20, far.log)
        if n in (40, 60):
            consumed += far.command("events", "read", "slow", "--consumer", "billing", "--exec", "cat", "-c", far.config_path).stdout
    assert consumed.encode() == b"".join(lines)
    assert all_lines(far, "slow", compress, "chunks") == [line[:-1] for line in lines]
    assert files(far, "slow", compress, "chunks")[0].stat().st_size < 600
    net.stop()
