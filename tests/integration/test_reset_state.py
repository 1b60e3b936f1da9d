"""`reset state` of an appliance, on the data of real nodes. tests/machine/test_routine_actions.py has the command itself."""
import json

from harness.cluster_admin import add_user, wait_users
from harness.console import appliance  # noqa: F401


def reset_state(run, node):
    """Stops the node, and runs the first step of the next boot on its data."""
    node.stop()
    output = run(f"""mount -t tmpfs tmpfs /var/spool && mkdir -p /var/lib/posthouse &&
mount --bind {node.data} /var/lib/posthouse &&
echo state >/var/lib/posthouse-system/reset && posthouse firstboot
test -e /var/lib/posthouse-system/reset || echo performed""")
    assert "performed" in output and "cannot be kept" not in output, output
    assert not (node.data / "store").exists()


def must(node, *words):
    done = node.command(*words, "--json", "--socket", str(node.tables["api"]["socket"]))
    assert done.returncode == 0, done
    return done.stdout


def access(node):
    return [json.loads(must(node, what, "list"))["data"] for what in ("users", "acl", "ban")]


def test_users_rules_and_bans_stay(appliance, net):  # noqa: F811
    node = net.node("gw", listener=True).start()
    must(node, "users", "add", "anna", "-p", "secret")
    must(node, "acl", "add", "deny", "door/open")
    must(node, "ban", "add", "client", "thief")
    before, node_id = access(node), node.status()["node_id"]
    assert all(before)
    reset_state(appliance, node)
    assert access(node.start()) == before and node.status()["node_id"] != node_id


def test_a_member_joins_again_and_takes_the_users_of_its_cluster(appliance, make_cluster):  # noqa: F811
    a, _, c = cluster = make_cluster(etcd=True).start()
    add_user(a, "former")
    wait_users(cluster, "former")
    reset_state(appliance, c)
    a.must("users", "remove", "former")
    add_user(a, "anna")
    cluster.start()
    wait_users(cluster, "anna")
