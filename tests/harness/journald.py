"""A real journald, in a mount namespace of its own."""
import ctypes
import fcntl
import os
import pathlib
import shutil
import socket
import subprocess

from harness.waiting import wait_until

JOURNALD = pathlib.Path("/usr/lib/systemd/systemd-journald")
NEEDS = "needs root and journald"
DATAGRAM_MAX = 100_000
# From Linux's headers. A Python that was built for an old C library, as conda-forge's is, lacks them and os.memfd_create().
MFD_ALLOW_SEALING, F_ADD_SEALS = 2, 1033
ALL_SEALS = 0xF  # against writes, growth, shrinking and further seals


def available():
    return os.geteuid() == 0 and JOURNALD.exists() and shutil.which("logger")


class Journald:
    """It logs to a private /run. Audit messages and the kernel's log, which are the machine's, are not touched."""

    def __init__(self, folder):
        config = folder / "journald.conf"
        config.write_text("[Journal]\nStorage=volatile\nAudit=\nReadKMsg=no\nRateLimitBurst=0\n")
        start = ("mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/journal /run/log/journal"
                 f" && mount --bind {config} /etc/systemd/journald.conf && exec {JOURNALD}")
        self.process = subprocess.Popen(["unshare", "--mount", "--propagation", "private", "sh", "-c", start],
                                        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.run = pathlib.Path(f"/proc/{self.process.pid}/root") / "run"
        self.journal = self.run / "log/journal"
        wait_until(lambda: (self.run / "systemd/journal/dev-log").exists() and list(self.journal.glob("*/*.journal")), 20)
        # journalctl cannot follow a journal that has no entry yet.
        wait_until(lambda: subprocess.run(["journalctl", "-q", "-n1", "-D", self.journal], capture_output=True).stdout, 20)

    def log(self, text):
        subprocess.run(["logger", "--socket", self.run / "systemd/journal/dev-log", "--tag", "test", text], check=True,
                       timeout=10)

    def send(self, identifier, lines):
        """Uses the native protocol, in which a large entry travels as a sealed file."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.connect(str(self.run / "systemd/journal/socket"))
            for line in lines:
                entry = f"SYSLOG_IDENTIFIER={identifier}\nMESSAGE={line}\n".encode(errors="surrogateescape")
                if len(entry) <= DATAGRAM_MAX:
                    sender.send(entry)
                    continue
                with open(ctypes.CDLL(None).memfd_create(b"entry", MFD_ALLOW_SEALING), "wb", buffering=0) as file:
                    file.write(entry)
                    fcntl.fcntl(file, F_ADD_SEALS, ALL_SEALS)
                    socket.send_fds(sender, [], [file.fileno()])

    def close(self):
        self.process.kill()
        self.process.wait()
