"""Measures the CPU time per line of an edge and its receivers, for tls.py and growth.py."""
import pathlib
import random
import shutil

from events import cpu_seconds
from harness.net import Net
from harness.waiting import wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
FOLDER = TREE / "build/bench/link_cost"


def link_cost(program, lines, *, tls=None, receivers=1, connections=1):
    """Returns microseconds per line of 300 random bytes. `tls`: function from a node's name to its table [tls]."""
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    net = Net(program, FOLDER, random.Random())
    thousand = b"".join(random.randbytes(299).replace(b"\n", b" ") + b"\n" for _ in range(1000))

    def tables(name):
        return {"tls": tls(name)} if tls else {}

    def send(thousands):
        """Returns the CPU time of all nodes since their start."""
        goal = edge.total("delivered") + 1000 * thousands
        with open(edge.source_dir / "clicks/202611300900.log", "ab") as source:
            source.writelines([thousand] * thousands)
        wait_until(lambda: edge.total("delivered") >= goal, 600)
        return sum(map(cpu_seconds, net.nodes))

    fars = [net.node(f"far{n}", receiver={"tls": bool(tls)}, routes=[{"name": "all", "to": ["files"]}], **tables(f"far{n}"))
            for n in range(receivers)]
    edge = net.edge("edge", fars, upstream={"tls": bool(tls), "connections": connections, "compress": "none",
                                            "balance": "round_robin"},
                    **tables("edge"))
    try:
        net.start()
        (edge.source_dir / "clicks").mkdir(parents=True, exist_ok=True)
        before = send(1)
        return (send(lines // 1000) - before) / lines * 1e6
    finally:
        net.end()
        shutil.rmtree(FOLDER, ignore_errors=True)
