"""The mock cluster of librdkafka (rdkafka_mock.h), kcat as its consumer, and a gate with TLS and SASL before it."""
import contextlib
import ctypes
import json
import socket
import ssl
import struct
import subprocess
import threading

from harness.waiting import patience

PRODUCE, METADATA, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 0, 3, 17, 18, 36
# Error codes of the protocol. TRANSPORT makes the mock close the connection.
CORRUPT_MESSAGE, INVALID_TIMESTAMP, POLICY_VIOLATION = 2, 32, 44
TRANSPORT, UNKNOWN_TOPIC, NOT_LEADER, TIMED_OUT, TOO_LARGE, NOT_ENOUGH_REPLICAS, AUTHENTICATION_FAILED = -195, 3, 6, 7, 10, 19, 58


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
    """Adds TLS and SASL/PLAIN to a cluster with one broker, as kafka.apache.org/protocol describes them."""

    def __init__(self, cluster, cert, key, login, refusal=b"wrong"):
        self.refusal = refusal
        self.inner, self.login = int(cluster.addresses[0].rsplit(":", 1)[1]), login
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(cert, key)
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
            from_client, from_broker, admitted = client.makefile("rb"), broker.makefile("rb"), False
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
