"""`posthouse events --bucket` (docs/object-storage.md)."""
import contextlib
import json
import shutil
import signal
import subprocess
import time

import pytest

from harness.appending import wait_lines
from harness.faketime import shifted_clock
from harness.output_servers import SERVERS, line
from harness.s3 import events, events_command, payloads, upload
from harness.waiting import patience, wait_until

BILLING = ("clicks", "--consumer", "billing")


def consume(node, *more, **how):
    return events(node, "read", *BILLING, "--exec", "cat", *more, **how)


def batches(node, *more):
    return [json.loads(text) for text in events(node, "read", "clicks", "--json", *more).stdout.splitlines()]


def key_of(days_ago, writer, number=1):
    date = time.strftime("%F", time.gmtime(time.time() - days_ago * 86400))
    return f"category=clicks/date={date}/writer={writer}/{number:010}.ndjson"


@contextlib.contextmanager
def background(node, *arguments):
    out = node.folder / "out"
    with open(out, "w") as file, subprocess.Popen(events_command(node, *arguments), stdout=file, stderr=file) as process:
        try:
            yield process, out
        finally:
            process.kill()


def test_a_consumer_gets_the_events_of_all_writers_once(each_bucket):
    one, two = each_bucket.writer("one").start(), each_bucket.writer("two").start()
    assert consume(one).stdout == ""
    for turn in range(3):
        upload(two, f"two {turn}")
        upload(one, f"one {turn}")
        one.stop()
        events(one, "read", *BILLING, "--exec", "false", code=1)
        assert sorted(payloads(consume(one, "--fail-on-gap").stdout)) == [f"one {turn}", f"two {turn}"]
        one.start()
    assert consume(one).stdout == "" and "billing" in events(one, "consumers").stdout
    events(one, "forget", *BILLING)
    assert "no consumer billing" in events(one, "forget", *BILLING, code=1).stderr
    assert len(payloads(consume(one).stdout)) == 6


def test_positions_and_times_select_objects(each_bucket):
    node = each_bucket.writer().start()
    for text in "abcdef":
        upload(node, text)
    positions = [batch["position"] for batch in batches(node, "--consumer", "billing")]
    assert payloads(events(node, "read", "clicks", "--after", positions[1]).stdout) == list("cdef")
    for confirmed in (positions[3], positions[0]):
        events(node, "confirm", *BILLING, confirmed)
    assert payloads(events(node, "read", *BILLING).stdout) == list("ef")
    events(node, "confirm", *BILLING, "end")
    upload(node, "g")
    assert payloads(consume(node).stdout) == ["g"]
    for times, count in ((["--since", "1h"], 7), (["--until", "1h"], 0), (["--since", "2100-01-01T00:00:00Z"], 0)):
        assert len(payloads(events(node, "read", "clicks", *times).stdout)) == count
    for wrong in (["other", "--after", positions[0]], ["clicks", "--after", positions[0][:-2]], ["clicks", "--since", "noon"],
                  ["clicks", "--consumer", "a/b"], ["a/b"]):
        assert events(node, "read", *wrong, code=2).stdout == ""


def test_a_deletion_before_the_first_confirmation_is_a_gap(each_bucket):
    node = each_bucket.writer().start()
    for text in "ab":
        upload(node, text)
    events(node, "read", *BILLING, "--exec", "false", code=1)
    each_bucket.delete(each_bucket.names()[0])
    assert consume(node, "--fail-on-gap", code=3).stdout == ""
    events(node, "read", "clicks", "--since", "1h", "--fail-on-gap", code=3)
    assert "has no stored events" in events(node, "read", "klicks").stderr


def test_an_archived_object_is_a_gap_and_the_position_of_a_consumer_is_never_archived(fake_s3):
    node = fake_s3.writer(headers=["x-amz-storage-class: GLACIER"]).start()
    for text in "abc":
        upload(node, text)
    fake_s3.server.archived = {fake_s3.names()[0]}
    assert consume(node, "--fail-on-gap", code=3).stdout == ""
    done = consume(node)
    assert payloads(done.stdout) == ["b", "c"] and "is archived" in done.stderr
    assert consume(node, "--fail-on-gap").stdout == ""


def test_a_damaged_consumer_hides_no_other(fake_s3):
    node = fake_s3.writer()
    consume(node)
    fake_s3.server.store("_consumers/category=views/broken.json", b"junk")
    rows = json.loads(events(node, "consumers", "--json").stdout)["data"]
    assert [(row["category"], row["consumer"]) for row in rows] == [("clicks", "billing"), ("views", "broken")]


