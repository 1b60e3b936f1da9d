"""Nodes that replace an LSD server or client."""
from harness.node import Node


def lsd_receiver(net, name="far", **keys):
    node = net.node(name, receiver={"link": None, "lsd": f"127.0.0.1:{net.ports.take()}", **keys},
                    routes=[{"name": "all", "to": ["files"]}])
    node.lsd_port = int(node.tables["receiver"]["lsd"].rsplit(":", 1)[1])
    return node


def moved(net, conf_path, offsets=None, name="edge"):
    """A node with LSD's configuration, converted; and with its offsets."""
    node = Node(net.program, net.folder, name, {})
    done = node.command("migrate", "lsd", str(conf_path))
    assert done.returncode == 0, done.stderr
    text = done.stdout.replace('data_dir = "/var/lib/posthouse"', f'data_dir = "{node.data}"')
    text += f'\n[api]\nsocket = "{node.folder / "api.sock"}"\n'
    node.config_path.write_text(text)
    checked = node.command("config", "check", str(node.config_path))
    assert checked.returncode == 0, checked.stderr + text
    taken = None
    if offsets is not None:
        taken = node.command("migrate", "lsd", str(conf_path), "--offsets", str(offsets), "-c", str(node.config_path))
    net.nodes.append(node)
    return node, taken
