"""An administrator changes the configuration over SSH. Wrong changes, crashes and restarts leave the gateway reachable."""
import json
import random
import subprocess

import pytest

DONE, FAILED, INVALID, NOT_STARTED, STALE, PENDING, WOULD_LOSE = range(7)

BASE = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
# sshd has this port, so a daemon that needs it does not start.
TAKEN = BASE + '[[listener]]\nname = "taken"\nbind = "127.0.0.1:22"\n'


@pytest.fixture(scope="module")
def admin(new_gateway):
    return new_gateway(BASE)


@pytest.fixture(autouse=True)
def same_configuration(admin):
    """Each test begins and ends with the first configuration, without a change that waits."""
    yield
    admin.run("config", "revert")
    assert admin.config() == BASE


def apply(admin, text, *options):
    return admin.run("config", "apply", *options, text=text)


def revisions(admin):
    return json.loads(admin.run("config", "history", "--json").stdout)["data"]


def test_a_change_over_ssh_needs_confirmation(admin):
    changed = BASE + '[log]\nlevel = "debug"\n'
    done = apply(admin, changed, "--json")
    assert done.returncode == DONE, done
    document = json.loads(done.stdout)
    assert document["state"] == "pending" and "confirm_until" in document and document["live"] == ["log.level"]
    assert apply(admin, BASE).returncode == PENDING
    assert admin.run("config", "rollback").returncode == PENDING
    assert admin.run("config", "confirm").returncode == DONE
    assert admin.run("config", "confirm").returncode == FAILED
    assert admin.config() == changed
    assert apply(admin, BASE, "--no-confirm", "--base", str(document["revision"] - 1)).returncode == STALE
    assert apply(admin, BASE, "--no-confirm", "--base", str(document["revision"])).returncode == DONE
    assert [r["current"] for r in revisions(admin)].count(True) == 1 and revisions(admin)[-1]["current"]


def test_wrong_texts_change_nothing(admin):
    before = revisions(admin)
    for text in ("", " \n\t\n", "[[listener]\n", '[[listener]]\nbnd = "[::]:1883"\n', "\0" * 100, BASE + "\xff", "x" * 5_000_000):
        for verb in ("check", "diff", "apply"):
            done = admin.run("config", verb, text=text)
            assert done.returncode == INVALID, (verb, text[:40], done)
            assert done.stderr or done.stdout
    wrong = admin.run("config", "check", text='[[listener]]\nbnd = "[::]:1883"\n')
    assert "2:1: error: unknown key `bnd`" in wrong.stdout + wrong.stderr
    assert revisions(admin) == before


def test_a_change_that_stops_the_daemon_is_taken_back(admin):
    done = apply(admin, TAKEN)
    assert done.returncode == NOT_STARTED, done
    assert "127.0.0.1:22" in done.stdout + done.stderr
    assert admin.config() == BASE and admin.machine.connack()


def test_a_change_that_nobody_confirms_is_taken_back(admin):
    done = apply(admin, BASE + "# new\n", "--confirm", "5s")
    assert done.returncode == DONE, done
    admin.machine.wait(lambda: revisions(admin)[-1]["state"] == "reverted", "the old revision", admin.machine.seconds() + 30)
    assert admin.config() == BASE


def test_a_restart_takes_back_what_was_not_confirmed(admin):
    changed = BASE + '[node]\nname = "other"\n'
    for end in (admin.machine.restart, lambda: (admin.machine.power_cut(), admin.machine.start())):
        assert apply(admin, changed, "--confirm", "10m").returncode == DONE
        assert admin.config() == changed
        end()
        admin.machine.wait_for_mqtt(admin.machine.seconds() + 60)
        admin.wait()
        assert admin.config() == BASE


def test_a_wrong_gateway_is_taken_back(admin):
    """The machine gets an unreachable address."""
    wrong = BASE + '[[system.interface]]\nname = "eth0"\naddresses = ["192.0.2.7/24"]\ngateway = "192.0.2.1"\n'
    begun = admin.machine.seconds()
    with subprocess.Popen(admin.arguments("config", "apply", "--confirm", "60s", options=["-o", "ServerAliveInterval=5"]),
                          stdin=subprocess.PIPE, text=True) as client:
        client.communicate(wrong, timeout=60)
    assert "192.0.2.7/24" in admin.machine.run("ip -4 address")
    admin.machine.wait(lambda: admin.run("version").returncode == DONE, "SSH", begun + 75)
    assert admin.config() == BASE
    assert "192.0.2.7" not in admin.machine.run("ip -4 address")


