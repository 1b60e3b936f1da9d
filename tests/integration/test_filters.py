"""[[route.filter]] (docs/redaction.md) at each place where events enter."""
import base64
import contextlib
import json
import subprocess

import pytest

from harness import lsd, readers
from harness.appending import append, audited, text_of, wait_lines, wait_total
from harness.client import Client
from harness.http_hook import Hook
from harness.net import QUICK_AGENT
from harness.node import UnixConnection, files_below
from harness.path_audit import has_row
from harness.senders import connect, input_node, post, reload
from harness.waiting import eventually, wait_until

FILTERS = [{"drop": "DEBUG"}, {"mask": r"pw=(?P<secret>\S+)"}]


def routes(*targets, **keys):
    return [{"name": "all", "to": list(targets), "filter": FILTERS, **keys}]


def bytes_below(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


def test_lines_of_files_are_filtered_and_counted_through_crashes(net, rng):
    far = net.receiver()
    relay = net.relay("relay", [far])
    edge = net.edge("edge", [relay], agent=QUICK_AGENT, routes=routes("next"))
    net.start()
    lines = [rng.choice([f"DEBUG {n}", f"in {n} pw=hunter{n} ok", f"plain {n}"]) for n in range(60_000)]
    for part in range(6):
        append(edge.source_dir / "app" / f"{part}.log", text_of(lines[part * 10_000:][:10_000]))
        (edge, relay)[part % 2].kill(mid_flight=True)
        (edge, relay)[part % 2].start()
    kept = [line.split("hunter")[0] + "*** ok" if "pw" in line else line for line in lines if "DEBUG" not in line]
    wait_total(edge, "in", len(lines))
    assert sorted(wait_lines(far, "app", len(kept))) == sorted(kept)
    assert f"filters have dropped {len(lines) - len(kept)} events" in audited(edge)  # once
    wait_until(lambda: not any(state.st_size for _, state in files_below(edge.source_dir)))
    assert far.status()["gaps"] == relay.status()["gaps"] == []  # once


def test_a_secret_at_the_cut_of_an_oversize_line_is_masked(net):
    node = net.node("gw", agent={"line_max": "1KiB"}, receiver={"link": None}, routes=routes("files")).start()
    append(node.source_dir / "a.log", "x" * 1015 + " pw=0123456789 " + "y" * 20 + "\nend\n")
    assert wait_lines(node, "a", 3) == ["x" * 1015 + " pw=***", "*** " + "y" * 20, "end"]


def test_a_file_in_utf16_does_not_pass_a_mask(net):
    node = net.node("gw", agent={}, receiver={"link": None}, routes=routes("files")).start()
    append(node.source_dir / "a.log", "DEBUG\r\npw=hunter2\r\n".encode("utf-16"))
    assert wait_lines(node, "a", 1) == ["pw=***"]


def test_an_input_stores_no_secret_and_keeps_its_count(net):
    node = input_node(net, "http", routes=routes("files", "away"),
                      tables={"upstreams": {"away": [f"127.0.0.1:{net.ports.take()}"]}}).start()
    assert post(node, "/events/a", "DEBUG\nkept pw=hunter2\nDEBUG\n").status == post(node, "/events/a", "DEBUG\n").status == 200
    node.kill(mid_flight=True)
    node.start()
    assert wait_lines(node, "a", 1) == ["kept pw=***"] and b"hunter2" not in bytes_below(node.data)
    assert [(row["in"], row["dropped_filter"]) for row in node.status()["routes"]] == [(4, 3), (4, 3)]
    audited(node)


def test_syslog_as_json_stays_json_and_has_no_copy_of_a_secret(net):
    node = input_node(net, "syslog", routes=routes("files"), format="json", category="a").start()
    with connect(node) as sender:
        sender.sendall(b"<13>app: caf\xe9 pw=hunter2\n<13>app: pw=hunter2\tok\n")
    first, second = map(json.loads, wait_lines(node, "a", 2))
    assert (first["message"], base64.b64decode(first["base64"])) == ("caf\ufffd pw=***", b"<13>app: caf\xe9 pw=***")
    assert second["message"] == "pw=***\tok"


def test_the_lsd_input_is_filtered(net):
    address = f"127.0.0.1:{net.ports.take()}"
    far = net.node("far", receiver={"link": None, "lsd": address}, routes=routes("files"))
    edge = net.node("edge", agent={}, upstreams={"lsd": {"protocol": "lsd", "addresses": [address]}},
                    routes=[{"name": "all", "to": ["lsd"]}])
    net.start()
    append(edge.source_dir / "a.log", "DEBUG\n")
    wait_total(edge, "delivered", 1)
    append(edge.source_dir / "a.log", "pw=1\n")
    assert wait_lines(far, "a", 1) == ["pw=***"] and far.total("dropped") == 1


def test_each_route_filters_its_own_copy_of_a_message(net):
    node = net.node("gw", listener=True, receiver={"link": None}, routes=[
        {"name": "safe", "topics": ["#"], "to": ["files"], "filter": FILTERS},
        {"name": "raw", "topics": ["#"], "to": ["files"]}]).start()
    subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-q", "1", "-t", "t", "-l"], input=b"DEBUG\npw=1\n", check=True)
    assert wait_lines(node, "safe", 1) == ["pw=***"] and wait_lines(node, "raw", 2) == ["DEBUG", "pw=1"]
    assert node.route("safe")["dropped_filter"] == 1
    audited(node)


@pytest.mark.parametrize("crash", [False, True])
def test_new_filters_change_no_batch_that_may_have_been_sent(net, crash):
    answers = [(504, b"")]
    hook = Hook(lambda request: answers[0])
    edge = net.node("edge", agent={}, routes=routes("log"),
                    upstreams={"log": {"protocol": "http", "addresses": [hook.url()], "batch_interval": "10ms"}})
    append(edge.source_dir / "a.log", "DEBUG 1\nINFO pw=1\nlast 1\n")
    edge.start()
    wait_until(lambda: hook.requests)
    for rule in ({"drop": "last"}, {"drop": "INFO"}):
        edge.tables["route"][0]["filter"] = [rule]
        if crash:
            edge.kill(mid_flight=True)
            edge.write_config()
            edge.start()
        else:
            assert reload(edge) is None
    answers[0] = (200, b"")
    wait_total(edge, "delivered", 2)
    assert len({(request.headers["Idempotency-Key"], request.body) for request in hook.requests}) == 1
    append(edge.source_dir / "a.log", "DEBUG 2\nINFO pw=2\n")
    wait_total(edge, "delivered", 3)
    assert [hook.requests[0].body, hook.requests[-1].body] == [b"INFO pw=***\nlast 1\n", b"DEBUG 2\n"]

    @eventually
    def _():
        assert edge.total("dropped") == 2
    hook.stop()


@pytest.mark.parametrize("protocol", ["link", "http"])
def test_a_new_mask_covers_the_backlog_of_an_outage(net, protocol):
    far = net.receiver() if protocol == "link" else input_node(net, "http")
    address = far.link if protocol == "link" else f"http://{far.tables['input'][0]['bind']}/events/a"
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["next"]}],
                    upstreams={"next": {"protocol": protocol, "addresses": [address]}})
    net.start()
    append(edge.source_dir / "a.log", "pw=early\n")
    wait_total(edge, "delivered", 1)
    far.stop()
    append(edge.source_dir / "a.log", "pw=late\n")
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "unreachable" and edge.waiting())
    edge.tables["route"] = routes("next")
    assert reload(edge) is None
    far.start()
    assert wait_lines(far, "a", 2) == ["pw=early", "pw=***"]


