"""Retention spares the chunks that a named consumer has not confirmed, until the disk is short."""
import os

import pytest

from harness import levels
from harness.consuming import alarms, numbered, output, row_of, start, store, unconfirmed, wait_closed
from harness.disks import needs_root, small_disk  # noqa: F401
from harness.node import MIB
from harness.waiting import holds_for, wait_until
from harness.writers import append

LINE = 4096
LINES = 64 * MIB // LINE  # as much as the small disk has


def test_a_lag_of_more_than_a_gibibyte_is_kept_and_reported(net):
    node = start(net, {"chunk_interval": "1s"}, retain_size="1MiB")
    output(node, "confirm", "clicks", "--consumer", "slow", "end")
    for first in (0, 10):
        store(node, numbered(first, 10))
        wait_closed(node)
    node.stop()
    chunks = sorted(node.events_dir.glob("clicks/clicks-*"))
    os.truncate(chunks[0], 1100 * MIB)  # a hole takes no space
    node.start()
    store(node, numbered(0, 2 * MIB // LINE, LINE), "views")
    wait_until(lambda: node.status()["files"]["over_max_chunks"] > 0 and "consumer_lagging" in alarms(node), 70, node.status)
    assert all(chunk.exists() for chunk in chunks) and row_of(node, "slow")["missed_bytes"] == 0  # once


@pytest.fixture
def abandoned(net, small_disk):  # noqa: F811
    """Returns a function that starts a node, and sends it more lines than its disk takes."""
    def make(category=None, prepare=lambda node: node, **receiver):
        node = net.node("dc", agent={}, routes=[{"name": "all", "to": ["files"]}],
                        receiver={"category": [{"match": ["*"], "chunk_max": "1MiB", **(category or {})}], **receiver})
        small_disk(node.events_dir, "64m")
        prepare(node).start()
        output(node, "confirm", "clicks", "--consumer", "slow", "end")
        append(node.source_dir / "clicks/a.log", numbered(0, LINES, LINE))
        return node
    return make


def check_only_the_oldest_are_missed(node):
    wait_until(lambda: node.status()["files"]["events"] == LINES and "consumer_missed_events" in alarms(node), 120, node.status)
    kept = unconfirmed(node, "slow")
    assert len(kept) > 16 * MIB and kept.endswith(numbered(LINES - 4000, 4000, LINE))
    assert "chunks_deleted_for_space" not in alarms(node)


@needs_root
@pytest.mark.parametrize("limit", [{"retain_size": "4MiB"}, {"retain_age": "1s"}, {"category": {"retain_size": "4MiB"}}],
                         ids=["size", "age", "size-of-category"])
def test_an_abandoned_consumer_stops_no_sender(abandoned, limit):
    check_only_the_oldest_are_missed(abandoned(**limit))


@needs_root
def test_senders_wait_for_a_consumer_within_the_limits(abandoned):
    node = abandoned(retain_size="1GiB", retain_age="1d")
    wait_until(lambda: {"disk_full", "consumer_lagging"} <= alarms(node), 70, node.status)
    holds_for(lambda: row_of(node, "slow")["missed_bytes"] == 0, 11)  # a round of retention
    assert unconfirmed(node, "slow").startswith(numbered(0, 8000, LINE))


@needs_root
def test_the_deletion_waits_for_finalizing_and_is_previewed(abandoned):
    node = abandoned(prepare=lambda node: levels.at_level(node, "0.4.0"), retain_size="4MiB")
    wait_until(lambda: "disk_full" in alarms(node), 70, node.status)
    wait_until(lambda: "so it deletes about" in levels.upgrade(node, "finalize", "--dry-run").stdout, 70, node.status, step=1)
    assert row_of(node, "slow")["missed_bytes"] == 0  # once
    levels.finalize(node)
    check_only_the_oldest_are_missed(node)