def test_a_follower_finds_new_writers(each_bucket):
    node = each_bucket.writer().start()
    with background(node, "read", "clicks", "--follow") as (_, out):
        wait_until(lambda: "has no stored events" in out.read_text())
        for count, text in enumerate("ab", 2):
            upload(node.restart(), text)
            wait_until(lambda count=count: out.read_text().count("\n") == count, 30, out.read_text)
    assert payloads(out.read_text().partition("\n")[2]) == ["a", "b"]


@pytest.mark.parametrize("deleted", ["ab", "b", "c", "d", "abcd"])
def test_deleted_objects_are_a_gap(each_bucket, deleted):
    node = each_bucket.writer().start()
    upload(node, "a")
    consume(node)
    for text in "bcde":
        upload(node.restart() if text in "de" else node, text)
    each_bucket.delete(*(name for name, text in zip(each_bucket.names(), "abcde") if text in deleted))
    stopped = consume(node, "--fail-on-gap", code=3)
    assert payloads(stopped.stdout) == [text for text in "bcde" if text < deleted[0]]
    assert any(batch.get("gaps") for batch in batches(node, "--consumer", "billing"))
    done = consume(node)
    assert "gap" in done.stderr and payloads(stopped.stdout + done.stdout) == [text for text in "bcde" if text not in deleted]
    assert consume(node).stderr == ""
    events(node, "read", "clicks", "--fail-on-gap", code=0 if "a" in deleted else 3)  # a new reader begins at the oldest object


@pytest.mark.parametrize("deleted", ["b", "ab"])
def test_deleted_objects_of_a_lost_disk_are_a_gap(bucket, deleted):
    node = bucket.writer().start()
    upload(node, "a")
    consume(node)
    upload(node, "b")
    node.stop()
    bucket.delete(*(name for name, text in zip(bucket.names(), "ab") if text in deleted))
    for folder in (node.data, node.source_dir / "clicks"):
        shutil.rmtree(folder)
    upload(node.start(), "c")
    assert consume(node, "--fail-on-gap", code=3).stdout == ""
    assert payloads(consume(node).stdout) == ["c"]
    assert consume(node, "--fail-on-gap").stderr == ""


@pytest.mark.parametrize("deleted", [1, 2])
@pytest.mark.parametrize("last_writer", ["dc", "new"])
def test_expired_days_are_a_gap_if_they_may_have_had_unread_objects(fake_s3, deleted, last_writer):
    fake_s3.server.checks_clock = False
    for days, name in ((9, "dc"), (6, "dc"), (0, last_writer)):
        fake_s3.server.offset = -days * 86400
        node = fake_s3.writer(name).launch(**shifted_clock(f"-{days}d")).wait_ready()
        upload(node, f"{days} days")
        node.stop()
        if days == 9:
            consume(node)
    fake_s3.delete(*fake_s3.names()[:deleted])
    consume(node, "--fail-on-gap", code=3 if deleted == 2 else 0)


def test_a_position_stays_small_and_still_finds_a_late_object(fake_s3):
    node, server = fake_s3.writer(), fake_s3.server
    server.checks_clock, server.offset = False, 1800 - time.time() % 86400  # half an hour after midnight
    for days in range(60):
        for writer in range(3):
            server.store(key_of(days, f"dc-{days}x{writer}"), b"old\n")
    found = batches(node)
    assert sum(len(batch["events"]) for batch in found) == 180 and max(len(batch["position"]) for batch in found) < 150
    server.store(key_of(1, "a-late"), b"late\n")
    server.requests.clear()
    assert events(node, "read", "clicks", "--after", found[-1]["position"]).stdout == "late\n" and len(server.requests) < 20


def test_a_damaged_object_is_named_and_foreign_ones_are_ignored(fake_s3):
    node = fake_s3.writer().start()
    for text in "abc":
        upload(node, text)
    name = fake_s3.names()[1]
    fake_s3.server.store(name, fake_s3.server.objects[name].body[:-1])
    for other in ("category=clicks/_SUCCESS", "category=clicks/date=soon/x", name + ".bak"):
        fake_s3.server.store(other, b"x\n")
    done = events(node, "read", "clicks", code=1)
    assert payloads(done.stdout) == ["a", "c"] and name in done.stderr


def test_overlapping_runs_process_each_event_once(each_bucket):
    node = each_bucket.writer().start()
    for text in "abc":
        upload(node, text)
    command = events_command(node, "read", *BILLING, "--exec", "cat", "--wait", "5m")
    runs = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(4)]
    assert payloads("".join(run.communicate(timeout=patience(120))[0] for run in runs)) == list("abc")
    assert [run.returncode for run in runs] == [0] * 4


