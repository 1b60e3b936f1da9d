"""A node with a shipped or generated configuration and random credentials, or a cluster with them."""
import copy
import os
import pathlib
import secrets
import shutil
import subprocess
import time
import tomllib

from harness import access_probes as probes
from harness import senders, toml_text, tokens, transports
from harness.access_probes import Login
from harness.access_senders import Senders
from harness.node import Node
from harness.pki import Pki
from harness.waiting import patience

CONFIG = pathlib.Path(__file__).resolve().parents[2] / "config"
USERS = "/authentication/password_based:built_in_database/users"
TO_FILES = {"name": "all", "to": ["files"]}


def run(node, *words, text=""):
    """Runs a command without any program in $PATH, so that the systemd of this machine is out of reach."""
    return subprocess.run([node.program, *map(str, words), "-c", node.config_path], input=text, capture_output=True, text=True,
                          env={**os.environ, "PATH": "/nonexistent"}, timeout=patience(120))


def must(node, *words, text=""):
    done = run(node, *words, text=text)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def hash_of(program, password):
    return subprocess.check_output([program, "users", "hash", "--iterations", "1", "-p", password], text=True).strip()


def installed(tls, folder):
    """Copies the files of [tls] to a node, which must not see the directory of the authority."""
    (folder / "tls").mkdir(parents=True, exist_ok=True)
    return {key: shutil.copy(tls[key], folder / "tls" / name) for key, name in
            (("ca", "ca.crt"), ("cert", "node.crt"), ("key", "node.key"))}


