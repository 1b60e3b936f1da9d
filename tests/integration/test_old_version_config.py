"""The configuration after a rollback to the real program of the previous release. image_rollback_test.cc checks that
`posthouse image rollback` lists the same effects."""
from harness import previous
from harness.devices import NOT_AUTHORIZED, connect
from harness.recorded_site import publish, stored_numbers
import pytest

RULE = {"acl": [{"permission": "deny", "topics": ["secret/#"]}]}


@pytest.fixture
def old(program):
    return previous.LAST.program(program)


def boot(gateway, program):
    """Starts the machine with this version, as after an update or after a manual or automatic rollback."""
    gateway.systemd.end()
    gateway.program, gateway.environment = program, gateway.systemd.install(program, gateway.file)
    assert gateway.run("revert", "--boot")[0] == 0
    assert gateway.systemd.restart() == 0, gateway.systemd.log()


def apply(gateway, **tables):
    text = gateway.text(**tables)
    assert gateway.run("apply", "--no-confirm", text=text)[0] == 0
    return text


@pytest.fixture
def updated(gateway, old, program):
    """A gateway that has run the old version, and now runs the new one."""
    gateway.host, gateway.mqtt_port = "127.0.0.1", int(gateway.tables["listener"][0]["bind"].split(":")[1])
    gateway.file.write_text(gateway.text())
    boot(gateway, old)
    boot(gateway, program)
    return gateway


def test_a_rollback_keeps_rules_and_routes_of_the_new_version(updated, old, net):
    far = net.receiver()
    text = apply(updated, broker=RULE, upstream=[{"name": "far", "addresses": [far.link]}],
                 route=[{"name": "pay", "topics": ["pay"], "to": ["far"]}])
    publish(updated, "pay", range(5))
    boot(updated, old)
    assert updated.file.read_text() == text
    assert connect(updated, "client", durable=False).subscribe("secret/1") == [NOT_AUTHORIZED]
    assert stored_numbers(far.start(), "pay", 5) == list(range(5))
