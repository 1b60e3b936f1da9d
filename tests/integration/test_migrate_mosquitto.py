"""`posthouse migrate mosquitto`: the result passes `config check`, and clients get the same answers from both brokers."""
import re
import shutil
import subprocess

import pytest

from harness.mqtt import Client
from harness.node import Node
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(not shutil.which("mosquitto"), reason="mosquitto is not installed")

ACL = """# anonymous clients
topic read public/#

user monitor
topic read #

user ann
topic readwrite plant/#
topic deny plant/secret
topic write commands/ann

user bob
topic read plant/+/temperature

pattern readwrite devices/%c/#
pattern write users/%u/inbox
pattern deny devices/%c/key
"""
USERS = {"monitor": "m", "ann": "pa:ss", "bob": "geheim", "root": "r"}
TOPICS = ["public/news", "plant/a/temperature", "plant/secret", "commands/ann", "devices/ann-1/state", "devices/bob-1/state",
          "devices/ann-1/key", "users/ann/inbox", "users/bob/inbox", "other"]


def migrate(program, path):
    return subprocess.run([str(program), "migrate", "mosquitto", str(path)], capture_output=True, text=True, timeout=60)


def checked(program, toml, folder):
    """`config check` accepts the configuration."""
    path = folder / "checked.toml"
    path.write_text(toml)
    done = subprocess.run([str(program), "config", "check", str(path)], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr + toml


def passwords(path, users, *options):
    path.touch()
    for name, password in users.items():
        subprocess.run(["mosquitto_passwd", *options, "-b", str(path), name, password], check=True, capture_output=True)
    return path


def styles(folder):
    """Configurations as people write them, and a line that each result has."""
    (folder / "conf.d").mkdir()
    passwd, acl = passwords(folder / "passwd", {"ann": "x"}), folder / "acl"
    acl.write_text(ACL)
    (folder / "conf.d/listeners.conf").write_text(f"listener 1883\nallow_anonymous false\npassword_file {passwd}\n")
    yield f"pid_file /run/mosquitto.pid\npersistence true\nlog_dest syslog\ninclude_dir {folder}/conf.d\n", 'bind = ":1883"'
    yield (f"per_listener_settings true\nlistener 1883 127.0.0.1\nallow_anonymous true\nlistener 8883\n"
           f"password_file {passwd}\nacl_file {acl}\ncafile /none/ca.crt\ncertfile /none/node.crt\nkeyfile /none/node.key\n"
           f"require_certificate true\n"), 'realm = "realm-2"'
    yield f"port 1884\nallow_anonymous true\nacl_file {acl}\nmax_inflight_messages 0\n", 'topics = ["users/%u/inbox"]'
    (folder / "dynamic.json").write_text('{"defaultACLAccess": {"subscribe": true}}')
    yield ("listener 9001\nprotocol websockets\nlistener 1883\nmount_point site/\nmax_connections -1\n"
           f"plugin /usr/lib/mosquitto_dynamic_security.so\nplugin_opt_config_file {folder}/dynamic.json\n"), 'reads = "both"'
    yield ("listener 1883\nallow_anonymous true\nconnection cloud.example\naddresses a.example:8883 b.example:8883\n"
           "bridge_cafile /none/ca.crt\nbridge_certfile /none/gw.crt\nbridge_keyfile /none/gw.key\ncleansession false\n"
           "topic telemetry/# out 1 \"\" site1/\ntopic commands/# in 2 \"\" site1/\n"), 'protocol = "mqtt"'


def start_mosquitto(folder, name, text):
    """Starts a broker and waits until it listens."""
    conf, log = folder / f"{name}.conf", folder / f"{name}.log"
    conf.write_text(text + "user root\n")
    with open(log, "wb") as out:
        process = subprocess.Popen(["mosquitto", "-c", str(conf)], stdout=out, stderr=out)
    wait_until(lambda: " running" in log.read_text(), 20, log.read_text)  # "Opening" is logged before the socket listens
    return process


def start_converted(net, folder, conf, ports):
    """Starts a node with the converted configuration, with its own data and other ports."""
    done = migrate(net.program, conf)
    assert done.returncode == 0, done.stderr
    node = Node(net.program, folder, "gw", {})
    net.nodes.append(node)
    toml = done.stdout.replace('"/var/lib/posthouse"', f'"{node.data}"')
    for theirs, ours in ports.items():
        toml = toml.replace(f':{theirs}"', f':{ours}"')
    node.config_path.write_text(toml + f'\n[api]\nsocket = "{node.folder}/api.sock"\n')
    return node.start()


def test_results_of_every_style_pass_config_check(program, tmp_path):
    for text, line in styles(tmp_path):
        path = tmp_path / "mosquitto.conf"
        path.write_text(text)
        done = migrate(program, path)
        assert done.returncode == 0, done.stderr
        assert line in done.stdout
        checked(program, done.stdout, tmp_path)


def test_nothing_is_written_for_a_configuration_that_cannot_be_used(program, tmp_path):
    path = tmp_path / "mosquitto.conf"
    path.write_text("listener 1883\nlistener 1883\n")
    done = migrate(program, path)
    assert (done.returncode, done.stdout) == (2, "")
    assert 'bind = ":1883"' in done.stderr  # the line that has the error
    path.write_text("listener 1883\npassword_file /none/passwd\n")
    done = migrate(program, path)
    assert (done.returncode, done.stdout) == (2, "") and "/none/passwd" in done.stderr


def test_a_restriction_without_an_equivalent_is_an_error_and_the_other_listeners_stay(program, tmp_path):
    path = tmp_path / "mosquitto.conf"
    path.write_text("per_listener_settings true\nlistener 1883\nplugin x.so\nlistener 1884\nallow_anonymous true\n")
    done = migrate(program, path)
    assert done.returncode == 1 and f"{path}:3: plugin" in done.stderr
    assert re.findall("^bind = .*", done.stdout, re.M) == ['bind = ":1884"']
    checked(program, done.stdout, tmp_path)


def test_users_without_a_usable_hash_are_named(program, tmp_path):
    passwd = passwords(tmp_path / "passwd", {"ann": "x"})
    passwd.write_text(passwd.read_text() + "bob:$argon2id$v=19$m=47104,t=1,p=1$AAAA$AAAA\n")
    path = tmp_path / "mosquitto.conf"
    path.write_text(f"listener 1883\npassword_file {passwd}\n")
    done = migrate(program, path)
    assert done.returncode == 0 and "the user bob needs a new password" in done.stderr and "ann" not in done.stderr
    checked(program, done.stdout, tmp_path)


class Setup:
    """Clients of one broker."""

    def __init__(self, port):
        self.port = port

    def client(self, user, name=None, password=None):
        made = Client(self.port, name or f"{user}-1", connect=False)
        if user:
            made.paho.username_pw_set(user, password or USERS.get(user, "?"))
        return made.connect()

    def login(self, user, password=None):
        client = self.client(user, f"login-{user}", password)
        client.close()
        return client.connack[1]

    def published(self, users):
        """Which messages of the users arrive at a client that may read everything."""
        monitor = self.client("monitor")
        assert monitor.subscribe("#", 1) == [1]
        clients = [self.client(user) for user in users]
        for client, user in zip(clients, users):
            for topic in TOPICS:
                client.publish(topic, f"{user} {topic}", 1)
        last = self.client("ann", "last")
        last.publish("plant/last", "last", 1)
        wait_until(lambda: b"last" in monitor.payloads(), 20, lambda: str(monitor.payloads()))
        for client in [monitor, last, *clients]:
            client.close()
        return sorted(monitor.payloads())

    def received(self, user, filters):
        """Which messages a client gets that subscribes to these filters; each topic has a publisher that may use it."""
        reader = self.client(user)
        for one in filters:
            reader.subscribe(one, 1)
        writer = self.client("root")
        for topic in [*TOPICS, "public/last"]:
            writer.publish(topic, topic, 1)
        if "public/last" in filters:
            wait_until(lambda: b"public/last" in reader.payloads(), 20, lambda: str(reader.payloads()))
        else:  # a message of its own returns after all others
            reader.publish(f"devices/{user}-1/last", "last", 1)
            wait_until(lambda: b"last" in reader.payloads(), 20, lambda: str(reader.payloads()))
        reader.close()
        writer.close()
        return sorted(reader.payloads())


def test_clients_get_the_same_answers_from_both_brokers(net, tmp_path):
    acl = tmp_path / "acl"
    acl.write_text(ACL + "\nuser root\ntopic readwrite #\n")
    passwd = passwords(tmp_path / "passwd", USERS)
    passwords(passwd, {"old": "o"}, "-H", "sha512")
    port, own_port = net.ports.take(), net.ports.take()
    conf = tmp_path / "mosquitto.conf"
    conf.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\npassword_file {passwd}\nacl_file {acl}\n")
    start_converted(net, tmp_path, conf, {port: own_port})
    mosquitto = start_mosquitto(tmp_path, "theirs", conf.read_text())
    try:
        theirs, ours = Setup(port), Setup(own_port)
        logins = [("ann", None), ("ann", "wrong"), ("bob", None), ("old", "o"), ("old", "x"), ("nobody", "x"), ("", None)]
        for user, password in logins:
            assert (theirs.login(user, password) == 0) == (ours.login(user, password) == 0), user
        ann = ours.client("ann", "prefixes")
        assert ann.subscribe([("$queue/plant/a", 0), ("$exclusive/plant/a", 0), ("$share/g/plant/a", 0)]) == [128, 128, 0]
        ann.close()
        expected = theirs.published(["ann", "bob", ""])
        assert len(expected) > 5 and expected == ours.published(["ann", "bob", ""])
        for user, filters in {"ann": ["plant/a/#", "commands/#", "devices/ann-1/state", "devices/ann-1/last"],
                              "bob": ["plant/+/temperature", "other", "devices/bob-1/state", "devices/bob-1/last", "users/bob/inbox"],
                              "": ["public/news", "public/last", "plant/#"]}.items():
            expected = theirs.received(user, filters)
            assert expected and expected == ours.received(user, filters), user
    finally:
        mosquitto.terminate()
        mosquitto.wait(20)


def test_a_bridge_goes_on_with_its_topics(net, tmp_path):
    far, near = net.ports.take(), net.ports.take()
    conf = tmp_path / "mosquitto.conf"
    conf.write_text(f"listener {near} 127.0.0.1\nallow_anonymous true\nconnection hq\naddress 127.0.0.1:{far}\n"
                    "topic alerts/# out 1\ntopic # both 1 local/ site1/\ntopic clock in 0 \"\" hq/\n")
    hq = start_mosquitto(tmp_path, "hq", f"listener {far} 127.0.0.1\nallow_anonymous true\n")
    try:
        start_converted(net, tmp_path, conf, {})
        there, here = Client(far, "there"), Client(near, "here")
        there.subscribe("#", 1)
        here.subscribe("#", 1)

        def arrives(sender, topic, reader, wanted):
            def sent():
                sender.publish(topic, b"x", 1)
                return wanted in reader.topics()
            wait_until(sent, 30, lambda: f"{topic} as {wanted}: {reader.topics()}")

        arrives(here, "alerts/fire", there, "alerts/fire")
        arrives(here, "local/a/b", there, "site1/a/b")
        arrives(there, "site1/c", here, "local/c")
        arrives(there, "hq/clock", here, "clock")
        assert "local/a/b" not in there.topics() and "site1/c" not in here.topics()
        there.close()
        here.close()
    finally:
        hq.terminate()
        hq.wait(20)
