"""After an operator's accidents, each gateway reaches its desired state or shows the difference, and no event is lost."""
import shutil
import subprocess
import time

from harness import fleet, levels, managed, readers
from harness.fleet_verbs import must, run
from harness.managed import TEMPLATE, wait_alarm
from harness.mqtt import Client
from harness.waiting import eventually, holds_for, wait_until
import pytest

MASK = "[[route.filter]]\nmask = '\\d{16}'\n"


def archive_at(address, keys=""):
    return f'[[upstream]]\nname = "archive"\naddresses = ["{address}"]\n{keys}'


def is_connected(gateway):
    upstreams = (gateway.status_or_none() or {}).get("upstreams", [])
    return any(one["name"] == "datacenter" and one["receivers"][0]["state"] == "ready" for one in upstreams)


def nowhere(shops):
    return f"127.0.0.1:{shops.net.ports.take()}"


def wait_differences(shops, name, *kinds):
    def found():
        return fleet.gateways(shops.manager).get(name, {}).get("differences")
    wait_until(lambda: [(one["kind"], one["lasting"]) for one in found() or []] == [(kind, True) for kind in kinds],
               60, found, step=0.1)


class Till:
    """A gateway with a good plan, which sends the lines of a file and MQTT messages."""

    def __init__(self, shops):
        self.shops, self.port, self.sold = shops, shops.net.ports.take(), []
        self.template = (f'[[listener]]\nname = "plain"\nbind = "127.0.0.1:{self.port}"\n' + TEMPLATE +
                         '[[route]]\nname = "sales"\ncategory = "sales"\ntopics = ["sales/#"]\nto = ["datacenter"]\n')
        shops.add_manager().start()
        (self.gateway,) = shops.start_gateways("shop-1")
        self.plan(self.template, "done")
        self.good = self.gateway.config_path.read_text()
        self.sell()
        self.check()

    def plan(self, template, phase, **keys):
        self.shops.roll_out([self.gateway], template=template, **keys)
        return self.shops.wait_phases(phase)

    def to_archive(self, address, targets='"archive"'):
        return self.template.replace('to = ["datacenter"]', f"to = [{targets}]") + archive_at(address)

    def sell(self):
        self.shops.write(self.gateway)
        client = Client(self.port)
        for _ in range(10):
            self.sold.append(b"%d" % len(self.sold))
            client.publish("sales/till", self.sold[-1], qos=1)
        client.close()

    def check(self):
        def sales():
            return readers.lines_so_far(self.shops.manager.events_dir, "sales")
        self.shops.check_delivered()
        wait_until(lambda: len(sales()) >= len(self.sold), 60, sales)
        assert sorted(sales(), key=int) == self.sold and self.gateway.config_path.read_text() == self.good
        wait_until(lambda: not self.gateway.waiting() and {one["code"] for one in self.gateway.status()["alarms"]
                                                           if one["severity"] != "warning"} <= {"fleet_plan_failed"},
                   60, lambda: self.gateway.status()["alarms"])


@pytest.mark.parametrize("targets, renamed", [('"archive"', False), ('"datacenter", "archive"', False), ('"archive"', True)])
def test_a_mistyped_target_reverts_with_its_waiting_events(shops, targets, renamed):
    till = Till(shops)
    template = till.to_archive(nowhere(shops), targets)
    till.plan(template.replace('[[route]]\nname = "', '[[route]]\nname = "new-') if renamed else template,
              "applying", confirm="8s")
    wait_alarm(till.gateway, "upstream_unreachable", "")
    till.sell()
    assert "upstream archive is unreachable" in shops.wait_phases("reverted")["detail"]
    till.sell()
    till.check()


