"""The recorded data directories of each release's cluster, and the frames of the previous release, without their programs
(appliance/service/link/docs/releases.md)."""
from harness import previous, recorded_cluster
import pytest

each_release = pytest.mark.parametrize("release", previous.having("cluster"), ids=str)


@each_release
def test_static_peers_deliver_the_sessions_and_spools_of_a_release(net, program, release):
    recorded_cluster.check_peers(net, program, release.recordings / "cluster")


@pytest.mark.parametrize("release", previous.CONTINUED, ids=str)
def test_static_peers_deliver_the_data_that_two_releases_have_written(net, program, release):
    recorded_cluster.check_peers(net, program, release.recordings / "cluster", count=15)


@each_release
def test_cores_use_the_tables_and_replicas_of_a_release(net, program, release):
    recorded_cluster.check_cores(net, program, release.recordings / "cluster")


def test_a_node_understands_the_frames_of_the_previous_release(make_cluster, device):
    a, b = make_cluster("ab", cluster={"peer_timeout": "5m"})  # the recording has no further heartbeats
    with recorded_cluster.replayed_frames(a, b.start(60), previous.LAST.recordings / "cluster") as send_messages:
        subscriber = device(b, "memory-b", ["live"], durable=False)  # node b is ready with the routes of node a
        send_messages()
        subscriber.wait(lambda: len(subscriber.received) >= 5)
    assert subscriber.numbers("live") == list(range(5)) and "wrong digest" not in b.log()
    b.wait_peer(a, "down")
    recorded_cluster.check_session(b, 5)
