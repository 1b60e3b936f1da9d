"""Applies each block of TOML and runs each command of the pages of tasks, in their order (harness/page_reader.py).

A page without a stage starts from one machine with the package, so a new page or block runs without being listed."""
import subprocess
import tomllib

import pytest

from harness import pages_of_events, pages_of_fleets, pages_of_mqtt, pages_of_operation  # noqa: F401
from harness.forms import long_form
from harness.job_pages import block, combined
from harness.machines import site  # noqa: F401
from harness.page_reader import STAGES, Reader
from harness.page_starts import DATACENTER
from harness.page_steps import PAGES, part_of, steps_of
from harness.toml_text import document

PARTS = sorted({*STAGES, *((page, None) for page in PAGES)}, key=str)


def steps(page, heading):
    return part_of(page, heading, [other for its_page, other in STAGES if its_page == page and other])


def follow(reader, stage=None):
    try:
        if stage:
            stage.prepare(reader, reader.site)
        reader.finish()
    finally:
        reader.close()
        print(*reader.differences, sep="\n")
    if reader.differences:
        raise AssertionError("\n".join(reader.differences))


def case(part):
    is_long = part in STAGES and STAGES[part].is_long
    return pytest.param(*part, id="#".join(filter(None, part)), marks=[long_form] if is_long else [])


@pytest.mark.parametrize("page, heading", map(case, PARTS))
def test_a_reader_follows_the_page(site, page, heading):  # noqa: F811
    follow(Reader(site, page, steps(page, heading)), STAGES.get((page, heading)))


@pytest.mark.parametrize("page, heading", [part for part, stage in STAGES.items() if stage.is_long])
def test_the_examples_of_a_long_form_are_valid(program, page, heading):
    """Bash parses each command, and the program accepts each block of TOML on an edge or in a datacenter."""
    package, edge = block("config/default.toml"), block("recipes.md", "agent.dir", "tls.ca")
    starts = [combined(package, tables) for tables in (edge, DATACENTER)]
    for step in steps(page, heading):
        if step.kind == "toml":
            checks = [subprocess.run([program, "config", "check", "-"], input=document(combined(start, tomllib.loads(step.text))),
                                     capture_output=True, text=True) for start in starts]
            assert 0 in [check.returncode for check in checks], "\n".join([step.text, *(check.stderr for check in checks)])


def test_a_wrong_example_fails(site):  # noqa: F811
    for text, complaint in (("```toml\n[broker]\npaket_max = 1\n```", "paket_max"),
                            ("```sh\nfor name in a b; do\n  test $name = b\ndone\n```", "for name"),
                            ("```sh\nposthouse publish | cat\n```", "posthouse publish"),
                            ("Run:\n\n    posthouse config confirm --now", "--now"),
                            ("```console\n$ echo 1\n2\n```", "the page shows"),
                            ("```console\n$ false\n```", "false"),
                            ("```sh\necho 1\n```\n\n```text\n2\n```", "the page shows")):
        with pytest.raises(AssertionError, match=complaint):
            follow(Reader(site, "new", steps_of(f"# New\n\n{text}\n")))