@pytest.mark.parametrize("mistyped", ["port", "name"])
def test_a_correction_replaces_a_failing_plan_at_once_and_keeps_its_waiting_events(shops, net, mistyped):
    till = Till(shops)
    archive = net.node("archive", receiver={}, routes=managed.TO_FILES).start()
    wrong, right = (till.to_archive(address, '"datacenter", "archive"') + "tls = false\n"
                    for address in (nowhere(shops), archive.link))
    till.plan(wrong if mistyped == "port" else wrong.replace("archive", "typo"), "applying", confirm="10m")
    wait_until(lambda: "is unreachable" in shops.wait_phases("applying")["detail"], 60)
    till.sell()
    till.plan(right, "done")
    till.good = till.gateway.config_path.read_text()
    till.sell()
    till.check()
    expected = till.sold[10:] if mistyped == "port" else till.sold[20:]
    wait_until(lambda: readers.lines_so_far(archive.events_dir, "sales")[-len(expected):] == expected, 20)


@pytest.mark.parametrize("remedy", ["start", "correction", "new name"])
@pytest.mark.parametrize("between", ["nothing", "refused", "reverted"])
def test_a_failed_first_plan_stays_with_its_listeners_and_queues(shops, net, between, remedy):
    shops.add_manager().start()
    gateway, port = shops.add_gateway("shop-1", "--allow", "config"), net.ports.take()
    gateway.tables["agent"]["exclude"] = ["*"]  # as in an invitation for a name that has a plan
    gateway.write_config()
    managed.wait_enrolled(gateway.start())
    shops.start_agent(gateway)
    archive = net.node("archive", receiver={}, routes=managed.TO_FILES)

    def template(address):
        return (f'[[listener]]\nname = "plain"\nbind = "127.0.0.1:{port}"\n' + TEMPLATE + archive_at(address, "tls = false\n") +
                '[[route]]\nname = "sales"\ncategory = "sales"\ntopics = ["sales/#"]\nto = ["datacenter", "archive"]\n')

    def roll_out(text):
        shops.roll_out([gateway], confirm="8s", template=text)

    def sell(payload):
        client = Client(port)
        client.publish("sales/till", payload, qos=1)
        client.close()
    first = template(archive.link if remedy == "start" else nowhere(shops))
    name = "typo" if remedy == "new name" else "archive"
    roll_out(first.replace("archive", name))
    wait_alarm(gateway, "upstream_unreachable", "")
    sell(b"during the trial")
    assert f"upstream {name} is unreachable" in shops.wait_phases("alarmed")["detail"]
    right = template(archive.link)
    if between != "nothing":
        unreachable = nowhere(shops)
        wrong = right.replace(archive.link, unreachable)
        roll_out(wrong + "[system]\n" if between == "refused" else wrong.replace("${value.address}", unreachable))
        shops.wait_phases(between)
    sell(b"after it")
    archive.start()
    if (between, remedy) == ("nothing", "start"):
        must(shops.manager, "fleet", "resume", "shops")
    else:
        roll_out(right)
    shops.wait_phases("done")
    for node in (shops.manager, archive):
        wait_until(lambda: readers.lines_so_far(node.events_dir, "sales") == [b"during the trial", b"after it"], 60)


def test_both_earlier_targets_get_the_events_that_waited_for_a_mistyped_one(shops, net):
    till = Till(shops)
    archive = net.node("archive", receiver={}, routes=managed.TO_FILES).start()
    both = till.to_archive(archive.link, '"datacenter", "archive"') + "tls = false\n"
    till.plan(both, "done")
    till.good = till.gateway.config_path.read_text()
    wait_until(lambda: not till.gateway.waiting())
    typo = archive_at(nowhere(shops)).replace("archive", "typo")
    till.plan(both.replace('"datacenter", "archive"', '"typo"') + typo, "applying", confirm="8s")
    wait_alarm(till.gateway, "upstream_unreachable", "")
    till.sell()
    shops.wait_phases("reverted")
    till.check()
    for category, expected in (("clicks", shops.received()[100:]), ("sales", till.sold[10:])):
        wait_until(lambda: set(expected) <= set(readers.lines_so_far(archive.events_dir, category)), 20, category)


