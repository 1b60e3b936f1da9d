"""An administrator of a gateway: SSH as the user admin, whose only command is posthouse."""
import subprocess

FILE = "/etc/posthouse/posthouse.toml"
LIMIT = 900  # seconds for a step on a busy machine without KVM


def create_key(path):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path


class Administrator:
    def __init__(self, machine, key, user="admin"):
        self.machine, self.key, self.user = machine, key, user

    def arguments(self, *words, options=()):
        """Returns the ssh command. The remote side receives the words joined by spaces. Commands of one start of the machine share
        a connection, which is much faster."""
        shared = f"{self.key.parent}/{self.machine.ports[22]}-{self.machine.starts}-{self.user}"
        return ["ssh", "-i", self.key, "-p", str(self.machine.ports[22]), "-o", "StrictHostKeyChecking=no", "-o",
                "UserKnownHostsFile=/dev/null", "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=10", "-o", "BatchMode=yes",
                "-o", "ServerAliveInterval=3", "-o", "ServerAliveCountMax=2", "-o", "ControlMaster=auto", "-o",
                f"ControlPath={shared}", "-o", "ControlPersist=10", *options, f"{self.user}@127.0.0.1", *words]

    def run(self, *words, text="", limit=180):
        done = subprocess.run(self.arguments(*words), input=text, capture_output=True, text=True, timeout=limit)
        done.args = words  # the options of ssh would only hide the reason of a failure
        return done

    def must(self, *words, text=""):
        done = self.run(*words, text=text, limit=LIMIT)
        assert done.returncode == 0, done
        return done.stdout

    def unshared(self, *words):
        """Returns the ssh command for a new connection. It has no keepalive, which would wait behind the data of an upload."""
        ssh, *rest = self.arguments(*words)
        return [ssh, "-o", "ControlPath=none", "-o", "ConnectTimeout=120", "-o", "ServerAliveInterval=0", *rest]

    def can_log_in(self):
        done = subprocess.run(self.unshared("version"), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT)
        assert done.returncode == 0 or "Permission denied" in done.stderr, done.stderr
        return done.returncode == 0

    def fingerprint(self):
        return subprocess.run(["ssh-keygen", "-lf", self.key], capture_output=True, text=True, check=True).stdout.split()[1]

    def wait(self, limit=240):
        self.machine.wait(lambda: self.run("version").returncode == 0, "SSH", self.machine.seconds() + limit)
        return self

    def config(self):
        return self.machine.run(f"cat {FILE}") + "\n"
