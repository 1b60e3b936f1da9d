"""/metrics for Prometheus: complete, well-formed, and usable by the alert rules and the dashboard of config/monitoring."""
import contextlib
import json
import pathlib
import re
import socket
import socketserver
import subprocess
import threading
import urllib.parse
import urllib.request

import pytest

from harness.waiting import patience, wait_until
from harness.writers import append

MONITORING = pathlib.Path(__file__).resolve().parents[2] / "config/monitoring"


class ToUnixSocket(socketserver.BaseRequestHandler):
    """Connects one TCP client to the API socket: Prometheus has no Unix sockets."""

    def handle(self):
        with socket.socket(socket.AF_UNIX) as api:
            api.connect(self.server.path)
            back = threading.Thread(target=self.copy, args=(api, self.request))
            back.start()
            self.copy(self.request, api)
            back.join()

    @staticmethod
    def copy(source, to):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                to.sendall(data)
        with contextlib.suppress(OSError):
            to.shutdown(socket.SHUT_WR)


@pytest.fixture
def over_tcp():
    """Returns a function that makes the API socket of a node reachable on a TCP port."""
    with contextlib.ExitStack() as ended:
        def serve(node):
            server = ended.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), ToUnixSocket))
            server.daemon_threads = True
            server.path = str(node.tables["api"]["socket"])
            threading.Thread(target=server.serve_forever, daemon=True).start()
            ended.callback(server.shutdown)
            return f"127.0.0.1:{server.server_address[1]}"
        yield serve


def get(address, path):
    with urllib.request.urlopen(f"http://{address}{path}", timeout=patience(10)) as response:
        return response.read().decode()


@pytest.fixture
def busy(net):
    """A node with an agent, a receiver, an MQTT listener and an upstream, and its receiver."""
    far = net.receiver("far")
    node = net.edge("edge", [far], listener=True, receiver={"dir": None}, routes=[
        {"name": "all", "to": ["next"]}, {"name": "sensors", "topics": ["sensors/#"], "to": ["next"]}])
    net.start()
    append(node.source_dir / "clicks/1.log", b"one\ntwo\n")
    subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-t", "sensors/a", "-m", "21", "-q", "1"], check=True,
                   timeout=patience(10))
    wait_until(lambda: far.total("delivered") == 3, 20)
    return node, far


def test_metrics_pass_the_check_of_prometheus_and_agree_with_the_status(busy, over_tcp):
    node, far = busy
    text = get(over_tcp(node), "/metrics")
    checked = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True, timeout=patience(30))
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, "", "")
    wait_until(lambda: node.route("all")["delivered"] == 2, 20)
    text = get(over_tcp(node), "/api/v5/prometheus/stats")
    assert 'posthouse_route_events_delivered_total{route="all",target="next"} 2\n' in text
    assert 'posthouse_mqtt_messages_received_total{qos="1"} 1\n' in text
    for name in ("commit_duration_seconds_count{", "http_request_duration_seconds_bucket{method=\"GET\",path=\"/metrics\"",
                 "worker_lag_seconds{worker=\"0\"}", "clock_synchronized ", "agent_unreadable_files 0"):
        assert "posthouse_" + name in text, name
    assert re.search(r'posthouse_upstream_receiver_up\{upstream="next",receiver="[^"]+"\} 1\n', text)
    assert 'posthouse_receiver_events_total{result="accepted"} 3\n' in get(over_tcp(far), "/metrics")


def test_dead_letters_are_counted_as_letters_and_as_events(net, over_tcp):
    far = net.receiver("far", categories_max=1)
    edge = net.edge("edge", [far])
    for category in ("a", "b", "c"):  # the receiver accepts one of them
        append(edge.source_dir / category / "1.log", b"one\ntwo\nthree\n")
    net.start()
    address = over_tcp(edge)

    def wait_numbers(letters, events):
        lines = {f'posthouse_dead_letters{{route="all"}} {letters}', f'posthouse_dead_letter_events{{route="all"}} {events}'}
        wait_until(lambda: lines <= set(get(address, "/metrics").split("\n")), 30, edge.status)

    wait_numbers(2, 6)
    edge.restart()
    wait_numbers(2, 6)
    wait_until(lambda: edge.command("dead-letter", "remove", "--all", "-c", str(edge.config_path)).returncode == 0, 30)
    wait_numbers(0, 0)


def test_rules_and_dashboard_use_existing_metrics(busy, over_tcp, make_cluster):
    nodes = [*busy, make_cluster("ab").nodes[0].start()]
    names = set(re.findall(r"^# TYPE (\w+)", "".join(get(over_tcp(one), "/metrics") for one in nodes), re.MULTILINE))
    for file in MONITORING.iterdir():
        used = set(re.findall(r"\bposthouse_\w+", file.read_text()))
        assert used and used <= names, (file.name, used - names)
    subprocess.run(["promtool", "check", "rules", MONITORING / "alerts.yml"], check=True, timeout=patience(30))


def test_prometheus_scrapes_the_node_and_evaluates_the_rules(busy, over_tcp, net, tmp_path):
    node, _ = busy
    wait_until(lambda: node.route("all")["delivered"] == 2, 20)
    config = tmp_path / "prometheus.json"  # YAML includes JSON
    config.write_text(json.dumps({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(MONITORING / "alerts.yml")],
        "scrape_configs": [{"job_name": "posthouse", "static_configs": [{"targets": [over_tcp(node)]}]}]}))
    at = f"127.0.0.1:{net.ports.take()}"
    with open(tmp_path / "prometheus.log", "w") as log:
        prometheus = subprocess.Popen(["prometheus", f"--config.file={config}", f"--storage.tsdb.path={tmp_path / 'tsdb'}",
                                       f"--web.listen-address={at}"], stdout=log, stderr=log)

    def query(expression):
        try:
            answer = json.loads(get(at, "/api/v1/query?" + urllib.parse.urlencode({"query": expression})))
        except OSError:
            return None
        return [(one["metric"], one["value"][1]) for one in answer["data"]["result"]]

    try:
        wait_until(lambda: query('up{job="posthouse"} == 1'), 60, (tmp_path / "prometheus.log").read_text)
        delivered = wait_until(lambda: query('posthouse_route_events_delivered_total{route="all"}'), 20)
        assert delivered[0][1] == "2"
        rules = wait_until(lambda: [rule for group in json.loads(get(at, "/api/v1/rules"))["data"]["groups"]
                                    for rule in group["rules"] if rule["health"] != "unknown"], 20)
        assert [rule["lastError"] for rule in rules if rule["health"] != "ok"] == []
    finally:
        prometheus.terminate()
        prometheus.wait(patience(30))
