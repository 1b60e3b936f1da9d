"""Reloads a configuration, and reads the settings that the node uses then."""
import http.client
import json
import signal
import tomllib

from harness import toml_text
from harness.node import UnixConnection
from harness.waiting import wait_until


class Api:
    """The API of a node, asked without a process for each request. A reload may change the path of its socket."""

    def __init__(self, node):
        self.paths = [node.tables["api"]["socket"], node.folder / "api2.sock"]

    def get(self, target):
        for path in self.paths * 3:  # the socket may move between two attempts
            try:
                connection = UnixConnection(path)
                connection.request("GET", target)
                return connection.getresponse().read().decode()
            except (OSError, http.client.HTTPException) as error:
                failed = error
        raise failed


def reload(node, tables, api):
    """Applies the tables. Returns the error, if there is one, and the settings that the node uses then."""
    def report():
        return json.loads(api.get("/api/v5/status"))["configuration"]

    before = report()["reloads"]
    node.config_path.write_text(toml_text.document(tables))
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: report()["reloads"] > before, 30, "reload")
    return report().get("error"), tomllib.loads(api.get("/api/v5/configs"))
