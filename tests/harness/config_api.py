"""The configuration API of a node, over its Unix socket."""
import contextlib
import json
import tomllib

from harness.node import UnixConnection
from harness.toml_text import document
from harness.waiting import patience


def ask(node, path, body=None):
    """Sends GET, or POST if there is a body. Returns the status and the JSON or TOML document."""
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"], patience(120))) as api:
        api.request("GET" if body is None else "POST", "/api/v5/configs" + path, None if body is None else json.dumps(body))
        response = api.getresponse()
        return response.status, (json.loads if path else tomllib.loads)(response.read().decode())


def answer(node, path, body=None):
    status, result = ask(node, path, body)
    assert status == 200, (path, result)
    return result


def edited(node, limit=None, **tables):
    """Returns the node's configuration with other tables, and with `limit` as broker.inflight_max. None removes a table."""
    whole = {**tomllib.loads(answer(node, "/document")["text"]), **tables}
    if limit is not None:
        whole.setdefault("broker", {})["inflight_max"] = limit
    return document({name: table for name, table in whole.items() if table is not None})


def limit_of(node):
    """Returns the value of broker.inflight_max in use."""
    return answer(node, "")["broker"]["inflight_max"]


def history(node):
    return [row["state"] for row in answer(node, "/history")["data"]]


def alarms(node):
    return {alarm["code"] for alarm in node.status()["alarms"]}
