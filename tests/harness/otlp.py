"""Sends logs with the exporter of OpenTelemetry."""
import os
import pathlib
import subprocess

from harness.senders import port_of
from harness.waiting import patience

HERE = pathlib.Path(__file__).resolve().parent


def export(node, encoding, count, **variables):
    """Returns the warnings of the exporter."""
    environment = {"MQTT_JS": str(HERE.parents[1] / "build/interop"), **os.environ,
                   "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{port_of(node)}", "OTEL_EXPORTER_OTLP_TIMEOUT": "60000",
                   **{f"OTEL_EXPORTER_OTLP_{name}": value for name, value in variables.items()}}
    return subprocess.run(["node", HERE / "otlp_sender.js", encoding, str(count)], env=environment, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=patience(90)).stdout
