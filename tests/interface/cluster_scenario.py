"""Two cores that form a cluster, change its configuration, evacuate one node, and part."""
import declared
import mqtt_scenario

CASE = "cluster"
LISTS = ["status", "nodes", "nodes/b", "cluster", "cluster/members", "stats", "metrics", "clients", "subscriptions", "topics",
         "alarms", "log/level?node=*", "log/level?node=none", "configs/document", "configs/history", "configs/nodes"]


def make_core(probe, name):
    def address():
        return f"127.0.0.1:{probe.net.ports.take()}"
    pki = probe.folder / "cluster-pki"
    probe.run("pki", "issue", pki, name, "--ip", "127.0.0.1")
    return probe.net.node(
        name, node={"site": "cluster"}, broker={"workers": 1},
        tls={"ca": pki / "ca.crt", "cert": pki / f"{name}.crt", "key": pki / f"{name}.key"},
        listener=[{"name": "plain", "bind": address(), "tls": False, "allow_anonymous": True}],
        upstreams={"gone": [address()]}, routes=[{"name": "waits", "topics": ["waits/#"], "to": ["gone"]}],  # for an alarm
        cluster={"role": "core", "replicas": 1, "bind": address(), "messages_bind": address(),
                 "store": {"bind": address(), "heartbeat_interval": "250ms", "election_timeout": "2s"},
                 "peer_timeout": "30s"})


def complete(status):
    view = status["cluster"]
    return (view["ready"] and view["owns_sessions"] and not view["replicas_missing"] and view["membership"]["quorum"]
            and [row["state"] for row in view["membership"]["members"]] == ["active"] * 2
            and [(row["state"], row["in_sync"]) for row in view["peers"]] == [("up", True)] and status["alarms"])


def add_configuration(probe, a):
    config = a.config_path
    text = probe.verb(config, "config export")["text"]
    changed = text.replace("[broker]\n", "[broker]\ninflight_max = 7\n")
    assert changed != text, text
    probe.request(a, "POST", "configs/check", {"text": changed})
    probe.request(a, "POST", "configs/check", {"text": "none = 1"}, case="invalid")
    probe.request(a, "POST", "configs/diff", {"text": changed})
    probe.verb(config, "config diff", given=changed, case=CASE)
    probe.verb(config, "config apply", "--confirm", "1h", given=changed, case=CASE)
    for verb in ("config history", "config confirm", "config nodes", "config rollback"):
        probe.verb(config, verb, case=CASE)


def add_evacuation(probe, a):
    config = a.config_path
    probe.verb(config, "rebalance stop", case="not started")
    probe.verb(config, "rebalance start", "--evacuation", "--wait-health-check", "1h")
    probe.verb(config, "rebalance status")
    for path in ("load_rebalance/status", "load_rebalance/global_status", "load_rebalance/availability_check", "/readyz"):
        probe.request(a, "GET", path, case="evacuation")
    probe.request(a, "GET", "/status", case="evacuation", fields=False)
    probe.verb(config, "rebalance stop")


def add(probe):
    probe.run("pki", "init", probe.folder / "cluster-pki")
    a, b = (make_core(probe, name).start() for name in "ab")
    probe.verb(a.config_path, "cluster init")
    probe.verb(a.config_path, "cluster invite", "b", "--role", "core")
    probe.verb(b.config_path, "cluster join", "a@" + a.tables["cluster"]["bind"])
    probe.verb(a.config_path, "cluster invite", "later", "--role", "replicant", "--for", "1h")
    for node in (a, b):
        probe.wait_status(node, complete)
    add_configuration(probe, a)
    with mqtt_scenario.sessions(b):
        probe.wait_status(a, lambda status: complete(status) and status["balances"])
        for verb in ("status", "cluster status", "clients list", "alarms list"):
            probe.verb(a.config_path, verb, case=CASE)
        for path in LISTS:
            probe.request(a, "GET", path, case=CASE)
        declared.add_metrics(probe.listing, probe.request(a, "GET", "/metrics"))
    add_evacuation(probe, a)
    probe.verb(a.config_path, "cluster init", case="member")
    probe.verb(a.config_path, "cluster force-leave", "none", case="unknown")
    probe.verb(b.config_path, "cluster leave")
