"""Makes a node see the files of an appliance, in a mount namespace of its own. No disk and no boot loader is involved."""
import hashlib
import json
import os

import pytest

START = """#!/bin/sh
exec unshare --mount sh -ec '
  for place in etc usr/lib var/lib; do
    mount -t overlay overlay -o "lowerdir=$0/$place:/$place" /$place
  done
  for place in var/lib/posthouse-system sys/dev/block sys/class/block proc/cmdline; do
    mount --bind "$0/$place" /$place
  done
  exec "$@"' '{root}' '{program}' "$@"
"""


def root_hash(version):
    return hashlib.sha256(version.encode()).hexdigest()


class FakeAppliance:
    def __init__(self, node):
        self.node, self.root, self.states = node, node.folder / "root", {}
        self.write("usr/lib/posthouse/appliance", "")
        self.write("start", START.format(root=self.root, program=node.program))
        node.program = self.root / "start"
        node.program.chmod(0o755)
        device = os.stat("/").st_dev
        below_root = self.root / f"sys/dev/block/{os.major(device)}:{os.minor(device)}/slaves"
        below_root.mkdir(parents=True)
        (below_root / "fake0").symlink_to("/sys/class/block/fake/fake0")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def record(self, version, state):
        """Changes versions.json as an update or the health gate does."""
        self.states.pop(version, None)
        self.states[version] = state
        rows = [{"version": name, "root_hash": root_hash(name), "state": result, "changed_at": f"2026-03-{day:02}T12:00:00Z"}
                for day, (name, result) in enumerate(self.states.items(), 1)]
        self.write("var/lib/posthouse-system/versions.json", json.dumps({"schema": 1, "versions": rows}))

    def boot(self, running, other=None):
        """Starts the node anew, with these versions in the slots. Skips the test if this machine forbids the mounts."""
        self.node.end()
        self.write("etc/os-release", f"IMAGE_VERSION={running}\n")
        self.write("proc/cmdline", f"roothash={root_hash(running)}\n")
        labels = [f"posthouse_{version}{suffix}" if version else "_empty" for version in (running, other) for suffix in ("", "_verity")]
        for number, label in enumerate(labels):
            self.write(f"sys/class/block/fake/fake{number}/uevent", f"PARTNAME={label}\n")
        if (probe := self.node.command("version")).returncode != 0:
            pytest.skip(f"needs root, for a mount namespace and an overlay file system: {probe.stderr}")
        self.node.start()
