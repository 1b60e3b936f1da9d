"""`config apply`, `rollback` and `restore` for a node that `posthouse run` has started, and reloads through links."""
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess

from harness import mqtt, toml_text
from harness.containers import project
from harness.disks import needs_root
from harness.waiting import eventually, holds_for, patience, wait_until
import pytest

SECONDS = 60
NOBODY = 65534


def run(node, *arguments, given=b"", user=None):
    """Runs a verb without any program in $PATH, so that the systemd of this machine is out of reach."""
    return subprocess.run([node.program, *arguments, "-c", node.config_path], input=given, capture_output=True, user=user,
                          env={**os.environ, "PATH": "/nonexistent"}, timeout=patience(2 * SECONDS))


def config(node, *arguments, text="", **options):
    """Returns the exit code and the document."""
    done = run(node, "config", *arguments, "--json", given=text.encode(), **options)
    print(done)
    return done.returncode, json.loads(done.stdout)


def changed(node, /, **tables):
    return toml_text.document({**node.tables, **tables})


def with_workers(node, count):
    """Returns a configuration that needs a restart."""
    return changed(node, broker={**node.tables["broker"], "workers": count})


def states(node):
    return [row["state"] for row in config(node, "history")[1]["data"]]


def starts(node):
    return node.log().count("posthouse_ready")


def answers(port):
    with contextlib.closing(mqtt.Client(port)) as client:
        return client.connack[1] == 0


def timers(node):
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if f"--config={node.config_path}".encode() in path.read_bytes():
                found.append(path.parent)
    return found


@pytest.fixture
def node(net):
    return net.node("gw", listener=True).start()


def test_a_live_change_keeps_clients_and_a_restart_keeps_process_and_data(node):
    first = node.config_path.read_text()
    with contextlib.closing(mqtt.Client(node.mqtt_port, "stays")) as client:
        code, done = config(node, "apply", "--no-confirm", text=changed(node, log={"level": "debug"}))
        assert (code, done["live"], done["restart"], starts(node)) == (0, ["log.level"], [], 1)
        client.publish("kept", b"over restarts", qos=1, retain=True)
    code, done = config(node, "apply", "--no-confirm", text=with_workers(node, 3))
    assert (code, done["restart"]) == (0, ["broker.workers"]) and "broker_sized workers=3" in node.log()
    assert config(node, "rollback", "1")[0] == 0 and node.config_path.read_text() == first
    assert starts(node) == 3 and node.status()["pid"] == node.pid and node.log().count("posthouse_stopped clean=true") == 2
    with contextlib.closing(mqtt.Client(node.mqtt_port)) as client:
        client.subscribe("kept", 1)
        assert wait_until(client.payloads, SECONDS) == [b"over restarts"]
    wait_until(lambda: not timers(node), SECONDS)
    node.stop()


def test_restarts_leave_no_descriptor_and_no_thread(node):
    def held():
        """Leaves out LevelDB's tables, whose number depends on its compactions."""
        files = [os.path.realpath(path) for path in pathlib.Path(f"/proc/{node.pid}/fd").iterdir()]
        return sum(".ldb" not in name for name in files), len(os.listdir(f"/proc/{node.pid}/task"))

    def restart_twice():
        for count in (1, 2):
            assert config(node, "apply", "--no-confirm", text=with_workers(node, count))[0] == 0

    for _ in range(3):  # the first compaction starts the one thread that LevelDB has for the process
        restart_twice()
    before = held()
    for _ in range(5):
        restart_twice()
    wait_until(lambda: all(now <= then for now, then in zip(held(), before)), SECONDS, lambda: f"{before}, now {held()}")


@pytest.mark.parametrize("fault", ["directory", "port"])
def test_a_node_that_does_not_start_runs_the_previous_revision(net, node, fault):
    first = node.config_path.read_text()
    with socket.create_server(("127.0.0.1", net.ports.take())) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        text, place = {
            "directory": (changed(node, node={"name": "gw", "data_dir": "/proc/no-such-directory"}), "no-such-directory"),
            "port": (changed(node, node={**node.tables["node"], "site": "other"}, listener=[{"bind": address}]), address)}[fault]
        code, done = config(node, "apply", "--no-confirm", text=text)
    assert code == 3 and place in done["error"]
    assert node.config_path.read_text() == first and states(node) == ["applied", "failed"] and answers(node.mqtt_port)
    node.stop()


@pytest.mark.parametrize("restarts", [False, True])
def test_the_timer_takes_back_an_unconfirmed_change(node, restarts):
    first = node.config_path.read_text()
    text = with_workers(node, 3) if restarts else changed(node, log={"level": "debug"})
    assert config(node, "apply", "--confirm", "5s", text=text)[1]["state"] == "pending"
    wait_until(lambda: states(node) == ["applied", "reverted"], SECONDS, step=0.5)
    assert node.config_path.read_text() == first and starts(node) == (3 if restarts else 1)
    assert config(node, "diff", text=first)[1] == {"schema": 1, "live": [], "restart": [], "queues": []}


def test_the_start_after_a_kill_takes_back_only_an_unconfirmed_change(node):
    confirmed = with_workers(node, 3)
    assert config(node, "apply", "--confirm", "1h", text=confirmed)[0] == 0 and timers(node)
    assert config(node, "confirm")[0] == 0
    wait_until(lambda: not timers(node), SECONDS)
    assert config(node, "apply", "--confirm", "1h", text=with_workers(node, 4))[0] == 0
    assert run(node, "run").returncode == 1 and states(node)[-1] == "pending"  # a second process changes nothing
    node.kill(mid_flight=True)
    node.start()
    assert node.config_path.read_text() == confirmed and "broker_sized workers=3" in node.log()
    assert states(node) == ["applied", "applied", "reverted"]
    wait_until(lambda: not timers(node), SECONDS)


