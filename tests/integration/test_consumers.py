"""`posthouse events`: consumers read stored events on the machine, over HTTP and with the forced command of SSH keys."""
import contextlib
import datetime
import json
import os
import socket
import subprocess

import pytest
from harness import readers, writers
from harness.api import Api, add_key
from harness.consuming import (alarms, batches, command_line, consumer_key, curl, events, next_line, numbered, output, reload,
                               row_of, running, start, store, unconfirmed, wait_closed)
from harness.node import UnixConnection
from harness.pki import Authority
from harness.waiting import eventually, holds_for, patience, wait_until

MIB = 1024 * 1024


@pytest.mark.parametrize("compress", ["none", "gzip", "zstd"])
def test_only_a_confirmation_advances_a_consumer_and_it_survives_a_kill(net, compress):
    node = start(net, {"compress": compress})
    written = numbered(0, 70_000)
    store(node, written)
    assert output(node, "read", "clicks") == written
    first = batches(output(node, "read", "clicks", "--consumer", "billing"))
    assert b"".join(lines for _, lines in first) == unconfirmed(node, "billing") == written
    assert len(first) > 10 and [position for position, _ in first] == sorted({position for position, _ in first})
    assert output(node, "confirm", "clicks", "--consumer", "billing", first[4][0]) == b""
    node.kill(mid_flight=True)
    node.start()
    output(node, "confirm", "clicks", "--consumer", "billing", first[1][0])
    assert unconfirmed(node, "billing") == b"".join(lines for _, lines in first[5:])
    assert output(node, "read", "clicks", "--after", first[7][0]) == b"".join(lines for _, lines in first[8:])
    wait_until(lambda: row_of(node, "billing")["lag_bytes"] > 0, 70)

    @eventually
    def _():
        assert "billing" in node.command("status", "-c", str(node.config_path)).stdout
    output(node, "confirm", "clicks", "--consumer", "billing", first[-1][0])
    assert unconfirmed(node, "billing") == b""
    wait_until(lambda: row_of(node, "billing")["lag_bytes"] == 0, 70)


def test_a_command_for_each_batch_misses_nothing_while_it_fails_and_the_node_is_killed(net, rng):
    node = start(net, {"chunk_max": "64KiB"})
    producer = writers.Producer(node.source_dir / "clicks", 12_000, 4000, rng)
    producer.start()
    script = 'cat > "batch-$POSTHOUSE_POSITION"; test -e failed || { touch failed; exit 3; }; rm failed'
    results = []

    def consume():
        """Keeps the batches of successful commands, and their last position, as one transaction would."""
        after = ["--after", results[-1][0]] if results else []
        done = events(node, "read", "clicks", "--consumer", "job", *after, "--exec", script)
        files = sorted(node.folder.glob("batch-*"))
        assert done.returncode == 0 or b"exit code 3" in done.stderr, done.stderr
        results.extend((path.name.removeprefix("batch-"), path.read_bytes()) for path in files[:len(files) - done.returncode])
        for path in files:
            path.unlink()
        return done.returncode == 0

    for _ in range(3):
        count = len(results)
        wait_until(lambda: (consume(), len(results) > count or not producer.is_alive())[1], 30)
        node.kill(mid_flight=True)
        node.start()
    written = producer.finish()
    net.wait_drained(written=written, flush=False)
    wait_until(consume, 60)
    readers.check_once([b"".join(lines for _, lines in results).splitlines()], written)
    assert unconfirmed(node, "job") == b""


def test_a_command_for_each_batch_ends_although_each_run_adds_events(net):
    node = start(net)
    store(node, b"first\n")
    count = " ".join(command_line(node, "read", "clicks")) + " | wc -l"
    script = f"""cat; before=$({count}); echo more >> {node.source_dir}/clicks/a.log
                 for attempt in $(seq 300); do [ $({count}) -gt $before ] && break; sleep 0.1; done"""
    assert output(node, "read", "clicks", "--consumer", "job", "--exec", script) == b"first\n"
    assert unconfirmed(node, "job") == b"more\n"


