"""HAProxy with config/haproxy.cfg in front of a Cluster. Only addresses, paths and the user are replaced, and further nodes added."""
import csv
import pathlib
import shutil
import socket
import subprocess

from harness.transports import read_all
from harness.waiting import patience, wait_until

CONFIG = pathlib.Path(__file__).resolve().parents[2] / "config/haproxy.cfg"
HAPROXY = shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")


class Balancer:
    def __init__(self, cluster):
        """Adds a listener to each node, so the nodes must not run yet."""
        folder, ports = cluster.net.folder, cluster.net.ports
        self.host, self.mqtt_port, self.stats = "127.0.0.1", ports.take(), folder / "haproxy.sock"
        changes = {"log /dev/log": "log stdout", "user haproxy": f"stats socket {self.stats}", "group haproxy": "maxconn 200",
                   "bind :1883": f"bind {self.host}:{self.mqtt_port}", "/etc/haproxy/posthouse-ca.crt": f"{cluster.pki}/ca.crt"}
        for number, node in enumerate(cluster, 1):
            address = f"{node.host}:{ports.take()}"
            node.tables["listener"].append({"bind": address, "proxy_protocol": True, "proxies": [f"{node.host}/16"], "tls": False,
                                            "allow_anonymous": True})
            node.write_config()
            changes[f"10.0.0.{number}:1884 port 18083"] = f"{address} port {node.ports['api']}"
        text = CONFIG.read_text() + "".join(f"    server {node.name} 10.0.0.{number}:1884 port 18083\n"
                                            for number, node in enumerate(cluster.nodes[3:], 4))
        for old, new in changes.items():
            assert old in text, old
            text = text.replace(old, new)
        (folder / CONFIG.name).write_text(text)
        with open(folder / "haproxy.log", "wb") as log:
            self.process = subprocess.Popen([HAPROXY, "-db", "-f", folder / CONFIG.name], stdout=log, stderr=log)

    def servers(self):
        """Returns the state of each node and the HTTP status of its last check."""
        assert self.process.poll() is None, self.stats.with_suffix(".log").read_text()
        with socket.socket(socket.AF_UNIX) as stats:
            stats.settimeout(patience(30))
            if stats.connect_ex(str(self.stats)):
                return {}
            stats.sendall(b"show stat -1 4 -1\n")
            return {row["svname"]: (row["status"], row["check_code"])
                    for row in csv.DictReader(read_all(stats).decode().splitlines())}

    def wait_up(self, *nodes):
        """Waits until these nodes pass the check, and HAProxy uses no other."""
        expected = {node.name: ("UP", "200") for node in nodes}
        wait_until(lambda: {name: row for name, row in self.servers().items() if row[0] != "DOWN"} == expected, 60, self.servers)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
