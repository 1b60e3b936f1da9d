"""Each refusal, and each end that the broker causes, leaves one line with the client's id, its address and the reason."""
import contextlib
import re
import socket
import threading
import time

import pytest
from harness import wire
from harness.client import Client, Closed
from harness.client_log import BROKER, address_of, causes, decisions, wait_decision
from harness.devices import connect
from harness.forms import cases
from harness.http_hook import Hook
from harness.tls_gateway import reload
from harness.tokens import hs, token
from harness.transports import gateway_of_each_kind, open_stream
from harness.waiting import wait_until

ID = 'pump "7" Küche'
SECRET = {"permission": "deny", "topics": ["secret/#"]}
JWT = {"secret": "k" * 16, "no_audience": True}
SCENES = {}
# These need a cluster or a full disk. The named test has that situation, and waits for the line.
ELSEWHERE = {"node_evacuating": "cluster_rebalance", "redirected": "cluster_rebalance", "failed_over": "cluster_wills",
             "messages_missed": "cluster_gaps", "evicted_for_disk": "queue_budget", "disk_full": "queue_budget",
             "exclusive_revoked": "cluster_tables"}
# No test provokes these with real nodes. ClientLog.each_cause_has_a_line of the unit tests covers their rows.
UNPROVOKED = {"node_stopping", "listener_full", "session_unavailable", "birth_needed"}


class Stage:
    """A node with two workers, and the device whose line is expected."""

    def __init__(self, net):
        self.net, self.node, self.address, self.clients = net, None, None, []

    def start(self, listener=None, tables=None, **broker):
        listeners = [{"name": "plain", "bind": f"127.0.0.1:{self.net.ports.take()}", **(listener or {})}]
        self.node = self.net.node("gw", listener=listeners, broker={"workers": 2, **broker}, **(tables or {})).start()
        return self

    def open(self, v=5, source="127.0.0.1", stream=None):
        stream = stream or socket.create_connection(("127.0.0.1", self.node.mqtt_port), 60, (source, 0))
        self.clients.append(Client(None, v, stream=stream))
        self.address = address_of(self.clients[-1])
        return self.clients[-1]

    def device(self, v=5, **how):
        return self.open(v).connect(ID, **how)

    def knock(self, v=5, **how):
        """Sends a CONNECT that the broker refuses."""
        assert self.open(v).send(wire.connect(v, ID, **how)).expect("connack").reason != 0

    def other(self, name="other", **how):
        self.clients.append(Client(self.node.mqtt_port, 5).connect(name, **how))
        return self.clients[-1]

    def change(self, **broker):
        self.node.tables["broker"].update(broker)
        self.node.write_config()
        reload(self.node)

    def run(self, *arguments):
        done = self.node.command(*arguments, "-c", str(self.node.config_path))
        assert done.returncode == 0, done.stderr

    def overload(self):
        filler = self.other("filler")
        for number in range(80):
            filler.send(wire.publish(5, f"ballast/{number}", "x" * 900_000, qos=1, retain=True)).expect("puback", reason=0)
        filler.disconnect()
        self.change(overload_protection={"memory_max": "64MiB"})
        self.node.wait_log("broker_overloaded")


@pytest.fixture
def stage(net):
    made = Stage(net)
    yield made
    for client in made.clients:
        client.drop()


def scene(function):
    """Registers a function that provokes the cause of its name. It may return further fields of the line."""
    SCENES[function.__name__] = function
    return function


def signed(**claims):
    return token({"sub": "s", "exp": time.time() + 600, **claims}, hs(b"k" * 16), "HS256")


# --- CONNECT

@scene
def connect_rate(s):
    s.start({"connect_rate_max": 1})
    for _ in range(100):
        try:
            s.open().send(wire.connect(5, "")).receive()
        except Closed:
            break
    return {"client_id": ""}


@scene
def connect_timeout(s):
    s.start(connect_timeout="1s").open().send(b"\x10").closed()
    return {"client_id": ""}


