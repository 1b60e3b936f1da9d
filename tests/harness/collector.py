"""The OpenTelemetry Collector that $PH_OTELCOL names, on loopback. Its standard distributions have all components used here."""
import base64
import collections
import functools
import json
import os
import socket
import subprocess

import pytest

from harness.waiting import patience, wait_until

PROGRAM = os.environ.get("PH_OTELCOL")
needs_collector = pytest.mark.skipif(not PROGRAM, reason="PH_OTELCOL does not name an OpenTelemetry Collector")

# `resource` and `attributes` are dicts of Python values. The times are in nanoseconds; 0: none.
Record = collections.namedtuple("Record", "body time observed_time severity_number severity_text attributes resource scope")


@functools.cache
def exporter_name(name, earlier):
    """Returns the name that this version of the Collector has for an exporter."""
    listed = subprocess.run([PROGRAM, "components"], stdout=subprocess.PIPE, text=True, timeout=patience(60), check=True).stdout
    return name if f"name: {name}\n" in listed else earlier


def to_grpc(port, **keys):
    """Returns the exporters of a Collector that forwards by gRPC."""
    return {exporter_name("otlp_grpc", "otlp"): {"endpoint": f"127.0.0.1:{port}", "tls": {"insecure": True}, **keys}}


def to_http(port, **keys):
    """Returns the exporters of a Collector that forwards by HTTP."""
    return {exporter_name("otlp_http", "otlphttp"): {"endpoint": f"http://127.0.0.1:{port}", **keys}}


def value_of(any_value):
    for kind, value in any_value.items():
        if kind == "arrayValue":
            return [value_of(one) for one in value.get("values", [])]
        if kind == "kvlistValue":
            return attributes_of(value.get("values", []))
        return int(value) if kind == "intValue" else base64.b64decode(value) if kind == "bytesValue" else value
    return None


def attributes_of(pairs):
    return {pair["key"]: value_of(pair.get("value", {})) for pair in pairs}


def records_of(request):
    """Yields the records of an ExportLogsServiceRequest in JSON."""
    for logs in request.get("resourceLogs", []):
        resource = attributes_of(logs.get("resource", {}).get("attributes", []))
        for scope in logs.get("scopeLogs", []):
            for one in scope.get("logRecords", []):
                yield Record(value_of(one.get("body", {})), int(one.get("timeUnixNano", 0)),
                             int(one.get("observedTimeUnixNano", 0)), one.get("severityNumber", 0), one.get("severityText", ""),
                             attributes_of(one.get("attributes", [])), resource, scope.get("scope", {}).get("name", ""))


class Collector:
    """Takes OTLP at `port` (HTTP) and `grpc_port`. It writes the records to a file, unless it has `exporters`.
    `http`: further keys of that receiver. `batch`: the keys of a batch processor. All other settings are defaults."""

    def __init__(self, folder, ports, exporters=None, http=None, batch=None):
        folder.mkdir(parents=True)
        self.folder, self.port, self.grpc_port, self.process = folder, ports.take(), ports.take(), None
        self.url, self.log, self.file = f"http://127.0.0.1:{self.port}/v1/logs", folder / "log", folder / "records.json"
        self.read_bytes, self.arrived = 0, []
        self.file.touch()
        exporters = exporters or {"file": {"path": str(self.file), "append": True, "flush_interval": "100ms"}}
        processors = {} if batch is None else {"batch": batch}
        protocols = {"http": {"endpoint": f"127.0.0.1:{self.port}", **(http or {})},
                     "grpc": {"endpoint": f"127.0.0.1:{self.grpc_port}"}}
        pipeline = {"receivers": ["otlp"], "processors": list(processors), "exporters": list(exporters)}
        (folder / "config.yaml").write_text(json.dumps({
            "receivers": {"otlp": {"protocols": protocols}}, "processors": processors, "exporters": exporters,
            "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {"logs": pipeline}}}))

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([PROGRAM, f"--config=file:{self.folder}/config.yaml"], cwd=self.folder,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def listens(port):
            assert self.process.poll() is None, self.log.read_text()[-4000:]
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until(lambda: listens(self.port) and listens(self.grpc_port), 60, self.log.read_text, step=0.1)
        return self

    def stop(self):
        """Lets it write the records that it has accepted. start() continues with the same ports and the same file."""
        self.process.terminate()
        self.process.wait(patience(60))
        self.process = None

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def records(self):
        """Returns all records that have arrived, in that order."""
        with open(self.file, "rb") as file:
            file.seek(self.read_bytes)
            for line in file:
                if not line.endswith(b"\n"):  # the Collector is writing it
                    break
                self.read_bytes += len(line)
                self.arrived += records_of(json.loads(line))
        return list(self.arrived)
