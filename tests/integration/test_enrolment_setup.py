"""From a running node to a manager with its first gateway."""
import io
import json
import re
import subprocess
import tarfile
import tomllib

from harness import fleet, managed, readers, toml_text, writers
from harness.fleet_verbs import must, run
from harness.pki import Pki
from harness.recipes import DOCS, Recipe
from harness.waiting import wait_until
import pytest


def set_up(node, address, *words):
    return run(node, "fleet", "setup", "--names", "shop-*", "--address", address, *words)


def with_paths_of(gateway, archive):
    """Returns the archive of an invitation with the paths of a node of the test."""
    out = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(archive.encode())) as seed, tarfile.open(fileobj=out, mode="w") as moved:
        for member in seed:
            content = seed.extractfile(member).read()
            if member.name == "posthouse.toml":
                tables = tomllib.loads(content.decode().replace("/etc/posthouse", str(gateway.folder)))
                tables["node"]["data_dir"] = gateway.data
                assert tables["listener"] == [{"name": "local", "bind": "localhost:1883"}]
                tables["listener"][0]["bind"] = f"127.0.0.1:{gateway.mqtt_port}"
                content = toml_text.document({**tables, "api": gateway.tables["api"], "agent": gateway.tables["agent"]}).encode()
            member.size = len(content)
            moved.addfile(member, io.BytesIO(content))
    return out.getvalue().decode()


@pytest.mark.parametrize("before", ["broker", "plain receiver", "receiver with TLS"])
def test_three_commands_enrol_the_first_gateway(net, before):
    tls = {"tls": Pki(net, "pki").issue("fra")} if "TLS" in before else {}
    node = net.node("fra", listener=True) if before == "broker" else net.node("fra", receiver={}, routes=managed.TO_FILES, **tls)
    address = f"127.0.0.1:{net.ports.take()}" if before == "broker" else node.link
    events = node.data / "events" if before == "broker" else node.events_dir
    gateway = net.node("new", listener=True)
    net.start()
    gateway.tables["agent"] = {"dir": gateway.folder / "in", "mode": "spool"}
    gateway.source_dir.mkdir()

    done = set_up(node, address)
    assert done.returncode == 0, done.stderr
    subprocess.run(["tar", "-x"], input=done.stdout, text=True, cwd=net.folder, check=True)
    seed = run(node, "fleet", "invite", "shop-1", "--address", address, "--allow", "config").stdout
    must(gateway, "config", "apply", "--no-confirm", text=with_paths_of(gateway, seed))

    writers.append(gateway.source_dir / "clicks/1.log", b"first\n")
    (line,) = wait_until(lambda: readers.lines_so_far(events, "clicks"), 60)
    if before == "broker":  # the invitation alone carries MQTT both ways
        assert (json.loads(line)["node"], json.loads(line)["payload"]) == ("shop-1", "first")
        must(gateway, "publish", "sensors/hall", "4.5", "--retain")
        assert "4.5" in run(node, "subscribe", "gateways/shop-1/sensors/hall", "--count", "1").stdout
        must(node, "publish", "gateways/shop-1/commands/door", "open", "--retain")
        assert "open" in run(gateway, "subscribe", "commands/door", "--count", "1").stdout
    else:
        assert line == b"first" and "keeps its routes" in done.stderr
        assert "upstream.subscribe" not in (net.folder / "fleet-fra/gateway.toml").read_text() + seed
    keys = list((net.folder / "fleet-fra").rglob("*.key"))
    assert {key.name for key in keys} == {"plan.key", "spare.key", *([] if tls else ["ca.key"])}
    on_node = b"".join(file.read_bytes() for file in node.folder.rglob("*") if file.is_file() and node.data not in file.parents)
    assert all(key.stat().st_mode & 0o077 == 0 and key.read_bytes() not in on_node for key in keys)
    assert tls or "fra " in node.command("pki", "list", str(net.folder / "fleet-fra/authority")).stdout
    again = set_up(node, address)
    assert (again.returncode, again.stdout.strip("\0")) == (0, "") and "already" in again.stderr
    other = set_up(node, "elsewhere.example:3706")
    assert (other.returncode, other.stdout) == (2, "") and "already" in other.stderr


def test_each_snippet_of_the_manual_can_be_appended_to_each_generated_file(net):
    """Unless it has a table that the file has too. docs/configuration.md says to edit that one."""
    node, address = net.node("fra", listener=True).start(), f"127.0.0.1:{net.ports.take()}"
    subprocess.run(["tar", "-x"], input=set_up(node, address).stdout, text=True, cwd=net.folder, check=True)
    subprocess.run([node.program, "fleet", "invite", "sin", "--fleet", net.folder / "fleet-fra", "--datacenter",
                    "sin.example:3706", "--address", address], capture_output=True, check=True)
    template = (net.folder / "fleet-fra/gateway.toml").read_text()
    invitation = must(node, "fleet", "invite", "shop-1", "--address", address)["configuration"]
    snippets = [block for page in DOCS.glob("*.md") for block in Recipe(None, page.name).toml]
    assert snippets
    for generated in template, invitation, node.config_path.read_text():
        tables = set(re.findall(r"^\[[\w.]+\]", generated, re.M))
        for snippet in snippets:
            if not tables & set(re.findall(r"^\[[\w.]+\]", snippet, re.M)):
                tomllib.loads(generated + "\n" + snippet)
    upstreams = tomllib.loads(template + '[[upstream.subscribe]]\nfilter = "prices/#"\n')["upstream"]
    assert [one["name"] for one in upstreams if {"filter": "prices/#"} in one.get("subscribe", [])] == ["datacenter"]


