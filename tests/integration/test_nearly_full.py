"""At the disk reserve, categories with a retain_size give up their oldest chunks; after an upgrade, only once it is
finalized. test_old_version_retention.py has the cases with the real program of the previous release."""
import os
import pty
import subprocess

import pytest

from harness import levels, readers, senders, small_chunks, writers
from harness.appending import alarms
from harness.disks import free_bytes, needs_root, small_disk  # noqa: F401
from harness.node import MIB
from harness.small_chunks import ALARM, Receiver
from harness.waiting import eventually, patience, wait_until

pytestmark = needs_root
each_shortage = pytest.mark.parametrize("short_of", small_chunks.SHORT_OF)


@each_shortage
def test_the_oldest_chunks_make_room_and_the_alarm_lasts_until_it_is_resolved(net, small_disk, short_of):  # noqa: F811
    far = Receiver(net, small_disk, short_of)
    node = far.node.start()
    deleted = far.wait_room()
    assert 0 < sum(deleted.values()) < far.count * 2 // 3 and far.post() == 200

    @eventually
    def _():
        assert node.status()["files"]["deleted_for_space"] >= sum(deleted.values())
    wait_until(lambda: ALARM in alarms(node), 30, node.restart().log)
    assert node.command("alarms", "resolve", ALARM, "-c", node.config_path).returncode == 0


@each_shortage
def test_finalizing_deletes_what_it_has_previewed(net, small_disk, short_of):  # noqa: F811
    far = Receiver(net, small_disk, short_of, level="0.3.0")
    node = far.node.start()
    preview = far.preview()
    assert set(preview) == {"a", "b"} and far.deleted() == {} and ALARM not in alarms(node)
    if short_of == "blocks":
        wait_until(lambda: "finalize --dry-run" in alarms(node).get("disk_full", ""), 30, node.status)
    else:
        assert far.post() == 200, "the reserve of inodes waits, too"
    done = levels.upgrade(node, "finalize")
    assert done.returncode == 0 and all(f" {count} " in done.stdout for count in preview.values()), done
    deleted = far.wait_room(sum(preview.values()))
    further = 0 if short_of == "blocks" else 2  # the inodes of the new event
    assert all(0 <= deleted[name] - preview[name] <= further for name in preview), (preview, deleted)
    assert far.post() == 200


def test_an_operator_at_a_terminal_can_decline_the_deletion(net, small_disk):  # noqa: F811
    far = Receiver(net, small_disk, "blocks", level="0.3.0")
    node = far.node.start()
    for answer, code, level in (("no", 1, levels.OLD), ("delete", 0, levels.CURRENT)):
        assert far.deleted() == {}
        keyboard, terminal = pty.openpty()
        os.write(keyboard, f"{answer}\n".encode())
        done = subprocess.run([node.program, "upgrade", "finalize", "-c", node.config_path], stdin=terminal,
                              capture_output=True, text=True, timeout=patience(60))
        os.close(keyboard)
        os.close(terminal)
        assert (done.returncode, levels.level_of(node)) == (code, level) and "oldest chunks" in done.stdout, done


def test_a_cluster_previews_each_member_and_finalizes_with_a_full_disk(make_cluster, small_disk):  # noqa: F811
    a, b = cluster = make_cluster("ab")
    small_disk(b.data, "64m")
    for node in cluster:
        node.tables.update(receiver={"dir": node.data / "events", "retain_size": "1GiB"}, route=senders.TO_FILES,
                           agent={"dir": node.folder / "in", "mode": "spool"})
        writers.append_lines(node.source_dir / "app/1.log", "s", 0, 1)
        levels.as_upgraded(node).write_config()
    cluster.start()
    wait_until(lambda: b.total("delivered") == 1, 30)
    b.stop()
    for number in range(1, free_bytes(b.data) // MIB - 12):
        (b.events_dir / f"app/app-2020-01-01_{number:06}").write_bytes(b"old\n" * (MIB // 4))
    wait_until(lambda: "disk_full" in alarms(b), 30, b.start().log)
    a.wait_peer(b, "up")
    b.wait_peer(a, "up")
    done = levels.upgrade(a, "finalize")
    of_a, of_b = done.stdout.split("On node b")
    assert done.returncode == 0 and "deletes no stored events" in of_a and "The disk is nearly full" in of_b, done
    wait_until(lambda: ALARM in alarms(b) and "disk_full" not in alarms(b), 60, b.status)


def test_a_limit_above_the_size_of_the_disk_stops_no_sender(net, small_disk):  # noqa: F811
    far = net.receiver(retain_size="1GiB")
    small_disk(far.events_dir, "64m")
    edge = net.edge("edge", [far])
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 60_000, 3000)
    net.start().wait_drained(120)
    wait_until(lambda: ALARM in alarms(far) and free_bytes(far.events_dir) > 32 * MIB, 30, far.status)
    far.stop()
    stored = readers.lines(far.events_dir, "clicks")
    assert len(stored) > 4000 and stored == [writers.line("s", n, 3000)[:-1] for n in range(60_000 - len(stored), 60_000)]
