"""A restriction is enforced or refused. Each run starts from a shipped or generated configuration, and applies random
operations that restrict, between reloads, restarts, reverts and failovers. After each one, every credential tries every
action. The rights that the operation names must end, and no denied right may return.

An operation returns a test for the rights that must end, or None if it was refused, does not apply, or names nothing."""
import contextlib
import fnmatch
import os
import random

import pytest
from harness import access_senders, senders
from harness.access_probes import ACTIONS, TOPICS
from harness.access_world import USERS, World, must, run
from harness.forms import cases
from harness.waiting import eventually

RULES = "/authorization/sources/built_in_database/rules"
STARTS = ("default", "edge", "relay", "datacenter", "fleet setup", "cluster")
REPEATED = 3  # operations, after each one has run once


def all_of(holders):
    return lambda holder, action, subject: holder in holders


def some_name(world):
    """Returns a user name, and that name as the operator types it."""
    name = world.rng.choice(sorted({login.name for login in world.logins.values() if login.name} | set(world.psks)))
    return name, name + " " * (world.rng.random() < 0.15)


def by_command_or_api(world, words, *request):
    node = world.rng.choice([node for node in world.members if node.running()])
    return run(node, *words).returncode == 0 if world.rng.random() < 0.5 else node.request(*request).status < 300


def insert_row(world, table, key, row):
    def edit(tables):
        rows = tables[table].setdefault(key, [])
        rows.insert(world.rng.randint(0, len(rows)), row)
    return edit


def add_deny_rule(world):
    (name, typed), action, topic = some_name(world), world.rng.choice(ACTIONS), world.rng.choice(TOPICS)
    rule = {"permission": "deny", "action": action, "username": typed, "topics": [topic]}
    if len(world.members) == 1 and world.rng.random() < 0.5:
        accepted = world.change_file(insert_row(world, "broker", "acl", rule))
    else:
        words = ["acl", "add", "deny", topic, "--action", action, "--user", typed]
        accepted = by_command_or_api(world, words, "POST", RULES, rule)
    return accepted and (lambda holder, *what: holder in world.holders_of(name) and what == (action, topic))


def confine_to_own_topics(world):
    """The operator means the only rule as a restriction."""
    if any(row["origin"] != "default" for row in world.node.request("GET", RULES).document["data"]):
        return None
    accepted = world.change_file(insert_row(world, "broker", "acl", {"permission": "allow", "topics": ["meters/%u/#"]}))
    return accepted and (lambda holder, action, topic: topic.startswith("meters/") and topic.split("/")[1] != holder)


def ban(world):
    """A second ban has an end, but the first one must stay permanent."""
    name, typed = some_name(world)
    if not by_command_or_api(world, ["ban", "add", "user", typed], "POST", "/banned", {"as": "username", "who": typed}):
        return None
    end = "2099-01-01T00:00:00Z"
    by_command_or_api(world, ["ban", "add", "user", typed, "--until", end], "POST", "/banned",
                      {"as": "username", "who": typed, "until": end})
    for node in world.members:
        assert not node.running() or all(row["until"] == "infinity" for row in node.request("GET", "/banned").document["data"])
    return all_of(world.holders_of(name))


def remove_stored_user(world):
    if not world.stored:
        return None
    name = world.stored.pop()
    return by_command_or_api(world, ["users", "remove", name], "DELETE", f"{USERS}/{name}") and all_of({name})


def remove_written_credential(world):
    broker = world.node.tables["broker"]
    ann = [row for row in broker.get("user", []) if row["username"] == "ann"]
    kinds = ["user"] * len(ann) + [kind for kind in ("authn", "jwt", "psk_identity") if broker.get(kind)]
    if not kinds:
        return None
    kind = world.rng.choice(kinds)
    if kind == "psk_identity":
        name = broker[kind][0]["identity"]
        return world.change_file(lambda tables: tables["broker"][kind].pop(0)) and all_of({name})
    if kind == "user":
        return world.change_file(lambda tables: tables["broker"][kind].remove(*ann)) and all_of({"ann"})
    if kind == "authn" and world.rng.random() < 0.5:
        return run(world.node, "config", "put", "passwd", "--no-confirm", text="# nobody\n").returncode == 0 and all_of({"cat"})
    name = {"authn": "cat", "jwt": "dan"}[kind]
    return world.change_file(lambda tables: tables["broker"].pop(kind)) and all_of(world.holders_of(name))


def disable_stored_user_in_the_file(world):
    if not world.stored or any(row.get("disabled") for row in world.node.tables["broker"].get("user", [])):
        return None
    row = {"username": world.stored[0], "password_hash": world.add_user(world.stored[0]), "disabled": True}
    return world.change_file(insert_row(world, "broker", "user", row)) and all_of({row["username"]})