@pytest.mark.parametrize("protocol", ["http", "mqtt", "syslog"])
def test_an_idle_canary_finds_a_mistyped_target_and_passes_a_working_one(shops, net, protocol):
    shops.add_manager().start()
    gateways = shops.start_gateways("shop-1", "shop-2")
    server = net.node("server", listener=True)
    target = archive_at(f"{protocol}://{server.tables['listener'][0]['bind']}", f'protocol = "{protocol}"\n')
    template = TEMPLATE + target + '[[route]]\nname = "audit"\ntopics = ["audit/#"]\nto = ["archive"]\n'
    shops.roll_out(gateways, template=template, confirm="5s")
    assert "upstream archive is unreachable" in shops.wait_phases("reverted", "pending")["detail"]
    assert shops.rollout()["state"] == "stopped"
    server.start()
    shops.roll_out(gateways[:1], template=template)
    shops.wait_phases("done")


def test_a_fault_during_the_soak_time_reverts_also_after_the_plan_was_signed_again(shops):
    till = Till(shops)
    archive = shops.add_relay("relay-archive").start()
    for _ in range(2):
        till.plan(till.to_archive(archive.link), "soaking", soak=None, confirm="8s")
    till.sell()
    shops.check_delivered()
    wait_until(lambda: not till.gateway.waiting() and not archive.waiting())
    archive.stop()
    till.sell()
    assert "upstream archive is unreachable" in shops.wait_phases("reverted")["detail"]
    till.check()
    wait_differences(shops, "shop-1")


def test_outages_of_the_manager_do_not_restart_the_time_of_a_fault(shops):
    """The manager never answers for as long as `confirm` at a time."""
    till = Till(shops)
    archive = shops.add_relay("relay-archive").start()
    till.plan(till.to_archive(archive.link), "soaking", soak=None, confirm="12s")
    archive.stop()
    log = till.gateway.folder / "agent.log"

    def is_reverted():
        return till.gateway.config_path.read_text() == till.good

    def reverts_between_outages():
        delays = log.read_text().count("plan_delayed")
        shops.manager.stop()
        wait_until(lambda: log.read_text().count("plan_delayed") > delays or is_reverted(), 60, log.read_text, step=0.2)
        shops.manager.start()
        wait_until(lambda: is_connected(till.gateway), 90, till.gateway.log, step=0.2)
        time.sleep(5)
        return is_reverted()
    wait_until(reverts_between_outages, 120, log.read_text)
    assert "is unreachable" in shops.wait_phases("reverted")["detail"]


def test_a_target_that_connects_but_refuses_the_events_reverts(shops, net):
    till = Till(shops)
    address = nowhere(shops)
    net.node("server", listener=True, api={"bind": address}).start()  # answers 401
    till.plan(till.to_archive(f"http://{address}/api/v5/publish") + 'protocol = "http"\n', "soaking", soak=None, confirm="8s")
    till.sell()
    assert "HTTP 401" in shops.wait_phases("reverted")["detail"]
    till.check()


@pytest.mark.parametrize("way", ["key", "pipeline", "old template"])
def test_one_command_returns_to_the_last_good_plan_with_the_waiting_events(shops, net, way):
    till = Till(shops)
    manager, archive = shops.manager, shops.add_relay("relay-archive").start()
    assert "no gateway of group shops has an earlier" in run(manager, "fleet", "rollback", "shops", "--unsigned").stderr
    till.plan(till.to_archive(archive.link), "done")
    archive.stop()
    till.sell()
    diff = run(manager, "fleet", "diff", "shops").stdout
    assert '- to = ["datacenter"]\n+ to = ["archive"]' in diff and "fleet rollback shops" in diff
    for name in ("fleet.toml", "gateway.toml", "gateways.csv"):
        (shops.folder / name).unlink()
    if way == "key":
        managed.init_fleet(net, "other")
        refused = run(manager, "fleet", "rollback", "shops", "--key", net.folder / "other/plan.key")
        assert "another key has signed" in refused.stderr
        must(manager, "fleet", "rollback", "shops", "--key", shops.folder / "plan.key")
    elif way == "pipeline":
        good = run(manager, "fleet", "rollback", "shops", "--unsigned").stdout
        assert run(manager, "fleet", "apply", text=good).returncode != 0
        signed = subprocess.check_output([net.program, "fleet", "sign", shops.folder, "--rollback"], input=good, text=True)
        must(manager, "fleet", "apply", text=signed)
    else:
        wait_alarm(till.gateway, "upstream_unreachable", "")
        till.plan(till.to_archive(archive.link), "done", site="next")  # the target was down before this plan
        shops.roll_out([till.gateway], template=till.template)
    shops.wait_phases("done")
    till.check()
    wait_differences(shops, "shop-1")


