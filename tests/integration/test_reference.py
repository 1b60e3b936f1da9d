"""The generated pages of the manual, and the help of the program, are complete and current."""
import json
import pathlib
import re
import subprocess
import sys

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(TREE / "tests/interface"))
import declared  # noqa: E402


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=120).stdout


def test_the_pages_are_those_of_the_program(program):
    done = subprocess.run([sys.executable, TREE / "tools/reference", "--check", program], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_table_of_alarms_has_exactly_the_codes_that_the_sources_raise(program):
    rows = json.loads(output(program, "alarms", "explain", "--json"))["data"]
    assert {row["code"] for row in rows} == declared.alarm_codes(TREE)
    assert all(row["cause"].endswith(".") and row["remedy"].endswith(".") for row in rows)


def test_one_alarm_is_explained_without_a_node(program):
    assert re.fullmatch(r"critical disk_full\n  cause: .*\n  remedy: .*\n", output(program, "alarms", "explain", "disk_full"))
    done = subprocess.run([program, "alarms", "explain", "disc_full"], capture_output=True, text=True)
    assert done.returncode == 2 and "disc_full" in done.stderr


def test_the_page_of_metrics_has_those_of_the_releases_and_of_a_node(net):
    far = net.receiver("far", listener=True)
    edge = net.edge("edge", [far])
    net.start()
    served = "".join(output("curl", "-s", "--unix-socket", node.folder / "api.sock", "http://node/metrics")
                     for node in (far, edge))
    released = "".join(path.read_text() for path in (TREE / "tests/interface/releases").iterdir())
    removed = re.findall(r'"[\d.]+: metric (\w+) => \*"', (TREE / "tests/interface/exceptions.toml").read_text())
    names = set(re.findall(r"^metric (\w+) => ", released, re.M)) - set(removed) | set(re.findall(r"^# TYPE (\w+)", served, re.M))
    page = (TREE / "docs/reference/metrics.md").read_text()
    assert len(names) > 200 and not {name for name in names if f"`{name}`" not in page}
    net.stop()


def test_the_page_of_settings_has_each_key_with_the_common_ones_first(program):
    keys = re.findall(r"^#(\w+) = ", output(program, "config", "reference"), re.M)
    common, every = (TREE / "docs/reference/settings.md").read_text().split("\n## All settings\n")
    assert sorted(re.findall(r"^\| `(\w+)`", every, re.M)) == sorted(keys)
    assert "| `route.to` |" in common and "window_max" not in common and "| `window_max` **advanced** |" in every


def test_each_verb_has_a_task_in_the_help(program):
    text = output(program, "--help")
    assert "Other commands" not in text and re.search(r"\nWatch a node:\n  status ", text)
    assert {row["verb"].split()[0] for row in json.loads(output(program, "commands"))} <= set(re.findall(r"^  (\S+)", text, re.M))


def test_status_has_the_remedy_and_the_address_of_the_dashboard(net):
    address = f"127.0.0.1:{net.ports.take()}"
    edge = net.edge("edge", [net.receiver("far")], api={"bind": address})
    edge.start()
    edge.wait_log("alarm_raised", 60)
    remedy = json.loads(output(net.program, "alarms", "explain", "upstream_unreachable", "--json"))["data"][0]["remedy"]
    summary = output(net.program, "status", "-c", edge.config_path)
    assert "\nNOT HEALTHY: 1 alarm\n" in summary and remedy in summary and f"\ndashboard: http://{address}/\n" in summary
    assert "turns" not in summary and "turns" in output(net.program, "status", "--verbose", "-c", edge.config_path)
    assert remedy in output(net.program, "alarms", "list", "-c", edge.config_path)
    assert json.loads(output(net.program, "alarms", "list", "--json", "-c", edge.config_path))["data"][0]["remedy"] == remedy
    edge.stop()