@scene
def login_timeout(s):
    released = threading.Event()
    hook = Hook(lambda _: released.wait(60) and None)
    s.start(connect_timeout="1s", http={"url": hook.url(), "request_timeout": "1m"}).knock(user="u", password="p")
    released.set()
    hook.stop()


@scene
def node_overloaded(s):
    s.start().overload()
    s.knock()


@scene
def client_id_prefix(s):
    s.start({"clientid_prefix": "shop-"}).knock(4)


@scene
def authentication_method(s):
    s.start(jwt=JWT).knock(props={"authentication_method": "GS2-KRB5"})
    return {"method": "GS2-KRB5"}


@scene
def bad_login(s):
    s.start({"allow_anonymous": False}, jwt=JWT).knock(4, user="eva", password="hush")
    return {"username": "eva", "reason": "bad_user_name_or_password"}


@scene
def bad_token(s):
    s.start(jwt=JWT).knock(user="eva", password=signed(exp=1))
    return {"cause": "it has expired"}


@scene
def bad_username(s):
    s.start({"authn": ["unverified"]}).knock(user="a\tb")


@scene
def banned(s):
    s.start().run("ban", "add", "address", "127.0.0.1")
    s.knock()


@scene
def web_page(s):
    s.start({"protocol": "ws"})
    client = s.open()
    client.send(b"GET /mqtt HTTP/1.1\r\nHost: gw\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\n"
                b"Origin: https://site.example\r\n\r\n")
    assert b" 101 " in client.socket.recv(4096)
    packet = wire.connect(4, ID)
    client.send(bytes([0x82, 0x80 | len(packet), 0, 0, 0, 0]), packet)
    return {"origin": "https://site.example"}


@scene
def wills_full(s):
    s.start(overload_protection={"memory_max": "256MiB"})
    will = {"topic": "t", "payload": "x" * 65_000, "props": [("user_property", ("k", "v" * 60_000))] * 15}
    for number in range(200):
        if s.open().send(wire.connect(5, f"c{number}", will=will)).expect("connack").reason:
            return {"client_id": f"c{number}"}
    raise AssertionError("200 MB of wills fit")


@scene
def sessions_full(s):
    s.start(sessions_max=1).other()
    s.knock()


@scene
def session_of_other_user(s):
    s.start(jwt=JWT).other(ID, user="ann", password=signed(sub="ann"))
    s.knock(user="bob", password=signed(sub="bob"))
    return {"username": "bob"}


# --- requests

@scene
def bad_packet(s):
    s.start().device(4).send(wire.connect(4, "again")).closed()


@scene
def will_denied(s):
    s.start(acl=[SECRET]).knock(4, will={"topic": "secret/will"})
    return {"topic": "secret/will"}


@scene
def publish_denied(s):
    s.start(acl=[SECRET]).device().publish("secret/a", "hush", 1)
    return {"topic": "secret/a"}


@scene
def publish_dropped(s):
    s.start(acl=[SECRET]).device(4).publish("secret/a", "hush", 1)
    return {"topic": "secret/a", "level": "warn"}


@scene
def delayed_denied(s):
    s.start().device().publish("$delayed/2/secret/a", "hush", 1)
    s.change(acl=[SECRET])
    return {"topic": "secret/a"}


@scene
def broker_overloaded(s):
    client = s.start(workers=1).device()
    s.overload()
    client.publish("t", "hush")
    return {"topic": "t"}


@scene
def retained_full(s):
    s.start(retained_max=1).device().publish("a", "1", 1, retain=True).publish("b", "1", 1, retain=True)
    return {"topic": "b"}


@scene
def delayed_full(s):
    s.start(delayed_max=0).device(4).send(wire.publish(4, "$delayed/5/t", "hush", 1)).closed()
    return {"topic": "t"}


@scene
def route_refused(s):
    route = {"name": "all", "topics": ["t"], "to": ["far"], "spool": {"size_max": "1MiB"}}
    client = s.start(tables={"upstreams": {"far": [f"127.0.0.1:{s.net.ports.take()}"]}, "routes": [route]}).device()
    assert any(client.send(wire.publish(5, "t", "x" * 100_000, 1)).expect("puback").reason for _ in range(100))


