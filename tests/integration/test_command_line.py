"""Conventions of the command line: suggestions, aliases, common options, exit codes, and status as a check."""
import json
import os
import re
import signal
import subprocess
import time

import pytest
from harness import readers
from harness.waiting import eventually, patience, wait_until
from harness.writers import append


def run(program, *arguments, **environment):
    return subprocess.run([str(program), *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=patience(30), env={**os.environ, **environment})


@pytest.mark.parametrize("words, text", [
    (["statsu"], "unknown command `statsu`; did you mean `status`?"),
    (["clients", "lst"], "unknown command `lst`; did you mean `list`?"),
    (["kick", "x"], "unknown command `kick`; did you mean `clients kick`?"),
    (["users", "delete", "x"], "unknown command `delete`"),
    (["status", "--jsn"], "unknown option `--jsn`; did you mean `--json`?"),
    (["users", "add", "x", "--sockt=/a"], "unknown option `--sockt`; did you mean `--socket`?"),
    (["clients", "kick"], "ID is required"),
    (["x\x1b[2J"], "unknown command `x\\x1b[2J`"),
])
def test_a_wrong_word_gets_a_suggestion(program, words, text):
    done = run(program, *words)
    assert done.returncode == 2 and text in done.stderr and not done.stdout, done
    assert "--help` lists" in done.stderr


def test_a_group_without_a_verb_lists_its_verbs(program):
    done = run(program, "clients")
    assert done.returncode == 2 and re.search(r"^  remove,rm,del|^  remove, rm, del", done.stderr, re.M), done
    assert run(program).returncode == 2


def test_every_verb_accepts_the_common_options(program):
    """The manual page lists all commands: `.SS "clients show ID"`."""
    sections = re.findall(r'^\.SS "(.*)"$', run(program, "manual").stdout, re.M)
    commands = [re.match(r"[a-z -]+?(?= \[| [A-Z]|$)", section.replace("\\-", "-")).group().split() for section in sections]
    assert len(commands) > 50
    for command in commands:
        done = run(program, *command, "--socket", "/none", "--config", "/none", "--help")
        usage = done.stdout.replace(" [OPTIONS]", "")  # an unknown verb would get the usage of its group
        assert done.returncode == 0 and f"Usage: {program} {' '.join(command)}" in usage, (command, done)


def test_the_configuration_names_the_socket(net):
    node = net.node("one", listener=True)
    node.start()
    by_environment = run(node.program, "status", "--json", POSTHOUSE_CONFIG=str(node.config_path))
    assert json.loads(by_environment.stdout)["node"] == "one"
    assert json.loads(by_environment.stdout)["schema"] == 1
    assert json.loads(by_environment.stdout).keys() == node.status().keys() - {"time_ms"} | {"schema", "time_at"}
    wrong = run(node.program, "status", POSTHOUSE_CONFIG=str(node.folder / "none.toml"))
    assert wrong.returncode == 2 and "none.toml" in wrong.stderr
    refused = run(node.program, "users", "remove", "nobody", "--json", "-c", str(node.config_path))
    assert refused.returncode == 1 and json.loads(refused.stdout)["code"] == "NOT_FOUND"
    node.stop()


def test_status_as_a_check(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    config = ["-c", str(edge.config_path)]
    assert edge.command("status", "--check", *config).returncode == 1, "no node answers"
    net.start()
    wait_until(lambda: edge.command("status", "--check", *config).returncode == 0, 20, edge.status)

    @eventually
    def _():
        assert " 0 " in edge.command("status", "--all", *config).stdout
    far.stop()
    append(edge.source_dir / "clicks/1.log", b"one\n")
    late = wait_until(lambda: (done := edge.command("status", "--check", "--lag", "1s", *config)).returncode == 1 and done, 20)
    assert late.stdout
    problems = json.loads(edge.command("status", "--check", "--lag", "1s", "--json", *config).stdout)  # once
    assert problems["ok"] is False and problems["problems"]
    assert edge.command("status", "--lag", "1s", *config).returncode == 2, "only with --check"
    listed = json.loads(edge.command("upstream", "list", "--json", *config).stdout)["data"]
    assert [(row["upstream"], row["address"]) for row in listed] == [("next", far.link)]
    far.start()
    net.wait_drained(written={"clicks": 1})
    assert readers.lines(far.events_dir, "clicks") == [b"one"]
    net.stop()


def test_status_repeats_until_it_is_interrupted(net):
    node = net.node("one", listener=True)
    node.start()
    watch = subprocess.Popen([str(node.program), "status", "--watch", "-c", str(node.config_path)], stdout=subprocess.PIPE, text=True)
    heads = 0
    deadline = time.monotonic() + patience(30)
    while heads < 2 and time.monotonic() < deadline:
        heads += watch.stdout.readline().startswith("node one ")
    watch.send_signal(signal.SIGINT)
    assert heads == 2 and watch.wait(patience(10)) == -signal.SIGINT
    node.stop()


def test_messages_are_published_and_received_without_a_password(net):
    """Rules that deny everything, and no listener for anonymous clients."""
    node = net.node("one", broker={"authz": {"no_match": "deny"}},
                    listener=[{"name": "closed", "bind": f"127.0.0.1:{net.ports.take()}", "allow_anonymous": False}])
    node.start()
    config = ["-c", str(node.config_path)]
    subscriber = subprocess.Popen([str(node.program), "subscribe", "plant/#", "--count", "3", "--json", *config], stdout=subprocess.PIPE, text=True)
    wait_until(lambda: node.status()["mqtt"]["subscriptions"] == 1, 20, node.status)
    for qos in "012":
        done = node.command("publish", "plant/1", "m" + qos, "--qos", qos, "--retain", *config)
        assert done.returncode == 0 and done.stdout == "published to plant/1\n", done
    out, _ = subscriber.communicate(timeout=patience(20))
    assert subscriber.returncode == 0
    assert [(m["topic"], m["payload"], m["qos"]) for m in map(json.loads, out.splitlines())] == [
        ("plant/1", "m0", 0), ("plant/1", "m1", 1), ("plant/1", "m2", 1)]
    assert node.command("subscribe", "#", "--count", "1", *config).stdout == "plant/1 m2\n"
    assert "no client subscribes" in node.command("publish", "other", "x", *config).stdout
    reader = subprocess.Popen([str(node.program), "subscribe", "none", *config], stdout=subprocess.PIPE)
    wait_until(lambda: node.status()["mqtt"]["subscriptions"] == 1, 20, node.status)
    reader.stdout.close()
    assert reader.wait(patience(60)) == 0, "it ends without a message"
    assert node.command("publish", "a/+", "x", *config).returncode == 2
    assert "# must be the last level" in node.command("subscribe", "#/a", *config).stderr
    node.stop()
    gone = node.command("publish", "plant/1", "x", *config)
    assert gone.returncode == 1 and "mqtt.sock" in gone.stderr


def test_examples_are_valid_configurations(program, tmp_path):
    for role in ("edge", "relay", "datacenter"):
        example = run(program, "config", "init", role).stdout
        path = tmp_path / f"{role}.toml"
        path.write_text(example)
        checked = json.loads(run(program, "config", "check", str(path), "--json").stdout)
        # This machine has neither the certificates nor the directories.
        assert all(row["line"] > 0 and "annot" in row["message"] or row["severity"] == "warning"
                   for row in checked["diagnostics"]), checked
    assert run(program, "config", "init", "core").returncode == 2


def test_a_check_that_denies_warnings_and_tries_the_receivers(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    check = ["config", "check", str(edge.config_path)]
    assert edge.command(*check).returncode == 0
    alone = edge.command(*check, "--connect")
    assert alone.returncode == 1 and "refused" in alone.stdout, alone
    far.start()
    both = edge.command(*check, "--connect")
    assert both.returncode == 0 and re.search(rf"next +{far.link} +connected, without TLS", both.stdout), both
    edge.tables["route"][0]["when"] = "all"  # an old name
    edge.write_config()
    told = edge.command(*check, "--json")
    assert json.loads(told.stdout)["diagnostics"], told
    assert edge.command(*check, "--deny-warnings").returncode == 2
    far.stop()