def test_a_new_mask_covers_the_lines_that_wait_for_a_broker(net):
    far = net.node("far", listener=True, receiver={}, routes=[{"name": "a", "topics": ["a"], "category": "a", "to": ["files"]},
                                                              {"name": "rest", "to": ["files"]}])
    edge = net.node("edge", agent={}, routes=[{"name": "all", "to": ["next"]}],
                    upstreams={"next": {"protocol": "mqtt", "addresses": [f"mqtt://127.0.0.1:{far.mqtt_port}"]}})
    append(edge.source_dir / "a.log", 1000 * "pw=secret\n")
    edge.start()
    wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["failures"] >= 2 and edge.waiting())
    edge.stop()
    edge.tables["route"] = routes("next")
    edge.write_config()
    far.start()
    edge.start()
    assert wait_lines(far, "a", 1000) == 1000 * ["pw=***"]


def test_route_explain_tries_a_line(net):
    node = net.node("gw", agent={}, receiver={"link": None}, routes=routes("files"))

    def explain(line, *more):
        return node.command("route", "explain", "app", "--line", line, "-c", str(node.config_path), *more).stdout
    assert "line: masked: a pw=***" in explain("a pw=1") and "dropped by filter 1" in explain("DEBUG")
    assert "unchanged" in explain("")
    assert json.loads(explain("pw=1", "--json"))["routes"][0]["line"] == "pw=***"


