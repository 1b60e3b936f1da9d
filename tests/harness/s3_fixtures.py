"""Running buckets (s3.py). No test may lead to an overwritten object."""
import time

import pytest

from harness import s3


def running(net, tools):
    # Tests name objects by their numbers, which begin again at midnight.
    if (left := -time.time() % 86400) < 120:
        time.sleep(left)
    made = s3.Bucket(net, tools)
    try:
        made.start()
        yield made
    finally:
        made.end()
    assert tools or made.server.overwritten == []


@pytest.fixture
def bucket(net):
    yield from running(net, s3.TOOLS)


@pytest.fixture
def fake_s3(net):
    """For faults that a real server does not show on request."""
    yield from running(net, None)
