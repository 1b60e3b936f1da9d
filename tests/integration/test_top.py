"""`posthouse top` in a terminal of 80x24: a link that is down, and the state of the terminal afterwards."""
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import time

from harness.waiting import patience, wait_until
from harness.writers import append

COLUMNS, ROWS = 80, 24


class Terminal:
    """A pseudo-terminal with a program in it."""

    def __init__(self, *command):
        self.end, terminal = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
        self.before = termios.tcgetattr(terminal)
        self.terminal = terminal
        self.process = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True,
                                        env={**os.environ, "TERM": "xterm"})
        self.output = b""

    def read(self):
        """Reads what there is."""
        while select.select([self.end], [], [], 0)[0]:
            self.output += os.read(self.end, 65536)
        return self.output.decode()

    def frames(self):
        """The lines of each complete frame, without control sequences."""
        return [re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", frame).replace("\r", "").split("\n")
                for frame in re.findall(r"\x1b\[H(.*?)\x1b\[J", self.read(), re.S)]

    def key(self, key):
        os.write(self.end, key)

    def wait(self):
        """The exit code. The program must not block on output that nobody reads."""
        deadline = time.monotonic() + patience(20)
        while self.process.poll() is None and time.monotonic() < deadline:
            self.read()
            time.sleep(0.02)
        assert self.process.poll() is not None, "it does not end"
        return self.process.returncode

    def restored(self):
        text = self.read()
        return (termios.tcgetattr(self.terminal) == self.before and text.endswith("\x1b[?25h\x1b[?1049l")
                and text.count("\x1b[?1049h") == text.count("\x1b[?1049l"))


def test_a_link_that_is_down_and_the_way_out(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    edge.start()
    append(edge.source_dir / "clicks/1.log", b"x" * 2000 + b"\n")
    wait_until(edge.waiting, 10, edge.status)
    top = [str(edge.program), "top", "--interval", "200ms", "-c", str(edge.config_path)]

    view = Terminal(*top)
    wait_until(lambda: any("refused" in line for frame in view.frames() for line in frame), 20, view.read)
    for frame in view.frames():
        assert len(frame) <= ROWS and all(len(line) <= COLUMNS for line in frame), frame
    last = "\n".join(view.frames()[-1])
    assert "edge  site edge" in last and far.link in last and re.search(r"^all +next +2\.0 KiB", last, re.M), last
    assert termios.tcgetattr(view.terminal) != view.before
    view.key(b"q")
    assert view.wait() == 0 and view.restored(), view.read()[-200:]

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        view = Terminal(*top)
        wait_until(view.frames, 20, view.read)
        view.process.send_signal(number)
        assert view.wait() == -number and view.restored(), (number, view.read()[-200:])

    edge.stop()
    view = Terminal(*top)
    wait_until(lambda: any("no answer from the node" in line for frame in view.frames() for line in frame), 20, view.read)
    edge.start()
    wait_until(lambda: "edge  site edge" in view.frames()[-1][0], 20, view.read)
    view.key(b"q")
    assert view.wait() == 0
    edge.stop()


def test_one_frame_without_a_terminal(net):
    node = net.node("one", listener=True)
    node.start()
    for more in (["--once"], []):
        done = node.command("top", *more, "-c", str(node.config_path))
        assert done.returncode == 0 and done.stdout.startswith("one  site one") and "\x1b" not in done.stdout, done
        assert "mqtt 0/s in" in done.stdout
    node.stop()
    assert node.command("top", "-c", str(node.config_path)).returncode == 1
