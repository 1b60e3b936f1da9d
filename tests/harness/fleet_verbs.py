"""Runs the verbs of an operator. The benchmark uses this module too, so the module needs no pytest."""
import json
import subprocess
import tomllib

from harness.waiting import patience


def run(node, *words, text=""):
    return subprocess.run([node.program, *map(str, words), "-c", node.config_path], input=text, capture_output=True, text=True,
                          timeout=patience(120))


def must(node, *words, text=""):
    done = run(node, *words, "--json", text=text)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def init_fleet(net, name, names="shop-*"):
    """Returns the table [fleet] of a manager."""
    subprocess.run([net.program, "fleet", "init", net.folder / name, "--names", names], check=True, stdout=subprocess.DEVNULL)
    return tomllib.loads((net.folder / name / "manager.toml").read_text())["fleet"]
