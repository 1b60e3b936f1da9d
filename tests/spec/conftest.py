"""Fixtures and decorators of the statement tests. One broker process serves a module; tests use names of their own."""
import random

import pytest

from harness.client import Broker
from harness.node import Node, Ports, binary


@pytest.fixture(scope="module")
def process(request, tmp_path_factory):
    program = binary()
    assert program, "posthouse is not built"
    ports = Ports(random.SystemRandom())
    tables = {"listener": [{"name": "plain", "bind": f"127.0.0.1:{ports.take()}"}],
              "broker": getattr(request.module, "BROKER", {"workers": 1}),
              **getattr(request.module, "TABLES", {})}
    node = Node(program, tmp_path_factory.mktemp("spec"), "spec", tables).start()
    yield Broker(node)
    try:
        node.stop()
    finally:
        node.end()


@pytest.fixture
def broker(process):
    yield process
    process.end()
    assert process.node.running(), process.node.log()[-3000:]
