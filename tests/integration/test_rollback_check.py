"""`posthouse upgrade check-rollback` judges by the data on disk, and each remedy ends its obstacle."""
import time

from harness import levels, recorded_cluster
from harness.appending import append, wait_lines
from harness.client import Session
from harness.fleet_verbs import must
from harness.http_hook import Hook
from harness.levels import as_upgraded, check_rollback, obstacles, OLD, upgrade, wait_obstacles
from harness.sessions import publish_all
import pytest

FIRST = "0.1.0"


@pytest.mark.parametrize("feature", levels.BACKLOGS)
def test_a_backlog_prevents_only_the_rollback_to_a_release_without_its_feature(net, feature):
    backlog = feature(net)
    node = backlog.node
    wait_obstacles(node, FIRST, [feature.obstacle])
    node.kill()
    assert obstacles(node, FIRST) == [feature.obstacle] and check_rollback(node, "0.2.0")["possible"]
    text = upgrade(node, "check-rollback", FIRST).stderr
    assert text.index("this data prevents") < text.index("then remove these settings")
    net.start()
    backlog.check_arrived()
    assert check_rollback(node, FIRST)["features"]
    backlog.remove_settings()
    wait_obstacles(node, FIRST, [])
    assert check_rollback(node, FIRST)["possible"]


@pytest.mark.parametrize("feature", [levels.Origin, levels.Input])
def test_the_obstacle_outlives_its_setting(net, feature):
    backlog = feature(net)
    backlog.remove_settings()
    assert not check_rollback(backlog.node, FIRST)["features"] and obstacles(backlog.node, FIRST) == [feature.obstacle]


def test_delivered_events_in_the_same_segment_are_no_obstacle(net):
    backlog = levels.Origin(net)
    backlog.far.start()
    backlog.check_arrived()
    backlog.far.stop()
    backlog.remove_settings()
    backlog.send(b"without details\n")
    assert backlog.node.waiting() and check_rollback(backlog.node, FIRST)["possible"]


def test_dead_letters_with_origin_details(net, request):
    server = Hook(lambda *_: (400, b""))
    request.addfinalizer(server.stop)
    node = as_upgraded(net.node("gw", agent={}, upstreams={"web": {"protocol": "http", "addresses": [server.url()]}},
                                routes=[{"name": "all", "to": ["web"], "origin": True}])).start()
    append(node.source_dir / "app/1.log", b"refused\n")
    wait_obstacles(node, FIRST, ["dead_letters"])
    time.sleep(3)  # the minimum age of a letter that is removed
    must(node, "dead-letter", "remove", "--all")
    assert obstacles(node, FIRST) == []


def test_consumers_and_credentials(net):
    node = as_upgraded(net.node("far", agent={}, receiver={"retain_age": "1d"}, routes=[{"name": "all", "to": ["files"]}]))
    node.start()
    append(node.source_dir / "app/1.log", b"line\n")
    wait_lines(node, "app", 1)
    assert obstacles(node, FIRST) == []
    for name in ("billing", "search"):
        must(node, "events", "confirm", "app", "--consumer", name, "end")
    must(node, "api-keys", "add", "reader", "--role", "consumer", "--category", "app")
    (node.folder / "users").write_text("device:$2b$04$" + "." * 53 + "\n")
    must(node, "users", "import", node.folder / "users")
    assert [(row["code"], row["about"], row["places"]) for row in check_rollback(node, FIRST)["obstacles"]] == [
        ("consumers", "consumer app/billing", 2), ("password_hashes", "user device", 1), ("consumer_keys", "API key reader", 1)]
    must(node, "api-keys", "remove", "reader")
    must(node, "users", "remove", "device")
    del node.tables["receiver"]["retain_age"]
    node.write_config()
    assert obstacles(node, FIRST) == []


def test_the_copy_of_another_nodes_spool(net, make_cluster, device):
    far = net.receiver()
    cluster = make_cluster("ab", **recorded_cluster.event_tables(far.link, spool={"copies": 2}))
    owner, holder = map(as_upgraded, cluster)
    cluster.start()
    device(owner, "sensor", durable=False).publish(owner.tables["route"][0]["topics"][0], range(5), 1).wait_idle()
    wait_obstacles(holder, FIRST, ["spool_copies"])
    far.start()
    wait_obstacles(holder, FIRST, [])


def test_a_queue_that_the_older_default_would_cut_prevents_a_rollback(net):
    node = as_upgraded(net.node("one", listener=True)).start()
    subscriber = Session(node.mqtt_port, "away")
    subscriber.subscribe("t/#", 1)
    subscriber.disconnect()
    publish_all(node, 1000)
    assert obstacles(node, OLD) == []
    publish_all(node, 1)
    assert obstacles(node, OLD) == ["long_mqtt_queue"]
    node.stop()
    assert obstacles(node, OLD) == ["long_mqtt_queue"]
    node.tables.setdefault("broker", {})["mqueue_messages_max"] = 5000
    node.write_config()
    assert obstacles(node, OLD) == []


def test_data_that_cannot_be_read_is_no_permission(net):
    node = as_upgraded(net.receiver())
    (node.data / "store/CURRENT").write_text("damaged")
    assert obstacles(node, FIRST) == ["not_checked"]
    assert obstacles(node, OLD) == []


def test_the_check_refuses_unknown_versions_and_a_directory_without_data(net):
    node = net.receiver()
    for version in ("v0.1.0", "0.1", "0.10", "a582316"):
        done = upgrade(node, "check-rollback", version)
        assert done.returncode == 2 and version in done.stderr
    done = upgrade(node, "check-rollback", FIRST)
    assert done.returncode == 2 and str(node.data) in done.stderr and not (node.data / "store").exists()
