"""Categories of a receiver: their expiry, and names that are not UTF-8."""
import contextlib
import json
import os
import subprocess
import time

import pytest

from harness import readers
from harness.appending import alarms, append, audited, wait_lines, wait_total
from harness.node import UnixConnection
from harness.senders import TO_FILES
from harness.waiting import patience, wait_until

IDLE_SECONDS = 5  # before a category can expire


def run(node, *arguments):
    done = node.command(*arguments, "-c", str(node.config_path))
    assert done.returncode == 0, done
    return done.stdout


def get(node, path):
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"], patience(30))) as api:
        api.request("GET", path)
        response = api.getresponse()
        assert response.status == 200, path
        return response.read().decode()


@pytest.mark.parametrize("limits", [{"categories_max": 2, "peer_categories_max": 9}, {"peer_categories_max": 2}])
def test_an_empty_category_makes_room_and_its_consumer_misses_nothing(net, limits):
    far = net.receiver(category=[{"match": ["*"], "chunk_interval": "1s"}], **limits)
    edge = net.edge("edge", [far])
    net.start()

    def send(category, line):
        append(edge.source_dir / category / "a.log", line + "\n")
        assert wait_lines(far, category, 1) == [line]
        wait_until(lambda: len(readers.chunks(far.events_dir, category)) == 2, 30, "the chunk is closed")

    def empty(category):
        readers.chunks(far.events_dir, category)[0].unlink()
        time.sleep(IDLE_SECONDS)

    def unconfirmed():
        return run(far, "events", "read", "first", "--consumer", "billing").split()

    send("kept", "stays")
    send("first", "one")
    run(far, "events", "confirm", "first", "--consumer", "billing", unconfirmed()[0])
    empty("first")
    send("second", "two")
    wait_until(lambda: not (far.events_dir / "first").exists(), 30, far.log)
    assert unconfirmed() == []
    empty("second")
    send("first", "three")
    assert unconfirmed()[1:] == ["1", "three"] and wait_lines(far, "kept", 1) == ["stays"]
    wait_until(lambda: far.status()["files"]["expired_categories"] >= 2, 30, far.log)
    assert far.status()["files"]["expired_categories"] == 2  # once
    audited(far)
    wait_until(lambda: 'origin="edge",state="taken"} 4\n' in get(far, "/metrics"), 60, lambda: get(far, "/api/v5/audit/path"))
    assert "posthouse_path_missing_events 0\n" in get(far, "/metrics")  # once
    append(edge.source_dir / "second/a.log", "no room\n")
    wait_total(edge, "dead_lettered", 1)


def test_names_that_are_not_utf8_leave_metrics_and_json_valid(net):
    names = [os.fsdecode(name) for name in (b"caf\xe9", b"caf\xe8", b"caf\\xe9", "caf\ufffdE9".encode(), b'"\xf0\x9f')]
    node = net.node("gw", agent={}, receiver={"link": None}, routes=TO_FILES)
    link = node.source_dir / os.fsdecode(b"link\xff.log")
    link.symlink_to("nowhere")
    for name in names:
        append(node.source_dir / f"{name}.log", "one\n")
    wait_total(node.start(), "delivered", len(names))
    for name in names:
        run(node, "events", "read", name, "--consumer", "billing")
    wait_until(lambda: "source_refused" in alarms(node), 30, node.status)
    text = get(node, "/metrics")
    subprocess.run(["promtool", "check", "metrics"], input=text, text=True, check=True, timeout=patience(30))
    labels = {line[line.index("{"):line.rindex("}")] for line in text.splitlines() if 'consumer="billing"' in line}
    assert len(labels) == len(names)
    for path in ("status", "alarms", "audit", "audit/path", "audit/path/views", "consumers", "dashboard/overview", "logs",
                 "receiver", "receiver/categories", "receiver/categories/caf%E9/chunks", "events/caf%E9/chunks"):
        assert isinstance(json.loads(get(node, f"/api/v5/{path}")), (dict, list)), path
    for command in (["status"], ["audit"], ["events", "read", names[0]]):
        assert json.loads(node.command(*command, "--json", "-c", str(node.config_path)).stdout), command
    node.stop()
    link.unlink()
    assert "source_refused" in get(node.start(), "/api/v5/alarms?activated=false")