def test_a_follower_gets_new_events_over_a_reload_and_notices_the_end_of_the_node(net):
    node = start(net)
    with running(command_line(node, "read", "clicks", "--follow", "--json")) as follower:
        store(node, b'{"position": "forged"}\n\xff\n')
        assert json.loads(next_line(follower))["events"] == ['{"position": "forged"}', {"base64": "/w=="}]
        node.tables["receiver"]["category"][0]["compress"] = "zstd"
        reload(node)
        store(node, b"second\n")
        assert json.loads(next_line(follower))["events"] == ["second"]
        node.stop()
        assert follower.wait(patience(30)) == 1


def test_a_follower_ends_with_an_error_if_a_reload_moves_the_directory(net):
    node = start(net)
    store(node, b"a\n")
    with running(command_line(node, "read", "clicks", "--follow")) as follower:
        assert next_line(follower) == b"a\n"
        node.tables["receiver"]["dir"] = node.folder / "moved"
        reload(node)
        assert follower.wait(patience(30)) == 1 and b"a reload has changed" in follower.stderr.read()


def test_a_line_that_is_longer_than_a_write_arrives_whole(net):
    node = start(net)
    written = b"a\n" + b"x" * (MIB - 1) + b"\nb\n"
    store(node, written)
    assert output(node, "read", "clicks") == written


def test_times_select_chunks(net):
    node = start(net, {"chunk_interval": "1s"})
    for hour in (1, 2, 3):
        store(node, b"hour %d\n" % hour)
        wait_closed(node)
        time = datetime.datetime(2026, 1, 1, hour, tzinfo=datetime.timezone.utc).timestamp()
        os.utime([path for path in readers.chunks(node.events_dir, "clicks") if path.stat().st_size][-1], (time, time))
    assert output(node, "read", "clicks", "--since", "2026-01-01T01:30:00Z", "--until", "2026-01-01T02:30:00Z") == b"hour 2\n"
    assert output(node, "read", "clicks", "--since", "1h") == b""


def test_a_range_depends_neither_on_later_settings_nor_on_a_copy_of_the_files(net):
    node = start(net, {"chunk_interval": "1h"})
    store(node, b"early\n")
    between = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(seconds=1)
    wait_until(lambda: (datetime.datetime.now(datetime.timezone.utc) - between).total_seconds() > 1.1, 30)
    store(node, b"same chunk\n")
    node.restart()
    store(node, b"late\n")
    for change in ({"chunk_interval": "1s"}, {"chunk_interval": "1h"}, {"mode": "plain", "chunk_interval": None}):
        node.tables["receiver"]["category"][0].update(change)
        reload(node)
        assert output(node, "read", "clicks", "--until", f"{between:%Y-%m-%dT%H:%M:%SZ}") == b"early\nsame chunk\n", change
        for path in readers.chunks(node.events_dir, "clicks"):
            os.utime(path, (between.timestamp() + 86_400,) * 2)


