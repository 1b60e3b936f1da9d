"""One posthouse process under test: its directory, configuration, start and end, and its state as seen from outside."""
import collections
import contextlib
import http.client
import json
import math
import os
import pathlib
import re
import signal
import socket
import stat
import subprocess

from harness.toml_text import document
from harness.waiting import patience, wait_until

READY = "posthouse_ready"
MIB = 1024 * 1024
STOP_SECONDS = 10
REST_SECONDS = 5
Answer = collections.namedtuple("Answer", "status document unreachable")


def binary():
    """The program under test: $POSTHOUSE, else the development build. None if it does not exist."""
    tree = pathlib.Path(__file__).resolve().parents[2]
    path = pathlib.Path(os.environ.get("POSTHOUSE") or tree / "build/dev/posthouse")
    return path if path.exists() else None


def files_below(folder):
    """Yields the path and lstat() of each regular file below the folder. A node may delete some of them meanwhile."""
    for path in folder.rglob("*"):
        try:
            state = path.lstat()
        except FileNotFoundError:
            continue
        if stat.S_ISREG(state.st_mode):
            yield path, state


def bytes_below(folder):
    return sum(state.st_size for _, state in files_below(folder))


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path, timeout=None):
        super().__init__("localhost", timeout=timeout)
        self.path = str(path)

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)
        self.sock.settimeout(self.timeout)


class NoStatus(AssertionError):
    """The node is not reachable, or refuses the request."""


def status_at(path, seconds=5):
    """Returns the status from a Unix socket, with the timeout of `posthouse status --json`. That command costs fifty times
    the CPU, and only adds `schema` and the times as text."""
    try:
        with contextlib.closing(UnixConnection(path, patience(seconds))) as api:
            api.request("GET", "/api/v5/status")
            response = api.getresponse()
            body = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise NoStatus(f"status at {path}: {error!r}") from None
    if response.status != 200:
        raise NoStatus(f"status at {path}: {response.status}, {body}")
    return json.loads(body)


class Ports:
    """Free loopback ports below the kernel's own range: no outgoing connection can take one while its node is down. Each
    test process reserves blocks of them, so tests of several processes can run at the same time."""

    FIRST, BLOCKS, BLOCK = 15000, 85, 200
    reserved = []  # sockets in the abstract namespace, which is that of the ports; the kernel closes them with the process
    unused = []

    def __init__(self, random):
        self.random = random

    def take(self):
        while True:
            if not self.unused:
                self.reserve()
            port = self.unused.pop(self.random.randrange(len(self.unused)))
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    probe.bind(("127.0.0.1", port))
                    return port
                except OSError:
                    continue

    def reserve(self):
        for block in self.random.sample(range(self.BLOCKS), self.BLOCKS):
            holder = socket.socket(socket.AF_UNIX)
            try:
                holder.bind(f"\0posthouse-test-ports-{block}")
            except OSError:
                holder.close()
                continue
            self.reserved.append(holder)
            first = self.FIRST + block * self.BLOCK
            self.unused.extend(range(first, first + self.BLOCK))
            return
        raise AssertionError("no free block of ports")


