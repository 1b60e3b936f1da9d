"""For trickle.py: the rows that count bytes and flushes at a disk, for events of 100 bytes, by default ten a second."""
import base64
import functools
import os
import time

import trickle_systems as systems
from trickle_systems import Examples, Readings

RATE, SIZE, DAY = 10, 100, 86400
DEVICES = 50  # of the rows with their own rate
WARM_SECONDS, FILL_MESSAGES_MAX = 10, 5000
SYSLOG = [{"name": "devices", "protocol": "syslog", "bind": f"127.0.0.1:{systems.SYSLOG_PORT}"}]
SENDERS = {"QoS 0": lambda edge: systems.publisher(0), "QoS 1": lambda edge: systems.publisher(1),
           "syslog": lambda edge: systems.syslog_sender(),
           "lines of a file": lambda edge: systems.appender(edge.source_dir / "app/1.log")}


def measure(asked, disk, load):
    load(WARM_SECONDS)
    before = disk.counts()
    load(asked.seconds)
    written, flushes = (end - begin for begin, end in zip(before, disk.counts()))
    return {"GB a day": written / asked.seconds * DAY / 1e9, "flushes a second": flushes / asked.seconds}


def fill_journal(disk):
    """A node zeroes the first 10 MiB of its store's journal, once after a start. That is no daily cost."""
    first, send = min(disk.path.glob("data/store.journal/*.jnl")), systems.publisher(1)
    for _ in range(FILL_MESSAGES_MAX):
        if not first.exists():
            return
        send(base64.b64encode(os.urandom(11_000)))
        time.sleep(0.02)  # the journal gets only small groups
    raise AssertionError("the journal is not reused; measure with --fresh")


def posthouse(asked, rig, sender, role="edge", up=True, rate=RATE, devices=systems.devices):
    """Measures the disk of the node with that role."""
    examples, disks = Examples(rig, asked.examples), {role: rig.flash(role)}
    far = [examples.node("datacenter", "fra-1", disk=disks.get("datacenter"))]
    if role == "relay":
        far.append(examples.node("relay", "relay-1", far, disks[role]))
    if up:
        examples.start_far(*far)
    edge = examples.node("edge", "edge-17", far[-1:], disks.get("edge"), input=SYSLOG).start()
    if not asked.fresh:
        fill_journal(disks[role])
    readings = Readings(SENDERS[sender](edge) if rate == RATE else devices(DEVICES), SIZE)
    figures = measure(asked, disks[role], functools.partial(readings.run, rate))
    if not up:
        examples.start_far(*far)
    readings.check_arrived(far[0].events_dir)
    return figures


def idle(asked, rig):
    examples, disk = Examples(rig, asked.examples), rig.flash("edge")
    far = examples.node("datacenter", "fra-1")
    examples.start_far(far)
    examples.node("edge", "edge-17", [far], disk).start()
    return measure(asked, disk, time.sleep)


def rsyslog(asked, rig, sync):
    disk = rig.flash("rsyslog")
    folder = systems.rsyslog(rig, disk, sync)
    readings = Readings(systems.syslog_sender(), SIZE)
    figures = measure(asked, disk, functools.partial(readings.run, RATE))
    readings.check_arrived(folder)
    return figures


def synced_page(asked, rig):
    """The least that an acknowledgement can cost: one sync of a file whose blocks exist."""
    disk = rig.flash("page")
    (disk.path / "log").write_bytes(bytes(SIZE))
    with open(disk.path / "log", "r+b") as file:
        def store(payload):
            os.pwrite(file.fileno(), payload, 0)
            os.fdatasync(file.fileno())
        return measure(asked, disk, functools.partial(Readings(store, SIZE).run, RATE))


ROWS = {
    "idle": idle,
    **{f"{sender}, link {'up' if up else 'down'}": functools.partial(posthouse, sender=sender, up=up)
       for sender in SENDERS for up in (True, False)},
    **{f"{sender}, at the {role}": functools.partial(posthouse, sender=sender, role=role)
       for sender in ("QoS 0", "QoS 1") for role in ("relay", "datacenter")},
    **{f"QoS 1, {rate} a second, at the {role}": functools.partial(posthouse, sender="QoS 1", role=role, rate=rate)
       for rate in (100, 1000) for role in ("edge", "relay", "datacenter")},
    "QoS 1, 1000 a second, devices that wait":
        functools.partial(posthouse, sender="QoS 1", rate=1000, devices=systems.waiting_devices),
}
PEERS = {"rsyslog, disk queue without syncs": functools.partial(rsyslog, sync=False),
         "rsyslog, synced disk queue": functools.partial(rsyslog, sync=True), "one synced page for each event": synced_page}
