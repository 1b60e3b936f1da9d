"""The rounds of replicated_chaos.py with the accidents of an operator (`tools/dev cluster chaos --etcd`).

Instead of a change of the members, a round can begin with a node that
- restarts in order, or
- starts from an old copy of its disk, or
- starts with a damaged log of etcd, or
- has a full disk for a while.
Each start of a node chooses a clock that is correct, or wrong by ten minutes. The checks stay the same, except that a stop
ends connections, and that a node with a full disk may refuse messages.
"""
import functools
import os
import shutil
import subprocess
import time

from harness.faketime import shifted_clock
from harness.replicated_chaos import ReplicatedChaos
from harness.waiting import wait_until

DISK_SIZE = "600m"  # the log of etcd needs 128 MB
CLOCKS = ("+0", "+0", "+10m", "-10m")


class AccidentChaos(ReplicatedChaos):
    def run(self, seconds):
        try:
            for node in self.cluster:
                node.launch = functools.partial(self.launch_with_clock, node.launch)
                node.data.mkdir(exist_ok=True)
                subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", node.data], check=True)
            super().run(seconds)
        finally:
            for node in self.cluster:
                if os.path.ismount(node.data):
                    subprocess.run(["umount", "--lazy", node.data], check=True)

    def launch_with_clock(self, launch):
        clock = self.random.choice(CLOCKS)
        self.figures["starts with a wrong clock"] += clock != "+0"
        return launch(**shifted_clock(clock))

    def changes(self):
        return [*super().changes(), self.restart, self.restore_disk, self.damage_etcd, self.fill_disk]

    def restart(self, node, _):
        began = time.monotonic()
        node.stop()
        self.stops.append((node.name, began, time.monotonic()))

    def restore_disk(self, node, other):
        self.restart(node, other)
        snapshot = shutil.copytree(node.data, node.folder / "snapshot", ignore=shutil.ignore_patterns("*:0"))  # sockets of etcd
        node.start(60)
        self.cluster.wait_members().wait_replicas()
        time.sleep(2)  # the snapshot lacks the messages of this time
        self.erase(node)
        shutil.copytree(snapshot, node.data, dirs_exist_ok=True)
        shutil.rmtree(snapshot)
        node.start(60)
        self.cluster.wait_members().wait_replicas()  # the node can only compare its disk with a replica that is up

    def damage_etcd(self, node, other):
        self.restart(node, other)
        for path in node.data.glob("cluster/etcd-*/member/wal/*.wal"):
            self.figures["damaged logs of etcd"] += 1  # a replicant has none
            with open(path, "r+b") as log:
                log.seek(700)
                log.write(b"\x55" * 64)

    def fill_disk(self, node, _):
        refused = {device: len(device.refused) for device in self.devices()}
        subprocess.run(["cp", "--sparse=never", "/dev/zero", node.data / "ballast"], stderr=subprocess.DEVNULL)  # until it fails
        time.sleep(self.random.choice(self.pauses))
        (node.data / "ballast").unlink()
        self.cluster.wait_members().wait_replicas()
        # The store opens its files again up to a second after the space has returned.
        wait_until(lambda: all(alarm["code"] != "disk_full" for alarm in node.status()["alarms"]), 60, "the end of disk_full")
        for device, earlier in refused.items():
            self.figures["refused during a full disk"] += len(device.refused) - earlier
            del device.refused[earlier:]
