"""For trickle.py: the rows that count the IP bytes of a gateway's link, with mutual TLS."""
import functools
import time
import types

import trickle_systems as systems
from harness import disks, managed
from harness.disk_faults import Disk
from trickle_rig import DATACENTER, GATEWAY, run
from trickle_systems import Examples, Readings

MONTH = 30 * 86400
SIZE = 98


def volume(asked, rig, load=time.sleep):
    """Returns the bytes of one second. The time before it lets heartbeats and retries reach their intervals."""
    load(asked.settle)
    before = rig.ip_bytes()
    load(asked.wire_seconds)
    return (rig.ip_bytes() - before) / asked.wire_seconds


def monthly(asked, rig, load=time.sleep):
    return {"MB a month": volume(asked, rig, load) * MONTH / 1e6}


def per_message(asked, rig, folder):
    readings = Readings(systems.publisher(1), SIZE)
    figures = {"bytes a message": volume(asked, rig, functools.partial(readings.run, 1))}
    readings.check_arrived(folder)
    return figures


def start_edge(edge, metered):
    if metered:
        edge.tables["upstream"][0]["metered"] = True
    edge.write_config()
    return edge.start()


def idle(asked, rig, metered, addresses):
    examples = Examples(rig, asked.examples)
    far = [examples.node("datacenter", f"fra-{number}") for number in range(addresses)]
    examples.start_far(*far)
    start_edge(examples.node("edge", "edge-17", far), metered)
    # A gateway that has carried events has counters to report.
    readings = Readings(systems.publisher(1), SIZE)
    readings.send_next()
    figures = monthly(asked, rig)
    readings.send_next()
    readings.check_arrived(*(one.events_dir for one in far))
    return figures


def enrolled(asked, rig, metered):
    fleet = managed.Fleet(rig.net, "--ip", DATACENTER)
    manager = fleet.add_manager()
    manager.tables["receiver"]["link"] = f"{DATACENTER}:{manager.link_port}"
    manager.write_config()
    with rig.datacenter():
        manager.start()
    gateway = start_edge(fleet.add_gateway("shop-17", "--allow", "config,update", poll=None), metered)
    managed.wait_enrolled(gateway)
    fleet.start_agent(gateway)
    rig.stack.callback(fleet.kill_agent, gateway.name)
    figures = monthly(asked, rig)
    fleet.write(gateway)
    fleet.check_delivered()
    return figures


def refused(asked, rig, metered, revoked):
    examples = Examples(rig, asked.examples)
    far = examples.node("datacenter", "fra-1")
    edge = examples.node("edge", "edge-17", [far])
    if revoked:
        examples.pki.run("revoke", str(examples.pki.folder), edge.name)
        far.tables["tls"]["crl"] = examples.pki.folder / "ca.crl"
    else:
        far.tables["node"]["name"] = "other"
        far.tables["tls"] = examples.pki.issue("other")
    far.write_config()
    examples.start_far(far)
    start_edge(edge, metered)
    figures = monthly(asked, rig, functools.partial(Readings(systems.publisher(1), SIZE).run, 1))
    assert far.total("in") == 0, "the link was not refused"
    return figures


def cannot_store(asked, rig, metered, full):
    """A full disk is known in advance. A directory that cannot be written shows only when events have arrived."""
    examples, disk = Examples(rig, asked.examples), types.SimpleNamespace(path=rig.net.folder / "small")
    disk.path.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", disk.path)
    far = examples.node("datacenter", "fra-1", disk=disk)
    examples.start_far(far)
    obstacle = far.events_dir / ("ballast" if full else "sensors")
    if full:
        disks.fill(obstacle)
    else:
        obstacle.touch()
    start_edge(examples.node("edge", "edge-17", [far]), metered)
    readings = Readings(systems.publisher(1), SIZE)
    readings.run(1000, 2)  # a backlog, which a sender might repeat
    figures = monthly(asked, rig, functools.partial(readings.run, 1))
    obstacle.unlink()
    readings.check_arrived(far.events_dir)
    return figures


def broken_disk(asked, rig, metered, fault):
    """The fault begins after the first event, and shows only in a commit."""
    examples = Examples(rig, asked.examples)
    far = examples.node("datacenter", "fra-1")
    disk = Disk(far, asked.disk_fault)
    with rig.datacenter():
        disk.start()
    start_edge(examples.node("edge", "edge-17", [far]), metered)
    readings = Readings(systems.publisher(1), SIZE)
    readings.send_next()
    readings.check_arrived(far.events_dir)
    disk.fail(fault, far.events_dir)
    readings.run(1000, 2)
    figures = monthly(asked, rig, functools.partial(readings.run, 1))
    disk.heal()
    readings.check_arrived(far.events_dir)
    return figures


def messages(asked, rig, metered):
    examples = Examples(rig, asked.examples)
    far = examples.node("datacenter", "fra-1")
    examples.start_far(far)
    start_edge(examples.node("edge", "edge-17", [far]), metered)
    return per_message(asked, rig, far.events_dir)


def idle_mosquitto(asked, rig, name):
    systems.mosquitto_bridge(rig, name)
    return monthly(asked, rig)


CASES = {"idle, one address": functools.partial(idle, addresses=1), "idle, two addresses": functools.partial(idle, addresses=2),
         "idle, enrolled": enrolled, "revoked certificate": functools.partial(refused, revoked=True),
         "wrong name": functools.partial(refused, revoked=False), "full receiver": functools.partial(cannot_store, full=True),
         "failing receiver": functools.partial(cannot_store, full=False),
         "failing writes": functools.partial(broken_disk, fault="write"),
         "hanging disk": functools.partial(broken_disk, fault="hang"), "a message a second": messages}
ROWS = {name + ", metered" * metered: functools.partial(case, metered=metered)
        for metered in (False, True) for name, case in CASES.items()}
PEERS = {"Mosquitto, idle": functools.partial(idle_mosquitto, name=DATACENTER),
         "Mosquitto, wrong name": functools.partial(idle_mosquitto, name=GATEWAY),
         "Mosquitto, a message a second": lambda asked, rig: per_message(asked, rig, systems.mosquitto_bridge(rig))}
