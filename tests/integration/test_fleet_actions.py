"""Diagnostics and signed actions (docs/fleet.md) with real managers, relays, gateways and agents."""
import json
import re
import shutil
import signal
import ssl

from harness import link, managed, readers, writers
from harness.api import Api, add_key
from harness.clocks import needs_faketime
from harness.faketime import shifted_clock
from harness.fleet_verbs import init_fleet, must, run
from harness.proxy import DelayProxy
from harness.waiting import wait_until

ACTION, DONE = 6, 2
BOTH = "diagnose,actions"


def act(shops, action, *options, key="operator", at=None):
    return run(at or shops.manager, "fleet", "run", "shop-1", action, "--key", shops.net.folder / key / "plan.key", *options)


def fetch(node, *parts):
    return {row["action"]: row["text"] for row in must(node, "fleet", "fetch", "shop-1", *parts)["data"]}


def says(done, code, text):
    assert done.returncode == code and text in done.stdout + done.stderr, done


def agent_log(gateway):
    return (gateway.folder / "agent.log").read_text()


def starts(gateway):
    return gateway.log(whole=True).count(" posthouse_ready ")


def test_diagnostics_pass_a_relay_and_a_backlog_and_have_no_secret(shops):
    port = shops.net.ports.take()
    manager = shops.add_manager(api={"bind": f"127.0.0.1:{port}"}).start()
    relay = shops.add_relay().start()
    with DelayProxy(relay.link_port, shops.net.ports.take(), rate=50_000) as slow:
        gateway = shops.add_gateway("shop-1", "--allow", "diagnose", via=relay)
        gateway.tables["api"]["bind"] = f"127.0.0.1:{shops.net.ports.take()}"
        gateway.tables["upstream"][0]["addresses"] = [slow.address]
        gateway.tables["upstream"].append({
            "name": "hook", "protocol": "http", "addresses": [f"http://127.0.0.1:{shops.net.ports.take()}/?key=hush-1"],
            "username": "u", "password": "hush-2", "headers": ["X-Key: hush-3"]})
        gateway.tables["route"][0]["to"].append("hook")
        gateway.write_config()
        managed.wait_enrolled(gateway.start())
        gateway.config_path.write_text("password = hush4\n")
        gateway.process.send_signal(signal.SIGHUP)
        gateway.wait_log("reload_refused")
        gateway.write_config()
        shops.start_agent(gateway)
        writers.append(gateway.source_dir / "bulk/1.log",
                       b"".join(shops.net.random.randbytes(500).hex().encode() + b"\n" for _ in range(20_000)))
        managed.wait_alarm(gateway, "upstream_unreachable", "")
        texts = fetch(manager)
        assert len(readers.lines_so_far(manager.events_dir, "bulk")) < 20_000
    assert "upstream_unreachable" in texts["alarms"] and "hook" in texts["status"] and " posthouse_ready " in texts["log"]
    assert texts["config"] == run(gateway, "config", "show").stdout
    assert "posthouse.toml:1:12: error" in texts["log"]
    setup_code = re.search(r"setup code: (\S+)", run(gateway, "status").stdout)[1]
    for secret in ("hush", setup_code, gateway.tables["fleet"]["token"]):
        assert secret not in str(texts)
    assert not (gateway.folder / "revisions/actions").exists()
    serial = must(manager, "fleet", "actions")["data"][-1]["serial"]
    assert run(manager, "fleet", "actions", "shop-1", serial).stdout == texts["config"]
    viewer = Api(port, add_key(manager, "watcher", "viewer"), ssl.create_default_context(cafile=manager.tables["tls"]["ca"]))
    assert viewer.get(f"/api/v5/fleet/actions?serial={serial}")["data"][0]["text"] is None
    assert viewer.ask("POST", "/api/v5/fleet/actions", {"gateway": "shop-1", "action": "log"})[0] == 403


def test_selftest_and_retry_reach_the_far_end(shops):
    manager = shops.add_manager()
    manager.tables["receiver"]["categories_max"] = 1
    manager.write_config()
    manager.start()
    gateway, = shops.start_gateways("shop-1", allow="actions")
    shops.write(gateway)
    shops.check_delivered()
    writers.append_lines(gateway.source_dir / "surplus/1.log", "r", 0, 3)
    wait_until(lambda: gateway.route("all")["dead_lettered"] == 3, 30, gateway.status)
    manager.tables["receiver"]["categories_max"] = 10
    manager.write_config()
    manager.restart()
    says(act(shops, "selftest"), 0, "stored at the end of the path")
    wait_until(lambda: "younger" not in act(shops, "retry").stdout, 30)
    wait_until(lambda: len(readers.lines_so_far(manager.events_dir, "surplus")) >= 3, 30)
    readers.check_once([readers.lines(manager.events_dir, "surplus")], {"r": 3})