def test_power_cuts_during_a_change_leave_the_old_or_the_new_file(admin):
    """A change that waits for confirmation is taken back."""
    for number in range(8):
        old, new = admin.config(), f"{BASE}# change {number} {'x' * 5000}\n"
        options = ["--no-confirm"] if number % 2 else []
        with subprocess.Popen(admin.arguments("config", "apply", *options), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, text=True) as client:
            client.stdin.write(new)
            client.stdin.close()
            try:
                client.wait(random.uniform(0.1, 3))
            except subprocess.TimeoutExpired:
                pass
            admin.machine.power_cut()
        admin.machine.start().wait_for_mqtt()
        found = admin.config()
        print(number, options, "old file" if found == old else "new file")
        assert found == old or (options and found == new)
    admin.wait()
    assert apply(admin, BASE, "--no-confirm").returncode == DONE


def test_a_removed_target_must_not_lose_events(admin):
    upstream = '[[upstream]]\nname = "{}"\naddresses = ["192.0.2.1:3706"]\ninsecure_plain = true\n'
    route = '[[route]]\nname = "clicks"\nto = ["{}"]\n'
    agent = '[agent]\ndir = "/var/spool/posthouse"\n'
    first = apply(admin, BASE + agent + upstream.format("a") + route.format("a"), "--no-confirm")
    assert first.returncode == DONE, first
    admin.machine.run("install -d -m 2770 -g posthouse-spool /var/spool/posthouse/clicks; echo one >/var/spool/posthouse/clicks/1.log")

    def waits():
        routes = json.loads(admin.run("status", "--json").stdout)["routes"]
        return any(row.get("queued", 0) + row.get("unread_bytes", 0) for row in routes)

    admin.machine.wait(waits, "the event", admin.machine.seconds() + 30)
    moved = BASE + agent + upstream.format("b") + route.format("b")
    refused = apply(admin, moved, "--no-confirm", "--json")
    assert refused.returncode == WOULD_LOSE, refused
    name = "{route}/{target}".format(**json.loads(refused.stdout)["queues"][0])
    assert name in apply(admin, moved, "--no-confirm").stderr + apply(admin, moved, "--no-confirm").stdout
    assert apply(admin, moved, "--no-confirm", "--move-queued", f"{name}=b").returncode == DONE
    admin.machine.wait(waits, "the event", admin.machine.seconds() + 30)
    dropped = apply(admin, BASE, "--no-confirm", "--drop-queued", name.replace("/a", "/b"))
    assert dropped.returncode == DONE, dropped


@pytest.mark.parametrize("command", [
    "run", "helper", "ssh", "firstboot", "health", "journal", "system apply", "spool list",
    "config revert --boot", "pki init /tmp/x",
    "config apply /etc/posthouse/posthouse.toml", "config check /etc/shadow", "config apply --config /tmp/x", "status --socket /tmp/x",
    "config diff -c /tmp/x", "status; id", "status && id", "status | id", "status $(id)", "status `id`", "status\nid", "sh", "bash -c id",
    "status 'open", "status \\", "../../bin/sh", "/bin/sh", "scp -t /tmp", "/usr/lib/openssh/sftp-server", "pki install /etc/shadow",
    "image update /etc/shadow", "system show -c /etc/shadow", "migrate lsd /etc/shadow", pytest.param("x" * 70000, id="too long")])
def test_only_verbs_are_available(admin, command):
    done = admin.run(command)
    assert done.returncode == INVALID, done
    assert "uid=" not in done.stdout + done.stderr and "root:" not in done.stdout + done.stderr


@pytest.mark.parametrize("command", [
    "status", "status --json", "top", "audit", "route --help", "dead-letter list",
    "clients list", "subscriptions list", "retained list", "publish a b", "alarms list", "upstream list", "users list", "acl list",
    "ban list", "config history", "system show", "system show firewall", "version", "--help", "posthouse status", "'status' \"--json\""])
def test_verbs_of_an_administrator(admin, command):
    done = admin.run("--", command) if command.startswith("-") else admin.run(command)
    assert done.returncode == DONE and done.stdout, done


def test_no_other_way_in(admin):
    """Neither forwarding nor file transfer nor other accounts."""
    assert admin.run("version").returncode == DONE
    forward = subprocess.run(admin.arguments(options=["-W", "127.0.0.1:1883"]), input=b"", capture_output=True, timeout=30)
    assert forward.returncode != DONE and b"refused" in forward.stderr
    files = subprocess.run(["sftp", "-b", "-", *admin.arguments(options=["-s"])[1:-1], "admin@127.0.0.1"], input=b"ls /\n",
                           capture_output=True, timeout=30)
    assert files.returncode != DONE
    for user in ("root", "posthouse"):
        command = [word.replace("admin@", f"{user}@") if isinstance(word, str) else word
                   for word in admin.arguments("version", options=["-S", "none"])]
        assert b"Permission denied" in subprocess.run(command, capture_output=True, timeout=30).stderr
