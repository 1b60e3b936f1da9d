"""Virtual machines that reach each other: their Ethernet, and the certificates of one authority."""
import contextlib
import socket
import subprocess
import threading


class Switch(threading.Thread):
    """An Ethernet between the machines. QEMU sends each frame as a datagram on loopback. With `cut`, all frames are lost."""

    def __init__(self):
        super().__init__(daemon=True)
        self.socket, self.machines, self.ending, self.cut = socket.socket(type=socket.SOCK_DGRAM), {}, False, False
        self.socket.bind(("127.0.0.1", 0))
        self.socket.settimeout(1)
        self.start()

    def run(self):
        while not self.ending:
            with contextlib.suppress(OSError):
                frame, sender = self.socket.recvfrom(65536)
                self.machines[frame[6:12]] = sender
                for mac, receiver in self.machines.items():
                    if not self.cut and receiver != sender and (frame[0] & 1 or frame[:6] == mac):
                        self.socket.sendto(frame, receiver)

    def arguments(self, mac):
        return ["-netdev", f"socket,id=cluster,udp=127.0.0.1:{self.socket.getsockname()[1]},localaddr=127.0.0.1:0",
                "-device", f"virtio-net-pci,netdev=cluster,mac={mac},romfile="]


def certificate(path, subject, *options):
    """Uses openssl, because the program of the image does not run on every host."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", subject,
                    "-days", "365", "-keyout", f"{path}.key", "-out", f"{path}.crt", *options], check=True, capture_output=True)


def node_files(authority, name, configuration, mac, address, key):
    """Returns the files for the FAT partition of one machine. `authority` is the folder of ca.crt and ca.key."""
    folder = authority / name
    folder.mkdir()
    certificate(folder / "node", f"/O=posthouse/OU=node/CN={name}", "-CA", authority / "ca.crt", "-CAkey", authority / "ca.key",
                "-addext", f"subjectAltName=DNS:{name},IP:{address}", "-addext", "basicConstraints=CA:FALSE")
    (folder / "posthouse.toml").write_text(configuration)
    (folder / "cluster.network").write_text(f"[Match]\nMACAddress={mac}\n[Network]\nAddress={address}/24\n")
    (folder / "authorized_keys").write_text(key.with_suffix(".pub").read_text())
    return [authority / "ca.crt", *folder.iterdir()]
