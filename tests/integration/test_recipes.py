"""Runs the commands of the manual's recipes as they are written, on machines with the layout of the package (machines.py)."""
import json
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import clickhouse
from harness.appending import append, text_of, wait_lines
from harness.machines import site  # noqa: F401
from harness.pki import Authority
from harness.recipes import DOCS, Recipe
from harness.waiting import wait_until


@pytest.fixture
def recipe():
    """Opens recipes. The test must run all of their commands."""
    opened = []

    def open_recipe(*place):
        opened.append(Recipe(*place))
        return opened[-1]
    yield open_recipe
    assert not {one.title: one.scripts for one in opened if one.scripts}


def wait_for_output(machine, script, expected):
    wait_until(lambda: expected in machine.attempt(script).stdout, 60, lambda: str(machine.attempt(script)), step=0.2)


def received(machine, category):
    return sorted(machine.attempt(f"cat /var/lib/posthouse/events/{category}/{category}-*").stdout.splitlines())


def test_each_recipe_has_a_test():
    source = pathlib.Path(__file__).read_text()
    titles = re.findall(r"^## (.*)", (DOCS / "recipes.md").read_text(), re.M)
    assert len(titles) >= 8 and [title for title in titles if f'ecipe("{title}")' not in source] == []


def test_consumers_read_confirm_and_use_a_key(site, recipe):
    page, dc = recipe(None, "consumers.md"), site["dc"]
    dc.write("posthouse.toml", f"""
        api = {{ bind = "127.0.0.1:18083" }}
        agent = {{ dir = "/var/spool/posthouse" }}
        receiver = {{ dir = "/var/lib/posthouse/events" }}
        route = [{{ name = "all", to = ["files"] }}]
        {page.toml[0]}""")
    dc.run("posthouse config apply posthouse.toml; echo hello > /var/spool/posthouse/clicks.log")
    wait_for_output(dc, "posthouse events read clicks", "hello")
    assert page.run_next(dc) == "hello\n"
    assert "archive" in page.run_next(dc) and dc.run("cat clicks.log") == "hello\n"
    cut = dc.attempt(page.scripts[0].replace("> batches", "| head -c -2 > batches", 1))
    assert (cut.returncode, cut.stdout) == (1, "") and page.run_next(dc) == "hello\n"
    assert "billing" in dc.run("posthouse events consumers")
    assert page.run_next(dc) == "hello\n" * 2


def test_inputs_take_lines_over_http_syslog_and_otlp(site, recipe):
    page, gw = recipe(None, "inputs.md"), site["gw"]
    gw.write("posthouse.toml", page.toml[0])
    gw.run("posthouse config apply posthouse.toml")
    assert "one\ntwo\n" in page.run_next(gw) and received(gw, "otel_unknown") == ['{"body":"hello"}']
    wait_for_output(gw, "posthouse events read syslog_backup", " done")
    assert [json.loads(line)["repeated"] for line in page.run_next(gw).splitlines()] == [False, True]
    assert received(gw, "orders") == ["paid"]


def test_the_redaction_example_hides_secrets_and_drops_only_health_checks(site, recipe):
    page, gw = recipe(None, "redaction.md"), site["gw"]
    gw.write("posthouse.toml", f"""
        agent = {{ dir = "/var/spool/posthouse" }}
        receiver = {{ dir = "/var/lib/posthouse/events" }}
        {page.toml[0].replace('"datacenter"', '"files"')}""")
    gw.run("posthouse config apply posthouse.toml")
    assert "GET /login?password=***" in page.run_next(gw)
    dropped = ["GET /health HTTP/1.1", "GET /health?deep=1"]
    kept = ["GET /healthcare", "GET /?Password=hunter2&token=hunter2&page=2", 'password="hunter2"', '{"url":"/?token=hunter2"}',
            'password="hunter2 & more" user="a"', "end"]
    gw.write("lines", "\n".join(dropped + kept) + "\n")
    gw.run("cat lines > /var/spool/posthouse/clicks.log")
    wait_for_output(gw, "posthouse events read clicks", "end")
    assert received(gw, "clicks") == sorted(re.sub("hunter2( & more)?", "***", line) for line in kept)


