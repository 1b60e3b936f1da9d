"""Gives a gateway the files that release 0.4.0 left after a plan of its `fleet setup`. Each route had the key `origin`, which
later releases omit. test_rollouts_upgrades.py compares digest_of() with the recordings of the real programs."""
import hashlib
import json
import re
import struct

from harness.link import crc32c


def digest_of(text):
    """Returns the digest that a release up to 0.5.0 stored for a file of its own plan, if only [fleet] has a secret."""
    tables = text.removesuffix("\n").split("\n\n")[1:]
    if "\n[api]\n" not in text:
        tables.insert(next(at for at, table in enumerate(tables) if table.startswith("[tls]")), "[api]")
    kept = [re.sub(r"\n(name|data_dir|socket) = .*", "", table) if table.startswith(("[node]", "[api]")) else table
            for table in tables if not re.match(r"\[+(fleet|tls|system)\b", table)]
    return hashlib.sha256(("\n\n".join(kept) + "\n").encode()).hexdigest()


def with_origin(text):
    return re.sub(r"^(to = .*\n)", r"\1origin = true\n", text, flags=re.M)


def as_left_by_0_4_0(file):
    """`file` is the posthouse.toml of a gateway whose agent is stopped, and whose last plan is done."""
    revisions, text = file.parent / "revisions", file.read_text()
    log = json.loads((revisions / "state.json").read_text())
    old, state = with_origin(text), (revisions / "plan").read_bytes()[:-4]
    assert old != text and digest_of(text).encode() in state
    for digest in digest_of, lambda content: hashlib.sha256(content.encode()).hexdigest():
        state = state.replace(digest(text).encode(), digest(old).encode())
    (revisions / "plan").write_bytes(state + struct.pack("<I", crc32c(state)))
    for path in file, revisions / f"{log['current']}.toml":
        path.write_text(old)
    for row in log["revisions"]:
        row.update(version="0.2.0", applied_by="0.4.0")
    (revisions / "state.json").write_text(json.dumps(log))
    for path in revisions.glob("plan-*"):
        path.unlink()
