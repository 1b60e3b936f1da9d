"""Every key of the configuration reference is changed in a running node by SIGHUP. The node then uses the new value,
except for keys that need a restart by the reference, and a client is disconnected only if the node now refuses it."""
import asyncio
import copy
import re
import shutil
import subprocess
import tomllib

import pytest
from harness import wire
from harness.crowd import Crowd
from harness.fleet_verbs import init_fleet
from harness.live_settings import Api, reload
from harness.pki import Authority
from harness.transports import alive, open_tcp, read
from harness.waiting import patience

NEEDS_RESTART = "a change needs a restart"
# What `config show` prints instead of secrets.
SECRETS = {**dict.fromkeys(("broker.jwt.secret", "broker.psk_identity.key", "broker.user.password_hash", "input.token.secret"), "(secret)"),
           "fleet.token": "(secret)", "fleet.manager.issuer_key": "(secret)",
           "upstream.headers": ["X-Scope-OrgID: (secret)"]}
HASH = "$7$101$o4dgZgVJerBsRgyn$/cfFqlOl85wtP8VWDyV5o1lNf0y9E83Si+VVwAwEyetTnmFqcVmNdhEhtz7MGpApT1q5mJ3LCKiDr7mkoRdTXg=="


def reference(text):
    """table.key -> (description, example as a value) of each key that this version supports."""
    keys, table, facts = {}, "", ""
    for line in text.splitlines():
        if header := re.fullmatch(r"#\[+([a-z_.]+)\]+", line):
            table, facts = header[1], ""
        elif key := re.fullmatch(r"#([a-z0-9_]+) = (.*)", line):
            keys[f"{table}.{key[1]}"] = (facts, tomllib.loads(f"x = {key[2]}")["x"])
            facts = ""
        else:
            facts = facts + line.removeprefix("#") if line.startswith("# ") else ""
    return keys