def test_the_pattern_for_json_fields_redacts_truncated_lines(net):
    pattern = re.search("mask = '(\"password\".*?)'", (DOCS / "redaction.md").read_text())[1]
    node = net.node("gw", agent={}, receiver={"link": None}, routes=[{"name": "all", "to": ["files"], "filter": [{"mask": pattern}]}])
    forms = ['{"password": "%s", "user": "a"}', '{"password":"%s']
    secrets = ["hunter2", r'hunter\"2', r"J\u00f6rg"]
    append(node.start().source_dir / "a.log", text_of([form % secret for form in forms for secret in secrets]))
    assert wait_lines(node, "a", 6) == [form % "***" for form in forms for _ in secrets]


def test_an_edge_sends_lines_and_messages_to_a_datacenter(site, recipe):
    fra, edge = site["fra-1"], site["edge-17"]
    lines = recipe("Edge to datacenter")
    fra.write("fra-1.toml", lines.toml[0])
    fra.write("edge-17.toml", lines.toml[1])
    assert "1 of 1 paths work" in lines.run_next(fra)
    lines.run_next(edge)
    wait_until(lambda: received(fra, "clicks"), 60)
    assert lines.run_next(fra) == "hello\n"

    files = recipe(None, "files.md")
    files.run_next(edge)
    wait_until(lambda: len(received(fra, "clicks")) == 2, 60)
    wait_for_output(fra, "test -s /var/lib/posthouse/events/clicks/clicks_current || echo closed", "closed")
    assert sum(int(line.split()[0]) for line in files.run_next(fra).splitlines()) == 2 and received(fra, "clicks") == []

    bridge = recipe("Bridge two nodes")
    fra.write("edge-17.toml", lines.toml[1] + bridge.toml[0])
    fra.write("fra-1.toml", lines.toml[0] + bridge.toml[1])
    assert bridge.run_next(fra).endswith("sensors/hall 21.5\n")

    upstream = re.search(r"\[\[upstream\]\].*?\n\n", lines.toml[1], re.S)[0]
    edge.write("proxy.toml", lines.toml[1].replace(upstream, recipe("Send through a proxy").toml[0]))
    edge.run("posthouse config check proxy.toml")

    monitoring = recipe("Prometheus", "monitoring.md")
    fra.write("posthouse.toml", lines.toml[0] + monitoring.toml[0])
    monitoring.run_next(fra)
    fra.write("prometheus.yml", "global: { scrape_interval: 1s }\n" + monitoring.blocks["yaml"][0])
    fra.serve("prometheus --config.file=prometheus.yml --storage.tsdb.path=series --web.listen-address=127.0.0.1:9090", 9090)
    wait_for_output(fra, "curl -s 'http://127.0.0.1:9090/api/v1/query?query=posthouse_build_info'", '"job":"posthouse"')


def test_two_brokers_mirror_their_topics(site, recipe):
    page, dc, shop = recipe("Link the brokers", "mirroring.md"), site["dc"], site["shop-17"]
    for name, text in zip(("shop-17", "dc"), page.toml, strict=True):
        dc.write(f"{name}.toml", text)
    page.run_next(dc)
    for command, shown in re.findall(r"^\$ (.*)\n(.*\n)", page.blocks["console"][0], re.M):
        assert dc.run(command) == shown
    page.run_next(dc)
    for machine in shop, dc:
        wait_until(lambda: machine.attempt("mosquitto_sub -t 'shops/#' -v -W 1").stdout == "shops/shop-17/door open\n", 60)


