"""Runs the same seeded clients against one Mosquitto and against three sites, which suffer one fault in each round.

A round publishes before, during and after its fault, waits until everything has arrived, and compares. Only the rows of
"Differences from one broker" in docs/reference/mqtt.md are allowed. Each place that allows one names it as "Intended"."""
import collections
import itertools
import time

from harness.sites import WAIT, retained
from harness.twin_clients import Message, Twins
from harness.waiting import wait_until

SHOPS = ("shop-1", "shop-2")
SITES = ("dc", *SHOPS)
RELAYS = ("relay-1", "relay-2")
STREAM_TOPICS, STATE_TOPICS, BURST = 10, 8, 12
LONG_LIFE, SHORT_LIFE = 1200, 1  # seconds: longer than each round; shorter than each absence
CLOCK_ERRORS = ("-30m", "+30m")  # more than LONG_LIFE, and together less than the expiry of a session

# A fault is the name of a function of Comparison, and its arguments.
CLIENT_FAULTS = [(kind, site) for kind in ("device_dies", "subscribers_leave") for site in SITES]
BROKER_FAULTS = [("restart", site, how) for site in SITES for how in ("stop", "kill")]
FAULTS = [*CLIENT_FAULTS, *BROKER_FAULTS, ("outage", "shop-1"), ("outage", "shop-2"), ("outage", *RELAYS),
          ("relay_fails", "stop"), ("relay_fails", "kill"), *(("replace_relay", relay) for relay in RELAYS),
          *((kind, site) for kind in ("replace", "freeze") for site in SITES),
          *(("wrong_clock", site, error) for site in SITES for error in CLOCK_ERRORS)]


def filters_of(site):
    return ["shops/#", "all/#"] if site == "dc" else [f"shops/{site}/#", "all/#"]


