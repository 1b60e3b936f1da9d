"""librdkafka is loaded at its first use (appliance/io/kafka/library.h). test_portable.py covers the archive."""
import json
import pathlib
import signal

import pytest

from harness import kafka
from harness.appending import append, text_of, wait_lines, wait_total
from harness.kafka_cases import TO_KAFKA, wait_unreachable
from harness.waiting import wait_until

LINES = [f"line {number}" for number in range(100)]


@pytest.fixture
def mock():
    made = kafka.Cluster()
    yield made
    made.end()


@pytest.fixture
def unloadable(tmp_path, monkeypatch):
    """An empty file that new processes find before the library."""
    file = tmp_path / "libraries/librdkafka.so.1"
    file.parent.mkdir()
    file.touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(file.parent))
    return file


def has_library(node):
    return "librdkafka" in pathlib.Path(f"/proc/{node.pid}/maps").read_text()


def test_a_node_maps_the_library_only_when_a_reload_adds_kafka(net, mock):
    far = net.receiver()
    edge = net.edge("edge", [far])
    net.start()
    append(edge.source_dir / "before.log", text_of(LINES))
    wait_lines(far, "before", len(LINES))
    assert not has_library(edge) and not has_library(far)
    edge.tables["upstream"].append({"name": "kafka", **mock.upstream()["kafka"]})
    edge.tables["route"].insert(0, {"name": "new", "categories": ["after"], "to": ["kafka"]})
    edge.write_config()
    edge.process.send_signal(signal.SIGHUP)
    wait_until(lambda: any(row["route"] == "new" for row in edge.status()["routes"]), 30, edge.log)
    append(edge.source_dir / "after.log", text_of(LINES))
    wait_until(lambda: edge.route("new")["delivered"] == len(LINES), 30, edge.log)
    assert mock.values("after") == LINES and has_library(edge)


def test_events_wait_until_the_library_can_be_loaded(net, mock, unloadable):
    edge = net.node("edge", agent={}, routes=TO_KAFKA, upstreams=mock.upstream()).start()
    append(edge.source_dir / "clicks.log", text_of(LINES))
    wait_unreachable(edge, f"librdkafka 2.0 or later cannot be loaded: {unloadable}")
    assert edge.total("delivered") == 0
    unloadable.unlink()
    wait_total(edge, "delivered", len(LINES))
    assert mock.values("clicks") == LINES


def test_the_check_needs_the_library_only_for_kafka(net, mock, unloadable):
    edge = net.node("edge", agent={}, routes=TO_KAFKA, upstreams=mock.upstream())
    done = edge.command("config", "check", "--json", str(edge.config_path))
    error, = (row["message"] for row in json.loads(done.stdout)["diagnostics"] if row["severity"] == "error")
    assert done.returncode == 2
    assert error.startswith(f'upstream "kafka" uses Kafka, and librdkafka 2.0 or later cannot be loaded: {unloadable}')
    other = net.edge("other", [net.receiver()])
    assert other.command("config", "check", str(other.config_path)).returncode == 0
