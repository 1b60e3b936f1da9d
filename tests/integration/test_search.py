"""Stored events keep their bytes and their context with default settings, and a search finds them by it."""
import base64
import datetime
import json
import subprocess

import pytest
from harness import readers, writers
from harness.consuming import (command_line, consumer_key, curl, events, next_line, numbered, output, running, start, store,
                               wait_closed)
from harness.mqtt import Client
from harness.waiting import holds_for, wait_until

AWKWARD = [rb'{"name":"M\u00fcller"}', rb'{"text":"a 24\" screen"}', rb"C:\new", b"C:\new", b'{\n "a": "\\n"\n}', b"", b"\n",
           b"\xff\x00\\\n", b'","payload":"', "\u009b grün\r".encode()]
SENSORS = {"name": "sensors", "topics": ["shop/#"], "category": "sensors"}


def found(node, *arguments):
    return [json.loads(line) for line in output(node, "search", "--json", *arguments).splitlines()]


def payloads(objects):
    return [one["payload"].encode() if "payload" in one else base64.b64decode(one["payload_base64"]) for one in objects]


def wait_stored(node, count):
    wait_until(lambda: node.status()["files"]["events"] == count, 30)


def publish(node, messages, **more):
    client = Client(node.mqtt_port)
    for topic, payload in messages:
        client.publish(topic, payload, qos=1, **more)
    client.close()


def context_files(node):
    return sorted((node.tables["node"]["data_dir"] / "files/context").rglob("*.context"))


def shop(net, name, far, **route):
    return net.edge(name, [far], listener=True, routes=[{**SENSORS, "to": ["next"]}, {"name": "all", "to": ["next"], **route}])


@pytest.mark.parametrize("category", [{}, {"compress": "zstd"}], ids=["default", "zstd"])
def test_a_payload_is_stored_unchanged_and_read_with_its_topic(net, rng, category):
    far = net.receiver("far", category=[{"match": ["*"], **category}])
    edge = shop(net, "shop-1", far)
    net.start()
    drawn = [bytes(rng.choice(b'\\\nn"a\xc3\xbc\0') for _ in range(rng.randrange(12))) for _ in range(100)]
    sent = [(f"shop/{n % 3}/temp", payload) for n, payload in enumerate(AWKWARD + drawn)]
    publish(edge, sent)
    wait_stored(far, len(sent))
    far.kill(mid_flight=True)
    far.start()
    lines = output(far, "read", "sensors").split(b"\n")[:-1]
    assert lines == [one.replace(b"\\", b"\\\\").replace(b"\n", b"\\n") if b"\n" in one else one for _, one in sent]
    batches = [json.loads(line) for line in output(far, "read", "sensors", "--json").splitlines()]
    read = [(context["site"], context["topic"], event.encode() if isinstance(event, str) else base64.b64decode(event["base64"]))
            for batch in batches for event, context in zip(batch["events"], batch["context"], strict=True)]
    assert read == [("shop-1", *one) for one in sent]
    consumed = output(far, "read", "sensors", "--consumer", "job", "--context", "--exec", "cat")
    assert payloads(map(json.loads, consumed.split(b"\n")[:-1])) == [payload for _, payload in sent]
    assert payloads(found(far, "--topic", "shop/1/+")) == [payload for topic, payload in sent if topic == "shop/1/temp"]


