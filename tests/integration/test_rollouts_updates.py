"""The way of an update from the operator to gateways. tests/machine/test_managed_fleet.py installs them."""
import concurrent.futures
import re
import subprocess
import time

from harness import link, managed
from harness.fleet_verbs import must, run
from harness.proxy import TREE, DelayProxy
from harness.waiting import wait_until
import pytest


def write_update(shops, name, version, root, rest, readable_from="0.1.0"):
    path = shops.folder / name
    (shops.folder / "root").write_bytes(root)
    (shops.folder / "rest").write_bytes(rest)
    subprocess.run([TREE / "tools/image_update.py", path, "--version", version, "--arch", "x86-64", "--root", "root",
                    "--verity", "rest", "--uki", "rest", "--root-hash", "c" * 64, "--readable-from", readable_from,
                    "--key", "plan.key"], cwd=shops.folder, check=True)
    return path


@pytest.fixture
def update(shops, rng):
    """An update file of 3 MB."""
    part = rng.randbytes(1_000_000)
    return write_update(shops, "next.update", "9.0.0", part, part)


def piece(gateway, digest, offset, damaged=False, size=0):
    request = link.sized(digest) + link.varint(offset) + bytes([damaged]) + (link.varint(size) if size else b"")
    return managed.ask_as_agent(gateway, managed.UPDATE, request)


def download(gateway, digest, offset=0):
    out = b""
    for _ in range(1000):
        status, body = piece(gateway, digest, offset + len(out))
        assert status == 200, body
        if not body:
            break
        out += body
    return out


def behind_a_relay(shops, update, count, **keys):
    digest = must(shops.add_manager().start(), "fleet", "upload", update)["digest"]
    relay = shops.add_relay(**keys).start()
    return digest, relay, shops.start_gateways(*(f"shop-{number}" for number in range(count)), via=relay)


def test_an_update_crosses_the_way_to_a_relay_once_and_at_its_rate(shops, update):
    digest, relay, gateways = behind_a_relay(shops, update, 3, upstream={"rate": "1MB/s"})
    whole, offsets, begun = update.read_bytes(), [0, 0, 2_000_001], time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert list(pool.map(download, gateways, [digest] * 3, offsets)) == [whole[offset:] for offset in offsets]
    assert time.monotonic() - begun > 2.9  # no machine can be too slow for a lower bound
    assert relay.status()["fleet"]["update_bytes"] == len(whole)
    assert download(gateways[0], digest) == whole
    assert relay.status()["fleet"]["update_bytes"] == len(whole)


def test_only_the_pieces_of_a_small_update_cross_the_way_to_a_relay_and_once(shops, update):
    digest, relay, gateways = behind_a_relay(shops, update, 2)
    whole, wanted = update.read_bytes(), [(2_900_000, 4096), (70_001, 40_000), (2_900_000, 100)]

    def check(gateway, crossings, damaged=False):
        for number, (offset, size) in enumerate(wanted):
            assert piece(gateway, digest, offset, damaged and number == 0, size) == (200, whole[offset:offset + size])
        assert relay.status()["fleet"]["update_bytes"] == crossings * sum(size for _, size in wanted)

    for gateway in gateways:
        check(gateway, 1)
    copy = relay.data / f"fleet/updates/{digest}.pieces.part"
    copy.write_bytes(bytes(copy.stat().st_size))
    check(gateways[0], 2, damaged=True)
    copy.unlink()
    for gateway in gateways:
        check(gateway, 3)
    assert piece(gateways[0], digest, 0, size=1 << 40) == (200, whole[:48 * 1024])


def test_apply_states_the_download_of_each_version(shops, rng):
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    version = re.search(r"\d+\.\d+\.\d+", subprocess.check_output([gateway.program, "version"], text=True))[0]
    root, rest = rng.randbytes(2_000_000), rng.randbytes(500_000)
    roots = {"8.0.0": rng.randbytes(270_001) + root}
    roots["9.0.0"] = roots["8.0.0"] + rng.randbytes(380_000)
    updates = [write_update(shops, "8.update", "8.0.0", roots["8.0.0"], rest),
               write_update(shops, "9.update", "9.0.0", roots["9.0.0"], rest, readable_from="8.0.0")]
    for one in updates:
        must(manager, "fleet", "upload", one)
    (shops.folder / "notes.update").write_text("no update")

    def stated(updates, *options):
        shops.describe([gateway], updates=[one.name for one in updates])
        return run(manager, "fleet", "apply", *options, text=shops.sign(*options).stdout).stdout

    whole = f"download from {version} to 8.0.0 (x86-64): at most 3.3 MB for each of 1 gateway\n"
    wait_until(lambda: whole in stated(updates[:1], "--dry-run"), step=0.5)  # the first report has the version
    write_update(shops, "running.update", version, root, rest)
    assert f"download from {version} to 8.0.0 (x86-64): 0.3 MB for each" in stated(updates[:1], "--dry-run")
    assert f"download from {version} to 9.0.0 (x86-64): 0.7 MB for each" in stated(updates)


