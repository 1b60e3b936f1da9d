"""The short and the long forms of tests. `tools/dev test --full` sets PH_FULL."""
import os

import pytest

FULL = bool(os.environ.get("PH_FULL"))
long_form = pytest.mark.skipif(not FULL, reason="long form")
