"""`posthouse config`: revisions, confirmation and reversal, with a real node as the service."""
import fcntl
import json
import pathlib
import signal
import subprocess
import time

from harness import mqtt
from harness.waiting import patience, wait_until

KILLS, KILLS_SHORT = 100, 12


def test_apply_confirm_and_rollback(gateway):
    gateway.start()
    first = gateway.file.read_text()
    fresh = gateway.listener()
    code, done = gateway.run("apply", text=fresh)
    assert code == 0 and done["state"] == "pending" and done["confirm_until"].endswith("Z")
    assert done["live"] == ['listener "plain"'] and gateway.answers(fresh)
    assert gateway.run("apply", text=first)[0] == 5
    assert gateway.run("confirm")[0] == 0
    assert gateway.systemd.timers() == []
    assert gateway.run("apply", "--base", "1", "--no-confirm", text=first)[0] == 4
    assert gateway.run("apply", "--base", "2", "--no-confirm", text="")[0] == 2
    assert gateway.run("apply", "--base", "2", "--no-confirm", text="[nodes]\n")[0] == 2
    assert gateway.file.read_text() == fresh
    code, done = gateway.run("rollback")
    assert code == 0 and done["revision"] == 3
    assert gateway.file.read_text() == first and gateway.answers(first)
    rows = gateway.revisions()
    assert [row["state"] for row in rows.values()] == ["applied"] * 3 and rows[3]["current"]
    assert rows[3]["origin"] == "rollback to 1"