def test_diff_writes_what_the_older_file_lacks_and_refuses_bad_files(shops, rng):
    root, rest = rng.randbytes(2_000_000), rng.randbytes(500_000)
    old = write_update(shops, "old.update", "8.0.0", root, rest)
    new = write_update(shops, "new.update", "9.0.0", rng.randbytes(100_001) + root, rest)

    def diff():
        return subprocess.run([shops.net.program, "image", "diff", old, new], capture_output=True)

    assert 100_000 < len(diff().stdout) < 130_000
    whole = new.read_bytes()
    for content, error in ((whole[:-1], "ends early"), (whole[:-1] + bytes([whole[-1] ^ 1]), "is damaged"),
                           (b"text", "not an update")):
        new.write_bytes(content)
        done = diff()
        assert (done.returncode, done.stdout) == (1, b"") and re.search(f"new.update.* {error}", done.stderr.decode())


def test_a_relay_replaces_a_damaged_copy(shops, update):
    digest, relay, (gateway,) = behind_a_relay(shops, update, 1)
    first = piece(gateway, digest, 0)
    (relay.data / f"fleet/updates/{digest}.part").write_bytes(bytes(100_000))
    assert piece(gateway, digest, 0) != first == piece(gateway, digest, 0, damaged=True)
    assert download(gateway, digest) == update.read_bytes()
    assert b"fleet upload" in piece(gateway, "0" * 64, 0)[1]
    assert piece(gateway, "../revoked", 0) == (502, b"the request is damaged")


def test_an_update_passes_a_relay_without_room(shops, update):
    digest, relay, (gateway,) = behind_a_relay(shops, update, 1, updates_max="1MB")
    assert download(gateway, digest) == update.read_bytes()
    assert (relay.data / f"fleet/updates/{digest}.part").stat().st_size <= 1_000_000


def test_events_are_acknowledged_while_a_piece_of_an_update_is_on_a_slow_way(shops, update):
    digest = must(shops.add_manager().start(), "fleet", "upload", update)["digest"]
    with DelayProxy(shops.manager.link_port, rate=2500, queue=1024) as way, concurrent.futures.ThreadPoolExecutor() as pool:
        way.link = way.address
        gateway = shops.add_gateway("shop-1", via=way, poll=None).start()
        shops.write(gateway, count=1)
        shops.check_delivered()
        managed.wait_enrolled(gateway)
        before = shops.manager.status()["fleet"]["requests_ok"]
        fetched = pool.submit(piece, gateway, digest, 0)  # takes 20 s
        wait_until(lambda: shops.manager.status()["fleet"]["requests_ok"] > before)
        shops.write(gateway, count=1)
        wait_until(lambda: gateway.total("delivered") == 2, 60)
        assert gateway.status()["fleet"]["update_bytes"] == 0  # once
        way.say("rate 0")
        assert fetched.result()[0] == 200


def test_a_manager_takes_only_whole_updates_and_a_package_takes_none(shops, update):
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    whole, other = update.read_bytes(), shops.folder / "other.update"
    for content in (whole[:-1], whole[:-1] + bytes([whole[-1] ^ 1]), b"text"):
        other.write_bytes(content)
        assert run(manager, "fleet", "upload", other).returncode == 2
    shops.describe([gateway], updates=[update.name])
    assert "lacks the update to 9.0.0" in run(manager, "fleet", "apply", text=shops.sign().stdout).stderr
    must(manager, "fleet", "upload", update)
    shops.apply()
    assert "no appliance" in shops.wait_phases("done")["detail"]
    assert gateway.status()["site"] == "planned"
