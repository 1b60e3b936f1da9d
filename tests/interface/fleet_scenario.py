"""A manager with one gateway, from its invitation over a rollout to its revocation."""
import json

import declared
from harness import fleet, identities, managed
from harness.net import Net
from harness.waiting import wait_until


def add_enrolment(probe, shops):
    """Returns the gateway."""
    manager, config = shops.manager, shops.manager.config_path
    probe.verb(None, "fleet init", "shops", "--names", "shop-*")
    probe.verb(config, "fleet invite", "other", "--address", manager.link, case="name outside the mask")
    invitation = probe.verb(config, "fleet invite", "shop-1", "--address", manager.link, "--allow", "config")
    for_relay = probe.verb(config, "fleet invite", "shop-3", "--address", f"relay-1.example:{manager.link_port}",
                           case="future relay")
    if "id" in for_relay:
        probe.run("fleet", "uninvite", for_relay["id"], "-c", config)
    spare = probe.request(manager, "POST", "fleet/invitations", {"names": "shop-2", "addresses": [manager.link]})
    probe.verb(config, "fleet invitations")
    probe.request(manager, "GET", "fleet/invitations")
    probe.verb(config, "fleet uninvite", spare["id"])
    gateway = shops.add_gateway("shop-1", invitation=invitation).start()
    managed.wait_enrolled(gateway)
    probe.verb(config, "fleet certificates")
    probe.request(manager, "GET", "fleet/certificates")
    probe.verb(gateway.config_path, "fleet status", case="gateway")
    return gateway


def add_list(probe, manager):
    def reported():
        row = fleet.gateways(manager).get("shop-1")
        return row and row["version"] and not row["alarms"]
    wait_until(reported, 60, lambda: fleet.gateways(manager), step=0.1)
    probe.verb(manager.config_path, "fleet list")
    probe.verb(manager.config_path, "fleet show", "shop-1")
    probe.verb(manager.config_path, "fleet show", "none", case="unknown gateway")
    for path in ("fleet", "fleet/gateways", "fleet/gateways/shop-1", "fleet/groups?by=site"):
        probe.request(manager, "GET", path)
    declared.add_metrics(probe.listing, probe.request(manager, "GET", "/metrics"))


def add_actions(probe, shops, gateway):
    """Requires that the agent runs. It reads the new rights at its next poll."""
    manager, config = shops.manager, shops.manager.config_path
    probe.verb(config, "fleet fetch", "shop-1", "log", case="no right")
    gateway.tables["fleet"]["allow"] += ["diagnose", "actions"]
    gateway.write_config()
    probe.verb(config, "fleet fetch", "shop-1", "log", until=lambda done: "lacks" not in done.stdout)
    selftest = ("shop-1", "selftest", "--key", shops.folder / "plan.key")
    probe.verb(config, "fleet run", *selftest)
    signed = probe.verb(None, "fleet run", *selftest, "--sign-only", case="only signed")
    probe.verb(config, "fleet submit", given=json.dumps(signed))
    probe.verb(config, "fleet actions")
    probe.request(manager, "POST", "fleet/actions", {"gateway": "shop-1", "action": "alarms"})
    probe.request(manager, "GET", "fleet/actions")


def add_rollout(probe, shops, gateway):
    manager, config = shops.manager, shops.manager.config_path
    shops.describe([gateway])
    probe.verb(config, "fleet apply", given=json.dumps(probe.verb(None, "fleet sign", shops.folder)))
    probe.verb(config, "fleet apply", given="{}", case="invalid")
    probe.verb(config, "fleet pause", "shops")
    probe.verb(config, "fleet resume", "shops")
    shops.start_agent(gateway)
    try:
        shops.wait_phases("done")
    finally:
        shops.kill_agent(gateway.name)
    probe.verb(config, "fleet status")
    probe.verb(config, "fleet status", "shops", case="group")
    for path in ("fleet/rollouts", "fleet/rollouts/shops/gateways"):
        probe.request(manager, "GET", path)
    shops.roll_out([gateway], site="next")
    probe.verb(config, "fleet diff", "shops")
    for path in ("fleet/rollouts/shops/diff", "fleet/rollouts/shops/good_plans"):
        probe.request(manager, "GET", path)
    probe.verb(config, "fleet rollback", "shops", "--key", shops.folder / "plan.key")
    probe.verb(config, "fleet withdraw", "shops")


def add_setup(probe, shops):
    """Another manager, whose restore forgets a gateway."""
    net = shops.net
    shops.manager = manager = net.receiver("ams").start()
    probe.verb(manager.config_path, "fleet setup", net.folder / "keys", "--names", "shop-*", "--address", manager.link)
    probe.verb(manager.config_path, "fleet configure", given="[fleet]\ngateways_max = 50\n")
    identities.back_up(manager)
    gateway = shops.add_gateway("shop-9").start()
    managed.wait_enrolled(gateway)
    identities.restore(manager, new_disk=True)
    identities.wait_states(manager, "shop-9 unknown")
    probe.verb(manager.config_path, "fleet adopt", "shop-9")
    gateway.stop()
    manager.stop()


def add(probe):
    net = Net(probe.program, probe.folder / "fleet", probe.net.random)  # the cluster has an authority of the same name
    net.ports, net.nodes = probe.net.ports, probe.net.nodes
    shops = managed.Fleet(net)
    manager = shops.add_manager().start()
    gateway = add_enrolment(probe, shops)
    shops.start_agent(gateway)  # without it, the gateway has an alarm after a few polls
    try:
        add_list(probe, manager)
        add_actions(probe, shops, gateway)
    finally:
        shops.kill_agent(gateway.name)
    add_rollout(probe, shops, gateway)
    gateway.stop()
    probe.verb(manager.config_path, "fleet revoke", "shop-1")
    probe.verb(manager.config_path, "fleet forget", "shop-1")
    manager.stop()
    add_setup(probe, shops)
