"""A node with the recorded data of the last release, and a file that has an error of safety now.
test_old_version_unsafe.py has the cases that need the program of that release."""
import shutil
import subprocess

from harness import previous
from harness.access import passwd
from harness.devices import try_connect
from harness.unsafe_file import REPAIRED, UNSAFE, boot, confines_meters, unsafe_alarms
from harness.waiting import eventually, wait_until
import pytest


@pytest.fixture
def upgraded(gateway, program, tmp_path):
    previous.unpack(previous.LAST.recordings / "site.tar.xz", tmp_path)
    gateway.tables["node"]["data_dir"] = tmp_path / "far/data"
    gateway.broker = {**UNSAFE, "authn": {"password_file": passwd(gateway.directory / "passwd", {"ann": "first"})}}
    gateway.found = gateway.text(broker=gateway.broker)
    gateway.file.write_text(gateway.found)
    assert boot(gateway, program), gateway.systemd.log()
    return gateway


def admits(gateway, password):
    confines_meters(gateway)
    client = try_connect(gateway, "ann", durable=False, user="ann", password=password)
    client.drop()
    return client.connack.reason == 0


def test_a_first_start_refuses_the_file_each_time(gateway, program):
    gateway.file.write_text(gateway.text(broker=UNSAFE))
    assert not boot(gateway, program) and not boot(gateway, program)
    assert "changes no decision" in gateway.systemd.log()


def test_a_node_that_was_never_upgraded_refuses_the_file(gateway, program):
    gateway.start().file.write_text(gateway.text(broker=UNSAFE))
    assert not boot(gateway, program)


@pytest.mark.parametrize("release", previous.CONTINUED, ids=str)
def test_each_upgrade_finds_its_own_file(gateway, program, tmp_path, release):
    """The previous release has recorded another file, at the upgrade to it."""
    previous.unpack(release.recordings / "site.tar.xz", tmp_path)
    gateway.tables["node"]["data_dir"] = tmp_path / "far/data"
    gateway.file.write_text(gateway.text(broker=UNSAFE))
    assert boot(gateway, program), gateway.systemd.log()
    gateway.file.write_text(gateway.text(broker=UNSAFE) + "# edited\n")
    assert not boot(gateway, program)


def test_the_found_file_starts_with_an_alarm_while_it_is_unchanged(upgraded, program):
    line = next(number for number, text in enumerate(upgraded.found.splitlines(), 1) if "meters/%c/#" in text)
    for _ in range(2):
        (alarm,) = wait_until(lambda: unsafe_alarms(upgraded))
        assert alarm["severity"] == "critical" and alarm["about"].startswith(f"posthouse.toml:{line}:")
        assert 'no_match = "deny"' in alarm["text"] and not confines_meters(upgraded)
        assert boot(upgraded, program)
    upgraded.file.write_text(upgraded.found + "# edited\n")
    assert not boot(upgraded, program)
    upgraded.file.write_text(upgraded.found)
    assert boot(upgraded, program)


def test_commands_that_read_the_file_work(upgraded, program, tmp_path):
    for words in (["status"], ["users", "list"], ["acl", "list"], ["backup", tmp_path / "backup.tar"], ["config", "export"],
                  ["config", "history"], ["upgrade", "status"], ["support", tmp_path / "support.tar"]):
        done = subprocess.run([program, *words, "-c", upgraded.file], capture_output=True, env=upgraded.environment)
        assert done.returncode == 0, (words, done.stderr)


def test_a_backup_with_the_found_file_is_restored_on_a_new_disk(upgraded, program, tmp_path):
    def run(*words):
        done = subprocess.run([program, *words, "-c", upgraded.file], capture_output=True, env=upgraded.environment)
        assert done.returncode == 0, (words, done.stdout, done.stderr)

    run("backup", tmp_path / "backup.tar")
    upgraded.systemd.end()
    shutil.rmtree(tmp_path / "far/data")
    shutil.rmtree(upgraded.directory)
    upgraded.directory.mkdir()
    upgraded.file.write_text(upgraded.text())
    assert boot(upgraded, program)
    run("restore", "--no-confirm", tmp_path / "backup.tar")
    for _ in range(2):
        wait_until(lambda: unsafe_alarms(upgraded))
        assert admits(upgraded, b"first") and boot(upgraded, program)
    upgraded.file.write_text(upgraded.found + "# edited\n")
    assert not boot(upgraded, program)


