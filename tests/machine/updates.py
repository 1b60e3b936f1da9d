"""A server of update files, and the state of a machine after an update."""
import contextlib
import http.server
import os
import pathlib
import re
import subprocess

from administrator import LIMIT

VERSION = "99.0.0"  # of the fixture `update`
WIRE_MAX = 12e6  # bytes of a small update with another program


class Server(http.server.BaseHTTPRequestHandler):
    """Offers the files of a folder, also ranges of them."""

    protocol_version = "HTTP/1.1"

    def __init__(self, folder, *arguments):
        self.folder = folder
        super().__init__(*arguments)

    def do_GET(self):
        with open(self.folder / pathlib.Path(self.path).name, "rb") as file, contextlib.suppress(ConnectionError):
            size = file.seek(0, os.SEEK_END)
            first, last = self.headers.get("Range", "bytes=0-").removeprefix("bytes=").split("-")
            begin, end = int(first), min(int(last or size) + 1, size)
            self.send_response(206 if "Range" in self.headers else 200)
            self.send_header("Content-Length", str(end - begin))
            self.send_header("Content-Range", f"bytes {begin}-{end - 1}/{size}")
            self.end_headers()
            for position in range(file.seek(begin), end, 1 << 20):
                self.wfile.write(file.read(min(1 << 20, end - position)))

    def log_message(self, *_):
        pass


def running(machine):
    """Returns version and state of the running slot."""
    return re.search(r"^(\S+) +(\S+) +running", machine.run("posthouse image list"), re.M).groups()


def wait_until_good(machine, limit=300):
    def good():
        with contextlib.suppress(OSError, AssertionError):  # while the machine restarts
            return running(machine)[1] == "good"

    machine.wait(good, "the running version is good", machine.seconds() + limit)


def wait_for_slots(admin, *patterns):
    """Waits until each pattern matches a row of `image list`, also over restarts."""
    def listed():
        rows = admin.run("image", "list").stdout
        return all(re.search(f"^{pattern}", rows, re.M) for pattern in patterns)

    admin.machine.wait(listed, f"the slots {patterns}", admin.machine.seconds() + LIMIT)


def install(admin, update):
    with open(update, "rb") as file:
        subprocess.run(admin.unshared("image", "update", "-"), stdin=file, check=True, timeout=2 * LIMIT)
    admin.run("system", "reboot")  # the connection may end before the answer
