"""Accidents of a fleet: a restored manager, a copied card, a manager at a later date."""
import os
import shutil
import subprocess

from harness.faketime import shifted_clock
from harness.fleet_verbs import must, run
from harness.waiting import patience, wait_until

UNKNOWN = "fleet_certificate_unknown"


def certificates(manager):
    return manager.request("GET", "/fleet/certificates").document["data"]


def wait_states(manager, *expected):
    """Waits for exactly these certificates, each as "NAME STATE" and with a key."""
    def states():
        return sorted(f"{row['name']} {row['state']}" for row in certificates(manager) if row["key"])
    wait_until(lambda: states() == sorted(expected), 60, lambda: f"{expected}: {states()}", step=0.2)


def alarm_codes(node):
    return {alarm["code"] for alarm in node.status()["alarms"]}


def back_up(manager):
    done = run(manager, "backup", manager.folder / "backup.tar")
    assert done.returncode == 0, done.stderr


def restore(manager, new_disk=False):
    if new_disk:
        manager.stop()
        shutil.rmtree(manager.data)
        manager.start()
    must(manager, "restore", manager.folder / "backup.tar", "--no-confirm")


def copy_card(original, copy):
    """Requires that both are stopped."""
    shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
    shutil.copytree(original.source_dir, copy.source_dir, dirs_exist_ok=True)
    (copy.data / "copied").touch()  # a copy of the whole card has the same inodes


def start_at(node, days):
    return node.launch(**shifted_clock(f"{days:+}d")).wait_ready()


def renew_at(shops, node, days):
    """Gives a manager or relay a certificate that is issued so many days from now."""
    for file in ("cert", "key"):
        node.tables["tls"][file].unlink()
    subprocess.run([shops.net.program, "pki", "issue", shops.pki.folder, node.name, "--ip", "127.0.0.1"], check=True,
                   capture_output=True, env={**os.environ, **shifted_clock(f"{days:+}d")}, timeout=patience(60))
