"""agent.sync: the agent syncs source files that have grown. test_durability.py observes the system call."""
from harness import writers
from harness.net import QUICK_AGENT
from harness.waiting import wait_until


def agent_with_files(net, count, **keys):
    node = net.node("one", agent=keys, receiver={}, routes=[{"name": "all", "to": ["files"]}])
    for number in range(count):
        writers.append_lines(node.source_dir / f"clicks/{number}.log", f"s{number}", 0, 1)
    return node.start(60)


def counters_at(node, name, count):
    wait_until(lambda: node.status()["agent"][name] >= count, 120, node.status)
    return node.status()["agent"]


def test_each_file_is_synced_once_in_limited_rounds(net):
    node = agent_with_files(net, 100, sync="10ms", mode="tail", rescan_interval="1s")
    scans = counters_at(node, "syncs", 100)["scans"]
    later = counters_at(node, "scans", scans + 2)
    assert (later["syncs"], later["syncs_postponed"], later["sync_failures"]) == (100, 36, 0)
    node.stop()


def test_synced_files_are_deleted(net):
    node = agent_with_files(net, 3, sync="10ms", **QUICK_AGENT)
    assert counters_at(node, "deleted", 3)["syncs"] > 0


def test_zero_turns_syncs_off(net):
    node = agent_with_files(net, 3, sync="0s", **QUICK_AGENT)
    assert counters_at(node, "deleted", 3)["syncs"] == 0