class Node:
    def __init__(self, program, folder, name, tables, user=None):
        """tables: the configuration; [node] data_dir and [api] socket are filled in."""
        self.program, self.name, self.user = program, name, user
        self.folder = folder / name
        self.folder.mkdir(parents=True, exist_ok=True)
        self.data = self.folder / "data"
        self.log_path = self.folder / "log"
        self.config_path = self.folder / "posthouse.toml"
        self.tables = {
            "node": {"name": name, "site": name, "data_dir": self.data, **tables.get("node", {})},
            "api": {"socket": self.folder / "api.sock", **tables.get("api", {})},
            "log": {"level": "info", **tables.get("log", {})},
            **{key: item for key, item in tables.items() if key not in ("node", "api", "log")},
        }
        if "listener" in self.tables:
            self.tables.setdefault("broker", {})
        for kind in ("agent", "receiver"):
            if self.tables.get(kind, {}).get("dir"):
                pathlib.Path(self.tables[kind]["dir"]).mkdir(parents=True, exist_ok=True)
        self.data.mkdir(exist_ok=True)
        self.process = None
        self.frozen = False
        self.starts = 0
        self.peak_rss = 0
        self.log_from = 0
        self.write_config()
        if user is not None:
            for path in (self.folder, self.data):
                os.chown(path, user, user)

    # --- where things are
    @property
    def source_dir(self):
        return pathlib.Path(self.tables["agent"]["dir"])

    @property
    def events_dir(self):
        return pathlib.Path(self.tables["receiver"]["dir"])

    @property
    def link(self):
        return self.tables["receiver"]["link"]

    @property
    def mqtt_port(self):
        return int(self.tables["listener"][0]["bind"].rsplit(":", 1)[1])

    @property
    def link_port(self):
        return int(self.link.rsplit(":", 1)[1])

    def write_config(self):
        self.config_path.write_text(document(self.tables))

    # --- life
    @property
    def pid(self):
        return self.process.pid

    def launch(self, **environment):
        """Starts the process and does not wait."""
        assert self.process is None, f"{self.name} runs already"
        self.log_from = self.log_path.stat().st_size if self.log_path.exists() else 0
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen([str(self.program), "run", "-c", str(self.config_path)], stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, user=self.user, group=self.user,
                                            env={**os.environ, **environment},
                                            extra_groups=[] if self.user is not None else None)
        self.frozen = False
        self.starts += 1
        return self

    def start(self, seconds=20):
        self.launch()
        return self.wait_ready(seconds)

    def wait_ready(self, seconds=20):
        def ready():
            if self.process.poll() is not None:
                raise AssertionError(f"{self.name} ended with {self.process.returncode} instead of becoming ready:\n"
                                     + self.log()[-3000:])
            return READY in self.log()

        wait_until(ready, seconds, lambda: f"{self.name} is not ready:\n" + self.log()[-3000:])
        return self

    def running(self):
        return self.process is not None and self.process.poll() is None

    def stop(self):
        """An orderly stop, which must take at most STOP_SECONDS and exit 0."""
        self.note_rss()
        self.process.send_signal(signal.SIGTERM)
        wait_until(lambda: self.process.poll() is not None, STOP_SECONDS, lambda: f"{self.name} stops:\n" + self.log()[-3000:])
        code, self.process = self.process.returncode, None
        assert code == 0, f"{self.name} ended with {code}:\n" + self.log()[-3000:]

    def rest(self):
        """Brings the node to rest: it completes the work that waits for a timer, such as a shared sync and its
        acknowledgements (TESTING.md). Events stay in their queues, so its peers may be down.

        Returns False if the node cannot come to rest: it is frozen or not ready, or its disk hangs or is full. A test may
        still kill such a node, so that is no failure, but the test's output has the cause."""
        if self.frozen:
            return False
        body = {"upkeep_only": True, "timeout_seconds": math.ceil(patience(REST_SECONDS))}
        try:
            answer = self.request("POST", "/flush", body, REST_SECONDS)
            if answer.status == 200 and answer.document and answer.document["ok"]:
                return True
        except (OSError, http.client.HTTPException) as error:
            answer = error
        print(f"{self.name} is not at rest: {answer!r}")
        return False

    def kill(self, *, mid_flight=False):
        """Kills the node when it is at rest. A test of a crash passes mid_flight=True: the barrier would write what the test
        expects to be on disk already, and would move the crash to a harmless moment."""
        if not mid_flight:
            self.rest()
        assert self.process.poll() is None, f"{self.name} died by itself ({self.process.returncode}):\n{self.log()[-3000:]}"
        self.note_rss()
        self.process.kill()
        self.process.wait()
        self.process = None

    def freeze(self, *, mid_flight=False):
        """Stops the process until thaw(). `mid_flight`: see kill()."""
        if not mid_flight:
            self.rest()
        self.process.send_signal(signal.SIGSTOP)
        self.frozen = True

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)
        self.frozen = False

    def restart(self):
        self.stop()
        return self.start()

    def end(self):
        """Ends the process in any state, at the end of a test."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    # --- log and status
    def log(self, whole=False):
        """The log since the last start."""
        if not self.log_path.exists():
            return ""
        with open(self.log_path, "rb") as log:
            log.seek(0 if whole else self.log_from)
            return log.read().decode(errors="replace")

    def wait_log(self, pattern, seconds=10):
        return wait_until(lambda: re.search(pattern, self.log()), seconds,
                          lambda: f"{pattern!r} in the log of {self.name}:\n" + self.log()[-3000:])

    def status(self):
        return status_at(self.tables["api"]["socket"])

    def status_or_none(self):
        with contextlib.suppress(NoStatus):
            return self.status()
        return None

    def command(self, *arguments, seconds=30):
        return subprocess.run([str(self.program), *arguments], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, text=True, timeout=patience(seconds))

    def request(self, method, path, body=None, seconds=90):
        """Sends a request for a path below /api/v5 to the Unix socket."""
        with contextlib.closing(UnixConnection(self.tables["api"]["socket"], patience(seconds))) as api:
            api.request(method, "/api/v5" + path, None if body is None else json.dumps(body))
            response = api.getresponse()
            return Answer(response.status, json.loads(response.read() or "null"), response.headers["Posthouse-Unreachable"])

    def route(self, name, target=None):
        """One row of status: the counters of a route and target."""
        rows = [row for row in self.status()["routes"] if row["route"] == name and target in (None, row["target"])]
        assert len(rows) == 1, (self.name, name, target, rows)
        return rows[0]

    def total(self, field):
        return sum(row[field] for row in self.status()["routes"])

    def idle(self):
        """Nothing waits here: every route's target has everything that was read, and everything was read."""
        status = self.status_or_none()
        return status is not None and all(row["queued"] == 0 and row["unread_bytes"] == 0 for row in status["routes"])

    def waiting(self):
        """Whether anything waits for a target here: events that were read, or bytes of files that were not yet."""
        return any(row["queued"] or row["unread_bytes"] for row in self.status()["routes"])

    def flush(self, seconds=5):
        """Does what `posthouse flush` does. Returns False if events still wait, or the node is not reachable."""
        try:
            answer = self.request("POST", "/flush", {"timeout_seconds": math.ceil(patience(seconds))}, seconds + 10)
        except (OSError, http.client.HTTPException):
            return False
        assert answer.status == 200, f"flush at {self.name}: {answer}"
        return answer.document["ok"]

    def wait_idle(self, seconds=30, flush=True):
        """Waits until nothing waits here. Without the flush, a node looks idle before it has noticed its work. A test which
        proves that events move by themselves passes flush=False: a flush would hide a missed notification, timer or retry."""
        wait_until(lambda: (not flush or self.flush()) and self.idle(), seconds,
                   lambda: f"{self.name} is not drained: {json.dumps(self.status_or_none())}\n" + self.log()[-2000:])

    def balanced(self):
        """The accounting of every route adds up."""
        for row in self.status()["routes"]:
            out = row["delivered"] + row["dropped"] + row["dead_lettered"] + row["queued"]
            assert row["in"] == out, f"{self.name}: in != delivered + dropped + dead_lettered + queued: {row}"

    # --- resources
    def note_rss(self):
        """The peak so far of resident memory, in bytes, over all starts."""
        try:
            for line in pathlib.Path(f"/proc/{self.pid}/status").read_text().split("\n"):
                if line.startswith("VmHWM:"):
                    self.peak_rss = max(self.peak_rss, int(line.split()[1]) * 1024)
        except FileNotFoundError:
            pass
        return self.peak_rss

    def spool_bytes(self):
        folder = self.data / "spool"
        return bytes_below(folder) if folder.exists() else 0


def resident(node):
    return int(pathlib.Path(f"/proc/{node.pid}/statm").read_text().split()[1]) * 4096
