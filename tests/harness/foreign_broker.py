"""Mosquitto as the other side of a bridge."""
import subprocess

from harness.waiting import wait_until

WAIT = 60


class Mosquitto:
    def __init__(self, folder, port, settings="", login=()):
        self.port, self.process, self.login = port, None, login
        self.config = folder / f"mosquitto-{port}.conf"
        # Without a limit of messages in flight, subscribers have each message before its publisher has the acknowledgement.
        self.config.write_text(f"allow_anonymous {'false' if login else 'true'}\nmax_inflight_messages 0\n"
                               f"max_queued_messages 0\nuser root\nlistener {port} 127.0.0.1\n{settings}")
        self.start()

    def start(self):
        with open(self.config.with_suffix(".log"), "ab") as log:
            self.process = subprocess.Popen(["mosquitto", "-c", str(self.config)], stdout=log, stderr=log)
        wait_until(lambda: subprocess.run(["mosquitto_pub", "-p", str(self.port), *self.login, "-t", "x", "-n"], check=False,
                                          stderr=subprocess.DEVNULL).returncode == 0, WAIT, "Mosquitto")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def end(self):
        self.process.kill()
        self.process.wait()
