"""An application learns the outcome of each command. Applications and devices are Paho clients."""
import contextlib

import pytest

from harness.clocks import needs_faketime
from harness.faketime import shifted_clock
from harness.managed import wait_alarm
from harness.outcomes import OUTCOMES, Valve, documents, expect_outcomes, send, wait_away, wait_drops
from harness.reloads import changed, reload
from harness.shops import DOOR, RELAY, SHOPS, TO_MQTT, Shops, expect, wait_subscribed
from harness.waiting import wait_until


@pytest.fixture
def shops(net):
    with contextlib.closing(Shops(net)) as made:
        yield made


def wait_outcome(application, name, outcome):
    wait_until(lambda: outcome in [one["outcome"] for one in documents(application, name)], 90,
               lambda: str(documents(application, name)))


def test_each_outcome_passes_a_relay_with_its_correlation_data(shops):
    dc = shops.datacenter(SHOPS, RELAY)
    gateway = shops.gateway(shops.relay(dc), broker={"workers": 2},
                            subscribe=[{"filter": "shops/{node}/#", "strip": "shops/{node}/"}])
    wait_subscribed(gateway)
    application, door, lamp = shops.client(dc, OUTCOMES), shops.client(gateway, "door/set", "door"), shops.client(gateway)
    lamp.subscribe("lamp", 0)
    for qos in 1, 2:
        send(application, f"open {qos}", qos=qos)
        assert expect_outcomes(application, f"open {qos}", "at_gateway", "acknowledged") == {
            "outcome": "acknowledged", "gateway": "shop-1", "topic": DOOR, "client_id": "door",
            "correlation_data": f"open {qos}".encode().hex()}
    assert set(application.topics()) == {f"$SYS/commands/shop-1/{DOOR}"}
    expect(door, b"open 1", b"open 2")
    send(application, "on", "shops/shop-1/lamp")
    expect_outcomes(application, "on", "at_gateway", "sent")
    send(application, "nobody", "shops/shop-1/none")
    expect_outcomes(application, "nobody", "at_gateway", "no_subscriber")
    send(application, "reserved", "shops/shop-1/$SYS/uptime")
    assert expect_outcomes(application, "reserved", "at_gateway", "refused")["reason"] == "command_invalid"

    before = len(application.messages)
    application.publish(DOOR, b"without correlation data", 1)
    wait_until(lambda: len(application.messages) == before + 2, 60)
    assert b'"acknowledged"' in application.payloads()[-1]


def test_commands_expire_while_their_gateway_stays_away(shops):
    dc = shops.datacenter({**SHOPS, "command_expiry": "4s"})
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    gateway.kill()
    wait_away(dc)
    shops.client(dc, OUTCOMES, "application").close()
    publisher = shops.client(dc)
    send(publisher, "kept", MessageExpiryInterval=3600)
    send(publisher, "state", "shops/shop-1/mode", retain=True)
    for number in range(7):
        send(publisher, f"old {number}")
    publisher.close()
    dc.restart()
    application = shops.client(dc, name="application")
    send(application, "short", MessageExpiryInterval=1)
    assert expect_outcomes(application, "short", "expired")["reason"] == "command_expired"
    for number in range(7):
        assert expect_outcomes(application, f"old {number}", "expired")["reason"] == "command_expired_by_setting"
    assert ("command_expired", "gateway shop-1") in [(row["reason"], row["about"]) for row in dc.status()["drops"]]
    assert f"command_expired gateway=shop-1 topic={DOOR}" in dc.log()
    expect(shops.client(gateway.start(), DOOR), b"kept")
    expect_outcomes(application, "kept", "at_gateway", "acknowledged")
    assert wait_until(lambda: documents(application, "state"), 60)[0]["outcome"] == "at_gateway"