def test_mistakes_are_refused_with_their_reason(net):
    node = start(net)
    store(node, b"a\n")
    store(node, b"b\n", "views")
    position = batches(output(node, "read", "views", "--format", "batches"))[0][0]
    for arguments, code, text in [
            (("confirm", "clicks", "--consumer", "x", position), 2, "another node or category"),
            (("confirm", "views", "--consumer", "x", "9" + position[1:]), 2, "behind the last stored event"),
            (("confirm", "views", "--consumer", "x", position[:-1]), 2, "no position"),
            (("confirm", "views", "--consumer", "typo", position), 1, "no consumer typo"),
            (("read", "viewz"), 0, "viewz has no stored events"),
            (("read", "views", "--consumer", "a b"), 2, "letters, digits"),
            (("read", "views", "--consumer", ""), 2, "empty"),
            (("read", "views", "--consumer", "x", "--since", "1h"), 2, "neither since nor until"),
            (("read", "views", "--since", "yesterday"), 2, "2026-11-30T09:00:00Z"),
            (("read", "views", "--exec", "true"), 2, "--consumer"),
            (("read", "views", "--consumer", "x", "--lease", ""), 2, "the id has"),
            (("read", "views", "--consumer", "x", "--lease-time", "5"), 2, "1s to 24h"),
            (("read", "../data"), 2, "category"),
            (("download", "views", "../../posthouse.toml"), 1, "no such chunk"),
            (("forget", "views", "--consumer", "x"), 1, "no consumer x"),
            (("replay", "views", "--since", "1h", "--to", "nowhere"), 1, "has the target nowhere"),
            (("replay", "views", "--since", "1h", "--to", "files"), 2, "have these events")]:
        done = events(node, *arguments)
        assert (done.returncode, done.stdout) == (code, b"") and text in done.stderr.decode(), (arguments, done.stderr)
    assert node.status()["consumers"] == []
    assert [b"is new" in events(node, "read", "views", "--consumer", "x").stderr for _ in range(2)] == [True, False]
    assert json.loads(output(node, "consumers", "--json"))["data"][0]["lag_bytes"] == 2


def test_a_damaged_chunk_is_reported_and_does_not_stop_the_consumer(net):
    node = start(net, {"compress": "gzip", "chunk_interval": "1s"})
    store(node, b"a\n")
    wait_closed(node)
    damaged = min(node.events_dir.glob("clicks/*.gz"))
    damaged.write_bytes(b"\0" * damaged.stat().st_size)
    store(node, b"b\n")
    done = events(node, "read", "clicks")
    assert (done.returncode, done.stdout) == (1, b"b\n") and damaged.name.encode() in done.stderr
    assert node.status()["files"]["damaged_chunks"] == 1


def test_retention_keeps_unconfirmed_events_up_to_the_limit_and_reports_a_loss(net):
    node = start(net, {"chunk_max": "256KiB", "chunk_interval": "1s"}, retain_age="1s", consumer_lag_max="1MiB")
    output(node, "confirm", "clicks", "--consumer", "slow", "end")
    store(node, numbered(0, 7000))
    store(node, b"unread\n", "views")
    wait_until(lambda: node.status()["files"]["expired_chunks"] == 1 and "consumer_lagging" in alarms(node), 70)
    assert output(node, "read", "views") == b"" and unconfirmed(node, "slow") == numbered(0, 7000)
    store(node, numbered(7000, 13_000))
    wait_until(lambda: row_of(node, "slow")["missed_bytes"] >= 2_000_000 - MIB, 70)
    assert events(node, "read", "clicks", "--consumer", "slow", "--fail-on-gap").returncode == 3
    done = events(node, "read", "clicks", "--consumer", "slow", "--format", "lines")
    assert b"retention has deleted" in done.stderr and "consumer_missed_events" in alarms(node)
    assert done.stdout == numbered(0, 20_000)[row_of(node, "slow")["missed_bytes"]:]
    audit = json.loads(node.command("audit", "--json", "-c", str(node.config_path)).stdout)
    assert audit["consumers"][0]["missed_bytes"] == 2_000_000 - len(done.stdout)


