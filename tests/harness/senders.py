"""Nodes with an [[input]], and senders of lines."""
import collections
import contextlib
import http.client
import json
import signal
import socket

from harness import readers
from harness.waiting import patience, wait_until

Reply = collections.namedtuple("Reply", "status body headers")
TO_FILES = [{"name": "all", "to": ["files"]}]


def input_node(net, protocol, *, name="gw", routes=None, receiver=None, tables=None, **keys):
    """Returns a node that is not started, with the input "in". Its default route leads to its files."""
    table = {"name": "in", "protocol": protocol, "bind": f"127.0.0.1:{net.ports.take()}", **keys}
    return net.node(name, receiver={"link": None, **(receiver or {})}, routes=routes or TO_FILES, input=[table], **(tables or {}))


def port_of(node, index=0):
    return int(node.tables["input"][index]["bind"].rsplit(":", 1)[1])


def numbers(node):
    return node.request("GET", "/status").document["inputs"][0]


def wait_number(node, key, value, seconds=30):
    wait_until(lambda: numbers(node)[key] == value, seconds, lambda: f"{key} is not {value}: {numbers(node)}")


def stored(node, category, count):
    """Returns the lines of a category when the input has stored `count` lines in all."""
    wait_number(node, "stored", count)
    return readers.lines(node.events_dir, category)


def check_audit(node):
    done = node.command("audit", "--json", "-c", str(node.config_path))
    report = json.loads(done.stdout)
    assert report["sound"] and {row["difference"] for row in report["inputs"]} == {0}, done
    assert (done.returncode == 0) == report["complete"], done


def reload(node):
    """Applies node.tables, and returns the error of the reload or None."""
    def report():
        return node.request("GET", "/status").document["configuration"]
    before = report()["reloads"]
    node.write_config()
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: report()["reloads"] > before, 30, "the reload")
    return report()["error"] or None


def connect(node, source="127.0.0.1"):
    return socket.create_connection(("127.0.0.1", port_of(node)), patience(30), (source, 0))


def post(node, path, body, headers=None, method="POST", index=0):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(node, index), timeout=patience(30))) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return Reply(response.status, response.read(), response.headers)
