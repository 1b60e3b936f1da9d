"""The previous release opens a data directory with the context of chunks, and its own chunks are read without one."""
import json

from harness import previous
from harness.consuming import output, store


def test_a_rollback_keeps_all_lines_and_the_context_of_earlier_ones(net, program):
    old = previous.LAST.program(program)
    node = net.node("dc", agent={}, receiver={}, routes=[{"name": "all", "to": ["files"]}])
    written = b""
    for number, release in enumerate((old, program, old, program)):
        node.program = release
        node.start()
        written += (line := f"{number}\n".encode())
        store(node, line)
        assert output(node, "read", "clicks") == written
        node.stop()
    node.start()
    objects = map(json.loads, output(node, "search", "--json").splitlines())
    assert [(one["payload"], one.get("site")) for one in objects] == [("0", None), ("1", "dc"), ("2", None), ("3", "dc")]
