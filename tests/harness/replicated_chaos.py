"""The faults of chaos.py in a cluster with etcd, replicas and replicants.

Most rounds begin with a change of the members, while no node has the alarm replicas_missing. A node
- is evacuated and leaves, or
- disappears with its disk and is removed by force-leave, or
- loses its disk and stays a member.
It later starts with an empty disk, so its join overlaps with the other faults. The checks differ from those of chaos.py:

- Each node has each acknowledged write of a regular table, and all copies of the tables are equal.
- The cluster is complete again within 30 s, including joins.
- A failover resets counters of peers, so messages to memory sessions are not summed. They keep their order, and flow again.
- An evacuation and the failover of a running node may end connections. No device loses its session.
"""
import concurrent.futures
import shutil

from harness.chaos import Chaos
from harness.devices import BUSY, USE_ANOTHER_SERVER
from harness.table_writer import TableWriter
from harness.waiting import wait_until


class ReplicatedChaos(Chaos):
    agreement_seconds_max = 30

    def run(self, seconds):
        self.writer = TableWriter(self.cluster)
        try:
            super().run(seconds)
        finally:
            self.writer.stopping.set()

    def start(self):
        super().start()
        self.writer.start()

    def agreed(self):
        return self.cluster.agreed() and all(len(node.view()["peers"]) == len(self.cluster.nodes) - 1 for node in self.cluster)

    def wait_rest(self):
        self.cluster.wait_members().wait_replicas()
        super().wait_rest()

    def run_round(self):
        super().run_round()
        with self.writer.paused:
            self.writer.nodes = list(self.cluster)
            self.expect(lambda: not self.writer.lost(), lambda: f"lost writes: {self.writer.lost()[:5]}")
            self.expect(lambda: len({node.status()["tables"]["digest"] for node in self.cluster}) == 1, "equal tables")
            self.figures["acknowledged writes"] = len(self.writer.added) + 2 * len(self.writer.removed)

    def changes(self):
        return [self.leave, self.disappear, self.lose_disk]

    def disturb(self):
        node, other = self.random.sample(self.cluster.nodes, 2)
        if change := self.random.choice([None, *self.changes()]):
            with self.writer.paused:
                self.writer.nodes.remove(node)  # outside the cluster, it would commit a write alone
            self.log(f"{change.__name__} {node.name}")
            self.figures[change.__name__] += 1
            with concurrent.futures.ThreadPoolExecutor() as pool:
                changing = pool.submit(change, node, other)
                while not changing.done():
                    self.load(0.4)
                changing.result()
            if self.random.random() < 0.5 and node.process is None:
                node.launch()
        super().disturb()

    def erase(self, node):
        self.kill(node)
        for path in node.data.iterdir():  # the folder can be a mount point
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def lose_disk(self, node, _):
        self.cluster.wait_replicas()
        self.erase(node)

    def disappear(self, node, other):
        self.lose_disk(node, other)
        other.verb("cluster", "force-leave", node.name)
        self.invite_again(node, other)

    def leave(self, node, other):
        node.must("rebalance", "start", "--evacuation", "--wait-health-check", "1s", "--wait-takeover", "0s")
        wait_until(lambda: node.view()["connections"] == 0, 60, node.view, step=0.2)
        node.must("cluster", "leave")
        self.erase(node)
        self.invite_again(node, other)

    @staticmethod
    def invite_again(node, other):
        wait_until(lambda: node.name not in [row["name"] for row in other.membership()["members"]], 60, other.membership, step=0.2)
        other.must("cluster", "invite", node.name, "--role", node.tables["cluster"]["role"])

    def check_memory(self, source, to, _):
        topic, last = self.memory_topic(source, to), next(self.numbers)
        self.residents[source].publish(topic, [last], 1)
        self.expect(lambda: last in self.residents[to].numbers(topic), f"{topic}: no message arrives after the round")
        self.check_memory_order(to, topic)

    def cause_of_loss(self, device, connection):
        causes = {USE_ANOTHER_SERVER: "an evacuation"}
        if any(node.name == connection.node and "cluster_shard_replaced" in node.log(whole=True) for node in self.cluster):
            causes[BUSY] = "a failover"
        return super().cause_of_loss(device, connection) or causes.get(connection.reason)
