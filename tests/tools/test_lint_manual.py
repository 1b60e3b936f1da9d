"""tools/lint/manual.py, with the real references of verbs and keys."""
import pathlib
import shutil
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))
import manual  # noqa: E402


@pytest.fixture
def faults(tmp_path):
    for name in (manual.COMMANDS, "config/posthouse.toml"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(TREE / name, tmp_path / name)

    def check(readme, **pages):
        files = {"README.md": readme, **{f"docs/{name}.md": text for name, text in pages.items()}}
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        return manual.check(tmp_path, list(files))
    return check


def test_the_readme_must_reach_each_page(faults):
    assert faults("[a](docs/a.md)", a="[b](b.md#two-words)", b="## Two `words`\n") == []
    assert faults("`[a](docs/a.md)`", a="[b](b.md)", b="[a](a.md)") == [
        f"docs/{name}.md:1: no chain of links leads here from README.md" for name in "ab"]


@pytest.mark.parametrize("text, fault", [
    ("[a](docs/none.md)", "links to docs/none.md, which does not exist"),
    ("[a](#none)", "README.md has no heading #none"),
    ("`posthouse stats`", "there is no command `posthouse stats`"),
    ("`posthouse config aply FILE`", "there is no command `posthouse config aply`"),
    ("`posthouse status --verbos`", "`posthouse status` has no flag --verbos"),
    ("```sh\ncat a | ssh root@gw posthouse pki instal\n```", "there is no command `posthouse pki instal`"),
    ("`route.spool.keep`", "there is no setting route.spool.keep"),
    ('`receiver.quotas = "1GiB"`', "there is no setting receiver.quotas"),
    ('```toml\n[[route]]\nspool = { max = "1GiB" }\n```', "there is no setting route.spool.max"),
])
def test_a_name_that_does_not_exist_is_a_fault(faults, text, fault):
    assert [found.split(": ", 1)[1] for found in faults(text + "\n")] == [fault]


def test_only_the_page_of_upgrades_names_releases(faults):
    readme = "0.4.0 [a](docs/a.md) [b](docs/upgrade.md)"
    text = "Since 0.4.0.\n```sh\ntar -xf p_0.10.1_x.tar\n```\nRelease 1.0.0\n"
    assert faults(readme, a=text, upgrade=text) == [
        f"docs/a.md:{line}: names the release {name}; move that to upgrade.md or the changelog"
        for line, name in ((1, "0.4.0"), (3, "0.10.1"), (5, "1.0.0"))]
    assert faults(readme, a="0.0.0.0:1883, 10.0.0.1, 0.4 s, MQTT 3.1.1\n```console\nshop-17 0.5.0\n```\n", upgrade="") == []


def test_names_that_exist_and_other_text_pass(faults):
    assert faults("posthouse carries `node.crt`, `posthouse users`, `posthouse status --check` and `[[broker.acl]]`.\n"
                  '```toml\n[[route]]\nto = [{ mqtt = "a" }]\n```\n```sh\nchgrp posthouse file\n```\n') == []
