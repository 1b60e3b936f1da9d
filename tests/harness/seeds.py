"""The random choices of tests. They are the same in each run, unless PH_SEED is set, as each round of the soak does."""
import os
import random

SEED = os.environ.get("PH_SEED") or "1"


def seeded(name: str) -> random.Random:
    """Returns a generator whose values depend only on the seed and the name."""
    return random.Random(f"{SEED} {name}")
