"""The recorded data directories and link frames of each release, without its program (appliance/store/docs/disk_formats.md)."""
import shutil

from harness import previous, recorded_link, recorded_site
import pytest

each_release = pytest.mark.parametrize("release", previous.RELEASES, ids=str)


@each_release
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
