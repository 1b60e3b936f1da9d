"""Changes of the settings of edge, relay and receiver that need no restart."""
import signal

from harness.waiting import wait_until

EDGE = [
    {"agent": {"rotate_age": "2s"}},
    {"agent": {"category": [{"match": ["other"], "mode": "tail"}]}},
    {"upstream": {"window_max": "1MiB", "request_timeout": "20s"}},
    {"upstream+": {"name": "spare", "addresses": ["127.0.0.1:9"]}},
    {"route+": {"name": "first", "categories": ["nothing"], "to": ["next"]}},
    {"route": {"topics": ["m/#", "other/#"]}},
]
RELAY = [
    {"receiver": {"memory_max": "16MiB", "connections_max": 100}},
    {"upstream": {"compress": "none"}},
    {"route": {"spool": {"size_max": "1GiB"}}},
    {"route+": {"name": "first", "categories": ["nothing"], "to": ["far"]}},
]
FAR = [
    {"receiver": {"retain_age": "30d", "quota": "100GiB"}},
    {"receiver": {"category": [{"match": ["clicks"], "chunk_max": "1MiB"}]}},
    {"node": {"disk_reserve": "1MiB"}},
]


def changed(tables, change):
    """A copy of the tables with the change: keys of a table or of the first row, or with "+" a further first row."""
    out = dict(tables)
    for name, value in change.items():
        if name.endswith("+"):
            out[name[:-1]] = [value, *out[name[:-1]]]
        elif isinstance(out[name], list):
            out[name] = [{**out[name][0], **value}, *out[name][1:]]
        else:
            out[name] = {**out[name], **value}
    return out


def reload(node, tables):
    before = node.status()["configuration"]["reloads"]
    usual, node.tables = node.tables, tables
    node.write_config()
    node.tables = usual
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: node.status()["configuration"]["reloads"] > before, 60, f"{node.name} reloads {tables}")
    assert not node.status()["configuration"].get("error"), node.status()["configuration"]  # once
