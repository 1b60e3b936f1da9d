"""A deployment from a seed: tiers of machines, their inputs and targets, and one accident. tests/sim/deployment_plan.h is
the simulated form, which also has meshes, queue policies and snapshots of memory."""
import dataclasses

INPUTS = ("spool", "tail", "pods", "mqtt", "http", "otlp", "syslog")  # each is also a category
TARGETS = ("files", "subscriber", "http", "otlp", "broker", "lsd", "kafka", "syslog")
ACCIDENTS = (None, "wipe", "rollback_data", "rollback", "replacement", "removal", "clone")


@dataclasses.dataclass
class Group:
    """Machines with one configuration, which share the events of an upstream. A group has `next` or a `target`."""
    name: str
    size: int
    next: tuple = ()
    target: str = None
    site: str = None
    node_name: str = None


@dataclasses.dataclass
class Plan:
    groups: dict  # by name. Only "edge" has inputs
    inputs: list
    far: bool
    filters: bool
    accident: str
    struck: str  # the group whose first machine has the accident

    def ends(self, group="edge"):
        """Returns the names of the groups with a target that the events of a group reach."""
        return [end for name in self.groups[group].next for end in self.ends(name)] or [group]


def draw(random):
    names = random.choice([["edge"], *2 * [["edge", "fra"]], *4 * [["edge", "relay", "fra"]], ["edge", "relay", "hub", "fra"]])
    groups = {name: Group(name, random.choice([1, 1, 2]), tuple(names[n + 1:n + 2])) for n, name in enumerate(names)}
    if len(names) > 1 and random.random() < 0.4:
        groups["sin"] = Group("sin", 1)
        groups[random.choice(names[:-1])].next += ("sin",)
    accident, struck = random.choice(ACCIDENTS), random.choice(list(groups))
    if accident == "removal":
        groups[struck].size = 2
    equal_sites, equal_names = random.random() < 0.3, random.random() < 0.2
    for group in groups.values():
        if random.random() < 0.6:
            group.site = "berlin" if equal_sites else group.name
        if equal_names and random.random() < 0.6:
            group.node_name = "localhost"
        if not group.next:
            group.target = random.choice(["files", random.choice(TARGETS)])
        if group.target == "subscriber" and accident and group.name == struck:
            group.target = "files"  # a subscription is lost with its disk
    inputs = random.sample(INPUTS, random.randint(2, 5))
    return Plan(groups, inputs, random.random() < 0.5, random.random() < 0.25, accident, struck)