def test_a_key_of_a_consumer_reads_its_categories_and_nothing_else(net):
    node = start(net)
    store(node, b"a\n")
    store(node, b"secret\n", "payments")
    key = consumer_key(node, "billing", "cl*", "views")
    node.restart()
    own, other = Api(node.api_port, key), Api(node.api_port, consumer_key(node, "other", "*"))
    admin, viewer = (Api(node.api_port, add_key(node, role, role)) for role in ("administrator", "viewer"))
    assert own.ask("GET", "/api/v5/events/clicks") == admin.ask("GET", "/api/v5/events/clicks") == (200, "a\n")
    assert viewer.ask("GET", "/api/v5/events/clicks")[0] == 403
    for api, category in ((own, "clicks"), (other, "payments")):
        assert api.ask("PUT", f"/api/v5/events/{category}/consumers/job", {"position": "end"})[0] == 200
    assert other.ask("PUT", "/api/v5/events/clicks/consumers/job", {"position": "end"})[0] == 403
    assert [row["category"] for row in own.get("/api/v5/consumers")["data"]] == ["clicks"]
    assert len(viewer.get("/api/v5/consumers")["data"]) == 2
    permitted = set()
    for path, operations in admin.get("/api-docs")["paths"].items():
        for method, operation in operations.items():
            if operation.get("security") != [] and own.ask(method.upper(), path.replace("{category}", "payments"))[0] != 403:
                permitted.add(path)
    assert permitted == {"/api/v5/consumers", "/api/v5/events", "/api/v5/logout", "/api/v5/search"}
    for body in ({"role": "consumer"}, {"categories": ["a"]}, {"role": "consumer", "categories": "a"}):
        assert admin.ask("POST", "/api/v5/api_key", {"name": "wrong", **body})[0] == 400, body


@pytest.mark.parametrize("change", [("DELETE", None), ("PUT", {"categories": ["views"]}), ("PUT", {"role": "viewer"})])
def test_a_stream_ends_with_the_rights_of_its_key(net, change):
    node = start(net)
    store(node, b"a\n")
    with running(curl(node, consumer_key(node, "billing", "clicks"), "/events/clicks?follow=true")) as reader:
        assert next_line(reader) == b"a\n"
        holds_for(lambda: reader.poll() is None, 1.5)
        assert node.request(change[0], "/api_key/billing", change[1]).status < 300
        assert reader.wait(patience(30)) != 0, "curl notices that the response is incomplete"


def test_a_tap_ends_with_its_key(net):
    node = start(net)
    with running(curl(node, add_key(node, "ops", "administrator"), "/routes/all/tap", "-v", "-X", "POST")) as tap:
        assert any(b"200 OK" in line for line in tap.stderr)
        assert node.request("DELETE", "/api_key/ops").status == 204
        assert tap.wait(patience(30)) != 0


def test_the_command_line_consumes_from_another_node_with_tls(net, program, tmp_path):
    authority = Authority(program, tmp_path / "pki")
    cert, key = authority.issue("dc")
    node = start(net, tls={"ca": authority.ca, "cert": cert, "key": key})
    store(node, numbered(0, 30_000))
    (node.folder / "secret").write_text(consumer_key(node, "billing", "clicks")[1] + "\n")
    remote = ["--url", f"https://127.0.0.1:{node.api_port}", "--key", "billing", "--secret-file", "secret"]
    read = ["read", "clicks", "--consumer", "job", "--exec", "cat", *remote]
    assert events(node, *read).returncode != 0, "the authority is unknown"
    assert [output(node, *read, "--ca", authority.ca) for _ in range(2)] == [numbered(0, 30_000), b""]
    with running(command_line(node, *read, "--ca", authority.ca, "--follow"), cwd=node.folder) as follower:
        for line in (b"one\n", b"two\n"):
            store(node, line)
            assert next_line(follower) == line


