"""Certificates by request: the key never leaves its node, and the nodes connect with the issued certificates."""
import json
import subprocess

import pytest
from harness.waiting import wait_until


class Fleet:
    """An authority, and verbs as its operator runs them."""

    def __init__(self, program, folder):
        self.program, self.folder = program, folder
        self.run("pki", "init", folder)

    def run(self, *arguments, given=""):
        done = subprocess.run([str(self.program), *map(str, arguments)], input=given, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def certify(self, node, *more):
        """`pki request | pki sign | pki install`, with the keys where they belong."""
        request = self.run("pki", "request", "-c", node.config_path, "--ip", "127.0.0.1", *more)
        signed = self.run("pki", "sign", self.folder, "--name", node.name, given=request)
        assert "PRIVATE" not in request + signed
        return json.loads(self.run("pki", "install", "--json", "-c", node.config_path, given=signed))


def tls_of(folder):
    return {"ca": folder / "ca.crt", "cert": folder / "node.crt", "key": folder / "node.key"}


@pytest.fixture
def fleet(program, tmp_path):
    return Fleet(program, tmp_path / "authority")


def test_two_nodes_link_up_and_take_a_renewed_certificate_while_they_run(net, fleet, tmp_path):
    center = net.node("center", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=tls_of(tmp_path / "center/tls"))
    edge = net.edge("edge", [center], tls=tls_of(tmp_path / "edge/tls"))
    for node in (center, edge):
        made = fleet.certify(node)
        assert (made["name"], made["role"], made["reloaded"]) == (node.name, "node", False)
        node.start()

    def send(text):
        folder = edge.source_dir / "clicks"
        folder.mkdir(exist_ok=True)
        (folder / f"{text}.log").write_text(text + "\n")
        wait_until(lambda: text in "".join(p.read_text() for p in center.events_dir.rglob("clicks-*") if p.is_file()), 30,
                   lambda: f"{text} did not arrive\n{edge.log()[-2000:]}")

    send("first")
    before = json.loads(fleet.run("pki", "show", "--json", "-c", center.config_path))
    made = fleet.certify(center, "--renew")
    assert made["reloaded"] and made["fingerprint"] != before["fingerprint"]
    center.wait_log("configuration_reloaded")
    served = subprocess.run(["openssl", "s_client", "-connect", center.link], input="", capture_output=True, text=True, timeout=30)
    shown = fleet.run("pki", "show", "-", given=served.stdout[served.stdout.index("-----BEGIN"):])
    assert made["fingerprint"] in shown
    edge.restart()
    send("second")


def test_a_killed_installation_leaves_the_old_files_or_the_new_ones(program, net, fleet, tmp_path):
    """Stops the installation before each of its system calls that change a directory."""
    node = net.node("gw", tls=tls_of(tmp_path / "gw/tls"), listener=True)
    fleet.certify(node)
    tls = tmp_path / "gw/tls"
    for name in ("ca.crt", "node.crt", "node.key"):  # plain files, as an administrator copies them
        content = (tls / name).read_bytes()
        (tls / name).unlink()
        (tls / name).write_bytes(content)

    def pair():
        return tuple((tls / name).read_text() for name in ("node.crt", "node.key"))

    old, outcomes = pair(), []
    request = fleet.run("pki", "request", "--renew", "-c", node.config_path)
    signed = fleet.run("pki", "sign", fleet.folder, given=request)
    for call in range(1, 40):
        done = subprocess.run(["strace", "-f", "-o", "/dev/null", "-e", "trace=rename,renameat,renameat2,symlinkat,unlink,mkdir",
                               "-e", f"inject=rename,renameat,renameat2,symlinkat,unlink,mkdir:signal=KILL:when={call}",
                               str(program), "pki", "install", "-c", str(node.config_path)], input=signed, text=True,
                              capture_output=True, timeout=60)
        outcomes.append(pair() == old)
        certificate, key = pair()
        public = [subprocess.run(["openssl", *how], input=text, capture_output=True, text=True, check=True).stdout
                  for how, text in ((("x509", "-noout", "-pubkey"), certificate), (("pkey", "-pubout"), key))]
        assert public[0] == public[1], f"killed at call {call}: the key is not the certificate's"
        if done.returncode == 0:
            break
    assert done.returncode == 0, done.stderr
    assert len(outcomes) > 5 and outcomes == sorted(outcomes, reverse=True) and not outcomes[-1]