@scene
def subscription_denied(s):
    assert s.start(acl=[SECRET]).device(4).subscribe(["t", "secret/#"]) == [0, 0x80]
    return {"filter": "secret/#"}


@scene
def subscription_narrowed(s):
    s.start().device().subscribe("+/a")
    s.change(acl=[SECRET])
    return {"filter": "+/a"}


@scene
def subscriptions_full(s):
    s.start(subscriptions_max=1).device().subscribe(["a", "b"])
    return {"filter": "b"}


@scene
def filter_too_deep(s):
    s.start().device().subscribe("a/" * 300)


@scene
def filter_exclusive(s):
    s.start().other().subscribe("$exclusive/t")
    s.device().subscribe("$exclusive/t")
    return {"filter": "$exclusive/t"}


# --- ends

@scene
def keep_alive_timeout(s):
    s.start().device(4, keep_alive=1).closed()
    return {"keep_alive": "1"}


@scene
def session_taken_over(s):
    s.start().device(4)
    return {"new_address": address_of(s.other(ID))}


@scene
def credentials_expired(s):
    s.start(jwt=JWT).device(user="s", password=signed(exp=time.time() + 3)).closed(0x87)


@scene
def not_reading(s):
    s.start().device().subscribe("t")
    s.other().send(wire.publish(5, "t", "x" * 500_000) * 40)
    wait_until(lambda: s.node.status()["mqtt"]["slow_consumers"], 60, step=0.5)


@scene
def transport_failed(s):
    s.node = gateway_of_each_kind(s.net, s.net.program, s.net.folder, {})
    client = s.open(stream=open_stream(s.node, "tls")).connect(ID)
    socket.socket.sendall(client.socket, b"\x17\x03\x03\x00\x20" + bytes(32))  # a record that no key has signed


@scene
def memory_short(s):
    s.start(workers=1).device().send(wire.publish(5, "t", "x" * 900_000)[:-1])
    s.overload()


@scene
def kicked(s):
    s.start().device()
    s.run("clients", "kick", ID)


@scene
def session_removed(s):
    s.start().device()
    s.run("clients", "remove", ID)


@scene
def listener_removed(s):
    s.start().device()
    s.node.tables["listener"] = [{"name": "new", "bind": f"127.0.0.1:{s.net.ports.take()}"}]
    s.change()


@scene
def listener_changed(s):
    s.start().device()
    s.node.tables["listener"][0]["clientid_prefix"] = "shop-"
    s.change()
    return {"listener": "plain"}


@scene
def rules_changed(s):
    s.start().run("users", "add", "eva", "-p", "right")
    s.device(user="eva", password="right")
    s.run("users", "remove", "eva")


@scene
def newly_banned(s):
    s.start().device()
    s.run("ban", "add", "address", "127.0.0.1")


@scene
def server_shutting_down(s):
    s.start().device()
    s.node.stop()


@scene
def evicted_for_session(s):
    s.start(sessions_max=1).device(4, clean=False).disconnect()
    s.other()
    s.address = "127.0.0.1"  # an offline session has no port


def test_each_cause_has_a_test():
    listed = re.search(r"enum class Cause .*?\{(.*?)count_", (BROKER / "client_causes.h").read_text(), re.S)[1]
    assert set(causes()) == set(re.findall(r"^  (\w+),", listed, re.M)) == {*SCENES, *ELSEWHERE, *UNPROVOKED}
    for cause, name in ELSEWHERE.items():
        assert f'"{cause}"' in (BROKER.parents[2] / f"tests/integration/test_{name}.py").read_text()


def test_only_the_connection_refuses_or_ends_a_client():
    """Visit::refuse() and dismiss() write the line. A call of the channel would skip it."""
    sources = [path for path in BROKER.glob("*.cc") if not path.name.endswith("_test.cc")]
    callers = [path.name for path in sources if re.search(r"\bkick\(|channel(\(\)|_)?\s*\.refuse\(", path.read_text())]
    assert sorted(callers) == ["client_connection.cc", "visit.cc"]


