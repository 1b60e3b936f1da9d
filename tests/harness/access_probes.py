"""Credentials of each kind, and what a node lets their holders do. A right is a tuple (holder, action, subject)."""
import collections
import contextlib
import http.client
import subprocess

from harness import transports, wire
from harness.api import Api
from harness.client import Client, Closed
from harness.waiting import patience

TOPICS = ("meters/ann/power", "meters/bob/power", "open/news")
ACTIONS = ("publish", "subscribe")
# `name` is the user name that the rules and bans see. `context` is for TLS, `origin` that of a web page.
Login = collections.namedtuple("Login", "listener name user password context origin", defaults=[None] * 5)


def port_of(node, table, name):
    (row,) = [row for row in node.tables[table] if row.get("name") == name]
    return int(row["bind"].rsplit(":", 1)[1])


def open_page(port, origin):
    """Opens a WebSocket as a browser does for a page of that origin."""
    stream = transports.open_tcp(port)
    stream.sendall(transports.UPGRADE.replace(b"Host: gw\r\n", f"Host: 127.0.0.1:{port}\r\nOrigin: {origin}\r\n".encode()))
    head = b""
    while not head.endswith(b"\r\n\r\n") and (more := stream.recv(1)):
        head += more
    if not head.startswith(b"HTTP/1.1 101 "):
        stream.close()
        raise Closed(head)
    return transports.WebSocketBytes(stream)


def log_in(node, client_id, login):
    """Returns the connected client, or None if the node refuses it."""
    port, client = port_of(node, "listener", login.listener), None
    try:
        stream = (open_page(port, login.origin) if login.origin else
                  transports.open_tls(port, login.context) if login.context else None)
        client = Client(port, 5, stream=stream)
        transports.send_all(client.socket, wire.connect(5, client_id, user=login.user, password=login.password))
        if client.receive().reason == 0:
            return client
    except (ConnectionRefusedError, TimeoutError):
        raise
    except (Closed, OSError):
        pass
    if client:
        client.drop()
    return None


def granted(client, packet):
    """Returns whether the broker accepts a PUBLISH or a SUBSCRIBE. Raises Closed if it has ended the connection."""
    transports.send_all(client.socket, packet)
    while (answer := client.receive()).type == "publish":
        pass
    if answer.type == "disconnect":
        raise Closed(answer)
    return (answer.reasons[0] if answer.type == "suback" else answer.reason) < 0x80


def mqtt_rights(holder, client):
    out = set()
    try:
        for topic in TOPICS:
            if granted(client, wire.publish(5, topic, b"probe", 1, client.new_id())):
                out.add((holder, "publish", topic))
            if granted(client, wire.subscribe(5, [(topic, 0)], client.new_id())):
                out.add((holder, "subscribe", topic))
    except TimeoutError:
        raise
    except (Closed, OSError):
        return out
    return out | {(holder, "connect", "")}


def psk_rights(node, holder, key):
    """Python cannot use pre-shared keys, so Mosquitto's client publishes."""
    def accepted(topic):
        done = subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(port_of(node, "listener", "psk")), "-V", "5",
                               "-q", "1", "-i", holder, "--psk", key, "--psk-identity", holder, "-t", topic, "-m", "probe"],
                              capture_output=True, text=True, timeout=patience(30))
        return done.returncode == 0 and "Not authorized" not in done.stdout + done.stderr
    return {(holder, "publish", topic) for topic in TOPICS if accepted(topic)}


def input_rights(node, holder, secret):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port_of(node, "input", "in"), timeout=patience(30))) as to:
        to.request("POST", "/events/local_input", b"probe\n", {"Authorization": f"Bearer {secret}"} if secret else {})
        status = to.getresponse().status
    assert status in (200, 401, 403), status
    return {(holder, "send", "")} if status == 200 else set()


def api_rights(node, holder, key):
    """The change ends a ban that does not exist, so only its status shows the right."""
    api = Api(int(node.tables["api"]["bind"].rsplit(":", 1)[1]), key)
    asked = {"read": api.ask("GET", "/api/v5/banned"), "change": api.ask("DELETE", "/api/v5/banned/clientid/nobody")}
    return {(holder, action, "") for action, (status, _) in asked.items() if status not in (401, 403, 429)}
