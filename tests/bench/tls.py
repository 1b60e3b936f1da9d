"""tools/dev bench tls: the CPU time of a link with and without TLS, and of a broker for a client's handshake and CONNECT.

Mosquitto, which uses OpenSSL, runs beside posthouse if it is installed. Certificates have keys of P-256.
"""
import argparse
import functools
import os
import shutil
import ssl
import statistics
import subprocess

import beside
import mqtt
from events import cpu_seconds
from link_cost import TREE, link_cost
from harness import wire
from harness.transports import client_context, open_tcp, read

FOLDER = TREE / "build/bench/tls"
PKI = FOLDER / "pki"


def files_of(name):
    return {"ca": PKI / "ca.crt", "cert": PKI / f"{name}.crt", "key": PKI / f"{name}.key"}


def make_certificates(program, receivers=1):
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    fars = [["issue", PKI, f"far{n}", "--ip", "127.0.0.1"] for n in range(receivers)]
    for verb in (["init", PKI], *fars, ["issue", PKI, "edge"]):
        subprocess.run([program, "pki", *verb], check=True, stdout=subprocess.DEVNULL)


def broker_command(program, mutual, workers):
    files = files_of("far0")
    if os.path.basename(program) == "mosquitto":
        return mqtt.mosquitto(program, f"cafile {files['ca']}\ncertfile {files['cert']}\nkeyfile {files['key']}\n"
                                       f"require_certificate {str(mutual).lower()}\nuser root\n")
    return mqtt.ours(program, workers, {"tls": True, "client_certificate": "required" if mutual else "none"}, tls=files)


def add_handshake_options(options):
    options.add_argument("--handshakes", type=int, default=100)
    options.add_argument("--tls13", action="store_true", help="clients also offer TLS 1.3")


def handshake_cost(asked, mutual, resumed, program, workers=1):
    context = client_context(*files_of("edge").values())
    context.maximum_version = ssl.TLSVersion.TLSv1_3 if asked.tls13 else ssl.TLSVersion.TLSv1_2
    broker = mqtt.Broker("broker", broker_command(program, mutual, workers), FOLDER / "broker", None)

    def connect(session):
        with context.wrap_socket(open_tcp(broker.port), server_hostname="127.0.0.1", session=session) as of:
            of.sendall(wire.connect(4, "c"))
            assert read(of, 4) == wire.connack()
            return of.session if resumed else None

    count = asked.handshakes * (10 if resumed and not asked.tls13 else 1)  # for about the same duration
    try:
        session = connect(None)
        before = cpu_seconds(broker.process)
        for _ in range(count):
            session = connect(session)
        return (cpu_seconds(broker.process) - before) / count * 1e6
    finally:
        broker.end()


def main():
    options = argparse.ArgumentParser(prog="tools/dev bench tls")
    options.add_argument("--lines", type=int, default=1_000_000)
    add_handshake_options(options)
    options.add_argument("--runs", type=int, default=3)
    options.add_argument("--only", default="", help="rows whose name has this in it")
    options.add_argument("--preset", default="release")
    beside.add_option(options)
    asked = options.parse_args()
    program = TREE / f"build/{asked.preset}/posthouse"
    make_certificates(program)
    rows = {"link, plain": lambda build: link_cost(build, asked.lines),
            "link, TLS": lambda build: link_cost(build, asked.lines, tls=files_of)}
    for mutual in (False, True):
        for resumed in (False, True):
            title = f"{'resumed' if resumed else 'full'} handshake{', client certificate' if mutual else ''}"
            rows[title] = functools.partial(handshake_cost, asked, mutual, resumed)
    rows = {title: measure for title, measure in rows.items() if asked.only in title}
    if asked.beside:
        beside.compare(rows, program, asked.beside, asked.runs)
    else:
        peer = shutil.which("mosquitto", path=os.environ["PATH"] + ":/usr/sbin")
        print("| CPU us per line or connection | posthouse | mosquitto |\n| --- | --- | --- |")
        for title, measure in rows.items():
            programs = [program, peer] if peer and "handshake" in title else [program]
            runs = [[measure(each) for each in programs] for _ in range(asked.runs)]
            print(f"| {title} |" + "".join(f" {statistics.median(costs):.2f} |" for costs in zip(*runs)), flush=True)
    shutil.rmtree(FOLDER)


if __name__ == "__main__":
    main()
