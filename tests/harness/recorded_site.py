"""A gateway, a relay and a receiver with data of many formats. One program fills them, and another one checks the content.

    gateway --- link, zstd ---> relay --- link, strict ---> far
       '------- link, LSD, MQTT ---------------------------^      '--- HTTP ---> hook

The clock of the second program starts two hours after the recording, so the data never expire."""
import contextlib
import json
import time

from harness import config_api, dashboard_client, previous, readers, recorded_link, tables, writers
from harness.devices import NOT_AUTHORIZED, connect, wire
from harness.http_hook import Hook
from harness.recorded_link import DECIDE
from harness.waiting import wait_until

FIRST_PORT = 14800
DELAY = 3600  # of a will and of a delayed message
FOREVER = {"session_expiry": 0xFFFFFFFF}
PROPERTIES = {"content_type": "text/plain", "correlation_data": b"\0\1", "response_topic": "answers"}
WITH_WILL, BAD_PASSWORD, BANNED = 0x04, 0x86, 0x8A
LINE_BYTES, STEP = 40, 50  # lines of the source file: one step has arrived, one is staged, and one is unread
PLAIN = {"match": ["plain"], "mode": "plain"}
LINKS = ("gateway", "relay")  # senders whose frames are recorded


def publish(node, topic, numbers, **how):
    client = connect(node, "publisher", durable=False)
    for number in numbers:
        client.send(wire.publish(5, topic, str(number), 1, **how)).expect("puback")
    client.drop()


def subscribe(node, name, filters, qos=1, **how):
    """Leaves a durable session with this subscription."""
    client = connect(node, name, props=FOREVER, **how)
    assert max(client.subscribe(filters, qos)) == qos
    client.disconnect()


def resume(node, name, **how):
    client = connect(node, name, props=FOREVER, **how)
    assert client.connack.present, name
    return client


def messages_of(client, count):
    """Returns the next messages, and checks that no further one waits."""
    messages = [client.expect("publish") for _ in range(count)]
    client.nothing()
    return messages


def numbers(messages):
    return [int(message.payload) for message in messages]


def has_properties(message):
    return all(message.props.get(name) == value for name, value in PROPERTIES.items())


def verb(node, *arguments):
    done = node.command(*arguments, "-c", str(node.config_path))
    assert done.returncode == 0, done
    return done.stdout


def stored_numbers(far, category, count):
    wait_until(lambda: len(set(readers.lines_so_far(far.events_dir, category))) >= count, 60, f"{count} events of {category}")
    return [int(line) for line in readers.lines(far.events_dir, category)]


def check_first_step(far):
    """Checks that a receiver has exactly the events of a recorded link."""
    assert stored_numbers(far, "pay", 5) == list(range(5))
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "clicks")) >= STEP, 60)
    assert readers.lines(far.events_dir, "clicks") == [writers.line("s", n, LINE_BYTES)[:-1] for n in range(STEP)]


@contextlib.contextmanager
def site(net, lacks=()):
    """Yields a Site. `net.program` is the program under test."""
    with previous.fixed_ports(net, FIRST_PORT), contextlib.ExitStack() as servers:
        yield Site(net, lacks, servers)


