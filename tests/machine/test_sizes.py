"""An image stays small enough for its slots, for slow links and for small machines."""
import json
import os
import pathlib

import release


def test_sizes_stay_below_their_limits():
    image = pathlib.Path(os.environ["PH_IMAGE"])
    assert image.with_suffix(".raw.zst").stat().st_size <= 175e6
    update = image.with_suffix(".update").read_bytes()
    parts = json.loads(update[80:80 + int.from_bytes(update[12:16], "little")])["parts"]
    root = sum(bool(chunk) for chunk in parts["root"]["chunks"]) * parts["root"]["chunk_bytes"]
    initrd = release.sections(update[-parts["uki"]["bytes"]:])[".initrd"]
    print(f"\nroot {root >> 20} MiB, initrd {initrd / 1e6:.1f} MB")
    assert root <= 152 << 20
    assert initrd <= 22e6
