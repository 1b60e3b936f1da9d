"""Ceph's S3 gateway on loopback, from unpacked Debian packages: a monitor, an OSD with its data in memory, and radosgw."""
import subprocess
import uuid

from harness.waiting import patience, wait_until

# Without an address for each network, a daemon would listen on all interfaces.
CONFIGURATION = """\
[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
run dir = {folder}
crash dir = {folder}
admin socket =
keyring = {folder}/keyring
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
plugin dir = {libraries}/ceph
erasure code dir = {libraries}/ceph/erasure-code
osd class dir = {libraries}/rados-classes
mon data = {folder}/mon
mon data avail crit = 0
paxos propose interval = 0.02
paxos min wait = 0.01
osd data = {folder}/osd
osd objectstore = memstore
memstore device bytes = 4294967296
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{port}
rgw thread pool size = 16
"""


class Radosgw:
    """end() stops only the gateway, so that the objects survive an outage. remove() ends the cluster."""

    def __init__(self, bucket, folder, packages):
        self.bucket, self.folder, self.programs = bucket, folder, packages / "usr/bin"
        (self.libraries,) = packages.glob("usr/lib/*-linux-gnu")
        paths = [self.libraries, self.libraries / "ceph", packages / "lib" / self.libraries.name]
        self.environment = {"HOME": folder, "CEPH_CONF": folder / "ceph.conf", "LD_LIBRARY_PATH": ":".join(map(str, paths))}
        self.cluster, self.process = [], None
        (folder / "osd").mkdir(parents=True)

    def spawn(self, program, *arguments):
        with open(self.folder / "log", "ab") as log:
            return subprocess.Popen([self.programs / program, *arguments], env=self.environment, stdout=log, stderr=log)

    def run(self, program, *arguments):
        done = subprocess.run([self.programs / program, *arguments], env=self.environment, capture_output=True, text=True,
                              timeout=patience(120))
        assert done.returncode == 0, done

    def start_cluster(self):
        fsid, osd, monitor = str(uuid.uuid4()), str(uuid.uuid4()), self.bucket.net.ports.take()
        (self.folder / "keyring").touch()
        (self.folder / "ceph.conf").write_text(CONFIGURATION.format(fsid=fsid, monitor=monitor, port=self.bucket.port,
                                                                    folder=self.folder, libraries=self.libraries))
        self.run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", f"[v2:127.0.0.1:{monitor}]", self.folder / "monmap")
        self.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", self.folder / "monmap")
        self.cluster.append(self.spawn("ceph-mon", "-f", "-i", "a", "--public-addr", f"v2:127.0.0.1:{monitor}"))
        self.register_osd(osd)
        self.run("ceph-osd", "--mkfs", "-i", "0", "--osd-uuid", osd)
        self.cluster.append(self.spawn("ceph-osd", "-f", "-i", "0"))
        self.run("radosgw-admin", "user", "create", "--uid", self.bucket.key_id, "--display-name", "Tester",
                 "--access-key", self.bucket.key_id, "--secret-key", self.bucket.secret)

    def register_osd(self, osd):
        modules = self.programs.parent / "lib/python3/dist-packages"
        done = subprocess.run(["/usr/bin/python3", self.programs / "ceph", "osd", "new", osd], capture_output=True,
                              env={**self.environment, "PYTHONPATH": modules}, timeout=patience(120))
        assert done.returncode == 0, done

    def start(self):
        if not self.cluster:
            self.start_cluster()
        self.process = self.spawn("radosgw", "-f")
        wait_until(self.bucket.create, 120, (self.folder / "log").read_text, step=0.2)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def lock_objects(self):
        self.bucket.create_locked()

    def demand(self, name, value):
        self.bucket.deny_without(name, value)

    def remove(self):
        self.end()
        for process in self.cluster:
            process.kill()
            process.wait()
