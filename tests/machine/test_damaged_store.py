"""A reset of the state does not open the topics of a node whose rules are unreadable."""
CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""
DAMAGE = """systemctl stop posthouse
for manifest in /var/lib/posthouse/store/MANIFEST-*; do echo damaged >"$manifest"; done
systemctl start posthouse"""


def test_the_command_and_the_boot_refuse_the_reset_and_name_the_remedy(new_gateway):
    admin = new_gateway(CONFIGURATION)
    machine = admin.machine
    admin.must("acl", "add", "deny", "door/open")
    machine.run(DAMAGE)
    refused = admin.run("reset", "state", "--yes", "--discard-events")
    assert refused.returncode == 1 and "--new-store" in refused.stderr, refused

    machine.run("echo state >/var/lib/posthouse-system/reset; sync")  # the store can also fail after the command
    machine.power_cut()
    machine.start()
    machine.wait(lambda: "store_damaged" in admin.run("status").stdout, "the alarm", 60)
    assert "the reset has deleted nothing" in admin.must() and machine.connack() == b""

    admin.must("system", "restart-node", "--new-store", "--yes")
    machine.wait_for_mqtt(machine.seconds() + 60)