def test_a_restart_runs_once_also_after_the_manager_has_forgotten_it(shops):
    manager = shops.add_manager().start()
    gateway, = shops.start_gateways("shop-1", allow=BOTH, via=shops.add_relay().start())
    manager.stop()
    earlier = shutil.copytree(manager.data, manager.folder / "earlier")
    manager.start()
    signed = act(shops, "restart", "--sign-only").stdout
    shops.write(gateway)
    serial = must(manager, "fleet", "submit", text=signed)["data"][0]["serial"]
    assert starts(gateway) == 2
    shops.check_delivered()
    for log in (manager.log(), agent_log(gateway)):
        assert f"serial={serial} action=restart state=done" in log
    says(run(manager, "fleet", "submit", text=signed), 1, "already exists")
    manager.stop()
    shutil.rmtree(manager.data)
    earlier.rename(manager.data)
    manager.start()
    shops.kill_agent("shop-1")
    shops.start_agent(gateway)
    says(run(manager, "fleet", "submit", text=signed), 1, "does not repeat it")
    assert starts(gateway) == 2


def test_a_gateway_decides_by_its_own_rights_keys_and_files(shops):
    shops.table["keys"] += (other := init_fleet(shops.net, "other")["keys"])
    manager = shops.add_manager().start()
    gateway, = shops.start_gateways("shop-1", allow="config,update,trust")
    says(run(manager, "fleet", "fetch", "shop-1", "config"), 1, 'lacks "diagnose"')
    says(act(shops, "restart"), 1, 'lacks "actions"')
    shops.kill_agent("shop-1")
    gateway.tables["fleet"].update(allow=BOTH.split(","), keys=other)
    gateway.write_config()
    shops.start_agent(gateway)
    says(act(shops, "restart"), 1, "no key of fleet.keys")
    authority = gateway.tables["tls"]["ca"]
    aside = authority.rename(gateway.folder / "aside")
    says(act(shops, "restart", key="other"), 1, "not restarted")
    aside.rename(authority)
    (gateway.folder / "revisions/actions").write_bytes(b"\0")
    says(act(shops, "restart", key="other"), 1, "is damaged")
    assert "shop-1" in fetch(manager, "status")["status"]
    assert starts(gateway) == 1


def test_the_soak_time_of_a_plan_permits_diagnostics_but_no_restart(shops):
    manager = shops.add_manager().start()
    shops.roll_out(shops.start_gateways("shop-1", allow="config," + BOTH), soak="1h")
    shops.wait_phases("soaking")
    says(act(shops, "restart"), 1, "soak time")
    assert 'site = "planned"' in fetch(manager, "config")["config"]
    assert shops.phases() == ["soaking"]


@needs_faketime
def test_expiry_does_not_depend_on_a_wrong_clock_of_the_gateway(shops, monkeypatch):
    shops.add_manager().start()
    gateway, = shops.start_gateways("shop-1", allow=BOTH)
    for offset in ("-10000d", "+5d"):
        shops.kill_agent("shop-1")
        says(act(shops, "restart", "--for", "2s"), 1, "expired")
        with monkeypatch.context() as changed:
            for name, value in shifted_clock(offset).items():
                changed.setenv(name, value)
            shops.start_agent(gateway)
        says(act(shops, "selftest"), 0, "done")
    assert starts(gateway) == 1
    shops.manager.wait_log("action=restart state=expired", 30)


def test_each_node_of_a_cluster_requests_and_shows_actions(shops, make_cluster):
    a, b, c = shops.add_managers(make_cluster)
    gateway, = shops.start_gateways("shop-1", allow=BOTH, via=a)
    says(act(shops, "restart", at=b), 0, "has restarted")
    assert fetch(c, "config")["config"] == run(gateway, "config", "show").stdout
    rows = must(c, "fleet", "actions")["data"]
    assert [(row["action"], row["state"]) for row in rows] == [("restart", "done"), ("config", "done")]
    assert starts(gateway) == 2


def test_the_text_of_a_gateway_stays_text_and_bad_requests_name_their_fault(shops):
    manager = shops.add_manager().start()
    gateway = shops.add_gateway("shop-1").start()
    managed.wait_enrolled(gateway)
    serial = must(manager, "fleet", "fetch", "shop-1", "log", "--no-wait")["data"][0]["serial"]
    for report in (b"\0\1\0\0", link.varint(serial) + bytes([DONE, 0]) + link.sized(b"a\x1b[2J\r\0\xff\xe2\x80\xae\nb\n")):
        assert managed.ask_as_agent(gateway, ACTION, report)[0] == 200
    assert run(manager, "fleet", "actions", "shop-1", serial).stdout.lower() == "a\\x1b[2j\\x0d\\x00\ufffd\\u202e\nb\n"
    document = run(manager, "fleet", "actions", "shop-1", serial, "--json").stdout
    assert document.strip().isprintable() and json.loads(document)["data"][0]["text"].endswith("\nb\n")

    init_fleet(shops.net, "other")
    says(act(shops, "restart", key="other"), 2, "no key of fleet.keys")
    says(act(shops, "restart", key="missing"), 2, "--key")
    says(act(shops, "restart", "--for", "25h"), 2, "24h")
    says(act(shops, "sh"), 2, "selftest")
    says(run(manager, "fleet", "submit", text='{"signed": "AAAA"}'), 2, "damaged")
    says(run(manager, "fleet", "fetch", "shop-2"), 1, "gateway shop-2 does not exist")
    says(run(gateway, "fleet", "fetch", "shop-1"), 2, "[fleet.manager]")
    assert manager.request("POST", "/fleet/actions", {"gateway": "shop-1", "action": "restart"}).status == 400
    must(manager, "fleet", "revoke", "shop-1")
    says(run(manager, "fleet", "fetch", "shop-1"), 2, "revoked")
