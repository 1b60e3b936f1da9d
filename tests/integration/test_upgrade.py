"""The steps and the promises of docs/upgrade.md that a listing of names and types does not show."""
import contextlib
import datetime
import http.client
import json
import signal
import tomllib

from harness import readers, writers
from harness.fleet_scenarios import posthouse
from harness.fleet_verbs import must
from harness.identities import alarm_codes, start_at
from harness.managed import wait_alarm, wait_enrolled
from harness.node import UnixConnection
from harness.old_certificate import issue_without_role
from harness.waiting import patience, wait_until
import pytest


def verb(node, *words):
    done = node.command(*words, "-c", str(node.config_path))
    assert done.returncode == 0, done
    return done.stdout


def document(node, *words):
    return json.loads(verb(node, *words, "--json"))


def get(connection, path):
    with contextlib.closing(connection):
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def role_alarms(node):
    return [alarm for alarm in node.status()["alarms"] if alarm["code"] == "peer_without_role"]


def link_without_role(net, name):
    """Returns a started edge whose certificate has this name and no role, and its receiver."""
    pki = net.folder / "pki"
    far = net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}],
                   tls={"ca": pki / "ca.crt", "cert": pki / "far.crt", "key": pki / "far.key"})
    for words in (["init", pki], ["issue", pki, "far", "--ip", "127.0.0.1"]):
        assert far.command("pki", *words).returncode == 0
    issue_without_role(pki, name)
    edge = net.edge("edge", [far], tls={"ca": pki / "ca.crt", "cert": pki / f"{name}.crt", "key": pki / f"{name}.key"},
                    node={"name": name})
    net.start()
    return edge, far


def test_the_table_of_the_alarm_admits_a_certificate_without_a_role(net):
    edge, far = link_without_role(net, "gw-17")
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 10)
    alarm, = wait_until(lambda: role_alarms(far), 30, far.status)
    table = alarm["text"][alarm["text"].index("[[receiver.peer]]"):]
    assert (alarm["about"], tomllib.loads(table)) == ("certificate gw-17", {"receiver": {"peer": [{"name": "gw-17"}]}})
    assert f"\n{table}\n" in verb(far, "status")
    assert far.total("in") == 0
    printed = verb(far, "alarms", "list").split("\n\n")[-1]
    assert printed == table + "\n"
    with open(far.config_path, "a") as config:
        config.write(printed)
    far.process.send_signal(signal.SIGHUP)
    net.wait_drained()
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 10})
    assert role_alarms(far) == []
    net.stop()


def test_a_new_certificate_ends_the_alarm(net):
    edge, far = link_without_role(net, "gw-17")
    wait_until(lambda: role_alarms(far), 30, far.status)
    edge.stop()
    for path in (net.folder / "pki").glob("gw-17.*"):
        path.unlink()
    assert edge.command("pki", "issue", net.folder / "pki", "gw-17", "--role", "node").returncode == 0
    edge.start()
    far.wait_log("link_session_opened")
    assert role_alarms(far) == []  # once
    net.stop()


def test_a_field_has_one_name(net):
    node = net.node("one", listener=True, upstreams={"next": [f"127.0.0.1:{net.ports.take()}"]}, routes=[
        {"name": "all", "topics": ["#"], "to": ["next"],
         "spool": {"size_max": "2MiB", "expire_after": "1h", "on_full": "drop_oldest"}}]).start()
    user = document(node, "users", "add", "ann", "-p", "secret", "--superuser", "--iterations", "10")
    assert (user["username"], user["superuser"]) == ("ann", True) and not user.keys() & {"user_id", "is_superuser"}
    rule = document(node, "acl", "add", "deny", "--address", "192.0.2.0/24")
    assert rule["address"] == "192.0.2.0/24" and "ipaddress" not in rule
    status = wait_until(lambda: (seen := document(node, "status"))["alarms"] and seen, 30)
    for fields, number, text in ((status, "time_ms", "time_at"), (status["alarms"][0], "since_ms", "since_at")):
        assert datetime.datetime.fromisoformat(fields[text]) and number not in fields
    audit = document(node, "audit")
    assert audit["data"] and "rows" not in audit
    route, = document(node, "route", "explain", "a", "--as", "topic")["routes"]
    assert (route["size_max_bytes"], route["on_full"], route["expire_after_seconds"]) == (2 << 20, "drop_oldest", 3600)
    assert not route.keys() & {"max_bytes", "full", "keep_seconds"}
    assert verb(node, "users", "list").count("ann") == verb(node, "acl", "list").count("192.0.2.0/24") == 1
    net.stop()


