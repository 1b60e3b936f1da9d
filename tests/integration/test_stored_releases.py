"""The recorded data directories and link frames of each release, without its program (appliance/store/docs/disk_formats.md).

The frames of all releases stay, because a receiver accepts a sender of any release: a spare gateway must be able to ask for
its update."""
import shutil

from harness import (fleet, previous, recorded_backlogs, recorded_cluster, recorded_fleet, recorded_kafka, recorded_kinds,
                     recorded_link, recorded_pipeline, recorded_site)
import pytest

each_release = pytest.mark.parametrize("release", previous.RELEASES, ids=str)

# The kinds of stored records that no recording has, with the reason.
UNRECORDED = {
    **dict.fromkeys(["node_probe", "chunk_probe"], "it only makes the store write, and no batch leaves it there"),
    **dict.fromkeys(["dead_letter_mark", "session_ending", "session_erasing", "message_received", "cluster_delivery",
                     "cluster_arrived", "cluster_late"],
                    "it marks a step that the node completes by itself at once, and no scenario can kill the node within it"),
    "cluster_kept_locally": "it needs a replica that stalls during a partition; cluster_kept has the same value",
    "tally_full": "an empty marker, which needs 16,384 flows and so an archive above the limit of its size",
}


def test_each_kind_of_record_is_in_a_recording():
    """A kind that the previous release does not have is recorded after the next one."""
    contents = [recorded_kinds.Content(archive) for archive in previous.RECORDINGS.rglob("*.tar.*")]
    missing = {kind for kind in recorded_kinds.released() if not any(content.has(kind) for content in contents)}
    assert missing == set(UNRECORDED)


@pytest.mark.parametrize("release", previous.RELEASES + previous.CONTINUED, ids=str)
def test_the_data_of_a_release_open_whole(net, program, release):
    with recorded_site.site(net, release.lacks) as site:
        site.load(release.recordings)
        site.check(program)


@each_release
@pytest.mark.parametrize("sender", recorded_site.LINKS)
def test_the_link_frames_of_a_release_deliver_each_event_once(net, release, sender):
    far, frames = net.receiver().start(), (release.recordings / f"link-{sender}.bin").read_bytes()
    assert not any(recorded_link.highest_positions(frames, far))
    recorded_link.replay(frames, far)
    recorded_site.check_first_step(far)
    recorded_link.replay(frames, far)
    far.stop()
    recorded_site.check_first_step(far)


@pytest.mark.parametrize("release", previous.having("pipeline") + previous.CONTINUED, ids=str)
def test_inputs_trees_and_consumers_of_a_release_continue(program, tmp_path, release):
    with previous.neutral_net(program, tmp_path) as net:
        recorded_pipeline.check(net, net.program, release.recordings)


@pytest.mark.parametrize("release", previous.having("pipeline"), ids=str)
def test_the_link_frames_of_a_release_carry_origin_details_and_a_report(net, release):
    far = net.receiver(category=recorded_pipeline.ENVELOPES).start()
    for _ in range(2):
        recorded_link.replay((release.recordings / "link-origin.bin").read_bytes(), far)
        recorded_pipeline.check_stored(far, range(recorded_pipeline.AT_EDGE))
    assert fleet.gateways(far)["edge"]["version"] == release.version


@pytest.mark.parametrize("release", previous.having("kafka"), ids=str)
def test_a_record_that_a_release_has_sent_to_kafka_is_repeated_with_its_id(net, release):
    recorded_kafka.check(net, release.recordings)


@pytest.mark.parametrize("release", previous.having("fleet"), ids=str)
def test_the_fleet_of_a_release_completes_its_rollout(program, tmp_path, release):
    with previous.neutral_net(program, tmp_path) as net:
        recorded_fleet.check(net, release.recordings)


@pytest.mark.parametrize("release", previous.having("spool_copies"), ids=str)
@pytest.mark.parametrize("disk_lost", [False, True], ids=["by the owner", "by the holder"])
def test_a_copied_spool_of_a_release_is_delivered_once(net, program, release, disk_lost):
    far = net.receiver()
    with recorded_cluster.copying_peers(net, program, far.link) as cluster:
        previous.unpack(release.recordings / "cluster/copies.tar.xz", net.folder)
        recorded_cluster.check_copy(cluster, far, disk_lost)


@pytest.mark.parametrize("release, backlog", [(one, name) for one in previous.RELEASES for name in recorded_backlogs.of(one)],
                         ids=str)
def test_a_backlog_of_a_release_continues(program, tmp_path, release, backlog):
    with previous.neutral_net(program, tmp_path) as net:
        recorded_backlogs.check(net, net.program, backlog, release.recordings)


@each_release
def test_recordings_are_small_and_have_no_private_key_or_path(release):
    previous.check_publishable(release.recordings)


def test_the_program_under_test_is_no_release(program, tmp_path, monkeypatch):
    monkeypatch.setenv("PH_RELEASES", str(tmp_path))
    with pytest.raises(AssertionError, match="is missing"):
        previous.LAST.program(program)
    copy = shutil.copy(program, tmp_path / f"posthouse-{previous.LAST}")
    with pytest.raises(AssertionError, match="is the program under test"):
        previous.LAST.program(program)
    with open(copy, "ab") as file:
        file.write(b"another build")
    with pytest.raises(AssertionError, match="has the version of the program under test"):
        previous.LAST.program(program)
    copy.unlink()