def test_the_minutes_of_a_shop_that_was_offline_are_found_by_their_own_time(net):
    far = net.receiver("far")
    shops = [shop(net, f"shop-{n}", far, time_key="ts") for n in (1, 2)]
    net.start()
    begin = datetime.datetime.now(datetime.UTC).replace(microsecond=0) - datetime.timedelta(hours=5)
    minute = [(begin + datetime.timedelta(minutes=n)).strftime("%Y-%m-%dT%H:%M:%SZ") for n in range(60)]
    lines = {(edge.name, category): [json.dumps({"ts": ts, "at": edge.name, "in": category}).encode() for ts in minute]
             for edge in shops for category in ("door", "till")}
    for edge in shops:
        for category in ("door", "till"):
            writers.append(edge.source_dir / category / "a.log", b"\n".join(lines[edge.name, category]) + b"\n")
    wait_stored(far, 240)
    window = ["--event-since", minute[10], "--event-until", minute[14]]
    assert output(far, "read", "till", "--since", minute[10], "--until", minute[14]) == b""
    assert output(far, "read", "till", "--origin", "shop-2", *window).splitlines() == lines["shop-2", "till"][10:15]
    assert payloads(found(far, "--origin", "shop-1", *window)) == lines["shop-1", "door"][10:15] + lines["shop-1", "till"][10:15]
    matches = found(far, "ti*", "none", "--origin", "shop-*", "--match", f'{minute[7]}.*shop-2"')
    assert payloads(matches) == [lines["shop-2", "till"][7]]
    assert len(found(far)) == 240 and len(found(far, "--limit", "70")) == 70 and found(far, "--origin", "shop") == []
    time, category, node, _, text = output(far, "search", "door", "--origin", "shop-1", *window).splitlines()[0].split(b" ", 4)
    assert (time.decode(), category, node, text) == (minute[10][:-1] + ".000Z", b"door", b"shop-1", lines["shop-1", "door"][10])
    assert output(far, "categories").split() == [b"category", b"door", b"till"]
    for invalid in (["--match", "("], ["--topic", "a/#/b"], ["--origin", ""], ["--event-since", "1m", "--event-until", "2m"]):
        assert events(far, "search", *invalid).returncode == 2, invalid
    assert events(far, "read", "till", "--consumer", "job", "--origin", "shop-1").returncode == 2


def test_a_follower_gets_its_selection_also_from_new_categories(net):
    node = start(net)
    store(node, b"old error\nold\n")
    with running(command_line(node, "search", "--follow", "--json", "--match", "error")) as follower:
        assert json.loads(next_line(follower))["payload"] == "old error"
        for category in ("clicks", "new", "clicks"):
            store(node, f"fine\nerror in {category}\n".encode(), category)
            assert json.loads(next_line(follower))["payload"] == f"error in {category}"


def test_a_key_finds_only_its_categories(net):
    node = start(net)
    for category in ("clicks", "pay_a", "pay_b"):
        store(node, category.encode() + b"\n", category)
    key = consumer_key(node, "billing", "pay_*")

    def ask(path):
        return [json.loads(line) for line in subprocess.check_output(curl(node, key, path)).splitlines()]
    assert [row["name"] for row in ask("/events")[0]["data"]] == ["pay_a", "pay_b"]
    assert payloads(ask("/search")) == payloads(ask("/search?categories=*&origin=dc")) == [b"pay_a", b"pay_b"]
    assert ask("/search?categories=pay_a,clicks")[0]["code"] == "FORBIDDEN"
    with running(curl(node, key, "/search?follow=true&match=new")) as follower:
        wait_until(lambda: node.status()["files"]["streams"] == 1, 30)
        store(node, b"new secret\n")
        store(node, b"new payment\n", "pay_c")
        assert json.loads(next_line(follower))["payload"] == "new payment"


@pytest.mark.parametrize("category", [{}, {"format": "json"}, {"envelope": True}], ids=["default", "json", "envelope"])
def test_a_replay_has_topic_and_time_and_enters_no_route(net, category):
    far = net.receiver("far")
    node = net.node("dc", agent={}, listener=True, receiver={"category": [{"match": ["*"], **category}]},
                    upstreams={"far": [far.link]},
                    routes=[{**SENSORS, "to": ["files"]},
                            {"name": "again", "categories": ["unused"], "to": ["far", {"mqtt": "{topic}"}]},
                            {"name": "all", "to": ["files"], "time_key": "ts"}])
    net.start()
    sent = [("shop/hall", b"21.5"), ("shop/freezer", b"-18.5"), ("shop/note", b"two\nlines in C:\\new")]
    publish(node, sent, retain=True)
    publish(node, [("shop/hall", b"22")], retain=True)
    sent.append(("shop/hall", b"22"))
    wait_stored(node, 4)
    store(node, b'{"ts":"2026-01-02T03:04:05Z"}\n')
    subscriber = Client(node.mqtt_port)
    subscriber.subscribe("shop/#", 1)
    wait_until(lambda: len(subscriber.payloads()) == 3, 30)
    output(node, "replay", "sensors", "--since", "1h", "--to", "mqtt:{topic}")
    wait_until(lambda: list(zip(subscriber.topics(), subscriber.payloads()))[3:] == sent, 30)
    subscriber.close()
    holds_for(lambda: node.status()["files"]["events"] == 5, 1)
    output(node, "replay", "sensors", "--event-since", "1h", "--topic", "shop/note", "--to", "far")
    output(node, "replay", "clicks", "--since", "1h", "--to", "far")
    wait_stored(far, 2)
    line, message = found(far)
    assert line["event_time"] == "2026-01-02T03:04:05.000000000Z"
    assert (message["topic"], message["payload"].encode(), message["retain"]) == (*sent[2], False)
    assert message["time"] == found(node, "--topic", "shop/note")[0]["time"]


