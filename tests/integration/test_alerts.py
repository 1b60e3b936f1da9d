"""The rules of config/monitoring/alerts.yml, evaluated by promtool: an alarm raises one alert, with its severity."""
import json
import pathlib
import subprocess

from harness.waiting import patience

RULES = pathlib.Path(__file__).resolve().parents[2] / "config/monitoring/alerts.yml"
# The rules that watch the condition of an alarm through another metric.
TWINS = {"cluster_messages_dropped": ('posthouse_cluster_peer_dropped_total{peer="b"}', "0+1x30"),
         "cluster_peer_down": ('posthouse_cluster_peer_up{peer="b"}', "0x30"),
         "cluster_spool_full": ('posthouse_cluster_peer_spool_full{peer="b"}', "1x30"),
         "certificate_expires": ("posthouse_certificate_expiry_timestamp_seconds", "86400x30"),
         "configuration_not_applied": ("posthouse_configuration_reload_failed", "1x30"),
         "dead_letters": ('posthouse_dead_letter_events{route="all"}', "1x30"),
         "gateway_silent": ('posthouse_fleet_gateway_silent{gateway="shop"}', "1x30"),
         "receiver_unreachable": ('posthouse_upstream_receiver_up{upstream="up"}', "0x30")}


def firing(name, series, labels, expected):
    return {"name": name, "interval": "1m", "input_series": [{"series": one, "values": values} for one, values in series],
            "promql_expr_test": [{"expr": f'count by ({labels}) (ALERTS{{alertstate="firing"}})', "eval_time": "12m",
                                  "exp_samples": expected}]}


def one_alert(name, series, severity):
    return firing(name, series, "severity", [{"labels": f'{{severity="{severity}"}}', "value": 1}])


def evaluate(folder, tests):
    (folder / "rules.json").write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    subprocess.run(["promtool", "test", "rules", folder / "rules.json"], check=True, timeout=patience(120))


def severities(program):
    listed = subprocess.check_output([program, "alarms", "explain", "--json"], timeout=patience(30))
    return {row["code"]: row["severity"] for row in json.loads(listed)["data"]}


def test_each_alarm_raises_one_alert_with_its_severity(program, tmp_path):
    """Each case is a node of its own: an alarm alone, and one with a loss."""
    series, expected = [], []
    for code, severity in severities(program).items():
        series.append((f'posthouse_unresolved_loss{{instance="{code}, loss",code="{code}",about="all",unit="event"}}', "5x30"))
        for node in (code, f"{code}, loss"):
            series.append((f'posthouse_alarms{{instance="{node}",code="{code}",severity="{severity}"}}', "1x30"))
            expected.append({"labels": f'{{instance="{node}",severity="{severity}"}}', "value": 1})
    evaluate(tmp_path, [firing("all", series, "instance, severity", expected)])


def test_a_rule_for_the_condition_of_an_alarm_has_its_severity(program, tmp_path):
    known = severities(program)
    evaluate(tmp_path, [one_alert(code, [series], known[code]) for code, series in TWINS.items()])


def test_a_silent_shop_raises_one_alert_for_a_whole_cluster(tmp_path):
    series = [(f'{name}{{instance="{node}",{labels}}}', "1x30") for node in "abc" for name, labels in (
        ("posthouse_alarms", 'code="gateway_silent",severity="error"'), ("posthouse_fleet_gateway_silent", 'gateway="shop"'),
        ("posthouse_path_verdict", 'origin="shop",state="stale"'))]
    evaluate(tmp_path, [one_alert("silent", series, "error")])


def test_overdue_devices_raise_one_alert_for_a_whole_cluster(tmp_path):
    series = [(f'posthouse_fleet_gateway_devices_overdue{{instance="{node}",gateway="{shop}"}}', values)
              for node in "abc" for shop, values in (("shop-1", "7x30"), ("shop-2", "0x30"))]
    evaluate(tmp_path, [one_alert("overdue", series, "warning")])


def test_the_alarm_of_a_gateway_keeps_its_severity(tmp_path):
    def series(severity):
        return [('posthouse_fleet_gateway_alarms{gateway="shop"}', "2x30"),
                (f'posthouse_fleet_gateway_alarm_severity{{gateway="shop",severity="{severity}"}}', "1x30")]

    evaluate(tmp_path, [one_alert(severity, series(severity), severity) for severity in ("warning", "error", "critical")])


def test_a_loss_alerts_although_the_list_of_alarms_is_full(tmp_path):
    evaluate(tmp_path, [one_alert("loss", [('posthouse_unresolved_loss{code="events_damaged",about="all"}', "5x30")], "error")])
