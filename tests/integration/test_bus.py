"""The object org.posthouse.Gateway1 on a private D-Bus, with the policy of the package."""
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest

from harness import writers
from harness.waiting import patience, wait_until

POLICY = pathlib.Path(__file__).resolve().parents[2] / "firmware/dbus/org.posthouse.Gateway1.conf"
NAME, PATH = "org.posthouse.Gateway1", "/org/posthouse/Gateway1"

pytestmark = pytest.mark.skipif(not shutil.which("dbus-daemon") or not shutil.which("busctl") or os.geteuid() != 0,
                                reason="needs root, dbus-daemon and busctl")


class Bus:
    """A bus that denies by default what the system's bus denies."""

    def __init__(self, folder):
        folder.chmod(0o755)
        self.socket = folder / "bus"
        self.config = folder / "bus.conf"
        self.config.write_text(f"""<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-Bus Bus Configuration 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig>
  <listen>unix:path={self.socket}</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/><deny own="*"/><deny send_type="method_call"/>
    <allow send_type="signal"/><allow send_requested_reply="true" send_type="method_return"/>
    <allow send_requested_reply="true" send_type="error"/><allow receive_type="method_call"/>
    <allow receive_type="method_return"/><allow receive_type="error"/><allow receive_type="signal"/>
    <allow send_destination="org.freedesktop.DBus"/>
  </policy>
  <include>{POLICY}</include>
</busconfig>
""")
        self.log = open(folder / "bus.log", "wb")
        self.process = None

    @property
    def address(self):
        return f"unix:path={self.socket}"

    def start(self):
        self.process = subprocess.Popen(["dbus-daemon", f"--config-file={self.config}", "--nofork"], stdout=self.log, stderr=self.log)
        wait_until(self.socket.exists, 20)
        return self

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
        self.socket.unlink(missing_ok=True)

    def ask(self, *arguments, user=None):
        return subprocess.run(["busctl", f"--address={self.address}", *arguments], capture_output=True, text=True,
                              timeout=patience(30), user=user)

    def property(self, name):
        return self.ask("get-property", NAME, PATH, NAME, name).stdout.strip()

    def call(self, *arguments, user=None):
        return self.ask("call", NAME, PATH, NAME, *arguments, user=user)

    def wait(self, name, value):
        wait_until(lambda: self.property(name) == value, 30, lambda: self.property(name))


@pytest.fixture
def bus(tmp_path_factory):
    made = Bus(pathlib.Path(subprocess.run(["mktemp", "-d", "/var/tmp/posthouse-bus-XXXXXX"], capture_output=True, text=True,
                                           check=True).stdout.strip()))
    yield made
    made.end()
    made.log.close()
    print((made.config.parent / "bus.log").read_text())
    shutil.rmtree(made.config.parent)


def launch(node, bus):
    return node.launch(DBUS_SYSTEM_BUS_ADDRESS=bus.address).wait_ready()


def test_properties_and_methods(net, bus):
    bus.start()
    far = net.receiver()
    edge = launch(net.edge("edge", [far]), bus)
    bus.wait("Ready", "b true")
    assert re.fullmatch(r's "\d+\.\d+.*"', bus.property("Version"))
    signals = subprocess.Popen(["busctl", f"--address={bus.address}", "monitor", f"--match=type='signal',path='{PATH}'"],
                               stdout=subprocess.PIPE, text=True)
    try:
        writers.append_lines(edge.source_dir / "clicks" / "1.log", "clicks", 0, 10)
        wait_until(lambda: "upstream_unreachable" in bus.property("Alarms"), 60, lambda: bus.property("Alarms"))
        wait_until(lambda: int(bus.property("Lag").split()[1]) > 0, 30)
        left = bus.call("Drain", "t", "0").stdout.split()
        assert left[:2] == ["btt", "false"] and int(left[2]) + int(left[3]) > 0
        far.start()
        drained = bus.call("Drain", "t", "60")
        assert drained.stdout.strip() == "btt true 0 0", drained
        bus.wait("Lag", "t 0")
        bus.wait("Alarms", "a(ssss) 0")
    finally:
        signals.terminate()
        changes = signals.communicate(timeout=20)[0]
    assert "PropertiesChanged" in changes and '"Alarms"' in changes and '"Lag"' in changes
    assert "upstream_unreachable" not in changes  # all local users receive signals

    assert bus.call("Reload").returncode == 0
    good = edge.config_path.read_text()
    edge.config_path.write_text(good + "\n[nonsense]\n")
    refused = bus.call("Reload")
    assert refused.returncode != 0 and "error" in refused.stderr
    edge.config_path.write_text(good)
    nobody = bus.call("Reload", user=65534)
    assert nobody.returncode != 0 and "denied" in nobody.stderr.lower()
    edge.stop()


def test_a_missing_or_hanging_bus_never_delays_the_node(net, bus):
    node = net.node("gw", listener=True)
    launch(node, bus)  # there is no bus
    bus.start()
    bus.wait("Ready", "b true")
    bus.process.send_signal(signal.SIGSTOP)
    node.status()
    node.stop()  # in time
    launch(node, bus)
    bus.process.send_signal(signal.SIGCONT)
    bus.wait("Ready", "b true")
    bus.end()
    node.status()
    bus.start()
    bus.wait("Ready", "b true")
    node.stop()
