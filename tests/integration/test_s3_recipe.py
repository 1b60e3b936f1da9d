"""The recipe of docs/object-storage.md, with an outage of the bucket and a destroyed disk. Only addresses and paths differ.
With PH_SERVERS it has MinIO, Ceph and DuckDB, and otherwise the model and SQLite. The long form with real servers has a million
events; the others have few events and a shorter interval."""
import json
import os
import re
import sqlite3
import subprocess
import tomllib

from harness import s3
from harness.appending import alarms, append, text_of
from harness.deployment_audit import audit
from harness.forms import FULL
from harness.path_audit import wipe
from harness.pki import Pki
from harness.recipes import Recipe
from harness.waiting import patience, wait_until

LONG = FULL and s3.TOOLS
EVENTS, ROUNDS = 1_000_000 if LONG else 6000, 10


def start_nodes(net, bucket, recipe):
    pki, (dc, edge) = Pki(net, "pki"), map(tomllib.loads, recipe.toml)
    credentials = net.folder / "s3.credentials"
    credentials.write_text(recipe.blocks["ini"][0].replace("KEY_ID", s3.KEY_ID).replace("SECRET", bucket.secret))
    dc["upstream"][0].update(addresses=[bucket.address], credentials_file=credentials, batch_interval=None if LONG else "2s")
    receivers = [net.node(name, **{**dc, "receiver": {"dir": None}, "tls": pki.issue(name)}) for name in ("dc-1", "dc-2", "dc-3")]
    edge["upstream"][0]["addresses"] = [one.link for one in receivers]
    edges = [net.node(name, **{**edge, "agent": {}, "tls": pki.issue(name)}) for name in ("edge-1", "edge-2")]
    net.start()
    wait_until(lambda: all(to["state"] == "ready" for one in edges for to in one.status()["upstreams"][0]["receivers"]), 60)
    return edges, receivers


def send(edges, rounds):
    size = EVENTS // ROUNDS
    for turn in rounds:
        for index, edge in enumerate(edges):
            numbers = range(turn * size + index, (turn + 1) * size, len(edges))
            append(edge.source_dir / "clicks.log", text_of(f'{{"n":{n}}}' for n in numbers))
        wait_until(lambda turn=turn: sum(edge.total("delivered") for edge in edges) == (turn + 1) * size, 120, edges[0].status)


def query(bucket, sql, folder):
    if not s3.TOOLS:
        database = sqlite3.connect(":memory:")
        database.execute("CREATE TABLE objects (id)")
        database.executemany("INSERT INTO objects VALUES (:id)", map(json.loads, bucket.text("posthouse_category=").splitlines()))
        return database.execute(re.sub(r"read_json\(.*\)", "objects", sql, flags=re.S)).fetchone()
    bucket.download(folder)
    (row,) = s3.duckdb(sql, folder)
    return tuple(row.values())


def test_each_event_survives_an_outage_of_the_bucket_and_a_lost_disk(net, each_bucket):
    bucket, recipe = each_bucket, Recipe("Several receivers, one bucket", "object-storage.md")
    edges, receivers = start_nodes(net, bucket, recipe)
    environment = {**os.environ, "PATH": f"{net.program.parent}:{os.environ['PATH']}",
                   "POSTHOUSE_CONFIG": receivers[0].config_path}

    def consume(script=recipe.scripts[0]):
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=net.folder, env=environment, text=True,
                              capture_output=True, timeout=patience(300))
        assert done.returncode == 0, done.stderr
        return done

    def settled():
        rows = audit(receivers)["data"]
        total = {name: sum(row[name] for row in rows) for name in ("taken", "arrived", "on_the_way", "missing")}
        return total["taken"] == EVENTS <= total["arrived"] + forgotten and total["on_the_way"] == total["missing"] == 0

    send(edges, range(4))
    net.wait_drained(120, flush=False)
    consume()
    bucket.end()
    send(edges, range(4, 8))
    victim = max(receivers, key=lambda one: one.total("queued"))
    wait_until(lambda: "upstream_unreachable" in alarms(victim), 120, victim.status)
    forgotten = victim.total("delivered")  # once: the bucket has them, but their count is lost with the disk
    assert victim.total("queued") > 0
    wipe(victim)
    send(edges, range(8, ROUNDS))
    bucket.start()
    wait_until(settled, 120, lambda: audit(receivers), step=1)
    net.wait_drained(120, flush=False)
    counted = sum(one.total("maybe_duplicate") + one.status()["upstreams"][0]["resent"] for one in net.nodes)
    net.stop()

    # The edges stay with their receiver, and the first upload from its new disk is a possible gap, as the page says.
    done = consume(recipe.scripts[0].replace(" --fail-on-gap", ""))
    gaps = [line for line in done.stderr.splitlines() if "gap:" in line]
    assert len(gaps) <= 1 and all(f"part-{victim.name}-" in line and "may have been" in line for line in gaps), gaps
    assert int(done.stdout) == int(consume().stdout) == EVENTS
    with open(net.folder / "clicks.ndjson") as lines:
        numbers = [json.loads(line)["payload"]["n"] for line in lines]
    assert set(numbers) == set(range(EVENTS)) and len(numbers) - EVENTS <= counted
    assert query(bucket, recipe.blocks["sql"][0], net.folder) == (EVENTS, len(numbers) - EVENTS)
