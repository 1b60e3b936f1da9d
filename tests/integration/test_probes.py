"""`tap`, `trace`, `selftest` and `log level`, with real nodes."""
import json
import select
import signal
import subprocess

import pytest
from harness import readers, wire
from harness.node import UnixConnection
from harness.transports import open_tcp, read
from harness.waiting import patience, wait_until
from harness.writers import append, append_lines

SECONDS = 20


class Command:
    """A command that prints lines until it ends, or until the test ends it."""

    def __init__(self, node, *arguments):
        self.process = subprocess.Popen([str(node.program), *arguments, "-c", str(node.config_path)],
                                        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def line(self):
        return self.process.stdout.readline()

    def end(self):
        """Returns the exit code and the rest of the output."""
        out, error = self.process.communicate(timeout=patience(SECONDS))
        return self.process.returncode, out, error


def ask(node, *arguments):
    return node.command(*arguments, "-c", str(node.config_path), seconds=60)


@pytest.fixture
def line_of_nodes(net):
    """An edge with files and MQTT clients, a relay, and a receiver with files."""
    far = net.receiver("far")
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay], listener=True,
                    routes=[{"name": "all", "to": ["next"]}, {"name": "sensors", "topics": ["sensors/#"], "to": ["next"]}])
    net.start()
    return edge, relay, far


# --- selftest

def test_selftest_reaches_the_end_and_leaves_no_trace(line_of_nodes, net):
    edge, relay, far = line_of_nodes
    append_lines(edge.source_dir / "clicks/1.log", "a", 0, 3)
    net.wait_drained()
    before = [one.status() for one in line_of_nodes]
    done = ask(edge, "selftest")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count("stored at the end of the path") == 2 and "2 of 2 paths work" in done.stdout, done.stdout
    rows = json.loads(ask(edge, "selftest", "--json").stdout)["data"]
    assert {(row["route"], row["ok"]) for row in rows} == {("all", True), ("sensors", True)}
    assert all(row["stored_seconds"] <= row["accepted_seconds"] <= row["arrived_seconds"] for row in rows), rows
    for one, old in zip(line_of_nodes, before):
        assert one.status()["routes"] == old["routes"], one.name
        one.balanced()
        assert ask(one, "audit").returncode == 0
        assert one.status().get("gaps", []) == []
    assert len(readers.lines(far.events_dir, "clicks")) == 3
    assert [path.name for path in far.events_dir.iterdir() if not path.name.startswith(".")] == ["clicks"]
    assert ask(far, "selftest").returncode == 0, "a path that ends at the files of the node"
    net.stop()


def test_selftest_names_the_cause_of_a_broken_path(line_of_nodes, net):
    edge, relay, far = line_of_nodes
    assert ask(edge, "selftest").returncode == 0
    far.stop()
    done = ask(edge, "selftest", "--for", "2s")
    assert done.returncode == 1 and "run the test on that node" in done.stdout, done.stdout
    done = ask(relay, "selftest", "--for", "2s")
    assert done.returncode == 1 and far.link in done.stdout and "refused" in done.stdout, done.stdout
    relay.stop()
    done = ask(edge, "selftest", "--for", "2s")
    assert done.returncode == 1 and relay.link in done.stdout and "accepted by" not in done.stdout, done.stdout
    far.start()
    relay.start()
    wait_until(lambda: ask(edge, "selftest", "--for", "5s").returncode == 0, 60)
    net.stop()


# --- tap