def test_two_datacenters_get_each_event_once(site, recipe):
    edges = [f"edge-{number}" for number in range(1, 6)]
    operator, fra, sin, *_ = (site[name] for name in ("operator", "fra-1", "sin-1", "relay-1", *edges))
    page = recipe(None, "datacenters.md")
    for name, text in zip(("edge", "relay-1", "fra-1"), page.toml[:3], strict=True):
        operator.write(f"{name}.toml", text)
    assert "1 of 1 paths work" in page.run_next(operator)
    page.run_next(operator)

    def settled():
        routes = [route for machine in site.machines.values()
                  for route in json.loads(machine.run("posthouse status --json"))["routes"]]
        return not any(route["waiting_bytes"] for route in routes)
    expected = sorted(f"from {name}" for name in (*edges, "fra-1", "sin-1"))
    wait_until(lambda: all(len(received(one, "clicks")) >= 7 for one in (fra, sin)) and settled(), 60, step=0.5)
    output = page.run_next(operator)
    assert received(fra, "clicks") == received(sin, "clicks") == expected
    assert output.count("every event is accounted for") == 2

    sin.run("systemctl stop posthouse")
    site["edge-1"].run("echo late >> /var/spool/posthouse/clicks/2.log")
    wait_until(lambda: "late" in received(fra, "clicks"), 60)
    sin.run("systemctl start posthouse")
    wait_until(lambda: "late" in received(sin, "clicks") and settled(), 60, step=0.5)
    assert received(fra, "clicks") == received(sin, "clicks") == [*expected, "late"]

    for name, more in zip(("edge", "fra-1", "sin-1"), (*page.toml[3:], page.toml[4]), strict=True):
        operator.write(f"{name}.toml", operator.run(f"cat {name}.toml") + more)
    assert page.run_next(operator).count("sensors/hall 21.5\n") == 2
    assert [wait_until(lambda one=one: received(one, "sensors"), 60) for one in (fra, sin)] == [["21.5"]] * 2


def test_a_node_continues_where_lsd_has_stopped(site, recipe):
    host, far = site["app-1"], site["far"]
    far.write("lsd.toml", '[receiver]\nlsd = "0.0.0.0:3701"\ninsecure_plain = true\ndir = "/var/lib/posthouse/events"\n'
                          '[[route]]\nname = "all"\nto = ["files"]\n')
    far.run("posthouse config apply lsd.toml")
    host.write("/srv/lsd/clicks/1.log", "sent\nnew\n")
    inode = int(host.run("stat -c %i /srv/lsd/clicks/1.log"))
    host.write("/var/lib/lsd/offsets.db", json.dumps([{"Ino": inode, "Off": len("sent\n"), "LastFileName": "/srv/lsd/clicks/1.log"}]))
    host.write("/etc/lsd.conf", json.dumps({"client_config": {
        "source_dir": "/srv/lsd", "offsets_db": "/var/lib/lsd/offsets.db", "routing": [{"receivers": [{"addr": "far:3701"}]}]}}))
    steps = recipe("Replace LSD")
    for _ in range(3):
        steps.run_next(host)
    assert wait_until(lambda: received(far, "clicks"), 60) == ["new"]


def start_headquarters(site, gateway, ca_file):
    """Starts a Mosquitto with TLS, and returns the command that reads the messages of a session there."""
    hq = site["hq"]
    hq.run("posthouse pki init ca; posthouse pki issue ca hq --dns hq.example; touch users; mosquitto_passwd -b users gw-17 secret17")
    hq.write("mosquitto.conf", "user root\npassword_file users\nlistener 8883\ncertfile ca/hq.crt\nkeyfile ca/hq.key\n")
    hq.serve("mosquitto -c mosquitto.conf", 8883)
    gateway.write(ca_file, hq.run("cat ca/ca.crt"))
    reader = "mosquitto_sub -h hq.example -p 8883 --cafile ca/ca.crt -u gw-17 -P secret17 -i reader -c -q 1 -t 'site1/#' -v"
    hq.run(reader + " -E")
    return lambda: hq.run(reader + " -C 1")


def test_a_node_replaces_mosquitto_and_its_bridge(site, recipe):
    gateway = site["gw-17"]
    read = start_headquarters(site, gateway, "/etc/mosquitto/hq-ca.crt")
    steps = recipe("Replace Mosquitto and its bridge")
    gateway.write("/etc/mosquitto/mosquitto.conf", "listener 1883 127.0.0.1\nallow_anonymous true\n" + steps.blocks["conf"][0])
    assert "hq.example:8883" in steps.run_next(gateway)
    converted = gateway.run("cat posthouse.toml")
    assert [line for line in steps.toml[0].splitlines() if line not in converted] == []
    gateway.run("mosquitto_pub -t sensors/1 -m 21.5 -q 1")
    assert read() == "site1/sensors/1 21.5\n"