def test_a_frozen_holder_loses_its_lease(each_bucket):
    node = each_bucket.writer().start()
    upload(node, "a")
    with background(node, "read", *BILLING, "--follow") as (holder, out):
        wait_until(lambda: "payload" in out.read_text())
        assert "holds the lease" in consume(node, "--wait", "12s", code=4).stderr  # longer than a lease without renewals
        holder.send_signal(signal.SIGSTOP)
        assert payloads(consume(node, "--wait", "1m").stdout) == ["a"]
        holder.send_signal(signal.SIGCONT)
        assert holder.wait(patience(30)) == 4


def test_a_script_confirms_only_with_its_lease(each_bucket):
    node = each_bucket.writer().start()
    upload(node, "a")
    position = batches(node, "--consumer", "billing", "--lease", "first")[0]["position"]
    consume(node, "--wait", "0s", code=4)
    events(node, "release", *BILLING, "--lease", "first")
    events(node, "confirm", *BILLING, position, "--lease", "first", code=4)
    assert payloads(consume(node).stdout) == ["a"]


def test_a_position_from_before_the_wait_for_a_lease_is_refused(each_bucket):
    node = each_bucket.writer().start()
    for text in "ab":
        upload(node, text)
    old, *_, new = (batch["position"] for batch in batches(node, "--consumer", "billing", "--lease", "first"))
    with background(node, "read", *BILLING, "--after", old, "--wait", "5m") as (second, out):
        wait_until(lambda: "waiting" in out.read_text())
        events(node, "confirm", *BILLING, new, "--lease", "first")
        events(node, "release", *BILLING, "--lease", "first")
        assert second.wait(patience(30)) == 4 and "--after is outdated" in out.read_text()


def test_the_configuration_of_a_reader_needs_only_the_upstream(each_bucket, net):
    upload(each_bucket.writer().start(), "a")
    done = consume(net.node("reader", upstreams={"lake": each_bucket.keys}))
    assert (payloads(done.stdout), done.stderr) == (["a"], "")


def test_a_consumer_works_if_the_server_wants_etags_without_quotes(fake_s3):
    fake_s3.server.etags = "bare"  # with PH_SERVERS, the tests above show this habit of Ceph
    node = fake_s3.writer().start()
    upload(node, "a")
    assert [payloads(consume(node).stdout) for _ in range(2)] == [["a"], []]
    batches(node, "--consumer", "billing", "--lease", "first")
    consume(node, "--wait", "0s", code=4)


def test_named_consumers_need_conditional_writes(fake_s3):
    fake_s3.server.conditions = "ignored"
    assert "ignores If-Match" in consume(fake_s3.writer(), code=1).stderr


def replay(bucket, keys, lines, code=0, envelope=False, filters=None):
    node = bucket.writer(envelope=envelope).start()
    upload(node, *lines[:1])
    upload(node, *lines[1:])
    node.stop()
    node.tables["upstream"].append({"name": "out", **keys})
    if filters:
        node.tables["route"].insert(0, {"name": "out", "categories": ["other"], "to": ["out"], "filter": filters})
    node.write_config()
    done = events(node, "replay", "clicks", "--since", "1h", "--to", "out", code=code, TMPDIR=str(node.folder))
    assert not list(node.folder.glob("posthouse-replay-*"))
    return done


@pytest.mark.parametrize("output", ["http", "kafka", "mqtt"])
def test_a_replay_needs_no_node(bucket, net, output):
    server, lines = SERVERS[output](net), [line("clicks", number) for number in range(500)]
    try:
        server.start()
        assert "500 events" in replay(bucket, server.keys, lines).stdout
        wait_until(lambda: server.lines("clicks") == lines)
    finally:
        server.end()


@pytest.mark.parametrize("envelope", [False, True])
def test_a_replay_reaches_a_receiver(bucket, net, envelope):
    far, lines = net.receiver().start(), [f"line {number}" for number in range(50_000)]
    replay(bucket, {"addresses": [far.link]}, lines, envelope=envelope)
    assert wait_lines(far, "clicks", len(lines)) == lines


def test_a_replay_passes_the_filters_of_the_route_to_its_target(bucket, net):
    far = net.receiver().start()
    done = replay(bucket, {"addresses": [far.link]}, ["noise", "pw=1"], filters=[{"drop": "noise", "mask": r"\d"}])
    assert "1 event delivered to out, 1 dropped by filters" in done.stdout and wait_lines(far, "clicks", 1) == ["pw=***"]


def test_a_replay_to_a_dead_target_fails_with_the_cause(bucket, net):
    keys = {"addresses": [f"127.0.0.1:{net.ports.take()}"], "request_timeout": "2s"}
    assert "refused" in replay(bucket, keys, ["a", "b"], code=1).stderr
