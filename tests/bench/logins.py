"""tools/dev bench logins: a reconnect storm after a restart, with generated secrets and with passwords."""
import argparse
import base64
import concurrent.futures
import hashlib
import os
import pathlib
import resource
import time

from harness.client import Client
from harness.node import Node
from harness.tables import IMPORT, change
from servers import cpu_seconds, fresh_net

TREE = pathlib.Path(__file__).resolve().parents[2]
ITERATIONS = 100_000


def password_user(name: str, password: str) -> dict[str, str]:
    salt = os.urandom(16)
    parts = salt, hashlib.pbkdf2_hmac("sha512", password.encode(), salt, ITERATIONS)
    return {"user_id": name, "password_hash": f"$7${ITERATIONS}$" + "$".join(base64.b64encode(part).decode() for part in parts)}


def storm(title: str, node: Node, logins: list[list[str]]) -> None:
    def log_in(login: list[str]) -> Client:
        return Client(node.mqtt_port, 5).connect(user=login[0], password=login[1])
    node.stop()
    node.start()
    began, cpu = time.monotonic(), cpu_seconds([node.pid])
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        clients = list(pool.map(log_in, logins))
    cpu = cpu_seconds([node.pid]) - cpu
    print(f"  {title:20} {len(clients):6} logins in {time.monotonic() - began:5.1f} s, "
          f"{cpu / len(clients) * 1000:7.2f} ms of CPU each")
    for client in clients:
        client.drop()


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev bench logins", description=__doc__)
    parser.add_argument("--program", default=TREE / "build/release/posthouse")
    parser.add_argument("--devices", type=int, default=10_000, help="with generated secrets; 0 for a release without them")
    parser.add_argument("--passwords", type=int, default=50)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    with fresh_net(options.program, "logins") as net:
        node = net.node("broker", listener=True).start()
        people = [[f"person-{number}", os.urandom(6).hex()] for number in range(options.passwords)]
        change(node, "POST", IMPORT, {"users": [password_user(*person) for person in people]})
        storm("passwords", node, people)
        storm("one shared password", node, people[:1] * 1000)
        if options.devices:
            names = [f"device-{number}" for number in range(options.devices)]
            made = node.command("users", "generate", "-c", node.config_path, *names, seconds=600)
            assert made.returncode == 0, made.stderr
            storm("generated secrets", node, [line.split(":") for line in made.stdout.splitlines()])


if __name__ == "__main__":
    main()
