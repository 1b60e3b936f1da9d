"""`posthouse ssh`, the forced command of administrators: no shell, no files of the gateway, no other node."""
import functools
import json
import os
import re
import subprocess

import pytest

from harness.recipes import DOCS

GOOD = '[node]\nname = "gw"\n[[listener]]\nname = "plain"\nbind = "127.0.0.1:1883"\n'


def ssh(program, command, text="", **environment):
    return subprocess.run([str(program), "ssh"], input=text, capture_output=True, text=True, timeout=60,
                          env={"PATH": os.environ["PATH"], "SSH_ORIGINAL_COMMAND": command, **environment})


def test_verbs_run_with_standard_input(program):
    assert ssh(program, "posthouse version").stdout.startswith("posthouse ")
    assert ssh(program, "version").returncode == 0
    assert ssh(program, "posthouse config check", GOOD).returncode == 0
    assert ssh(program, "posthouse 'config' \"check\" -", GOOD).returncode == 0
    assert ssh(program, "posthouse config check", "[nodes]").returncode == 2


@pytest.mark.parametrize("command", [
    "posthouse run", "run -c /dev/stdin", "posthouse helper", "ssh", "posthouse posthouse version", "sh", "/bin/sh",
    "internal-sftp", "scp -t /etc", "posthouse firstboot", "posthouse health", "posthouse config revert --boot",
    "posthouse status --socket /run/x.sock", "posthouse status --socket=/run/x.sock", "posthouse status -c /etc/shadow",
    "posthouse status -c/etc/shadow", "posthouse status --config=/etc/shadow", "posthouse config history -c /tmp/x.toml",
    "posthouse config check /etc/shadow", "posthouse config check -- /etc/shadow", "posthouse config apply /etc/shadow",
    "posthouse config diff ./-", "posthouse users import /etc/shadow", "posthouse acl import /etc/shadow",
    "posthouse pki show /etc/posthouse/tls/node.key", "posthouse pki init /etc/posthouse", "posthouse pki issue /etc x",
    "posthouse migrate lsd /etc/shadow", "posthouse migrate mosquitto /etc/shadow", "posthouse backup MARK",
    "posthouse backup -c /etc/shadow", "posthouse restore /etc/shadow", "posthouse support MARK",
    "posthouse version; touch MARK", "posthouse version && touch MARK",
    "posthouse version\ntouch MARK", "posthouse $(touch MARK)", "posthouse `touch MARK`", "posthouse version | tee MARK",
    "posthouse version > MARK", "posthouse 'version", "posthouse version \\", "posthouse \x1b[2J", "x" * 70000,
])
def test_everything_else_is_refused(program, command, tmp_path):
    mark = tmp_path / "mark"
    done = ssh(program, command.replace("MARK", str(mark)), GOOD)
    assert done.returncode == 2, (done.returncode, done.stdout, done.stderr)
    assert not mark.exists() and "root:" not in done.stdout + done.stderr


def test_environment_of_the_client_is_not_passed_on(program, tmp_path):
    done = ssh(program, "posthouse config check /etc/hostname", LD_LIBRARY_PATH=str(tmp_path))
    assert done.returncode == 2 and "standard input" in done.stderr
    assert ssh(program, "posthouse version", POSTHOUSE_SSH="").returncode == 2


# These commands use the keys of an authority, which stay on the operator's machine.
AT_THE_OPERATOR = ("fleet takeover", "pki init", "pki issue", "pki list", "pki revoke", "pki sign", "fleet init")
NEEDS_A_SHELL = re.compile(
    r"systemctl|journalctl|\.service|chmod|chgrp|kernel's log|net\.core|[Ii]nstall the package|\breload\b|"
    r"[Ss]top (the node|it)\b|\brestart\b(?!-node)|(?:[Rr]emove|[Dd]elete|[Mm]ove|restore) (the|its) (director|file|entry)|"
    r"mounted|it readable|the group|the rights of the file")
APPLIANCE_FORM = re.compile(r"[Oo]n an\s+appliance")


@functools.cache
def works_over_ssh(program, command):
    """Returns whether the restricted login has the verbs and the flags of a command."""
    verbs, usage = [], ssh(program, "--help").stdout
    for word in command.split():
        if "SUBCOMMAND" not in re.search("Usage: .*", usage)[0] or word.startswith("-"):
            break
        verbs.append(word)
        usage = ssh(program, " ".join(verbs) + " --help").stdout
        if f"Usage: posthouse {' '.join(verbs)} " not in usage:
            return False
    flags = re.findall(r"--[a-z-]+", command)
    return all(flag in usage for flag in flags) and ("--stop-node" in usage) == ("--stop-node" in command)


def obstacles(program, text):
    """Returns the steps of a text that the restricted login cannot take, unless it names a form for the appliance."""
    general, *form = APPLIANCE_FORM.split(text, maxsplit=1)
    steps = form[0].split("\n\n")[0] if form else general
    commands = re.findall(r"(?:^|`|\| |@\S+ )posthouse ([a-z][^`|<>#;\n]*)", steps, re.M)
    found = [one for one in commands if not one.startswith(AT_THE_OPERATOR) and not works_over_ssh(program, one.strip())]
    return found + ([] if form else [match[0] for match in NEEDS_A_SHELL.finditer(steps)])


def test_the_search_for_obstacles_finds_them(program):
    for text in ("`posthouse migrate lsd`", "`posthouse system apply`", "`posthouse status --socket x`", "Run systemctl.",
                 "On an appliance, run `posthouse spool check`."):
        assert obstacles(program, text), text


def test_each_remedy_works_over_ssh_or_names_its_appliance_form(program):
    rows = json.loads(ssh(program, "alarms explain --json").stdout)["data"]
    assert rows and {row["code"]: found for row in rows if (found := obstacles(program, row["remedy"]))} == {}


@pytest.mark.parametrize("page", ["recipes", "troubleshooting", "certificates", "backup", "bridge"])
def test_each_recipe_works_over_ssh_or_names_its_appliance_form(program, page):
    sections = [one.replace("\n$ ", "\n").split("\n", 1) for one in (DOCS / f"{page}.md").read_text().split("\n## ")]
    assert {title: found for title, text in sections if (found := obstacles(program, text))} == {}
