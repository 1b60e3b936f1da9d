"""The events that the producers of a deployment have made, and the only excuses for their absence. It reads no counter of
the product."""
import collections
import dataclasses
import re

NOISE = "noise"  # the filter drops it


def find_events(data):
    """Returns the number of copies of each event in these bytes."""
    return collections.Counter(map(int, re.findall(rb"event#(\d{5})", data)))


def events_below(folder):
    found = collections.Counter()
    for path in folder.rglob("*"):
        try:
            if path.is_file() and not path.is_symlink():
                found += find_events(path.read_bytes())
        except FileNotFoundError:  # its node has deleted it meanwhile
            continue
    return found


@dataclasses.dataclass
class Event:
    number: int
    machine: str
    origin_id: str
    category: str
    noise: bool
    acknowledged: bool = False
    destroyed: set = dataclasses.field(default_factory=set)  # for these ends

    @property
    def text(self):
        return f"event#{self.number:05} {NOISE if self.noise else 'login'}"


class Ledger:
    def __init__(self, plan, random):
        self.plan, self.random, self.events = plan, random, []

    def produce(self, machine, category):
        noise = self.plan.filters and self.random.random() < 0.2
        self.events.append(Event(len(self.events), machine.name, machine.node_id, category, noise))
        return self.events[-1]

    def excuse_accident(self, victim, before, after):
        """before, after: the events on the victim's disk. The rules are those of docs/guarantees.md, "A lost disk"."""
        for event in self.events:
            at_origin = event.machine == victim.name and not (self.plan.far and event.category == "mqtt")
            # A tailed log gets no spare copy, and a run does not last the hour after which a silent relay is given up.
            unrepaired = not self.plan.far and (event.category in ("tail", "pods") or self.plan.accident == "removal")
            only_required_copy = event.number in before and (unrepaired or victim.group.target == "files")
            if event.number not in after and (at_origin or only_required_copy):
                event.destroyed.update(self.plan.ends(victim.group.name))

    def lost(self, end, arrived):
        """Returns the numbers of the acknowledged events that are absent without an excuse, by machine and category."""
        out = {}
        for event in self.events:
            if event.acknowledged and event.number not in arrived and not event.noise and end not in event.destroyed:
                out.setdefault((event.machine, event.category), []).append(event.number)
        return out
