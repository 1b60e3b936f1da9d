"""Updates that are interrupted, refused, broken or taken back. The running version and all accepted data survive."""
import contextlib
import functools
import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import threading

import pytest

import build
import program
import roots
from machine import SERVERS as HOST
from harness.client import Session
from harness.sessions import drain, publish_all
from updates import Server, running, wait_until_good

TREE = pathlib.Path(__file__).resolve().parents[2]
EVENTS, MESSAGES = 1000, 100
STATE = "/var/lib/posthouse-system"
SIGNATURE = slice(16, 80)  # see appliance/host/update/update_file.h

LISTENER = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
CONFIGURATION = LISTENER + """
[[upstream]]
name = "datacenter"
addresses = ["{host}:{port}"]
insecure_plain = true

[[route]]
name = "pay"
topics = ["pay/#"]
to = ["datacenter"]
"""
DATACENTER = LISTENER + """
[receiver]
link = "[::]:3706"
insecure_plain = true
dir = "/var/lib/posthouse/events"

[[route]]
name = "all"
to = ["files"]
"""
# With the file `hold`, the daemon of the new version never becomes ready.
HOLD = f"""[Service]
ExecStartPre=/bin/sh -c 'while test -e {STATE}/hold; do sleep 1; done'
TimeoutStartSec=60
"""


@pytest.fixture(scope="module")
def updates(tmp_path_factory):
    """Folder with `good.update`, which is one version newer than the image, and others that a machine must refuse."""
    folder = tmp_path_factory.mktemp("update")
    image = pathlib.Path(os.environ["PH_IMAGE"])
    major, minor, patch = map(int, re.search(r"posthouse_([\d.]+)_", image.name).group(1).split("."))
    hold = folder / "extra/usr/lib/systemd/system/posthouse.service.d/test.conf"
    hold.parent.mkdir(parents=True)
    hold.write_text(HOLD)
    with roots.locked("x86-64"):
        binary = program.build("x86-64", build.version())
    subprocess.run([sys.executable, TREE / "tools/image", "build", "--version", f"{major}.{minor}.{patch + 1}", "--output", folder,
                    "--extra", folder / "extra", "--program", binary], check=True, timeout=1800)
    good = next(folder.glob("*.update")).rename(folder / "good.update")
    for other in folder.glob("posthouse_*"):
        other.unlink()
    (folder / "older.update").symlink_to(image.with_suffix(".update"))
    content = bytearray(good.read_bytes())
    superblock = SIGNATURE.stop + int.from_bytes(content[12:16], "little") + 1024  # the running version cannot supply it
    content[superblock] ^= 1
    (folder / "damaged.update").write_bytes(content)
    content[superblock] ^= 1
    content[SIGNATURE] = foreign_signature(folder, bytes(content))
    (folder / "foreign.update").write_bytes(content)
    return folder


def foreign_signature(folder, update):
    """Returns the signature of an update by a key that no machine has."""
    sys.path.insert(0, str(TREE / "tools"))
    import image_update

    key = folder / "foreign.pem"
    subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key], check=True)
    manifest = int.from_bytes(update[12:16], "little")
    return image_update.sign(update[:SIGNATURE.start] + update[SIGNATURE.stop:SIGNATURE.stop + manifest], key)


@pytest.fixture(scope="module")
def server(updates):
    """Address of a web server with the updates, as the guest reaches it."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Server, updates)) as web:
        thread = threading.Thread(target=web.serve_forever)
        thread.start()
        yield f"http://{HOST}:{web.server_port}"
        web.shutdown()
        thread.join()


@pytest.fixture(scope="module")
def datacenter(new_container):
    """Receives the machine's events. It starts later, so that these wait at the machine."""
    return new_container({"posthouse.toml": DATACENTER}, ports=(1883, 3706))


@pytest.fixture(scope="module")
def machine(new_machine, datacenter, server, tmp_path_factory):
    settings = tmp_path_factory.mktemp("settings") / "posthouse.toml"
    settings.write_text(CONFIGURATION.format(host=HOST, port=datacenter.ports[3706]))
    started = new_machine(files=[settings], servers=[datacenter.ports[3706], int(server.rpartition(":")[2])]).start()
    started.wait_for_mqtt()
    wait_until_good(started)
    return started


def versions(machine):
    """Returns the state of each installed version."""
    return {line.split()[0]: line.split()[1] for line in machine.run("posthouse image list").splitlines()[1:]}


def restart(machine):
    machine.restart()
    assert "Failed unmounting" not in machine.serial()
    machine.wait_for_mqtt(machine.seconds() + 240)
    wait_until_good(machine)


def use_old(machine):
    """Makes the version of the image run, and returns it."""
    old = re.search(r"posthouse_([\d.]+)_", os.environ["PH_IMAGE"]).group(1)
    if running(machine)[0] != old:
        machine.run("posthouse image rollback")
        restart(machine)
    assert running(machine) == (old, "good")
    return old


def use_new(machine, server):
    """Makes the newer version run, and returns it."""
    old = re.search(r"posthouse_([\d.]+)_", os.environ["PH_IMAGE"]).group(1)
    if running(machine)[0] == old:
        print(machine.run(f"posthouse image update {server}/good.update", limit=600))
        restart(machine)
    version, state = running(machine)
    assert version != old and state == "good"
    return version


def refused(machine, update, *options):
    return machine.run(f"! posthouse image update {update} {' '.join(options)}", limit=600)


