"""A node as posthouse.service, with its configuration in a directory of its own, for tests of `posthouse config`."""
import json
import subprocess

from harness import mqtt, toml_text
from harness.node import status_at
from harness.unit_runner import UnitRunner
from harness.waiting import patience


class Gateway:
    def __init__(self, program, net, folder):
        self.program, self.net = program, net
        self.directory = folder / "etc"
        self.directory.mkdir(parents=True)
        self.file = self.directory / "posthouse.toml"
        self.tables = {"node": {"name": "gw", "data_dir": folder / "data"}, "api": {"socket": folder / "api.sock"},
                       "listener": [{"name": "plain", "bind": f"127.0.0.1:{net.ports.take()}"}]}
        self.systemd = UnitRunner(folder / "systemd")
        self.environment = self.systemd.install(program, self.file)

    def start(self):
        self.file.write_text(self.text())
        assert self.systemd.restart() == 0, self.systemd.log()
        return self

    def text(self, **tables):
        return toml_text.document({**self.tables, **tables})

    def listener(self):
        """The configuration with another port, which restarts the node."""
        return self.text(listener=[{"name": "plain", "bind": f"127.0.0.1:{self.net.ports.take()}"}])

    def command(self, verb, *arguments, text=None):
        return [str(self.program), "config", verb, "--json", "-c", str(self.file), *arguments]

    def run(self, verb, *arguments, text=""):
        """Returns exit code and document."""
        done = subprocess.run(self.command(verb, *arguments), input=text, capture_output=True, text=True,
                              timeout=patience(90), env=self.environment)
        print(verb, *arguments, "->", done.returncode, done.stdout, done.stderr)
        return done.returncode, json.loads(done.stdout) if done.stdout else {}

    def revisions(self):
        return {row["revision"]: row for row in self.run("history")[1]["data"]}

    def answers(self, text):
        """Connects an MQTT client to the node of this configuration."""
        client = mqtt.Client(int(text.split("127.0.0.1:")[1].split('"')[0]), "probe")
        client.close()
        return True

    def status(self):
        return status_at(self.tables["api"]["socket"])

    def queued(self):
        return sum(row["queued"] for row in self.status()["routes"])

    def idle(self):
        return all(row["queued"] == row["unread_bytes"] == 0 for row in self.status()["routes"])