def explained(node, sample, line):
    done = node.command("route", "explain", sample, "--line", line, "--json", "-c", str(node.config_path))
    return json.loads(done.stdout)["routes"][0]["line"]


@pytest.mark.parametrize("form", ["raw", "json"])
def test_route_explain_shows_the_line_that_syslog_stores(net, form):
    node = input_node(net, "syslog", routes=routes("files"), format=form, category="syslog_{host}").start()
    message = '<13>1 - gw app - - [auth pw="hunter2" user="a"] one\ntwo'
    with connect(node) as sender:
        sender.sendall(f"{len(message)} {message}".encode())
    shown, stored = explained(node, "syslog_gw", message), wait_lines(node, "syslog_gw", 1)[0]
    assert shown.split('"facility"')[-1] == stored.split('"facility"')[-1] and "hunter2" not in stored


def test_route_explain_shows_the_lines_that_the_agent_stores(net):
    agent = {"category": [{"match": ["app"], "format": "cri", "multiline_start": "[A-Z]"}]}
    node = net.node("gw", agent=agent, receiver={"link": None}, routes=routes("files")).start()
    text = text_of(f"2026-12-27T07:36:59Z stdout {rest}" for rest in ("F ERROR", "P  p", "F w=1", "F DEBUG", "F  x", "F INFO"))
    append(node.source_dir / "app.log", text)
    for sample in ("app", str(node.source_dir / "app.log")):
        assert explained(node, sample, text).split("\n") == wait_lines(node, "app", 2) == ["ERROR\\n pw=***", "INFO"]


@pytest.mark.parametrize("rule, expected", [
    ({"keep": "ошибка|авария"}, ["ошибка\\n ключ=1", "авария"]),
    ({"drop": "ошибка|авария"}, ["запуск"]),
    ({"mask": r"(пароль|ключ)=(?P<secret>\S+)"}, ["ошибка\\n ключ=***", "авария", "запуск"]),
], ids=["keep", "drop", "mask"])
def test_alternatives_that_begin_with_the_same_non_ascii_byte(net, rule, expected):
    agent = {"category": [{"match": ["app"], "multiline_start": "^(?:ошибка|авария|запуск)"}]}
    node = net.node("gw", agent=agent, receiver={"link": None}, routes=routes("files", filter=[rule])).start()
    append(node.source_dir / "app.log", text_of(["ошибка", " ключ=1", "авария", "запуск"]))
    assert wait_lines(node, "app", len(expected)) == expected


