"""For trickle.py: the rate of one publisher that waits for each acknowledgement, if a sync takes 50 ms."""
import functools
import threading
import time

import trickle_systems as systems
from harness.disk_faults import Disk
from trickle_systems import Examples, Readings

SYNC_MS, SECONDS, SIZE = 50, 20, 100


def waiting_publisher(asked, rig, categories):
    examples = Examples(rig, asked.examples)
    far = examples.node("datacenter", "fra-1")
    examples.start_far(far)
    edge = examples.node("edge", "edge-17", [far])
    assert asked.disk_fault.exists(), f"{asked.disk_fault} is not built"
    disk = Disk(edge, asked.disk_fault)
    disk.start()
    disk.slow_down(SYNC_MS, edge.folder)
    local = {f"local_{n}": Readings(systems.appender(edge.source_dir / f"local_{n}/1.log"), SIZE) for n in range(categories)}
    writers = [threading.Thread(target=one.run, args=(10, 2 * SECONDS)) for one in local.values()]
    for writer in writers:
        writer.start()
    readings = Readings(systems.publisher(1), SIZE)

    def rate():
        begun, before = time.monotonic(), readings.sent
        while time.monotonic() < begun + SECONDS:
            readings.send_next()
        return (readings.sent - before) / (time.monotonic() - begun)
    rate()  # the node creates its files meanwhile
    figures = {"messages a second": rate()}
    for writer in writers:
        writer.join()
    readings.check_arrived(far.events_dir)
    for name, one in local.items():
        one.check_arrived(edge.events_dir / name)
    return figures


ROWS = {"one publisher": functools.partial(waiting_publisher, categories=0),
        "one publisher and 20 local categories": functools.partial(waiting_publisher, categories=20)}
PEERS = {}