def line_up(gateway, texts, then=lambda applies: None):
    """Starts an apply for each text while the lock is held, so that all of them wait, in a known order."""
    def waits(process):
        assert process.poll() is None, process.communicate()
        try:
            return any("OFDLCK" in path.read_text() for path in pathlib.Path(f"/proc/{process.pid}/fdinfo").iterdir())
        except FileNotFoundError:
            return False

    applies = []
    (gateway.directory / "revisions").mkdir(exist_ok=True)
    with open(gateway.directory / "revisions/lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for number, text in enumerate(texts):
            path = gateway.directory.parent / f"{number}.toml"
            path.write_text(text)
            applies.append(subprocess.Popen(gateway.command("apply", str(path)), stdout=subprocess.PIPE, text=True,
                                            env=gateway.environment))
            wait_until(lambda: waits(applies[-1]), 60)
        then(applies)
    return applies


def result_of(apply):
    output = apply.communicate(timeout=patience(240))[0]
    return apply.returncode, json.loads(output)


def test_twenty_applies_take_turns_and_each_gets_its_own_result(gateway):
    gateway.start()
    texts = [gateway.listener() for _ in range(20)]  # the port is the marker
    texts[5] += "[nodes]\n"
    texts[11] = gateway.text(node={"name": "gw", "data_dir": "/proc/no-such-directory"})
    results = [result_of(apply) for apply in line_up(gateway, texts)]
    assert [code for code, _ in results] == [{5: 2, 11: 3}.get(number, 0) for number in range(20)], results
    previous = 1
    for text, (code, done) in zip(texts, results):
        if code == 0:
            assert done["previous"] == previous, results
            previous = done["revision"]
            assert (gateway.directory / f"revisions/{previous}.toml").read_text() == text
    assert gateway.file.read_text() == texts[-1] and gateway.answers(texts[-1])
    assert gateway.systemd.timers() == []


def test_a_killed_or_stopped_apply_does_not_block_later_ones(gateway):
    gateway.start()
    texts = [gateway.listener() for _ in range(3)]
    killed, stopped, last = line_up(gateway, texts, lambda applies: (applies[0].kill(), applies[1].send_signal(signal.SIGSTOP)))
    try:
        assert result_of(last)[0] == 0 and gateway.answers(texts[2])
    finally:
        for apply in (killed, stopped):
            apply.kill()
            apply.communicate()


def test_live_change_keeps_connections(gateway):
    gateway.start()
    client = mqtt.Client(int(gateway.tables["listener"][0]["bind"].rsplit(":", 1)[1]), "stays")
    pid = gateway.systemd.pid()
    code, done = gateway.run("apply", "--no-confirm", text=gateway.text(log={"level": "debug"}))
    assert code == 0 and done["live"] == ["log.level"] and done["restart"] == []
    client.subscribe("x", 1)
    assert gateway.systemd.pid() == pid
    client.close()


def test_unconfirmed_change_reverts(gateway):
    gateway.start()
    first = gateway.file.read_text()
    code, done = gateway.run("apply", "--confirm", "5s", text=gateway.listener())
    assert code == 0 and done["state"] == "pending"
    wait_until(lambda: gateway.file.read_text() == first, 30)
    wait_until(lambda: gateway.revisions()[2]["state"] == "reverted", 30)
    assert gateway.answers(first)
    wait_until(lambda: gateway.run("confirm")[0] == 1, 30, "the reversal ends, and nothing waits for confirmation")


def test_node_that_does_not_start_runs_the_previous_revision(gateway):
    gateway.start()
    first = gateway.file.read_text()
    bad = gateway.text(node={"name": "gw", "data_dir": "/proc/no-such-directory"})
    code, done = gateway.run("apply", "--no-confirm", text=bad)
    assert code == 3 and "no-such-directory" in done["error"]
    assert gateway.file.read_text() == first and gateway.answers(first)
    assert gateway.revisions()[2]["state"] == "failed"
    assert gateway.systemd.timers() == []


def test_reboot_reverts_and_an_older_version_gets_its_own_revision(gateway):
    gateway.start()
    first = gateway.file.read_text()
    second = gateway.listener()
    assert gateway.run("apply", "--confirm", "1h", text=second)[0] == 0
    gateway.systemd.end()
    assert gateway.run("revert", "--boot")[0] == 0
    assert gateway.file.read_text() == first
    assert gateway.systemd.restart() == 0
    assert gateway.run("apply", "--no-confirm", text=second)[0] == 0
    # The third revision was made by a newer version, which has booted last.
    state = gateway.directory / "revisions/state.json"
    document = json.loads(state.read_text())
    document["version"] = document["revisions"][-1]["version"] = "99.0"
    state.write_text(json.dumps(document))
    gateway.systemd.end()
    assert gateway.run("revert", "--boot")[0] == 0
    assert gateway.file.read_text() == first
    assert gateway.revisions()[1]["current"]


def test_edited_file_becomes_a_revision(gateway):
    gateway.start()
    assert gateway.run("apply", "--no-confirm", text=gateway.text(log={"level": "warn"}))[0] == 0
    edited = gateway.text(log={"level": "error"})
    gateway.file.write_text(edited)
    assert gateway.run("apply", "--base", "2", "--no-confirm", text=gateway.text())[0] == 4
    assert gateway.run("apply", "--no-confirm", text=gateway.text())[0] == 0
    assert gateway.run("rollback", "3")[0] == 0
    assert gateway.file.read_text() == edited


def test_rollback_of_a_broken_edit_restarts_nothing(gateway):
    gateway.start()
    used = gateway.text(log={"level": "warn"})
    assert gateway.run("apply", "--no-confirm", text=used)[0] == 0
    pid = gateway.systemd.pid()
    gateway.file.write_text(used + '[agent]\ndirr = "/x"\n')
    code, done = gateway.run("rollback")
    assert code == 0 and done["live"] == done["restart"] == []
    assert gateway.file.read_text() == used and gateway.systemd.pid() == pid
    assert [row["state"] for row in gateway.revisions().values()] == ["applied", "applied", "unused", "applied"]


def test_a_change_returns_to_an_edit_that_the_node_uses(gateway):
    gateway.start()
    assert gateway.run("apply", "--no-confirm", text=gateway.text(log={"level": "warn"}))[0] == 0
    edited = gateway.text(log={"level": "error"})
    gateway.file.write_text(edited)
    assert gateway.systemd.run("systemctl", ["reload", "posthouse.service"]) == 0
    wait_until(lambda: gateway.status()["configuration"]["reloads"] == 2, 30)
    assert gateway.run("apply", "--confirm", "1h", text=gateway.text())[1]["previous"] == 3
    assert gateway.run("revert")[0] == 0
    assert gateway.file.read_text() == edited and gateway.revisions()[3]["state"] == "applied"


def test_default_values_are_no_change(gateway):
    gateway.start()
    pid = gateway.systemd.pid()
    text = gateway.text(broker={"workers": 0}, log={"level": "info"})
    for verb in (["diff"], ["apply", "--no-confirm"]):
        code, done = gateway.run(*verb, text=text)
        assert code == 0 and done["live"] == done["restart"] == []
    assert gateway.systemd.pid() == pid


def test_killed_apply_leaves_the_old_or_the_new_configuration(gateway, rng, full):
    gateway.start()
    texts = [gateway.file.read_text(), gateway.listener()]
    begun = time.monotonic()
    assert gateway.run("apply", "--no-confirm", text=texts[1])[0] == 0
    whole = time.monotonic() - begun
    seen, wanted = set(), {(False, False), (True, False)}
    for number in range(KILLS):
        if not full and number >= KILLS_SHORT and wanted <= seen:
            break
        old = gateway.file.read_text()
        new = texts[texts.index(old) ^ 1]
        apply = subprocess.Popen(gateway.command("apply", "--no-confirm"), stdin=subprocess.PIPE, text=True,
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=gateway.environment)
        apply.stdin.write(new)
        apply.stdin.close()
        time.sleep(rng.uniform(0, whole))
        apply.kill()
        apply.wait()
        found = gateway.file.read_text()
        assert found in (old, new), number
        seen.add((found == new, apply.returncode == 0))
        # As after a power cut at this moment: boot, then start.
        gateway.systemd.end()
        assert gateway.run("revert", "--boot")[0] == 0
        assert gateway.file.read_text() in (old, new), number
        assert gateway.systemd.restart() == 0, gateway.systemd.log()[-3000:]
    assert wanted <= seen, seen
    assert gateway.answers(gateway.file.read_text())
