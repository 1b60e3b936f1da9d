"""Consumers after a snapshot, a backup, and the deletion of chunks."""
import json
import shutil
import subprocess

import pytest
from harness import readers, writers
from harness.consuming import batches, events, numbered, output, start, store, unconfirmed, wait_closed
from harness.gateway import Gateway
from harness.waiting import patience, wait_until


def last_position(node):
    return batches(output(node, "read", "clicks", "--format", "batches"))[-1][0]


def with_target(net, **category):
    """Returns a node that stores its lines, and can replay them to `far`."""
    far = net.receiver("far")
    return net.node("dc", agent={}, receiver={"category": [{"match": ["*"], **category}]}, upstreams={"far": [far.link]},
                    routes=[{"name": "up", "categories": ["other"], "to": ["far"]}, {"name": "all", "to": ["files"]}]).start()


@pytest.mark.parametrize("compress", ["none", "zstd"])
def test_positions_of_the_time_that_a_snapshot_has_lost_are_refused(net, tmp_path, compress):
    node = with_target(net, compress=compress)
    store(node, numbered(0, 100))
    before = last_position(node)
    output(node, "confirm", "clicks", "--consumer", "job", "end")
    node.stop()
    for folder in (node.data, node.events_dir):
        shutil.copytree(folder, tmp_path / "snapshot" / folder.name, symlinks=True)
    node.start()
    store(node, numbered(100, 400))
    lost = [last_position(node)]
    node.restart()
    wait_closed(node)
    lost.append(json.loads(output(node, "confirm", "clicks", "--consumer", "job", "end", "--json"))["position"])
    node.stop()
    shutil.rmtree(node.source_dir / "clicks")
    for folder in (node.data, node.events_dir):
        shutil.rmtree(folder)
        shutil.copytree(tmp_path / "snapshot" / folder.name, folder, symlinks=True)
    node.start()
    assert events(node, "read", "clicks", "--after", lost[0]).returncode == 2, "also before the first new event"
    store(node, numbered(1000, 800))
    for position in lost:
        for words in (["read", "clicks", "--after"], ["read", "clicks", "--consumer", "job", "--exec", "cat", "--after"],
                      ["replay", "clicks", "--to", "far", "--after"], ["confirm", "clicks", "--consumer", "job"]):
            done = events(node, *words, position)
            assert (done.returncode, done.stdout) == (2, b"") and b"another history" in done.stderr, words
    assert output(node, "read", "clicks", "--after", before, "--fail-on-gap") == unconfirmed(node, "job") == numbered(1000, 800)


def test_deleted_chunks_are_reported_to_readers_consumers_and_replays(net):
    node, ends = with_target(net, chunk_interval="1s"), []
    for line in (b"a\n", b"b\n", b"c\n"):
        store(node, line)
        ends.append(last_position(node))
        wait_closed(node)
    readers.chunks(node.events_dir, "clicks")[1].unlink()
    done = events(node, "read", "clicks")
    assert (done.returncode, done.stdout) == (0, b"a\nc\n") and b"warning: gap" in done.stderr
    gaps = [{"after": ends[0], "until": ends[1], "certain": True}]
    assert [json.loads(line).get("gaps") for line in output(node, "read", "clicks", "--json").splitlines()] == [None, gaps, None]
    assert node.request("GET", f"/events/clicks?on_gap=fail&after={ends[0]}").status == 410
    replay = ["replay", "clicks", "--since", "1h", "--to", "far"]
    assert events(node, *replay, "--fail-on-gap").returncode == 3
    assert json.loads(output(node, *replay, "--json"))["gaps"] == gaps
    job = ["read", "clicks", "--consumer", "job", "--exec", "cat"]
    runs = [events(node, *job, *flag) for flag in (["--fail-on-gap"], ["--fail-on-gap"], [], ["--fail-on-gap"])]
    assert [(run.returncode, run.stdout) for run in runs] == [(3, b"a\n"), (3, b""), (0, b"c\n"), (0, b"")]


def test_a_position_older_than_retention_has_a_gap_and_the_newest_one_has_none(net):
    node, ends = start(net), []
    for line in (b"a\n", b"b\n"):
        store(node, line)
        ends.append(last_position(node))
    node.tables["receiver"]["retain_age"] = "1s"
    node.write_config()
    node.restart()
    wait_until(lambda: output(node, "read", "clicks") == b"", 70, step=0.5)
    assert [events(node, "read", "clicks", "--after", end, "--fail-on-gap").returncode for end in ends] == [3, 0]


def test_a_restored_backup_keeps_the_unconfirmed_events_that_have_survived(program, net, tmp_path):
    node = Gateway(program, net, tmp_path / "dc")
    fresh = node.text()
    node.tables.update(agent={"dir": tmp_path / "in", "mode": "spool"}, route=[{"name": "all", "to": ["files"]}],
                       receiver={"dir": tmp_path / "events", "retain_age": "1s"})

    def must(*words):
        return subprocess.run([program, *words, "-c", node.file], stdout=subprocess.PIPE, check=True, timeout=patience(90),
                              env=node.environment).stdout

    def add(lines, category="clicks"):
        expected = node.status()["files"]["events"] + lines.count(b"\n")
        writers.append(tmp_path / "in" / category / "a.log", lines)
        wait_until(lambda: node.status()["files"]["events"] == expected, 30)
    read = ["events", "read", "clicks", "--consumer", "job", "--format", "lines"]
    try:
        node.start()
        add(b"confirmed\n")
        position = json.loads(must("events", "confirm", "clicks", "--consumer", "job", "end", "--json"))["position"]
        must("backup", tmp_path / "backup")
        add(numbered(0, 1000))
        node.systemd.stop()
        for folder in (tmp_path / "dc/data", tmp_path / "in"):
            shutil.rmtree(folder)
        node.file.write_text(fresh)
        assert node.systemd.restart() == 0
        must("restore", tmp_path / "backup", "--confirm", "1h")
        assert must(*read) == numbered(0, 1000)
        add(b"new\n")
        add(b"unread\n", "views")
        wait_until(lambda: must("events", "read", "views") == b"", 70, "retention has run", step=0.5)
        assert must(*read) == must(*read, "--after", position) == numbered(0, 1000) + b"new\n"
    finally:
        node.systemd.end()


@pytest.mark.parametrize("restore_first", [True, False])
def test_a_restored_consumer_skips_nothing_in_a_store_with_other_events(net, tmp_path, restore_first):
    node = start(net)
    store(node, numbered(0, 100))
    output(node, "confirm", "clicks", "--consumer", "job", "end")
    node.stop()
    assert node.command("backup", tmp_path / "backup", "-c", node.config_path).returncode == 0
    for folder in (node.data, node.events_dir, node.source_dir / "clicks"):
        shutil.rmtree(folder)
    node.start()
    steps = [lambda: node.command("restore", tmp_path / "backup", "--consumers-only", "-c", node.config_path).check_returncode(),
             lambda: store(node, numbered(1000, 300))]
    for step in steps if restore_first else reversed(steps):
        step()
    assert len(node.status()["consumers"]) == 1 and unconfirmed(node, "job") == numbered(1000, 300)
