"""Random kills, freezes and cuts in a cluster of three nodes, under load with QoS 1 and 2 (`tools/dev cluster chaos`).

Devices with durable sessions connect through HAProxy and change their node at random. Each node also has one device with a
memory session, which publishes to the devices of the other nodes and changes retained messages. A round has up to five
faults, which overlap; then all of them end. The seed decides the faults, but not the timing of the processes. Checks:

- The digests are equal within 10 s after the faults have ended.
- Each durable subscriber has each acknowledged message, those with QoS 2 once. With absent_session = "new", a client can
  have a second session until the round ends; a message may repeat if it is in flight when such a client connects. With
  "auto" and "refuse", no client gets a second session, because all of them use QoS 2.
- A memory session gets each acknowledged message, in order, or its connection ends.
- A connection ends only if its node is killed, with the reason "session taken over" for a device that has changed its node, or
  because a memory session may have a gap.
"""
import collections
import itertools
import time

from harness.balancer import Balancer
from harness.devices import TAKEN_OVER, UNSPECIFIED, Device
from harness.waiting import wait_until

TICK = 0.2  # seconds between two messages of a topic
AGREEMENT_SECONDS = 10
PAUSES = (0.2, 0.5, 1, 2, 3, 6, 12)  # seconds after a fault: below and above the timeouts of the nodes


