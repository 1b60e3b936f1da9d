"""Each limit that excuses a check of the cluster simulator is in the documents, and is used."""
import pathlib
import re

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
HEADER = (TREE / "tests/sim/cluster_limits.h").read_text()
LIMITS = {name: (page, words) for name, page, words in re.findall(r'Limit (k\w+)\{"[^"]+",\s+"([^"]+)",\s+"([^"]+)"\}', HEADER)}


def test_each_limit_has_a_page_and_words():
    assert len(LIMITS) == HEADER.count("constexpr Limit ") > 0


@pytest.mark.parametrize("name", LIMITS)
def test_limit_is_documented_and_used(name):
    page, words = LIMITS[name]
    folder = TREE if page.startswith("docs/") else TREE / "appliance/service"
    assert words in " ".join((folder / page).read_text().split())
    assert any(re.search(rf"&limit::{name}\b", path.read_text()) for path in (TREE / "tests/sim").glob("cluster_*.cc"))
