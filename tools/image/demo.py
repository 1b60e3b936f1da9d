"""Boots an image for a user: ports on loopback, a new SSH key, and the commands to connect."""
import pathlib
import shutil
import subprocess
import tempfile

import machine
import settings_partition

CONFIGURATION = """# Configuration of this virtual machine. Everyone who reaches its port may connect.
[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
PORTS = {22: 2222, 1883: 1883, 3706: 3706}


def port(wanted):
    """The port itself if it is free on loopback, else another one."""
    try:
        with machine.socket.socket() as probe:
            probe.setsockopt(machine.socket.SOL_SOCKET, machine.socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", wanted))
            return wanted
    except OSError:
        return machine.free_port()


def run(image, architecture, memory, size):
    with tempfile.TemporaryDirectory(prefix="posthouse-machine-") as name:
        folder = pathlib.Path(name)
        key, disk = folder / "key", folder / "disk.raw"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "tools/dev image run", "-f", key], check=True)
        subprocess.run(["cp", "--sparse=always", "--reflink=auto", image, disk], check=True)
        subprocess.run(["truncate", "--size", size, disk], check=True)
        (folder / "posthouse.toml").write_text(CONFIGURATION)
        shutil.copyfile(f"{key}.pub", folder / "authorized_keys")
        settings_partition.write(disk, [folder / "posthouse.toml", folder / "authorized_keys"])
        guest = machine.Machine(disk, folder, architecture, {inside: port(outside) for inside, outside in PORTS.items()},
                                accelerate=machine.accelerator(architecture), memory=memory, isolated=False)
        guest.start()
        try:
            print(f"{image.name} starts in QEMU ({guest.accelerate}); the first start takes up to two minutes.", flush=True)
            seconds = guest.wait_for_mqtt(600)
            print(f"""
The broker answers after {seconds:.0f} s.

  mosquitto_sub -h 127.0.0.1 -p {guest.ports[1883]} -t 'hello/#' -v
  mosquitto_pub -h 127.0.0.1 -p {guest.ports[1883]} -t hello/world -m 'it works'
  ssh -i {key} -p {guest.ports[22]} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null admin@127.0.0.1 status

Port of links: {guest.ports[3706]}. Console: {guest.log}
Ctrl+C ends the machine and deletes its disk.""", flush=True)
            guest.process.wait()
        except KeyboardInterrupt:
            print()
        finally:
            guest.power_cut()
