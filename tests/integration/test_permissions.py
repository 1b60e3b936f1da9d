"""Access of other users of the machine to files: chunks by the consumers' group, nothing else."""
import os
import pathlib
import re
import shutil
import signal
import stat
import subprocess
import tempfile

import pytest
from harness import readers, writers
from harness.access import passwd
from harness.waiting import wait_until

FIRMWARE = pathlib.Path(__file__).resolve().parents[2] / "firmware"


def by_hand(folder):
    """An operator makes the directory for events, as root and with the usual umask."""
    events = folder / "events"
    events.mkdir(parents=True)
    events.chmod(0o2770)
    return 0o022, folder / "data", events


def as_packaged(folder):
    """The directories of tmpfiles.d and the umask of the unit."""
    if os.geteuid() != 0 or not shutil.which("systemd-tmpfiles") or not shutil.which("systemd-sysusers"):
        pytest.skip("needs root and systemd's tools")
    (folder / "etc").mkdir(parents=True)
    for tool, verb, file in (("systemd-sysusers", [], "sysusers.d/posthouse.conf"),
                             ("systemd-tmpfiles", ["--create"], "tmpfiles.d/posthouse.conf")):
        subprocess.run([tool, *verb, f"--root={folder}", FIRMWARE / file], check=True, capture_output=True, timeout=60)
    umask = re.search(r"^UMask=(\d+)$", (FIRMWARE / "systemd/posthouse.service").read_text(), re.M)
    return int(umask[1], 8), folder / "var/lib/posthouse", folder / "var/lib/posthouse/events"


def others_may(path):
    return stat.S_IMODE(path.lstat().st_mode) & 0o077


def private_parts(data):
    found = [path for name in ("store", "store.journal", "spool", "staged", "dead-letters", "files")
             for top in [data / name] if top.exists() for path in [top, *top.rglob("*")]]
    assert any(path.suffix == ".seg" for path in found) and data / "store/CURRENT" in found
    return found


@pytest.mark.parametrize("made", [by_hand, as_packaged])
def test_only_chunks_are_open_to_others(net, tmp_path, made):
    umask, data, events = made(tmp_path / "machine")
    node = net.node("gw", node={"data_dir": data}, receiver={"dir": events}, upstreams={"away": ["127.0.0.1:9"]},
                    routes=[{"name": "all", "to": ["files", "away"]}])
    edge = net.edge("edge", [node]).start()
    before = os.umask(umask)
    try:
        node.start()
        writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 100)
        wait_until(lambda: len(readers.lines(events, "clicks")) == 100, 20, node.status)
        assert not [path for path in private_parts(data) if others_may(path)]
        node.stop()
        for path in private_parts(data):  # as an earlier version made them
            path.chmod(0o755 if path.is_dir() else 0o644)
        node.start()
        assert not [path for path in private_parts(data) if others_may(path)]
    finally:
        os.umask(before)
    category = events / "clicks"
    assert category.stat().st_gid == events.stat().st_gid
    assert category.stat().st_mode & 0o070 == 0o070, "consumers delete chunks"
    for chunk in readers.chunks(events, "clicks"):
        assert chunk.stat().st_mode & 0o040 and chunk.stat().st_gid == events.stat().st_gid, "consumers read chunks"
        assert not chunk.stat().st_mode & 0o007
    net.stop()


def test_config_check_refuses_a_key_that_everybody_can_read(net):
    node = net.receiver("far")
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        pki = pathlib.Path(folder, "pki")
        assert node.command("pki", "init", str(pki)).returncode == 0
        assert node.command("pki", "issue", str(pki), "far").returncode == 0
        node.tables["tls"] = {"ca": pki / "ca.crt", "cert": pki / "far.crt", "key": pki / "far.key"}
        node.write_config()
        for opened, mode in ((pki, 0o755), (pki / "far.key", 0o644), (pki.parent, 0o755)):
            assert node.command("config", "check", str(node.config_path)).returncode == 0
            opened.chmod(mode)
        checked = node.command("config", "check", str(node.config_path))
    assert checked.returncode == 2 and "every user of this machine can read it" in checked.stderr


