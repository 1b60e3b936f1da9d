"""Configurations of docs/recipes.md, with only addresses and directories replaced."""
import pathlib
import re
import subprocess
import tomllib

import mqtt
from node import Node
from test_tls import Authority
from waiting import wait_until

RECIPES = pathlib.Path(__file__).resolve().parents[2] / "docs/recipes.md"


def configurations(title):
    section = RECIPES.read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    return re.findall(r"```toml\n(.*?)```", section, re.DOTALL)


def test_the_configurations_for_clouds_are_valid(program, tmp_path):
    cert, key = Authority(program, tmp_path / "pki").issue("aws")
    (tmp_path / "azure.token").write_text("token\n")
    (tmp_path / "azure.token").chmod(0o600)
    for text in configurations("Send to AWS IoT or Azure"):
        text = text.replace("/etc/posthouse/aws.crt", str(cert)).replace("/etc/posthouse/aws.key", str(key))
        done = subprocess.run([program, "config", "check"], input=text.replace("/etc/posthouse", str(tmp_path)), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr


def test_bridge_two_nodes(net, program, tmp_path):
    authority, link = Authority(program, tmp_path / "pki"), f"127.0.0.1:{net.ports.take()}"

    def node(name, text):
        authority.issue(name)
        for old, new in {"/var/": f"{net.folder}/{name}/", ":1883": f":{net.ports.take()}", "[::]:3706": link, "fra-1.example:3706": link,
                         "tls/node.": f"tls/{name}.", "/etc/posthouse/tls": str(authority.folder)}.items():
            text = text.replace(old, new)
        net.nodes.append(Node(program, net.folder, name, tomllib.loads(text)))
        return net.nodes[-1].start(60)

    base, bridge = configurations("Edge to datacenter"), configurations("Bridge two nodes")
    subscriber = mqtt.Client(node("fra-1", base[0] + bridge[1]).mqtt_port)
    publisher = mqtt.Client(node("edge-17", base[1] + bridge[0]).mqtt_port)
    subscriber.subscribe("+/hall", 1)
    for topic in ("lights/hall", "sensors/hall"):
        publisher.publish(topic, b"21", 1)
    assert wait_until(subscriber.topics, 60) == ["sensors/hall"]
    assert subscriber.payloads() == [b"21"]
    publisher.close()
    subscriber.close()
    net.stop()
