"""An operator's commands and requests to a cluster, and waits for their results."""
import contextlib
import json

from harness.cluster import wait_status
from harness.live_settings import Api as LocalApi, reload
from harness.node import UnixConnection
from harness.waiting import patience, wait_until

HEALTH = ("/status", "/readyz", "/api/v5/load_rebalance/availability_check")
PLAIN_API = {"tls": False}


def ask(node, *words):
    return node.command(*words, "-c", str(node.config_path))


def wait_value(read, accept):
    """Returns the first accepted value. On a busy machine, a peer can be a suspect at any moment."""
    seen = []
    wait_until(lambda: seen.append(read()) or accept(seen[-1]), 60, lambda: str(seen[-1]))
    return seen[-1]


def wait_alarms(node, *codes):
    """Waits until the node has exactly these alarms of its cluster, and returns their texts."""
    return wait_value(lambda: {a["code"].removeprefix("cluster_"): a["text"] for a in node.status()["alarms"]
                               if a["code"].startswith("cluster_")}, lambda found: set(found) == set(codes))


def apply(node, table, **keys):
    node.tables[table].update(keys)
    assert not reload(node, node.tables, LocalApi(node))[0]


def whole(node, path, method="GET", body=None):
    """Repeats a request until all nodes have answered in time."""
    return wait_value(lambda: node.request(method, path, body), lambda got: got.status != 504 and not got.unreachable)


def add_receivers(cluster):
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{cluster.net.ports.take()}", "tls": False, "dir": node.folder / "events"}
        node.events_dir.mkdir()
        node.write_config()
    return cluster


def add_user(node, name):
    done = node.verb("users", "add", name, "-p", "secret")
    assert done.returncode == 0 or "ALREADY_EXISTS" in done.stdout, done  # an attempt without an answer may be committed


def wait_users(nodes, *names):
    def users(node):
        return {row["username"] for row in node.must("users", "list")["data"]}
    wait_until(lambda: all(users(node) == set(names) for node in nodes), 60,
               lambda: str([users(node) for node in nodes]), step=0.5)


def alarms(node):
    return {alarm["code"] for alarm in node.status()["alarms"]}


def refusal(node, *arguments):
    done = node.verb("cluster", *arguments)
    assert done.returncode != 0, done
    return done.stderr


def configure(node, **keys):
    node.tables["cluster"].update(keys)
    node.write_config()
    return node


def ask_etcd(node, path, **request):
    """Returns the answer of the node's member, or an empty one."""
    with contextlib.suppress(OSError), contextlib.chdir(node.data / "cluster"), \
            contextlib.closing(UnixConnection("client:0", patience(30))) as etcd:
        etcd.request("POST", f"/v3/{path}", json.dumps(request))
        return json.load(etcd.getresponse())
    return {}


def wait_etcd_members(node, count):
    wait_status(lambda: len(ask_etcd(node, "cluster/member/list").get("members", [])) == count, f"{count} members of etcd")


def wait_alarm(node, active):
    wait_status(lambda: any(alarm["code"] == "no_quorum" for alarm in node.status()["alarms"]) == active, node.status)
