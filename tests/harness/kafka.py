"""The mock cluster of librdkafka (rdkafka_mock.h), kcat as its consumer, and a gate with TLS and SASL before it."""
import collections
import contextlib
import ctypes
import json
import pathlib
import re
import socket
import socketserver
import ssl
import struct
import subprocess
import threading
import time

from harness.node import binary
from harness.waiting import patience

PRODUCE, FETCH, METADATA, SASL_HANDSHAKE, API_VERSIONS, INIT_PRODUCER_ID, SASL_AUTHENTICATE = 0, 1, 3, 17, 18, 22, 36
# Error codes of the protocol. TRANSPORT makes the mock close the connection.
CORRUPT_MESSAGE, TOPIC_DENIED, INVALID_TIMESTAMP, POLICY_VIOLATION, OUT_OF_ORDER = 2, 29, 32, 44, 45
TRANSPORT, UNKNOWN_TOPIC, NOT_LEADER, TIMED_OUT, TOO_LARGE, NOT_ENOUGH_REPLICAS, AUTHENTICATION_FAILED = -195, 3, 6, 7, 10, 19, 58


def library_version():
    """Returns major, minor and revision of the librdkafka that the program under test uses. A portable archive has its own."""
    if (binary().parents[1] / "lib/librdkafka.so.1").exists():
        pin = (pathlib.Path(__file__).resolve().parents[2] / "tools/image/kafka_library.py").read_text()
        return tuple(map(int, re.search(r'^VERSION = "(\d+)\.(\d+)\.(\d+)', pin, re.M).groups()))
    return tuple(ctypes.CDLL("librdkafka.so.1").rd_kafka_version().to_bytes(4, "big")[:3])


class Cluster:
    """It keeps the last 5 MiB of each partition, and creates unknown topics."""

    def __init__(self, brokers=1):
        self.library, self.brokers = ctypes.CDLL("librdkafka.so.1"), brokers
        for name in ("conf_new", "new", "mock_cluster_new"):
            getattr(self.library, f"rd_kafka_{name}").restype = ctypes.c_void_p
        self.library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        settings = ctypes.c_void_p(self.library.rd_kafka_conf_new())
        self.library.rd_kafka_conf_set_log_cb(settings, None)
        self.handle = ctypes.c_void_p(self.library.rd_kafka_new(0, settings, None, ctypes.c_size_t(0)))
        self.mock = ctypes.c_void_p(self.library.rd_kafka_mock_cluster_new(self.handle, brokers))
        self.addresses = self.call("cluster_bootstraps").decode().split(",")

    def call(self, name, *arguments):
        return getattr(self.library, f"rd_kafka_mock_{name}")(self.mock,
                                                              *(a.encode() if isinstance(a, str) else a for a in arguments))

    def upstream(self, **keys):
        return {"kafka": {"protocol": "kafka", "addresses": [f"kafka://{address}" for address in self.addresses], **keys}}

    def fail_requests(self, *errors):
        self.call("push_request_errors_array", PRODUCE, ctypes.c_size_t(len(errors)), (ctypes.c_int * len(errors))(*errors))

    def set_up(self, up):
        for broker in range(1, self.brokers + 1):
            self.call("broker_set_up" if up else "broker_set_down", broker)

    def deny(self, topic):
        self.call("topic_set_error", topic, UNKNOWN_TOPIC)

    def allow(self, topic):
        self.call("topic_set_error", topic, 0)

    def records(self, topic):
        """A topic that no producer has used yet is empty. The mock of Debian 13 creates it only on request."""
        done = subprocess.run(["kcat", "-C", "-J", "-e", "-q", "-b", self.addresses[0], "-t", topic, "-X",
                               "fetch.wait.max.ms=10", "-X", "allow.auto.create.topics=true"],
                              stdout=subprocess.PIPE, check=True, timeout=patience(60))
        return [json.loads(line) for line in done.stdout.splitlines()]

    def values(self, topic):
        return [record["payload"] for record in self.records(topic)]

    def end(self):
        self.call("cluster_destroy")
        self.library.rd_kafka_destroy(self.handle)


