"""A gateway that tails a tree of logs, and the lines that its receiver must get."""
import re

from harness.appending import append, text_of, wait_lines
from harness.waiting import eventually, wait_until


class Site:
    """A gateway that tails a tree, and its receiver. Neither is started."""

    def __init__(self, net, folder):
        self.logs = folder / "logs"
        self.logs.mkdir()
        self.log = self.logs / "app.log"
        self.far = net.receiver()
        self.tree = {"dir": self.logs, "category": "app"}
        self.node = net.edge("gw", [self.far], agent={"dir": None, "mode": None, "directory": [self.tree]})
        self.route = self.node.tables["route"][0]
        self.lines = []

    def start(self):
        self.node.write_config()
        self.node.start()

    def write(self, count, path=None, text="line", head=""):
        lines = [f"{len(self.lines) + n:07} {text}" for n in range(count)]
        self.lines += lines
        append(path or self.log, text_of(head + line for line in lines))

    def stat(self, name):
        return self.node.status()["agent"][name]

    def wait_stat(self, name, value):
        wait_until(lambda: self.stat(name) == value, 90, lambda: self.node.status()["agent"], step=0.2)

    def wait_noticed(self):
        wait_until(self.node.waiting)

    def copied(self):
        return b"".join(path.read_bytes() for path in (self.node.data / "tail-copies").glob("*"))

    def wait_copied(self):
        wait_until(lambda: self.lines[-1][:7].encode() in self.copied())

    def kill_after_commit(self):
        """A copy counts once the store has the record of its file, which is committed after the first frame is written."""
        def committed():
            journal = b"".join(path.read_bytes() for path in (self.node.data / "store.journal").iterdir())
            stored = {found.hex() for found in re.findall(rb"(?s)a/g/(.{8})", journal)}
            copies = sorted((self.node.data / "tail-copies").iterdir(), key=lambda path: path.stat().st_mtime)
            return {path.name[:16] for path in copies[-500:]} <= stored  # the journal has only the latest commits
        wait_until(committed)
        self.node.kill(mid_flight=True)

    def check_arrived(self):
        if not self.far.running():
            self.far.start()
        wait_lines(self.far, "app", len(self.lines), 30)
        self.node.wait_idle(flush=False)
        self.wait_stat("tail_copy_bytes", 0)
        assert sorted(wait_lines(self.far, "app", 0)) == self.lines
        assert self.node.total("dropped_bytes") == 0  # once

        @eventually
        def _():
            assert not self.copied()