def test_the_spare_key_signs_plans(shops):
    shops.add_manager().start()
    (shops.folder / "plan.key").unlink()
    shops.roll_out(shops.start_gateways("shop-1"), "--key", shops.folder / "spare.key")
    shops.wait_phases("done")


def test_a_setup_cuts_no_plain_link(net):
    far = net.receiver()
    node = net.relay("fra", [far], agent={})
    edge = net.edge("edge", [node])
    net.start()
    fleet.wait_states(node, {"edge": "online"})
    text = node.config_path.read_text()
    for address, reason in ((node.link, "lock out"), ("fra.example:3706", "loopback"), ("fra", "--address")):
        refused = set_up(node, address, net.folder / "keys")
        assert refused.returncode == 2 and reason in refused.stderr
    assert node.config_path.read_text() == text and not (net.folder / "keys").exists()
    edge.stop()
    fleet.wait_states(node, {"edge": "away"})
    must(node, "fleet", "forget", "edge")
    assert set_up(node, node.link, net.folder / "keys").returncode == 0
    node.restart()
    writers.append(node.source_dir / "clicks/1.log", b"first\n")
    wait_until(lambda: readers.lines_so_far(far.events_dir, "clicks") == [b"first"], 60)


@pytest.mark.parametrize("way", ["append", "configure"])
def test_the_tables_of_a_manager_join_those_of_the_node(shops, net, way):
    manager = shops.add_manager()
    manager.tables["fleet"] = own = {**fleet.WATCH, **({"gateways_max": 50} if way == "configure" else {})}
    manager.write_config()
    manager.start()
    text = (shops.folder / "manager.toml").read_text()
    if way == "append":
        must(manager, "config", "apply", "--no-confirm", text=run(manager, "config", "export").stdout + text)
    for wrong, reason in (("", "no table [fleet]"), ("[log]\n", "input:1:"), ("[fleet]\nkeys = 1\n", "input:2:")):
        refused = run(manager, "fleet", "configure", text=wrong)
        assert refused.returncode == 2 and reason in refused.stderr
    must(manager, "fleet", "configure", text=text)
    assert tomllib.loads(manager.config_path.read_text())["fleet"] == {**own, **shops.table}
    other = managed.init_fleet(net, "next")
    must(manager, "fleet", "configure", net.folder / "next/manager.toml")
    assert tomllib.loads(manager.config_path.read_text())["fleet"]["issuers"] == shops.table["issuers"] + other["issuers"]
    managed.wait_enrolled(shops.add_gateway("shop-1").start())


def test_an_invitation_warns_of_an_address_that_the_certificate_lacks(shops):
    shops.names = ("--dns", "*.fra.example", "--ip", "::1")
    manager = shops.add_manager().start()

    def invite(host, *words):
        return run(manager, "fleet", "invite", "shop-1", "--address", f"{host}:{manager.link_port}", *words)
    for host in ("127.0.0.2", "fra.example", "a.b.fra.example"):
        done = invite(host)  # the manager knows no relay, but the address may be that of a future one
        assert done.returncode == 0 and f"not for {host}" in done.stderr and "localhost" in done.stderr
    assert len(must(manager, "fleet", "invitations")["data"]) == 3
    for words in (["LOCALHOST"], ["link.fra.example"], ["[0:0::1]"], ["relay.example", "--unchecked"]):
        done = invite(*words)
        assert done.returncode == 0 and "warning" not in done.stderr
    done = run(manager, "fleet", "invite", "shop-1", "--address", "link.fra.example:1")
    assert done.returncode == 0 and f"warning: the manager listens on port {manager.link_port}" in done.stderr
    shops.add_relay().start()
    fleet.wait_states(manager, {"relay": "online"})
    done = invite("relay.example")
    assert done.returncode == 0 and "warning: the manager's certificate" in done.stderr


def test_a_cluster_becomes_a_manager_node_by_node(shops, net, make_cluster):
    shops.table = {"gateways_max": 50}
    a, b, _ = shops.add_managers(make_cluster)
    done = set_up(a, a.link, net.folder / "keys")
    assert done.returncode == 0, done.stderr
    b.must("fleet", "configure", str(net.folder / "keys/manager.toml"))
    managed.wait_enrolled(shops.add_gateway("shop-1", via=b).start())
