"""A node with network inputs and a log tree, whose events go to consumers and to Kafka in envelopes."""
import contextlib
import json
import socket

import declared
from harness import kafka, senders
from harness.appending import append, wait_lines
from harness.waiting import wait_until

INPUTS = ("http", "otlp", "syslog")
TOKEN = {"Authorization": "Bearer secret"}


def start(probe, cluster):
    inputs = {name: {"name": name, "protocol": name, "bind": f"127.0.0.1:{probe.net.ports.take()}"} for name in INPUTS}
    inputs["http"]["token"] = [{"name": "shop", "secret": "secret", "categories": ["http"]}]
    inputs["syslog"].update(format="json", category="syslog")
    append(probe.folder / "logs/app.log", "DEBUG\nline\n")
    (probe.folder / "logs/skipped.log").symlink_to("missing")
    return probe.net.node("inputs", agent={"dir": None, "mode": None, "directory": [{"dir": probe.folder / "logs"}]},
                          receiver={"link": None, "category": [{"match": ["*"], "chunk_interval": "1s", "envelope": True}]},
                          input=list(inputs.values()), upstreams=cluster.upstream(),
                          routes=[{"name": "all", "to": ["files", "kafka"], "origin": True, "filter": [{"drop": "DEBUG"}]}]
                          ).start()


def add_requests(probe, node):
    def post(protocol, case, path, body, headers):
        reply = senders.post(node, path, body, headers, index=INPUTS.index(protocol))
        probe.listing.add(f"input {protocol} ({case}): status", reply.status)
        probe.listing.add_document(f"input {protocol} ({case})", json.loads(reply.body))
    for case, body in (("new key", "a"), ("repeated key", "a"), ("key of another request", "b")):
        post("http", case, "/events/http", body, {**TOKEN, "Idempotency-Key": "1"})
    post("http", "no token", "/events/http", "a", {})
    post("http", "forbidden category", "/events/other", "a", TOKEN)
    post("http", "unknown encoding", "/events/http", "a", {**TOKEN, "Content-Encoding": "br"})
    record = {"timeUnixNano": "1", "severityNumber": 9, "severityText": "INFO", "body": {"stringValue": "a"}}
    for case, body in (("valid", json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]})), ("invalid", "{")):
        post("otlp", case, "/v1/logs", body, {"Content-Type": "application/json"})
    with socket.create_connection(("127.0.0.1", senders.port_of(node, INPUTS.index("syslog")))) as syslog:
        syslog.sendall(b'<13>1 2026-01-01T00:00:00Z host app 1 id [data a="b"] text\n')


def add_outputs(probe, node, cluster):
    for category in (*INPUTS, "logs_app"):
        probe.listing.add_document(f"envelope {category}", json.loads(wait_lines(node, category, 1)[0]))
    probe.wait_status(node, lambda status: [row["delivered"] for row in status["routes"]] == [4, 4] and status["skipped_files"])
    (record,) = cluster.records("logs_app")
    probe.listing.add("kafka key", record["key"])
    for header in record["headers"][::2]:
        probe.listing.add(f"kafka header {header}")


def add_consumers(probe, node):
    config = node.config_path
    position = probe.verb(config, "events read", "http", "--consumer", "billing")["position"]
    probe.verb(config, "events confirm", "http", position, "--consumer", "billing")
    probe.verb(config, "events confirm", "otlp", position, "--consumer", "billing", case="other category")
    probe.request(node, "PUT", "events/http/consumers/billing", {"position": position})
    probe.request(node, "GET", "events/http?consumer=billing&lease=run&lease_time=1h")
    probe.verb(config, "events read", "http", "--consumer", "billing", "--wait", "0s", case="leased")
    probe.listing.add("http GET /api/v5/events/http?consumer=billing (consumer runs): status",
                      probe.send(node, "GET", "/api/v5/events/http?consumer=billing")[0].status)
    probe.listing.add("run events read (consumer runs): exit",
                      probe.run("events", "read", "http", "--consumer", "billing", "-c", config).returncode)
    probe.request(node, "PUT", "events/http/consumers/billing/leases/run")
    probe.request(node, "DELETE", "events/http/consumers/billing/leases/run")
    probe.verb(config, "events release", "http", "--consumer", "billing", "--lease", "run")
    probe.verb(config, "events consumers")
    probe.request(node, "GET", "events/http")
    batches = probe.request(node, "GET", "events/http?format=batches")
    probe.listing.add_document("http GET /api/v5/events/http?format=batches", json.loads(batches.splitlines()[0]))
    status = probe.status(node)
    for member in ("inputs", "consumers", "skipped_files", "upstreams"):
        probe.listing.add_document("http GET /api/v5/status (inputs)", status[member], f".{member}")
    probe.verb(config, "audit", case="inputs")
    declared.add_metrics(probe.listing, probe.request(node, "GET", "/metrics"))
    probe.request(node, "PUT", "events/http/consumers/archive", {"position": position}, case="unknown consumer")
    probe.request(node, "PUT", "events/http/consumers/archive", {"position": "end"})
    probe.request(node, "DELETE", "events/http/consumers/archive")
    probe.verb(config, "events forget", "http", "--consumer", "billing")
    probe.verb(config, "events forget", "http", "--consumer", "billing", case="unknown consumer")


def add_chunks(probe, node):
    config = node.config_path
    probe.verb(config, "events replay", "http", "--since", "1h", "--to", "kafka")
    wait_until(lambda: node.request("GET", "/events/http/chunks").document["data"], 60, "a closed chunk", step=0.1)
    probe.request(node, "GET", "events/http/chunks")
    chunk = probe.verb(config, "events chunks", "http")["data"][0]["name"]
    probe.verb(config, "events download", "http", chunk)
    probe.verb(config, "events delete", "http", chunk)


def add_plain_line(probe, node):
    line = "2027-01-02 03:04:05 INFO started the worker"
    with socket.create_connection(("127.0.0.1", senders.port_of(node, INPUTS.index("syslog")))) as syslog:
        syslog.sendall(f"{line}\n".encode())
    stored = wait_lines(node, "syslog", 2)[1]
    probe.listing.add("input syslog (line of an application): whole", line in str(stored))


def add(probe):
    with contextlib.ExitStack() as servers:
        cluster = kafka.Cluster()
        servers.callback(cluster.end)
        node = start(probe, cluster)
        add_requests(probe, node)
        add_outputs(probe, node, cluster)
        add_consumers(probe, node)
        add_chunks(probe, node)
        add_plain_line(probe, node)
        node.stop()
