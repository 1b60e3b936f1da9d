"""Nodes with the traces of an operator's work (recorded_backlogs.py)."""
import json
import os
import shutil

from harness import dashboard_client, fleet, identities, managed, previous, senders, tokens
from harness.appending import append, audited, text_of, wait_lines, wait_total
from harness.devices import connect
from harness.fleet_verbs import must
from harness.http_hook import Hook
from harness.recorded_nodes import Backlog
from harness.recorded_site import verb
from harness.waiting import wait_until


class Repairs(Backlog):
    """A replaced node that has restored a backup. It has a damaged record in a spool, one of two dead letters, a queue that
    was moved to another route, replayed events, and a truncated log whose history it has skipped."""
    LOG = previous.NEUTRAL_FOLDER / "logs/app.log"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.far = self.net.receiver(category=[{"match": ["*"], "chunk_interval": "1h"}])
        self.hook = Hook(lambda _: (400, b""), self.net.ports.take())
        self.servers.callback(self.hook.stop)
        self.fix_identity(self.LOG)
        self.orders = {"name": "orders", "categories": ["orders"], "to": ["far"], "spool": {"expire_after": "30d"}}
        self.moved = {"name": "new", "categories": ["moved"], "to": ["far"]}
        routes = [self.orders, self.moved, {"name": "refused", "categories": ["refused"], "to": ["web"]},
                  {"name": "tailed", "categories": ["tailed"], "to": ["files"]}, {"name": "all", "to": ["files", "far"]}]
        self.link = f"127.0.0.1:{self.net.ports.take()}"
        tree = {"dir": self.LOG.parent, "category": "tailed", "start_at": "end"}
        self.node = senders.input_node(self.net, "http", routes=routes, receiver={"link": self.link}, tables={
            "agent": {"dir": None, "mode": None, "directory": [tree]},
            "upstreams": {"far": [self.far.link], "web": {"protocol": "http", "addresses": [self.hook.url()]}}})

    def places(self):
        return [self.far.data, self.node.data, self.far.events_dir, self.node.events_dir, self.LOG.parent]

    def post(self, category, *lines):
        assert senders.post(self.node, f"/events/{category}", text_of(lines)).status == 200

    def letters(self):
        return [letter["id"] for letter in must(self.node, "dead-letter", "list")["data"]]

    def replace_node(self):
        self.post("stored", "before")
        verb(self.node, "events", "confirm", "stored", "--consumer", "job", "end")
        self.node.wait_idle()
        self.node.stop()
        verb(self.node, "backup", str(backup := self.net.folder / "backup"))
        shutil.rmtree(self.node.data)
        verb(self.node.start(), "restore", str(backup), "--consumers-only")

    def damage_spool(self):
        """The node finds the damage when it reads the record for the receiver. The sender of that record has asked for the far
        acknowledgement, and does not return."""
        self.post("orders", "first")
        edge = self.net.node("edge", agent={}, upstreams={"next": [self.link]},
                             routes=[{"name": "all", "to": ["next"], "ack": "far"}])
        append(edge.source_dir / "orders/1.log", "damaged\n")
        wait_total(edge.start(), "delivered", 1, 60)
        edge.stop()
        self.post("orders", "second")
        self.node.stop()
        (segment,) = [path for path in self.node.data.glob("spool/orders/*.seg") if b"damaged" in path.read_bytes()]
        segment.write_bytes(segment.read_bytes().replace(b"damaged", b"Damaged"))
        self.node.start()
        wait_lines(self.far.start(), "orders", 2, 60)
        self.node.wait_idle()
        self.far.stop()

    def move_queue(self):
        """appliance/node/queue_decisions.h has the file that `config apply --move-queued` writes."""
        self.moved["name"] = "old"
        self.node.write_config()
        self.node.restart()
        self.post("moved", "waiting")
        self.node.stop()
        self.moved["name"] = "new"
        self.node.write_config()
        decisions = {"schema": 1, "id": "recorded", "moves": [["old", "far", "new", "far"]], "drops": []}
        (self.node.folder / "queues.json").write_text(json.dumps(decisions))
        self.node.start()

    def make_letters(self):
        """Returns the id of the letter that stays."""
        node = self.node
        for count in (1, 2):
            self.post("refused", f"letter {count}")
            wait_until(lambda: len(self.letters()) == count, 60, step=0.3)  # noqa: B023
        removed, kept = self.letters()
        wait_until(lambda: node.command("dead-letter", "remove", removed, "-c", node.config_path).returncode == 0, 60, step=1)
        return kept

    def fill(self):
        node = self.node
        append(self.LOG, "history\n")
        self.net.start()
        self.replace_node()
        self.far.stop()
        self.damage_spool()
        self.move_queue()
        kept = self.make_letters()
        self.post("orders", "third")
        self.post("stored", "after")
        wait_lines(node, "stored", 2)
        verb(node, "events", "replay", "stored", "--since", "1h", "--to", "far")
        append(self.LOG, "whole\nhalf")
        wait_lines(node, "tailed", 1)
        os.truncate(self.LOG, 0)
        wait_until(lambda: node.route("tailed")["dropped_bytes"] == 4, 60, node.status)
        node.stop()
        append(self.LOG, "new\n")
        return {"letter": kept}

    def check(self, facts):
        node, far = self.node, self.far
        self.net.start()
        assert wait_lines(far, "orders", 3, 60) == ["first", "second", "third"] and node.route("orders")["dropped"] == 1
        assert wait_lines(far, "moved", 1, 60) == ["waiting"] and node.route("tailed")["dropped_bytes"] == 4
        assert wait_lines(node, "tailed", 2, 60) == ["whole", "new"]
        assert wait_lines(far, "stored", 4, 60) == ["before", "after"] * 2
        assert self.letters() == [facts["letter"]]
        assert verb(node, "events", "read", "stored", "--consumer", "job", "--format", "lines") == "after\n"
        audited(far)