def test_keep_passes_escaped_json_unchanged_through_an_outage(net):
    far = net.receiver()
    edge = net.edge("edge", [far], agent=QUICK_AGENT, routes=routes("next", filter=[{"keep": "Störung"}])).start()
    wanted = [json.dumps({"text": "Störung"}), json.dumps({"log": json.dumps({"text": "Störung"})}), "Störung"]
    append(edge.source_dir / "app.log", text_of([json.dumps({"text": "Stärkung"}), *wanted]))
    edge.restart()
    far.start()
    assert wait_lines(far, "app", len(wanted)) == wanted


def test_masks_know_unicode_also_in_latin1_and_behind_invalid_bytes(net):
    masks = [{"mask": r"(?i)contraseña=(?P<secret>\S+)"}, {"mask": r"nombre=(?P<secret>\p{L}+)"}]
    node = net.node("gw", agent={}, receiver={"link": None}, routes=routes("files", filter=masks)).start()
    text = "CONTRASEÑA=año nombre=Ñúñez.\n"
    append(node.source_dir / "a.log", text.encode() + text.encode("latin-1") + "contraseña=a".encode() + b"\xffb .\n")
    wait_until(lambda: len(readers.lines_so_far(node.events_dir, "a")) >= 3, 30, node.log)
    assert readers.lines(node.events_dir, "a") == [
        "CONTRASEÑA=*** nombre=***.".encode(), "CONTRASEÑA=*** nombre=***.".encode("latin-1"), "contraseña=*** .".encode()]
    done = node.command("config", "check", "--json", str(node.config_path))
    assert "non-ASCII" not in done.stdout and done.returncode == 0


def test_colour_codes_and_json_escapes_hide_nothing(net):
    node = net.node("gw", agent={}, receiver={"link": None},
                    routes=routes("files", filter=[{"drop": "Störung"}, {"mask": r"\b\d{16}\b"}])).start()
    lines = [json.dumps({"m": "Störung"}), "St\x1b[1mörung", "4111\x1b[31m111111111111\x1b[0m"]
    append(node.source_dir / "a.log", text_of(lines))
    assert wait_lines(node, "a", 1) == ["***\x1b[0m"] and node.total("dropped") == 2


def test_the_dated_file_of_a_log_gets_its_keep_unless_a_route_names_it(net):
    logs = net.folder / "logs"
    for name in ("app.2027-01-02", "app-7", "app2"):
        append(logs / f"{name}.log", "INFO pw=1\nERROR pw=2\n")
    node = net.node("gw", agent={"directory": [{"dir": logs, "category": "{name}"}]}, receiver={"link": None}, routes=[
        {"name": "app", "categories": ["app"], "to": ["files"], "filter": [{"keep": "ERROR"}, FILTERS[1]]},
        {"name": "shards", "categories": ["app-*"], "to": ["files"]}, {"name": "all", "to": ["files"]}]).start()
    assert wait_lines(node, "app.2027-01-02", 1) == ["ERROR pw=***"]
    assert wait_lines(node, "app-7", 2) == wait_lines(node, "app2", 2) == ["INFO pw=***", "ERROR pw=***"]
    assert explained(node, str(logs / "app.2027-01-02.log"), "INFO") is None


def test_a_secret_that_is_longer_than_a_piece_is_masked_in_each(net):
    node = net.node("gw", agent={"line_max": "1KiB"}, receiver={"link": None}, routes=routes("files")).start()
    append(node.source_dir / "a.log", "a pw=" + "s" * 20_000 + " z\n")
    assert wait_lines(node, "a", 20) == ["a pw=***"] + ["***"] * 18 + ["*** z"]