@needs_faketime
def test_an_expiry_by_the_default_raises_an_alarm_while_the_gateway_stays_away(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    gateway.kill()
    wait_away(dc)
    publisher = shops.client(dc)
    for number in range(7):
        send(publisher, str(number))
    publisher.close()
    dc.stop()
    dc.launch(**shifted_clock("+2h"))
    dc.wait_ready()
    wait_drops(dc, command_expired_by_setting=7)
    wait_alarm(dc, "commands_expired", "7 commands")


def test_the_outcome_of_an_absent_device_outlasts_a_restart_and_an_outage(shops):
    dc = shops.datacenter(SHOPS)
    gateway = shops.gateway(dc)
    wait_subscribed(gateway)
    shops.client(gateway, DOOR, "door").close()
    shops.client(gateway, "shops/shop-1/lamp", "lamp").close()
    application = shops.client(dc, OUTCOMES, "application")
    send(application, "open")
    send(application, "on", "shops/shop-1/lamp")
    send(application, "short", MessageExpiryInterval=3)
    wait_outcome(application, "short", "expired")
    application.close()
    gateway.restart()
    dc.stop()
    door = shops.client(gateway, name="door")
    expect(door, b"open")
    assert gateway.request("DELETE", "/clients/lamp").status < 300
    reload(gateway, changed(gateway.tables, {"upstream": {"subscribe": [{"filter": "shops/{node}/#"}, {"filter": "all/#"}]}}))
    application = shops.client(dc.start(), name="application")
    wait_outcome(application, "open", "acknowledged")
    wait_outcome(application, "on", "dropped")


def test_a_command_that_expires_without_an_acknowledgement_is_unknown(shops):
    dc = shops.datacenter(SHOPS)
    with contextlib.closing(Valve(dc)) as valve:
        gateway = shops.gateway(valve)
        wait_subscribed(gateway)
        application, door = shops.client(dc, OUTCOMES), shops.client(gateway, DOOR)
        valve.upwards = False
        send(application, "open", MessageExpiryInterval=5)
        expect(door, b"open")
        gateway.kill(mid_flight=True)
        assert expect_outcomes(application, "open", "unknown")["reason"] == "command_expired"
        wait_drops(dc, command_expired=1)


def test_access_rules_apply_to_outcomes(shops):
    rules = [{"permission": "deny", "action": "subscribe", "topics": ["$SYS/commands/shop-2/#"]}]
    client = shops.client(shops.datacenter(SHOPS, broker={"acl": rules}))
    assert client.subscribe("$SYS/commands/shop-2/#", 1) == [0x87]
    assert client.subscribe("$SYS/commands/shop-1/#", 1) == [1]
    client.publish(f"$SYS/commands/shop-1/{DOOR}", b"forged", 1)
    client.subscribe("end", 1)
    client.publish("end", b"end", 1)
    expect(client, b"end")


def test_outcomes_reach_each_member_of_a_cluster(net, shops, make_cluster):
    cluster = make_cluster("ab", route=TO_MQTT)
    for node in cluster:
        node.tables["receiver"] = {"link": f"127.0.0.1:{net.ports.take()}", "peer": [SHOPS]}
        node.write_config()
    shops.issue = cluster.start().certificate
    a, b = cluster
    gateway = shops.gateway(a)
    wait_subscribed(gateway)
    shops.client(gateway, DOOR)
    applications = [shops.client(node, OUTCOMES, name) for node in cluster for name in ("", f"durable at {node.name}")]
    cluster.wait_agreed(routes=5)
    send(applications[-1], "open")
    for application in applications:
        expect_outcomes(application, "open", "at_gateway", "acknowledged")

    reload(gateway, changed(gateway.tables, {"upstream": {"addresses": [b.link]}}))
    wait_until(lambda: b.status()["receiver"]["command_channels"] == 1, 60)
    wait_subscribed(gateway)
    assert "commands_split" not in gateway.log()
    gateway.kill()
    wait_away(b)
    send(applications[0], "late", MessageExpiryInterval=1)
    for application in applications:
        expect_outcomes(application, "late", "expired")
