"""Changes of the configuration of a whole cluster."""
from harness.config_api import answer, ask, edited, limit_of
from harness.waiting import wait_until

LIMIT = {"inflight_max": 10}
EVENTS = {"upstream": [{"name": "far", "addresses": ["127.0.0.1:1"]}], "route": [{"name": "all", "to": ["far"]}]}


def change(node, path, **body):
    """Returns the code of the refusal, or None. Repeats the request while the cluster is unavailable."""
    return wait_until(lambda: (got := ask(node, path, body))[0] != 503 and got[1], 120, step=0.5).get("code")


def begin(node, limit, seconds):
    """Makes a pending change. A repeated request may meet its own first attempt."""
    assert change(node, "/apply", text=edited(node, limit), confirm_seconds=seconds) in (None, "CONFIRMATION_PENDING")


def wait_limit(nodes, limit):
    wait_until(lambda: all(limit_of(node) == limit for node in nodes), 90, lambda: [limit_of(node) for node in nodes], step=0.3)


def wait_states(node, **expected):
    def states():
        return {row["node"]: row["state"] for row in answer(node, "/nodes")["nodes"]}
    wait_until(lambda: states() == expected, 90, states, step=0.3)