class Chaos:
    agreement_seconds_max = AGREEMENT_SECONDS

    def __init__(self, cluster, random, pauses=PAUSES):
        """`cluster` has namespaces and long queues, and does not run yet."""
        self.cluster, self.random, self.pauses = cluster, random, pauses
        self.policy = cluster.nodes[0].tables["cluster"]["absent_session"]
        self.balancer, self.subscribers, self.publishers, self.residents = None, [], [], {}
        self.round, self.numbers, self.frozen, self.kills = 0, itertools.count(), set(), []
        self.memory_qos = collections.defaultdict(lambda: 1)  # by number
        self.stops = []  # node, beginning, end
        self.figures, self.violations, self.agreement_seconds = collections.Counter(), [], []
        self.may_repeat = collections.defaultdict(collections.Counter)  # device -> messages
        self.reported = set()  # (device, message) of violations

    def log(self, text):
        print(f"{time.strftime('%T', time.gmtime())} {self.policy}, round {self.round}: {text}", flush=True)

    def violation(self, text):
        self.violations.append(f"round {self.round}: {text}")
        self.log("VIOLATION: " + text)

    def devices(self):
        return [*self.subscribers, *self.publishers, *self.residents.values()]

    def run(self, seconds):
        """Runs whole rounds for at least this time. The caller checks `violations` and `agreement_seconds`."""
        with Balancer(self.cluster) as self.balancer:
            try:
                self.start()
                end = time.monotonic() + seconds
                while not self.round or time.monotonic() < end:
                    self.run_round()
                self.check_connections()
            finally:
                for device in self.devices():
                    device.stopping = True

    def start(self):
        self.balancer.wait_up(*self.cluster.start())
        self.subscribers = [Device(self.balancer, f"subscriber-{n}", ["durable/#"]) for n in range(3)]
        self.publishers = [Device(self.balancer, f"publisher-{n}") for n in range(3)]
        self.residents = {node: Device(node, f"resident-{node.name}", [f"memory/{node.name}/#"], durable=False)
                          for node in self.cluster}
        self.wait_rest()

    def wait_rest(self):
        for device in self.devices():
            device.wait_idle()
        self.cluster.wait_agreed(routes=len(self.subscribers) + len(self.residents)).wait_drained()

    def run_round(self):
        self.round += 1
        connects = {device: len(device.connections) for device in self.subscribers + self.publishers}
        subscribed = {node: device.wait_idle().connections[-1] for node, device in self.residents.items()}
        self.load(1)
        self.disturb()
        self.recover()
        self.wait_rest()
        for device, earlier in connects.items():
            for connection in itertools.dropwhile(lambda one: one.present, device.connections[earlier:]):
                self.may_repeat[device].update(connection.inflight)
        for subscriber in self.subscribers:
            self.check_durable(subscriber)
        for a, b in itertools.permutations(self.cluster, 2):
            self.check_memory(a, b, subscribed[b])

    def disturb(self):
        for _ in range(self.random.randint(1, 5)):
            self.fault()
            self.load(self.random.choice(self.pauses))

    def kill(self, node):
        self.kills.append((node.name, time.monotonic()))
        self.frozen.discard(node)
        node.kill(mid_flight=True)

    def publish_durable(self):
        for device, qos in itertools.product(self.publishers, (1, 2)):
            device.publish(f"durable/{device.name}/{qos}", [next(self.numbers)], qos)

    def memory_topic(self, source, to):
        return f"memory/{to.name}/{source.name}/{self.round}"

    def load(self, seconds):
        for _ in range(round(seconds / TICK)):
            time.sleep(TICK)
            self.publish_durable()
            for a, b in itertools.permutations(self.cluster, 2):
                number, qos = next(self.numbers), self.random.randint(1, 2)
                self.memory_qos[number] = qos
                self.residents[a].publish(self.memory_topic(a, b), [number], qos)
            writer = self.residents[self.random.choice(self.cluster.nodes)]
            writer.publish(f"retained/{self.random.randrange(20)}", [self.random.choice([None, next(self.numbers)])], 1, True)
            if self.random.random() < TICK:
                self.random.choice(self.subscribers + self.publishers).move(self.balancer, self.random.random() < 0.5)
        time.sleep(self.random.uniform(0, 0.06))  # the next fault often hits messages in flight

    def fault(self):
        node, other = self.random.sample(self.cluster.nodes, 2)
        kind = self.random.choice(["kill", "kill", "freeze", "freeze", "cut", "cut one-way", "isolate", "heal"])
        if node.process is None:
            kind = "start"
            node.launch()
        elif kind == "kill":
            self.kill(node)
        elif node in self.frozen:
            kind = "thaw"
            self.frozen.remove(node)
            node.thaw()
        elif kind == "freeze":
            self.frozen.add(node)
            node.freeze(mid_flight=True)
        elif kind == "isolate":
            self.cluster.split([node], [one for one in self.cluster if one is not node])
        elif kind == "heal":
            self.cluster.heal()
        else:
            self.cluster.cut(node, other, one_way=kind != "cut")
        self.figures[kind] += 1
        self.log(kind if kind == "heal" else f"{kind} {node.name} {other.name if 'cut' in kind else ''}")

    def recover(self):
        """Ends all faults. Only the load that does not change the digests continues."""
        self.cluster.heal()
        while self.frozen:
            self.frozen.pop().thaw()
        for node in self.cluster:
            if node.process is None:
                node.launch()
        healed = time.monotonic()
        for node in self.cluster:
            node.wait_ready(60)

        def agreed():
            self.publish_durable()
            time.sleep(TICK)  # the status of a thawed node is then current
            return self.agreed()
        wait_until(agreed, 60, self.cluster.describe)
        self.agreement_seconds.append(time.monotonic() - healed)
        self.log(f"all faults ended; digests equal after {self.agreement_seconds[-1]:.1f} s")

    def agreed(self):
        return self.cluster.agreed()

    def expect(self, condition, text):
        try:
            wait_until(condition, 20, text, step=TICK)
        except AssertionError as error:
            self.violation(str(error))

    def check_durable(self, device):
        acknowledged = {message for publisher in self.publishers for message in publisher.acknowledged}

        def unreported(messages):
            return sorted(message for message in messages if (device, message) not in self.reported)

        def missing():
            return unreported(acknowledged.difference(device.received))
        self.expect(lambda: not missing(), lambda: f"{device.name} lacks {len(missing())}: {missing()[:5]}")
        copies = collections.Counter(message for message in device.received if message[0].endswith("/2"))
        excused = sum((self.may_repeat[one] for one in self.publishers), self.may_repeat[device])
        repeated = unreported(message for message, count in copies.items() if count > 1 + excused[message])
        if repeated:
            self.violation(f"{device.name} got {len(repeated)} messages with QoS 2 again: {repeated[:5]}")
        self.reported.update((device, message) for message in missing() + repeated)
        self.figures["acknowledged for durable sessions"] = len(acknowledged)
        self.figures[f"QoS 2 repeated to {device.name}"] = copies.total() - len(copies)

    def check_memory(self, source, to, connection):
        """`connection` is the one that the subscriber had at the beginning of the round."""
        topic = self.memory_topic(source, to)
        sent = {number for its_topic, number in self.residents[source].acknowledged if its_topic == topic}

        def missing():
            return sent - set(self.residents[to].numbers(topic))
        self.expect(lambda: connection.lost or not missing(), lambda: f"{topic}: a silent gap of {sorted(missing())}")
        self.figures.update({"sent to memory sessions": len(sent), "delivered to memory sessions": len(sent - missing())})
        if not connection.lost:
            self.check_memory_order(to, topic)

    def check_memory_order(self, to, topic):
        for qos in (1, 2):  # QoS 2 waits in the spool, which QoS 1 passes
            numbers = [number for number in self.residents[to].numbers(topic) if self.memory_qos[number] == qos]
            if numbers != sorted(set(numbers)):
                self.violation(f"{topic}, QoS {qos}: repeated or out of order: {numbers}")

    def cause_of_loss(self, device, connection):
        """Returns None if the connection should not have ended."""
        if any(name == connection.node and connection.opened <= at <= connection.lost for name, at in self.kills):
            return "a kill"
        if any(name == connection.node and connection.opened <= end and began <= connection.lost for name, began, end in self.stops):
            return "a stop"
        if not device.durable and connection.reason == UNSPECIFIED:
            return "a gap"
        return "a duplicate client id" if device.durable and connection.reason == TAKEN_OVER else None

    def check_connections(self):
        for device in self.devices():
            if device.refused:
                self.violation(f"{len(device.refused)} messages of {device.name} were refused: {device.refused[:5]}")
            for one in (one for one in device.connections if one.lost):
                if cause := self.cause_of_loss(device, one):
                    self.figures[f"disconnected by {cause}"] += 1
                else:
                    self.violation(f"{device.name} was disconnected: {one}")
            for old, new in itertools.pairwise(device.connections if device.durable else []):
                self.figures["changes of the node"] += old.node != new.node
                self.figures["new sessions"] += not new.present
                if not new.present and self.policy != "new":
                    self.violation(f"{device.name} lost its session: {old}, {new}")
