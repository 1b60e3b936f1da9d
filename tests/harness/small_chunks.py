"""A receiver whose disk fills with chunks of one line, which take a block and an inode each."""
import json
import os

from harness import levels, senders
from harness.appending import alarms
from harness.waiting import wait_until

ALARM = "chunks_deleted_for_space"
LIMITED = ("a", "b")  # their retain_size is out of reach; the category "kept" has none
LINE = b"old\n"
KEPT = 20
# Mount options, and the number of chunks after which events wait.
SHORT_OF = {"blocks": (("32m",), 6400), "inodes": (("256m", 4000), 3900)}


class Receiver:
    """The data directory begins with `level`, or as a new one. The program `creator` stores its first events."""

    def __init__(self, net, small_disk, short_of, level=None, creator=None):
        disk, self.count = SHORT_OF[short_of]
        self.node = node = senders.input_node(net, "http", tables={"listener": True},
                                              receiver={"category": [{"match": list(LIMITED), "retain_size": "100MiB"}]})
        small_disk(node.events_dir, *disk)
        if level:
            levels.at_level(node, level)
        node.program = creator or node.program
        node.start()
        assert {self.post(category) for category in (*LIMITED, "kept")} == {200}
        node.stop()
        node.program = net.program
        for number in range(KEPT):
            self.write("kept", number, number)
        for number in range(self.count):
            self.write(LIMITED[number % 3 == 0], number, KEPT + number)

    def write(self, category, number, second):
        path = self.node.events_dir / category / f"{category}-2020-01-01_{number + 1:06}"
        path.write_bytes(LINE)
        os.utime(path, (1_600_000_000 + second,) * 2)

    def post(self, category="a"):
        return senders.post(self.node, f"/events/{category}", b"new\n").status

    def old(self, category):
        return [int(path.name[-6:]) - 1 for path in self.node.events_dir.glob(f"{category}/*-2020-01-01_*")]

    def left(self):
        """Returns the old chunks with a limit at one moment. The node may delete some while their folders are listed."""
        listings = [None]

        def is_stable():
            listings.append(sorted(number for category in LIMITED for number in self.old(category)))
            return listings[-1] == listings[-2]
        wait_until(is_stable, 60, "two equal listings")
        return listings[-1]

    def deleted(self):
        """Returns the numbers of deleted chunks by category, and checks that they were the oldest ones with a limit."""
        left = self.left()
        first = self.count - len(left)
        assert left == list(range(first, self.count)) and len(self.old("kept")) == KEPT
        gone = [LIMITED[number % 3 == 0] for number in range(first)]
        return {category: gone.count(category) for category in set(gone)}

    def preview(self):
        done = levels.upgrade(self.node, "finalize", "--dry-run", "--json")
        assert done.returncode == 0, done
        (row,) = json.loads(done.stdout)["data"]
        preview = row["preview"]
        assert not preview["counting"] and not preview["partial"]
        assert preview["deleted_bytes"] == len(LINE) * preview["deleted_chunks"]
        return {each["category"]: each["chunks"] for each in preview["categories"]}

    def wait_room(self, at_least=0):
        """Returns deleted() when the node has made room, and has an alarm with the number of the chunks. Events flow again
        before the last chunks are deleted, so a caller that knows their number waits for it."""
        def reported():
            gone = self.count - sum(len(self.old(category)) for category in LIMITED)
            now = alarms(self.node)
            return gone >= at_least and now.get(ALARM, "").startswith(f"{gone} chunks ") and "disk_full" not in now
        wait_until(reported, 60, lambda: f"{alarms(self.node)}\n{self.node.log()[-2000:]}", step=0.5)
        return self.deleted()
