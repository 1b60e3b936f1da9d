"""Runs verbs of a program and sends requests to its nodes, and adds the results to a listing."""
import contextlib
import http.client
import json
import os
import random
import re
import subprocess
import threading

from listing import Listing
from harness.net import Net
from harness.node import Ports, UnixConnection
from harness.unit_runner import UnitRunner
from harness.waiting import patience, wait_until

SECONDS = 60
# A busy machine can cause these results in a cluster. They are not the result of a case.
TRANSIENT = re.compile("NO_QUORUM|NODE_UNREACHABLE|is not up|has no quorum|result is partial")
TIMEOUT = "no response within"


class SharedPorts(Ports):
    """Ports for scenarios that run side by side."""

    lock = threading.Lock()

    def take(self):
        with self.lock:
            return super().take()


class Probe:
    def __init__(self, program, folder):
        self.program, self.folder, self.listing = program, folder, Listing()
        self.net = Net(program, folder, random.Random())
        self.net.ports = SharedPorts(self.net.random)
        # The program reaches neither the systemd nor the D-Bus of this machine.
        self.service = UnitRunner(folder / "systemd")
        self.service_config = folder / "service/posthouse.toml"
        os.environ.update(self.service.install(program, self.service_config), DBUS_SYSTEM_BUS_ADDRESS=f"unix:path={folder}/bus")

    def end(self):
        self.net.end()
        self.service.end()

    def has(self, verb):
        return f"verb {verb}" in self.listing

    def run(self, *words, given=""):
        return subprocess.run([self.program, *map(str, words)], input=given, capture_output=True, text=True, cwd=self.folder,
                              timeout=patience(SECONDS))

    def verb(self, config, verb, *arguments, case="", given="", until=lambda done: True):
        """Adds exit code and JSON of a verb, if the program has the verb and its flags. Returns the last document.
        `until`: repeats the verb until its result meets this condition."""
        flags = [word for word in map(str, arguments) if word.startswith("--")]
        if not self.has(verb) or not all(self.has(f"{verb}: flag {flag}") for flag in flags):
            return None
        as_json = self.has(f"{verb}: flag --json")
        words = [*verb.split(), *arguments, *(["-c", config] if config else []), *(["--json"] if as_json else [])]

        def attempt():
            runs.append(self.run(*words, given=given))
            return not TRANSIENT.search(runs[-1].stdout + runs[-1].stderr) and until(runs[-1]) and runs[-1]
        runs = []
        done = wait_until(attempt, SECONDS, lambda: f"a result of {runs[-1]}", step=0.2)
        # After a timeout the verb may have taken effect, so the refusal of its repetition is no result of the case either.
        if done.returncode and (len(runs) > 1 and TRANSIENT.search(runs[-2].stdout + runs[-2].stderr) or TIMEOUT in done.stderr):
            raise AssertionError(f"a node was too slow: {runs[-2:]}")
        prefix, document = f"run {verb}" + (case and f" ({case})"), None
        self.listing.add(f"{prefix}: exit", done.returncode)
        for line in done.stdout.splitlines() if as_json else []:
            self.listing.add_document(prefix, document := json.loads(line))
        return document

    def send(self, node, method, path, body=None, tcp=False, headers=None):
        """Returns the response and its body."""
        connection = (http.client.HTTPConnection(node.tables["api"]["bind"], timeout=patience(SECONDS)) if tcp
                      else UnixConnection(node.tables["api"]["socket"], patience(SECONDS)))
        with contextlib.closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers or {})
            response = connection.getresponse()
            return response, response.read().decode()

    def status(self, node):
        return json.loads(self.send(node, "GET", "/api/v5/status")[1])

    def wait_status(self, node, condition):
        wait_until(lambda: condition(self.status(node)), SECONDS, lambda: f"{self.status(node)}\n{node.log()[-2000:]}", step=0.1)

    def request(self, node, method, path, body=None, case="", fields=True, **options):
        """Adds status, type and JSON of a response, if the node has the route. Returns the document or the text. A path without
        a leading slash is below /api/v5."""
        target = path if path.startswith("/") else "/api/v5/" + path

        def attempt():
            response, text = self.send(node, method, target, body, **options)
            transient = response.headers["Posthouse-Unreachable"] or response.status >= 400 and TRANSIENT.search(text)
            return not transient and (response, text)
        response, text = wait_until(attempt, SECONDS, f"a result of {method} {target}", step=0.2)
        if response.status == 404 and "no such path" in text:
            return None
        prefix = f"http {method} {target}" + (case and f" ({case})")
        self.listing.add(f"{prefix}: status", response.status)
        if not text:
            return None
        media = response.headers.get_content_type()
        self.listing.add(f"{prefix}: type", media)
        if media != "application/json":
            return text
        if fields:
            self.listing.add_document(prefix, json.loads(text))
        return json.loads(text)