def test_a_replacement_and_a_gateway_that_was_off_get_the_mask_of_an_earlier_plan(shops):
    manager = shops.add_manager().start()
    _, broken, off = gateways = shops.start_gateways("shop-1", "shop-2", "shop-3", allow="config,trust")
    off.stop()
    for keys in ({"template": TEMPLATE + MASK}, {"template": None, "keys": shops.table["keys"]}):
        shops.roll_out(gateways, **keys)
        shops.wait_phases("done", "done", "pending")
    waiting = fleet.gateways(manager)["shop-3"]["differences"][0]
    assert (waiting["kind"], waiting["lasting"]) == ("configuration", False)
    broken.stop()
    shops.kill_agent("shop-2")
    manager.restart()
    new = shops.add_gateway("shop-2", "--replace", "--allow", "config,trust", folder="new").start()
    shops.start_agent(new)
    off.start()
    wait_until(lambda: (new.status_or_none() or {}).get("site") == "planned", 60)
    shops.wait_phases("done", "done", "done")
    for one in gateways:
        wait_differences(shops, one.name)
        (one.source_dir / "clicks").mkdir(exist_ok=True)
        (one.source_dir / "clicks/1.log").write_text(f"{one.name} 4111111111111111\n")
    wait_until(lambda: len(shops.received()) == 3, 60, shops.received)
    assert sorted(shops.received()) == [b"shop-1 ***", b"shop-2 ***", b"shop-3 ***"]


def test_the_first_lines_of_a_replacement_wait_for_its_mask(shops):
    manager = shops.add_manager().start()
    relay = shops.add_relay().start()
    (old,) = shops.start_gateways("shop-1", via=relay)
    shops.roll_out([old], template=TEMPLATE.replace('mode = "spool"\n', "") + MASK)
    shops.wait_phases("done")
    old.stop()
    shops.kill_agent("shop-1")
    for names, right, held in (("shop-2", "config", False), ("shop-*", "update", False), ("shop-*", "config", True)):
        assert ("exclude" in shops.invite(names, "--allow", right)["configuration"]) == held
    invitation = shops.invite("shop-1", "--replace", "--allow", "config")
    assert "reads no files" in invitation["warnings"][0]
    new = shops.add_gateway("shop-1", invitation=invitation, via=relay, folder="new")
    new.tables["agent"].update(dir=old.source_dir, mode=None)
    new.tables["node"]["site"] = "new"
    new.write_config()
    shutil.rmtree(new.source_dir)
    new.source_dir.mkdir()
    managed.wait_enrolled(new.start())
    (new.source_dir / "clicks").mkdir()
    (new.source_dir / "clicks/1.log").write_text("card 4111111111111111\n")
    wait_until(lambda: fleet.gateways(manager).get("shop-1", {}).get("site") == "new", 60)
    holds_for(lambda: not shops.received(), 1)
    shops.start_agent(new)
    wait_until(shops.received, 60)
    assert shops.received() == [b"card ***"]
    wait_differences(shops, "shop-1")


def test_an_idle_agent_notices_its_first_rights(shops):
    shops.add_manager().start()
    gateway = shops.add_gateway("shop-1", poll="3m").start()
    shops.start_agent(gateway)
    managed.wait_enrolled(gateway)
    shops.roll_out([gateway])
    holds_for(lambda: shops.phases() == ["pending"], 1)
    gateway.tables["fleet"].update(allow=["config"], poll="1s")
    gateway.write_config()
    shops.wait_phases("done", seconds=45)


