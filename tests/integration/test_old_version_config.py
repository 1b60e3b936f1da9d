"""The configuration after a rollback to the real program of a release. image_rollback_test.cc checks that
`posthouse image rollback` lists the same effects."""
from harness import config_api, previous
from harness.devices import NOT_AUTHORIZED, connect
from harness.recorded_site import publish, stored_numbers
import pytest

RULE = {"acl": [{"permission": "deny", "topics": ["secret/#"]}]}
NEW_KEY = {"peer_timeout": "10s"}
without_the_new_key = pytest.mark.parametrize("old", ["0.1.0"], indirect=True)


@pytest.fixture(params=previous.BY_VERSION)
def old(request, program):
    return previous.BY_VERSION[request.param].program(program)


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


@without_the_new_key
def test_a_revision_with_a_new_key_waits_for_the_new_version(updated, old, program, net):
    far = net.receiver()
    readable = apply(updated, broker=RULE)
    newer = apply(updated, broker=RULE, cluster=NEW_KEY, upstream=[{"name": "far", "addresses": [far.link]}],
                  route=[{"name": "pay", "topics": ["pay"], "to": ["far"]}])
    publish(updated, "pay", range(5))
    boot(updated, old)
    assert updated.file.read_text() == readable
    assert updated.run("rollback", "3", "--no-confirm")[0] == 2, "the old version refuses the key"
    boot(updated, program)
    assert updated.file.read_text() == newer
    assert stored_numbers(far.start(), "pay", 5) == list(range(5))


@without_the_new_key
def test_a_new_node_key_stays_out_of_the_configuration_log(net, old):
    creator = net.node("single", listener=True)  # of the data directory
    creator.program = old
    creator.start().stop()
    node = net.node("single", listener=True, cluster=NEW_KEY).start()
    config_api.answer(node, "/apply", {"text": config_api.edited(node, 11)})
    node.stop()
    node.program = old
    refused = node.command("config", "check", str(node.config_path))
    assert refused.returncode == 2 and "peer_timeout" in refused.stdout + refused.stderr
    del node.tables["cluster"]
    node.write_config()
    node.start()
    assert (config_api.limit_of(node), config_api.history(node)) == (11, ["applied"])
    assert not {"configuration_failed", "configuration_not_applied"} & config_api.alarms(node)
