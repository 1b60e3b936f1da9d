"""The recorded data directories and frames of each release's cluster, without its program
(appliance/service/cluster/docs/versions.md)."""
from harness import previous, recorded_cluster
import pytest

pytestmark = pytest.mark.parametrize("release", previous.WITH_CLUSTER, ids=str)


def test_static_peers_deliver_the_sessions_and_spools_of_a_release(net, program, release):
    recorded_cluster.check_peers(net, program, release.recordings)


def test_cores_use_the_tables_and_replicas_of_a_release(net, program, release):
    recorded_cluster.check_cores(net, program, release.recordings)


def test_a_node_understands_the_frames_of_a_release(make_cluster, device, release):
    a, b = make_cluster("ab", cluster={"peer_timeout": "5m"})  # the recording has no further heartbeats
    with recorded_cluster.replayed_frames(a, b.start(60), release.recordings) as send_messages:
        subscriber = device(b, "memory-b", ["live"], durable=False)  # node b is ready with the routes of node a
        send_messages()
        subscriber.wait(lambda: len(subscriber.received) >= 5)
    assert subscriber.numbers("live") == list(range(5)) and "wrong digest" not in b.log()
    b.wait_peer(a, "down")
    recorded_cluster.check_session(b, 5)
