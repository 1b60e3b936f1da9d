"""A virtual machine that boots an image in QEMU, with ports forwarded to loopback."""
import base64
import contextlib
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import time

import emulated
import translations

FIRMWARE = {
    "x86-64": ("/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"),
    "arm64": ("/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.fd"),
}
# Firmware that enforces Secure Boot and trusts the test key of Debian's package ovmf.
SECURE_FIRMWARE = ("/usr/share/OVMF/OVMF_CODE_4M.secboot.fd", "/usr/share/OVMF/OVMF_VARS_4M.snakeoil.fd")

# The address at which a machine reaches the ports of this machine's loopback that its `servers` lists.
SERVERS = "10.0.2.100"

# CONNECT of MQTT 3.1.1 with the client id "probe" and a clean session.
CONNECT = bytes.fromhex("101100044d5154540402003c000570726f6265")

# A root shell on a virtio port. Only a host can pass the credential with this unit; the image does not contain it.
SHELL_UNIT = """[Unit]
Description=Root shell on a virtio port, for tests
DefaultDependencies=no
BindsTo=dev-virtio\\x2dports-shell.device
After=dev-virtio\\x2dports-shell.device
StartLimitIntervalSec=0
[Service]
ExecStart=/bin/bash --noprofile --norc
StandardInput=file:/dev/virtio-ports/shell
StandardOutput=file:/dev/virtio-ports/shell
StandardError=inherit
Restart=always
RestartSec=500ms
"""
SHELL_WANTED = "[Unit]\nWants=test-shell.service\n"
# On a busy host it can take minutes until the system has found its devices.
SHELL_DEVICE = "[Unit]\nJobRunningTimeoutSec=infinity\n"

# A processor of AMD. On older ones of Intel the kernel isolates its page tables, which costs much time without KVM.
EMULATED = "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+rdrand"


