"""The stages (page_reader.py) of the pages about events."""
import contextlib
import dataclasses
import json
import re
import shutil

import pytest

from harness import clickhouse, namespaces
from harness.page_reader import Terminal, extend, stage
from harness.page_starts import (DATACENTER, LOCAL_FILES, add_secret, certified, datacenter, edge, received, sender,
                                 wait_for_output, wait_received)
from harness.s3_model import Model
from harness.waiting import wait_until


@stage("tutorial.md")
def tutorial(reader, site):
    """Only root can enter the folder of the site, so the user gets the program and a directory in /run."""
    machine = reader.here()
    machine.run("systemctl stop posthouse; install -d -o nobody /run/user /run/bin; touch /run/bin/posthouse; "
                "mount --bind $SITE/bin/posthouse /run/bin/posthouse")
    as_user = "--reuid nobody --regid nogroup --clear-groups env -C /run/user PATH=/run/bin:$PATH"
    reader.terminals[machine] = Terminal(machine, as_user)
    reader.shows_errors = False
    reader.steps = [dataclasses.replace(step, shown=step.shown or "") for step in reader.steps]  # the page hides no output
    assert len(reader.steps) > 20
    for cue, name in ("kill $(cat dc.pid)", "dc"), ("kill -9", "edge"):
        kill = reader.text(cue)
        assert reader.terminal().type(f"{kill}; wait $(cat {name}.pid) || true")[0]


@stage("agent.md")
def agent(reader, site):
    fra, gw = datacenter(site), reader.on(certified(site, "gw-17"))
    reader.replace("127.0.0.1:3706", "fra-1.example:3706")
    gw.write("/var/log/nginx/access.log", "GET / 200\n")
    reader.do("/var/log/nginx")
    wait_received(fra, "nginx_access", ["GET / 200"])


@stage("agent.md", "Container logs")
def container_logs(reader, site):
    fra, gw = datacenter(site), reader.on(edge(site))
    gw.write("/var/log/pods/shop_cart-7d9f_1f3a/web/0.log", "2027-01-03T03:40:00.000000000Z stdout F order 17 paid\n")
    reader.do("events read", on=fra)


@stage("files.md")
def files(reader, site):
    gw = extend(reader.here(), LOCAL_FILES)
    reader.until("cd /var/lib")
    wait_for_output(gw, "test -s /var/lib/posthouse/events/clicks/clicks_current || echo closed", "closed")
    assert reader.do("for chunk").split()[0] == "1" and received(gw, "clicks") == []


@stage("inputs.md")
def inputs(reader, site):
    gw = reader.on(certified(site, "gw-17"))
    add_secret(gw, "shop.token")
    assert reader.do("events read") == "one\ntwo\n"
    wait_received(gw, "otel_unknown", ['{"body":"hello"}'])
    wait_for_output(gw, "posthouse events read syslog_backup", " done")
    assert [json.loads(line)["repeated"] for line in reader.do("Idempotency-Key").splitlines()] == [False, True]
    assert received(gw, "orders") == ["paid"]


@stage("consumers.md")
def consumers(reader, site):
    lines = '{"page": "/"}\n{"page": "/cart"}\n'
    dc = reader.on(certified(site, "dc", LOCAL_FILES))
    dc.write("/var/spool/posthouse/clicks.log", lines)
    reader.do("--exec")
    assert dc.run("cat clicks.log") == lines
    reader.until("while read")
    batches = dc.run("cat batches")
    dc.write("batches", batches[:-2])
    cut = dc.attempt(f"run='clicks --consumer billing'; {reader.steps[0].text}")
    assert (cut.returncode, cut.stdout) == (1, '{"page": "/"}\n')
    dc.write("batches", batches)
    assert reader.do("while read") == lines
    assert "billing" in dc.run("posthouse events consumers")
    reader.terminal().type("posthouse events release $run")

    reader.until("ssh consumer@dc")
    reader.replace("ssh consumer@dc", "ssh root@dc")  # test_consumers.py has the forced command of the appliance
    reader.replace("ssh -n consumer@dc", "ssh root@dc")
    dc.run("echo more >> /var/spool/posthouse/clicks.log")
    reader.watch("--follow", lambda: None, "more")
    reader.replace("POSITION", re.search(r"^(\S+) 1\nmore", dc.run("cat watched"), re.M)[1])

    reader.until("api-keys add")
    dc.write("plain.toml", re.sub(r"\[tls\].*?\n\n", "", dc.run("cat /etc/posthouse/posthouse.toml"), flags=re.S))
    dc.run("posthouse config apply plain.toml")
    extend(dc, {"api": {"bind": "127.0.0.1:18083"}})
    assert reader.do("--url") == reader.do("curl") == lines + "more\n"

    reader.until("events replay")
    archive = datacenter(site, "archive")
    extend(dc, {"tls": DATACENTER["tls"], "upstream": sender("archive", "archive")["upstream"],
                "route": [{"name": "orders", "categories": ["orders"], "to": ["archive"]}]})
    reader.replace(" --until 1h", "")
    reader.finish()
    wait_received(archive, "clicks", [*lines.splitlines(), "more"])


