"""A generated deployment with real processes: its machines, producers and consumers."""
import math
import re
import time

from harness import senders
from harness.deployment_consumers import CONSUMERS
from harness.deployment_ledger import NOISE, Ledger
from harness.deployment_producers import PRODUCERS
from harness.net import QUICK_AGENT
from harness.waiting import patience, wait_until


class Machine:
    def __init__(self, node, group):
        self.node, self.group, self.name = node, group, node.name
        self.node_id, self.running_since, self.producers = None, math.inf, []
        self.misaddressed = False

    def start(self):
        self.node.start()
        self.node_id, self.running_since = self.node.status()["node_id"], time.monotonic()

    def take_down(self, orderly):
        self.running_since = math.inf
        if self.node.process:
            self.node.stop() if orderly else self.node.kill(mid_flight=True)

    def has_run(self, seconds, since):
        return time.monotonic() - max(since, self.running_since) > patience(seconds)

    def input_index(self, name):
        return [table["name"] for table in self.node.tables["input"]].index(name)


class Deployment:
    def __init__(self, plan, net, random, cleanup):
        self.plan, self.net, self.ledger, self.begun = plan, net, Ledger(plan, random), time.monotonic()
        self.consumers = {end: CONSUMERS[plan.groups[end].target](net, cleanup) for end in plan.ends()}
        self.addresses = {name: [] for name in plan.groups}
        self.unused_port = net.ports.take()
        self.machines = []  # those that exist
        for group in reversed(plan.groups.values()):
            for n in range(group.size):
                self.boot(self.make_machine(f"{group.name}{n}", group))

    def note(self, action):
        print(f"{time.monotonic() - self.begun:6.1f} s, {len(self.ledger.events):4} events: {action}")

    def members(self, group):
        return [machine for machine in self.machines if machine.group.name == group]

    def make_machine(self, name, group):
        edge, consumer = group.name == "edge", self.consumers.get(group.name)
        route = {"to": list(group.next) or [consumer.to]}
        tables = {"node": {"name": group.node_name or name, "site": group.site}, "listener": edge or group.target == "subscriber"}
        if group.target == "files" or not edge:
            tables["receiver"] = {"link": None} if edge else {} if group.target == "files" else {"dir": None}
        if edge:
            pods = self.net.folder / name / "pods"
            pods.mkdir(parents=True)
            route |= {"ack": "far" if self.plan.far else "local", "filter": [{"drop": NOISE}] if self.plan.filters else None}
            tables["agent"] = {**QUICK_AGENT, "category": [{"match": ["tail"], "mode": "tail"}],
                               "directory": [{"dir": pods, "format": "cri", "category": "pods"}]}
            tables["input"] = [{"name": kind, "protocol": kind, "bind": f"127.0.0.1:{self.net.ports.take()}"}
                               for kind in ("http", "otlp", "syslog") if kind in self.plan.inputs]
        routes = [{"name": "all", **route}] + ([{"name": "mqtt", "topics": ["in/#"], **route}] if edge else [])
        return Machine(self.net.node(name, routes=routes, **tables), group)

    def boot(self, machine):
        self.machines.append(machine)
        self.configure(machine)
        machine.start()
        if machine.group.target:
            self.consumers[machine.group.name].attach(machine.node)
        if machine.group.name == "edge":
            machine.producers = [PRODUCERS[kind](machine, kind, self.ledger) for kind in self.plan.inputs]
        else:
            self.addresses[machine.group.name].append(machine.node.link)

    def configure(self, machine, **link_keys):
        """Writes the upstreams of the machine, and reloads it if it runs."""
        group = machine.group
        upstreams = [{"name": name, "addresses": list(self.addresses[name]), **link_keys} for name in group.next]
        if group.target and (keys := self.consumers[group.name].upstream):
            upstreams.append({"name": "server", "client_id": machine.name if group.target == "broker" else None, **keys})
        for upstream in upstreams if machine.misaddressed else []:
            upstream["addresses"] = [re.sub(r":\d+", f":{self.unused_port}", upstream["addresses"][0])]
        machine.node.tables["upstream"] = upstreams
        machine.node.write_config()
        if machine.node.process:
            assert senders.reload(machine.node) is None

    def producers(self):
        return [producer for machine in self.machines for producer in machine.producers]

    def produce(self):
        for producer in self.producers():
            producer.poll()
            producer.produce()

    def outstanding(self):
        for producer in self.producers():
            producer.poll()
        waiting = [f"never acknowledged: {one.machine.name} {one.kind}" for one in self.producers() if one.open]
        return waiting + [f"lost for {end}: {lost}" for end, consumer in self.consumers.items()
                          if (lost := self.ledger.lost(end, consumer.read()))]

    def check_delivery(self):
        """Each acknowledged event arrives with no further event to push it. Then the paths take new events."""
        wait_until(lambda: not self.outstanding(), 90, self.outstanding, step=0.2)
        first = len(self.ledger.events)
        self.produce()
        wait_until(lambda: not self.outstanding(), 90, self.outstanding, step=0.2)
        assert not [event for event in self.ledger.events[first:] if not event.acknowledged]
        assert not [n for consumer in self.consumers.values() for n in consumer.read() if self.ledger.events[n].noise]
        assert not [machine.name for machine in self.machines if not machine.node.running()]
