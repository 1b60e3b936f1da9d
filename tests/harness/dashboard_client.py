"""Requests to the API as the dashboard sends them: with a cookie, its CSRF token, and an Origin."""
import contextlib
import http.client
import json
import re
import ssl
import subprocess

from harness.waiting import patience, wait_until

SECONDS = 60
PASSWORD = "correct zebra"


def setup_code(node):
    found = re.search(r"setup code: (\S+)", node.command("status", "-c", str(node.config_path)).stdout)
    return found and found[1]


def accounts(node, *arguments, password=PASSWORD):
    """Runs a verb of `posthouse accounts`."""
    return subprocess.run([node.program, "accounts", *arguments, "-c", node.config_path], input=password, text=True,
                          capture_output=True, timeout=patience(SECONDS))


def add_account(node, name="admin", role="administrator"):
    """Repeats the verb, because a busy cluster may have no quorum for a moment."""
    def added():
        done = accounts(node, "add", name, "--role", role)
        return done.returncode == 0 or "already exists" in done.stderr
    wait_until(added, SECONDS, f"account {name}", step=0.5)


class Browser:
    def __init__(self, node, source=None, session=None):
        """`source`: its own address. `session`: another browser, whose cookie it has."""
        self.address, self.source = node.tables["api"]["bind"], source and (source, 0)
        self.context = "tls" in node.tables and ssl.create_default_context(cafile=node.tables["tls"]["ca"])
        self.headers = {**(session.headers if session else {}), "Origin": f"http{'s' if self.context else ''}://{self.address}"}
        self.fields = None  # of the last response

    def send(self, method, path, body=None, **headers):
        """Returns the connection. A path without a leading slash is below /api/v5. A header that is None is left out."""
        options = {"timeout": patience(SECONDS), "source_address": self.source}
        connection = (http.client.HTTPSConnection(self.address, context=self.context, **options) if self.context
                      else http.client.HTTPConnection(self.address, **options))
        headers = {**self.headers, **{name.replace("_", "-"): value for name, value in headers.items()}}
        connection.request(method, path if path.startswith("/") else "/api/v5/" + path, body and json.dumps(body).encode(),
                           {name: value for name, value in headers.items() if value is not None})
        return connection

    def ask(self, *request, **headers):
        """Returns the status, and the JSON document or the bytes."""
        with contextlib.closing(self.send(*request, **headers)) as connection:
            response = connection.getresponse()
            self.fields, body = response.headers, response.read()
        return response.status, json.loads(body) if self.fields["Content-Type"] == "application/json" else body

    def code(self, *request, **headers):
        """Returns the code of an error, otherwise the status."""
        status, document = self.ask(*request, **headers)
        return document["code"] if status >= 400 else status

    def get(self, path):
        status, document = self.ask("GET", path)
        assert status == 200, (path, status, document)
        return document

    def log_in(self, name="admin", password=PASSWORD, code=None):
        status, session = self.ask("POST", "dashboard/setup" if code else "dashboard/login",
                                   {"username": name, "password": password, "code": code})
        assert status == 200, session
        self.headers.update({"Cookie": self.fields["Set-Cookie"].split(";")[0], "X-CSRF-Token": session["csrf_token"]})
        return self

    def logged_in(self):
        """Does not count as use of the session."""
        return {200: True, "UNAUTHORIZED": False}[self.code("GET", "machine", X_Background="1")]

    @contextlib.contextmanager
    def stream(self):
        """Yields a function that returns the data of the next event with a name that meets a condition."""
        def wait_event(name, condition=lambda data: True):
            data = None
            for _ in range(int(4 * patience(SECONDS))):
                line = response.readline()
                assert line, "the stream has ended"
                if line == f"event: {name}\n".encode() and condition(data := json.loads(response.readline()[5:])):
                    return data
            raise AssertionError(f"no such event {name}; the last one: {data}")

        with contextlib.closing(self.send("GET", "dashboard/stream")) as connection, connection.getresponse() as response:
            assert (response.status, response.headers["Content-Type"]) == (200, "text/event-stream")
            yield wait_event


def administrator(node):
    add_account(node)
    return Browser(node).log_in()