@stage("search.md")
def search(reader, site):
    fra, shop = reader.on(datacenter(site)), edge(site, "shop-17")
    shop.write("/var/log/till.log", "payment declined\n")
    extend(shop, {"agent": {"directory": [{"dir": "/var/log", "category": "till"}]},
                  "route": [{"name": "sensors", "topics": ["shop/#"], "to": ["datacenter"]}]})
    shop.run("posthouse publish --qos 1 -- shop/freezer/temp -18.5")
    reader.replace("--event-since 2027-01-05T09:00:00Z", "--event-since $(date -u +%FT%TZ -d -5min)")
    reader.replace("--event-until 2027-01-05T09:05:00Z", "--event-until $(date -u +%FT%TZ -d +5min)")
    wait_received(fra, "till", ["payment declined"])


@stage("origin.md")
def origin(reader, site):
    gw = extend(reader.here(), LOCAL_FILES, {"node": {"site": "ams"}})
    reader.do("envelope = true")
    gw.write("/var/log/nginx/access.log", "GET / 200\n")
    extend(gw, {"agent": {"directory": [{"dir": "/var/log/nginx", "category": "{dir}_{base}"}]}})


@stage("redaction.md")
def redaction(reader, site):
    fra, gw = datacenter(site), reader.on(edge(site))
    reader.until("drop_scope")
    dropped = ["GET /health HTTP/1.1", "GET /health?deep=1"]
    kept = ["GET /healthcare", "GET /?Password=hunter2&token=hunter2&page=2", 'password="hunter2"', '{"url":"/?token=hunter2"}',
            'password="hunter2 & more" user="a"']
    gw.write("/var/spool/posthouse/clicks.log", "\n".join([*dropped, *kept, ""]))
    wait_received(fra, "clicks", [re.sub("hunter2( & more)?", "***", line) for line in kept])

    extend(gw, {"receiver": {"link": "[::]:3706"}, "route": sender()["route"]})
    reader.do('"password"')
    forms, secrets = ['{"password": "%s", "user": "a"}', '{"password":"%s'], ["hunter2", r'hunter\"2', r"J\u00f6rg"]
    gw.write("/var/spool/posthouse/json.log", "".join(form % secret + "\n" for form in forms for secret in secrets))
    wait_received(fra, "json", [form % "***" for form in forms for _ in secrets])


@stage("routes.md")
def routes(reader, site):
    reader.on(certified(site, "relay-1"))


@stage("peers.md")
def peers(reader, site):
    fra, shop = reader.on(datacenter(site)), edge(site, "shop-17")
    reader.do("categories")
    shop.run("for category in clicks debug; do echo 1 > /var/spool/posthouse/$category.log; done")
    wait_received(fra, "clicks", ["1"])
    wait_for_output(shop, "posthouse status", "category debug: denied by receiver.peer.categories")


@stage("buffering.md")
def buffering(reader, site):
    fra, gw = datacenter(site), reader.on(certified(site, "gw-17", {"upstream": sender()["upstream"]}))
    fra.run("systemctl stop posthouse")
    reader.do("size_max")
    orders = "seq -f %01000g 1000 | mosquitto_pub -q 1 -t orders/1 -l"
    gw.run(f"{orders}; seq -f %01000g 3000 | mosquitto_pub -q 1 -t sensors/1 -l")
    reader.replace("1991     0    1009", "...")  # the number of readings in one MiB depends on the encoding
    reader.until("posthouse flush")
    fra.run("systemctl start posthouse")
    reader.do("posthouse flush")
    fra.run("systemctl stop posthouse")
    gw.run(orders)


@stage("routes.md", "Several receivers")
def load_balancing(reader, site):
    first, _ = datacenter(site), datacenter(site, "fra-2")
    gw = reader.on(edge(site, upstream="fra"))
    reader.do("weight")
    gw.run("until [ $(posthouse upstream list | grep -c ready) = 2 ]; do sleep 0.5; done")
    first.run("systemctl stop posthouse")
    reader.replace("0               8", "0 ...")  # the failures so far