def test_tap_shows_lines_and_messages(line_of_nodes, net):
    edge, relay, far = line_of_nodes
    for node, route, source in ((edge, "all", "lines"), (relay, "all", "lines"), (far, "all", "lines"), (edge, "sensors", "mqtt")):
        tap = Command(node, "tap", route, "--count", "2", "--for", "60s")
        number = 0

        def produce():
            nonlocal number
            number += 1
            if source == "lines":
                append(edge.source_dir / "clicks/1.log", b"click\n")
            else:
                subprocess.run(["mosquitto_pub", "-p", str(edge.mqtt_port), "-t", "sensors/a", "-m", "21", "-q", "1"], check=True)
            return tap.process.poll() is not None

        wait_until(produce, SECONDS)
        code, out, error = tap.end()
        assert code == 0 and len(out.splitlines()) == 2, (node.name, route, out, error)
        assert (" clicks: click" if source == "lines" else " sensors sensors/a: 21") in out
    done = ask(edge, "tap", "unknown")
    assert done.returncode == 1 and "no such route" in done.stderr
    net.stop()


def test_a_stopped_terminal_does_not_delay_the_route(line_of_nodes, net):
    edge, relay, far = line_of_nodes
    tap = Command(relay, "tap", "all", "--json", "--rate", "10000")

    def active():
        append(edge.source_dir / "clicks/0.log", b"click\n")
        return select.select([tap.process.stdout], [], [], 0.1)[0]

    wait_until(active, SECONDS)
    tap.process.send_signal(signal.SIGSTOP)
    append_lines(edge.source_dir / "clicks/1.log", "a", 0, 20_000)
    net.wait_drained(flush=False)
    tap.process.send_signal(signal.SIGCONT)
    tap.process.kill()
    tap.end()
    assert sum(line.startswith(b"a ") for line in readers.lines(far.events_dir, "clicks")) == 20_000
    net.stop()


# --- trace

def test_trace_shows_one_client_without_secrets(net):
    node = net.node("gw", listener=True, broker={"workers": 2}).start()
    log = ask(node, "trace", "nobody", "--for", "1s")
    assert log.returncode == 1 and "no packet" in log.stderr, "an unknown client"

    trace = Command(node, "trace", "meter", "--for", "60s", "--log")
    login = wire.connect(4, "meter", user="u", password="top-secret")
    lines = []

    def traced():
        with open_tcp(node.mqtt_port) as client:
            client.sendall(login)
            read(client, 4)
        with open_tcp(node.mqtt_port) as client:
            client.sendall(wire.connect(4, "meter") + b"\xc0\x00")
            read(client, 6)
        with open_tcp(node.mqtt_port) as other:
            other.sendall(wire.connect(4, "other"))
            read(other, 4)
        return "packet=pingresp" in node.log()

    wait_until(traced, SECONDS)
    traced()  # the trace may have begun in the middle of the last round
    while sum("pingresp" in one for one in lines) < 2:
        lines.append(trace.line())
    trace.process.kill()
    trace.end()
    shown = "".join(lines)
    for part in ("meter > connect", "password_bytes=10", "meter < connack reason=success", "meter > pingreq"):
        assert part in shown, shown
    assert "other" not in shown and "top-secret" not in shown + node.log()
    net.stop()


@pytest.mark.parametrize("path", ["/trace/packets?clientid=meter", "/routes/sensors/tap"])
def test_the_limit_of_eight_counts_only_callers_that_are_connected(line_of_nodes, path):
    def begin():
        api = UnixConnection(line_of_nodes[0].tables["api"]["socket"], patience(SECONDS))
        api.request("POST", "/api/v5" + path)
        return api, api.getresponse()

    active = [begin() for _ in range(8)]
    assert [response.status for _, response in [*active, begin()]] == [200] * 8 + [429]
    for _ in range(3):
        for end in active.pop():
            end.close()
        active.append(begin())
        assert active[-1][1].status == 200


# --- log level

def test_the_log_level_returns(net):
    node = net.node("gw", listener=True).start()
    assert ask(node, "log", "level").stdout == "info\n"
    assert ask(node, "log", "level", "debug", "--for", "1s").stdout.startswith("debug until ")
    wait_until(lambda: ask(node, "log", "level").stdout == "info\n", SECONDS)
    node.wait_log("log_level_restored level=info")
    assert ask(node, "log", "level", "loud").returncode == 2
    net.stop()
