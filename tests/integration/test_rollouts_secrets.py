"""Plans carry files and secrets. The judge is a Mosquitto that has a password for each gateway."""
import tomllib

from harness.fleet_scenarios import check_replacement_behind_relay, check_unreadable, replace
from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE
from harness.waiting import eventually
import pytest


def save_keys(shops):
    (shops.folder / "gateway-keys.csv").write_text(run(shops.manager, "fleet", "keys").stdout)


def test_only_the_gateway_reads_its_secrets_and_a_replacement_stops_nothing(shops, cloud):
    manager = shops.add_manager().start()
    gateways = shops.start_gateways("shop-1", "shop-2")
    shops.describe(gateways, template=cloud.template)
    assert "posthouse fleet keys" in shops.sign().stderr
    save_keys(shops)
    signed = shops.apply()
    shops.wait_phases("done", "done")
    assert cloud.logins("shop-1") and cloud.logins("shop-2")
    check_unreadable(cloud, signed, manager)
    own = list((gateways[0].folder / "plan-files").iterdir())
    assert sorted(path.name[17:] for path in own) == ["devices", "shop-1.password"]
    assert all(path.stat().st_mode & 0o007 == 0 for path in own)
    shops.roll_out(gateways, template=cloud.template, confirm="99s")  # other plans with the same secrets
    shops.wait_phases("done", "done")

    @eventually
    def _():
        assert shops.rollout()["unchanged"] == 2

    replace(shops, gateways[0])
    assert "not encrypted for its key" in shops.wait_phases("done", "pending")["detail"]
    assert (shops.rollout()["done"], shops.rollout()["pending"]) == (1, 1)
    shops.describe(gateways, template=cloud.template, site="later")
    applied = run(manager, "fleet", "apply", text=shops.sign().stdout)
    assert "gateway-keys.csv is outdated" in applied.stderr and "1 gateway: shop-1" in applied.stderr, applied
    assert "not encrypted for its key" in shops.wait_phases("done", "pending")["detail"]
    assert shops.rollout()["state"] == "running"
    before = cloud.logins("shop-1")
    save_keys(shops)
    shops.apply()
    shops.wait_phases("done", "done")
    assert cloud.logins("shop-1") > before


def test_with_permission_a_replacement_behind_a_relay_needs_no_operator(shops, cloud, program):
    check_replacement_behind_relay(shops, cloud, program)


def test_a_wrong_password_is_reverted_and_a_rollback_has_the_old_files(shops, cloud):
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    save_keys(shops)
    shops.roll_out([gateway], template=cloud.template, confirm="5s")
    shops.wait_phases("done")
    good = gateway.config_path.read_text()
    (cloud.files / "shop-1.password").write_text("mistyped")
    preview = run(manager, "fleet", "apply", text=shops.sign().stdout).stdout
    assert "+ shop-1.password" in preview and "mistyped" not in preview, preview
    assert "upstream cloud" in shops.wait_phases("reverted")["detail"]
    assert gateway.config_path.read_text() == good
    shops.roll_out([gateway], "--move-queued", template=TEMPLATE)
    shops.wait_phases("done")
    before = cloud.logins("shop-1")
    must(manager, "fleet", "rollback", "shops", "--key", shops.folder / "plan.key")
    shops.wait_phases("done")
    now, expected = tomllib.loads(gateway.config_path.read_text()), tomllib.loads(good)
    assert cloud.logins("shop-1") > before
    # The device that the other plan has removed stays removed.
    assert "till" not in (gateway.folder / now["broker"]["authn"].pop("password_file")).read_text()
    del expected["broker"]["authn"]["password_file"]
    assert now == expected


@pytest.mark.parametrize("line, message", [
    ('password = { file = "${files}/../plan.key" }', "is no file below the directory `files`"),
    ('password = { file = "${files}//etc/hostname" }', "is no file below the directory `files`"),
    ('password = "${files}/shop-1.password"', "`upstream.password` names no file"),
    ('password = { file = "${files}/absent" }', "files/absent"),
    ('password = { file = "${files}/large" }', "files/large"),
])
def test_a_wrong_file_is_not_signed(shops, cloud, net, line, message):
    (cloud.files / "large").write_bytes(b"x" * 300_000)
    template = cloud.template.replace('password = { file = "${files}/${value.name}.password" }', line)
    shops.describe([net.node("shop-1", agent={})], template=template, address="127.0.0.1:1", manager_reads_secrets=True)
    done = shops.sign()
    assert done.returncode == 2 and message in done.stderr, done
