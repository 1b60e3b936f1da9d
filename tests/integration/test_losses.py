"""Each unplanned loss is in the audit, and has an alarm and an alert until an operator resolves it (docs/monitoring.md)."""
import json
import pathlib
import socket
import subprocess

import pytest

from harness import readers, writers
from harness.appending import alarms, audited, wait_lines, wait_total
from harness.disks import fill, needs_root, small_disk  # noqa: F401
from harness.senders import connect, input_node, numbers, port_of, reload, wait_number
from harness.waiting import patience, wait_until

RULES = pathlib.Path(__file__).resolve().parents[2] / "config/monitoring/alerts.yml"
ACCOUNTED = "every event is accounted for"


def resolve(node, *words):
    return node.command("alarms", "resolve", *words, "-c", str(node.config_path))


def replace_paths(node):
    node.tables["route"][0]["spool"] = {"size_max": f"{node.starts}GiB"}
    assert reload(node) is None


def check_alert(node, name, code):
    """Evaluates the shipped rules on the present metrics of the node."""
    text = subprocess.check_output(["curl", "-s", "--unix-socket", node.tables["api"]["socket"], "http://node/metrics"],
                                   text=True, timeout=patience(30))
    samples = [line.rsplit(" ", 1) for line in text.splitlines() if f'code="{code}"' in line]
    (node.folder / "rules.json").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [{
        "interval": "1m", "input_series": [{"series": series, "values": f"{value}+0x3"} for series, value in samples],
        "promql_expr_test": [{"expr": f'count(ALERTS{{alertname="{name}",code="{code}",alertstate="firing"}})',
                              "eval_time": "2m", "exp_samples": [{"labels": "{}", "value": 1}]}]}]}))
    subprocess.run(["promtool", "test", "rules", node.folder / "rules.json"], check=True, timeout=patience(30))


def check_lasts_until_resolved(node, code, amount):
    wait_until(lambda: alarms(node).get(code, "").startswith(amount), 30, lambda: str(alarms(node)))
    assert resolve(node, code, "another subject").returncode == 1
    node.kill(mid_flight=True)
    replace_paths(node.start())
    node.restart()
    assert alarms(node)[code].startswith(amount)
    text = audited(node)
    assert f"ALARM {code} " in text and amount in text and ACCOUNTED not in text and "audit --path" in text
    assert node.command("audit", "-c", str(node.config_path)).returncode == 1
    audit = node.request("GET", "/audit").document
    assert audit["sound"] and not audit["complete"]
    check_alert(node, "PosthouseDataLost", code)
    about, = (row["about"] for row in audit["findings"] if row["code"] == code)
    assert resolve(node, code, about).stdout == "1 alarm resolved\n"
    node.kill(mid_flight=True)
    assert code not in alarms(node.start()) and f"resolved {code} {about}: {amount}" in audited(node)


def test_a_source_file_that_is_truncated_before_its_delivery(net):
    edge = net.edge("edge", [net.receiver()]).start()
    path = edge.source_dir / "clicks/1.log"
    writers.append(path, b"line\n" * 100)
    wait_until(edge.waiting)
    assert ACCOUNTED in audited(edge)  # once
    path.write_bytes(b"")
    check_lasts_until_resolved(edge, "source_bytes_lost", "500 bytes")
    assert ACCOUNTED in audited(edge)


@pytest.mark.parametrize("mode", ["spool", "tail"])
def test_the_first_lines_of_an_outage_arrive_or_are_counted_after_a_truncation(net, mode):
    far = net.receiver()
    edge = net.edge("edge", [far], agent={"mode": mode})
    net.start()
    path = edge.source_dir / "clicks/1.log"
    writers.append(path, b"old\n")
    wait_total(edge, "delivered", 1)
    far.stop()
    writers.append(path, b"line\n" * 100)
    wait_until(edge.waiting)
    path.write_bytes(b"new\n")
    wait_until(lambda: edge.status()["agent"]["truncated"] == 1)
    far.start()
    wait_until(lambda: "new" in wait_lines(far, "clicks", 2))
    # On a busy machine, the agent has had the time to copy the lines.
    wait_until(lambda: alarms(edge).get("source_bytes_lost", "").startswith("500 bytes")
               or wait_lines(far, "clicks", 2).count("line") == 100, 10, lambda: audited(edge))


