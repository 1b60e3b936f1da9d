"""Updates and rollbacks that an administrator makes over SSH: from the previous release, and on a board with U-Boot, which
stores no variables and cannot count the starts of a version."""
import json
import os
import pathlib
import subprocess
import sys

import build
import emulated
import program
import pytest
import release
import roots
from administrator import LIMIT, Administrator
from machine import free_port
from updates import install, wait_for_slots

from harness import previous

BASE = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
[receiver]
dir = "/var/lib/posthouse/events"
[[route]]
name = "pay"
topics = ["pay/#"]
to = ["files"]
[[route]]
name = "all"
to = ["files"]
"""
# Keys that are added after the update. The filter belongs to the last route.
NEWER = """
[[route.filter]]
mask = 'secret'
[[receiver.category]]
match = ["clicks"]
envelope = true
[[input]]
name = "web"
protocol = "http"
bind = "*:8080"
insecure_plain = true
allow_anonymous = true
"""
# With this comment in the configuration, the daemon of the newer version never becomes ready.
HOLD = """[Service]
ExecStartPre=/bin/sh -c '! grep -q "^# hold" /etc/posthouse/posthouse.toml'
"""


def power_on(new_machine, folder, key, configuration, **options):
    (folder / "posthouse.toml").write_text(configuration)
    (folder / "authorized_keys").write_bytes(key.with_suffix(".pub").read_bytes())
    machine = new_machine(files=[folder / "posthouse.toml", folder / "authorized_keys"], shell=False, **options).start()
    machine.wait_for_mqtt(LIMIT)
    return Administrator(machine, key).wait(LIMIT)


@pytest.fixture(scope="module")
def released():
    """The image of the previous release, built by its own sources with the key of this tree. The cache keeps it."""
    old, key = previous.LAST, release.signing_key(None)
    tree = roots.CACHE / f"release-{old}-{release.digest(key)[:8]}"
    image = tree / f"build/image/posthouse_{old.version}_x86-64.raw"
    if not image.with_suffix(".sha256.sig").exists():
        tree.mkdir(exist_ok=True)
        old.unpack_sources(tree)
        subprocess.run(["git", "init", "-q", tree], check=True)  # the build lists its sources with git
        subprocess.run([sys.executable, tree / "tools/image", "build", "--key", key], check=True, timeout=7200,
                       env={**os.environ, "PH_IMAGE_CACHE": str(tree / "build/image-cache")})
    return old.version, image


def test_a_release_updates_to_this_image_and_returns(new_machine, released, key, tmp_path):
    (old, image), new = released, build.version()
    admin = power_on(new_machine, tmp_path, key, BASE, image=image, ports={port: free_port() for port in (22, 1883, 8080)})
    machine = admin.machine

    def publish(payload):
        machine.wait_for_mqtt(machine.seconds() + LIMIT)
        subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(machine.ports[1883]), "-q", "1", "-t", "pay/1",
                        "-m", payload], check=True, timeout=LIMIT)

    def read(category, count):
        def lines():
            return admin.must("events", "read", category).splitlines()

        machine.wait(lambda: len(lines()) >= count, "the events", machine.seconds() + LIMIT)
        return lines()

    wait_for_slots(admin, f"{old} +good +running")
    publish("before")
    install(admin, pathlib.Path(os.environ["PH_IMAGE"]).with_suffix(".update"))
    wait_for_slots(admin, f"{new} +good +running")
    admin.must("config", "apply", "--no-confirm", text=BASE + NEWER)
    subprocess.run(["curl", "-sSf", "--noproxy", "*", "-d", "a secret", f"http://127.0.0.1:{machine.ports[8080]}/events/clicks"],
                   check=True, timeout=LIMIT)
    publish("updated")
    admin.must("events", "confirm", "clicks", "--consumer", "billing", "end")

    admin.run("image", "rollback", "--reboot")
    wait_for_slots(admin, f"{old} +good +running")
    publish("returned")
    assert json.loads(admin.must("audit", "--json"))["sound"]

    admin.run("image", "rollback", "--reboot")
    wait_for_slots(admin, f"{new} +good +running")
    machine.wait_for_mqtt(machine.seconds() + LIMIT)
    assert read("pay", 3) == ["before", "updated", "returned"]
    assert [json.loads(line)["payload"] for line in read("clicks", 1)] == ["a ***"]
    assert "billing" in admin.must("events", "consumers")
    machine.power_cut()


def test_a_release_returns_from_an_update_without_the_network_driver(new_machine, released, driverless_update, key, tmp_path):
    old, image = released
    admin = power_on(new_machine, tmp_path, key, BASE, image=image)
    wait_for_slots(admin, f"{old} +good +running")
    install(admin, driverless_update)
    wait_for_slots(admin, f"{old} +good +running", "99.0.0 +failed")
    admin.machine.power_cut()


@pytest.fixture(scope="module")
def newer(tmp_path_factory):
    """An update for ARM64 to the version 99.0.0."""
    folder = tmp_path_factory.mktemp("newer")
    hold = folder / "extra/usr/lib/systemd/system/posthouse.service.d/test.conf"
    hold.parent.mkdir(parents=True)
    hold.write_text(HOLD)
    with roots.locked("arm64"):
        binary = program.build("arm64", build.version())
    subprocess.run([sys.executable, roots.TREE / "tools/image", "build", "--arch", "arm64", "--version", "99.0.0",
                    "--output", folder, "--extra", folder / "extra", "--program", binary], check=True, timeout=3600)
    return next(folder.glob("*.update"))


@pytest.fixture(params=["arm64"])
def board(request, new_machine, key, tmp_path):
    admin = power_on(new_machine, tmp_path, key, BASE, architecture=request.param, hardware=emulated.Hardware(u_boot=True))
    assert "U-Boot" in admin.machine.serial()
    wait_for_slots(admin, f"{build.version()} +good +running")
    yield admin
    admin.machine.power_cut()


def test_a_board_with_u_boot_updates_and_returns(newer, board):
    install(board, newer)
    wait_for_slots(board, "99.0.0 +good +running")
    board.run("image", "rollback", "--reboot")
    wait_for_slots(board, f"{build.version()} +good +running", "99.0.0 +good")


def test_a_board_with_u_boot_replaces_a_version_that_never_becomes_ready(newer, board):
    board.must("config", "apply", "--no-confirm", text="# hold\n" + BASE)
    install(board, newer)
    wait_for_slots(board, f"{build.version()} +good +running", "99.0.0 +failed")
    board.machine.wait_for_mqtt(board.machine.seconds() + LIMIT)