@pytest.mark.parametrize("cause", cases(SCENES, short=set(SCENES) - {"not_reading"}))  # that one takes 30 s
def test_a_decision_has_one_line_with_id_address_and_reason(stage, cause):
    fields = {"client_id": ID, **(SCENES[cause](stage) or {})}
    wait_decision(stage.node, cause, address=stage.address, **fields)
    events = [line["event"] for line in decisions(stage.node, address=stage.address)]
    assert events == [causes()[cause][0], *["login_refused"] * (cause == "bad_token")]  # fail2ban reads the second one
    assert "hush" not in stage.node.log()


def test_an_end_by_the_client_has_no_line(stage):
    stage.start().device().disconnect()
    stage.device(4).drop()
    wait_until(lambda: stage.node.status()["mqtt"]["connections"] == 0, 20)
    assert not decisions(stage.node)


@pytest.mark.parametrize("noise", ["one_id", "random_ids"])
def test_a_noisy_device_hides_no_other_one(stage, noise):
    stage.start(acl=[SECRET])
    began = time.monotonic()
    for number in range(400):
        client = stage.open(4, "127.0.0.1" if noise == "one_id" else "127.0.0.2")
        client.connect("noisy" if noise == "one_id" else f"noisy-{number}")
        client.send(wire.publish(4, "secret/noise") * 10).disconnect()
        if number % 20 == 19:
            stage.open(4).connect(f"quiet-{number}").publish("secret/a", qos=1)
    lines = decisions(stage.node, event="publish_denied")
    assert [line["client_id"] for line in lines if line["topic"] == "secret/a"] == [f"quiet-{n}" for n in range(19, 400, 20)]
    seconds = time.monotonic() - began
    assert len(lines) - 20 <= (10 + seconds / 5 if noise == "one_id" else 200 + seconds * 10)


def test_repeated_takeovers_name_both_addresses(stage):
    """With four workers, most of the connections are on another worker than the one before."""
    stage.start(workers=4)
    addresses = [address_of(stage.open(4, f"127.0.0.{2 + turn % 2}").connect(ID, clean=turn % 3 == 0)) for turn in range(12)]
    assert [(line["address"], line["new_address"]) for line in decisions(stage.node)] == list(zip(addresses, addresses[1:]))


def test_a_takeover_in_a_cluster_names_both_addresses(make_cluster):
    a, b = cluster = make_cluster("ab").start()
    for durable in (True, False):
        old = connect(a, f"twin-{durable}", durable)
        cluster.wait_agreed()
        new = connect(b, f"twin-{durable}", durable)
        wait_decision(a, "session_taken_over", address=address_of(old), new_address=address_of(new))


@pytest.mark.parametrize("v, deny_action, warns", [(3, "ignore", True), (4, "ignore", True), (5, "ignore", False),
                                                   (4, "disconnect", False)])
def test_a_denied_publish_that_its_client_cannot_notice_raises_a_warning(stage, v, deny_action, warns):
    def alarms():
        return [(one["code"], one["severity"], one["text"]) for one in stage.node.status()["alarms"]]
    client = stage.start(acl=[SECRET], authz={"deny_action": deny_action}).open(v).connect("pump\x1b[2J")
    with contextlib.suppress(Closed):
        client.send(wire.publish(v, "secret/a", qos=1)).receive()
    assert len(decisions(stage.node, event="publish_denied")) == 1
    if not warns:  # the count of the alarm shows that the first message is not in it
        stage.change(authz={"deny_action": "ignore"})
        stage.open(4).connect("pump\x1b[2J").publish("secret/a", qos=1)
    assert wait_until(alarms, 20) == [("mqtt_publish_denied", "warning", "access rules have dropped 1 message of MQTT 3 "
                                       f"clients, lately of pump\\x1b[2J at {stage.address} to secret/a")]
