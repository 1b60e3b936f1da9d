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
