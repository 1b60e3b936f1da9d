"""The log lines of the broker's decisions against clients, and the table of their causes."""
import pathlib
import re
import shlex

from harness.waiting import wait_until

BROKER = pathlib.Path(__file__).resolve().parents[2] / "appliance/service/broker"


def causes():
    """Returns the event and the reason of each row of client_causes.h."""
    rows = re.findall(r'case Cause::(\w+):\s+return \{("\w+"|k\w+),\s+"(\w+)"', (BROKER / "client_causes.h").read_text())
    named = {"kRefused": "client_refused", "kClosed": "client_closed"}
    return {cause: (named.get(event, event.strip('"')), reason) for cause, event, reason in rows}


def decisions(node, **wanted):
    """Returns the fields of these lines, with `level` and `event`; only of those that have the wanted values."""
    events, out = {event for event, _ in causes().values()}, []
    for line in node.log().split("\n")[:-1]:
        _, level, event, rest = (line.split(" ", 3) + [""] * 3)[:4]
        if event in events:
            out.append({"level": level, "event": event, **dict(field.split("=", 1) for field in shlex.split(rest))})
    return [line for line in out if wanted.items() <= line.items()]


def wait_decision(node, cause, /, **wanted):
    """Waits for a line of this cause, and returns the first one."""
    event, reason = causes()[cause]
    return wait_until(lambda: decisions(node, **{"event": event, "reason": reason, **wanted}), 20,
                      lambda: f"{cause} with {wanted}:\n{node.log()[-3000:]}")[0]


def address_of(client):
    host, port = client.socket.getsockname()[:2]
    return f"{host}:{port}"
