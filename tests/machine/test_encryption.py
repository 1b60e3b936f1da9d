"""The data partition is encrypted with a key in the TPM. A machine without a TPM starts, and reports it."""
import functools
import http.server
import json
import os
import shutil
import socket
import threading

import pytest
from machine import free_port
from machine import SERVERS as HOST
from updates import Server, running, wait_until_good

CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
[system]
encrypt = "tpm2"
"""
MARK = "/var/lib/posthouse-system/mark"


@pytest.fixture(scope="module")
def settings(tmp_path_factory):
    file = tmp_path_factory.mktemp("settings") / "posthouse.toml"
    file.write_text(CONFIGURATION)
    return [file]


@pytest.fixture(scope="module")
def encrypted(new_machine, signed, settings):
    """A machine that was encrypted at its first start, with its recovery key."""
    machine = new_machine(image=signed, files=settings, tpm=True, servers=[free_port()]).start()
    machine.wait_for_mqtt(400)
    machine.run(f"touch {MARK} && sync")
    machine.recovery_key = machine.run("posthouse system recovery-key")
    return machine


def is_encrypted(machine):
    source = machine.run("findmnt --noheadings --output SOURCE /var")
    return machine.run(f"cat /sys/block/$(basename $(readlink -f {source}))/dm/uuid", check=False).startswith("CRYPT-LUKS2-")


def alarms(machine):
    return [alarm["code"] for alarm in json.loads(machine.run("posthouse status --json"))["alarms"]]


def start_again(machine):
    """Starts the machine after a power cut, and expects its data."""
    machine.power_cut()
    machine.start().wait_for_mqtt()
    assert is_encrypted(machine)
    machine.run(f"test -e {MARK}")


def enter_on_console(machine, question, text):
    """Starts the machine with a serial console that accepts input, and answers the question."""
    path = machine.folder / "console"
    arguments = machine.arguments
    machine.arguments = [*arguments, "-chardev", f"socket,id=console,path={path},server=on,wait=off", "-serial", "chardev:console"]
    machine.start()
    machine.arguments = arguments
    machine.wait(path.exists, "the console", 20)
    with socket.socket(socket.AF_UNIX) as console:
        console.settimeout(300)
        console.connect(str(path))
        shown = b""
        while not shown.endswith(question):
            part = console.recv(4096)
            assert part, shown[-3000:]
            shown += part
        console.sendall(text.encode() + b"\n")
        machine.wait_for_mqtt()


def test_the_console_shows_the_recovery_key_until_it_is_noted(encrypted):
    assert is_encrypted(encrypted) and "data_not_encrypted" not in alarms(encrypted)
    key = encrypted.recovery_key
    assert len(key.split("-")) == 8
    encrypted.wait(lambda: key in encrypted.serial(), "the recovery key on the console", encrypted.seconds() + 60)
    encrypted.run("posthouse system recovery-key --noted")
    assert "noted" in encrypted.run("! posthouse system recovery-key")
    start_again(encrypted)


def test_the_encrypted_partition_grows_with_the_disk(encrypted):
    size = encrypted.data_bytes()
    encrypted.power_cut()
    # The new size is no multiple of the sectors of dm-crypt.
    os.truncate(encrypted.disk, encrypted.disk.stat().st_size + (1 << 30) + 512)
    start_again(encrypted)
    assert encrypted.data_bytes() - size > 0.9 * (1 << 30)


def test_the_recovery_key_replaces_a_lost_tpm(encrypted):
    encrypted.power_cut()
    shutil.rmtree(encrypted.folder / "tpm")
    enter_on_console(encrypted, b"Recovery key: ", encrypted.recovery_key.upper().replace("-", " "))
    encrypted.run(f"test -e {MARK}")
    start_again(encrypted)


def test_a_new_version_opens_the_data(encrypted, signed_update):
    wait_until_good(encrypted)
    with http.server.ThreadingHTTPServer(("127.0.0.1", *encrypted.servers), functools.partial(Server, signed_update.parent)) as web:
        thread = threading.Thread(target=web.serve_forever)
        thread.start()
        encrypted.run(f"posthouse image update http://{HOST}:{web.server_port}/{signed_update.name}", limit=600)
        web.shutdown()
        thread.join()
    encrypted.restart()
    encrypted.wait_for_mqtt(encrypted.seconds() + 240)
    assert running(encrypted)[0] == "99.0.0" and is_encrypted(encrypted)
    encrypted.run(f"test -e {MARK}")


def test_a_reset_destroys_the_keys(encrypted):
    def volume():
        return encrypted.run("cat /sys/block/dm-*/dm/uuid | grep ^CRYPT")

    before, boot = volume(), encrypted.boot_id()
    encrypted.run("posthouse reset all --yes --discard-events", check=False)
    encrypted.wait(lambda: encrypted.boot_id() not in ("", boot), "a restart", encrypted.seconds() + 300)
    encrypted.wait_for_mqtt(encrypted.seconds() + 240)
    assert is_encrypted(encrypted) and volume() != before
    encrypted.run(f"! test -e {MARK}")


def test_a_machine_without_a_tpm_refuses_the_configuration(new_machine, signed, settings):
    machine = new_machine(image=signed, files=settings).start()
    machine.wait(lambda: "leaves the data unencrypted" in machine.serial(), "the error on the console", 400)
    assert not is_encrypted(machine) and machine.connack() == b""
    assert "no TPM 2.0" in machine.serial()
