"""A reset asks before it deletes events that wait without a route."""
BROKER = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
ROUTE = """[[upstream]]
name = "down"
addresses = ["127.0.0.1:9"]
[[route]]
name = "orders"
topics = ["orders/#"]
to = ["down"]
"""


def test_the_queue_of_a_removed_route_needs_discard_events(new_gateway):
    admin = new_gateway(BROKER + ROUTE)
    machine = admin.machine
    admin.must("publish", "orders/1", "paid", "--qos", "1")
    assert "1 event will wait on the disk" in admin.run("reset", "config").stdout  # not confirmed, so nothing changes

    machine.run(f"systemctl stop posthouse; printf '%s' '{BROKER}' >/etc/posthouse/posthouse.toml; systemctl start posthouse")
    machine.wait(lambda: "spool_orphaned" in admin.run("status").stdout, "the alarm", machine.seconds() + 60)
    for scope in ("state", "all"):
        refused = admin.run("reset", scope, "--yes")
        assert refused.returncode == 1 and "--discard-events" in refused.stderr, refused
        assert "These would be lost too: spool orders" in refused.stdout, refused
