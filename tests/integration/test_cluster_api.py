"""The API and the command line of one node answer for the whole cluster. Only the long forms assert times."""
import concurrent.futures
import json
import time

from harness.api import Api, add_key, check
from harness.cluster import LOSSLESS
from harness.cluster_admin import PLAIN_API, ask, wait_value, whole
from harness.devices import connect

ADMINISTRATIVE_ACTION = 0x98


def pages(nodes, path):
    """Yields all pages of a list, each through another node."""
    cursor = ""
    for number in range(1000):
        page = whole(nodes[number % len(nodes)], path + cursor).document
        yield page
        if not page["meta"]["hasnext"]:
            return
        cursor = "&cursor=" + page["meta"]["cursor"]


def rows(nodes, path, *members):
    return [tuple(row[name] for name in members) for page in pages(nodes, path) for row in page["data"]]


def test_lists_and_numbers_are_merged_and_clients_are_found_on_any_node(make_cluster):
    a, b, c = nodes = make_cluster(api=PLAIN_API, **LOSSLESS).start().nodes
    homes = {f"c&{n:02}": nodes[n % 3 if n < 12 else 2] for n in range(20)}
    clients = {name: connect(node, name) for name, node in homes.items()}
    own = {"a": "t-x", "b": "t/x", "c": "t"}
    for name, client in clients.items():
        client.subscribe(["all", own[homes[name].name]])
    assert rows(nodes, "/clients?limit=3", "clientid", "node") == [(name, node.name) for name, node in homes.items()]
    assert rows(nodes, "/subscriptions?limit=7", "clientid", "topic") == [
        (name, one) for name, node in homes.items() for one in ("all", own[node.name])]
    wait_value(lambda: rows([a], "/topics?limit=1", "topic", "node"),
               lambda got: got == [("all", "a"), ("all", "b"), ("all", "c"), ("t", "c"), ("t/x", "b"), ("t-x", "a")])
    page = whole(a, "/clients?limit=2&page=4&fields=node").document
    assert page["data"] == [{"node": "a"}, {"node": "b"}] and page["meta"]["count"] == 20
    assert whole(a, "/clients?limit=10&page=3").document["data"] == []
    assert rows([a], "/clients?node=b&like_clientid=%260&limit=2", "clientid") == [("c&01",), ("c&04",), ("c&07",)]
    assert a.request("GET", "/clients?conn_state=asleep").status == 400

    assert {row["node"]: row["sessions.count"] for row in whole(b, "/stats").document} == {"a": 4, "b": 4, "c": 12}
    assert whole(b, "/stats?aggregate=true").document["sessions.count"] == 20
    assert whole(b, "/nodes/c/stats").document["sessions.count"] == 12
    assert [row["node"] for row in whole(a, "/nodes").document if row["max_fds"]] == ["a", "b", "c"]
    assert [row["body"]["node"] for row in whole(a, "/status?node=*").document["data"]] == ["a", "b", "c"]
    assert a.request("GET", "/status?node=d").document["code"] == "NODE_NOT_FOUND"

    viewer = Api(a.ports["api"], add_key(a, "monitor", "viewer"))
    wait_value(lambda: viewer.ask("GET", "/api/v5/status?node=c")[1], lambda got: got.get("node") == "c")
    assert viewer.ask("DELETE", "/api/v5/clients/c%2601?node=b")[0] == 403
    assert Api(a.ports["api"]).ask("GET", "/api/v5/status?node=b")[0] == 401  # once
    for paths in (viewer.get("/api-docs")["paths"], viewer.get("/api-docs/full")["paths"]):
        for path in ("/clients", "/topics", "/stats", "/nodes", "/status", "/cluster", "/cluster/members", "/dashboard/overview"):
            content = paths["/api/v5" + path]["get"]["responses"]["2XX"]["content"]
            check(content["application/json"]["schema"], whole(a, path).document, path)

    wait_value(lambda: json.loads(ask(a, "clients", "show", "c&01", "--json").stdout),
               lambda got: got.get("node") == "b" and len(got["filters"]) == 2)
    wait_value(lambda: ask(a, "clients", "kick", "c&01"), lambda done: "partial" not in done.stderr)
    clients["c&01"].closed(ADMINISTRATIVE_ACTION)
    assert whole(c, "/clients/c%2601").document["connected"] is False
    whole(a, "/clients/c%2601", "DELETE")
    wait_value(lambda: whole(c, "/clients/c%2601").status, lambda status: status == 404)
    removal = a.request("POST", "/clients/remove", {"clientids": ["c&00", "c&02", "c&04"]})
    assert removal.document == {"removed": 3} or removal.unreachable


def test_the_response_is_partial_while_a_node_is_slow_or_away(make_cluster, full):
    a, b, c = cluster = make_cluster().start()
    for node in cluster:
        connect(node, node.name).disconnect()
    for fault in (c.freeze, c.kill):
        fault()
        began = time.monotonic()
        page = wait_value(lambda: a.request("GET", "/clients"), lambda got: got.unreachable == "c").document
        print(f"{fault.__name__}: {time.monotonic() - began:.2f} s")
        assert time.monotonic() - began < 2 or not full
        assert [row["clientid"] for row in page["data"]] == ["a", "b"] and page["meta"]["unreachable"] == ["c"]
    assert a.request("GET", "/status?node=c").document["code"] == "NODE_UNREACHABLE"
    missing = a.request("DELETE", "/clients/c")
    assert missing.status == 404 and "c" in missing.unreachable
    wait_value(lambda: ask(a, "alarms", "list"), lambda done: "no answer from c" in done.stderr and "node b: " in done.stdout)
    wait_value(lambda: json.loads(ask(a, "status", "--node", "b", "--json").stdout), lambda got: got.get("node") == "b")


def test_a_long_list_is_read_by_cursor(make_cluster, full):
    count = 50_000 if full else 1100
    nodes = make_cluster(broker={"durability": "lazy"}).start().nodes
    names = [f"s{n:05}" for n in range(count)]
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda number: connect(nodes[number % 3], names[number]).drop(), range(count)))
    began = time.monotonic()
    assert rows(nodes, "/clients?limit=10000", "clientid") == [(name,) for name in names]
    print(f"{count} sessions in {time.monotonic() - began:.1f} s")
    assert whole(nodes[0], "/clients?limit=10&page=106").document["data"][0]["clientid"] == names[1050]
