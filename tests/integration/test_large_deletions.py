"""The event loop does not wait while the kernel frees a large file."""
import pathlib

from harness import readers, writers
from harness.waiting import wait_until


def thread_names(node):
    return {path.read_text().strip() for path in pathlib.Path(f"/proc/{node.pid}/task").glob("*/comm")}


def deleted_files(node):
    paths = [str(path.resolve()) for path in pathlib.Path(f"/proc/{node.pid}/fd").iterdir()]
    return [path for path in paths if path.endswith("(deleted)")]


def test_another_thread_closes_deleted_source_files_and_segments(net):
    far = net.receiver("far")
    relay = net.relay("relay", [far]).start()
    edge = net.edge("edge", [relay]).start()
    assert "posthouse-close" not in thread_names(edge) | thread_names(relay)
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 20_000, 1000)
    far.start()
    net.wait_drained()
    wait_until(lambda: all("posthouse-close" in thread_names(node) and not deleted_files(node) for node in (edge, relay)), 60)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 20_000})