def test_check_apply_and_reload_refuse_the_file(upgraded):
    assert upgraded.run("check")[0] == 2
    changed = upgraded.text(broker={**upgraded.broker, "inflight_max": 7})
    for text in (upgraded.found, changed):
        for local in ([], ["--local"]):
            assert upgraded.run("apply", "--no-confirm", *local, text=text)[0] == 2
    assert upgraded.file.read_text() == upgraded.found
    upgraded.file.write_text(changed)
    subprocess.run(["systemctl", "reload", "posthouse.service"], env=upgraded.environment, check=True)
    assert "changes no decision" in wait_until(lambda: upgraded.status()["configuration"]["error"])
    assert "inflight_max = 7" not in upgraded.run("show")[1]["settings"]


def test_the_files_that_it_names_can_change(upgraded, tmp_path):
    second = passwd(tmp_path / "second", {"ann": "second"}).read_text()
    assert upgraded.run("put", "passwd", "--no-confirm", text=second)[0] == 0
    assert admits(upgraded, b"second") and not admits(upgraded, b"first")
    passwd(upgraded.directory / "passwd", {"ann": "third"})
    subprocess.run(["systemctl", "reload", "posthouse.service"], env=upgraded.environment, check=True)
    wait_until(lambda: admits(upgraded, b"third"))
    wait_until(lambda: "errors of safety" in upgraded.status()["configuration"].get("error", ""))


@pytest.mark.parametrize("undo", ["revert", "boot"])
def test_an_unconfirmed_repair_returns_to_the_found_file(upgraded, program, undo):
    assert upgraded.run("apply", "--confirm", "1h", text=upgraded.text(broker={**upgraded.broker, **REPAIRED}))[0] == 0
    assert confines_meters(upgraded)
    wait_until(lambda: not unsafe_alarms(upgraded))
    assert upgraded.run("revert")[0] == 0 if undo == "revert" else boot(upgraded, program)
    assert upgraded.file.read_text() == upgraded.found and not confines_meters(upgraded)
    wait_until(lambda: unsafe_alarms(upgraded))


def test_a_rollback_returns_to_the_found_file_only_until_finalizing(upgraded, program):
    repaired = upgraded.text(broker={**upgraded.broker, **REPAIRED})
    assert upgraded.run("apply", "--no-confirm", text=repaired)[0] == 0
    assert upgraded.run("rollback", "--no-confirm")[0] == 0 and upgraded.file.read_text() == upgraded.found
    wait_until(lambda: unsafe_alarms(upgraded))
    assert upgraded.run("apply", "--no-confirm", text=repaired)[0] == 0
    subprocess.run([program, "upgrade", "finalize", "-c", upgraded.file], env=upgraded.environment, check=True)
    assert upgraded.run("rollback", "--no-confirm")[0] == 2

    @eventually
    def _():
        assert confines_meters(upgraded) and not unsafe_alarms(upgraded)


@pytest.mark.parametrize("present", [b"[[listener\n", b"[[listener]]\nbnd = 1\n", b"# \xff\xfe\x00\n", b""])
def test_a_failed_apply_keeps_an_invalid_file(gateway, net, present):
    gateway.file.write_bytes(present)
    taken = net.node("other", listener=True).start().tables["listener"]
    assert gateway.run("apply", "--no-confirm", text=gateway.text(listener=taken))[0] != 0
    assert gateway.file.read_bytes() == present


def test_a_failed_apply_over_an_invalid_file_leaves_the_node_running(gateway, net):
    gateway.start().file.write_text("junk = [\n")
    taken = net.node("other", listener=True).start().tables["listener"]
    before = gateway.systemd.pid()
    assert gateway.run("apply", "--no-confirm", text=gateway.text(listener=taken))[0] != 0
    assert gateway.systemd.pid() == before and gateway.file.read_text() == "junk = [\n"
