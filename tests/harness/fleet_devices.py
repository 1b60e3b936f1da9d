"""The devices of a fleet (harness/managed.py), through the verbs of the manual. The benchmark uses it too."""
import contextlib
import re
import ssl
import subprocess

from harness import wire
from harness.client import Client
from harness.fleet_verbs import must, run
from harness.node import UnixConnection
from harness.transports import open_tcp
from harness.waiting import patience, wait_until


class Devices:
    def __init__(self, shops):
        self.shops, self.folder = shops, shops.folder / "devices"

    def add_gateway(self, name, *options, **keys):
        """Returns a gateway with the listener of the generated template."""
        gateway = self.shops.add_gateway(name, "--allow", "config", *options, **keys)
        gateway.tls_port = self.shops.net.ports.take()
        gateway.tables["listener"] = [{"name": "devices", "bind": f"127.0.0.1:{gateway.tls_port}", "tls": True,
                                       "allow_anonymous": False, "certificate_as": "username"}]
        gateway.write_config()
        return gateway

    def start_gateway(self, name, *options, **keys):
        return self.add_gateway(name, *options, **keys).start()

    def save_keys(self):
        (self.shops.folder / "gateway-keys.csv").write_text(run(self.shops.manager, "fleet", "keys").stdout)

    def sign(self, verb, *words, text=""):
        authority = [] if verb == "sign" or not self.shops.pki else ["--authority", self.shops.pki.folder]
        return subprocess.run([self.shops.net.program, "fleet", "devices", verb, self.shops.folder, *words, *authority],
                              input=text, capture_output=True, text=True, timeout=patience(600))

    def apply(self, verb, *words, text=""):
        signed = self.sign(verb, *words, text=text)
        assert signed.returncode == 0, signed.stderr
        return must(self.shops.manager, "fleet", "devices", "apply", text=signed.stdout)

    def add(self, *words):
        return self.apply("add", *words)

    def revoke(self, *words):
        return must(self.shops.manager, "fleet", "devices", "revoke", *words)

    def rows(self, *words, at=None):
        listed = must(at or self.shops.manager, "fleet", "devices", "list", *words)["data"]
        return {f"{row['gateway']}/{row['name']}": row for row in listed}

    def wait(self, device, at=None, **expected):
        def row():
            return self.rows(*device.split("/"), at=at).get(device, {})
        wait_until(lambda: expected.items() <= row().items(), 60, lambda: f"{expected} in {row()}", step=0.1)

    def settle(self, seconds=60):
        def pending():
            return self.shops.manager.request("GET", "/fleet/devices?state=pending&limit=3").document["data"]
        wait_until(lambda: not pending(), seconds, lambda: str(pending()), step=0.1)

    def overdue(self):
        """Returns labels and value of each sample of the metric."""
        with contextlib.closing(UnixConnection(self.shops.manager.tables["api"]["socket"], patience(30))) as api:
            api.request("GET", "/metrics")
            return re.findall(r"^posthouse_fleet_gateway_devices_overdue(.*)", api.getresponse().read().decode(), re.M)

    def credential(self, device):
        """Returns the arguments of connect(), which stay valid if the files are replaced."""
        if (password := self.folder / f"{device}.password").exists():
            return {"user": device.split("/")[1], "password": password.read_text().strip()}
        return self.certificate(self.folder / f"{device}.crt", self.folder / f"{device}.key")

    def certificate(self, *files):
        context = ssl.create_default_context(cafile=self.shops.folder / "issuer.crt")
        context.check_hostname = False
        if files:
            context.load_cert_chain(*files)
        return {"context": context}

    def connect(self, gateway, context=None, **login):
        """Returns the client; None if the gateway refuses it."""
        stream = (context or self.certificate()["context"]).wrap_socket(open_tcp(gateway.tls_port))
        client = Client(gateway.tls_port, 5, stream=stream)
        client.send(wire.connect(5, "", **login))
        if client.expect("connack").reason == 0:
            return client
        client.drop()
        return None

    def admits(self, gateway, credential):
        client = self.connect(gateway, **credential)
        if client:
            client.disconnect()
        return client is not None