def test_a_readable_password_file_stops_a_first_start_and_later_raises_an_alarm(open_net):
    def unsafe():
        return [alarm["text"] for alarm in node.status()["alarms"] if alarm["code"] == "configuration_unsafe"]
    node = open_net.receiver("far")
    file = passwd(open_net.folder / "passwd", {"ann": "first"})
    node.tables["broker"] = {"authn": {"password_file": file}}
    node.write_config()
    file.chmod(0o644)
    refused = node.command("run", "-c", str(node.config_path))
    assert refused.returncode == 2 and "every user of this machine can read it" in refused.stderr
    file.chmod(0o640)
    node.start().stop()
    file.chmod(0o644)
    node.start()
    assert "chmod o=" in wait_until(unsafe)[0]
    file.chmod(0o640)
    os.kill(node.pid, signal.SIGHUP)
    wait_until(lambda: not unsafe())


def blocked(node):
    return {alarm["about"] for alarm in node.status()["alarms"] if alarm["code"] == "category_blocked"}


def test_consumers_cannot_lead_the_node_to_other_files(net, tmp_path):
    """Consumers may remove and create entries of receiver.dir. Here they put links there while the node writes."""
    far = net.receiver("far", category=[{"match": ["plain"], "mode": "plain"}])
    edge = net.edge("edge", [far])
    net.start()
    victim = tmp_path / "victim"
    victim.mkdir()
    (victim / "passwd").write_text("root\n")
    for number in range(2):
        for category in ("clicks", "plain", "other"):
            writers.append_lines(edge.source_dir / category / "1.log", category, number, 1)
        net.wait_drained()
    clicks, plain = far.events_dir / "clicks", far.events_dir / "plain"
    wait_until(lambda: len(plain.read_bytes().splitlines()) == 2, 10, far.status)
    clicks.rename(far.events_dir / "clicks.old")
    clicks.symlink_to(victim)
    plain.rename(far.events_dir / "plain.1")
    plain.symlink_to(victim / "passwd")
    for category in ("clicks", "plain", "other"):
        writers.append_lines(edge.source_dir / category / "1.log", category, 2, 1)
    wait_until(lambda: len(readers.lines(far.events_dir, "other")) == 3, 20, far.status)
    wait_until(lambda: blocked(far) == {str(clicks), str(plain)}, 20, far.status)
    assert [path.name for path in victim.iterdir()] == ["passwd"]
    assert (victim / "passwd").read_text() == "root\n"
    clicks.unlink()
    plain.unlink()
    wait_until(lambda: len(readers.lines(far.events_dir, "clicks")) == 1, 20, far.status)
    wait_until(lambda: not blocked(far), 20, far.status)

    def kept():
        """Returns the acknowledged line, which is in the log or beside it."""
        return b"".join(path.read_bytes() for path in far.events_dir.glob("plain*") if path.name != "plain.1")
    wait_until(lambda: kept() == writers.line("plain", 2), 20, kept)


def test_a_directory_that_the_node_cannot_write_stops_its_category_alone(open_net):
    if os.geteuid() != 0:
        pytest.skip("needs root, to run the node as another user")
    user = 54321
    far = open_net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}], user=user)
    os.chown(far.events_dir, user, user)
    foreign = far.events_dir / "lost+found"
    foreign.mkdir(mode=0o700)
    edge = open_net.edge("edge", [far])
    open_net.start()
    writers.append_lines(edge.source_dir / "lost+found/1.log", "l", 0, 1)
    wait_until(lambda: blocked(far) == {str(foreign)}, 20, far.log)
    writers.append_lines(edge.source_dir / "clicks/1.log", "c", 0, 100)
    wait_until(lambda: len(readers.lines(far.events_dir, "clicks")) == 100, 20, far.log)
    assert "group_commit_failed" not in far.log(whole=True)
    os.chown(foreign, user, user)
    wait_until(lambda: len(readers.lines(far.events_dir, "lost+found")) == 1, 20, far.log)
