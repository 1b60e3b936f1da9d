"""The recipe for OpenSearch in docs/outputs.md, and the states of a cluster that are no fault of an event."""
import subprocess
import tomllib

import pytest

from harness import mqtt
from harness.appending import alarms, append, text_of, wait_total
from harness.http_servers import empty_opensearch
from harness.recipes import Recipe
from harness.waiting import eventually, wait_until

RECIPE = Recipe("OpenSearch and Elasticsearch", "outputs.md")
ADDRESS = "http://127.0.0.1:9200"


@pytest.fixture
def server():
    with empty_opensearch() as made:
        template = RECIPE.scripts[0].split("posthouse config apply")[0]
        subprocess.run(["sh", "-ec", template.replace(ADDRESS, made.url)], check=True, capture_output=True)
        yield made


def node_of(net, server, path=None, routes=(), listener=False, **keys):
    """Returns the node of the recipe."""
    tables = tomllib.loads(RECIPE.toml[0].replace(ADDRESS, server.url))
    upstream = {**tables["upstream"][0], **({"addresses": [server.url + path]} if path else {}), **keys}
    return net.node("edge", agent={}, upstreams={upstream.pop("name"): upstream}, routes=[*routes, *tables["route"]],
                    listener=listener)


def write(node, category, lines):
    append(node.source_dir / category / "1.log", text_of(lines))
    return lines


def wait_messages(server, index, lines, node):
    def messages():
        return [document["message"] for document in server.documents(index)]
    wait_until(lambda: len(messages()) >= len(lines), 60, node.status, step=0.2)
    assert messages() == lines


def numbered(count):
    return [f"line {number}" for number in range(count)]


def test_one_index_takes_each_kind_of_payload(net, server):
    node = node_of(net, server, envelope=True)
    lines = write(node, "app", ["2026-01-02", '{"a": 1}', 'grüße "x"', '{"a": "text"}', '{"a": {"b": []}}', '"json"', "7", "[1]"])
    append(node.source_dir / "app/1.log", b"\xff\n")
    wait_total(node.start(), "delivered", len(lines) + 1, 60)
    *texts, binary = server.documents("posthouse-app")
    assert [document["message"] for document in texts] == lines and binary["payload_base64"] == "/w=="
    assert {(one["site"], one["category"], one["@timestamp"] == one["time"]) for one in texts} == {("edge", "app", True)}


def test_mqtt_messages_share_an_index(net, server):
    node = node_of(net, server, listener=True, routes=[{"name": "sensors", "topics": ["t/#"], "to": ["opensearch"]}]).start()
    client, payloads = mqtt.Client(node.mqtt_port), ['{"celsius": 21}', "first\nsecond", '{"celsius": "n/a"}']
    for payload in payloads:
        client.publish("t/1", payload.encode(), 1)
    client.close()
    wait_messages(server, "posthouse-*", payloads, node)


def test_each_category_gets_a_valid_index_of_its_own(net, server):
    node = node_of(net, server).start()
    for category, index in {"NetworkManager": "networkmanager", "Заказы #1": "заказы__1", "N" * 200: "n" * 160}.items():
        wait_messages(server, f"posthouse-{index}", write(node, category, [category]), node)
    node.restart()
    wait_messages(server, "posthouse-networkmanager_*", write(node, "networkmanager", ["second"]), node)
    wait_until(lambda: "category_names_clash" in alarms(node), 30, node.status)


def test_a_new_category_waits_at_the_shard_limit_and_delays_no_other(net, server):
    node = node_of(net, server).start()
    old = write(node, "old", numbered(1))
    wait_messages(server, "posthouse-old", old, node)
    server.configure({"cluster.max_shards_per_node": 2})
    new = write(node, "new", numbered(5))
    wait_until(lambda: "category new" in alarms(node).get("upstream_refuses", ""), 60, node.status)
    wait_messages(server, "posthouse-old", old + write(node, "old", ["later"]), node)
    server.configure({"cluster.max_shards_per_node": None})
    wait_messages(server, "posthouse-new", new, node)
    assert node.total("dead_lettered") == 0  # once


def test_events_wait_for_a_missing_pipeline_and_a_closed_index(net, server):
    def wait_error(text):
        wait_until(lambda: text in str(node.status()["upstreams"]), 60, node.status)
    node = node_of(net, server, "/posthouse-all/_bulk?pipeline=parse").start()
    lines = write(node, "app", numbered(5))
    wait_error("pipeline with id")

    @eventually
    def _():
        assert "pipeline with id [parse] does not exist" in str(node.request("GET", "/upstreams/answers").document)
    server.call("PUT", "/_ingest/pipeline/parse", {"processors": [{"set": {"field": "parsed", "value": True}}]})
    wait_total(node, "delivered", len(lines), 60)
    server.call("POST", "/posthouse-all/_close")
    lines += write(node, "app", ["later"])
    wait_error("index_closed")
    server.call("POST", "/posthouse-all/_open")
    wait_messages(server, "posthouse-all", lines, node)
    assert node.total("dead_lettered") == 0  # once


def test_a_request_above_max_content_length_is_divided(net, server):
    node = node_of(net, server, batch_max="16MiB")
    lines = write(node, "app", [f"{line} {'x' * 2000}" for line in numbered(3000)])
    wait_messages(server, "posthouse-app", lines, node.start())
