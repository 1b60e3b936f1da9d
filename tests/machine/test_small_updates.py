"""An update to another program transfers little, on a machine with the least memory, and from an address or over SSH."""
import contextlib
import functools
import hashlib
import http.server
import json
import os
import pathlib
import re
import subprocess
import threading

import pytest

import release
from administrator import LIMIT, Administrator
from harness.node import binary
from machine import SERVERS
from updates import VERSION, WIRE_MAX, Server, install, running, wait_for_slots, wait_until_good

CHUNK = 1 << 20


class CountingServer(Server):
    """Counts the bytes of requests and answers. Beyond `limit`, it keeps the next request waiting until the limit is lifted."""

    def do_GET(self):
        web = self.server
        if web.limit and web.bytes > web.limit:
            web.stalled.set()
            web.lifted.wait(LIMIT)
            self.close_connection = True
            return
        web.bytes += len(self.raw_requestline) + len(bytes(self.headers))
        super().do_GET()

    def setup(self):
        super().setup()
        write = self.wfile.write

        def counted(data):
            self.server.bytes += len(data)
            return write(data)

        self.wfile.write = counted


@pytest.fixture
def web(update):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(CountingServer, update.parent)) as server:
        server.bytes, server.limit, server.stalled, server.lifted = 0, None, threading.Event(), threading.Event()
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.lifted.set()
        server.shutdown()


@pytest.fixture
def admin(new_machine, web, key, tmp_path):
    (tmp_path / "authorized_keys").write_bytes(key.with_suffix(".pub").read_bytes())
    machine = new_machine(files=[tmp_path / "authorized_keys"], memory=256, servers=[web.server_port]).start()
    machine.wait_for_mqtt(LIMIT)
    wait_until_good(machine, LIMIT)
    yield Administrator(machine, key).wait(LIMIT)
    machine.power_cut()


def download(admin, web, update):
    return admin.unshared("image", "update", f"http://{SERVERS}:{web.server_port}/{update.name}")


def test_a_download_is_small_and_continues_after_a_power_cut(admin, web, update):
    machine, old = admin.machine, running(admin.machine)
    web.limit = 4 * CHUNK
    with subprocess.Popen(download(admin, web, update), stderr=subprocess.PIPE, text=True) as first, \
            contextlib.ExitStack() as stack:
        stack.callback(first.kill)
        stated = float(re.search(r"transferring (\S+) MB", first.stderr.readline())[1]) * 1e6
        machine.wait(web.stalled.is_set, "a part of the download", machine.seconds() + LIMIT)
        machine.power_cut()
    before, web.limit = web.bytes, None
    web.lifted.set()
    machine.start().wait_for_mqtt(LIMIT)
    assert running(machine) == old
    subprocess.run(download(admin.wait(LIMIT), web, update), check=True, timeout=LIMIT)
    print(f"\n{stated:.0f} bytes stated, {before} on the wire before the power cut, and {web.bytes - before} after it")
    assert web.bytes < stated + 4 * CHUNK  # the header twice, the chunk that was cut, and the buffers before it
    assert "oom-kill" not in machine.run("journalctl --dmesg")
    admin.run("system", "reboot")
    wait_for_slots(admin, f"{VERSION} +good +running")


def test_a_download_stays_below_its_limit_although_the_running_version_is_damaged(admin, web, update):
    """The loader has read the kernel image already, so the machine continues to run."""
    admin.machine.run("mkdir /run/esp && mount /dev/disk/by-partlabel/esp /run/esp && printf damage | "
                      "dd of=$(ls /run/esp/EFI/Linux/*.efi) bs=1M seek=10 conv=notrunc && umount /run/esp")
    subprocess.run(download(admin, web, update), check=True, timeout=LIMIT)
    print(f"\n{web.bytes} bytes on the wire, of an update with {update.stat().st_size}")
    assert web.bytes <= WIRE_MAX
    wait_for_slots(admin, f"{VERSION} +installed +starts next")


def test_a_small_file_installs_over_ssh(admin, update, tmp_path):
    small = tmp_path / "small.update"
    with open(small, "wb") as file:
        subprocess.run([binary(), "image", "diff", pathlib.Path(os.environ["PH_IMAGE"]).with_suffix(".update"), update],
                       stdout=file, check=True)
    print(f"\nthe small file has {small.stat().st_size} bytes")
    assert small.stat().st_size <= WIRE_MAX
    install(admin, small)
    wait_for_slots(admin, f"{VERSION} +good +running")


def test_the_initrd_does_not_change_with_the_version(update):
    def initrd(path):
        content = path.read_bytes()
        uki = content[-json.loads(content[80:80 + int.from_bytes(content[12:16], "little")])["parts"]["uki"]["bytes"]:]
        start = uki.index(b".initrd\0")
        offset = int.from_bytes(uki[start + 20:start + 24], "little")
        return hashlib.sha256(uki[offset:offset + release.sections(uki)[".initrd"]]).hexdigest()

    assert initrd(update) == initrd(pathlib.Path(os.environ["PH_IMAGE"]).with_suffix(".update"))