class Site:
    def __init__(self, net, lacks, servers):
        self.net, self.lacks, self.links, self.filled_at = net, lacks, {}, None
        self.additions = 0  # calls of add()
        self.library = net.program.parent / "tests/libfixed_identity.so"
        ports = {name: net.ports.take() for name in (*LINKS, "lsd", "hook")}
        self.far = net.receiver("far", listener=True, lsd=f"127.0.0.1:{ports['lsd']}", category=[PLAIN], routes=[
            {"name": "wanted", "categories": ["wanted"], "to": [{"mqtt": "{topic}"}]},
            {"name": "all", "to": ["files"]}])
        self.relay = net.node("relay", receiver={"dir": None}, routes=[{"name": "all", "to": ["far"]}],
                              upstreams={"far": {"addresses": [f"127.0.0.1:{ports['relay']}"], "dedup": "strict"}})
        self.hook_status, self.hooked = 503, []
        self.hook = Hook(self.answer_post, ports["hook"])
        servers.callback(self.hook.stop)
        self.recorders = {"gateway": recorded_link.Recorder(ports["gateway"], self.relay),
                          "relay": recorded_link.Recorder(ports["relay"], self.far)}
        for recorder in self.recorders.values():
            servers.callback(recorder.close)
        self.gateway = self.make_gateway(ports)
        self.gateway.host = self.far.host = "127.0.0.1"
        self.source = self.gateway.source_dir / "clicks/1.log"

    def make_gateway(self, ports):
        upstreams = {"relay": {"addresses": [f"127.0.0.1:{ports['gateway']}"], "compress": "zstd"}, "far": [self.far.link],
                     "lsd": {"protocol": "lsd", "addresses": [f"127.0.0.1:{ports['lsd']}"]}}
        targets = {"pay": "relay", "surplus": "far", "plain": "far", "wanted": "far", "legacy": "lsd"}
        if "server_upstreams" not in self.lacks:
            upstreams["broker"] = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{self.far.mqtt_port}"], "qos": 2}
            upstreams["hook"] = {"protocol": "http", "addresses": [self.hook.url()], "batch_interval": "200ms"}
            targets.update(bridged="broker", posted="hook")
        routes = {name: {"name": name, "topics": [name], "to": [target]} for name, target in targets.items()}
        routes["wanted"]["when"] = "subscribed"  # the name of `forward` that all releases read
        # With one worker, an acknowledgement shows that all earlier changes of sessions are on disk.
        # As in the recordings. A node takes any other value for an edit of its file, which replaces the stored settings.
        broker = {"overload_protection": {"enable": False}, "workers": 1}
        return self.net.node("gateway", agent={"rotate_age": "30d"}, listener=True, upstreams=upstreams, broker=broker,
                             routes=[*routes.values(), {"name": "clicks", "to": ["relay"]}])

    def answer_post(self, request):
        status = self.hook_status
        if status == 200:
            self.hooked += map(int, request.body.split())
        return status, b""

    def running(self, program):
        for node in self.net.nodes:
            node.program = program
        return previous.fixed_identity(self.library, self.source)

    def save(self, folder):
        places = [node.data for node in self.net.nodes] + [self.gateway.source_dir, self.far.events_dir]
        previous.pack(folder / "site.tar.xz", self.net.folder, places)
        (folder / "site.time").write_text(f"{self.filled_at}\n")
        if self.additions:
            (folder / "site.additions").write_text(f"{self.additions}\n")
        for name, frames in self.links.items():
            (folder / f"link-{name}.bin").write_bytes(frames)

    def load(self, folder):
        previous.unpack(folder / "site.tar.xz", self.net.folder)
        self.filled_at = int((folder / "site.time").read_text())
        if (folder / "site.additions").exists():
            self.additions = int((folder / "site.additions").read_text())
        self.links = {name: (folder / f"link-{name}.bin").read_bytes() for name in LINKS}

    def create(self, program):
        """Lets an older program create the data directories, so that they permit a rollback to it."""
        for node in self.net.nodes:
            node.program = program
            node.start().stop()

    def fill(self, program):
        """Leaves the data directories as a crash does."""
        writers.append(self.source, b"")
        with self.running(program):
            for node in self.net.nodes:
                node.start()
            self.deliver_first_step()
            self.make_dead_letter()
            self.stage_second_step()
            self.fill_access()
            self.fill_queues()
            self.fill_broker()
            self.gateway.kill(mid_flight=True)
            self.far.kill(mid_flight=True)
        self.append_step(2)
        self.filled_at = int(time.time())

    def append_step(self, step):
        writers.append(self.source, b"".join(writers.line("s", step * STEP + n, LINE_BYTES) for n in range(STEP)))

    def wait_counter(self, node, route, counter, value):
        wait_until(lambda: node.route(route)[counter] == value, 60, lambda: f"{counter}={value}: {node.route(route)}", step=0.1)

    def deliver_first_step(self):
        subscribe(self.far, "remote", ["wanted", "bridged"])
        self.append_step(0)
        for topic in ("pay", "legacy", "plain"):
            publish(self.gateway, topic, range(5))
        check_first_step(self.far)
        self.wait_counter(self.relay, "all", "delivered", STEP + 5)
        self.links = {name: b"".join(recorder.frames) for name, recorder in self.recorders.items()}
        for route in ("legacy", "plain"):
            self.wait_counter(self.gateway, route, "delivered", 5)

    def make_dead_letter(self):
        """The receiver runs once without room for a fifth category."""
        self.far.tables["receiver"]["categories_max"] = 4
        self.far.write_config()
        self.far.restart()
        publish(self.gateway, "surplus", [0])
        self.wait_counter(self.gateway, "surplus", "dead_lettered", 1)
        del self.far.tables["receiver"]["categories_max"]
        self.far.write_config()

    def stage_second_step(self):
        """The relay decides about a batch that the receiver has staged, and the decision does not arrive."""
        recorder = self.recorders["relay"]
        recorder.withheld = {DECIDE}
        self.append_step(1)
        wait_until(lambda: recorder.dropped, 60)
        self.wait_counter(self.gateway, "clicks", "delivered", 2 * STEP)
        wait_until(lambda: any(row.get("wanted_filters") for row in self.gateway.status()["upstreams"]), 60, step=0.1)
        self.gateway.restart()  # stores the cursors and the filters of the remote node at once

    def fill_access(self):
        verb(self.gateway, "users", "add", "ann", "-p", "recorded", "--iterations", "1")
        verb(self.gateway, "acl", "add", "deny", "secret/#", "--user", "ann")
        verb(self.gateway, "ban", "add", "client", "mallory", "--reason", "recorded")
        verb(self.gateway, "api-keys", "add", "grafana", "--role", "viewer")
        dashboard_client.add_account(self.gateway)
        config_api.answer(self.gateway, "/apply", {"text": config_api.edited(self.gateway, 11)})

    def fill_queues(self):
        gateway = self.gateway
        publish(gateway, "bridged", [0])
        self.wait_counter(gateway, "bridged", "delivered", 1)
        self.far.freeze(mid_flight=True)  # the next events stay in flight
        for topic, first in (("pay", 5), ("legacy", 5), ("plain", 5), ("wanted", 0)):
            publish(gateway, topic, range(first, first + 5))
        publish(gateway, "bridged", range(1, 5))
        publish(gateway, "posted", range(5))
        wait_until(lambda: self.hook.requests, 60)
        self.wait_counter(gateway, "pay", "delivered", 10)
        self.relay.kill(mid_flight=True)
        self.recorders["relay"].withheld = set()
        publish(gateway, "pay", range(10, 15))

    def fill_broker(self):
        gateway = self.gateway
        subscribe(gateway, "observer", ["later", "will", "once"])
        subscribe(gateway, "member", "$share/group/queued")
        owned = connect(gateway, "durable", user="ann", password="recorded", props={**FOREVER, "receive_maximum": 2})
        owned.subscribe("queued", 1, {"subscription_id": 9})
        publish(gateway, "queued", range(5), props=PROPERTIES)
        messages_of(owned, 2)
        publish(gateway, "retained", [7], retain=True, props=PROPERTIES)
        connect(gateway, "sender", props=FOREVER).send(wire.publish(5, "once", "1", 2, pid=5)).expect("pubrec")
        will = {"topic": "will", "payload": "2", "qos": 1, "props": {"will_delay": DELAY}}
        connect(gateway, "dying", props=FOREVER, will=will).disconnect(WITH_WILL)
        publish(gateway, f"$delayed/{DELAY}/later", [3])

    def counts(self):
        """Returns the numbers of payments and of lines."""
        return 15 + 10 * self.additions, (3 + self.additions) * STEP

    def add(self, program):
        """Lets a later program run on the filled directories, add to each of them, and crash. The receiver stays away from its
        senders, so all their queues remain. Returns the status of the gateway."""
        gateway, (first, _) = self.gateway, self.counts()
        self.additions += 1
        name = f"added-{self.additions}"
        with self.running(program), previous.clock_at(self.filled_at + 60 * self.additions):
            self.relay.start()
            publish(gateway.start(), "pay", range(first, first + 5))
            self.append_step(2 + self.additions)
            self.wait_counter(gateway, "pay", "delivered", first + 5)
            self.wait_counter(gateway, "clicks", "delivered", self.counts()[1])
            self.relay.kill(mid_flight=True)
            status = gateway.restart().status()  # stores the cursors at once
            publish(gateway, "pay", range(first + 5, first + 10))
            for node in (gateway, self.far):
                subscribe(node if node.running() else node.start(), name, name)
                publish(node, name, range(5), retain=True)
                node.kill(mid_flight=True)
        return status

    def check_additions(self, node):
        for name in (f"added-{number + 1}" for number in range(self.additions)):
            client = resume(node, name)
            assert numbers(messages_of(client, 5)) == list(range(5))
            client.subscribe(name)
            client.expect("publish", payload=b"4", retain=True)

    def check(self, program):
        with self.running(program), previous.clock_at(self.filled_at + 2 * DELAY):
            self.check_receivers()
            self.gateway.start()
            self.check_broker()
            self.check_access()
            self.check_events()
            self.check_dead_letter()
            self.check_additions(self.gateway)
            self.check_additions(self.far)
            for node in self.net.nodes:
                node.balanced()
                assert node.total("dropped") == 0
            assert [node.status()["mqtt"]["damaged_records"] for node in (self.gateway, self.far)] == [0, 0]
            self.net.stop()

    def check_receivers(self):
        """The receivers have the ranges of all recorded streams, so the recorded frames add no event."""
        for sender, receiver in (("relay", self.far), ("gateway", self.relay)):
            assert all(recorded_link.highest_positions(self.links[sender], receiver.start())), receiver.name
            recorded_link.replay(self.links[sender], receiver)
            if receiver is self.far:
                check_first_step(self.far)  # without the staged batch

    def check_broker(self):
        gateway = self.gateway
        durable = resume(gateway, "durable", user="ann", password="recorded")
        queued = messages_of(durable, 5)
        assert numbers(queued) == list(range(5)) and queued[0].dup and queued[1].dup
        assert all(has_properties(message) and message.props.ids == [9] for message in queued)
        durable.subscribe("retained")
        assert has_properties(durable.expect("publish", payload=b"7", retain=True))
        assert numbers(messages_of(resume(gateway, "member"), 5)) == list(range(5))
        sender = resume(gateway, "sender")
        sender.send(wire.publish(5, "once", "1", 2, pid=5, dup=True)).expect("pubrec", id=5)
        sender.send(wire.ack(wire.PUBREL, 5)).expect("pubcomp", id=5, reason=0)
        observed = messages_of(resume(gateway, "observer"), 3)
        assert sorted((message.topic, int(message.payload)) for message in observed) == [("later", 3), ("once", 1), ("will", 2)]

    def check_access(self):
        gateway = self.gateway
        connect(gateway, "ann", durable=False, user="ann", password="wrong", reason=BAD_PASSWORD)
        ann = connect(gateway, "ann", durable=False, user="ann", password="recorded")
        assert ann.subscribe(["secret/1", "public/1"]) == [NOT_AUTHORIZED, 0]
        connect(gateway, "mallory", durable=False, reason=BANNED)
        if "administration" not in self.lacks:
            assert [(key["name"], key["role"]) for key in tables.listed(gateway, "api_key")] == [("grafana", "viewer")]
            assert "admin" in verb(gateway, "accounts", "list").split()
            assert (config_api.limit_of(gateway), config_api.history(gateway)) == (11, ["applied"])

    def check_events(self):
        far, (payments, lines) = self.far, self.counts()
        self.hook_status = 200
        assert stored_numbers(far, "pay", payments) == list(range(payments))
        assert sorted(set(stored_numbers(far, "legacy", 10))) == list(range(10))  # LSD delivers at least once
        plain = far.events_dir / "plain"
        wait_until(lambda: len(plain.read_bytes().split()) >= 10, 60)
        assert [int(line) for line in plain.read_bytes().split()] == list(range(10))
        self.wait_counter(self.gateway, "clicks", "delivered", lines)
        self.wait_counter(self.relay, "all", "delivered", lines + payments)
        assert readers.lines(far.events_dir, "clicks") == self.source.read_bytes().splitlines()
        assert self.gateway.route("clicks")["duplicate"] == 0, "the agent has continued at its cursor"  # once
        topics = ["wanted"] if "server_upstreams" in self.lacks else ["wanted", "bridged"]
        remote = messages_of(resume(far, "remote"), 5 * len(topics))
        for topic in topics:
            assert numbers(message for message in remote if message.topic == topic) == list(range(5)), topic
        if "server_upstreams" not in self.lacks:
            self.wait_counter(self.gateway, "posted", "delivered", 5)
            assert self.hooked == list(range(5))

    def check_dead_letter(self):
        letters = json.loads(verb(self.gateway, "dead-letter", "list", "--json"))["data"]
        assert [(letter["category"], letter["events"]) for letter in letters] == [("surplus", 1)]
        verb(self.gateway, "dead-letter", "retry", "--all")
        assert stored_numbers(self.far, "surplus", 1) == [0]