class World:
    """`logins`, `psks`, `tokens` and `keys` keep each credential after its removal, so that it is still probed."""

    def __init__(self, net, rng):
        self.net, self.rng, self.members, self.senders = net, rng, [], None
        self.logins = {"anonymous": Login("plain"), "unknown": Login("plain", None, "nobody", "guess"),
                       "page": Login("ws", origin="https://site.example"),
                       "local page": Login("ws", origin="http://localhost:3000")}
        self.psks, self.tokens, self.keys, self.held = {}, {}, {}, {}
        self.stored, self.certified = [], []

    @property
    def node(self):
        return self.members[0]

    def address(self):
        return f"127.0.0.1:{self.net.ports.take()}"

    def issue(self, name):
        return installed(self.pki.issue(name), self.net.folder / name)

    def load(self, start):
        """Returns the tables of a file of config/. Only addresses, paths and names change."""
        text = (CONFIG / f"{start}.toml").read_text()
        tables = tomllib.loads(text.replace("/var/lib/posthouse", str(self.net.folder / "gw/data")))
        tables.pop("node", None)
        tables["listener"] = [{**row, "bind": self.address()} for row in tables.get("listener", [])] or [{"bind": self.address()}]
        tables["listener"][0]["name"] = "plain"
        for row in tables.get("upstream", []):
            row["addresses"] = [self.address()]
        if "agent" in tables:
            tables["agent"]["dir"] = self.net.folder / "gw/in"
        if "link" in tables.get("receiver", {}):
            tables["receiver"]["link"] = self.address()
        return {**tables, "tls": self.issue("gw")}

    def start_node(self, start):
        self.pki = Pki(self.net, "authority")
        node = Node(self.net.program, self.net.folder, "gw", self.load("default" if start == "fleet setup" else start))
        self.net.nodes.append(node)
        self.members = [node.start()]
        if start == "fleet setup":
            must(node, "fleet", "setup", "--names", "edge-*", "--address", self.address(), self.net.folder / "keys")
            node.tables = tomllib.loads(node.config_path.read_text())
        node.stop()
        node.tables.setdefault("receiver", {"dir": node.folder / "events"})
        node.tables.setdefault("route", [TO_FILES])
        node.tables["api"].update(bind=self.address(), tls=False)
        node.tables["listener"].append({"name": "ws", "bind": self.address(), "protocol": "ws", "tls": False})
        self.add_written_credentials(node.tables)
        node.write_config()
        node.start()
        self.add_stored_credentials()
        if "link" in node.tables["receiver"]:
            self.senders = Senders(self.net, node, self.issue)

    def start_cluster(self, cluster):
        for node in cluster:
            node.tables["api"]["tls"] = False
            node.tables["listener"].append({"name": "ws", "bind": self.address(), "protocol": "ws", "tls": False})
            node.write_config()
        self.cluster, self.members = cluster, list(cluster.start())
        self.add_stored_credentials(always=True)

    def add_user(self, name):
        self.logins[name] = Login("plain", name, name, f"secret of {name}")
        self.logins[f"{name} guessed"] = Login("plain", name, name, "guess")
        return hash_of(self.net.program, f"secret of {name}")

    def add_written_credentials(self, tables):
        """Few of each kind, so that a run often removes the last one."""
        rng, broker = self.rng, tables.setdefault("broker", {})
        if rng.random() < 0.5:
            broker["user"] = [{"username": "ann", "password_hash": self.add_user("ann")}]
        if rng.random() < 0.3:
            (self.node.folder / "passwd").write_text(f"cat:{self.add_user('cat')}\n")
            broker["authn"] = {"password_file": self.node.folder / "passwd"}
        if rng.random() < 0.4:
            secret = secrets.token_hex(32)
            broker["jwt"] = {"secret": secret, "audience": "mqtt"}
            for holder, user, audience in (("token", "dan", "mqtt"), ("bare token", "", "mqtt"),
                                           ("foreign token", "dan", "menu")):
                claims = {"sub": "dan", "aud": audience, "exp": int(time.time()) + 86400}
                self.logins[holder] = Login("plain", "dan", user, tokens.token(claims, tokens.hs(secret.encode()), "HS256"))
        if rng.random() < 0.4:
            self.psks = {name: secrets.token_hex(16) for name in ("eve", "fay")}
            broker["psk_identity"] = [{"identity": name, "key": key} for name, key in self.psks.items()]
            tables["listener"].append({"name": "psk", "bind": self.address(), "psk": True, "tls": False,
                                       "allow_anonymous": False})
        if rng.random() < 0.5:
            broker["authz"] = {"no_match": "deny"}
            broker["acl"] = [{"permission": "allow", "topics": ["meters/%u/#"]}, {"permission": "allow", "topics": ["open/#"]}]
        tables["listener"].append({"name": "mtls", "bind": self.address(), "tls": True, "tls_profile": "strict",
                                   "client_certificate": "required", "certificate_as": "username"})
        for name in ("gus", "hal"):
            files = self.pki.issue(name, "--role", "client")
            self.logins[name] = Login("mtls", name, context=transports.client_context(*files.values()))
            self.certified.append(name)
        self.tokens = {"till": secrets.token_hex(32), "no token": None}
        tables["input"] = [{"name": "in", "protocol": "http", "bind": self.address(), "tls": False,
                            "token": [{"name": "till", "secret": self.tokens["till"]}]}]

    def add_stored_credentials(self, always=False):
        if always or self.rng.random() < 0.6:
            assert self.node.request("POST", USERS, {"user_id": "bob", "password_hash": self.add_user("bob")}).status == 201
            self.stored.append("bob")
        self.add_key("operator", role="administrator")

    def add_key(self, name, **members):
        self.keys[name] = name, self.node.request("POST", "/api_key", {"name": name, **members}).document["api_secret"]

    def change_file(self, edit, *options):
        """Edits a copy of the tables, and applies it in a random way. Returns false if the node refuses it."""
        node, before = self.node, self.node.tables
        tables = copy.deepcopy(before)
        edit(tables)
        if options or self.rng.random() < 0.5:
            done = run(node, "config", "apply", *(options or ["--no-confirm"]), text=toml_text.document(tables))
            accepted = done.returncode == 0
        else:
            node.tables = tables
            accepted = senders.reload(node) is None
        node.tables = tables if accepted else before
        if not accepted:
            node.write_config()
        return accepted

    def rights_at(self, node):
        """Probes each credential with a new connection, and also with the oldest one that is still open."""
        out = set()
        for holder, login in self.logins.items():
            if client := probes.log_in(node, f"{holder} {node.name} {secrets.token_hex(4)}", login):
                out |= probes.mqtt_rights(holder, client)
            if old := self.held.get((node.name, holder)):
                out |= (still := probes.mqtt_rights(holder, old))
                if (holder, "connect", "") not in still:
                    self.held.pop((node.name, holder)).drop()
            if client and self.held.setdefault((node.name, holder), client) is not client:
                client.drop()
        for kind, probe in ((self.psks, probes.psk_rights), (self.tokens, probes.input_rights), (self.keys, probes.api_rights)):
            for holder, secret in kind.items():
                out |= probe(node, holder, secret)
        return out

    def rights(self):
        return set().union(*(self.rights_at(node) for node in self.members if node.running()))

    def holders_of(self, name):
        return {name} | {holder for holder, login in self.logins.items() if login.name == name}

    def close(self):
        for client in self.held.values():
            client.drop()
