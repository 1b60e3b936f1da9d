"""Without an [api] table each node of a machine answers at a socket of its own, and every verb finds it."""
import json


def test_two_nodes_without_an_api_table(net):
    nodes = [net.node(name, listener=True) for name in ("first", "second")]
    for node in nodes:
        del node.tables["api"]
        node.write_config()
    net.start()
    for node in nodes:
        assert json.loads(node.command("status", "--json", "-c", node.config_path).stdout)["node"] == node.name
        for words in (("users", "list"), ("acl", "list"), ("ban", "list"), ("dead-letter", "list"), ("audit",),
                      ("clients", "list"), ("alarms", "list"), ("alarms", "list", "--history")):
            done = node.command(*words, "-c", str(node.config_path))
            assert done.returncode == 0, (words, done.stderr)
    net.stop()
