"""Both releases read the chunks of the other one with their context."""
import json

from harness import previous
from harness.consuming import output, store


def test_a_rollback_keeps_all_lines_and_their_context(net, program):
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
    assert [(one["payload"], one.get("site")) for one in objects] == [(text, "dc") for text in "0123"]