@stage("sizing.md")
def sizing(reader, site):
    reader.on(certified(site, "gw-17"))


@stage("slow-links.md")
def slow_links(reader, site):
    datacenter(site)
    gw = reader.on(certified(site, "gw-17"))
    reader.do("metered")
    gw.run("posthouse publish sensors/hall 21 --qos 1; posthouse flush")


@stage("datacenters.md")
def two_datacenters_get_each_event_once(reader, site):
    edges = [f"edge-{number}" for number in range(1, 6)]
    operator, fra, sin, *_ = (site[name] for name in ("operator", "fra-1", "sin-1", "relay-1", *edges))
    reader.on(operator)
    for cue, name in ("[agent]", "edge"), ("size_max", "relay-1"), ("site =", "fra-1"):
        reader.save(cue, f"{name}.toml")

    def wait_settled(lines):
        def is_settled():
            routes = [route for machine in site.machines.values()
                      for route in json.loads(machine.run("posthouse status --json"))["routes"]]
            return not any(route["waiting_bytes"] for route in routes)
        wait_until(lambda: all(len(received(one, "clicks")) >= len(lines) for one in (fra, sin)) and is_settled(), 60, step=0.5)
        assert received(fra, "clicks") == received(sin, "clicks") == lines
    expected = sorted(f"from {name}" for name in (*edges, "fra-1", "sin-1"))
    reader.until("posthouse audit")
    wait_settled(expected)
    assert reader.do("posthouse audit").count("every event is accounted for") == 2
    reader.replace("".join(f"{line}\n" for line in expected), "")  # they have any order
    reader.replace("0          5          0", "0 ... 0")  # the page explains that

    reader.until("[[listener]]")
    sin.run("systemctl stop posthouse")
    site["edge-1"].run("echo late >> /var/spool/posthouse/clicks/2.log")
    wait_until(lambda: "late" in received(fra, "clicks"), 60)
    sin.run("systemctl start posthouse")
    wait_settled([*expected, "late"])

    reader.append("topics", "edge.toml")
    reader.append("categories", "fra-1.toml", "sin-1.toml")
    assert reader.do("posthouse subscribe") == "sensors/hall 21.5\n" * 2
    for one in fra, sin:
        wait_received(one, "sensors", ["21.5"])


@stage("outputs.md")
def clickhouse_gets_lines(reader, site):
    if not shutil.which("clickhouse-server"):
        pytest.skip("clickhouse-server is not installed")
    host = reader.here()
    host.write("clickhouse.xml", clickhouse.CONFIG.format(folder=host.home, port=8123))
    host.write("users.xml", clickhouse.USERS)
    host.serve("clickhouse-server --config-file=clickhouse.xml", 8123)
    reader.save("[agent]", "posthouse.toml")
    wait_for_output(host, reader.text("SELECT"), "2026-12-23 12:00:00\thello\n")


@stage("outputs.md", "OpenSearch and Elasticsearch")
def opensearch(reader, site):
    """Debian has no OpenSearch. test_http_upstream_opensearch.py sends the template and the line to the real one."""
    reader.save("[agent]", "posthouse.toml")
    reader.text("_index_template")
    reader.text("_search")


@stage("outputs.md", "Loki")
def further_outputs(reader, site):
    """tests/jobs sends events with these blocks."""
    gw = extend(reader.here(), LOCAL_FILES)
    add_secret(gw, "splunk.token")
    add_secret(gw, "kafka.password")


@stage("object-storage.md")
def object_storage(reader, site):
    """One receiver is enough here. test_s3_recipe.py has three, and runs the queries."""
    dc, gw = reader.on(certified(site, "dc-1")), certified(site, "gw-17")
    bucket = Model(9000, "events", {"KEY_ID": ("SECRET", None)})
    with contextlib.ExitStack() as stack:
        with open(f"/proc/{dc.pid}/ns/net", "rb") as network, namespaces.entered(network):
            bucket.start()
        stack.callback(bucket.end)
        reader.replace("https://s3.us-east-1.amazonaws.com", "http://127.0.0.1:9000")
        reader.replace('"dc-1:3706", "dc-2:3706", "dc-3:3706"', '"dc-1:3706"')
        receiver = reader.text("receiver =")
        reader.save("aws_access_key_id", "credentials")
        dc.run("posthouse config put s3.credentials --no-confirm < credentials")
        extend(dc, receiver)
        reader.do("agent =", on=gw)
        gw.run("seq 6000 > /var/spool/posthouse/clicks.log; posthouse flush; ssh root@dc-1 posthouse flush")
        assert reader.do("jq -r .id") == "6000\n"
        reader.finish()
