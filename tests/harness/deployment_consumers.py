"""The far end of each path of a deployment. A consumer has its item of `route.to`, the keys of its upstream, and read(), which
returns the copies of each event that it has now. `cleanup` is an ExitStack."""
import collections

from harness import kafka, lsd, mqtt
from harness.deployment_ledger import events_below, find_events
from harness.foreign_broker import Mosquitto
from harness.http_hook import Hook
from harness.output_servers import Rsyslog


class Consumer:
    to, upstream = "server", None

    def __init__(self, net, cleanup):
        self.cleanup, self.nodes = cleanup, []

    def attach(self, node):
        """Runs after the first start of each node of its group."""
        self.nodes.append(node)


class Files(Consumer):
    to = "files"

    def read(self):
        return sum((events_below(node.events_dir) for node in self.nodes), collections.Counter())


class Subscriber(Consumer):
    to, clients = {"mqtt": "out/{category}"}, ()

    def attach(self, node):
        self.subscribe(node.mqtt_port)

    def subscribe(self, port):
        client = mqtt.Client(port, "subscriber", clean=False, reconnects=True)
        self.cleanup.callback(client.close)
        client.paho.reconnect_delay_set(1, 1)
        assert client.subscribe("out/#", 1) == [1]
        self.clients += (client,)

    def read(self):
        return find_events(b"".join(payload for client in self.clients for payload in client.payloads()))


class Broker(Subscriber):
    to = {"upstream": "server", "topic": "out/{category}"}

    def __init__(self, net, cleanup):
        super().__init__(net, cleanup)
        broker = Mosquitto(net.folder, net.ports.take())
        cleanup.callback(broker.end)
        self.upstream = {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{broker.port}"]}
        self.subscribe(broker.port)

    def attach(self, node):
        """The only subscriber is at the broker."""


class Http(Consumer):
    """Obeys Idempotency-Key, so a key that is reused for other events loses them."""
    FORMAT = "lines"

    def __init__(self, net, cleanup):
        super().__init__(net, cleanup)
        self.hook = Hook(lambda request: (200, b""))
        cleanup.callback(self.hook.stop)
        self.upstream = {"protocol": "http", "addresses": [self.hook.url()], "format": self.FORMAT}

    def read(self):
        first = {request.headers["Idempotency-Key"]: request.body for request in self.hook.requests[::-1]}
        return find_events(b"".join(first.values()))


class Otlp(Http):
    FORMAT = "otlp"


class Lsd(Consumer):
    def __init__(self, net, cleanup):
        super().__init__(net, cleanup)
        self.server = lsd.Server()
        cleanup.callback(self.server.stop)
        self.upstream = {"protocol": "lsd", "addresses": [self.server.address]}

    def read(self):
        with self.server.lock:
            return find_events(b"".join(line for lines in self.server.lines.values() for line in lines))


class Kafka(Consumer):
    def __init__(self, net, cleanup):
        super().__init__(net, cleanup)
        self.cluster = kafka.Cluster()
        cleanup.callback(self.cluster.end)
        self.cluster.call("topic_create", "events", 2, 1)
        self.upstream = self.cluster.upstream(topic="events")["kafka"]

    def read(self):
        return find_events("".join(self.cluster.values("events")).encode())


class Syslog(Consumer):
    def __init__(self, net, cleanup):
        super().__init__(net, cleanup)
        self.server = Rsyslog(net)
        cleanup.callback(self.server.end)
        self.server.start()
        self.upstream = self.server.keys

    def read(self):
        return find_events(self.server.out.read_bytes())


CONSUMERS = {"files": Files, "subscriber": Subscriber, "http": Http, "otlp": Otlp, "broker": Broker, "lsd": Lsd, "kafka": Kafka,
             "syslog": Syslog}
