"""Gateways whose last plan was applied by an earlier release, which wrote and compared the configuration in its own way."""
import re

import pytest

from harness import previous
from harness.fleet_verbs import must
from harness.managed import TEMPLATE
from harness.old_plans import as_left_by_0_4_0, digest_of, with_origin

UNSAFE = '[[broker.acl]]\npermission = "allow"\ntopics = ["meters/%c/#"]\n'


@pytest.mark.parametrize("release", previous.having("fleet"), ids=str)
def test_the_digest_of_these_tests_is_that_of_the_real_programs(release, tmp_path):
    previous.unpack(release.recordings / "fleet.tar.xz", tmp_path)
    digest = digest_of((tmp_path / "shop-done/posthouse.toml").read_text())
    assert digest.encode() in (tmp_path / "shop-done/revisions/plan").read_bytes()


def test_the_keys_of_release_0_5_0_keep_their_order():
    """After a rollback, that release compares the digest that this one has stored with its own, which depends on the order."""
    released = [line.split()[0] for line in (previous.BY_VERSION["0.5.0"].recordings / "keys.txt").read_text().splitlines()]
    present, table = [], ""
    reference = (previous.TREE / "config/posthouse.toml").read_text()
    for header, key in re.findall(r"^#?(?:\[+([a-z_.]+)\]+$|(\w+) = )", reference, re.M):
        table = header or table
        present.append(header or f"{table}.{key}")
    common = [name for name in released if name in present]
    assert len(common) > 400 and [name for name in dict.fromkeys(present) if name in released] == common


def upgraded_gateways(shops, *names):
    """Returns gateways with the files of release 0.4.0. Their agents have not started yet."""
    shops.add_manager().start()
    gateways = shops.start_gateways(*names, allow="config,trust")
    shops.roll_out(gateways)
    shops.wait_phases(*["done"] * len(names))
    for one in gateways:
        shops.kill_agent(one.name)
        as_left_by_0_4_0(one.config_path)
    return gateways


def test_only_a_real_edit_refuses_the_next_plan(shops):
    gateways = _, commented, edited = upgraded_gateways(shops, "shop-1", "shop-2", "shop-3")
    commented.config_path.write_text("# a note\n" + commented.config_path.read_text().replace(" = ", "="))
    must(edited, "config", "apply", "--no-confirm", text=edited.config_path.read_text() + '[log]\nlevel = "debug"\n')
    shops.roll_out(gateways, site="next", template=with_origin(TEMPLATE))
    for one in gateways:
        shops.start_agent(one)
    assert shops.wait_phases("done", "done", "edited")["name"] == edited.name
    assert [one.status()["site"] for one in gateways] == ["next", "next", "planned"]  # once


def test_a_plan_that_changes_no_key_leaves_an_unsafe_file_as_it_is(shops):
    (gateway,) = upgraded_gateways(shops, "shop-1")
    found = gateway.config_path.read_text() + UNSAFE
    gateway.config_path.write_text(found)
    shops.roll_out([gateway], template=None, keys=shops.table["keys"])
    shops.start_agent(gateway)
    shops.wait_phases("done")
    assert gateway.config_path.read_text() == found
