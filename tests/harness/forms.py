"""The short and the long forms of tests. `tools/dev test --full` sets PH_FULL."""
import os

import pytest

FULL = bool(os.environ.get("PH_FULL"))
long_form = pytest.mark.skipif(not FULL, reason="long form")


def cases(every, short):
    """Returns the parameters `every` of a test. Those that are not in `short` are long forms."""
    every = list(every)
    assert short and all(one in every for one in short), short
    return [pytest.param(*(one if isinstance(one, tuple) else [one]), marks=[] if one in short else long_form) for one in every]
