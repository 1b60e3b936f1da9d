"""tools/dev bench backlog: CPU time and peak memory of a broker while one offline session gets a long queue, and drains it."""
import argparse
import contextlib
import pathlib
import subprocess

from servers import cpu_seconds, fresh_net, mosquitto

TREE = pathlib.Path(__file__).resolve().parents[2]


def measure(options: argparse.Namespace, port: int, pid: int) -> str:
    subprocess.run([TREE / f"build/{options.preset}/tests/durable_load", f"127.0.0.1:{port}", "pairs=1", "offline=1", "ms=1",
                    "window=256", f"messages={options.messages}"], check=True, stdout=subprocess.DEVNULL)
    peak_kib = int(pathlib.Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0])
    return f"{cpu_seconds([pid]) / options.messages * 1e6:.1f} us a message, peak memory {peak_kib / 1024:.0f} MiB"


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench backlog", description=__doc__)
    parser.add_argument("--preset", default="release")
    parser.add_argument("--messages", type=int, default=1_000_000)
    options = parser.parse_args()
    with fresh_net(TREE / f"build/{options.preset}/posthouse", "backlog") as net, contextlib.ExitStack() as stack:
        node = net.node("broker", listener=True).start()
        print(f"posthouse: {measure(options, node.mqtt_port, node.pid)}", flush=True)
        node.stop()
        port = net.ports.take()
        text = f"listener {port} 127.0.0.1\nmax_queued_messages 0\nmax_inflight_messages 32\nset_tcp_nodelay true"
        peer = mosquitto(stack, net.folder / "mosquitto", text).wait_port(port)
        print(f"Mosquitto, without a disk: {measure(options, port, peer.pid)}")


if __name__ == "__main__":
    main()
