"""The data level of nodes and clusters. test_old_version_levels.py has the cases with the previous release."""
import json
import shutil

from harness.appending import append, wait_lines
from harness.fake_appliance import FakeAppliance
from harness.levels import CURRENT, LOWER, OLD, as_upgraded, at_level, finalize, level_of, obstacles, snapshot, upgrade
from harness.waiting import wait_until
import plyvel
import pytest


def refusal(node):
    done = upgrade(node, "finalize")
    assert done.returncode == 1, done
    return done.stderr


def test_a_new_directory_has_the_current_level_and_a_plain_leveldb_cannot_change_it(net):
    node = net.receiver().start()
    assert (level_of(node), node.status()["awaiting_finalize"]) == (CURRENT, [])
    node.kill(mid_flight=True)
    before = snapshot(node.data)
    with pytest.raises(plyvel.IOError, match=f"the data level is {CURRENT}"):
        plyvel.DB(str(node.data / "store"), create_if_missing=True)
    assert obstacles(node, OLD) == ["data_level"] and obstacles(node, CURRENT) == []
    assert snapshot(node.data) == before


def test_a_directory_of_a_later_release_stays_unchanged(net):
    node = as_upgraded(net.receiver()).start()
    finalize(node)
    node.stop()
    for marker in (node.data / "store/CURRENT", node.data / "found-configuration"):
        assert CURRENT in marker.read_text()
        marker.write_text(marker.read_text().replace(CURRENT, "99.0.0"))
    before = snapshot(node.data)
    done = node.command("run", "--config", node.config_path)
    assert done.returncode == 1 and "install posthouse 99.0.0 or later" in done.stderr
    assert snapshot(node.data) == before


@pytest.mark.parametrize("level", [*LOWER, OLD])
def test_a_start_raises_a_lower_level_and_new_formats_and_rules_that_delete_data_wait_for_the_operator(net, level):
    far = net.receiver(category=[{"match": ["*"], "envelope": True}])
    relay = at_level(net.relay("relay", [far]), level)
    edge = net.edge("edge", [relay], routes=[{"name": "all", "to": ["next"]}])
    net.start()
    append(edge.source_dir / "app/1.log", b"line\n")
    assert json.loads(wait_lines(far, "app", 1)[0])["node"] == "edge", "the formats of the previous level are in use"
    assert relay.restart().request("POST", "/upgrade/finalize", {"dry_run": True}).status == 400
    waiting, text = relay.status()["awaiting_finalize"], relay.command("status", "--config", relay.config_path).stdout
    since = {"0.4.0": ("1/32 of the inodes", "when inodes run short", "when disk space runs short", "sessions are evicted"),
             "0.5.0": ("unconfirmed chunks", "also count the context"), "0.6.0": ("compresses its copies",)}
    for release, rules in since.items():
        for words in rules:
            assert any(words in rule and rule in text for rule in waiting) == (level < release), words
    assert f"data level: {OLD}" in text and obstacles(relay, OLD) == []
    finalize(relay)
    finalize(relay)
    relay.kill(mid_flight=True)
    assert (level_of(relay.start()), relay.status()["awaiting_finalize"]) == (CURRENT, [])
    assert obstacles(relay, OLD) == ["data_level"]


def test_the_loss_of_the_store_does_not_finalize(net):
    relay = as_upgraded(net.relay("relay", [net.receiver()])).start()
    relay.stop()
    for name in ("store", "store.journal"):
        shutil.rmtree(relay.data / name)
    assert level_of(relay.start()) == OLD


def test_an_appliance_finalizes_only_after_its_health_gate(net):
    node = as_upgraded(net.receiver())
    appliance = FakeAppliance(node)
    appliance.record(OLD, "good")
    appliance.record(CURRENT, "installed")
    appliance.boot(CURRENT, OLD)
    assert "health gate" in refusal(node)
    appliance.record(CURRENT, "good")
    assert level_of(node) == OLD
    finalize(node)
    assert level_of(node) == CURRENT


def test_a_cluster_finalizes_together_or_not_at_all(make_cluster):
    cluster = make_cluster("abc")
    a, b, c = map(as_upgraded, cluster)
    cluster.start()
    c.kill()
    assert "node c: it does not answer" in refusal(a)
    assert [row["level"] for row in json.loads(upgrade(b, "status", "--json").stdout)["data"]] == [OLD, OLD, ""]
    cluster.start()
    finalize(b)
    assert list(map(level_of, cluster)) == [CURRENT] * 3


def test_a_second_attempt_completes_one_that_a_disk_has_interrupted(make_cluster):
    cluster = make_cluster("ab")
    a, b = map(as_upgraded, cluster)
    cluster.start()
    (b.data / "store/CURRENT.new").mkdir()
    assert "It has failed on node b" in refusal(a)
    a.kill(mid_flight=True)
    b.kill(mid_flight=True)
    (b.data / "store/CURRENT.new").rmdir()
    assert list(map(level_of, cluster.start())) == [CURRENT, OLD]
    finalize(a)
    assert list(map(level_of, cluster)) == [CURRENT] * 2


@pytest.mark.parametrize("etcd", [False, True], ids=["peers", "cores"])
def test_a_new_directory_takes_the_level_of_its_cluster(make_cluster, etcd):
    cluster = make_cluster("ab", etcd=etcd)
    old, new = cluster
    as_upgraded(old)
    cluster.start()
    wait_until(lambda: level_of(new) == OLD, 30)
    new.wait_log("data_level_changed")  # a lower level applies before it is stored
    new.kill(mid_flight=True)
    assert level_of(old) == OLD and obstacles(new, OLD) == []
