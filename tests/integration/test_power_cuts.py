"""Power cuts on ext4: a node continues on a copy of its block device, which lacks the dirty pages of the kernel."""
import pathlib
import re
import shutil
import subprocess

import pytest
from harness import readers
from harness.client import Session
from harness.disks import needs_root
from harness.waiting import eventually, wait_until

pytestmark = needs_root


def run(*command):
    subprocess.run(list(map(str, command)), check=True)


class Device:
    def __init__(self, path):
        self.path, self.image = path, path.with_suffix(".image")
        path.mkdir()
        run("truncate", "--size=2G", self.image)
        run("mkfs.ext4", "-q", "-J", "size=4", self.image)

    def mount(self):
        """Without a periodic commit, which would change the image during its copy."""
        run("mount", "-o", "loop,commit=600,noinit_itable", self.image, self.path)

    def cut_power(self, node):
        node.kill(mid_flight=True)
        copy = self.path.with_suffix(".copy")
        run("cp", "--sparse=always", self.image, copy)
        run("umount", self.path)
        copy.replace(self.image)
        self.mount()


@pytest.fixture
def device(tmp_path):
    made = Device(tmp_path / "disk")
    if not pathlib.Path("/dev/loop-control").exists():
        pytest.skip("needs root, with access to loop devices")
    made.mount()
    yield made
    run("umount", "--lazy", made.path)


def publish(edge, numbers, qos):
    client = Session(edge.mqtt_port, "meter", clean=True)
    for number in numbers:
        client.publish("pay/1", b"<%d>" % number + b"." * 300, qos)
    client.disconnect()


def numbers_at(far):
    plain = far.events_dir / "pay"
    lines = [plain.read_bytes()] if plain.is_file() else readers.lines_so_far(far.events_dir, "pay")
    return [int(number) for number in re.findall(rb"<(\d+)>", b"".join(lines))]


def check_whole(node):
    """The boot id stays, so the node reports the lost end of LevelDB's log."""
    lines = [line for line in node.log(whole=True).splitlines() if "store_log_damaged" not in line]
    assert not [line for line in lines if re.search("damaged|_restored|shorter_than|stream_renewed", line)]


def gateway(net, far, **more):
    return net.node("edge", listener=True, upstreams={"next": [far.link]},
                    routes=[{"name": "pay", "topics": ["pay/#"], "to": ["next"]}], **more).start()


def test_a_spool_keeps_each_acknowledged_message_and_is_whole_for_offline_commands(net, device):
    far = net.receiver()
    edge = gateway(net, far, node={"data_dir": device.path / "data"})
    for first in (0, 30, 60):
        publish(edge, range(first, first + 30), 1)
        device.cut_power(edge)
        if first == 30:
            checked = edge.command("spool", "check", "-c", str(edge.config_path))
            assert checked.returncode == 0, checked
        edge.start()
    far.start()
    net.wait_drained(flush=False)
    assert numbers_at(far) == list(range(90))
    check_whole(edge)
    net.stop()


def test_positions_that_left_before_their_sync_are_not_used_again(net, device):
    far = net.receiver().start()
    edge = gateway(net, far, node={"data_dir": device.path / "data"})
    for number in range(20):
        publish(edge, [number], 0)
        wait_until(lambda number=number: number in numbers_at(far), 20, edge.log)
        if number in (7, 15):
            device.cut_power(edge)
            edge.start()
    net.wait_drained(flush=False)
    assert numbers_at(far) == list(range(20))
    check_whole(edge)
    net.stop()


@pytest.mark.parametrize("dedup", ["fast", "strict"])
def test_the_events_that_a_power_cut_repeats_at_another_receiver_are_counted(net, device, dedup):
    fars = [net.receiver(name).start() for name in ("one", "two")]
    edge = net.node("edge", listener=True, node={"data_dir": device.path / "data"},
                    upstreams={"next": {"addresses": [far.link for far in fars], "dedup": dedup}},
                    routes=[{"name": "pay", "topics": ["pay/#"], "to": ["next"]}]).start()

    def arrived():
        return numbers_at(fars[0]) + numbers_at(fars[1])
    for number in range(0, 30, 3):
        publish(edge, [number, number + 1], 1)
        publish(edge, [number + 2], 0)
        wait_until(lambda number=number: number + 2 in arrived(), 20, edge.log)
        if number % 2 == 1:
            device.cut_power(edge)
            edge.start()
    net.wait_drained()
    assert set(arrived()) == set(range(30))
    assert len(arrived()) - 30 <= (edge.total("maybe_duplicate") if dedup == "fast" else 0)  # once
    check_whole(edge)
    net.stop()


@pytest.mark.parametrize("folder", ["events", "data/events"])
@pytest.mark.parametrize("mode", ["chunks", "plain"])
def test_a_receiver_keeps_each_acknowledged_message(net, device, mode, folder):
    far = net.node("far", node={"data_dir": device.path / "data"}, routes=[{"name": "all", "to": ["files"]}],
                   receiver={"dir": device.path / folder, "category": [{"match": ["*"], "mode": mode}]}).start()
    edge = gateway(net, far)
    for first in (0, 30):
        publish(edge, range(first, first + 30), 1)
        edge.wait_idle(flush=False)
        device.cut_power(far)
        far.start()
    wait_until(lambda: numbers_at(far) == list(range(60)), 10, lambda: numbers_at(far))
    check_whole(far)
    net.stop()


def damage_and_replace_store(node, data):
    """Follows the remedy of the alarm store_damaged."""
    for manifest in (data / "store").glob("MANIFEST-*"):
        manifest.write_bytes(bytes(byte ^ 1 for byte in manifest.read_bytes()))
    node.launch()
    wait_until(lambda: "start_waits" in node.log(), 30, node.log)

    @eventually
    def _():
        assert [alarm["code"] for alarm in node.status()["alarms"]] == ["store_damaged"]
    node.kill(mid_flight=True)
    for name in ("store", "store.journal"):
        shutil.rmtree(data / name)


def test_a_spool_survives_a_power_cut_that_damages_the_store(net, device):
    far = net.receiver()
    edge = gateway(net, far, node={"data_dir": device.path / "data"})
    publish(edge, range(30), 1)
    device.cut_power(edge)
    damage_and_replace_store(edge, device.path / "data")
    far.start()
    edge.start()
    wait_until(lambda: numbers_at(far) == list(range(30)), 30, lambda: numbers_at(far))


@pytest.mark.parametrize("place", ["inside", "beside", "linked", "other disk"])
def test_chunks_survive_a_power_cut_and_the_loss_of_the_store(net, device, tmp_path, place):
    data = (tmp_path if place == "other disk" else device.path) / "data"
    events = {"inside": data, "linked": data / "link"}.get(place, device.path) / "events"
    data.mkdir()
    (data / "link").symlink_to(device.path)
    far = net.node("far", node={"data_dir": data}, routes=[{"name": "all", "to": ["files"]}],
                   receiver={"dir": events}).start()
    edge = gateway(net, far)
    for number in range(5):
        publish(edge, [number], 1)
        edge.wait_idle(flush=False)
    edge.stop()
    device.cut_power(far)
    if place == "inside":
        damage_and_replace_store(far, data)
    else:
        shutil.rmtree(data)
        data.mkdir()
        (data / "link").symlink_to(device.path)
    far.start()
    assert numbers_at(far) == list(range(5))