def test_masks_cover_the_user_properties_of_a_message_on_their_route_only(net):
    node = net.node("gw", listener=True, routes=[
        {"name": "safe", "topics": ["in"], "to": [{"mqtt": "safe"}], "filter": FILTERS},
        {"name": "raw", "topics": ["in"], "to": [{"mqtt": "raw"}]}]).start()
    for topic, value in (("safe", "pw=***"), ("raw", "pw=1")):
        client = Client(node.mqtt_port, 5)
        client.connect(topic)
        client.subscribe(topic)
        sender = Client(node.mqtt_port, 5)
        sender.connect("sender")
        sender.publish("in", b"text", qos=1, props=[("user_property", ("note", "pw=1"))]).disconnect()
        assert repr(("note", value)) in repr(client.message(topic))
        client.disconnect()
        node.wait_idle()


@pytest.mark.parametrize("scope, expected", [("local", ["DEBUG", "pw=***"]), ("all", ["pw=***"])])
def test_a_datacenter_masks_the_events_of_its_edges_and_explains_it(net, scope, expected):
    dc = net.node("dc", agent={}, receiver={}, routes=routes("files", drop_scope=scope))
    edge = net.edge("edge", [dc])
    net.start()
    append(edge.source_dir / "a.log", "DEBUG\npw=hunter2\n")
    append(dc.source_dir / "own.log", "DEBUG\npw=hunter2\n")
    assert wait_lines(dc, "a", len(expected)) == expected and wait_lines(dc, "own", 1) == ["pw=***"]
    assert b"hunter2" not in bytes_below(dc.data)
    shown = dc.command("route", "explain", "a", "--line", "DEBUG", "-c", str(dc.config_path)).stdout
    assert "line: dropped by filter 1" in shown
    assert ("from another node: dropped" if scope == "all" else "from another node: unchanged") in shown


@pytest.mark.parametrize("place", ["relay", "files", "queue"])
def test_the_path_audit_counts_the_drops_of_a_later_node(net, place):
    hook = Hook(lambda request: (200, b""))
    upstreams = {"log": {"protocol": "http", "addresses": [hook.url()]}} if place == "queue" else {}
    targets = ["files", *upstreams]
    dc = net.node("dc", receiver={}, upstreams=upstreams,
                  routes=routes(*targets, drop_scope="all", filter=None if place == "relay" else FILTERS))
    relay = net.relay("relay", [dc], routes=routes("far", drop_scope="all") if place == "relay" else None)
    edge = net.edge("edge", [relay], routes=[{"name": "all", "to": ["next"], "ack": "far"}])
    net.start()
    for count, text in ((30, "DEBUG\npw=1\nplain\n" * 10), (35, "DEBUG\n" * 5)):
        append(edge.source_dir / "orders/1.log", text)
        wait_total(edge, "delivered", count)
    has_row([dc], state="complete", taken=35, arrived=20, missing=0,
            drops=[{"node": "relay" if place == "relay" else "dc", "policy": "filter", "events": 15}])
    assert wait_lines(dc, "orders", 20) == ["pw=***", "plain"] * 10
    edge.wait_idle()
    for node in net.nodes:
        audited(node)
    hook.stop()


def test_an_event_on_two_paths_is_masked_or_dropped_once(net):
    dc = net.receiver("dc", routes=routes("files", drop_scope="all"))
    relay = net.relay("relay", [dc])
    edge = net.node("edge", agent={}, upstreams={"direct": [dc.link], "relayed": [relay.link]},
                    routes=[{"name": "all", "to": ["direct", "relayed"], "ack": "far"}])
    net.start()
    append(edge.source_dir / "a.log", text_of(f"{kind}{n}" for n in range(5000) for kind in ("DEBUG", "plain", "pw=")))
    wait_total(edge, "delivered", 30_000)
    net.wait_drained()
    assert wait_lines(dc, "a", 10_000) == [line for n in range(5000) for line in (f"plain{n}", "pw=***")]
    assert dc.total("dropped") == 5000