class Logins(Backlog):
    """A node with a session of the dashboard, and with the keys of an issuer of tokens that is unreachable afterwards."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.port = self.net.ports.take()
        listener = {"name": "plain", "bind": f"127.0.0.1:{self.net.ports.take()}", "allow_anonymous": False}
        self.node = self.net.node("one", listener=[listener], api={"bind": f"127.0.0.1:{self.net.ports.take()}"},
                                  broker={"jwt": {"jwks_url": f"http://127.0.0.1:{self.port}/keys", "no_audience": True}})
        self.node.host = "127.0.0.1"

    def fill(self):
        key = self.net.folder / "issuer.pem"
        tokens.openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key)
        point = tokens.openssl("ec", "-in", key, "-pubout", "-outform", "DER")[-64:]
        keys = {"keys": [{"kty": "EC", "crv": "P-256", "kid": "one", "x": tokens.b64(point[:32]), "y": tokens.b64(point[32:])}]}
        issuer = Hook(lambda _: (200, json.dumps(keys).encode()), self.port)
        self.servers.callback(issuer.stop)
        browser = dashboard_client.administrator(self.node.start())
        wait_until(lambda: self.has_stored(b"j/jwks"), 60, self.node.log, step=0.2)
        self.node.stop()
        return {"headers": browser.headers,
                "token": tokens.token({"sub": "s", "exp": self.now + previous.DAY}, tokens.es(key), "ES256", kid="one")}

    def check(self, facts):
        browser = dashboard_client.Browser(self.node.start())
        assert not browser.logged_in()
        browser.headers = facts["headers"]
        assert browser.logged_in()
        connect(self.node, "device", durable=False, user="s", password=facts["token"])


class Manager(Backlog):
    """A restored manager that has forgotten one gateway. Another one has a wrong clock, has taken a plan, has returned a
    diagnostic, and has missed the next plan. The gateways are not recorded."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.shops = managed.Fleet(self.net)
        self.servers.callback(self.shops.end)

    def places(self):
        return [self.shops.manager.data]

    def view(self):
        manager = self.shops.manager
        actions = must(manager, "fleet", "actions")["data"]
        return {"certificates": sorted([row["name"], row["state"], row["key"]] for row in identities.certificates(manager)),
                "results": [verb(manager, "fleet", "actions", "shop-2", str(row["serial"])) for row in actions],
                "differences": sorted(row["kind"] for row in fleet.gateways(manager)["shop-2"]["differences"]),
                "phases": self.shops.phases()}

    def fill(self):
        shops = self.shops
        manager = shops.add_manager().start()
        identities.back_up(manager)
        (forgotten,) = shops.start_gateways("shop-1")
        shops.kill_agent("shop-1")
        identities.restore(manager, new_disk=True)
        forgotten.restart()
        identities.wait_states(manager, "shop-1 unknown")
        forgotten.stop()
        (gateway,) = shops.start_gateways("shop-2", allow="config,diagnose")
        shops.roll_out([gateway])
        shops.wait_phases("done")
        must(manager, "fleet", "fetch", "shop-2", "alarms")
        shops.kill_agent("shop-2")
        gateway.stop()
        with previous.clock_at(self.now + 3 * previous.DAY):
            gateway.start()
        shops.roll_out([gateway], template=managed.TEMPLATE + "# second\n")
        wait_until(lambda: "clock" in self.view()["differences"], 60, self.view, step=0.5)
        gateway.stop()
        manager.restart()  # stores the list of gateways at once
        facts = {"view": self.view(), "issuers": shops.table["issuers"], "keys": shops.table["keys"]}
        manager.kill(mid_flight=True)
        return facts

    def check(self, facts):
        for member in ("issuers", "keys"):
            self.shops.table[member] += facts[member]
        self.shops.add_manager().start()
        assert self.view() == facts["view"]
