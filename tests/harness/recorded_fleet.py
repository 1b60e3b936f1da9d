"""A manager, a relay and their gateways in the middle of a rollout. One program records them, and another one completes it.

A recording has no private key. The key of a gateway follows from its name. The manager gets a new issuer, and trusts the
recorded one too, as in docs/enrolment.md."""
import base64
import contextlib
import hashlib
import json
import lzma
import subprocess

from harness import fleet, managed, previous
from harness.fleet_verbs import must
from harness.waiting import wait_until

FIRST_PORT = 14920
GATEWAYS = DONE, PENDING, REVOKED = "shop-done", "shop-pending", "shop-revoked"
INVITED = "shop-invited"


def write_key(gateway):
    """Writes an ECPrivateKey of P-256 (RFC 5915)."""
    key = bytes.fromhex("30310201010420") + hashlib.sha256(gateway.name.encode()).digest()
    key += bytes.fromhex("a00a06082a8648ce3d030107")
    path = managed.files_of(gateway)["key"]
    path.parent.mkdir(exist_ok=True)
    subprocess.run(["openssl", "ec", "-inform", "DER", "-out", path], input=key, check=True, capture_output=True)
    return gateway


@contextlib.contextmanager
def fleet_of(net):
    """`net` is one of previous.neutral_net(), because plans contain paths."""
    with previous.fixed_ports(net, FIRST_PORT):
        shops = managed.Fleet(net)
        try:
            yield shops
        finally:
            shops.end()


def listed(manager):
    return {name: [row["version"], row["site"], row["via"]] for name, row in fleet.gateways(manager).items()}


def record(net, folder, at):
    with previous.clock_at(at), fleet_of(net) as shops:
        manager, relay = shops.add_manager().start(), shops.add_relay().start()
        invitation = shops.invite("shop-*", "--uses", "4", "--allow", "config", via=relay)
        gateways = [write_key(shops.add_gateway(name, invitation=invitation)).start() for name in GATEWAYS]
        done, pending, revoked = gateways
        managed.wait_enrolled(*gateways)
        fleet.wait_states(manager, dict.fromkeys([*GATEWAYS, "relay"], "online"))
        must(manager, "fleet", "revoke", REVOKED, "--keep-invitation")
        wait_until(lambda: (path := relay.data / "fleet/revoked").exists() and path.stat().st_size > 1, 60)
        shops.start_agent(done)
        shops.roll_out([done, pending])
        shops.wait_phases("done", "pending")
        shops.kill_agent(DONE)
        for node in (*gateways, relay):
            node.kill(mid_flight=True)
        manager.restart()  # stores the list of gateways at once
        facts = {"time": int(at), "issuers": shops.table["issuers"], "keys": shops.table["keys"],
                 "seed": invitation["configuration"], "listed": listed(manager)}
        manager.kill(mid_flight=True)
        for one in gateways:
            managed.files_of(one)["key"].unlink()
        (folder / "fleet.json").write_text(json.dumps(facts) + "\n")
        previous.pack(folder / "fleet.tar.xz", net.folder, [manager.data, relay.data, *(one.data for one in gateways),
                                                            done.config_path, done.folder / "revisions"])
        archive, key = lzma.decompress((folder / "fleet.tar.xz").read_bytes()), shops.table["manager"]["issuer_key"]
        assert key.encode() not in archive and base64.b64decode(key) not in archive


def check(net, folder):
    facts = json.loads((folder / "fleet.json").read_text())
    with previous.clock_at(facts["time"] + 600), fleet_of(net) as shops:
        trusted = {"issuers": shops.table["issuers"] + facts["issuers"], "keys": shops.table["keys"] + facts["keys"]}
        shops.table.update(trusted)
        manager, relay = shops.add_manager(), shops.add_relay(**trusted)
        invitation = {"configuration": facts["seed"], "authorities": manager.tables["tls"]["ca"].read_text()}
        done, pending, revoked = (write_key(shops.add_gateway(name, invitation=invitation)) for name in GATEWAYS)
        previous.unpack(folder / "fleet.tar.xz", net.folder)

        assert listed(manager.start()) == facts["listed"]
        assert {row["name"]: row["state"] for row in must(manager, "fleet", "certificates")["data"]} == {
            DONE: "valid", PENDING: "valid", REVOKED: "revoked"}
        assert shops.phases() == ["done", "pending"]
        manager.stop()

        relay.start()  # without a manager, it has only its stored revocations
        revoked.start()
        relay.wait_log("link_peer_refused.*is revoked", 60)
        revoked.stop()
        relay.stop()

        invited = shops.add_gateway(INVITED, invitation=invitation)
        for node in (manager, relay, done, pending, invited):
            node.start()
        history = must(done, "config", "history")
        shops.start_agent(done)
        shops.start_agent(pending)
        shops.wait_phases("done", "done")
        assert [one.status()["site"] for one in (done, pending)] == ["planned"] * 2  # once
        shops.write(done, pending, invited)
        shops.check_delivered()
        assert must(done, "config", "history") == history, "a plan is applied once"
        assert must(manager, "fleet", "invitations")["data"] == [], "the token had one use left"
