"""An edge and its receiver, brought into a state in which the lists have rows, and then stopped. The configurations use the
key names of the first release."""
import json
import select
import socket

import access_scenario
import declared
import mqtt_scenario
from harness.old_certificate import issue_without_role
from harness.client import Session
from harness.waiting import patience, wait_until

LETTERS = 7  # one for each case that removes a dead letter, and two that stay
LISTS = ["status", "audit", "routes", "upstreams", "spool", "receiver", "alarms", "alarms?history=true", "nodes", "nodes/edge",
         "nodes/edge/stats", "nodes/edge/metrics", "stats", "metrics", "listeners", "listeners/tcp:plain", "cluster",
         "cluster/members", "configs", "configs/document", "configs/history", "configs/nodes", "configs/schema", "log/level",
         "dashboard/history", "machine", "prometheus/stats", "spool/dead-letters?limit=1", "spool/dead-letters?route=all"]


def route(status, name):
    return next(row for row in status["routes"] if row["route"] == name)


def append(path, line):
    path.parent.mkdir(exist_ok=True)
    with open(path, "a") as file:
        file.write(line + "\n")


def start(probe):
    """Returns an edge with an alarm, waiting events and dead letters, and a receiver with a gap."""
    net = probe.net
    far = net.receiver("far", categories_max=1, lsd=f"127.0.0.1:{net.ports.take()}")
    api = {"bind": f"127.0.0.1:{net.ports.take()}"}
    edge = net.node("edge", agent={"rotate_age": "1s"}, listener=True, api=api,
                    broker={"sys_interval": "1s", "workers": 1, "authz": {"default_rules": False, "no_match": "allow"}},
                    upstreams={"next": [far.link], "gone": [f"127.0.0.1:{net.ports.take()}"],
                               "lsd": {"protocol": "lsd", "addresses": [far.tables["receiver"]["lsd"]]}},
                    routes=[{"name": "all", "to": ["next"]}, {"name": "old", "categories": ["old"], "to": ["lsd"]},
                            {"name": "brief", "topics": ["brief/#"], "to": ["next"], "spool": {"keep": "1s", "max": "1GiB"}},
                            {"name": "waits", "topics": ["waits/#"], "to": ["gone"]}]).start()
    client = Session(edge.mqtt_port, "producer", clean=True)
    for topic in ("brief/1", "waits/1", "waits/2"):
        client.send_publish(topic, f"payload of {topic}", qos=1, pid=1)
        client.expect("puback")
    client.disconnect()
    probe.wait_status(edge, lambda status: route(status, "brief")["dropped"])
    far.start()
    append(edge.source_dir / "clicks/1.log", "delivered")
    probe.wait_status(edge, lambda status: route(status, "all")["delivered"])
    for number in range(LETTERS):
        append(edge.source_dir / f"surplus{number}/1.log", "rejected")
    probe.wait_status(edge, lambda status: route(status, "all")["dead_lettered"] == LETTERS and status["alarms"])
    probe.wait_status(far, lambda status: status["gaps"])
    return edge, far


def add_dead_letters(probe, edge):
    config = edge.config_path

    def listed():
        return [row["id"] for row in json.loads(probe.send(edge, "GET", "/api/v5/spool/dead-letters")[1])["data"]]

    def old_enough(done):
        return not json.loads(done.stdout)["fresh"]
    ids = wait_until(lambda: len(found := listed()) == LETTERS and found, 60, listed)
    probe.verb(config, "spool dead-letter drop", *ids[-1:], until=old_enough)  # the newest one, so all are old enough now
    probe.verb(config, "dead-letter remove", ids[0])
    probe.request(edge, "POST", "spool/dead-letters/drop", {"ids": [ids[1]]})
    probe.request(edge, "POST", "spool/dead-letters/retry", {"ids": ["0123456789abcdef"]})
    probe.request(edge, "POST", "spool/dead-letters/retry", {}, case="invalid")
    for group in ("spool dead-letter", "dead-letter"):
        probe.verb(config, f"{group} list", "--limit", 1)
        probe.verb(config, f"{group} retry", case="no ids")
        probe.verb(config, f"{group} retry", "0123456789abcdef", case="unknown id")


def has_closed_chunk(probe, node):
    """Before that, `oldest_at` is null. Returns True for a release without the route."""
    response, text = probe.send(node, "GET", "/api/v5/receiver/categories")
    return response.status == 404 or response.status == 200 and any(row["oldest_at"] for row in json.loads(text)["data"])


