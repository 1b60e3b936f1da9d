"""One run at a time reads and confirms as a named consumer."""
import contextlib
import signal

from harness.consuming import (batches, command_line, consumer_key, curl, events, next_line, numbered, output, running, start,
                               store, unconfirmed)
from harness.waiting import patience

JOB = ["clicks", "--consumer", "job"]
UNTIL_GO = "echo began; for n in $(seq 1200); do test -e go && break; sleep 0.1; done"


def test_overlapping_runs_process_each_event_once(net):
    node = start(net)
    store(node, numbered(0, 30_000))
    command = command_line(node, "read", *JOB, "--wait", "5m", "--exec", UNTIL_GO + "; cat >> processed")
    with running(command, cwd=node.folder) as first:
        assert next_line(first) == b"began\n"
        refused = events(node, "read", *JOB, "--wait", "12s")  # longer than a lease that is not renewed
        assert (refused.returncode, refused.stdout) == (4, b"") and b"another run holds the lease" in refused.stderr
        with running(command, cwd=node.folder) as second:
            assert b"waiting" in second.stderr.readline()
            (node.folder / "go").touch()
            assert [run.wait(patience(60)) for run in (first, second)] == [0, 0]
    assert (node.folder / "processed").read_bytes() == numbered(0, 30_000)


def test_the_command_of_a_killed_run_ends(net):
    node = start(net)
    store(node, b"a\n")
    with running(command_line(node, "read", *JOB, "--exec", UNTIL_GO + "; cat"), cwd=node.folder) as run:
        assert next_line(run) == b"began\n"
        run.kill()
        run.wait()
        (node.folder / "go").touch()
        assert run.stdout.read() == b""


def test_a_frozen_holder_blocks_nobody_and_confirms_nothing_later(net):
    node = start(net)
    store(node, b"a\n")
    with running(command_line(node, "read", *JOB, "--lease-time", "1s", "--exec", UNTIL_GO), cwd=node.folder) as frozen:
        assert next_line(frozen) == b"began\n"
        frozen.send_signal(signal.SIGSTOP)
        assert output(node, "read", *JOB, "--format", "lines", "--wait", "15s") == b"a\n"
        node.restart()
        (node.folder / "go").touch()
        frozen.send_signal(signal.SIGCONT)
        assert frozen.wait(patience(30)) == 4 and b"lost the lease" in frozen.stderr.read()
    assert unconfirmed(node, "job") == b"a\n"


def test_the_lease_of_a_follower_ends_with_its_connection(net):
    node = start(net)
    store(node, b"a\n")
    path = "/events/clicks?consumer=job&format=lines&lease_time=1h&lease="
    for command in (curl(node, consumer_key(node, "key", "*"), path + "one&follow=true"),
                    command_line(node, "read", *JOB, "--follow", "--format", "lines", "--lease-time", "1h")):
        with running(command) as follower:
            assert next_line(follower) == b"a\n"
            assert node.request("GET", path + "two").document["code"] == "LEASED"
        assert output(node, "read", *JOB, "--format", "lines", "--wait", "15s") == b"a\n"


def test_a_read_that_confirms_nothing_runs_beside_the_consumer(net):
    node = start(net)
    store(node, b"a\n")
    reader = curl(node, consumer_key(node, "key", "*"), "/events/clicks?consumer=job&format=lines&follow=true")
    with running(reader) as over_http, contextlib.ExitStack() as stack:
        assert next_line(over_http) == b"a\n"  # the first reader owns the consumer, and a key cannot read an administrator's
        verb = stack.enter_context(running(command_line(node, "read", *JOB, "--follow", "--format", "lines")))
        assert next_line(verb) == b"a\n"
        with running(command_line(node, "read", *JOB, "--exec", UNTIL_GO), cwd=node.folder) as consumer:
            assert next_line(consumer) == b"began\n"
            assert unconfirmed(node, "job") == b"a\n"
            with running(reader) as late:
                assert next_line(late) == b"a\n"
            (node.folder / "go").touch()
            assert consumer.wait(patience(60)) == 0
        store(node, b"b\n")
        assert [next_line(over_http), next_line(verb)] == [b"b\n", b"b\n"]
    assert unconfirmed(node, "job") == b"b\n"


def test_a_script_keeps_its_lease_between_commands_and_over_a_restart(net):
    node = start(net)
    store(node, b"a\n")
    [(early, _)] = batches(output(node, "read", *JOB, "--lease", "one"))
    store(node, b"b\n")
    node.kill(mid_flight=True)
    node.start()
    assert events(node, "confirm", *JOB, "--lease", "two", early).returncode == 4
    output(node, "release", *JOB, "--lease", "two")
    with running(command_line(node, "read", *JOB, "--after", early, "--wait", "5m")) as waiting:
        assert b"waiting" in waiting.stderr.readline()
        output(node, "confirm", *JOB, "--lease", "one", "end")
        output(node, "release", *JOB, "--lease", "one")
        lines, errors = waiting.communicate(timeout=patience(30))
        assert (waiting.returncode, lines) == (4, b"") and b"--after is outdated" in errors
    assert output(node, "read", *JOB, "--wait", "0") == b""
