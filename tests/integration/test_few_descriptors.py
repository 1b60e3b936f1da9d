"""A small descriptor limit costs speed, not events."""
import resource
import subprocess

from harness import readers, writers
from harness.waiting import wait_until

CATEGORIES = 500


def launch_with(node, descriptors):
    """Starts the node with that limit for descriptors."""
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([str(node.program), "run", "-c", str(node.config_path)], stdin=subprocess.DEVNULL, stdout=log,
                                        stderr=log, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors)))


def test_many_categories_with_64_descriptors(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    for node in (far, edge):
        launch_with(node, 64)
        node.wait_ready()
    for n in range(CATEGORIES):
        writers.append_lines(edge.source_dir / f"c{n:03}/1.log", f"s{n}", 0, 2)
    wait_until(lambda: far.total("delivered") == 2 * CATEGORIES, 60, lambda: far.log()[-2000:])
    readers.check_once([readers.lines(far.events_dir, f"c{n:03}") for n in range(CATEGORIES)], {f"s{n}": 2 for n in range(CATEGORIES)})
    net.stop()


def test_new_chunks_and_small_appends_stay_within_64_descriptors(net):
    far = net.receiver("far")
    launch_with(far, 64)
    far.wait_ready()
    edge = net.edge("edge", [far]).start()
    written = 0
    for first in (0, 30):  # few enough for a sync of each file
        for line in range(3):
            for n in range(first, first + 30):
                writers.append_lines(edge.source_dir / f"c{n:03}/1.log", f"s{n}", line, 1)
            written += 30
            wait_until(lambda written=written: far.total("delivered") == written, 60, far.log)
    readers.check_once([readers.lines(far.events_dir, f"c{n:03}") for n in range(60)], {f"s{n}": 3 for n in range(60)})
    assert "Too many open files" not in far.log(whole=True)
    net.stop()