def test_wrong_updates_are_refused(machine, server):
    old = use_old(machine)
    assert "none of the" in refused(machine, f"{server}/foreign.update")
    assert "damaged at byte" in refused(machine, f"{server}/damaged.update")
    assert "not an update" in refused(machine, "/usr/bin/posthouse")
    assert set(versions(machine).values()) == {"good", "empty"}
    assert re.search(rf"^{old} .*starts next", machine.run("posthouse image list"), re.M)


def test_five_power_cuts_during_an_update(machine, server):
    old = use_old(machine)
    for part in (2, 20, 40, 70, 95):
        machine.run(f"(posthouse image update {server}/good.update >/run/update.log 2>&1 &)")

        def reached(percent=part):
            done = re.findall(r"installing: (\d+) %", machine.run("cat /run/update.log"))
            return done and int(done[-1]) >= percent

        machine.wait(reached, f"{part} % of the update", machine.seconds() + 300)
        machine.power_cut()
        machine.start()
        print(f"after the power cut at {part} %: CONNACK after {machine.wait_for_mqtt():.1f} s")
        assert running(machine) == (old, "good")
    use_new(machine, server)


def test_an_older_update_is_refused(machine, server):
    new = use_new(machine, server)
    assert "--allow-downgrade" in refused(machine, f"{server}/older.update")
    assert running(machine) == (new, "good")


def test_a_rollback_keeps_a_revision_that_the_old_version_reads(machine, server):
    """Both versions of this test have all features, so the revision of the newer one stays in use."""
    new = use_new(machine, server)
    machine.run("(cat /etc/posthouse/posthouse.toml; printf '[cluster]\\npeer_timeout = \"9s\"\\n') >/run/next.toml"
                " && posthouse config apply --no-confirm </run/next.toml")
    effects = json.loads(machine.run("posthouse image rollback --dry-run --json"))
    assert (effects["starts"], effects["features"], effects["changed_keys"], effects["restrictions"]) == (True, [], [], [])
    assert re.search(rf"^{new} .*starts next", machine.run("posthouse image list"), re.M)
    use_old(machine)
    assert "peer_timeout" in machine.run("cat /etc/posthouse/posthouse.toml")


def test_the_old_version_delivers_what_the_new_one_accepted(machine, server, datacenter):
    use_new(machine, server)
    port = machine.ports[1883]
    session = Session(port, "offline")
    session.subscribe("t/#", 1)
    session.disconnect()

    class Guest:  # publish_all() needs the port only
        mqtt_port = port

    publish_all(Guest, MESSAGES)
    publish_all(Guest, EVENTS, topic="pay/1")
    use_old(machine)
    session = Session(port, "offline")
    assert session.connack.present
    assert drain(session, MESSAGES) == list(range(1, MESSAGES + 1))
    session.disconnect()

    datacenter.start().wait_for_mqtt()

    def received():
        text = datacenter.run("find /var/lib/posthouse/events/pay -type f | sort | xargs -r cat", check=False)
        return [int(line) for line in text.splitlines() if line.isdecimal()]

    machine.wait(lambda: len(received()) >= EVENTS, "all events", machine.seconds() + 120)
    assert received() == list(range(1, EVENTS + 1))


def test_a_version_whose_daemon_never_becomes_ready_is_replaced(machine, server):
    old = use_old(machine)
    # Without its records, the machine has never run the new version.
    machine.run(f"rm -f {STATE}/versions.json && posthouse image mark-good && touch {STATE}/hold")
    print(machine.run(f"posthouse image update {server}/good.update --reboot", limit=600))

    def replaced():
        with contextlib.suppress(OSError, AssertionError):
            return "failed" in versions(machine).values() and running(machine) == (old, "good")

    machine.wait(replaced, "the old version runs again", machine.seconds() + 600)
    machine.wait_for_mqtt(machine.seconds() + 120)
    assert "failed its health gate" in refused(machine, f"{server}/good.update")
    assert "failed its health gate" in machine.run("! posthouse image rollback")
    assert running(machine) == (old, "good")


def disks_in_use(machine):
    """Returns the disks that hold the running root and the data partition."""
    used = machine.run("ls /sys/block/dm-0/slaves; findmnt --noheadings --output SOURCE /var; readlink -f /dev/posthouse/*")
    return {re.sub(r"^/dev/|\d+$", "", name) for name in used.split()}


def second_disk(path):
    return ["-drive", f"if=none,id=second,format=raw,file={path}", "-device", "virtio-blk-pci,drive=second,bootindex=1"]


def test_the_system_is_copied_to_another_disk(machine, new_machine, tmp_path):
    """The disk starts beside the old one and alone. The loader's disk is the last one that the kernel finds."""
    use_old(machine)
    target = tmp_path / "internal.raw"
    with open(target, "wb") as file:
        file.truncate(4 << 30)
    machine.power_cut()
    machine.arguments += second_disk(target)
    machine.start().wait_for_mqtt()
    assert disks_in_use(machine) == {"vdb"}
    assert "vda" in machine.run("posthouse image disks")
    assert "running system" in machine.run("! posthouse image install vdb")
    print(machine.run("posthouse image install vda", limit=900))
    machine.power_cut()
    machine.start().wait_for_mqtt()
    assert disks_in_use(machine) == {"vdb"}
    machine.run(f"touch {STATE}/stick && sync")
    machine.power_cut()

    internal = new_machine(image=target, arguments=second_disk(machine.disk))
    internal.start().wait_for_mqtt()
    assert disks_in_use(internal) == {"vdb"}
    internal.run(f"! test -e {STATE}/stick")
    assert "pay/#" in internal.run("cat /etc/posthouse/posthouse.toml")
    wait_until_good(internal)
    internal.power_cut()
    internal.arguments = []
    internal.start().wait_for_mqtt()
    assert disks_in_use(internal) == {"vda"} and running(internal)[1] == "good"
