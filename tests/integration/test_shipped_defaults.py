"""Neither a shipped configuration nor the removal of the package deletes an event that nobody has read."""
import pathlib
import re
import subprocess
import tomllib

import pytest

from harness.node import binary

TREE = pathlib.Path(__file__).resolve().parents[2]
DELETING = {"retain_age", "retain_size", "expire_after", "on_full", "consumer_lag_max", "session_expiry", "spool_max",
            "mqueue_messages_max", "mqueue_bytes_max"}


def keys_of(value):
    if isinstance(value, dict):
        return set(value).union(*map(keys_of, value.values()))
    return set().union(*map(keys_of, value)) if isinstance(value, list) else set()


@pytest.mark.parametrize("role", ["edge", "relay", "datacenter"])
def test_config_init_sets_no_limit_that_deletes(role):
    text = subprocess.run([binary(), "config", "init", role], check=True, capture_output=True, text=True).stdout
    keys = keys_of(tomllib.loads(text))
    assert "route" in keys and not keys & DELETING


@pytest.mark.parametrize("waiting", ["var/spool/posthouse/clicks/1.log", "var/lib/posthouse/spool/all/1.seg"])
def test_a_purge_keeps_and_names_the_directories_with_data(tmp_path, waiting):
    for name in ("etc/posthouse", "var/lib/posthouse/spool/all", "var/spool/posthouse/clicks"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("etc/posthouse/posthouse.toml", waiting):
        (tmp_path / name).write_text("kept\n")
    script = (TREE / "firmware/debian/postrm").read_text().replace("@PH_UNITS@", "")
    script = re.sub(r" /(etc|var|run|usr)/", rf" {tmp_path}/\1/", script)
    assert not re.search(r"[ \"=]/(etc|var|run|usr)/", script.replace(str(tmp_path), "ROOT")), "a path of this machine is left"
    done = subprocess.run(["sh", "-c", script, "postrm", "purge"], check=True, capture_output=True, text=True)
    kept = tmp_path.joinpath(*waiting.split("/")[:3])
    assert (tmp_path / waiting).read_text() == "kept\n" and f"rm -r {kept}" in done.stderr
    assert list(tmp_path.glob("**/posthouse")) == [kept]
