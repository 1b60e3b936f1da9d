"""tools/lint/figures.py: a quoted figure agrees with docs/performance.md."""
import pathlib
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))
import figures  # noqa: E402

PERFORMANCE = """# Throughput

## Compared with LSD

| | link | LSD |
| --- | --- | --- |
| lines/s | 1,265,000 | **590,000** |
| **latency** | 0.22 ms; 11.1 s | 236 ms |
| the same | 1 | 2 |
| the same | 3 | 4 |

It takes 25 MiB. Each client adds
3.0 KiB, which is more. Mosquitto adds 0.7 KiB.

## TLS

| | link |
| --- | --- |
| lines/s | 236,000 |
"""
TABLE = "| measurement | result | conditions |\n| --- | --- | --- |\n"


@pytest.fixture
def faults(tmp_path):
    def check(text, page="README.md"):
        (tmp_path / "docs").mkdir(exist_ok=True)
        (tmp_path / figures.SOURCE).write_text(PERFORMANCE)
        (tmp_path / page).write_text(text)
        return figures.check(tmp_path, [page, figures.SOURCE])
    return check


def quote(figure, words, anchor="compared-with-lsd"):
    return f'[{figure}](docs/performance.md#{anchor} "{words}")'


@pytest.mark.parametrize("text", [quote("1,265,000", "lines/s"), quote("236,000", "lines/s", "tls"), quote("0.22 ms", "latency"),
                                  quote("11.1 s", "latency"), quote("3.0 KiB", "Each client adds"), quote("25 MiB", "It takes")])
def test_an_equal_figure_passes(faults, text):
    assert faults(f"{TABLE}| 300 lines | {text} a second | 1,000 senders |\n") == []


@pytest.mark.parametrize("figure, words", [
    ("620,000", "lines/s"), ("590,000", "lines/s"), ("236,000", "lines/s"), ("265,000", "lines/s"), ("1,265", "lines/s"),
    ("1 s", "latency"), ("11", "latency"), ("0.22 m", "latency"), ("0.7 KiB", "Each client adds")])
def test_another_figure_or_a_part_of_one_fails(faults, figure, words):
    fault, = faults("\n" + quote(figure, words))
    assert fault.startswith(f'README.md:2: quotes {figure}, but "{words}" in docs/performance.md#compared-with-lsd has "')


@pytest.mark.parametrize("text, count", [(quote("1,265,000", "events/s"), 0), (quote("1,265,000", "lines/s", "gone"), 0),
                                         (quote("1", "the same"), 2)])
def test_a_quote_needs_exactly_one_source(faults, text, count):
    fault, = faults(text)
    assert fault.startswith(f"README.md:1: {count} rows or sentences begin with")


def test_each_headline_figure_must_be_a_quote(faults):
    fault, = faults(f"{TABLE}| lines | {quote('1,265,000', 'lines/s')}, or 0.62 million | |\n")
    assert fault.startswith("README.md:3: a result has a figure without a link")


def test_other_pages_are_checked_with_their_own_paths(faults):
    assert faults('[236,000](performance.md#tls "lines/s")', "docs/sizing.md") == []
    assert len(faults('[150,000](performance.md#tls "lines/s")', "docs/sizing.md")) == 1
    assert faults(quote("236,000", "lines/s", "tls"), "docs/sizing.md") == [
        "docs/sizing.md:1: links to docs/docs/performance.md, which is not docs/performance.md"]


def test_the_readme_has_the_table_that_the_lint_checks():
    table = figures.RESULTS.search((TREE / figures.HEADLINES).read_text())
    assert "mqtt-between-two-sites" in {found["anchor"] for found in figures.QUOTE.finditer(table[1])}
