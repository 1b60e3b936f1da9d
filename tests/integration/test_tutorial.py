"""Runs docs/tutorial.md as an unprivileged user in its own network namespace, and compares each output with the page."""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile

import pytest

from harness.recipes import shows
from harness.waiting import patience, wait_until

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/tutorial.md"
USER = 65534
END = "end of the command: "
# These commands store no event, so the test repeats them where a reader would wait a moment.
QUERY = re.compile(r"posthouse (selftest|status|audit|events read) ")
# Times, and the size of a single record, which depends on its encoding.
VARYING = re.compile(r"(\d+ min )?[\d.]+ (ms|s|min|B)\b")


def steps():
    """Yields each command with the output that the page shows."""
    for language, block in re.findall(r"^```(\w+)\n(.*?)^```$", PAGE.read_text(), re.M | re.S):
        if language == "sh":
            yield block, ""
        else:
            for step in re.split(r"^\$ ", block, flags=re.M)[1:]:
                yield step.split("\n", 1)


class Terminal:
    def __init__(self, folder):
        self.output = ""
        self.shell = subprocess.Popen(
            ["timeout", str(patience(300)), "unshare", "--net", "sh", "-ec",
             f"ip link set lo up; exec setpriv --reuid {USER} --regid {USER} --clear-groups bash"],
            cwd=folder, env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"}, text=True, start_new_session=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def prints(self, command, shown):
        """Returns whether the command succeeds with the output `shown`."""
        print(f"{command}\necho {END}$?", file=self.shell.stdin, flush=True)
        self.output = ""
        for line in self.shell.stdout:
            if line.startswith(END):
                return line == f"{END}0\n" and shows(shown, self.output, VARYING)
            self.output += line
        raise AssertionError(f"the shell has ended during {command}")

    def close(self):
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.communicate()


@pytest.fixture
def terminal(program):
    if os.geteuid() != 0:
        pytest.skip("needs root, for the namespaces of the machines")
    with tempfile.TemporaryDirectory() as folder:  # only root can enter tmp_path
        os.chown(folder, USER, USER)
        shutil.copy(program, f"{folder}/posthouse")
        opened = Terminal(folder)
        yield opened
        opened.close()


def test_each_command_prints_the_output_on_the_page(terminal):
    commands = list(steps())
    assert len(commands) > 20
    for command, shown in commands:
        if QUERY.match(command):
            wait_until(lambda command=command, shown=shown: terminal.prints(command, shown), 60,
                       lambda command=command: f"{command}\n{terminal.output}", step=0.3)
        else:
            assert terminal.prints(command, shown), f"{command}\n{terminal.output}"
        if killed := re.fullmatch(r"kill (?:-9 )?(.*)", command):
            terminal.prints(f"wait {killed[1]}", "")