def test_a_late_or_edited_gateway_differs_and_unchanged_ones_need_no_soak_time(shops):
    manager = shops.add_manager().start()
    first, _, _ = gateways = shops.start_gateways("shop-1", "shop-2", "shop-3")
    shops.roll_out(gateways[:2])
    shops.wait_phases("done", "done")
    wait_alarm(manager, "gateway_differs", "in no group")

    @eventually
    def _():
        assert [one["name"] for one in must(manager, "fleet", "list", "--trouble", "differs")["data"]] == ["shop-3"]
        assert "no_plan" in run(manager, "fleet", "list").stdout and "CSV file" in run(manager, "fleet", "show", "shop-3").stdout
        assert manager.status()["fleet"]["differing"] == 1
    shops.roll_out(gateways, soak=None)
    assert shops.wait_phases("done", "done", "soaking")["wave"] == 1
    wait_until(lambda: not fleet.alarms(manager), 60, lambda: fleet.alarms(manager))
    must(first, "config", "apply", "--no-confirm", text=first.config_path.read_text().replace('"planned"', '"local"'))
    wait_differences(shops, "shop-1", "edited")
    wait_alarm(manager, "gateway_differs", "changed on the gateway")
    must(manager, "fleet", "revoke", "shop-1")
    wait_differences(shops, "shop-1")


def test_a_restored_manager_shows_that_it_lacks_the_plan_of_a_gateway(shops, net):
    manager = shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1")
    shops.kill_agent("shop-1")
    shops.roll_out([gateway], site="old")
    manager.stop()
    shutil.copytree(manager.data, net.folder / "backup")
    manager.start()
    shops.roll_out([gateway])
    shops.start_agent(gateway)
    shops.wait_phases("done")
    manager.stop()
    shutil.rmtree(manager.data)
    (net.folder / "backup").rename(manager.data)
    wait_alarm(manager.start(), "gateway_differs", "after a restore")
    refused = run(manager, "fleet", "rollback", "shops", "--key", shops.folder / "plan.key")
    assert refused.returncode != 0 and "could remove newer redaction rules" in refused.stderr
    assert shops.rollout()["state"] == "running" and gateway.status()["site"] == "planned"
    shops.apply()
    shops.wait_phases("done")
    wait_differences(shops, "shop-1")


def test_a_plan_finalizes_after_its_soak_time_and_only_while_its_rollout_runs(shops):
    manager = shops.add_manager().start()
    gateway = levels.as_upgraded(shops.add_gateway("shop-1", "--allow", "update")).start()
    shops.start_agent(gateway)
    shops.roll_out([gateway], template=None, finalize=True, soak="8s")
    shops.wait_phases("soaking")
    must(manager, "fleet", "pause", "shops")
    wait_until(lambda: "finalizing waits" in shops.places()[0]["detail"], 60, shops.places)
    holds_for(lambda: levels.level_of(gateway) == levels.OLD, 1)
    must(manager, "fleet", "resume", "shops")
    shops.wait_phases("done")
    assert levels.level_of(gateway) == levels.CURRENT
    serial = shops.rollout()["serial"]
    shops.roll_out([gateway], template=None, finalize=True, soak="8s")  # as after the next upgrade of its package
    assert shops.rollout()["serial"] > serial
    shops.wait_phases("done")


@pytest.mark.parametrize("password, warns", [('"hunter2"', True), ('"${value.site}"', True), ('"(secret)"', False),
                                             ('{ file = "/etc/posthouse/password" }', False)])
def test_sign_warns_of_a_literal_password_and_diff_hides_it(shops, password, warns):
    manager = shops.add_manager().start()
    target = archive_at(f"mqtt://{nowhere(shops)}", f'protocol = "mqtt"\nusername = "shop"\npassword = {password}\n')
    shops.roll_out([shops.add_gateway(name) for name in ("shop-1", "shop-2")], template=TEMPLATE + target, site="hunter2")
    errors, diff = shops.sign().stderr, run(manager, "fleet", "diff", "shops").stdout
    assert errors.count("gateway.toml:17:12: warning: `upstream.password` has a secret") == warns
    assert "password" in diff and "hunter2" not in errors + diff
