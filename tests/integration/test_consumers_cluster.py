"""`--cluster` reads the events of all members with one position."""
import json
import shutil

import pytest
from harness.consuming import batches, command_line, events, next_line, numbered, output, running, store
from harness.waiting import wait_until

JOB = ["clicks", "--cluster", "--consumer", "job"]


@pytest.fixture
def far(net):
    return net.receiver("far")


@pytest.fixture
def members(make_cluster, far):
    cluster = make_cluster(upstream=[{"name": "far", "addresses": [far.link], "tls": False}],
                           route=[{"name": "up", "categories": ["other"], "to": ["far"]}, {"name": "all", "to": ["files"]}])
    for node in cluster:
        node.tables.update(agent={"dir": node.folder / "in", "mode": "spool"}, receiver={"dir": node.folder / "events"})
        node.write_config()
    return cluster.start().nodes


def lines(text):
    return sorted(text.splitlines())


def test_any_member_serves_the_events_of_all(members, far):
    a, b, c = members
    for node, first, count in ((a, 0, 1000), (b, 1000, 7000), (c, 8000, 1000)):
        store(node, numbered(first, count))
    written = lines(numbered(0, 9000))
    alone = events(a, "read", "clicks")
    assert alone.stdout == numbered(0, 1000) and b"--cluster" in alone.stderr
    read = batches(output(a, "read", *JOB, "--lease", "one"))
    assert lines(b"".join(part for _, part in read)) == written and read == sorted(read)
    assert lines(read[0][1] + output(b, "read", "clicks", "--after", read[0][0])) == written
    assert events(c, "read", *JOB, "--wait", "0").returncode == 4
    assert lines(output(c, "read", *JOB, "--format", "lines")) == written  # it confirms nothing, and needs no lease
    output(b, "confirm", *JOB, "--lease", "one", read[0][0])
    output(c, "release", *JOB, "--lease", "one")
    assert lines(read[0][1] + output(c, "read", *JOB, "--exec", "cat")) == written
    assert output(a, "read", *JOB) == b""
    assert events(a, "read", "clicks", "--after", "a=" + read[0][0].rpartition("=")[2][:-1]).returncode == 2
    far.start()
    assert output(b, "replay", "clicks", "--cluster", "--since", "1h", "--to", "far") == b"9000 events queued for far\n"
    wait_until(lambda: lines(output(far, "read", "clicks")) == written, 60, step=0.5)
    output(b, "forget", *JOB)
    assert [node.status()["consumers"] for node in members] == [[], [], []]


def test_a_member_that_has_lost_its_disk_is_a_gap(members):
    a, b, _ = members
    store(a, b"read\n")
    assert output(a, "read", *JOB, "--fail-on-gap", "--exec", "cat") == b"read\n"
    store(b, b"lost\n")
    b.kill()
    for folder in ("data", "events"):
        shutil.rmtree(b.folder / folder)
    b.start()
    wait_until(lambda: events(a, "read", "clicks", "--cluster").returncode == 0)
    done = events(a, "read", *JOB, "--fail-on-gap")
    assert done.returncode == 3 and b"events of b" in done.stderr
    for change in (["confirm", "clicks", "end"], ["forget", "clicks"]):
        assert b"--cluster" in events(a, *change, "--consumer", "job").stderr


def test_an_absent_member_is_reported_and_its_events_come_later(members):
    a, b, c = members
    for node in members:
        store(node, node.name.encode() + b"\n")
    b.kill(mid_flight=True)
    assert json.loads(events(a, "read", "clicks", "--cluster", "--json").stdout)["absent"] == ["b"]
    strict = events(a, "read", *JOB, "--fail-on-gap")
    assert (strict.returncode, strict.stdout) == (1, b"")
    done = events(a, "read", *JOB, "--exec", "cat")
    assert (done.returncode, done.stdout) == (1, b"a\nc\n") and b"member b is absent" in done.stderr
    with running(command_line(c, "read", *JOB, "--follow", "--exec", "cat")) as follower:
        store(a, b"more\n")
        assert next_line(follower) == b"more\n"
        b.start()
        assert next_line(follower) == b"b\n"


@pytest.mark.parametrize("lost", [("data", "events"), ("data",)])
def test_a_new_consumer_learns_of_a_lost_disk(members, lost):
    a, b, c = members
    for node in members:
        store(node, node.name.encode() + b"\n")
    assert lines(output(a, "read", "clicks", "--cluster", "--fail-on-gap")) == [b"a", b"b", b"c"]
    b.kill()
    for folder in lost:
        shutil.rmtree(b.folder / folder)
    b.start()
    a.restart()
    wait_until(lambda: all(events(node, "read", "clicks", "--cluster").returncode == 0 for node in members), 60)
    for node in members:
        done = events(node, "read", "clicks", "--cluster", "--consumer", node.name, "--fail-on-gap")
        assert (done.returncode, b"events of b" in done.stderr) == ((3, True) if "events" in lost else (0, False)), done
    output(c, "read", *JOB, "--exec", "cat")
    assert output(c, "read", *JOB, "--fail-on-gap", "--exec", "cat") == b""