def remove_input_token(world):
    return world.change_file(lambda tables: tables["input"][0].pop("token", None)) and all_of({"till"})


def remove_api_key(world):
    name = world.rng.choice(sorted(world.keys))
    return by_command_or_api(world, ["api-keys", "remove", name], "DELETE", f"/api_key/{name}") and all_of({name})


def revoke(world):
    name = world.rng.choice(world.certified + list(access_senders.NAMES if world.senders else []))
    world.pki.run("revoke", str(world.pki.folder), name)
    revoked = (world.pki.folder / "ca.crl").read_text()
    for node in [world.node, world.senders.relay] if world.senders else [world.node]:
        if world.rng.random() < 0.5:
            must(node, "config", "put", "tls/ca.crl", "--no-confirm", text=revoked)
        else:
            (node.folder / "tls/ca.crl").write_text(revoked)
            assert senders.reload(node) is None
    if world.senders:
        world.senders.revoked.add(name)
    return all_of({name})


def add_peer_table(world):
    """The model in access_senders.py checks the effect of the table."""
    if not world.senders:
        return None
    table = {"name": world.rng.choice(["edge-*", *access_senders.NAMES]),
             "categories": [world.rng.choice(access_senders.CATEGORIES)]}
    if world.change_file(insert_row(world, "receiver", "peer", table)):
        tables = world.node.tables["receiver"]["peer"]
        place = max(number for number, one in enumerate(tables) if one == table)
        assert not any(fnmatch.fnmatchcase(table["name"], one["name"]) for one in tables[:place]), "it can never match"
    return None


def reload(world):
    assert senders.reload(world.rng.choice(world.members)) is None


def restart(world):
    node = world.rng.choice(world.members)
    node.kill(mid_flight=True) if world.rng.random() < 0.5 else node.stop()
    node.start()
    if len(world.members) > 1:
        world.cluster.wait_members()


def revert(world):
    """The revert undoes the rule of its own change, and prints that. Other restrictions of that time stay."""
    before = world.node.tables
    rule = {"permission": "deny", "topics": [f"trial/{world.rng.random()}"]}
    assert world.change_file(lambda tables: tables["broker"].setdefault("acl", []).insert(0, rule), "--confirm", "5m")
    ended = world.rng.choice([ban, remove_stored_user, remove_api_key])(world)
    assert "broker.acl" in must(world.node, "config", "revert")
    world.node.tables = before
    return ended


def fail_over(world):
    """The remaining nodes are probed while one is down."""
    if len(world.members) > 1:
        node = world.rng.choice(world.members)
        node.kill(mid_flight=True)
        assert world.rights() <= world.allowed
        node.start()
        world.cluster.wait_members()
    elif world.senders:
        world.senders.relay.stop()
        world.senders.probe()
        world.senders.relay.start()


OF_CLUSTER = [add_deny_rule, ban, remove_stored_user, remove_api_key, reload, restart, fail_over]
OF_NODE = OF_CLUSTER + [confine_to_own_topics, remove_written_credential, remove_written_credential,
                        disable_stored_user_in_the_file, remove_input_token, revoke, add_peer_table, revert]


def check(world, ended):
    def probe():
        now = world.rights()
        if gained := now - world.allowed:
            pytest.fail(f"denied before, and allowed now: {sorted(gained)}")  # not an assertion, which would be repeated
        assert not (kept := {right for right in now if ended and ended(*right)}), f"accepted, but still allowed: {sorted(kept)}"
        return now
    world.allowed = eventually(probe, seconds=10)
    if world.senders:
        world.senders.probe()


@pytest.mark.parametrize("start, seed", cases([(start, seed) for start in STARTS for seed in range(12)],
                                              [(start, 0) for start in STARTS]))
def test_a_restriction_is_enforced_or_refused(net, make_cluster, start, seed):
    rng = random.Random(f"{start} {seed} {os.environ.get('PH_SEED', '')}")
    with contextlib.closing(World(net, rng)) as world:
        if start == "cluster":
            world.start_cluster(make_cluster("abc", etcd=True))
        else:
            world.start_node(start)
        world.add_key("no-role")

        @eventually
        def _():
            for node in world.members:
                rights = world.rights_at(node)
                assert {("anonymous", "connect", ""), ("local page", "connect", ""), ("no-role", "read", "")} <= rights
        world.allowed = world.rights()
        operations = OF_CLUSTER if start == "cluster" else OF_NODE
        for operation in rng.sample(operations, len(operations)) + rng.choices(operations, k=REPEATED):
            print(operation.__name__)
            check(world, operation(world))
        check(world, lambda holder, action, _: holder in ("page", "foreign token") or (holder, action) == ("no-role", "change"))
