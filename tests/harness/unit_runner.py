"""Replaces systemd in tests of `posthouse config`: programs `systemctl`, `systemd-run` and `journalctl` that run a real
node as posthouse.service and real timers. As with systemd, the started processes do not end with the process that
requested them.

As a program: unit_runner.py FOLDER NAME ARGUMENT... Files in FOLDER: config (path), program (path), pid, log, and
<unit>.timer with the process id of each timer.
"""
import fcntl
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time

START_SECONDS = 60


class UnitRunner:
    def __init__(self, folder):
        self.folder = pathlib.Path(folder)

    # --- for tests
    def install(self, program, config):
        """Creates the programs; returns the environment in which posthouse finds them."""
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "program").write_text(str(program))
        (self.folder / "config").write_text(str(config))
        commands = self.folder / "bin"
        commands.mkdir(exist_ok=True)
        python = os.path.realpath(sys.executable)  # other users may not enter the folder of the virtual environment
        for name in ("systemctl", "systemd-run", "journalctl"):
            path = commands / name
            path.write_text(f"#!/bin/sh\nexec {python} -ES {__file__} {self.folder} {name} \"$@\"\n")
            path.chmod(0o755)
        return {**os.environ, "PATH": f"{commands}:{os.environ['PATH']}"}

    def log(self):
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""

    def timers(self):
        return sorted(path.stem for path in self.folder.glob("*.timer"))

    def wait_jobs(self):
        """Returns when no start or stop of the service is under way."""
        with open(self.folder / "job", "w") as job:
            fcntl.flock(job, fcntl.LOCK_EX)

    def end(self):
        for timer in self.timers():
            self.stop_timer(timer)
        self.wait_jobs()
        self.stop()

    # --- the service
    def pid(self):
        """Process id of the running node, else None."""
        try:
            pid = int((self.folder / "pid").read_text())
            state = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
            return None if state == "Z" else pid
        except (FileNotFoundError, ValueError, ProcessLookupError):
            return None

    def stop(self):
        pid = self.pid()
        if pid is None:
            return
        os.kill(pid, signal.SIGTERM)
        for _ in range(3000):
            if self.pid() is None:
                return
            time.sleep(0.01)
        os.kill(pid, signal.SIGKILL)

    def restart(self):
        """Type=notify: returns 0 when the node has sent READY=1, 1 if it ends before."""
        with open(self.folder / "job", "w") as job:
            fcntl.flock(job, fcntl.LOCK_EX)
            self.stop()
            name = f"\0posthouse-test-notify-{os.getpid()}"
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify, open(self.folder / "log", "ab") as log:
                notify.bind(name)
                notify.settimeout(0.05)
                node = subprocess.Popen([(self.folder / "program").read_text(), "run", "-c", (self.folder / "config").read_text()],
                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                                        env={**os.environ, "NOTIFY_SOCKET": "@" + name[1:]})
                (self.folder / "pid").write_text(str(node.pid))
                until = time.monotonic() + START_SECONDS
                while time.monotonic() < until:
                    try:
                        if b"READY=1" in notify.recv(4096):
                            return 0
                    except TimeoutError:
                        if node.poll() is not None:
                            return 1
                return 1

    def reload(self):
        """Waits for a start that is under way, as systemd does. SIGHUP would end a process that has no handler yet."""
        with open(self.folder / "job", "w") as job:
            fcntl.flock(job, fcntl.LOCK_EX)
            if (pid := self.pid()) is None:
                return 1
            os.kill(pid, signal.SIGHUP)
            return 0

    def stop_timer(self, unit):
        path = self.folder / f"{unit}.timer"
        try:
            pid = int(path.read_text())
            path.unlink()
            os.kill(pid, signal.SIGTERM)
        except (FileNotFoundError, ValueError, ProcessLookupError):
            return 1
        return 0

    def run_later(self, arguments):
        options = dict(one[2:].split("=", 1) for one in arguments if one.startswith("--") and "=" in one)
        unit, seconds = options["unit"], int(options["on-active"].removesuffix("s"))
        command = arguments[next(i for i, one in enumerate(arguments) if not one.startswith("--")):]
        path = self.folder / f"{unit}.timer"
        written, ready = os.pipe()  # not inherited by the command
        if os.fork():
            os.close(ready)
            os.read(written, 1)  # the timer counts from the moment systemd-run returns
            return 0
        os.setsid()
        null = os.open(os.devnull, os.O_RDWR)
        for stream in range(3):
            os.dup2(null, stream)
        path.with_suffix(".new").write_text(str(os.getpid()))
        path.with_suffix(".new").rename(path)
        os.close(ready)
        time.sleep(seconds)
        path.unlink(missing_ok=True)
        os.execv(command[0], command)

    def run(self, name, arguments):
        if name == "systemd-run":
            return self.run_later(arguments)
        if name == "journalctl":
            print("\n".join(self.log().splitlines()[-5:]))
            return 0
        verb, unit = arguments
        if verb == "stop" and unit == "posthouse.service":
            self.stop()
            return 0
        if verb == "stop":
            return self.stop_timer(unit.removesuffix(".timer"))
        assert unit == "posthouse.service", arguments
        if verb == "restart":
            return self.restart()
        assert verb == "reload", arguments
        return self.reload()


if __name__ == "__main__":
    sys.exit(UnitRunner(sys.argv[1]).run(sys.argv[2], sys.argv[3:]))
