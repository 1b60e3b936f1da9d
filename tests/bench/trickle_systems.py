"""For trickle.py: the shipped examples, Mosquitto's bridge and rsyslog on a Rig, and the events that they carry."""
import contextlib
import itertools
import json
import queue
import random
import re
import socket
import threading
import time
import tomllib

from harness import wire
from harness.client import Session
from harness.pki import Pki
from harness.waiting import wait_until
from servers import Server, find, mosquitto
from trickle_rig import DATACENTER

MQTT_PORT, SYSLOG_PORT, TLS_PORT = 1883, 514, 8883
TOPIC = "sensors/17/reading"


class Readings:
    """Numbered JSON documents whose values drift as those of a sensor do. Constant text would flatter compression."""

    def __init__(self, send, size):
        self.send, self.size, self.sent, self.random = send, size, 0, random.Random(1)

    def send_next(self):
        reading = {"id": f"n{self.sent:07}", "time": int(time.time() * 1000), "celsius": round(self.random.gauss(21, 0.5), 2),
                   "humidity": round(self.random.gauss(45, 2), 1), "device": "cooler-17"}
        self.send(json.dumps(reading, separators=(",", ":")).ljust(self.size).encode())
        self.sent += 1

    def run(self, rate, seconds):
        begun = time.monotonic()
        for number in range(1, rate * seconds + 1):
            self.send_next()
            time.sleep(max(0, begun + number / rate - time.monotonic()))

    def check_arrived(self, *folders):
        """A system that loses events must not look cheap."""
        def arrived():
            files = [path for folder in folders for path in folder.rglob("*") if path.is_file() and not path.is_symlink()]
            return len({number for path in files for number in re.findall(rb'"n(\d{7})', path.read_bytes())})
        wait_until(lambda: arrived() == self.sent, 400, lambda: f"{arrived()} of {self.sent} events have arrived", step=1)


def publisher(qos):
    client = Session(MQTT_PORT, "cooler-17", clean=True)
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if qos == 0:
        return lambda payload: client.send_publish(TOPIC, payload)
    return lambda payload: client.publish(TOPIC, payload, qos)


def devices(count):
    """Devices that take turns to publish with QoS 1. None waits for its PUBACK."""
    clients = [Session(MQTT_PORT, f"cooler-{number}", clean=True) for number in range(100, 100 + count)]
    for client in clients:
        client.socket.setblocking(False)
    turns = itertools.cycle(clients)

    def send(payload):
        client = next(turns)
        with contextlib.suppress(BlockingIOError):
            client.socket.recv(65536)
        client.send(wire.publish(client.v, TOPIC, payload, 1, client.new_id() % 65535 + 1))
    return send


def waiting_devices(count):
    """Devices that take turns, and wait for each PUBACK. The row fails if one is 20 messages behind its turns."""
    def publish(client, due):
        while True:
            client.publish(TOPIC, due.get(), 1)
    queues = [queue.Queue(20) for _ in range(count)]
    for number, due in enumerate(queues):
        threading.Thread(target=publish, args=(Session(MQTT_PORT, f"cooler-{100 + number}", clean=True), due),
                         daemon=True).start()
    turns = itertools.cycle(queues)
    return lambda payload: next(turns).put_nowait(payload)


def syslog_sender():
    sender = socket.socket(type=socket.SOCK_DGRAM)
    return lambda payload: sender.sendto(b"<14>Jan  1 00:00:00 cooler app: " + payload, ("127.0.0.1", SYSLOG_PORT))


def appender(path):
    path.parent.mkdir(exist_ok=True)

    def append(payload):
        with open(path, "ab") as file:
            file.write(payload + b"\n")
    return append


class Examples:
    """Nodes with the files of config/. Only names, paths and addresses differ, and what a row adds."""

    def __init__(self, rig, folder):
        self.rig, self.folder, self.pki = rig, folder, Pki(rig.net, "pki")

    def node(self, role, name, to=(), disk=None, **more):
        tables = tomllib.loads((self.folder / f"{role}.toml").read_text())
        root = disk.path if disk else self.rig.net.folder / name
        inside = tables["receiver"]["dir"].startswith(tables["node"]["data_dir"] + "/")  # decides the number of syncs
        tables["node"].update(name=name, data_dir=root / "data")
        tables["tls"] = self.pki.issue(name, "--ip", DATACENTER)
        tables["receiver"]["dir"] = root / ("data/events" if inside else "events")
        if role == "edge":
            tables["agent"].update(dir=root / "in", mode="spool")
            tables["receiver"]["link"] = None
        else:
            tables["receiver"]["link"] = f"{DATACENTER}:{self.rig.net.ports.take()}"
            for listener in tables.get("listener", []):
                listener["bind"] = f"127.0.0.1:{self.rig.net.ports.take()}"
        for upstream in tables.get("upstream", []):
            upstream["addresses"] = [one.link for one in to]
        return self.rig.net.node(name, **tables, **more)

    def start_far(self, *nodes):
        with self.rig.datacenter():
            for node in nodes:
                node.start()


def mosquitto_bridge(rig, name=DATACENTER):
    """Starts both brokers with mutual TLS. `name` is that of the far certificate. Returns the folder of a far subscriber."""
    pki, folder = Pki(rig.net, "pki"), rig.net.folder
    far, near = pki.issue("far", "--ip", name), pki.issue("near")
    (folder / "out").mkdir()
    with rig.datacenter():
        mosquitto(rig.stack, folder / "far", f"listener {MQTT_PORT} 127.0.0.1\nlistener {TLS_PORT} {DATACENTER}\n"
                  f"cafile {far['ca']}\ncertfile {far['cert']}\nkeyfile {far['key']}\n"
                  "require_certificate true").wait_port(MQTT_PORT)
        Server(rig.stack, folder / "out/messages", ["mosquitto_sub", "-h", "127.0.0.1", "-t", TOPIC])
    mosquitto(rig.stack, folder / "near", f"listener {MQTT_PORT} 127.0.0.1\n"
              f"connection far\naddress {DATACENTER}:{TLS_PORT}\ntopic sensors/# out 1\n"
              f"bridge_cafile {near['ca']}\nbridge_certfile {near['cert']}\nbridge_keyfile {near['key']}").wait_port(MQTT_PORT)
    time.sleep(2)  # for the bridge and the subscriber
    return folder / "out"


def rsyslog(rig, disk, sync):
    """Starts a forwarder with a disk queue, and its receiver. Returns the receiver's folder."""
    folder = rig.net.folder

    def start(name, text):
        (folder / f"{name}.conf").write_text(f'global(workDirectory="{disk.path}" net.enableDNS="off")\nmodule(load="imtcp")\n'
                                             f'{text}\ninput(type="imtcp" port="{SYSLOG_PORT}")\n')
        command = [find("rsyslogd", "BENCH_RSYSLOG"), "-n", "-f", folder / f"{name}.conf", "-i", folder / f"{name}.pid"]
        Server(rig.stack, folder / f"{name}.log", command).wait_port(SYSLOG_PORT)

    with rig.datacenter():
        start("far", f'action(type="omfile" file="{folder}/out/lines")')
    synced = 'queue.syncQueueFiles="on" queue.checkpointInterval="1"' if sync else ""
    start("near", f'module(load="imudp")\ninput(type="imudp" address="127.0.0.1" port="{SYSLOG_PORT}")\n'
          f'action(type="omfwd" protocol="tcp" target="{DATACENTER}" port="{SYSLOG_PORT}" '
          f'queue.type="Disk" queue.filename="queue" {synced})')
    return folder / "out"
