"""Sessions and the overview of the dashboard in a cluster: on each node, with a frozen node, and without a quorum."""
from harness import devices
from harness.dashboard_client import PASSWORD, SECONDS, Browser, administrator, setup_code
from harness.waiting import wait_until


def states(overview):
    return {row["node"]: row["state"] for row in overview["nodes"]}


def test_operators_can_log_in_and_look_on_each_node_also_without_a_quorum(make_cluster):
    cluster = make_cluster("abc", etcd=True, peer_timeout=None).start()
    a, b, c = cluster
    admin, leaving = administrator(a), Browser(a).log_in()
    for node in (b, c):
        wait_until(Browser(node, session=leaving).logged_in, SECONDS, "the session is valid on each node")
        assert setup_code(node) is None  # once

    flooder = devices.connect(c, "flooder", durable=False)

    def shows_flooder(overview):
        flooder.send(devices.wire.publish(5, "t", b"x"))
        return [(row["clientid"], row["node"]) for row in overview["top_clients"]["messages"]] == [("flooder", "c")]

    with admin.stream() as wait_event:
        wait_event("overview", shows_flooder)
        c.freeze()
        overview = wait_event("overview", lambda seen: states(seen)["b"] == "up" and seen["nodes"][2]["age_seconds"] > 3)
        assert states(overview)["c"] != "up" and overview["nodes"][2]["connections"] == 1, "its last numbers stay"
        b.kill()
        c.kill()
        wait_event("overview", lambda seen: states(seen) == {"a": "up", "b": "away", "c": "away"} and not seen["quorum"])

    alone = Browser(a).log_in()
    assert not alone.get("dashboard/session")["shared"] and not alone.get("dashboard/overview")["quorum"]
    assert alone.code("POST", "accounts", {"username": "guest", "password": PASSWORD, "role": "viewer"}) == "NO_QUORUM"
    assert leaving.code("POST", "dashboard/logout") == 204 and not leaving.logged_in()
    b.start(SECONDS)
    wait_until(lambda: Browser(b, session=alone).logged_in() and not Browser(b, session=leaving).logged_in(), 2 * SECONDS,
               "login and logout reach the other nodes", step=0.2)