def another(facts, value):
    """Returns a valid value of the key that differs from this one, as far as its description allows."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        most = int(re.search(r"\.\. (\d+)", facts)[1])
        return value + 1 if value < most else value - 1
    if isinstance(value, list):
        return value[1:] if len(value) > 1 else value + value
    choices = re.findall(r'"([^"]+)"', re.search(r"\(string: ([^;)]*)", facts)[1]) if "(string: " in facts else []
    if choices:
        return next(choice for choice in choices if choice != value)
    if "(size" in facts or "(duration" in facts or "(rate" in facts:
        number, unit = re.fullmatch(r"(\d+)(.+)", value).groups()
        return f"{int(number) - 1 if unit == 's' and number == '65535' else int(number) + 1}{unit}"
    return value + "x"


def rename_upstream(tables):
    tables["upstream"][0]["name"] = tables["route"][0]["to"][0] = "renamed"
    return "renamed"


def without_link_tls(tables):
    tables["receiver"].update(tls=False, peer=None)
    del tables["fleet"]["manager"]
    return False


def with_token(tables):
    without_link_tls(tables)
    tables["fleet"].update(upstream="far", token="hidden")
    tables["tls"].update(cert=None, key=None)


def at_server(protocol, port, name, value, **more):
    """Returns a change of the first upstream to a server of another product, where the key `name` has the value."""
    def edit(tables):
        tables["upstream"][0].update({"protocol": protocol, "addresses": [f"{protocol}s://127.0.0.1:{port}"], **more, name: value})
        return value
    return edit


def subscription(port, key):
    def edit(tables):
        row = {"filter": "commands/#", "qos": 2, "topic": "hq/{topic}", "strip": "commands/"}
        at_server("mqtt", port, "subscribe", [row])(tables)
        return row[key]
    return edit


def in_realm(key, value):
    """Returns a change that adds a realm, and sets the key. Realms exclude [broker.http_authz]."""
    def edit(tables):
        del tables["broker"]["http_authz"]
        tables["broker"].update(authz={"reads": "delivery", "no_match": "allow"}, realm=[{"name": "plant", "no_match": "allow"}])
        path, name = key.rsplit(".", 1)
        if path == "listener":  # the client of the first listener would be disconnected
            tables["listener"].insert(0, {"bind": "127.0.0.2:" + tables["listener"][0]["bind"].split(":")[1]})
        table_at(tables, path)[name] = value
        port = tables["listener"][0]["bind"].split(":")[1]
        tables["listener"].append({"bind": f"127.0.0.3:{port}", "realm": tables["broker"]["realm"][0]["name"]})
        return value
    return edit


class Everything:
    """A node with each table of the reference; the first row of each array is the one that changes."""

    def __init__(self, net, authority):
        folder = net.folder
        self.net, self.port = net, net.ports.take
        cert, key = authority.issue("gw")
        authority.write_crl()
        for name in ("users", "users2"):
            (folder / name).write_text(f"meter-1:{HASH}\n")
        for name in ("psk", "psk2"):
            (folder / name).write_text("meter-2:4f1c0e6b4a0f1d7a9c7e0d5b3a2f8e61\n")
        for name in ("jwt.secret", "jwt2.secret"):
            (folder / name).write_text("correct horse battery staple\n")
        (folder / "jwks.json").write_text('{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}')
        subprocess.run(["openssl", "pkey", "-in", str(key), "-pubout", "-out", str(folder / "jwt.pem")], check=True)
        self.has_tls13 = b"libmbedtls.so.14" not in net.program.read_bytes()  # mbedTLS 2.28
        self.fleet = init_fleet(net, "operator")
        self.copies = {}
        for path in (authority.ca, cert, key, authority.crl):
            self.copies[path] = folder / f"copy-{path.name}"
            shutil.copy(path, self.copies[path])
        web = f"http://127.0.0.1:{self.port()}/"
        self.node = net.node(
            "gw", agent={"category": [{"match": ["app_*"]}], "directory": [{"dir": folder / "logs"}]},
            receiver={"category": [{"match": ["app_*"]}], "peer": [{"name": "relay-1"}]},
            upstreams={"far": {"addresses": [f"127.0.0.1:{self.port()}"]}, "other": {"addresses": [f"127.0.0.1:{self.port()}"]}},
            routes=[{"name": "up", "topics": ["up/#"], "to": ["far"], "filter": [{"mask": "secret"}]}, {"name": "all", "to": ["files", "other"]}],
            listener=[{"name": "plain", "bind": f"127.0.0.1:{self.port()}"}],
            fleet={"watch": [{"name": "lab-*"}], "manager": {}},
            input=[{"name": "web", "protocol": "otlp", "bind": f"127.0.0.1:{self.port()}", "token": [{"name": "shop", "secret": "s"}]}],
            tls={"ca": authority.ca, "cert": cert, "key": key, "crl": authority.crl},
            system={"interface": [{"name": "eth0", "route": [{"to": "10.30.0.0/16"}]}],
                    "consumer": [{"name": "billing", "keys": [], "categories": ["clicks"]}]},
            broker={
                "rewrite": [{"from": "old/+", "to": "new/{1}"}], "auto_subscribe": [{"filter": "inbox/%c"}],
                "authn": {"password_file": folder / "users"}, "authz": {}, "jwt": {"secret_file": folder / "jwt.secret", "audience": "app"},
                "psk": {"file": folder / "psk"}, "psk_identity": [{"identity": "m", "key": "4f1c0e6b4a0f1d7a9c7e0d5b3a2f8e61"}],
                "http": {"url": web + "authn"}, "http_authz": {"url": web + "authz"}, "user": [{"username": "u", "password_hash": HASH}],
                "acl": [{"permission": "allow", "username": "admin"}, {"permission": "allow", "topics": ["load/#"]}], "flapping_detect": {}})

    def changes(self):
        """Keys that another() does not support: a value, or several keys that have to change together."""
        folder, address = self.net.folder, f"127.0.0.1:{self.port()}"
        tls, port = self.node.tables["tls"], self.port()
        secret = {"file": str(folder / "jwt.secret")}
        servers = {
            "mqtt": {"username": "gw-17", "mqtt_version": "3.1.1", "client_id": "gw-17-hq", "keep_alive": "2m", "session_expiry": "8d",
                     "qos": 2, "ca": str(self.copies[tls["ca"]])},
            "http": {"token": secret, "format": "elasticsearch", "headers": ["X-Scope-OrgID: site1"], "batch_max": "2MiB",
                     "batch_interval": "2s", "envelope": True},
            "kafka": {"topic": "logs", "partition_key": "{category}", "message_max": "2MiB"},
            "syslog": {"framing": "newline"}}
        ca, cert, key = (str(tls[name]) for name in ("ca", "cert", "key"))
        return {
            **{f"upstream.{name}": at_server(protocol, port, name, value) for protocol, keys in servers.items()
               for name, value in keys.items()},
            "upstream.password": at_server("mqtt", port, "password", secret, username="gw-17"),
            "upstream.cert": at_server("mqtt", port, "cert", cert, ca=ca, key=key),
            "upstream.key": at_server("mqtt", port, "key", key, ca=ca, cert=cert),
            "upstream.bridge_flag": at_server("mqtt", port, "bridge_flag", True, mqtt_version="3.1.1"),
            **{f"upstream.{name}": at_server("mqtt", port, name, value) for name, value in {
                "inflight_max": 5, "packet_max": "128KiB", "clean_session": True, "retain": False, "alpn": "mqtt",
                "state_topic": "gw/state", "state_remote": False}.items()},
            **{f"upstream.{name}": at_server("s3", port, name, value, addresses=[f"https://127.0.0.1:{port}"], bucket="events",
                                             credentials_file=key, layout="classic")
               for name, value in {"bucket": "other", "prefix": "logs/", "region": "eu-1", "path_style": True,
                                   "credentials_file": key, "layout": "sql"}.items()},
            "upstream.fields": at_server("http", port, "fields", ["stream"], format="loki"),
            "upstream.otlp_records": at_server("http", port, "otlp_records", ["otel_*"], format="otlp"),
            "upstream.labels": at_server("http", port, "labels", ["env=production"], format="loki"),
            **{f"upstream.subscribe.{name}": subscription(port, name) for name in ("filter", "qos", "topic", "strip")},
            "node.data_dir": str(folder / "other"),
            "agent.dir": str(folder / "other"),
            "upstream.sasl": at_server("kafka", port, "sasl", "scram-sha-512", username="gw-17", password=secret),
            "agent.directory.dir": str(folder / "other"),
            "agent.category.match": ["other_*"],
            "fleet.watch.name": "other-*",
            **{f"agent.category.multiline_{key}": {"multiline_start": "x", f"multiline_{key}": value}
               for key, value in {"lines": 7, "bytes": "7KiB", "timeout": "7s"}.items()},
            "receiver.link": address,
            "receiver.tls": without_link_tls,
            "fleet.upstream": {"upstream": "far", "manager": None},
            "fleet.allow": {"allow": ["config"], "keys": self.fleet["keys"], "upstream": "far", "manager": None},
            "fleet.token": with_token,
            "fleet.keys": self.fleet["keys"],
            "fleet.issuers": self.fleet["issuers"],
            "fleet.manager.issuer_key": lambda tables: tables["fleet"].update(self.fleet),
            "receiver.lsd": f"127.0.0.1:{self.port()}",
            "receiver.dir": str(folder / "other"),
            "receiver.category.match": ["other_*"],
            "input.bind": address,
            "input.name": "other",
            "input.transport": {"transport": "udp", "protocol": "syslog", "token": None},
            "input.format": {"format": "json", "protocol": "syslog", "token": None},
            "input.allow_anonymous": {"allow_anonymous": True, "token": None},
            **{f"input.{name}": {"tls": True, "ca": ca, "cert": cert, "key": key} for name in ("ca", "cert", "key")},
            "input.token.secret": "another",
            "upstream.name": rename_upstream,
            "upstream.addresses": [address, {"address": "127.0.0.2:1", "weight": 2}],
            "upstream.balance": {"hash": {"prefix": ":"}},
            "upstream.protocol": {"protocol": "lsd", "tls": False, "compress": "none"},
            "upstream.rate": {"08:00-18:00": "1MiB/s", "default": "off"},
            "upstream.strict_give_up": {"strict_give_up": "1h", "dedup": "strict"},
            "route.categories": ["payments_*"],
            "route.to": ["files"],
            "route.spool.on_full": {"on_full": "drop_oldest", "size_max": "1GiB"},
            "listener.bind": address,
            "listener.proxies": {"proxies": ["10.0.0.2"], "proxy_protocol": True},
            "input.proxies": {"proxies": ["10.0.0.2"], "proxy_protocol": True},
            "broker.jwt.no_audience": {"no_audience": True, "audience": None},
            "listener.origins": {"origins": ["https://a.example"], "protocol": "ws"},
            "listener.path": {"path": "/other", "protocol": "ws"},
            "listener.authn": ["users"],
            "listener.client_certificate": {"client_certificate": "required", "tls": True},
            "listener.certificate_as": {"certificate_as": "username", "tls": True},
            "listener.certificate_field": {"certificate_field": "dns", "certificate_as": "username", "tls": True},
            "listener.mountpoint": "tenants/b/",
            "listener.tls_profile": {"tls_profile": "strict", "tls": True},
            "listener.tls_version_min": {"tls_version_min": "1.3" if self.has_tls13 else "1.2", "tls": True},
            **{f"listener.{name}": {"tls": True, **{one: str(path) for one, path in tls.items()}} for name in tls},
            **{key: in_realm(key, value) for key, value in {
                **dict.fromkeys(("listener.realm", "broker.user.realm", "broker.psk_identity.realm", "broker.acl.realm"), "plant"),
                "broker.authz.reads": "both", "broker.realm.name": "other", "broker.realm.password_file": str(folder / "users2"),
                "broker.realm.no_match": "deny", "broker.realm.on_deny": "disconnect", "broker.realm.default_rules": False,
                "broker.realm.reads": "both", "broker.realm.rules_see_mountpoint": True}.items()},
            "broker.jwt.jwks_url": f"http://127.0.0.1:{self.port()}/keys",
            "broker.jwt.jwks_ca": str(tls["ca"]),
            **{f"tls.{key}": str(self.copies[path]) for key, path in tls.items()},
            "api.socket": str(self.node.folder / "api2.sock"),
            "api.bind": f"127.0.0.1:{self.port()}",
            "cluster.bind": address,
            **{f"cluster.store.{key}": {name: str(tls[name]) for name in ("ca", "cert", "key")} for key in ("ca", "cert", "key")},
            "broker.rewrite.from": "other/+",
            "broker.authn.password_file": str(folder / "users2"),
            "broker.psk.file": str(folder / "psk2"),
            "broker.psk_identity.key": "00" * 16,
            "broker.jwt.secret": {"secret": "another" * 4, "secret_file": None},
            "broker.jwt.secret_base64_encoded": {"secret_base64_encoded": True, "secret": "c2VjcmV0" * 4, "secret_file": None},
            "broker.jwt.secret_file": str(folder / "jwt2.secret"),
            "broker.jwt.public_key_file": str(folder / "jwt.pem"),
            "broker.jwt.jwks_file": str(folder / "jwks.json"),
            "broker.user.password_hash": HASH.replace("$o4", "$p4"),
            "broker.http.ca": str(tls["ca"]),
            "broker.http_authz.ca": str(tls["ca"]),
            "broker.acl.topics": ["meters/#"],
        }


@pytest.fixture
def everything(net, program, tmp_path):
    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    return Everything(net, Authority(program, tmp_path / "pki"))


def table_at(tables, path):
    """The table of this path, or its first row."""
    for name in path.split("."):
        tables = tables.get(name, {})
        tables = tables[0] if isinstance(tables, list) else tables
    return tables


def change(tables, key, value):
    """A copy of the tables in which the key has this value, or all keys of a dict that contains it, and the new value."""
    path, name = key.rsplit(".", 1)
    out = copy.deepcopy(tables)
    if callable(value):
        return out, value(out)
    row = out
    for part in path.split("."):
        row = row.setdefault(part, {})
        row = row[0] if isinstance(row, list) else row
    row.update(value if isinstance(value, dict) and name in value else {name: value})
    return out, row[name]


def session(port):
    client = open_tcp(port)
    client.sendall(wire.connect(4, "stays"))
    assert read(client, 4) == wire.connack()
    return client


def answers(client):
    try:
        return alive(client) and alive(client)  # the worker may get the reload after the first ping
    except ConnectionError:
        return False


def test_each_key(everything, full):
    """The short form changes every eighth key, and one of each section."""
    node = everything.node
    keys = reference(node.command("config", "reference").stdout)
    node.start()
    api = Api(node)
    client = None
    known, wrong, disconnecting = everything.changes(), [], set()
    omitted = set() if full else keys.keys() - {*list(keys)[::8], *SECTIONS, "api.socket", "listener.tls"}
    for key, (facts, example) in keys.items():
        if key in omitted:
            continue
        path, name = key.rsplit(".", 1)
        if path.startswith("system"):  # for the machine, not for the node
            continue
        error, before = reload(node, node.tables, api)
        client = client or session(node.mqtt_port)
        old = table_at(before, path).get(name)
        new = known[key] if key in known else example if old is None else another(facts, old)
        tables, new = change(node.tables, key, new)
        refused, after = reload(node, tables, api)
        expected = old if NEEDS_RESTART in facts else SECRETS.get(key, new)
        if error or refused or table_at(after, path).get(name) != expected:
            wrong.append((key, new, error or refused, table_at(after, path).get(name)))
        if not answers(client):
            disconnecting.add(key)
            client = None
    assert not wrong, "\n".join(map(str, wrong))
    with_tls = "tls psk tls_profile tls_version_min ca cert key crl client_certificate certificate_as certificate_field"
    for_logins = "allow_anonymous proxy_protocol proxies clientid_prefix username_as_clientid"  # a proxy ends anonymous logins
    refusing = {f"listener.{name}" for name in f"{with_tls} {for_logins} mountpoint".split()} - omitted
    assert not disconnecting ^ refusing, str(disconnecting ^ refusing)
    node.stop()


# One change of each table that a reload applies. None of them slows the clients down.
SECTIONS = [
    "agent.rotate_size", "agent.category.match", "receiver.memory_max", "receiver.category.chunk_max",
    "receiver.peer.categories", "input.memory_max", "input.token.categories", "upstream.window_max", "upstream.addresses", "upstream.subscribe.filter", "route.to",
    "agent.directory.category", "route.filter.mask", "fleet.gateways_max", "fleet.watch.name", "fleet.manager.absent_max",
    "route.spool.size_max", "listener.bind", "listener.connections_max", "listener.name", "tls.cert", "log.level",
    "broker.mqueue_messages_max", "broker.durability", "broker.shared_strategy", "broker.rewrite.to",
    "broker.auto_subscribe.qos", "broker.authn.order", "broker.psk.file", "broker.psk_identity.key",
    "broker.jwt.secret_file", "broker.http.url", "broker.http_authz.url", "broker.user.username",
    "broker.authz.no_match", "broker.realm.name", "broker.acl.username", "broker.flapping_detect.enable",
    "broker.overload_protection.memory_max", "cluster.ack_policy", "system.consumer.categories"]


def test_each_section_under_load(everything, full):
    node, clients = everything.node, 1000
    keys = reference(node.command("config", "reference").stdout)
    of_machine = {"system", "system.interface", "system.interface.route"}
    assert {key.rsplit(".", 1)[0] for key in keys} - {"node", "api", "cluster.store"} - of_machine \
        == {key.rsplit(".", 1)[0] for key in SECTIONS}
    node.start()
    known = everything.changes()

    def reload_all():
        api = Api(node)
        for key in SECTIONS * (5 if full else 1):
            facts, example = keys[key]
            old = table_at(tomllib.loads(api.get("/api/v5/configs")), key.rsplit(".", 1)[0]).get(key.rsplit(".", 1)[1])
            new = known[key] if key in known else example if old is None else another(facts, old)
            for tables in (change(node.tables, key, new)[0], node.tables):
                assert not reload(node, tables, api)[0], key

    async def run():
        crowd = Crowd(clients, 20)
        await crowd.connect(node.mqtt_port)
        crowd.start()
        await asyncio.get_running_loop().run_in_executor(None, reload_all)
        await asyncio.wait_for(crowd.stop(), patience(60))
        assert not crowd.gone() and not crowd.wrong()
        print(f"{sum(crowd.numbers)} messages, {2 * len(SECTIONS)} reloads")
        assert min(crowd.numbers) > 0
        for member in crowd.members:
            member.transport.abort()

    asyncio.run(run())
    node.stop()
