"""Shops, relays and a datacenter with TLS and without any [[receiver.peer]]. Each node has its own copy of the CA file,
so that a revocation list beside it applies to that node alone."""
import collections
import json
import shutil

from harness.appending import wait_lines
from harness.deployment_audit import audit
from harness.path_audit import wipe
from harness.pki import Pki
from harness.reloads import reload
from harness.waiting import wait_until
from harness.writers import append


class Relayed:
    def __init__(self, net):
        self.net, self.pki = net, Pki(net, "authority")
        self.written = collections.Counter()

    def tls(self, name):
        files = self.pki.issue(name)
        (folder := self.net.folder / f"tls-{name}").mkdir(exist_ok=True)
        return {**files, "ca": shutil.copy(files["ca"], folder)}

    def datacenter(self, *peers):
        receiver = {"category": [{"match": ["*"], "envelope": True}], "peer": list(peers) or None}
        return self.net.node("dc", receiver=receiver, routes=[{"name": "all", "to": ["files"]}], tls=self.tls("dc"))

    def relay(self, to, name="relay-1"):
        return self.net.relay(name, [to], tls=self.tls(name))

    def shop(self, *relays, name="shop-1"):
        """Returns a shop that sends each event to all of the relays."""
        return self.net.node(name, agent={}, upstreams={one.name: [one.link] for one in relays},
                             routes=[{"name": "all", "to": [one.name for one in relays]}], tls=self.tls(name))

    def send(self, shop, count, category="orders"):
        """Writes lines that begin with the name of the shop, and waits until its relays have them."""
        first = self.written[shop.name]
        self.written[shop.name] += count
        append(shop.source_dir / category / "1.log", "".join(f"{shop.name} {first + n}\n" for n in range(count)).encode())
        wait_until(lambda: shop.total("delivered") == self.written[shop.name] * len(shop.tables["upstream"]), 60, shop.status)

    def lose(self, shop, count, at):
        """Requires that the relay `at` cannot deliver. The shop loses its own copies, too."""
        self.send(shop, count)
        for path in shop.source_dir.glob("*/*"):
            path.unlink(missing_ok=True)
        wait_until(lambda: shop.status()["agent"]["files"] == 0, 30, shop.status)
        wipe(at)

    def revoke(self, name, at):
        self.pki.run("revoke", str(self.pki.folder), name)
        shutil.copy(self.pki.folder / "ca.crl", self.net.folder / f"tls-{at.name}")
        reload(at, at.tables)


def stored(dc, count, category="orders"):
    """Waits for so many events. Returns their numbers by the shop that wrote them and the `node` of their envelope."""
    events = [json.loads(line) for line in wait_lines(dc, category, count, 60)]
    assert len({event["payload"] for event in events}) == len(events), "an event is stored twice"
    return collections.Counter((event["payload"].split()[0], event.get("node")) for event in events)


def wait_rows(dc, expected):
    """Waits until the audit has exactly these rows: (state, arrived, missing) by the name of the origin."""
    def rows():
        return sorted((row["origin"], (row["state"], row["arrived"], row["missing"])) for row in audit([dc])["data"])
    wait_until(lambda: rows() == sorted(expected.items()), 90, lambda: f"{expected} in {audit([dc])}", step=0.3)
