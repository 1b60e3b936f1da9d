"""A gateway with a file that release 0.4.0 accepted, and that has an error of safety now."""
from harness.devices import NOT_AUTHORIZED, connect

UNSAFE = {"acl": [{"permission": "allow", "topics": ["meters/%c/#"]}]}
REPAIRED = {**UNSAFE, "authz": {"no_match": "deny"}}


def boot(gateway, program):
    """Starts the machine with this program. Returns whether its node becomes ready."""
    gateway.systemd.end()
    gateway.program, gateway.environment = program, gateway.systemd.install(program, gateway.file)
    assert gateway.run("revert", "--boot")[0] == 0
    return gateway.systemd.restart() == 0


def unsafe_alarms(gateway):
    return [alarm for alarm in gateway.status()["alarms"] if alarm["code"] == "configuration_unsafe"]


def confines_meters(gateway):
    gateway.host, gateway.mqtt_port = "127.0.0.1", int(gateway.tables["listener"][0]["bind"].split(":")[1])
    client = connect(gateway, "meter-17", durable=False)
    refused = client.subscribe("meters/meter-18/#") == [NOT_AUTHORIZED]
    client.drop()
    return refused