def test_a_replay_passes_the_filters_of_its_route(net):
    far = net.receiver()
    node = net.node("gw", agent={}, receiver={"link": None}, upstreams={"far": [far.link]}, routes=[
        {"name": "out", "categories": ["other"], "to": ["far"], "filter": FILTERS}, {"name": "all", "to": ["files"]}])
    net.start()
    append(node.source_dir / "a.log", "DEBUG\npw=hunter2\n")
    wait_total(node, "delivered", 2)
    done = node.command("events", "replay", "a", "--since", "1h", "--to", "far", "-c", str(node.config_path))
    assert done.stdout == "1 event queued for far, 1 dropped by filters\n"
    assert wait_lines(far, "a", 1) == ["pw=***"]
    audited(node)


@pytest.mark.parametrize("drop, warns", [("noise", False), ("noise|", True)])
def test_config_check_judges_drop_without_the_keep_of_its_filter(net, drop, warns):
    node = net.node("gw", agent={}, receiver={"link": None}, routes=routes("files", filter=[{"keep": "ERROR", "drop": drop}]))
    done = node.command("config", "check", str(node.config_path))
    assert done.returncode == 0 and ("may drop every event" in done.stdout + done.stderr) == warns


@pytest.mark.parametrize("agent, keys, error", [
    (None, {}, "would have no effect"), (None, {"drop_scope": "local"}, "would have no effect"),
    ({}, {}, "does not say whether `drop` applies"), ({}, {"drop_scope": "local"}, None),
    (None, {"drop_scope": "all"}, None), (None, {"filter": FILTERS[1:]}, None)])
def test_drop_on_a_route_with_events_of_other_nodes_needs_its_scope(net, agent, keys, error):
    node = net.node("dc", agent=agent, receiver={}, routes=routes("files", **keys))
    done = node.command("config", "check", "--deny-warnings", str(node.config_path))
    said = done.stdout + done.stderr
    assert (done.returncode != 0 and error in said and 'drop_scope = "all"' in said) if error else done.returncode == 0, said


def test_a_large_event_with_many_secrets_is_masked_exactly(net):
    mask = {"mask": r"(password|token)=(?P<secret>[^&\s]+)"}
    node = net.node("gw", agent={}, receiver={"link": None}, routes=routes("files", filter=[mask])).start()
    event = json.dumps([{"url": "https://example.org/?token=abc"}] * 24_102, separators=(",", ":"))
    append(node.source_dir / "a.log", event + "\n")
    assert wait_lines(node, "a", 1) == [event.replace("abc", "***")]
    assert node.status()["mask_overruns"] == 0


def test_a_mask_overrun_is_delivered_and_counted_at_each_entry(net):
    masks, port = [{"mask": "q.*z|q"}], net.ports.take()
    node = input_node(net, "http", receiver={"link": None, "lsd": f"127.0.0.1:{port}"},
                      tables={"agent": {"line_max": "64KiB"}, "listener": True},
                      routes=routes("files", name="mqtt", topics=["#"], filter=masks) + routes("files", filter=masks)).start()
    line = "head " + "q" * 50_000 + " tail\n"
    append(node.source_dir / "file.log", line)
    append(node.source_dir / "oversize.log", "q" * 50_000 + line)
    assert post(node, "/events/http", line).status == 200
    with contextlib.closing(lsd.Client(port)) as client:
        client.accepted(lsd.event("lsd", 1, 1, [line.encode()]))
    subprocess.run(["mosquitto_pub", "-p", str(node.mqtt_port), "-q", "1", "-t", "t", "-m", line.strip()], check=True)
    for category in ("file", "http", "lsd", "mqtt"):
        assert wait_lines(node, category, 1)[0].rstrip("*") == "head "
    assert [set(piece) for piece in wait_lines(node, "oversize", 2)] == [{"*"}, {"*"}]
    assert (node.status()["mask_overruns"], node.status()["agent"]["mask_overruns"]) == (6, 3)
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"])) as api:
        api.request("GET", "/metrics")
        assert b"\nposthouse_mask_overruns_total 6\n" in api.getresponse().read()