def accelerator(architecture):
    """KVM if the processor itself runs the guest. Under kvm_pvm, a KVM without processor support, OVMF does not start."""
    modules = pathlib.Path("/sys/module")
    native = (modules / "kvm_intel").exists() or (modules / "kvm_amd").exists()
    return "kvm" if native and architecture == "x86-64" and os.access("/dev/kvm", os.R_OK | os.W_OK) else "tcg"


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Machine:
    """One QEMU process at a time over one disk. `folder` receives the firmware's variables and the serial logs.

    `ports` and `datagram_ports` map ports of the machine to those of loopback. An `isolated` machine can connect to nothing but
    the ports in `servers`. `hardware` is an emulated.Hardware."""

    def __init__(self, disk, folder, architecture="x86-64", ports=None, credentials=None, shell=False, secure=False, tpm=False,
                 arguments=(), accelerate="tcg", memory=1024, datagram_ports=None, isolated=True, servers=(),
                 hardware=emulated.Hardware()):
        self.disk, self.folder, self.architecture = pathlib.Path(disk), pathlib.Path(folder), architecture
        self.ports = ports or {1883: free_port(), 8883: free_port(), 22: free_port()}
        self.credentials = dict(credentials or {})
        self.shell, self.secure, self.tpm, self.arguments = shell, secure, tpm, list(arguments)
        self.accelerate, self.memory = accelerate, memory
        self.datagram_ports, self.isolated, self.servers, self.hardware = datagram_ports or {}, isolated, list(servers), hardware
        self.process = self.connection = None
        self.reserved = None  # connection to the shell's port that no command has used yet
        self.starts, self.commands, self.started_at = 0, 0, 0.0
        if shell:
            self.credentials["systemd.extra-unit.test-shell.service"] = SHELL_UNIT
            self.credentials["systemd.unit-dropin.multi-user.target"] = SHELL_WANTED
            self.credentials["systemd.unit-dropin.dev-virtio\\x2dports-shell.device"] = SHELL_DEVICE

    @property
    def log(self):
        return self.folder / f"serial-{self.starts}.log"

    def firmware(self):
        """Returns the arguments of QEMU for the firmware."""
        if self.hardware.u_boot:
            return ["-bios", emulated.U_BOOT]
        code, variables = SECURE_FIRMWARE if self.secure else FIRMWARE[self.architecture]
        own = self.folder / "firmware-variables.fd"
        if not own.exists():
            shutil.copyfile(variables, own)
        return ["-drive", f"if=pflash,unit=0,format=raw,readonly=on,file={code}", "-drive", f"if=pflash,unit=1,format=raw,file={own}"]

    def network(self):
        """Returns the options of QEMU's user network."""
        return ",".join(["user,id=net", f"restrict={'on' if self.isolated else 'off'}",
                         *(f"hostfwd=tcp:127.0.0.1:{host}-:{guest}" for guest, host in self.ports.items()),
                         *(f"hostfwd=udp:127.0.0.1:{host}-:{guest}" for guest, host in self.datagram_ports.items()),
                         *(f"guestfwd=tcp:{SERVERS}:{port}-cmd:socat -lf/dev/null - TCP:127.0.0.1:{port}" for port in self.servers)])

    def command(self):
        if self.architecture == "x86-64":
            machine = "q35,smm=on" if self.secure else self.hardware.controller.board
            processor = "host" if self.accelerate == "kvm" else EMULATED
            command = ["qemu-system-x86_64", "-machine", machine, "-cpu", processor, "-device", "i6300esb", "-action",
                       "watchdog=reset"]
            if self.secure:
                command += ["-global", "driver=cfi.pflash01,property=secure,value=on"]
        else:
            command = ["qemu-system-aarch64", "-machine", "virt,gic-version=3", "-cpu", "cortex-a57"]
        # Devices of the arguments come first, so that the kernel finds other disks before the one that it starts from.
        command += [*self.arguments, "-accel", "tcg,thread=multi" if self.accelerate == "tcg" else self.accelerate, "-smp", "2",
                    "-m", str(self.memory), "-nodefaults", "-display", "none",
                    "-uuid", "8f2c4f0e-2a55-4b3c-9d0b-3c1f0a7e5d11",
                    *self.firmware(), *self.hardware.disk_arguments(self.disk), "-device", "virtio-rng-pci",
                    "-netdev", self.network(), *self.hardware.card_arguments("net"), "-serial", f"file:{self.log}",
                    "-monitor", f"unix:{self.folder}/monitor,server=on,wait=off"]
        if self.accelerate == "tcg":
            command += translations.arguments(self.folder)
        for name, value in self.credentials.items():
            encoded = base64.b64encode(value.encode()).decode()
            command += ["-smbios", f"type=11,value=io.systemd.credential.binary:{name}={encoded}"]
        if self.shell:
            command += ["-device", "virtio-serial-pci", "-chardev",
                        f"socket,id=shell,path={self.folder}/shell,server=on,wait=off",
                        "-device", "virtserialport,chardev=shell,name=shell"]
        if self.tpm:
            device = "tpm-crb" if self.architecture == "x86-64" else "tpm-tis-device"
            command += ["-chardev", f"socket,id=tpm,path={self.folder}/tpm.sock", "-tpmdev", "emulator,id=tpm,chardev=tpm",
                        "-device", f"{device},tpmdev=tpm"]
        return command

    def start(self):
        self.starts += 1
        if self.tpm:
            self.start_tpm()
        self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL)
        self.started_at = time.monotonic()
        if self.accelerate == "tcg":
            events = socket.socket(socket.AF_UNIX)
            self.wait(lambda: events.connect_ex(f"{self.folder}/events") == 0, "the port of the events", 120)
            translations.drop_at_each_reset(events, self.folder)
        if self.shell:
            # Without a connection the shell restarts twice a second, which delays the start of an emulated machine.
            self.reserved = socket.socket(socket.AF_UNIX)
            self.wait(lambda: self.reserved.connect_ex(f"{self.folder}/shell") == 0, "the port of the shell", 120)
        return self

    def start_tpm(self):
        """Starts a TPM 2.0 that keeps its state in the folder. It ends with QEMU."""
        state, control = self.folder / "tpm", self.folder / "tpm.sock"
        state.mkdir(exist_ok=True)
        control.unlink(missing_ok=True)
        subprocess.run(["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={state}", "--ctrl", f"type=unixio,path={control}",
                        "--terminate", "--daemon"], check=True)

    def power_cut(self):
        """Ends the machine at once, as a power cut does."""
        self.disconnect()
        if self.process and self.process.poll() is None:
            self.process.kill()
        if self.process:
            self.process.wait(20)

    def data_bytes(self):
        """Returns the size of the file system on the data partition."""
        return int(self.run("df --block-size=1 --output=size /var").split()[1])

    def boot_id(self):
        """Identifies the current start of the system; empty while the machine has no shell."""
        try:
            return self.run("cat /proc/sys/kernel/random/boot_id", limit=5)
        except (OSError, AssertionError):
            return ""

    def restart(self, limit=300):
        """Restarts the system in order, and returns when the next one has a shell."""
        before = self.boot_id()
        self.connection.sendall(b"systemctl reboot\n")
        self.wait(lambda: self.boot_id() not in ("", before), "a restart", self.seconds() + limit)

    def seconds(self):
        return time.monotonic() - self.started_at

    def serial(self):
        """Text of the serial console since the start of the process, without the control sequences."""
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return re.sub(r"\x1b\[[0-9;?=]*[A-Za-z]|\r", "", text)

    def monitor(self, *commands: str) -> str:
        """Runs commands of QEMU's monitor, and returns their output."""
        answer = b""
        with socket.socket(socket.AF_UNIX) as monitor, contextlib.suppress(OSError):
            monitor.settimeout(2)
            monitor.connect(f"{self.folder}/monitor")
            monitor.sendall("".join(f"{command}\n" for command in commands).encode())
            while part := monitor.recv(65536):
                answer += part
        return answer.decode(errors="replace")

    def processors(self) -> str:
        """Returns the registers and the interrupt state of the processors. They locate a hang that prints nothing."""
        lines = self.monitor("info status", "info registers -a", "x/8i $pc", "info lapic 0", "info lapic 1").splitlines()
        return "\n".join(line for line in lines if "\x1b" not in line and not line.startswith(("FPR", "XMM", "Q")))

    def wait(self, reached, what, limit):
        """Waits until `reached()` returns a true value, and returns it. The error contains the end of the console."""
        while self.seconds() < limit:
            if self.process.poll() is not None:
                raise AssertionError(f"QEMU ended with {self.process.returncode}\n{self.serial()[-3000:]}")
            value = reached()
            if value:
                return value
            time.sleep(0.2)
        raise AssertionError(f"{what}: not within {limit} s after power-on\n{self.serial()[-3000:]}\n{self.processors()}")

    def connack(self, timeout=5):
        """The broker's answer to a CONNECT at port 1883, or else with TLS at the port of a new machine; or nothing."""
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        for port in sorted({1883, 8883} & set(self.ports)):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.ports[port]), timeout=timeout) as raw:
                with unverified.wrap_socket(raw) if port == 8883 else raw as client:
                    client.sendall(CONNECT)
                    if answer := client.recv(4):
                        return answer
        return b""

    def wait_for_mqtt(self, limit=240, attempt=5):
        """Returns the seconds from power-on to the first CONNACK. QEMU accepts connections before the machine has a network, and
        each of them takes `attempt` seconds. The result can be too high by this time."""
        self.wait(lambda: self.connack(attempt)[:1] == b"\x20", "a CONNACK", limit)
        return self.seconds()

    def run(self, command, limit=60, check=True):
        """Runs a command as root in the machine and returns its output; needs shell=True."""
        self.commands += 1
        mark = f"@{self.commands}"
        script = f"printf '\\n{mark}[\\n'; (\n{command}\n) </dev/null 2>&1; printf '\\n{mark}:%d]\\n' $?\n"
        expected = re.compile(rf"\n{mark}\[\n(.*)\n{mark}:(\d+)\]\n".encode(), re.DOTALL)
        answer = b""
        try:
            if not self.connection:
                self.connect(limit)
            self.connection.settimeout(limit)
            self.connection.sendall(script.encode())
            while not (found := expected.search(answer)):
                part = self.connection.recv(65536)
                if not part:
                    raise AssertionError(f"the machine closed its shell during: {command}")
                answer += part
        except (OSError, AssertionError):
            self.disconnect()
            raise
        text, code = found.group(1).decode(errors="replace"), int(found.group(2))
        if check and code:
            raise AssertionError(f"{command}: exit code {code}\n{text}")
        return text.strip()

    def connect(self, limit):
        """Connects to the shell, which ends and starts again while no host is connected. Input that arrives at that moment is lost, so
        an answer has to come first."""
        end = time.monotonic() + limit
        while True:
            self.connection, self.reserved = self.reserved, None
            if not self.connection:
                self.connection = socket.socket(socket.AF_UNIX)
                self.connection.connect(f"{self.folder}/shell")
            self.connection.settimeout(min(5, limit))
            self.connection.sendall(b"echo ready\n")
            with contextlib.suppress(TimeoutError):
                if self.connection.recv(65536):
                    return
            self.disconnect()
            if time.monotonic() >= end:
                raise TimeoutError("the machine has no shell")
            time.sleep(0.2)

    def disconnect(self):
        for connection in filter(None, (self.connection, self.reserved)):
            connection.close()
        self.connection = self.reserved = None
