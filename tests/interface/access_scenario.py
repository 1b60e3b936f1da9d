"""Users, rules, bans, API keys and accounts of a running node."""
import base64

DATABASE = "authentication/password_based:built_in_database"
RULES = "authorization/sources/built_in_database/rules"
BANS = {"clientid": "c", "username": "u", "peerhost": "192.0.2.1", "peerhost_net": "192.0.2.0/24", "clientid_mask": "c*",
        "username_mask": "u*"}
SHORT_BANS = {"client": "c", "user": "u", "address": "192.0.2.1", "network": "192.0.2.0/24"}
PASSWORD = "correct zebra"


def add_users(probe, node):
    config, password = node.config_path, ["--stdin", "--iterations", 10]
    hashed = probe.run("users", "hash", *password, given=PASSWORD).stdout.strip()
    probe.verb(None, "users hash", *password, given=PASSWORD)
    probe.verb(config, "users add", "ann", *password, given=PASSWORD)
    probe.verb(config, "users add", "ann", *password, given=PASSWORD, case="exists")
    probe.verb(config, "users add", "a:b", *password, given=PASSWORD, case="invalid")
    probe.verb(config, "users passwd", "ann", "--superuser", *password, given=PASSWORD)
    probe.verb(config, "users import", "-", given=f"bob:{hashed}\n")
    probe.verb(config, "users list")
    probe.verb(config, "users del", "ann")
    probe.verb(config, "users del", "ann", case="unknown")
    user = {"user_id": "eve", "password_hash": hashed, "is_superuser": True}
    probe.request(node, "POST", f"{DATABASE}/users", user)
    probe.request(node, "POST", f"{DATABASE}/users", user, case="exists")
    probe.request(node, "POST", f"{DATABASE}/users", {}, case="invalid")
    probe.request(node, "PUT", f"{DATABASE}/users/eve", user)
    probe.request(node, "POST", f"{DATABASE}/import_users", {"users": [user]})
    probe.request(node, "GET", f"{DATABASE}/users")
    probe.request(node, "GET", f"{DATABASE.replace(':', '%3A')}/users")
    probe.request(node, "DELETE", f"{DATABASE}/users/eve")
    probe.request(node, "DELETE", f"{DATABASE}/users/eve", case="unknown")


def add_rules(probe, node):
    config = node.config_path
    added = probe.verb(config, "acl add", "deny", "a/#", "--user", "u", "--client", "c", "--address", "192.0.2.0/24")
    probe.verb(config, "acl add", "deny", "a/#/b", case="invalid")
    rule = {"permission": "deny", "action": "publish", "username": "u", "clientid": "c", "ipaddress": "192.0.2.1",
            "topics": ["a"]}
    second = probe.request(node, "POST", RULES, rule)
    probe.request(node, "POST", RULES, {}, case="invalid")
    probe.request(node, "POST", RULES, {**rule, "comment": "x"}, case="unknown member", fields=False)
    probe.verb(config, "acl list")
    probe.request(node, "GET", RULES)
    probe.verb(config, "acl del", added["id"])
    probe.verb(config, "acl del", added["id"], case="unknown")
    probe.request(node, "DELETE", f"{RULES}/{second['id']}")
    probe.request(node, "POST", RULES.replace("/rules", "/import_rules"), {"rules": [rule]})
    probe.request(node, "POST", RULES.replace("/rules", "/import_rules"), {"rules": [{}]}, case="invalid")
    probe.verb(config, "acl import", "-", given="user bob\ntopic read a/#\n")


def add_bans(probe, node):
    config = node.config_path
    for kind, value in {**BANS, **SHORT_BANS}.items():
        probe.verb(config, "ban add", kind, value, "--for", "1h", case=kind)
        probe.verb(config, "ban del", kind, value, case=kind)
    probe.verb(config, "ban add", "colour", "x", case="invalid")
    probe.verb(config, "ban del", "client", "x", case="unknown")
    for kind, value in BANS.items():
        probe.request(node, "POST", "banned", {"as": kind, "who": value, "until": "2999-01-01T00:00:00Z"}, case=kind)
    probe.request(node, "POST", "banned", {}, case="invalid")
    probe.verb(config, "ban list")
    probe.request(node, "GET", "banned")
    probe.request(node, "GET", "banned?colour=red", fields=False)
    for kind, value in BANS.items():
        probe.request(node, "DELETE", f"banned/{kind}/{value.replace('/', '%2F')}")


def add_keys_and_accounts(probe, node):
    config = node.config_path
    if key := probe.verb(config, "api-keys add", "ops", "--role", "viewer"):
        basic = {"Authorization": "Basic " + base64.b64encode(f"ops:{key['api_secret']}".encode()).decode()}
        probe.request(node, "GET", "log/level", case="TCP", tcp=True, headers=basic)
        probe.request(node, "GET", "log/level", case="TCP, no key", tcp=True)
        probe.request(node, "PUT", "log/level", {"level": "info"}, case="TCP, viewer", tcp=True, headers=basic)
        login = probe.request(node, "POST", "login", {"username": "ops", "password": key["api_secret"]}, tcp=True)
        probe.request(node, "POST", "logout", tcp=True, headers={"Authorization": "Bearer " + login["token"]})
    probe.request(node, "POST", "api_key", {"name": "second"})
    probe.verb(config, "accounts add", "admin", "--role", "administrator", "--stdin", given=PASSWORD)
    for path in ("api_key", "api_key/ops", "accounts"):
        probe.request(node, "GET", path)
    probe.request(node, "DELETE", "api_key/second")
    for verb, *arguments in (["api-keys list"], ["api-keys remove", "ops"], ["accounts list"]):
        probe.verb(config, verb, *arguments)
    probe.verb(config, "accounts remove", "none", case="unknown")


def add(probe, node):
    for part in (add_users, add_rules, add_bans, add_keys_and_accounts):
        part(probe, node)