class Gate:
    """Adds TLS and SASL/PLAIN to a cluster with one broker, as kafka.apache.org/protocol describes them. With `clients`, the
    file of an authority, it requires a certificate, and `names` has its name for each request with records."""

    def __init__(self, cluster, cert, key, login, refusal=b"wrong", clients=None):
        self.refusal, self.names = refusal, []
        self.inner, self.login = int(cluster.addresses[0].rsplit(":", 1)[1]), login
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(cert, key)
        if clients:
            self.context.verify_mode = ssl.CERT_REQUIRED
            self.context.load_verify_locations(clients)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            for _ in range(1000):
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, plain):
        def frame(reader):
            return reader.read(struct.unpack(">i", reader.read(4))[0])

        with contextlib.suppress(OSError, struct.error), self.context.wrap_socket(plain, server_side=True) as client, \
                socket.create_connection(("127.0.0.1", self.inner)) as broker:
            from_client, from_broker, admitted = client.makefile("rb"), broker.makefile("rb"), not self.login
            subject = dict(pair[0] for pair in (client.getpeercert() or {}).get("subject", ()))
            for _ in range(100_000):
                request = frame(from_client)
                api, version = struct.unpack(">hh", request[:4])
                if api == SASL_HANDSHAKE:
                    response = request[4:8] + struct.pack(">hih", 0, 1, 5) + b"PLAIN"
                elif api == SASL_AUTHENTICATE:
                    admitted = request.endswith(b"\0" + "\0".join(self.login).encode())
                    response = request[4:8] + struct.pack(">hh", 0 if admitted else AUTHENTICATION_FAILED, len(self.refusal))
                    response += self.refusal + struct.pack(">i", 0)
                elif api == API_VERSIONS or admitted:
                    if api == PRODUCE:
                        self.names.append(subject.get("commonName"))
                    broker.sendall(struct.pack(">i", len(request)) + request)
                    response = self.rewritten(api, version, frame(from_broker))
                else:
                    return
                client.sendall(struct.pack(">i", len(response)) + response)

    def rewritten(self, api, version, response):
        if api == METADATA:
            return response.replace(b"127.0.0.1" + struct.pack(">i", self.inner), b"127.0.0.1" + struct.pack(">i", self.port))
        if api != API_VERSIONS or version >= 3:  # the mock refuses version 3, and the client falls back
            return response
        count = struct.unpack(">i", response[6:10])[0]
        return response[:6] + struct.pack(">i6h", count + 2, SASL_HANDSHAKE, 0, 1, SASL_AUTHENTICATE, 0, 0) + response[10:]

    def end(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class DenyingBroker(socketserver.ThreadingTCPServer):
    """Denies a topic, and still lists its partition with a leader epoch, as kafka.apache.org/protocol permits. The mock
    cluster gives the same answer, but that of Debian 12 has no leader epochs."""
    daemon_threads = True
    VERSIONS = {PRODUCE: (3, 7), FETCH: (4, 4), METADATA: (9, 9), API_VERSIONS: (0, 3), INIT_PRODUCER_ID: (0, 0)}

    def __init__(self, topic):
        super().__init__(("127.0.0.1", 0), None)
        self.topic, self.port = topic.encode(), self.server_address[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError, struct.error), request.makefile("rb") as reader:
            for _ in range(100_000):
                frame = reader.read(struct.unpack(">i", reader.read(4))[0])
                response = frame[4:8] + self.answer(struct.unpack(">h", frame[:2])[0], frame)
                self.hold_answer(reader)
                request.sendall(struct.pack(">i", len(response)) + response)

    def hold_answer(self, reader):
        pass

    def answer(self, api, frame):
        """In these versions, a length is one more than the number of items, and each structure ends with 0 tagged fields."""
        if api == API_VERSIONS:
            rows = b"".join(struct.pack(">hhhx", key, *versions) for key, versions in self.VERSIONS.items())
            return struct.pack(">hB", 0, len(self.VERSIONS) + 1) + rows + bytes(5)
        if api == INIT_PRODUCER_ID:
            return struct.pack(">ihqh", 0, 0, 1, 0)
        assert api == METADATA
        brokers = struct.pack(">BiB9siBx", 2, 1, 10, b"127.0.0.1", self.port, 0)
        partitions = struct.pack(">BhiiiBiBiBx", 2, 0, 0, 1, 5, 2, 1, 2, 1, 1)  # number 0 at broker 1, in epoch 5
        topic = struct.pack(">hB", TOPIC_DENIED, len(self.topic) + 1) + self.topic + b"\0" + partitions + bytes(5)
        topics = b"\2" + topic if self.topic in frame else b"\1"
        return bytes(5) + brokers + struct.pack(">Bi", 0, 1) + topics + bytes(5)

    def end(self):
        self.shutdown()
        self.server_close()


class CreatingBroker(DenyingBroker):
    """Has one topic at most, and creates it for a request that permits this. It acknowledges records without keeping them. The
    mock cluster cannot delete a topic."""
    VERSIONS = {**DenyingBroker.VERSIONS, METADATA: (4, 4)}

    def __init__(self, topic):
        self.exists, self.questions = False, 0
        super().__init__(topic)

    def answer(self, api, frame):
        name = struct.pack(">h", len(self.topic)) + self.topic
        if api == PRODUCE:
            return struct.pack(">i", 1) + name + struct.pack(">iihqqqi", 1, 0, 0 if self.exists else UNKNOWN_TOPIC, 0, -1, 0, 0)
        if api != METADATA:
            return super().answer(api, frame)
        cluster = struct.pack(">iiih9sihhi", 0, 1, 1, 9, b"127.0.0.1", self.port, -1, -1, 1)
        if name not in frame:
            return cluster + bytes(4)
        if frame[-1]:  # allow_auto_topic_creation
            self.exists = True
        self.questions += 1
        if not self.exists:
            return cluster + struct.pack(">ih", 1, UNKNOWN_TOPIC) + name + bytes(5)
        return cluster + struct.pack(">ih", 1, 0) + name + struct.pack(">xih6i", 1, 0, 0, 1, 1, 1, 1, 1)


class NumberingBroker(CreatingBroker):
    """Keeps its uncompressed batches. Like Kafka, it acknowledges a batch with known sequence numbers without storing it."""

    def __init__(self, topic):
        self.batches, self.known, self.producers, self.connections, self.dead = [], set(), 0, [], set()
        super().__init__(topic)
        self.exists = True

    def finish_request(self, request, client_address):
        self.connections.append((threading.current_thread(), request))
        super().finish_request(request, client_address)

    def answer(self, api, frame):
        if api == INIT_PRODUCER_ID:
            self.producers += 1
            return struct.pack(">ihqh", 0, 0, self.producers, 0)
        if api == PRODUCE:
            if threading.current_thread() in self.dead:
                raise ConnectionResetError
            batch, numbers = self.batch_of(frame)
            if numbers not in self.known:
                self.known.add(numbers)
                self.batches.append(batch)
        return super().answer(api, frame)

    def batch_of(self, frame):
        """Returns the batch of a request, and its producer, epoch, first sequence number and count of records."""
        batch = frame[frame.index(struct.pack(">h", len(self.topic)) + self.topic) + 2 + len(self.topic) + 12:]
        return batch, struct.unpack(">qhii", batch[43:61])

    def forget_future(self, at_once):
        """Has the next record of the present producer, as if its machine had sent it after a snapshot and has now resumed.
        The producer finds its connections closed, either at once or with its next records."""
        producer, epoch, first, records = max(self.known)
        self.known.add((producer, epoch, first + records, 1))
        self.dead = {thread for thread, _ in self.connections}
        for _, connection in self.connections if at_once else ():
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class ThrottlingBroker(NumberingBroker):
    """Answers its first requests with the given errors, where 0 is none. It holds the first error until the producer has
    sent its next request, so that one is always in flight behind it.

    Like Kafka (KIP-98), it refuses a batch that leaves a gap in the sequence numbers of a known producer. The mock cluster
    checks them only for transactions, and would store that batch ahead of the refused one."""

    def __init__(self, topic, errors):
        self.errors, self.expected, self.refused, self.holder = list(errors), {}, [], None
        super().__init__(topic)

    def hold_answer(self, reader):
        if self.holder is threading.current_thread():
            self.holder = None
            reader.peek(1)

    def answer(self, api, frame):
        if api != PRODUCE:
            return super().answer(api, frame)
        producer, epoch, first, records = self.batch_of(frame)[1]
        expected = self.expected.get((producer, epoch), first)
        error = self.errors.pop(0) if self.errors else 0
        if not error and first > expected:
            error = OUT_OF_ORDER
        if not error:
            self.expected[producer, epoch] = max(expected, first + records)
            return super().answer(api, frame)
        if not self.refused:
            self.holder = threading.current_thread()
        self.refused.append(error)
        return struct.pack(">ih", 1, len(self.topic)) + self.topic + struct.pack(">iihqqqi", 1, 0, error, -1, -1, 0, 0)


class ShortBroker(NumberingBroker):
    """Lacks replicas while `short` is set. `refused` has the times of these requests, by producer and first sequence number."""

    def __init__(self, topic):
        self.short, self.refused = True, collections.defaultdict(list)
        super().__init__(topic)

    def answer(self, api, frame):
        if api != PRODUCE or not self.short:
            return super().answer(api, frame)
        producer, _, first, _ = self.batch_of(frame)[1]
        self.refused[producer, first].append(time.monotonic())
        name = struct.pack(">h", len(self.topic)) + self.topic
        return struct.pack(">i", 1) + name + struct.pack(">iihqqqi", 1, 0, NOT_ENOUGH_REPLICAS, -1, -1, 0, 0)