def test_datagrams_that_the_kernel_drops_just_before_a_stop(net):
    node = input_node(net, "syslog").start()
    node.freeze(mid_flight=True)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for _ in range(20_000):
            sender.sendto(b"<13>" + b"x" * 1000, ("127.0.0.1", port_of(node)))
    node.process.terminate()
    node.thaw()
    node.restart()
    check_lasts_until_resolved(node, "input_drops", f"{20_000 - len(readers.lines(node.events_dir, 'in'))} datagrams")


@needs_root
def test_lines_that_wait_for_a_full_disk_at_a_stop(net, small_disk):  # noqa: F811
    node = input_node(net, "syslog")
    small_disk(node.events_dir, "64m")
    node.start()
    fill(node.events_dir / ".ballast")
    wait_until(lambda: "disk_full" in alarms(node))
    with connect(node) as sender:
        sender.sendall(b"<13>line\n" * 7)
    wait_number(node, "waiting", 7)
    node.stop()
    (node.events_dir / ".ballast").unlink()
    assert numbers(node.start())["waiting"] == 0
    check_lasts_until_resolved(node, "input_lines_lost", "7 lines")


def queued_lines(net):
    """Returns a stopped node with two records in its queue, and their receiver."""
    far = net.receiver()
    node = input_node(net, "syslog", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}})
    with connect(node.start()) as sender:
        for count, line in enumerate((b"<13>first\n", b"<13>second\n"), 1):
            sender.sendall(line)
            wait_number(node, "stored", count)
    node.stop()
    return node, far


def test_a_damaged_record_at_its_sender_and_its_receiver(net):
    node, far = queued_lines(net)
    path, = (path for path in (node.data / "spool").rglob("*") if path.is_file() and b"first" in path.read_bytes())
    path.write_bytes(path.read_bytes().replace(b"first", b"fir5t"))
    net.start()
    assert wait_lines(far, "in", 1) == ["<13>second"]
    check_lasts_until_resolved(node, "events_damaged", "1 event")
    assert "records_quarantined" in alarms(node)
    check_lasts_until_resolved(far, "gap_received", "1 event")
    assert "gaps of 1 event" in audited(far)


def test_an_orphaned_queue_is_in_the_audit_until_it_has_a_route(net):
    node, far = queued_lines(net)
    node.tables["route"][0]["name"] = "renamed"
    node.write_config()
    net.start()
    text = audited(node)
    assert "ALARM spool_orphaned spool all" in text and ACCOUNTED not in text
    assert node.command("audit", "-c", str(node.config_path)).returncode == 3
    check_alert(node, "PosthouseEventsOrphaned", "spool_orphaned")
    for code, reason in (("spool_orphaned", "ends with its cause"), ("nonsense", "no alarm has the code")):
        done = resolve(node, code)
        assert done.returncode == 2 and reason in done.stderr, done
    node.tables["route"][0]["name"] = "all"
    assert reload(node) is None
    assert len(wait_lines(far, "in", 2)) == 2 and ACCOUNTED in audited(node)


def test_a_received_file_that_another_program_has_truncated(net):
    node, far = queued_lines(net)
    net.start()
    wait_total(node, "delivered", 2)
    far.kill(mid_flight=True)
    readers.chunks(far.events_dir, "in")[0].write_bytes(b"<13>first\n")
    far.start()
    with connect(node) as sender:
        sender.sendall(b"<13>third\n")
    wait_total(node, "delivered", 3)
    check_lasts_until_resolved(far, "chunks_shortened", "1 chunk")


def test_dead_letters_keep_their_alarm_over_a_restart(net):
    edge = net.edge("edge", [net.receiver(categories_max=1)])
    net.start()
    for category, result in (("clicks", "delivered"), ("surplus", "dead_lettered")):
        writers.append(edge.source_dir / category / "1.log", b"line\n")
        wait_total(edge, result, 1)
    edge.restart()
    wait_until(lambda: "dead_letters" in alarms(edge))