def test_the_context_goes_with_its_chunk_and_is_not_given_to_other_lines(net):
    node = start(net, {"chunk_interval": "1s"})
    for text in (b"a\n", b"b\n", b"c\n"):
        store(node, text)
        wait_closed(node)
    first, second, third, _ = readers.chunks(node.events_dir, "clicks")
    assert len(context_files(node)) == 3 and [path.name for path in node.events_dir.iterdir()] == ["clicks"]
    third.write_bytes(b"x\n")
    assert [(one["payload"], one.get("site")) for one in found(node)] == [("a", "dc"), ("b", "dc"), ("x", None)]
    done = events(node, "read", "clicks", "--origin", "dc")
    assert done.stdout == b"a\nb\n" and b"have no context" in done.stderr
    output(node, "delete", "clicks", first.name)
    assert len(context_files(node)) == 2
    second.unlink()
    wait_until(lambda: len(context_files(node)) == 1, 70)


def test_a_search_of_a_cluster_covers_the_categories_of_all_members(make_cluster):
    cluster = make_cluster(route=[{"name": "all", "to": ["files"]}])
    for node in cluster:
        node.tables.update(agent={"dir": node.folder / "in", "mode": "spool"}, receiver={"dir": node.folder / "events"})
        node.write_config()
    a, b, c = cluster.start().nodes
    store(b, numbered(0, 2000))
    store(c, b"elsewhere\n", "other")
    assert output(a, "categories", "--cluster").split()[1:] == [b"clicks", b"other"]
    assert payloads(found(a, "--cluster")) == [*numbered(0, 2000).splitlines(), b"elsewhere"]
    assert payloads(found(a, "--cluster", "--origin", "c")) == [b"elsewhere"]
    with running(command_line(a, "search", "--cluster", "--follow", "--json", "other", "new")) as follower:
        assert json.loads(next_line(follower))["payload"] == "elsewhere"
        store(b, b"later\n", "new")
        assert json.loads(next_line(follower))["payload"] == "later"


def test_a_pattern_matches_the_payload_of_an_envelope(net):
    far = net.receiver("far", category=[{"match": ["*"], "envelope": True}])
    edge = shop(net, "shop-1", far)
    net.start()
    publish(edge, [("shop/1", b'ERROR say "hi"'), ("shop/1", b"no ERROR")])
    wait_stored(far, 2)
    assert [len(found(far, "--match", pattern)) for pattern in ("^ERROR", 'say "hi"', "shop")] == [1, 1, 0]


def test_a_search_by_origin_reports_a_damaged_chunk(net, rng):
    far = net.receiver("far", category=[{"match": ["*"], "compress": "zstd"}])
    edge = shop(net, "shop-1", far)
    net.start()
    publish(edge, [("shop/1", rng.randbytes(100).hex())])
    wait_stored(far, 1)
    far.stop()
    (chunk,) = (path for path in (far.events_dir / "sensors").iterdir() if not path.is_symlink())
    chunk.write_bytes(chunk.read_bytes()[:-30])
    assert events(far.start(), "search", "--origin", "shop-1").returncode == 1
