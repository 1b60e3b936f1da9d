"""A disk that hangs: writes neither return nor fail until it goes on."""
import shutil
import socket
import subprocess

import pytest
from harness import wire
from harness.disks import needs_root
from harness.node import resident
from harness.transports import alive, open_tcp, read
from harness.waiting import eventually, wait_until

pytestmark = [needs_root, pytest.mark.skipif(shutil.which("fsfreeze") is None, reason="needs fsfreeze")]
MIB = 1024 * 1024


def ran(*command):
    return subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode == 0


class Disk:
    def __init__(self, path):
        self.path, self.hangs = path, False

    def hang(self):
        assert ran("fsfreeze", "-f", str(self.path))
        self.hangs = True

    def go_on(self):
        if self.hangs:
            assert ran("fsfreeze", "-u", str(self.path))
        self.hangs = False


@pytest.fixture
def disk(net, tmp_path):  # after net, so that it goes on before nodes are ended
    image, path = tmp_path / "image", tmp_path / "disk"
    path.mkdir()
    with open(image, "wb") as file:
        file.truncate(512 * MIB)
    if not ran("mkfs.ext4", "-q", str(image)) or not ran("mount", "-o", "loop", str(image), str(path)):
        pytest.skip("needs root, to mount an image")
    made = Disk(path)
    yield made
    made.go_on()
    ran("umount", "-l", str(path))


@pytest.fixture
def node(net, disk):
    return net.node("gw", listener=True, node={"data_dir": disk.path / "data"}, broker={"workers": 2}).start()


def connect_with_will(name, will):
    """A session of an hour, a will that comes ten minutes late."""
    return wire.connect(5, name, clean=False, props={"session_expiry": 3600},
                        will={"topic": "gone", "payload": will, "props": {"will_delay": 600}})


@pytest.mark.parametrize("names", [1, 1000])
def test_clients_that_come_and_go_take_no_memory_while_the_disk_hangs(node, disk, names):
    for i in range(20):
        with open_tcp(node.mqtt_port) as of:
            of.sendall(connect_with_will(b"c%d" % (i % names), bytes(60_000)))
            assert read(of, 2)[:1] == b"\x20"
    disk.hang()
    before = resident(node)
    for i in range(1000):
        with open_tcp(node.mqtt_port) as of:
            of.sendall(connect_with_will(b"d%d" % (i % names), bytes(60_000)))
            # The node closes the connection. Without this wait, a busy machine serves hundreds of clients at the same time,
            # and their input takes memory.
            of.shutdown(socket.SHUT_WR)
            while of.recv(100):
                pass
    assert resident(node) < before + 24 * MIB  # of 57 that they brought
    disk.go_on()
    with open_tcp(node.mqtt_port) as of:
        of.sendall(connect_with_will(b"d0", b"bye"))
        assert read(of, 4)[3:] == b"\0"


def test_who_only_listens_is_answered_while_the_disk_hangs(node, disk):
    listener = open_tcp(node.mqtt_port)
    listener.sendall(wire.connect(4, "l") + wire.subscribe(4, "other"))
    assert read(listener, 9)[:4] == wire.connack()
    disk.hang()
    sender = open_tcp(node.mqtt_port)
    sender.sendall(wire.connect(4, "p"))
    assert read(sender, 4) == wire.connack()
    sender.settimeout(0.5)
    packets, unsent = (wire.publish(4, f"kept/{i}", bytes(50_000), retain=True) for i in range(3000)), b""

    def held_back():
        """A timeout alone is not enough: a node that gets no CPU does not read either."""
        nonlocal unsent
        with pytest.raises(TimeoutError):
            while unsent := unsent or next(packets, b""):
                unsent = unsent[sender.send(unsent):]
        return node.status()["mqtt"]["limit_journal"]
    wait_until(held_back, 30, node.status)

    @eventually
    def _():
        assert node.status()["mqtt"]["limit_journal"] == 1
    for _ in range(5):
        assert alive(listener)
    disk.go_on()
    sender.settimeout(60)
    wait_until(lambda: node.status()["mqtt"]["journal_waiting_bytes"] == 0, 60, "the disk has it all")
