"""The way of an update from the operator to gateways. tests/machine/test_fleet.py installs them."""
import concurrent.futures
import subprocess
import time

from harness import link, managed
from harness.fleet_verbs import must, run
from harness.proxy import TREE, DelayProxy
from harness.waiting import wait_until
import pytest


@pytest.fixture
def update(shops, rng):
    """An update file of 3 MB."""
    part, path = shops.folder / "part", shops.folder / "next.update"
    part.write_bytes(rng.randbytes(1_000_000))
    subprocess.run([TREE / "tools/image_update.py", path, "--version", "9.0.0", "--arch", "x86-64", "--root", part,
                    "--verity", part, "--uki", part, "--root-hash", "c" * 64, "--readable-from", "0.1.0",
                    "--key", shops.folder / "plan.key"], check=True)
    return path


def piece(gateway, digest, offset, damaged=False):
    return managed.ask_as_agent(gateway, managed.UPDATE, link.sized(digest) + link.varint(offset) + bytes([damaged]))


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
