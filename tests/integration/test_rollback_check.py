"""`posthouse upgrade check-rollback` judges by the configuration and by the data on disk."""
from harness import levels
from harness.levels import CURRENT, LOWER, OLD, as_upgraded, check_rollback, obstacles, upgrade
import pytest


@pytest.mark.parametrize("feature", levels.BACKLOGS)
def test_a_backlog_prevents_no_rollback_to_the_previous_release(net, feature):
    """test_old_version_levels.py lets that release deliver it."""
    node = feature(net).node
    assert check_rollback(node, OLD)["possible"]
    node.kill(mid_flight=True)
    assert check_rollback(node, OLD)["possible"]


@pytest.mark.parametrize("level", LOWER)
def test_a_rollback_goes_only_one_release_back_and_only_until_finalizing(net, level):
    node = levels.at_level(net.receiver(), level).start()
    assert [obstacles(node, version) for version in (level, OLD)] == [["data_level"], []]
    levels.finalize(node)
    assert [obstacles(node, version) for version in (level, OLD, CURRENT)] == [["data_level"], ["data_level"], []]


def test_data_that_cannot_be_read_is_no_permission(net):
    node = as_upgraded(net.receiver())
    (node.data / "store/CURRENT").unlink()
    (node.data / "store/CURRENT").mkdir()
    assert obstacles(node, OLD) == ["not_checked"]


def test_the_check_refuses_unknown_versions_and_a_directory_without_data(net):
    node = net.receiver()
    for version in ("v0.5.0", "0.5", "0.50", "cb9b770a"):
        done = upgrade(node, "check-rollback", version)
        assert done.returncode == 2 and version in done.stderr
    done = upgrade(node, "check-rollback", OLD)
    assert done.returncode == 2 and str(node.data) in done.stderr and not (node.data / "store").exists()