def test_a_node_sends_to_a_foreign_broker(site, recipe):
    gateway = site["gw-17"]
    read = start_headquarters(site, gateway, "hq-ca.crt")
    steps = recipe("Send to a third-party broker", "bridge.md")
    gateway.write("posthouse.toml", steps.toml[0])
    gateway.write("hq.password", "secret17\n")
    steps.run_next(gateway)
    assert read() == "site1/sensors/1 21.5\n"


def test_the_configurations_for_clouds_are_valid(program, tmp_path):
    cert, key = Authority(program, tmp_path / "pki").issue("aws")
    (tmp_path / "azure.token").write_text("token\n")
    (tmp_path / "azure.token").chmod(0o600)
    for text in Recipe("Send to AWS IoT or Azure").toml:
        text = text.replace("/etc/posthouse/aws.crt", str(cert)).replace("/etc/posthouse/aws.key", str(key))
        done = subprocess.run([program, "config", "check"], input=text.replace("/etc/posthouse", str(tmp_path)), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr


@pytest.mark.skipif(not shutil.which("clickhouse-server"), reason="clickhouse-server is not installed")
def test_lines_arrive_in_clickhouse(site, recipe):
    host = site["app-1"]
    host.write("clickhouse.xml", clickhouse.CONFIG.format(folder=host.home, port=8123))
    host.write("users.xml", clickhouse.USERS)
    host.serve("clickhouse-server --config-file=clickhouse.xml", 8123)
    steps = recipe("Send to an HTTP server", "outputs.md")
    host.write("posthouse.toml", steps.toml[0])
    query = steps.scripts[0].splitlines()[-1]
    steps.run_next(host)
    wait_for_output(host, query, "2026-12-23 12:00:00\thello\n")


def test_three_nodes_are_one_broker_and_keep_two_copies(site, recipe):
    cores = [site[f"mq-{number}"] for number in (1, 2, 3)]
    operator, fra = site["operator"], site["fra-1"]
    broker = recipe("Three nodes as one broker")
    operator.write("cluster.toml", broker.toml[0])
    operator.write("password", "correct horse\n")
    broker.run_next(operator)
    login = "-h mqtt.example -p 8883 --cafile authority/ca.crt -u meter-17 -P 'correct horse' -t hall"
    reach = "rm /etc/hosts; (cat $SITE/hosts; echo 10.0.0.{} mqtt.example) > /etc/hosts; "
    for core in cores:
        wait_for_output(core, "curl -s --unix-socket /run/posthouse/api.sock -w '%{http_code}' http://node/readyz", "200")
        wait_for_output(core, "posthouse users list", "meter-17")
    operator.run(reach.format(2) + f"mosquitto_pub {login} -m 21 -q 1 -r")
    assert operator.run(reach.format(3) + f"mosquitto_sub {login} -C 1") == "21\n"

    copies = recipe("Events that survive a core")
    operator.write("cluster.toml", broker.toml[0] + copies.toml[0])
    operator.write("fra-1.toml", Recipe("Edge to datacenter").toml[0] + copies.toml[1])
    operator.run("ssh fra-1 posthouse pki request --dns fra-1.example | posthouse pki sign authority | ssh fra-1 posthouse pki install")
    copies.run_next(operator)
    assert wait_until(lambda: received(fra, "sensors"), 60) == ["21.5"]


def test_a_client_logs_in_with_a_token(site, recipe):
    broker = site["mq-1"]
    steps = recipe("Tokens (JWT)", "access.md")
    broker.write("jwt.toml", steps.toml[0])
    steps.run_next(broker)
    assert "230" in broker.run("posthouse retained show meters/meter-17/power")
    assert broker.attempt("mosquitto_pub -u meter-17 -P a.b.c -t a -m 1").returncode != 0
