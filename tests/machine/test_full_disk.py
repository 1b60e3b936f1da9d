"""A data partition without a free byte: the gateway starts, and an administrator can repair it."""
CONFIGURATION = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
"""


def test_a_full_disk_is_repaired_over_ssh(new_gateway):
    admin = new_gateway(CONFIGURATION, size="300M")
    machine = admin.machine
    machine.run("cat /dev/zero >/var/filler", check=False)  # root also uses the blocks that the file system reserves
    assert machine.run("df --output=avail /var | tail -n 1").strip() == "0"
    for _ in range(2):
        machine.power_cut()
        machine.start()
        admin.wait(60)
    machine.wait(lambda: admin.run("status").returncode == 0, "the status", machine.seconds() + 30)
    status = admin.run("status")  # once
    assert "disk" in status.stdout, status
    for text in (CONFIGURATION + "# 1\n", CONFIGURATION + "# 2\n", CONFIGURATION):
        applied = admin.run("config", "apply", "--no-confirm", text=text)
        assert applied.returncode == 0, applied
    machine.run("rm /var/filler")
    machine.wait_for_mqtt(machine.seconds() + 60)
    assert admin.config() == CONFIGURATION