def test_closed_chunks_are_listed_downloaded_in_ranges_and_deleted(net):
    node = start(net, {"chunk_interval": "1s", "chunk_max": "600KiB"})
    store(node, numbered(0, 20_000))
    wait_closed(node)
    *closed, current = readers.chunks(node.events_dir, "clicks")
    listed = json.loads(output(node, "chunks", "clicks", "--json"))["data"]
    assert [(row["name"], row["bytes"]) for row in listed] == [(path.name, path.stat().st_size) for path in closed]
    page = node.request("GET", "/events/clicks/chunks?limit=1").document
    assert node.request("GET", f"/events/clicks/chunks?cursor={page['meta']['cursor']}").document["data"] == listed[1:]
    whole, key = closed[0].read_bytes(), consumer_key(node, "scribe", "clicks")
    assert output(node, "download", "clicks", closed[0].name) == whole

    def part(text):
        command = curl(node, key, f"/events/clicks/chunks/{closed[0].name}", "-r", text, "-w", "%{http_code}")
        return subprocess.run(command, capture_output=True, timeout=patience(30)).stdout
    assert [part(text) for text in ("5-299999", "-7", "9999999-")] == [whole[5:300_000] + b"206", whole[-7:] + b"206", b"416"]
    assert unconfirmed(node, "slow")
    assert b"has not confirmed" in events(node, "delete", "clicks", closed[0].name).stderr
    output(node, "forget", "clicks", "--consumer", "slow")
    assert Api(node.api_port, key).ask("DELETE", f"/api/v5/events/clicks/chunks/{closed[0].name}")[0] == 403
    assert events(node, "delete", "clicks", current.name).returncode == 1
    output(node, "delete", "clicks", closed[0].name)
    assert readers.chunks(node.events_dir, "clicks") == [*closed[1:], current]


def test_a_replay_reaches_one_target_as_new_events_and_the_audit_adds_up(net):
    far = net.receiver("far")
    node = net.node("dc", agent={}, receiver={}, upstreams={"far": [far.link]}, routes=[{"name": "all", "to": ["files", "far"]}])
    net.start()
    written = numbered(0, 30_000)
    store(node, written)
    net.wait_drained()
    far.stop()
    assert output(node, "replay", "clicks", "--since", "1h", "--to", "far") == b"30000 events queued for far\n"
    node.kill(mid_flight=True)
    far.start()
    node.start()
    net.wait_drained()
    assert output(far, "read", "clicks") == written * 2 and output(node, "read", "clicks") == written
    audit = json.loads(node.command("audit", "--json", "-c", str(node.config_path)).stdout)  # once
    assert audit["sound"] and [(row["in"], row["replayed"]) for row in audit["data"]] == [(30_000, 0), (60_000, 30_000)]
    assert node.route("all", "far")["retried"] == 0


def test_a_replay_of_envelopes_sends_their_payloads(net):
    far = net.receiver("far")
    node = net.node("dc", agent={}, receiver={}, upstreams={"far": [far.link]},
                    routes=[{"name": "kept", "categories": ["clicks"], "to": ["files"]}, {"name": "all", "to": ["far"]}])
    net.start()
    bare = b'{"time":"from before the envelopes","payload":1}\n'
    store(node, bare)
    node.tables["receiver"]["category"] = [{"match": ["clicks"], "envelope": True}]
    node.write_config()
    node.restart()
    written = (b'gr\xc3\xbcn "quoted" C:\\new\ttab\n{"a": 1.50,  "id":"x","payload":[12345678901234567890123]}\n'
               b'4.5\n\xff\xfe not UTF-8\n\n')
    store(node, written)
    assert output(node, "read", "clicks").count(b'"node_id"') == 5
    assert output(node, "replay", "clicks", "--since", "1h", "--to", "far") == b"6 events queued for far\n"
    net.wait_drained()
    assert output(far, "read", "clicks") == bare + written


def test_a_replay_waits_for_a_target_that_is_away(net):
    far = net.receiver("far")
    node = net.node("dc", receiver={}, upstreams={"far": [far.link]},
                    routes=[{"name": "up", "categories": ["other"], "to": ["far"]}, {"name": "all", "to": ["files"]}]).start()
    (node.events_dir / "clicks").mkdir()
    (node.events_dir / "clicks/clicks-2026-11-30_000001").write_bytes((b"x" * 1023 + b"\n") * 80 * 1024)
    (node.events_dir / "clicks/clicks_current").symlink_to("clicks-2026-11-30_000002")
    with running(command_line(node, "replay", "clicks", "--since", "1h", "--to", "far")) as replay:
        wait_until(lambda: node.route("up")["queued_bytes"] >= 64 * MIB, 60)
        holds_for(lambda: node.route("up")["queued_bytes"] < 66 * MIB and replay.poll() is None, 1.5)
        far.start()
        assert replay.wait(patience(60)) == 0
    net.wait_drained(flush=False)

    @eventually
    def _():
        assert far.total("delivered") == 80 * 1024


