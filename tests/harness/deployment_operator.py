"""Causes an outage of a deployment, reloads, restarts and kills its nodes meanwhile, and has the accident of the plan."""
import os
import shutil
import time

from harness.deployment_ledger import events_below

STEP = 0.15  # seconds between two events of a producer
OWN, SOURCES = ("data", "events"), ("in", "pods")
CHANGED_KEYS = ({"connect_timeout": "2s"}, {"connections": 2}, {"compress": "none"})


def replace_folders(names, to, source=None):
    """Empties these folders, and fills them from `source`."""
    for name in names:
        if (to / name).exists():
            shutil.rmtree(to / name)
            (to / name).mkdir()
        if source and (source / name).exists():
            shutil.copytree(source / name, to / name, symlinks=True, dirs_exist_ok=True,
                            ignore=lambda folder, entries: [one for one in entries if (source / folder / one).is_socket()])


def roll_back(names, to, snapshot):
    """Restores the snapshot of a disk. That keeps the inodes, by which a receiver recognizes the chunks that it must cut."""
    kept = to / "kept-events"
    if (to / "events").exists():
        (to / "events").rename(kept)
        (to / "events").mkdir()
    replace_folders(names, to, snapshot)
    for restored in list((to / "events").rglob("*")):
        original = kept / restored.relative_to(to / "events")
        if restored.is_file() and not restored.is_symlink() and original.is_file():
            original.write_bytes(restored.read_bytes())
            original.replace(restored)
    if kept.exists():
        shutil.rmtree(kept)


class Operator:
    def __init__(self, deployment, random):
        self.deployment, self.plan, self.random = deployment, deployment.plan, random
        self.victim = deployment.members(self.plan.struck)[0]
        self.snapshot = deployment.net.folder / "snapshot"

    def run(self):
        steps = self.random.choice([12, 12, 30, 110])  # the longest outage outlasts the deletion of a rotation
        self.work(3)
        self.take_snapshot()
        self.work(5)
        self.begin_outage()
        self.work(steps)
        self.strike()
        self.work(8)
        self.deployment.note("the outage ends")
        for machine in self.deployment.machines:
            if machine.misaddressed:
                machine.misaddressed = False
                self.deployment.configure(machine)
            if not machine.node.process:
                machine.start()

    def work(self, steps):
        for _ in range(steps):
            self.deployment.produce()
            if self.random.random() < 1 / steps:
                self.routine()
            for producer in self.deployment.producers():
                for action in producer.rotate():
                    self.deployment.note(f"{producer.machine.name} {action}")
            time.sleep(STEP)

    def routine(self):
        machine = self.random.choice(self.deployment.machines)
        action, keys = self.random.choice(["reload", "restart", "kill"]), self.random.choice(CHANGED_KEYS)
        if not machine.node.process:
            return
        self.deployment.note(f"{action} of {machine.name} {keys if action == 'reload' else ''}")
        if action == "reload":
            self.deployment.configure(machine, **keys)
        else:
            machine.take_down(orderly=action == "restart")
            machine.start()

    def begin_outage(self):
        # An accident costs the most while events wait at its victim.
        senders = [one.group for one in self.deployment.machines if one.node.tables["upstream"]] or [self.victim.group]
        sender = self.victim.group if self.victim.group in senders and self.random.random() < 0.7 else self.random.choice(senders)
        if sender.next and self.random.random() < 0.6:
            for machine in self.deployment.members(self.random.choice(sender.next)):
                self.deployment.note(f"{machine.name} is down")
                machine.take_down(orderly=self.random.random() < 0.5)
            return
        for machine in self.deployment.members(sender.name):
            self.deployment.note(f"{machine.name} gets wrong addresses")
            machine.misaddressed = True
            self.deployment.configure(machine)

    def take_snapshot(self):
        self.deployment.note(f"snapshot of {self.victim.name}")
        node = self.victim.node
        node.freeze(mid_flight=True)
        os.waitid(os.P_PID, node.pid, os.WSTOPPED)
        replace_folders(OWN + SOURCES, self.snapshot, node.folder)
        node.thaw()

    def strike(self):
        accident = self.plan.accident
        self.deployment.note(f"accident of {self.victim.name}: {accident}")
        if accident not in (None, "clone"):
            self.lose_disk(accident)
        if accident in ("replacement", "clone"):
            self.add_machine(accident)

    def lose_disk(self, accident):
        victim, folder = self.victim, self.victim.node.folder
        victim.take_down(orderly=False)
        for producer in victim.producers:
            producer.poll()
        before = events_below(folder)
        names = OWN if accident in ("wipe", "rollback_data") else OWN + SOURCES
        if accident.startswith("rollback"):
            roll_back(names, folder, self.snapshot)
        else:
            replace_folders(names, folder)
        if accident in ("replacement", "removal"):
            self.deployment.machines.remove(victim)
        else:
            victim.start()  # cuts the events that were written but not committed at the snapshot
        self.deployment.ledger.excuse_accident(victim, before, events_below(folder))

    def add_machine(self, accident):
        deployment, group = self.deployment, self.victim.group
        added = deployment.make_machine(f"{group.name}-new", group)
        if accident == "clone":
            replace_folders(OWN + SOURCES, added.node.folder, self.snapshot)
        elif group.name != "edge":
            deployment.addresses[group.name].remove(self.victim.node.link)
        deployment.boot(added)
        for machine in deployment.machines:
            if group.name in machine.group.next:
                deployment.configure(machine)
