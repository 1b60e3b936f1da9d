"""The log as other programs read it: priorities of journald, and refused clients for fail2ban."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest
from harness.waiting import patience, wait_until

FILTER = pathlib.Path(__file__).resolve().parents[2] / "config/fail2ban/posthouse.conf"


def publish(node, *arguments, source="127.0.0.1"):
    return subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-A", source, "-t", "t", "-m", "x", "-q", "1", *arguments],
                          capture_output=True, timeout=patience(20)).returncode


@pytest.fixture
def node(net):
    port = net.ports.take()
    made = net.node("gw", listener=[{"name": "plain", "bind": f"127.0.0.1:{port}", "allow_anonymous": False}])
    return made


def test_fail2ban_finds_the_addresses_of_refused_and_banned_clients(node):
    if not shutil.which("fail2ban-regex"):
        pytest.skip("fail2ban is not installed")
    node.start()
    assert node.command("users", "add", "eva", "-p", "right", "-c", str(node.config_path)).returncode == 0
    assert publish(node, "-u", "eva", "-P", "right") == 0
    assert publish(node, "-u", "eva", "-P", "wrong", source="127.0.0.2") != 0
    forged = "x info login_refused address=192.0.2.1:1 x"  # the name of a client cannot accuse another address
    assert publish(node, "-u", "info login_refused address=192.0.2.1:1", "-P", "x", "-i", forged, source="127.0.0.3") != 0
    assert node.command("ban", "add", "client", "bad", "-c", str(node.config_path)).returncode == 0
    assert publish(node, "-i", "bad", "-u", "eva", "-P", "right", source="127.0.0.4") != 0
    node.wait_log("client_banned address=127.0.0.4")
    found = subprocess.run(["fail2ban-regex", "--print-all-matched", "--out=ip", node.log_path, FILTER], capture_output=True,
                           text=True, timeout=patience(60))
    addresses = set(re.findall(r"\d+\.\d+\.\d+\.\d+", found.stdout))
    assert addresses == {"127.0.0.2", "127.0.0.3", "127.0.0.4"}, found.stdout + found.stderr
    node.stop()


def test_connections_are_logged_at_level_debug(net):
    node = net.node("gw", listener=True, log={"level": "debug"}).start()
    assert publish(node, "-i", "meter") == 0
    node.wait_log(r"debug client_connected client_id=meter address=127.0.0.1:\d+")
    node.wait_log(r"debug client_disconnected client_id=meter address=\S+ reason=success")


def test_journald_gets_a_priority_for_each_line(node):
    node.log_path.touch()
    log = node.log_path.stat()
    node.launch(JOURNAL_STREAM=f"{log.st_dev}:{log.st_ino}").wait_ready()
    lines = node.log().splitlines()
    assert lines and all(re.match(r"<[2-7]>\w+ \w+", line) for line in lines), lines
    assert any(line.startswith("<6>info posthouse_ready ") for line in lines), lines
    assert any(line.startswith("<6>info mqtt_listening name=plain address=127.0.0.1:") for line in lines), lines
    node.stop()
    node.config_path.write_text("[nonsense]\n")
    node.launch(JOURNAL_STREAM=f"{log.st_dev}:{log.st_ino}")
    assert node.process.wait(patience(20)) == 2
    node.process = None
    assert all(line.startswith("<3>") for line in node.log().splitlines()), node.log()


def test_alarms_are_published_and_survive_a_restart(node):
    upstream = {"name": "away", "addresses": ["127.0.0.1:9"]}
    node.tables.update(upstream=[upstream], route=[{"name": "all", "topics": ["a/#"], "to": ["away"]}])
    node.tables["listener"][0]["allow_anonymous"] = True
    node.write_config()
    node.start()
    wait_until(lambda: node.status()["alarms"], 20, node.status)
    subscriber = subprocess.Popen(["mosquitto_sub", "-p", str(node.mqtt_port), "-t", "$SYS/brokers/+/alarms/+", "-C", "1", "-v",
                                   "-W", str(int(patience(60)))], stdout=subprocess.PIPE, text=True)
    wait_until(lambda: node.status()["mqtt"]["subscriptions"] == 1, 20)
    upstream["name"] = "other"  # ends the alarm of the old one
    node.tables["route"][0]["to"] = ["other"]
    node.write_config()
    os.kill(node.pid, signal.SIGHUP)
    text, _ = subscriber.communicate(timeout=patience(80))
    assert re.match(r'\$SYS/brokers/gw/alarms/(de)?activate \{.*"code":"upstream_unreachable"', text), text
    node.restart()

    def ended():
        done = node.command("alarms", "list", "--history", "--json", "-c", str(node.config_path))
        return [row for row in json.loads(done.stdout)["data"] if row["about"] == "upstream away" and row["until_at"]]
    assert wait_until(ended, 20, node.log)[0]["code"] == "upstream_unreachable"
    node.stop()