def test_status_is_the_document_on_the_unix_socket_and_a_text_on_tcp(net):
    node = net.node("one", listener=True, api={"bind": f"127.0.0.1:{net.ports.take()}"}).start()
    api = node.tables["api"]
    status, body = get(UnixConnection(api["socket"], patience(30)), "/status")
    assert status == 200 and json.loads(body).keys() == node.request("GET", "/status").document.keys()
    assert get(UnixConnection(api["socket"], patience(30)), "/status?format=text") == (200, "Node one is started\n")
    assert get(http.client.HTTPConnection(api["bind"], timeout=patience(30)), "/status") == (200, "Node one is started\n")
    net.stop()


def test_a_node_that_waits_to_start_has_the_document_at_status(net):
    node = net.node("one", listener=True).start()
    node.stop()
    (node.data / "store/CURRENT").write_text("damaged")
    node.launch().wait_log("alarm_raised")
    status, body = get(UnixConnection(node.tables["api"]["socket"], patience(30)), "/status")
    answer = json.loads(body)
    assert (status, answer["code"], answer["node"], answer["alarms"][0]["code"]) == (503, "STARTING", "one", "store_damaged")


def test_each_input_takes_both_names_of_a_kind_of_ban(net):
    node = net.node("one", listener=True).start()
    for names, value in ((("peerhost", "address"), "192.0.2.1"), (("peerhost_net", "network"), "192.0.2.0/24")):
        encoded = value.replace("/", "%2F")
        for one, other in (names, names[::-1]):
            verb(node, "ban", "add", one, value)
            verb(node, "ban", "add", "client", value)
            assert [row["as"] for row in node.request("GET", f"/banned?{other}={encoded}").document["data"]] == [names[0]]
            assert node.request("DELETE", f"/banned/{other}/{encoded}").status == 204
            assert node.request("POST", "/banned", {"as": one, "who": value}).document["as"] == names[0]
            verb(node, "ban", "remove", other, value)
    assert {row["as"] for row in document(node, "ban", "list")["data"]} == {"clientid"}
    net.stop()


@pytest.mark.parametrize("day", [560, 900])
def test_a_fleet_of_an_older_release_gets_an_early_alarm_and_one_command(shops, net, day):
    """Before 0.4.0, `fleet setup` gave the manager a certificate for 825 days."""
    def renew(*options, days=0):
        request = posthouse(net, "pki", "request", "--renew", "-c", manager.config_path, days=days)
        signed = posthouse(net, "pki", "sign", net.folder / "keys/authority", *options, text=request.stdout, days=days)
        assert posthouse(net, "pki", "install", "-c", manager.config_path, text=signed.stdout, days=days).returncode == 0
    shops.manager = manager = net.receiver("fra")
    must(manager.start(), "fleet", "setup", net.folder / "keys", "--names", "shop-*", "--address", manager.link)
    renew("--for", "825d")
    gateway = shops.add_gateway("shop-1").start()
    wait_enrolled(gateway)
    net.stop()
    assert "fleet_receiver_expires" not in alarm_codes(start_at(manager, 540))
    wait_enrolled(start_at(gateway, 540))
    net.stop()
    wait_alarm(start_at(manager, day), "fleet_receiver_expires", "gateways refuse this node")
    renew(days=day)
    wait_until(lambda: "fleet_receiver_expires" not in alarm_codes(manager), 60, "the end of the alarm")
    for days in (day, 1200):
        net.stop()
        start_at(manager, days)
        shops.write(start_at(gateway, days))
        shops.check_delivered()