def test_readers_that_read_nothing_are_limited_and_delay_nothing(net):
    node = start(net)
    store(node, numbered(0, 100_000))
    with contextlib.ExitStack() as stack:
        for _ in range(32):
            reader = stack.enter_context(socket.socket(socket.AF_UNIX))
            reader.connect(str(node.tables["api"]["socket"]))
            reader.sendall(b"GET /api/v5/events/clicks HTTP/1.1\r\nHost: localhost\r\n\r\n")
        wait_until(lambda: node.status()["files"]["streams"] == 32, 30)
        assert node.request("GET", "/events/clicks").status == 429  # once
        store(node, b"more\n")
        holds_for(lambda: node.status()["files"]["read_events"] < 32 * 20_000, 1)
    wait_until(lambda: node.status()["files"]["streams"] == 0, 30)

    @eventually
    def _():
        assert node.status()["files"]["refused_requests"] == 1
    assert output(node, "read", "clicks").endswith(b"more\n")


def test_followers_leave_places_for_the_administrator(net):
    node = start(net)
    store(node, b"a\n")
    keys = [consumer_key(node, name, "clicks") for name in ("one", "two", "three")]
    with contextlib.ExitStack() as stack:
        commands = [curl(node, key, "/events/clicks?follow=true") for key in keys[:2] * 16]
        for command in commands + [command_line(node, "read", "clicks", "--follow")] * 4:
            assert next_line(stack.enter_context(running(command))) == b"a\n"
        assert Api(node.api_port, keys[2]).ask("GET", "/api/v5/events/clicks")[0] == 429
        assert node.request("GET", "/events/clicks?follow=true").status == 429
        assert output(node, "read", "clicks") == b"a\n"


def forced(node, name, command):
    """Returns the arguments of Popen for the forced command of a consumer's key."""
    return {"command": [node.program, "ssh", "--consumer", name, "--socket", node.data / "consumer.sock"],
            "env": {"SSH_ORIGINAL_COMMAND": command}}


def test_the_forced_command_of_a_consumer_reads_its_categories_and_nothing_else(net):
    node = start(net, system={"consumer": [{"name": "billing", "keys": [], "categories": ["clicks"]}]})
    store(node, b"a\n")
    store(node, b"secret\n", "payments")

    def ssh(command, name="billing"):
        with running(**forced(node, name, command), cwd=node.folder) as process:
            text = process.communicate(timeout=patience(30))[0]
            return process.returncode, text
    [(position, lines)] = batches(ssh("posthouse events read clicks --consumer job")[1])
    assert lines == b"a\n" and ssh(f"posthouse events confirm clicks --consumer job {position}") == (0, b"")
    for command in ("events read payments", "events read clicks --consumer new --exec 'touch ran'", "status", "config show",
                    "ssh", f"events read payments --socket {node.tables['api']['socket']}", "events delete clicks x",
                    "events read clicks --url http://127.0.0.1:1 --key a --secret-file posthouse.toml",
                    "events replay clicks --since 1h --to files"):
        code, text = ssh(command)
        assert code != 0 and text == b"", command
    assert not (node.folder / "ran").exists() and ssh("events read clicks", "unknown") == (1, b"")
    with contextlib.closing(UnixConnection(node.data / "consumer.sock", patience(30))) as api:
        api.request("GET", "/status", headers={"Posthouse-Consumer": "billing"})
        assert api.getresponse().status == 403
    with running(**forced(node, "billing", "events read clicks --follow")) as follower:
        assert next_line(follower) == b"a\n"
        del node.tables["system"]
        reload(node)
        assert follower.wait(patience(30)) == 1
