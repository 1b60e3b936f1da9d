"""Apache Kafka on loopback, in KRaft mode. kcat reads the records.

The requests follow kafka.apache.org/protocol, in the oldest versions that Kafka 4 accepts."""
import base64
import io
import json
import socket
import struct
import subprocess
import uuid

from harness import servers
from harness.waiting import patience, wait_until

METADATA, CREATE_TOPICS, DELETE_TOPICS, CREATE_ACLS, DELETE_ACLS, ALTER_CONFIGS = 3, 19, 20, 30, 31, 44
TOPIC, LITERAL, ALL, WRITE, DENY, ALLOW = 2, 3, 2, 4, 2, 3  # a resource, a kind of name, two operations, two permissions
ANY = 1  # of each of them
TIMEOUT_MS = 60_000
JAVA = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def array(items):
    items = list(items)
    return struct.pack(">i", len(items)) + b"".join(items)


class Response(io.BytesIO):
    def number(self, form):
        return struct.unpack(f">{form}", self.read(struct.calcsize(form)))[0]

    def string(self):
        return self.read(max(self.number("h"), 0)).decode()

    def array(self, item):
        return [item() for _ in range(self.number("i"))]


class Broker:
    """One process. It keeps its ports and its data from one start to the next."""

    def __init__(self, folder, port, settings, format_options):
        folder.mkdir()
        self.port, self.address, self.log, self.process = port, f"127.0.0.1:{port}", folder / "log", None
        self.file, self.java = folder / "server.properties", [*JAVA, "-cp", f"{servers.path('kafka')}/*"]
        self.file.write_text("".join(f"{key}={value}\n" for key, value in {**settings, "log.dirs": folder / "data"}.items()))
        done = subprocess.run([*self.java, "kafka.tools.StorageTool", "format", "--config", self.file, *format_options],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert done.returncode == 0, done.stdout

    def launch(self):
        if not self.process:
            with open(self.log, "wb") as log:
                self.process = subprocess.Popen([*self.java, "kafka.Kafka", self.file], stdin=subprocess.DEVNULL, stdout=log,
                                                stderr=log)

    def wait_ready(self):
        def started():
            assert self.process.poll() is None, self.log.read_text()[-5000:]
            return "Kafka Server started" in self.log.read_text()

        wait_until(started, 120, lambda: self.log.read_text()[-5000:], step=0.2)

    def start(self):
        self.launch()
        self.wait_ready()

    def stop(self):
        """Hands its partitions to other brokers first."""
        if self.process:
            self.process.terminate()
            self.process.wait(patience(120))
            self.process = None

    def kill(self):
        """The controller notices that after 9 s, and accepts the broker again only then."""
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


class Server:
    """A cluster, whose first broker is also the controller. `address` is that broker's listener without TLS and login.

    creates_topics  a producer's request for an unknown topic creates it
    launch          False: nothing listens before start()
    settings        further lines of server.properties
    tls             (ca, certificate, key): adds the listeners of `secure` to the first broker
    users           name -> password, for SASL/PLAIN and both kinds of SCRAM

    A topic is open to all until deny() or allow_only() gives it an ACL."""

    def __init__(self, folder, ports, *, brokers=1, creates_topics=False, launch=True, settings=None, tls=None, users=None):
        folder.mkdir()
        controller, identity = f"127.0.0.1:{ports.take()}", base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        common = {"controller.quorum.voters": f"1@{controller}", "controller.listener.names": "CONTROLLER",
                  "auto.create.topics.enable": str(creates_topics).lower(), "allow.everyone.if.no.acl.found": "true",
                  "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                  "log.cleaner.dedupe.buffer.size": 2 << 20, **(settings or {})}
        protocols = {"TLS": "SSL", "MUTUAL": "SSL", "LOGIN": "SASL_SSL", "OPEN_LOGIN": "SASL_PLAINTEXT"} if tls else {}
        # MUTUAL requires a client certificate. OPEN_LOGIN is SASL without TLS.
        self.secure = {name.lower(): f"127.0.0.1:{ports.take()}" for name in protocols}
        self.brokers = {}
        for number in range(1, brokers + 1):
            port, options = ports.take(), [f"--cluster-id={identity}"]
            own = {"process.roles": "broker", "node.id": number, "listeners": f"PLAINTEXT://127.0.0.1:{port}"}
            if number == 1:
                listeners = {**self.secure, "controller": controller}
                own["process.roles"] = "broker,controller"
                own["listeners"] += "".join(f",{name.upper()}://{address}" for name, address in listeners.items())
                own["listener.security.protocol.map"] = ",".join(
                    f"{name}:{kind}" for name, kind in {**protocols, "PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"}.items())
                own |= security(folder, *tls, users or {}) if tls else {}
                options += [f"--add-scram=SCRAM-SHA-{bits}=[name={name},password={password}]"
                            for name, password in (users or {}).items() for bits in (256, 512)]
            self.brokers[number] = Broker(folder / f"broker{number}", port, {**common, **own}, options)
        self.port, self.address, self.log = self.brokers[1].port, self.brokers[1].address, self.brokers[1].log
        if launch:
            self.launch()

    def launch(self):
        for broker in self.brokers.values():
            broker.launch()
        return self

    def wait_ready(self):
        for broker in self.brokers.values():
            broker.wait_ready()
        return self

    def start(self):
        return self.launch().wait_ready()

    def stop(self):
        for broker in reversed(self.brokers.values()):
            broker.stop()

    def end(self):
        for broker in self.brokers.values():
            broker.kill()

    def ask(self, api, version, body):
        """Returns the response after its correlation id and its throttle time."""
        request = struct.pack(">hhi", api, version, 1) + string("test") + body
        with socket.create_connection(("127.0.0.1", self.port), patience(120)) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            with connection.makefile("rb") as reader:
                return Response(reader.read(struct.unpack(">i", reader.read(4))[0])[8:])

    def change(self, api, version, item, end=b"", named=False):
        """Sends a request with one item, which must succeed. `named`: the result begins with the name of a topic."""
        response = self.ask(api, version, array([item]) + end)
        assert response.number("i") == 1 and (not named or response.string()) and response.number("h") == 0, response.getvalue()

    def create(self, topic, partitions=1, *, replicas=None, settings=None):
        """`replicas` has the brokers of each partition, with the leader first. Without it, broker 1 has all partitions."""
        places = (struct.pack(">i", number) + array(struct.pack(">i", broker) for broker in brokers)
                  for number, brokers in enumerate(replicas or [[1]] * partitions))
        configs = (string(key) + string(str(value)) for key, value in (settings or {}).items())
        self.change(CREATE_TOPICS, 2, string(topic) + struct.pack(">ih", -1, -1) + array(places) + array(configs),
                    struct.pack(">i?", TIMEOUT_MS, False), named=True)
        wait_until(lambda: topic in self.leaders(), 60, f"the topic {topic}")

    def delete(self, topic):
        self.change(DELETE_TOPICS, 1, string(topic), struct.pack(">i", TIMEOUT_MS), named=True)

    def configure(self, topic, settings):
        configs = (string(key) + b"\0" + string(str(value)) for key, value in settings.items())
        self.change(ALTER_CONFIGS, 0, bytes([TOPIC]) + string(topic) + array(configs), b"\0")

    def acl(self, api, topic, user, operation, permission):
        self.change(api, 1, bytes([TOPIC]) + string(topic) + bytes([LITERAL]) + string(f"User:{user}") + string("*")
                    + bytes([operation, permission]))

    def deny(self, topic):
        """No client may write to the topic until allow()."""
        self.acl(CREATE_ACLS, topic, "*", WRITE, DENY)
        self.acl(CREATE_ACLS, topic, "*", ALL, ALLOW)

    def allow(self, topic):
        self.acl(DELETE_ACLS, topic, "*", WRITE, DENY)

    def allow_only(self, topic, *users):
        """Hides the topic from all other users. Clients without a login, such as this class, keep their access."""
        for user in ("ANONYMOUS", *users):
            self.acl(CREATE_ACLS, topic, user, ALL, ALLOW)

    def clear(self):
        """Deletes all topics and ACLs."""
        self.change(DELETE_ACLS, 1, struct.pack(">bhbhhbb", ANY, -1, ANY, -1, -1, ANY, ANY))
        for topic in self.leaders():
            self.delete(topic)
        wait_until(lambda: not self.leaders(), 60, self.leaders)

    def leaders(self):
        """Returns for each topic the leader of each partition, or -1. It creates no topic."""
        response = self.ask(METADATA, 4, struct.pack(">i?", -1, False))
        response.array(lambda: (response.number("i"), response.string(), response.number("i"), response.string()))
        response.string(), response.number("i")  # the ids of the cluster and its controller

        def partition():
            _, number, leader = (response.number(form) for form in "hii")
            for _ in ("replicas", "replicas in sync"):
                response.array(lambda: response.number("i"))
            return number, leader

        def topic():
            _, name, _ = response.number("h"), response.string(), response.number("b")
            return name, [leader for _, leader in sorted(response.array(partition))]

        return dict(response.array(topic))

    def records(self, topic):
        """Returns kcat's objects: `partition`, `offset`, `ts` (ms), `tstype`, `key`, `payload`, and `headers` as a list of
        names and values in turn. A topic that does not exist, or is not open yet, has none."""
        done = subprocess.run(["kcat", "-C", "-J", "-e", "-q", "-b", self.address, "-t", topic, "-X", "fetch.wait.max.ms=10",
                               "-X", "allow.auto.create.topics=false"],
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=patience(60))
        return [json.loads(line) for line in done.stdout.splitlines()]

    def values(self, topic):
        return [record["payload"] for record in self.records(topic)]


def security(folder, ca, certificate, key, users):
    """Returns the settings for TLS and SASL. Java reads only keys in PKCS #8."""
    store = folder / "broker.pem"
    store.write_bytes(subprocess.run(["openssl", "pkcs8", "-topk8", "-nocrypt", "-in", key], stdout=subprocess.PIPE,
                                     check=True).stdout + certificate.read_bytes())
    modules, passwords = "org.apache.kafka.common.security", "".join(f' user_{name}="{word}"' for name, word in users.items())
    out = {"ssl.keystore.type": "PEM", "ssl.keystore.location": store, "ssl.truststore.type": "PEM",
           "ssl.truststore.location": ca, "listener.name.mutual.ssl.client.auth": "required",
           "ssl.principal.mapping.rules": "RULE:^.*CN=([^,]*).*$/$1/,DEFAULT",
           "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
    for listener in ("login", "open_login"):
        out[f"listener.name.{listener}.plain.sasl.jaas.config"] = f"{modules}.plain.PlainLoginModule required{passwords};"
        for bits in (256, 512):
            out[f"listener.name.{listener}.scram-sha-{bits}.sasl.jaas.config"] = f"{modules}.scram.ScramLoginModule required;"
    return out
