"""Why does nothing arrive? The alarms of the edge alone show each cause."""
import json
import os
import re
import socket
import subprocess

import pytest
from harness import writers
from harness.disks import fill, needs_root, small_disk  # noqa: F401
from harness.waiting import patience, wait_until

USER = 65534


@pytest.fixture
def silent_port(rng):
    """An address at which nothing answers: the queue of its listener is full, so the kernel drops further connections."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen(0)
        waiting = []
        for _ in range(4):
            one = socket.socket()
            one.setblocking(False)
            one.connect_ex(listener.getsockname())
            waiting.append(one)
        yield listener.getsockname()[1]
        for one in waiting:
            one.close()


def certificate(node, folder, name):
    """Makes an authority and a certificate of it: the table [tls]."""
    for arguments in (("init", str(folder)), ("issue", str(folder), name, "--ip", "127.0.0.1")):
        done = node.command("pki", *arguments)
        assert done.returncode == 0, done.stderr
    for path in (folder, *folder.iterdir()):
        os.chown(path, USER, USER)
    return {"ca": folder / "ca.crt", "cert": folder / f"{name}.crt", "key": folder / f"{name}.key"}


def alarms(node):
    done = node.command("alarms", "list", "--json", "-c", str(node.config_path))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["data"]


@needs_root
def test_the_edge_shows_each_cause_for_which_nothing_arrives(open_net, small_disk, silent_port):  # noqa: F811
    net = open_net
    dc1 = net.receiver("dc1", listener=True, category=[{"match": ["quota"], "quota": "64KiB"}])
    full = net.receiver("full")
    small_disk(full.events_dir, "16m")
    fill(full.events_dir / "ballast")
    owner = net.receiver("owner")
    for node, category in ((dc1, "held"), (owner, "strict")):  # another entry is in place of the category
        (node.events_dir / category).write_text("")
    secure = net.node("secure", receiver={"tls": True}, routes=[{"name": "all", "to": ["files"]}])
    secure.tables["tls"] = certificate(secure, net.folder / "pki-secure", "secure")
    secure.write_config()
    upstreams = {
        "down": f"127.0.0.1:{silent_port}",
        "refused": f"127.0.0.1:{net.ports.take()}",
        "name": {"addresses": ["receiver.invalid:3706"], "insecure_plain": True},
        "foreign": {"addresses": [secure.link], "tls": True},
        "plain": secure.link,
        "tls": {"addresses": [dc1.link], "tls": True},
        "port": f"127.0.0.1:{dc1.mqtt_port}",
        "disk": full.link,
        "quota": dc1.link,
        "held": dc1.link,
        "strict": {"addresses": [owner.link], "dedup": "strict"},
        "denied": dc1.link,
    }
    edge = net.node("edge", agent={"mode": "tail"}, user=USER,
                    upstreams={name: {"tls": False, **to} if isinstance(to, dict) else {"addresses": [to], "tls": False}
                               for name, to in upstreams.items()},
                    routes=[{"name": "other", "to": ["denied"]},
                            *({"name": name, "categories": [name], "to": [name]} for name in upstreams if name != "denied")])
    edge.tables["tls"] = certificate(edge, net.folder / "pki-edge", "edge")
    edge.write_config()
    for name in upstreams:
        writers.append_lines(edge.source_dir / name / "1.log", name, 0, 1000)
    unreadable = edge.source_dir / "denied/1.log"
    unreadable.chmod(0)
    net.start()
    wait_until(lambda: edge.status()["upstreams"][list(upstreams).index("strict")]["receivers"][0]["owned_batches"], 20,
               edge.status)
    owner.kill(mid_flight=True)
    # The first batch can contain all lines; only further ones wait for the quota.
    wait_until(lambda: edge.route("quota")["delivered"], 20, lambda: edge.route("quota"))
    writers.append_lines(edge.source_dir / "quota/1.log", "quota", 1000, 1000)

    expected = {  # alarm, what it is about, its cause
        "down": ("upstream_unreachable", "upstream down", rf"\(127.0.0.1:{silent_port}: no answer"),
        "refused": ("upstream_unreachable", "upstream refused", r"\(127.0.0.1:\d+: connection refused\)"),
        "name": ("upstream_unreachable", "upstream name", r"\(receiver.invalid:3706: name not found"),
        "foreign": ("upstream_unreachable", "upstream foreign", "the peer's certificate was issued by a different CA"),
        "plain": ("upstream_unreachable", "upstream plain", "the receiver uses TLS, and this upstream does not"),
        "tls": ("upstream_unreachable", "upstream tls", "the peer does not use TLS"),
        "port": ("upstream_unreachable", "upstream port", "is this a posthouse link port, and does it use TLS"),
        "disk": ("route_stalled", "route disk to disk", "paused: disk full at full"),
        "quota": ("route_stalled", "route quota to quota", "paused: category quota: quota exceeded at dc1"),
        "held": ("route_stalled", "route held to held", "paused: category held: no directory .* at dc1"),
        "strict": ("upstream_strict_waits", f"upstream strict, receiver {owner.link}", "may have been published there"),
        "denied": ("file_unreadable", str(unreadable), "Permission denied"),
    }

    def missing():
        found = {(one["code"], one["about"]): one["text"] for one in alarms(edge)}
        return [name for name, (code, about, cause) in expected.items()
                if not re.search(cause, found.get((code, about), ""))]
    wait_until(lambda: not missing(), 60, lambda: f"no alarm with the cause of {missing()}:\n{json.dumps(alarms(edge), indent=1)}")

    shown = subprocess.run([edge.program, "status", "--verbose", "-c", edge.config_path], capture_output=True, text=True,
                           timeout=patience(30)).stdout
    assert re.search(r"quota +\S+ +dc1 +ready .*paused: category quota: quota exceeded at dc1", shown), shown
    assert re.search(r"refused +\S+ +unreachable .*connection refused", shown), shown
    unreadable.chmod(0o644)
    (dc1.events_dir / "held").unlink()
    (full.events_dir / "ballast").unlink()
    for route in ("other", "held", "disk"):
        wait_until(lambda route=route: edge.route(route)["delivered"] == 1000, 60, lambda route=route: edge.route(route))