def test_sigterm_during_a_restart_ends_the_process(node):
    node.freeze(mid_flight=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as control:
        folder = node.folder.stat()
        control.connect(f"\0posthouse/{folder.st_dev:x}/{folder.st_ino:x}/posthouse.toml")
        control.send(b"restart")
        node.thaw()
        node.wait_log("restart_requested")
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(patience(SECONDS)) in (0, -signal.SIGTERM)  # the latter between two incarnations


def test_restore_replaces_the_users_and_restarts_the_node(node):
    assert run(node, "users", "add", "saved", "-p", "secret").returncode == 0
    backup = run(node, "backup").stdout
    assert run(node, "users", "add", "later", "-p", "secret").returncode == 0
    done = run(node, "restore", "--no-confirm", given=backup)
    assert done.returncode == 0, done
    users = run(node, "users", "list").stdout
    assert b"saved" in users and b"later" not in users and starts(node) == 2


def test_a_core_restarts_with_its_etcd_and_stays_a_member(make_cluster):
    cluster = make_cluster("abc", etcd=True)
    core, *_ = cluster.start()
    core.must("users", "add", "before", "-p", "secret")
    done = run(core, "config", "apply", "--no-confirm", given=with_workers(core, 3).encode())
    assert done.returncode == 0 and starts(core) == 2, done
    cluster.wait_members()
    core.must("users", "add", "after", "-p", "secret")
    assert sorted(row["username"] for row in core.must("users", "list")["data"]) == ["after", "before"]
    assert core.log().count("etcd_started") == 2


def test_events_that_wait_during_a_restart_arrive_once(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far], listener=True).start()
    (edge.source_dir / "clicks.log").write_text("first\nsecond\n")
    wait_until(edge.waiting, SECONDS)
    assert config(edge, "apply", "--no-confirm", text=with_workers(edge, 3))[0] == 0
    far.start()
    edge.wait_idle(SECONDS, flush=False)

    @eventually
    def _():
        assert edge.route("all")["delivered"] == 2
    assert starts(edge) == 2  # once


def test_without_a_node_nothing_changes(node):
    node.stop()
    first = node.config_path.read_text()
    code, done = config(node, "apply", text=with_workers(node, 3))
    assert code == 1 and node.config_path.read_text() == first
    assert ("systemd-run" if os.path.exists("/run/systemd/system") else "start it with `posthouse run`") in done["error"]


@needs_root
def test_root_changes_a_file_that_the_user_of_the_node_may_only_read(open_net):
    node = open_net.node("gw", listener=True, user=NOBODY, api={"socket": open_net.folder / "gw/data/api.sock"})
    os.chown(node.folder, 0, 0)
    first = node.start().config_path.read_text()
    assert config(node, "apply", "--confirm", "5s", text=with_workers(node, 3))[0] == 0
    wait_until(lambda: states(node) == ["applied", "reverted"], SECONDS, step=0.5)
    assert node.config_path.read_text() == first and starts(node) == 3


@needs_root
def test_another_user_cannot_restart_the_node(open_net):
    node = open_net.node("gw", listener=True).start()
    node.folder.chmod(0o777)
    assert config(node, "apply", "--no-confirm", text=with_workers(node, 3), user=NOBODY)[0] == 1
    folder = node.folder.stat()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as control:
        os.seteuid(NOBODY)
        try:
            control.connect(f"\0posthouse/{folder.st_dev:x}/{folder.st_ino:x}/posthouse.toml")
        finally:
            os.seteuid(0)
        control.settimeout(patience(SECONDS))
        assert control.recv(100) == b""
    assert starts(node) == 1


def mounted(net):
    node = net.node("mounted", listener=True)
    node.config_path = node.folder / "etc/posthouse.toml"
    project(node.folder / "etc", {"posthouse.toml": changed(node)})
    return node


def reloads(node):
    return node.status()["configuration"]["reloads"]


def test_a_file_that_is_replaced_through_a_link_is_reloaded(net):
    node, port = mounted(net).start(), net.ports.take()
    project(node.folder / "etc", {"posthouse.toml": "[nodes]\n"})
    node.wait_log("reload_refused", SECONDS)
    assert answers(node.mqtt_port)
    project(node.folder / "etc", {"posthouse.toml": changed(node, listener=[{"name": "plain", "bind": f"127.0.0.1:{port}"}])})
    node.wait_log("configuration_reloaded", SECONDS)
    assert answers(port)

    @eventually
    def _():
        assert reloads(node) == 2


def test_an_edit_reloads_nothing_and_neither_does_a_link_under_systemd(net, node):
    linked = mounted(net)
    linked.launch(NOTIFY_SOCKET=str(linked.folder / "notify")).wait_ready()
    project(linked.folder / "etc", {"posthouse.toml": changed(linked, log={"level": "debug"})})
    node.config_path.write_text(changed(node, log={"level": "debug"}))
    subprocess.run(["sed", "-i", "s/debug/warn/", node.config_path], check=True)
    holds_for(lambda: reloads(node) == reloads(linked) == 0, 3)