class Comparison:
    def __init__(self, rng, reference, nodes, sites=None):
        """`nodes`: by the names of SITES and RELAYS. Several sites can share a broker. `sites`: the Sites of the nodes."""
        self.rng, self.reference, self.nodes, self.sites = rng, reference, nodes, sites
        self.numbers, self.index, self.occurred = itertools.count(1), {}, collections.Counter()
        self.round, self.writers, self.deleted, self.devices = [], {}, set(), {}
        self.publishers = [self.twins(f"{site}-publisher-v{v}", site, v=v) for site in SITES for v in (4, 5)]
        self.subscribers = [self.twins(f"{site}-{'durable' if durable else 'clean'}-v{v}", site, v=v, durable=durable,
                                       filters=filters_of(site))
                            for site in SITES for durable, v in ((True, 4), (True, 5), (False, rng.choice((3, 4, 5))))]

    def twins(self, name, site, **options):
        return Twins(name, site, (self.reference.mqtt_port, self.nodes[site].mqtt_port), **options)

    def close(self):
        everyone = [*self.publishers, *self.subscribers, *(device for device, _ in self.devices.values())]
        for client in (client for twins in everyone for client in twins.both):
            client.stopping = True

    def at(self, site, clients):
        return [one for one in clients if self.nodes[one.site] is self.nodes[site]]

    def elsewhere(self, site, clients):
        return [one for one in clients if self.nodes[one.site] is not self.nodes[site]]

    # --- traffic
    def note(self, message):
        self.index[message.topic, message.payload] = message
        self.round.append(message)
        return message

    def choose_writers(self, lossy):
        """Gives each retained topic one writer and one QoS for this round, at either end of its link. With two of them, even
        one broker could keep either value. A broker that goes down (`lossy`) can lose QoS 0 before it has read it."""
        self.writers, self.deleted = collections.defaultdict(list), set()
        for shop, number in itertools.product(SHOPS, range(STATE_TOPICS)):
            writer = self.rng.choice([one for one in self.publishers if one.site in (shop, "dc")])
            self.writers[writer].append((f"shops/{shop}/state/{number}", self.rng.randint(writer in lossy, 2)))

    def next_message(self, publisher):
        rng, payload = self.rng, str(next(self.numbers))
        message = Message(publisher.name, "", payload, rng.randint(0, 2))
        if self.writers[publisher] and rng.random() < 0.3:
            message.topic, message.qos = rng.choice(self.writers[publisher])
            message.retain = True
            if message.topic not in self.deleted and rng.random() < 0.3:  # once, because two deletions look alike
                self.deleted.add(message.topic)
                message.payload = ""
            return message
        tree = rng.choice(["all", *(f"shops/{shop}" for shop in SHOPS)]) if publisher.site == "dc" else f"shops/{publisher.site}"
        message.topic = f"{tree}/stream/{rng.randrange(STREAM_TOPICS)}"
        if publisher.tested.v == 5:
            choices = {"message_expiry": LONG_LIFE, "content_type": "text/plain", "response_topic": f"{tree}/response",
                       "correlation_data": payload.encode(), "user_property": ("number", payload)}
            message.properties = {key: value for key, value in choices.items() if rng.random() < 0.4}
        return message

    def burst(self, publishers=None):
        """Queues messages, and returns them without waiting, so that the next fault meets them on their way."""
        first = len(self.round)
        for _, publisher in itertools.product(range(BURST), self.publishers if publishers is None else publishers):
            publisher.send(self.note(self.next_message(publisher)))
        return self.round[first:]

    def wait_published(self, publishers=None):
        for publisher in self.publishers if publishers is None else publishers:
            publisher.wait_idle()

    def outlive_messages(self, is_cut_off):
        """Publishes messages with a short expiry, and lets it pass. `is_cut_off` takes a publisher and a subscriber."""
        for publisher, shop in itertools.product(self.publishers, SHOPS):
            if publisher.tested.v == 5 and publisher.site in (shop, "dc"):
                publisher.send(self.note(Message(
                    publisher.name, f"shops/{shop}/brief", str(next(self.numbers)), self.rng.randint(1, 2),
                    properties={"message_expiry": SHORT_LIFE}, may_miss={one.name for one in self.subscribers},
                    must_miss={one.name for one in self.subscribers if is_cut_off(publisher, one)})))
        self.wait_published()
        time.sleep(SHORT_LIFE + 1.5)  # brokers count whole seconds

    def connect_devices(self):
        """Gives each site a device that is "online" by a retained value, and has a will that replaces it."""
        for site in SITES:
            if site not in self.devices:
                name, number = f"{site}-device", next(self.numbers)
                topic = f"shops/{SHOPS[0] if site == 'dc' else site}/presence/{name}"
                will = {"topic": topic, "payload": f"offline {number}", "qos": 1, "retain": True}
                device = self.twins(name, site, durable=False, v=self.rng.choice((4, 5)), will=will)
                self.devices[site] = device, Message(name, **will)
                device.send(self.note(Message(name, topic, f"online {number}", 1, True)))
        self.wait_published([device for device, _ in self.devices.values()])

    def take_down(self, site, how):
        """Stops or kills a broker. Its devices do not return, so their twins at the reference die, too."""
        devices = self.at(site, [device for device, _ in self.devices.values()])
        for device in devices:
            device.tested.returns = False
        getattr(self.nodes[site], how)()
        for device in devices:
            self.device_dies(device.site)
        # Intended: a clean session ends with its broker. It misses the messages on their way, or gets them again.
        clean = {one.name for one in self.at(site, self.subscribers) if not one.tested.durable}
        for message in self.round:
            message.may_miss |= clean
            message.may_repeat |= clean
        self.wait_disconnected(site)
        return clean

    def wait_disconnected(self, site):
        for client in (one.tested for one in self.at(site, [*self.publishers, *self.subscribers])):
            client.wait(lambda: not client.ready)

    def bring_up(self, site):
        self.sites.start(self.nodes[site])
        self.wait_published(self.subscribers)

    # --- faults
    def nothing(self):
        self.burst()

    def device_dies(self, site):
        device, will = self.devices.pop(site)
        self.note(will)
        device.stop()

    def subscribers_leave(self, site):
        away = [one for one in self.at(site, self.subscribers) if one.tested.durable]
        clients = [client for one in away for client in one.both]
        self.burst()
        for client in clients:
            client.is_away = True
        for client in clients:
            client.wait(lambda: not client.ready)
        self.burst()
        # A broker that has not yet noticed the broken connection sends a message at once, and must then repeat it, however old.
        self.wait_arrived(self.round, [one for one in self.subscribers if one not in away])
        self.outlive_messages(lambda _, subscriber: subscriber in away)
        for client in clients:
            client.is_away = False

    def outage(self, *names):
        nodes, shop = [self.nodes[name] for name in names], "shop-1" if names == RELAYS else names[0]
        self.burst()
        self.sites.cut(*nodes)
        self.burst()
        # Intended: a message also expires while it waits for a link.
        self.outlive_messages(lambda publisher, subscriber: (publisher.site == shop) != (subscriber.site == shop))
        self.sites.mend(*nodes)

    def freeze(self, site):
        self.burst()
        self.nodes[site].freeze(mid_flight=True)
        self.burst()
        self.wait_published(self.elsewhere(site, self.publishers))
        self.nodes[site].thaw()

    def relay_fails(self, how):
        """Strands messages of shop-1 at a relay, until newer ones have arrived through the other."""
        gateway, relays = self.nodes["shop-1"], [self.nodes[name] for name in RELAYS]
        self.sites.cut(*relays)
        self.burst()
        self.wait_published()
        gateway.wait_idle(WAIT, flush=False)
        failed = wait_until(lambda: next((one for one in relays if one.waiting()), None), WAIT, "a relay has messages")
        getattr(failed, how)()
        for message in self.round:  # Intended: stranded messages arrive late.
            message.may_be_late = message.publisher.startswith("shop-1")
        self.sites.mend(*relays)
        self.wait_arrived(self.burst())
        self.sites.start(failed)

    def restart(self, site, how):
        self.burst()
        clean = self.take_down(site, how)
        # Messages from links wait for a clean session that existed at an orderly stop. Those of local publishers do not.
        local = {one.name for one in self.at(site, self.publishers)}
        for message in self.burst():
            if how == "kill" or message.publisher in local:
                message.may_miss |= clean
        self.wait_published(self.elsewhere(site, self.publishers))
        self.bring_up(site)

    def wrong_clock(self, site, error):
        """The error stays for the following rounds. No message waits meanwhile, because the jump looks like downtime."""
        self.drain()
        self.take_down(site, "stop")
        self.sites.clocks[site] = error
        self.bring_up(site)

    def replace(self, site):
        # Intended: sessions, wills and waiting messages are lost with the old disk. So the node is drained first, and
        # its subscribers miss the messages that arrive before they have subscribed again.
        self.device_dies(site)
        self.drain()
        self.sites.wipe(self.nodes[site])
        self.wait_disconnected(site)
        others = self.elsewhere(site, self.publishers)
        for message in self.burst(others):
            message.may_miss |= {one.name for one in self.at(site, self.subscribers)}
        self.wait_published(others)
        self.bring_up(site)
        self.wait_linked()

    def replace_relay(self, name):
        self.drain()
        self.sites.wipe(self.nodes[name])
        self.wait_arrived(self.burst())
        self.sites.start(self.nodes[name])

    # --- judgement
    def wait_linked(self):
        if self.nodes["dc"] is not self.nodes["shop-1"]:
            self.sites.wait_subscribed(self.nodes["dc"], *(self.nodes[shop] for shop in SHOPS))

    def wait_arrived(self, messages, subscribers=None):
        def missing():
            return "".join(f"\n{one.name} at {place} misses {lost[:5]}" for one in subscribers or self.subscribers
                           for side, place in enumerate(("the reference", "its site"))
                           if (lost := one.missing(side, self.index, messages)))
        self.wait_published()
        wait_until(lambda: not missing(), WAIT, missing, step=0.1)

    def wait_equal_values(self):
        def differences():
            found = []
            for site in SITES:
                wanted, got = (retained(broker, *filters_of(site)) for broker in (self.reference, self.nodes[site]))
                found += [f"{topic} is {got.get(topic)} at {site}, and {wanted.get(topic)} at the reference"
                          for topic in sorted(wanted | got) if wanted.get(topic) != got.get(topic)]
            return found
        wait_until(lambda: not differences(), WAIT, lambda: "retained values differ:\n" + "\n".join(differences()), step=0.2)

    def drain(self):
        """A publisher is idle before the broker has read its QoS 0, so each ends with a message that needs an answer."""
        for publisher, shop in itertools.product(self.publishers, SHOPS):
            if publisher.site in (shop, "dc"):
                publisher.send(self.note(Message(publisher.name, f"shops/{shop}/last", str(next(self.numbers)), 1)))
        self.wait_arrived(self.round)
        self.wait_equal_values()
        for name in (*SHOPS, *RELAYS, "dc") if self.sites else ():
            if name in self.nodes:
                self.nodes[name].wait_idle(WAIT, flush=False)

    def run(self, fault):
        """Runs one round."""
        kind, *arguments = fault
        print(f"round {self.occurred.total() + 1}: {' '.join(fault)}", flush=True)
        self.round = []
        self.wait_published(self.subscribers)
        self.wait_linked()
        self.choose_writers(self.at(arguments[0], self.publishers) if kind == "restart" else ())
        self.connect_devices()
        getattr(self, kind)(*arguments)
        self.burst()
        self.drain()
        found = [line for subscriber in self.subscribers for line in subscriber.differences(self.index)]
        assert not found, f"{len(found)} differences after {fault}:\n" + "\n".join(found[:30])
        self.occurred[fault] += 1