def add_running(probe, edge, far):
    config = edge.config_path
    for verb in ("status", "audit", "alarms list", "upstream list", "config show", "log level", "cluster status"):
        probe.verb(config, verb)
    probe.verb(config, "route explain")
    probe.verb(config, "top", "--once")
    probe.verb(config, "status", "--check", case="check, alarm")
    probe.verb(far.config_path, "status", case="receiver")
    probe.verb(config, "log level", "warn", "--for", "1m", case="change")
    probe.request(edge, "PUT", "log/level", {"level": "info"})
    probe.verb(config, "spool list", case="node runs")
    probe.verb(config, "upstream forget", "none", far.link, case="unknown upstream")
    probe.request(edge, "POST", "upstreams/forget", {"upstream": "none", "receiver": far.link, "dry_run": True}, case="unknown")
    probe.request(edge, "POST", "upstreams/forget", {}, case="invalid")
    for path in LISTS:
        probe.request(edge, "GET", path)
    for path in ("/status", "/status?format=json", "/livez", "/readyz"):
        probe.request(edge, "GET", path)
        if "bind" in edge.tables["api"]:
            probe.request(edge, "GET", path, case="TCP", tcp=True)
    wait_until(lambda: has_closed_chunk(probe, far), 60, far.log, step=0.2)
    for path in ("status", "receiver", "receiver/categories", "receiver/categories/clicks/chunks"):
        probe.request(far, "GET", path, case="receiver")
    if openapi := probe.request(edge, "GET", "/api-docs", fields=False):
        declared.add_routes(probe.listing, openapi)
        for node in (edge, far):
            declared.add_metrics(probe.listing, probe.request(node, "GET", "/metrics"))
    probe.verb(config, "selftest", "--for", "1s", case="fails")
    probe.verb(far.config_path, "selftest", "--for", "1m")
    probe.verb(config, "flush", "--timeout", "1s", case="events wait")
    probe.verb(far.config_path, "flush")
    probe.verb(config, "tap", "none", case="unknown route")
    probe.verb(config, "support", probe.folder / "support.tar")


def add_stopped(probe, edge):
    config = edge.config_path
    for verb, *arguments in (["status"], ["audit"], ["users list"], ["acl list"], ["ban add", "client", "x"], ["alarms list"],
                             ["upstream forget", "next", "127.0.0.1:1"], ["clients list"], ["publish", "a", "b"], ["selftest"],
                             ["spool dead-letter list"], ["spool dead-letter retry", "--all"], ["spool list"], ["spool check"]):
        probe.verb(config, verb, *arguments, case="node stopped")
    probe.verb(config, "spool list", "--route", "none", case="unknown route")
    segment = next(path for path in (edge.data / "spool/waits").iterdir() if b"payload of waits/1" in path.read_bytes())
    segment.write_bytes(segment.read_bytes().replace(b"payload of waits/1", b"damaged of waits/1"))
    for verb in ("spool check", "spool repair"):
        probe.verb(config, verb, "--route", "waits", case="damage")
    for sample, kind in (("clicks", "category"), ("brief/1", "topic"), ("clicks/1.log", "file")):
        probe.verb(config, "route explain", sample, "--as", kind, case=kind)
    probe.verb(config, "route explain", "other/1", "--as", "topic", case="no route")


def forward_until_owned(probe, listener, sender, receiver):
    """Forwards one link, and cuts it before the decision of the sender that the receiver owns a batch gets through."""
    listener.settimeout(patience(60))
    with listener, listener.accept()[0] as near, socket.create_connection(("127.0.0.1", receiver.link_port)) as far:
        def owned():
            for source in select.select([near, far], [], [], 0)[0]:
                data = source.recv(65536)
                if probe.status(sender)["upstreams"][0]["receivers"][0]["owned_batches"]:
                    return True
                (far if source is near else near).sendall(data)
            return False
        wait_until(owned, 60, sender.log)


def add_strict_upstream(probe):
    """A sender with dedup = "strict" waits for a receiver that owns a batch and is gone."""
    port = probe.net.ports.take()
    listener, address = socket.create_server(("127.0.0.1", port)), f"127.0.0.1:{port}"
    owner = probe.net.receiver("owner").start()
    node = probe.net.node("strict", agent={}, upstreams={"next": {"addresses": [address], "dedup": "strict"}},
                          routes=[{"name": "all", "to": ["next"]}]).start()
    append(node.source_dir / "clicks/1.log", "owned")
    forward_until_owned(probe, listener, node, owner)
    probe.wait_status(node, lambda status: status["upstreams"][0]["waits_for"])
    probe.listing.add_document("http GET /api/v5/status (receiver gone)", probe.status(node)["upstreams"], ".upstreams")
    probe.request(node, "POST", "upstreams/forget", {"upstream": "next", "receiver": address, "dry_run": True})
    probe.verb(node.config_path, "upstream forget", "next", address, case="not confirmed")
    probe.verb(node.config_path, "upstream forget", "next", address, "--yes")
    node.stop()
    owner.stop()


def add_certificate_without_role(probe):
    pki = probe.folder / "old-pki"
    probe.run("pki", "init", pki)
    probe.run("pki", "issue", pki, "tls-far", "--ip", "127.0.0.1")
    issue_without_role(pki, "tls-edge")

    def tls(name):
        return {"ca": pki / "ca.crt", "cert": pki / f"{name}.crt", "key": pki / f"{name}.key"}
    far = probe.net.node("tls-far", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=tls("tls-far")).start()
    edge = probe.net.edge("tls-edge", [far], tls=tls("tls-edge")).start()
    outcome = far.wait_log("link_session_opened|has no role", 60)[0]
    probe.listing.add("link with a certificate without a role", "opens" if outcome == "link_session_opened" else "refused")
    edge.stop()
    far.stop()


def add(probe):
    edge, far = start(probe)
    with open(edge.source_dir / "clicks/open.log", "a") as held:  # the agent keeps a file that a producer has open
        print("delivered", file=held, flush=True)
        mqtt_scenario.add(probe, edge)
        access_scenario.add(probe, edge)
        add_dead_letters(probe, edge)
        probe.wait_status(edge, lambda status: status["kept_files"])
        add_running(probe, edge, far)
    mqtt_scenario.add_alarm_topics(probe, edge, far)
    edge.stop()
    far.stop()
    add_stopped(probe, edge)
    add_strict_upstream(probe)
    add_certificate_without_role(probe)
