"""tools/lint/live_reads.py."""
import pathlib
import sys
import textwrap

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))
import live_reads  # noqa: E402

HARNESS = """
class Node:
    def total(self): return self.status()["total"]
    def lines(self): return self.status()["lines"]
    def stat(self): return self.status()["files"]
class Server:
    def lines(self): return self.received
def alarms(node): return node.status()["alarms"]
def settled(node): return wait_until(lambda: alarms(node))
def endless(node): return endless(node)
"""
HEAD = "from harness.node import alarms as raised, endless, settled\ndef codes(node): return list(raised(node))\ndef test_x():\n"


@pytest.fixture
def refused(tmp_path):
    """Returns the numbers of the refused lines of a test's body."""
    def check(body):
        files = {"tests/harness/node.py": HARNESS, "tests/test_x.py": HEAD + textwrap.indent(body, "    ")}
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        return [int(fault.split(":")[1]) - HEAD.count("\n") for fault in live_reads.check(tmp_path, list(files))]
    return check


@pytest.mark.parametrize("read", [
    "node.status()", "node.metrics()", "node.request('GET', '/audit')", "node.command('alarms', 'list').stdout", "node.total()",
    "raised(node)", "codes(node)", "all(one.total() for one in nodes)"])
def test_a_read_after_a_wait_is_refused(refused, read):
    assert refused(f"wait_until(arrived)\nassert {read}") == [2]


@pytest.mark.parametrize("wait", [
    "node.wait_log('x')", "value = wait_total(node)", "client.wait(done)", "@eventually\ndef _(): assert node.status()"])
def test_each_kind_of_wait_counts_for_all_assertions_that_follow_it(refused, wait):
    assert refused(f"{wait}\nassert sent\nassert node.status()") == [wait.count("\n") + 3]


def test_a_variable_does_not_hide_the_read(refused):
    assert refused("wait_until(arrived)\nrow = node.status()\nassert row") == [2]
    assert refused("wait_until(arrived)\nbefore = node.status()\nsend()\nassert before") == []


def test_nested_blocks_are_checked(refused):
    assert refused("for node in nodes:\n    wait_until(arrived)\n    assert node.status()") == [3]


@pytest.mark.parametrize("rest", [
    "@eventually\ndef _(): assert node.status()", "assert not raised(node)  # once", "assert not raised(\n    node)  # once: why",
    "node.rest()\nassert node.status()", "assert arrived, node.status()", "assert node.request('POST', '/publish')",
    "assert server.lines()", "assert path.stat()", "assert settled(node)", "assert endless(node)", "assert ("])
def test_other_assertions_pass(refused, rest):
    assert refused(f"wait_until(arrived)\n{rest}") == []


def test_helpers_that_call_each_other_are_followed_once(tmp_path):
    """There are 3 ** 40 chains of calls from the last helper to the first one."""
    helpers = "".join(f"def step{number + 1}(): return {' + '.join(3 * [f'step{number}()'])}\n" for number in range(40))
    (tmp_path / "tests").mkdir()
    for first, faults in ("0", 0), ("node.status()", 1):
        test = "def test_x():\n    wait_until(arrived)\n    assert step40()\n"
        (tmp_path / "tests/test_x.py").write_text(f"def step0(): return {first}\n{helpers}{test}")
        assert len(live_reads.check(tmp_path, ["tests/test_x.py"])) == faults
