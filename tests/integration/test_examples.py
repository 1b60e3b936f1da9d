"""The program accepts each block of TOML in the pages of tasks, on the configuration that the page starts from, and Bash can
parse each command. test_recipes.py and test_page_sessions.py run the commands."""
import re
import subprocess
import tomllib

import pytest

from harness.job_pages import block, combined
from harness.recipes import DOCS, Recipe
from harness.toml_text import document

PAGES = sorted(path.name for path in DOCS.glob("*.md"))
PACKAGE = block("config/default.toml")
DATACENTER = combined(PACKAGE, block("recipes.md", "receiver.link", "tls.ca"))
WITH_TLS = {**PACKAGE, "tls": DATACENTER["tls"]}


def edge(upstream):
    """Returns the edge of the first recipe, with the name that a page gives to its upstream."""
    tables = combined(PACKAGE, block("recipes.md", "agent.dir", "tls.ca"))
    tables["upstream"][0]["name"] = upstream
    tables["route"][0]["to"] = [upstream]
    return tables


EDGE = edge("datacenter")
# A page without a row starts from the package's file, and {} is an empty one. A page about a link has a start for each end.
STARTS = {
    "access.md": [WITH_TLS],
    "agent.md": [EDGE],
    "buffering.md": [EDGE],
    "clients.md": [{}, edge("dc"), DATACENTER],
    "consumers.md": [DATACENTER],
    "datacenters.md": [edge("relay"), DATACENTER],
    "device-commands.md": [edge("dc"), DATACENTER],
    "files.md": [EDGE, DATACENTER],
    "fleet.md": [DATACENTER],
    "inputs.md": [DATACENTER],
    "load-balancing.md": [edge("fra")],
    "log-trees.md": [EDGE],
    "mirroring.md": [WITH_TLS],
    "monitoring.md": [WITH_TLS],
    "mosquitto.md": [{}],
    "origin.md": [EDGE, DATACENTER],
    "outputs.md": [EDGE],
    "peers.md": [DATACENTER],
    "recipes.md": [PACKAGE, edge("fra"), DATACENTER],
    "redaction.md": [EDGE],
    "rollouts.md": [EDGE],
    "routes.md": [WITH_TLS],
    "shops.md": [EDGE],
    "sizing.md": [EDGE],
    "slow-links.md": [EDGE],
}


def test_each_start_belongs_to_a_page():
    assert set(STARTS) <= set(PAGES)


@pytest.mark.parametrize("page", [page for page in PAGES if Recipe(None, page).toml])
def test_the_program_accepts_each_block(program, tmp_path, page):
    authority = tmp_path / "hq-ca.crt"  # a file outside /etc/posthouse must exist
    subprocess.run([program, "pki", "init", tmp_path / "authority"], check=True, capture_output=True)
    (tmp_path / "authority/ca.crt").rename(authority)
    for text in Recipe(None, page).toml:
        example = tomllib.loads(text.replace("/etc/mosquitto/hq-ca.crt", str(authority)))
        checks = [subprocess.run([program, "config", "check", "-"], input=document(combined(start, example)),
                                 capture_output=True, text=True) for start in STARTS.get(page, [PACKAGE])]
        assert 0 in [check.returncode for check in checks], "\n".join([text, *(check.stdout + check.stderr for check in checks)])


@pytest.mark.parametrize("page", PAGES)
def test_bash_parses_each_command(page):
    blocks = Recipe(None, page).blocks
    for script in blocks.get("sh", []) + re.findall(r"^\$ (.*)", "".join(blocks.get("console", [])), re.M):
        done = subprocess.run(["bash", "-n"], input=script, capture_output=True, text=True)
        assert done.returncode == 0, script + done.stderr
