"""tools/dev bench sites: MQTT from publishers at one site to subscribers at another, compared with bridges.

QoS 1, 100 bytes, 50 pairs, no TLS. The figure is the CPU time of both servers for each message that a subscriber got.
posthouse syncs at both sites before it acknowledges. Mosquitto and FlashMQ (PATH or BENCH_FLASHMQ) keep the messages in
memory, and have one thread for clients.
"""
import argparse
import contextlib
import functools
import pathlib
import re
import statistics
import subprocess

from harness.client import Session
from harness.pki import Pki
from harness.waiting import wait_until
from servers import Absent, Server, find, fresh_net, mosquitto

TREE = pathlib.Path(__file__).resolve().parents[2]
WARM_UP = 2  # seconds; in the first one of a connection, each message gets a sync of its own


def link(net, stack, workers=1):
    """`workers`: 0 is the default, one for each core."""
    common = {"listener": True, "broker": {"workers": workers}}
    far = net.node("far", receiver={"dir": None}, routes=[{"name": "all", "to": [{"mqtt": "{topic}"}]}], **common).start()
    near = net.node("near", upstreams={"far": [far.link]}, routes=[{"name": "load", "topics": ["load/#"], "to": ["far"]}],
                    **common).start()
    return [(one.mqtt_port, one.pid) for one in (near, far)]


def commands(net, stack):
    """The other direction: from a datacenter to the devices of a gateway. It needs TLS."""
    pki, common = Pki(net, "pki"), {"listener": True, "broker": {"workers": 1}}
    centre = net.node("centre", tls=pki.issue("centre"), routes=[{"name": "all", "to": ["files"]}],
                      receiver={"peer": [{"name": "shop", "commands": ["load/#"], "command_expiry": "1h"}]}, **common).start()
    shop = net.node("shop", tls=pki.issue("shop"), routes=[{"name": "up", "topics": ["up/#"], "to": ["centre"]}],
                    upstreams={"centre": {"addresses": [centre.link], "subscribe": [{"filter": "load/#"}]}}, **common).start()
    wait_until(lambda: centre.status()["receiver"]["command_channels"] == 1, 30, centre.status)
    return [(one.mqtt_port, one.pid) for one in (centre, shop)]


def mosquitto_bridge(net, stack):
    """With its default queue of 1,000 messages, Mosquitto would be measured by how fast it drops them."""
    def start(name, more=""):
        port = net.ports.take()
        text = f"max_queued_messages 0\nset_tcp_nodelay true\nlistener {port} 127.0.0.1\n{more}"
        return port, mosquitto(stack, net.folder / name, text).wait_port(port).pid
    far = start("far")
    return [start("near", f"connection far\naddress 127.0.0.1:{far[0]}\ntopic load/# out 1"), far]


def flashmq_bridge(net, stack):
    """FlashMQ drops the messages beyond its limits for a client, so these hold the whole window of the load."""
    def start(name, more=""):
        port, folder = net.ports.take(), net.folder / name
        folder.mkdir()
        (folder / "conf").write_text(
            f"allow_anonymous true\nthread_count 1\nlog_file {folder}/flashmq.log\nrlimit_nofile 1024\n"
            "max_qos_msg_pending_per_client 65000\nmax_qos_bytes_pending_per_client 64000000\n"
            f"listen {{\n protocol mqtt\n inet_protocol ip4\n inet4_bind_address 127.0.0.1\n port {port}\n"
            f" tcp_nodelay true\n}}\n{more}")
        command = [find("flashmq", "BENCH_FLASHMQ"), "--config-file", folder / "conf"]
        return port, Server(stack, folder / "log", command).wait_port(port).pid
    far = start("far")
    near = start("near", f"bridge {{\n address 127.0.0.1\n port {far[0]}\n protocol_version mqtt5\n tcp_nodelay true\n"
                         " publish load/# 1\n}\n")
    log = net.folder / "near/flashmq.log"  # the bridge connects after a delay, and keeps no message before that
    wait_until(lambda: "connection established" in log.read_text(), 60, log.read_text)
    return [near, far]


def stored_bytes(*pids):
    return sum(int(re.search(r"^write_bytes: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text(), re.M)[1]) for pid in pids)


def measure(asked, system, program, rate):
    with fresh_net(program, "sites") as net, contextlib.ExitStack() as stack:
        (near_port, near_pid), (far_port, far_pid) = system(net, stack)
        probe = Session(far_port, "probe", clean=True)
        probe.subscribe("load/probe", 0)
        Session(near_port, "probe", clean=True).publish("load/probe", b"x", 1)
        probe.message()
        before = stored_bytes(near_pid, far_pid)
        words = subprocess.check_output(
            [asked.load, f"127.0.0.1:{near_port}", "pair", "qos=1", "payload=100", "publishers=50", f"rate={rate}",
             f"seconds={asked.seconds}", f"pid={near_pid}", f"subscribers_port={far_port}", f"subscribers_pid={far_pid}",
             f"end_to_end={int(rate == 0)}", "window=100", f"warmup={WARM_UP * 1000}"],
            text=True).split()
        stored = stored_bytes(near_pid, far_pid) - before
    figures = dict(zip(words[::2], map(float, words[1::2])))
    return {**figures, "stored": stored / (figures["sent_per_s"] * (asked.seconds + WARM_UP))}


def main():
    parser = argparse.ArgumentParser(prog="tools/dev bench sites", description=__doc__)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--beside", metavar="PROGRAM", help="another build of posthouse")
    parser.add_argument("--load", default=TREE / "build/release/tests/mqtt_load")
    parser.add_argument("--rates", type=int, nargs="+", default=[100, 1000, 20_000, 0], help="messages a second; 0: full speed")
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", default="", metavar="REGEX", help="the systems whose names match")
    asked = parser.parse_args()
    systems = {"posthouse": (link, asked.program), "all workers": (functools.partial(link, workers=0), asked.program),
               "commands": (commands, asked.program), "Mosquitto": (mosquitto_bridge, None)}
    try:
        find("flashmq", "BENCH_FLASHMQ")
        systems["FlashMQ"] = (flashmq_bridge, None)
    except Absent as absent:
        print(absent)
    if asked.beside:
        systems["other build"] = (link, asked.beside)
    systems = {name: system for name, system in systems.items() if re.search(asked.only, name)}
    for rate in asked.rates:
        runs = [{name: measure(asked, *system, rate) for name, system in systems.items()} for _ in range(asked.runs)]
        for name in systems:
            median = {key: statistics.median(run[name][key] for run in runs) for key in runs[0][name]}
            print(f"{rate or 'full speed':>10} {name:12} {1e6 / median['per_cpu_second']:7.1f} us of CPU, "
                  f"{median['stored']:6,.0f} bytes stored, "
                  f"{median['delivered_per_s']:7,.0f} of {median['sent_per_s']:7,.0f} a second delivered, "
                  f"p50 {median['p50_us'] / 1000:.1f} ms, p99 {median['p99_us'] / 1000:.1f} ms", flush=True)


if __name__ == "__main__":
    main()
