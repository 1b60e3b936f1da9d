"""The files and the console of an appliance, for tests of `posthouse system`."""
import os
import pty
import select
import shutil
import subprocess
import time

import pytest

from harness.waiting import patience

NODE = '[[listener]]\nbind = "[::]:1883"\ntls = false\n'
# The image's files lie over those of this machine, and all changes are lost with the namespace.
SETUP = """set -e
mount -t tmpfs tmpfs /run
for place in usr/lib etc var/lib; do
  mkdir -p /run/layers/$place/upper /run/layers/$place/work
  mount -t overlay overlay -o lowerdir=/$place,upperdir=/run/layers/$place/upper,workdir=/run/layers/$place/work /$place
done
mkdir -p /usr/lib/posthouse/settings /var/lib/posthouse-system /etc/posthouse /run/systemd/network
touch /usr/lib/posthouse/appliance
printf '[[listener]]\\nbind = "[::]:1883"\\ntls = false\\n' >/usr/lib/posthouse/settings/posthouse.toml
ip link set lo up
set +e
"""


@pytest.fixture
def appliance(program, tmp_path):
    """Runs shell commands on a machine that looks like the appliance; returns their output."""
    for tool in ("unshare", "nft", "ssh-keygen", "lsblk"):
        if not shutil.which(tool):
            pytest.skip(f"no {tool}")
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/posthouse").symlink_to(program)
    environment = {**os.environ, "PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}

    def command(script):
        return ["unshare", "--net", "--mount", "--uts", "sh", "-c", SETUP + script]

    def run(script):
        done = subprocess.run(command(script), capture_output=True, text=True, timeout=patience(60), env=environment)
        return done.stdout + done.stderr

    if "ready" not in run("echo ready"):
        pytest.skip("needs root, for namespaces and an overlay file system")
    run.command, run.environment = command, environment
    return run


class Terminal:
    """A person at a terminal: reads until a text appears, and writes lines."""

    def __init__(self, command, environment):
        self.pid, self.terminal = pty.fork()
        if self.pid == 0:
            os.execvpe(command[0], command, environment)
        self.text = ""

    def read_until(self, text):
        end = time.monotonic() + patience(30)
        while text not in self.text:
            assert time.monotonic() < end, f"{text!r} did not appear: {self.text}"
            if select.select([self.terminal], [], [], 0.2)[0]:
                try:
                    self.text += os.read(self.terminal, 65536).decode(errors="replace")
                except OSError:  # the other side is closed
                    assert text in self.text, self.text
        before, self.text = self.text.split(text, 1)
        return before

    def write(self, line):
        os.write(self.terminal, line.encode() + b"\n")

    def close(self):
        os.close(self.terminal)
        end = time.monotonic() + patience(20)
        while os.waitpid(self.pid, os.WNOHANG) == (0, 0):
            assert time.monotonic() < end, "the console did not end with its terminal"
            time.sleep(0.05)
