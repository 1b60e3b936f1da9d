"""What ordinary senders write to an [[input]]: large batches, bad records, and too many categories (docs/inputs.md)."""
import base64
import gzip
import itertools
import json
import re
import socket
import struct

import pytest

from harness import readers
from harness.appending import alarms, wait_lines
from harness.disk_faults import disk  # noqa: F401
from harness.node import MIB
from harness.senders import check_audit, connect, input_node, numbers, port_of, post, reload, stored, wait_number
from harness.waiting import wait_until

JSON = {"Content-Type": "application/json"}
NDJSON = {"Content-Type": "application/x-ndjson"}
PASSWORD = {"mask": r"password=(?P<secret>\w+)"}
TWO_FILTERS = [{"name": "own", "categories": ["of_*"], "to": ["files"], "filter": [PASSWORD, {"drop": "noise"}]},
               {"name": "all", "to": ["files"], "filter": [{"mask": r"pin=(?P<secret>\d+)"}]}]


def resource(records, **attributes):
    pairs = [{"key": f"{key}.name", "value": {"stringValue": text}} for key, text in attributes.items()]
    return {"resource": {"attributes": pairs}, "scopeLogs": [{"logRecords": records}]}


def logs(*resources):
    return json.dumps({"resourceLogs": resources}).encode()


def record(text):
    return {"body": {"stringValue": text}}


def bodies(lines):
    return [json.loads(line)["body"] for line in lines]


@pytest.mark.parametrize("limit", [{"categories_max": 2}, {"receiver": {"categories_max": 3}}], ids=["input", "files"])
def test_syslog_beyond_a_limit_of_categories_passes_the_filters_of_both_routes(net, limit):
    node = input_node(net, "syslog", category="{host}", routes=TWO_FILTERS, **limit).start()
    with connect(node) as sender:
        sender.sendall(b"<13>1 - in - - - - first\n")
        wait_number(node, "stored", 1)
        sender.sendall(b"".join(b"<13>1 - of_%d - - - - %s\n" % (host, text) for host in range(9)
                                for text in (b"password=hunter2 pin=1", b"noise")))
    overflow = stored(node, "in", 19)[1:]
    assert len(overflow) >= 7 and all(line.endswith(b"password=*** pin=***") for line in overflow), overflow
    assert readers.lines(node.events_dir, "of_0") == [b"<13>1 - of_0 - - - - password=*** pin=1"]
    assert (node.total("dropped_filter"), numbers(node)["waiting_bytes"]) == (9, 0)
    check_audit(node)


def test_otlp_beyond_the_limit_of_categories_passes_the_filters_of_both_routes(net):
    node = input_node(net, "otlp", category="of_{service}", categories_max=1, routes=TWO_FILTERS).start()
    text = "password=hunter2 pin=1"
    records = [record(text), record("noise"), {"body": {"bytesValue": base64.b64encode(text.encode()).decode()}}]
    assert post(node, "/v1/logs", logs(resource(records, service="a"), resource(records, service="b")), JSON).status == 200
    for category, masked in (("of_a", "password=*** pin=1"), ("in", "password=*** pin=***")):
        assert bodies(stored(node, category, 6)) == [masked, base64.b64encode(masked.encode()).decode()]
    check_audit(node)


ADDRESS = {"mask": r"\w+@[\w.]+"}


def content_below(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


def categories(node):
    return sorted(path.name for path in node.events_dir.iterdir() if not path.name.startswith("."))


@pytest.mark.parametrize("form", ["raw", "json"])
def test_the_category_of_a_syslog_message_has_no_secret(net, form):
    filters = [ADDRESS, {"mask": r"Bearer (?P<secret>\w+)"}, {"mask": r"^\d{16}$"}, {"mask": r"127\.0\.0\.(?P<secret>\d+)"},
               {"drop": "noise"}]
    node = input_node(net, "syslog", category="{host}-{program}", format=form,
                      routes=[{"name": "all", "to": ["files"], "filter": filters}]).start()
    texts = ["router anna@example.org logged in", "Bearer hunter2 is valid", f"{CARD} app: paid", "nas anna@example.org noise",
             "app: has no host", "router sshd: plain"]
    with connect(node, "127.0.0.77") as sender:
        sender.sendall("".join(f"<13>May  4 08:09:10 {text}\n" for text in texts).encode())
    wait_number(node, "stored", len(texts))
    assert categories(node) == ["127.0.0.___-app", "Bearer-___", "___-app", "router-___", "router-sshd"]
    check_audit(node)
    node.stop()
    assert not re.search(rb"anna|hunter2|" + CARD.encode(), content_below(node.data) + content_below(node.events_dir))


def test_a_category_that_redaction_leads_to_another_route_passes_its_filters_too(net):
    routes = [{"name": "own", "categories": ["of_a*"], "to": ["files"], "filter": [ADDRESS]},
              {"name": "all", "to": ["files"], "filter": [{"mask": r"pin(?P<secret>\d+)"}]}]
    node = input_node(net, "syslog", category="of_{host}_{program}", routes=routes).start()
    with connect(node) as sender:
        sender.sendall(b"<13>1 - anna@example.org app - - - pin1\n<13>1 - anna@example.org pin2 - - - x\n")
    assert stored(node, "of_____app", 2) == [b"<13>1 - *** app - - - pin***"]
    assert readers.lines(node.events_dir, "in") == [b"<13>1 - *** pin*** - - - x"]


def test_the_category_of_an_otlp_resource_has_no_secret(net):
    filters = [ADDRESS, {"mask": r'"host.name":"(?P<secret>[^"]*)'}]
    node = input_node(net, "otlp", category="{service}_{host}", routes=[{"name": "all", "to": ["files"], "filter": filters}],
                      token=[{"name": "shop", "secret": "s", "categories": ["shop*"]}]).start()

    def send(service):
        body = logs(resource([record("x")], service=service, host="annas-laptop"))
        return post(node, "/v1/logs", body, {**JSON, "Authorization": "Bearer s"}).status
    assert [send("shop of anna@example.org"), send("shop@example.org"), send("anna@example.org")] == [200, 200, 403]
    assert categories(node) == ["_______", "shop_of________"]
    wait_until(lambda: "input_refuses" in alarms(node))
    assert "anna" not in str(node.status()) + node.log()  # once


def test_a_mask_with_a_space_matches_a_json_body(net):
    routes = [{"name": "all", "to": ["files"], "filter": [{"mask": '"password": "(?P<secret>[^"]+)'}, {"drop": '"n": 0'}]}]
    node = input_node(net, "http", line_max="1KiB", routes=routes).start()
    body = json.dumps([{"password": "hunter2", "n": n, "text": "x" * 1024 * (n == 2)} for n in range(3)], indent=1)
    for repeated in (False, True):
        answer = json.loads(post(node, "/events/a", body, {**JSON, "Idempotency-Key": "k"}).body)
        assert (answer["events"], answer["rejected"], answer["repeated"]) == (2, 1, repeated)
        node.tables["route"][0].pop("filter", None)
        assert reload(node) is None
    assert stored(node, "a", 2) == [b'{"password":"***","n":1,"text":""}']
    assert b"hunter2" not in content_below(node.data) and b'{"password":"***","n":2' in content_below(node.data)
    check_audit(node)


def test_a_body_that_the_filters_cannot_read_is_refused(net):
    node = input_node(net, "http", routes=TWO_FILTERS).start()
    for encoding, text, headers in itertools.product(["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"],
                                                     ['"pin=1"', "пароль pin=1\r\n"], [{}, JSON, NDJSON]):
        reply = post(node, "/events/a", text.encode(encoding), headers)
        assert reply.status == 415 and b"byte order mark" in reply.body, (encoding, text)
    lines = [b"a line of a shipper with a zero\0"] * 9
    assert post(node, "/events/a", b"\n".join([*lines, "pin=1".encode("utf-16-le")])).status == 200
    assert stored(node, "a", 10) == [*lines, "pin=***".encode("utf-16-le")]


TWO_TOKENS = [{"name": name, "secret": name} for name in ("greedy", "modest")]


@pytest.mark.parametrize("spooled", [False, True])
def test_one_token_cannot_use_up_the_categories_of_the_files(net, spooled):
    routes = [{"name": "all", "to": ["files", *["away"] * spooled]}]
    away = {"upstreams": {"away": [f"127.0.0.1:{net.ports.take()}"]}} if spooled else None
    node = input_node(net, "http", token=TWO_TOKENS, receiver={"categories_max": 6}, routes=routes, tables=away).start()

    def send(token, *names):
        return [post(node, f"/events/{name}", b"x", {"Authorization": f"Bearer {token}"}).status for name in names]
    assert send("greedy", *"abcdefg") == 3 * [200] + 4 * [507]
    wait_until(lambda: "greedy at input in" in alarms(node).get("input_refuses", ""))
    wait_lines(node, "c", 1)
    node.restart()
    assert send("greedy", "d", "a") == [507, 200] and send("modest", "x", "y") == [200, 200] and send("greedy", "x") == [200]


def test_one_token_cannot_use_up_the_categories_of_a_template(net):
    node = input_node(net, "otlp", category="{service}", categories_max=4, token=TWO_TOKENS).start()
    for token, services in (("greedy", "abcd"), ("modest", "xy")):
        body = logs(*(resource([record("x")], service=service) for service in services))
        assert post(node, "/v1/logs", body, {**JSON, "Authorization": f"Bearer {token}"}).status == 200
    assert categories(node) == ["a", "b", "in", "x", "y"]


def test_json_with_half_an_emoji_or_latin_1_is_stored_as_it_is(net):
    node = input_node(net, "http").start()
    lines = [b'{"n":%d}' % n for n in range(498)] + [rb'{"m":"cut \ud83d"}', b'{"m":"gr\xfcn"}']
    assert post(node, "/events/a", b"\n".join(lines), NDJSON).status == 200
    assert post(node, "/events/a", b"[" + b", ".join(lines) + b"]", JSON).status == 200
    assert stored(node, "a", 1000) == lines * 2


def test_a_bad_otlp_record_costs_only_itself(net):
    node = input_node(net, "otlp").start()
    body = logs(resource([record("cut \ud83d"), {"traceId": "zz"}, record("LATIN"), 7, record("RAW"), record("last")]),
                {**resource([record("of a bad resource")]), "resource": []})
    reply = post(node, "/v1/logs", body.replace(b"LATIN", b"gr\xfcn").replace(b"RAW", b"\x1b"), JSON)
    assert json.loads(reply.body)["partialSuccess"] == {
        "rejectedLogRecords": "4", "errorMessage": "body.resourceLogs[0].scopeLogs[0].logRecords[1].traceId must be hex"}
    assert bodies(stored(node, "in", 3)) == ["cut \ufffd", "gr\ufffdn", "last"] and numbers(node)["refused"] == 4
    check_audit(node)


def test_doubles_of_otlp_json_are_exact(net, rng):
    node = input_node(net, "otlp").start()
    values = [rng.random() * 10.0 ** rng.randrange(-300, 300) for _ in range(500)]
    assert post(node, "/v1/logs", logs(resource([{"body": {"doubleValue": value}} for value in values])), JSON).status == 200
    assert bodies(stored(node, "in", 500)) == values


def test_bad_records_become_masked_dead_letters_once(net):
    node = input_node(net, "http", line_max="1KiB", routes=TWO_FILTERS).start()
    long = b'"' + b"x" * 1020 + b' password=hunter2"'
    body = b'1\n{"cut": "password=hunter2\nnoise\n' + long + b"\n2\n"
    for repeated in (False, True):
        answer = json.loads(post(node, "/events/of_a", body, {**NDJSON, "Idempotency-Key": "k"}).body)
        assert "line 2" in answer.pop("message") and answer == {"events": 2, "rejected": 3, "repeated": repeated}
    assert numbers(node)["dead_lettered"] == 2
    check_audit(node)
    node.kill(mid_flight=True)
    assert b"hunter2" not in (node.data / "dead-letters/own.log").read_bytes()
    node.start()

    def retried():
        node.command("dead-letter", "retry", "--all", "-c", str(node.config_path))
        return len(readers.lines(node.events_dir, "of_a")) > 2
    wait_until(retried, 60, step=1)
    wait_until(lambda: len(readers.lines_so_far(node.events_dir, "of_a")) >= 4, 60, "both letters")
    assert readers.lines(node.events_dir, "of_a") == [b"1", b"2", b'{"cut": "password=***', long.replace(b"hunter2", b"***")]
    check_audit(node)


def masking(*masks):
    """A second replacement would show, because the first one has a space."""
    return [{"name": "all", "to": ["files"], "filter": [{"mask": mask, "replace": "<a b>"} for mask in masks]}]


ANCHORED = masking(r"pin (?P<secret>\w+)$", r"^\d{16}$", r"\Akey (?P<secret>\w+)", r"(^| )pw=(?P<secret>\S+)")
MEMBER = masking(r'"password":"(?P<secret>(?:[^"\\]|\\.)*)"', r"pin: (?P<secret>\d+)")
CARD = "4111111111111111"
TEXTS = {'"ä"\tpin 12': '"ä"\tpin <a b>', CARD: "<a b>", "key k x": "key <a b> x", "pw=1 pw=2 x": "pw=<a b> pw=<a b> x",
         "a key k pin 1 x": "a key k pin 1 x", "": ""}


def test_anchored_masks_match_the_string_values_of_otlp(net):
    node = input_node(net, "otlp", routes=ANCHORED).start()
    values = [{"intValue": "1"}, {"bytesValue": CARD}, {}, {"stringValue": CARD}]
    pairs = {"attributes": [{"key": "k", "value": {"arrayValue": {"values": values}}}]}
    records = [{**record(text), **pairs, "spanId": CARD} for text in TEXTS]
    body = logs({"resource": pairs, "scopeLogs": [{"scope": pairs, "logRecords": records}]})
    for _ in range(2):
        assert post(node, "/v1/logs", body, {**JSON, "Idempotency-Key": "k"}).status == 200
    assert post(node, "/v1/logs", body.replace(b"pin 12", b"pin 13"), {**JSON, "Idempotency-Key": "k"}).status == 422
    masked = {"k": [1, CARD, None, "<a b>"]}
    assert list(map(json.loads, stored(node, "in", len(TEXTS)))) == [
        {"body": text, "attributes": masked, "span_id": CARD, "scope": {"attributes": masked}, "resource": masked}
        for text in TEXTS.values()]


@pytest.mark.parametrize("form", ["raw", "json"])
@pytest.mark.parametrize("head", ["<13>1 - gw app - - - ", "<13>May  4 08:09:10 gw app: "])
def test_anchored_masks_match_the_text_of_syslog(net, form, head):
    node = input_node(net, "syslog", routes=ANCHORED, format=form).start()
    with connect(node) as sender:
        sender.sendall("".join(f"{head}{text}\n" for text in TEXTS).encode())
    assert [json.loads(line)["message"] if form == "json" else line.decode().removeprefix(head)
            for line in stored(node, "in", len(TEXTS))] == list(TEXTS.values())


@pytest.mark.parametrize("pattern", ['"body":"ERROR', "^[^@]*$"])
def test_keep_judges_the_whole_otlp_record_as_in_release_020(net, pattern):
    node = input_node(net, "otlp", routes=[{"name": "all", "to": ["files"], "filter": [{"keep": pattern}]}]).start()
    attributes = [{"key": "level", "value": {"stringValue": "ERROR"}}]
    records = [{**record(text), "attributes": attributes} for text in ("INFO from a@b", "ERROR x")]
    assert post(node, "/v1/logs", logs({"scopeLogs": [{"logRecords": records}]}), JSON).status == 200
    assert bodies(stored(node, "in", 2)) == ["ERROR x"]


def test_anchors_do_not_match_the_strings_of_other_json(net):
    node = input_node(net, "http", routes=ANCHORED).start()
    assert post(node, "/events/a", b'{"body":"key k"}', JSON).status == 200
    assert stored(node, "a", 1) == [b'{"body":"key k"}']


def test_a_bad_json_record_loses_the_secrets_of_its_compact_form(net):
    node = input_node(net, "http", routes=MEMBER).start()
    body = b'[{"password": "S1"},{"password" :\r\n\t"S2", "x, y": NaN, pin: 12 or so}, {"x": NaN}]'
    assert post(node, "/events/a", body, JSON).status == 200
    assert stored(node, "a", 1) == [b'{"password":"<a b>"}']
    letters = (node.data / "dead-letters/all.log").read_bytes()
    assert b'{"password":"<a b>","x, y":NaN,pin:<a b> or so}' in letters and b'{"x": NaN}' in letters


def test_a_mask_for_a_member_matches_messagepack_that_is_no_utf8(net):
    node = input_node(net, "http", routes=MEMBER).start()
    body = b"".join(b"\x82\xa8password" + head + b'S"\xe9\xa1b\xc4\x01\xff' for head in (b"\xc4\x03", b"\xa3"))
    assert post(node, "/events/a", body, {"Content-Type": "application/msgpack"}).status == 200
    assert stored(node, "a", 2) == [b'{"password":"<a b>","b":{"base64":"/w=="}}'] * 2


def test_a_request_whose_dead_letters_cannot_be_written_stores_nothing(net, disk):  # noqa: F811
    node = input_node(net, "http")
    failing = disk(node)
    failing.start()
    assert post(node, "/events/b", b"1\nbad", NDJSON).status == 200
    failing.fail("write", node.data / "dead-letters")
    assert post(node, "/events/a", b"1\nbad", NDJSON).status == 503
    failing.heal()
    assert post(node, "/events/a", b"1\nbad", NDJSON).status == 200 and stored(node, "a", 2) == [b"1"]
    check_audit(node)


def test_a_batch_of_10_mb_is_stored(net):
    node = input_node(net, "http").start()
    events = [{"n": n, "message": "x" * 1000} for n in range(10_000)]
    assert post(node, "/events/a", json.dumps(events), JSON).status == 200
    assert list(map(json.loads, stored(node, "a", 10_000))) == events


def test_8192_otlp_records_with_a_large_resource_reach_the_next_node(net):
    far = net.receiver()
    node = input_node(net, "otlp", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}})
    net.start()
    texts = [f"{n:1100}" for n in range(8192)]
    records = [{**record(text), "timeUnixNano": str(17 * 10**17 + n)} for n, text in enumerate(texts)]
    assert post(node, "/v1/logs", logs(resource(records, process="p" * 4096)), JSON)[:2] == (200, b"{}")
    net.wait_drained()
    assert bodies(readers.lines(far.events_dir, "in")) == texts


def test_messagepack_becomes_masked_json(net):
    node = input_node(net, "http", routes=TWO_FILTERS).start()
    body = b"".join(b"\x92\x92\xd7\0" + struct.pack(">II", 1_700_000_000, n) + b"\x80\x81\xa3log\xa5pin=1" for n in range(100))
    assert post(node, "/events/a", body, {"Content-Type": "application/msgpack"}).status == 200
    assert stored(node, "a", 100) == [b'{"date":1700000000.%09d,"log":"pin=***"}' % n for n in range(100)]


@pytest.mark.parametrize("way, form", [("http", {}), ("http", {"mode": "plain"}), ("link", {"compress": "gzip"}), ("file", {})])
def test_envelopes_of_short_lines_need_little_memory(net, way, form):
    count, files = 1_000_000, {"category": [{"match": ["a"], "envelope": True, **form}]}
    if way == "link":
        far = net.receiver(**files)
        node = input_node(net, "http", routes=[{"name": "all", "to": ["far"]}], tables={"upstreams": {"far": [far.link]}})
    else:
        far = node = input_node(net, "http", receiver=files, tables={"agent": {}})
    net.start()
    before = far.note_rss()
    if way == "file":
        (node.source_dir / "a.log").write_bytes(b"1\n" * count)
    else:
        assert post(node, "/events/a", b"1\n" * count).status == 200
    wait_until(lambda: far.status()["files"]["events"] == count, 120)
    plain = far.events_dir / "a"
    if "mode" in form:  # the copy from the journal follows the commit
        wait_until(lambda: plain.exists() and plain.stat().st_size == far.status()["files"]["bytes"], 60)
    assert far.note_rss() - before < 64 * MIB  # the envelopes have about 180 MB
    position = 0
    for path in [plain] if plain.is_file() else sorted(plain.glob("a-*")):
        with (gzip.open if "compress" in form else open)(path, "rb") as lines:
            for line in lines:
                assert line.endswith(b'","payload":1}\n') and line.split(b"-")[-2] == b"%x" % position
                position += 2
    assert position == 2 * count


def test_a_flood_of_datagrams_leaves_room_for_another_sender(net, disk):  # noqa: F811
    node = input_node(net, "syslog", memory_max="1MiB")
    failing = disk(node)
    failing.start()

    def send(source, text, count):
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.bind((source, 0))
            received = numbers(node)["received"]
            for _ in range(count):
                sender.sendto(text, ("127.0.0.1", port_of(node)))
            wait_number(node, "received", received + count)
    failing.fail("write", node.events_dir)
    for _ in range(30):
        send("127.0.0.1", b"<13>" + b"x" * 4000, 10)
    assert numbers(node)["dropped_full"] > 0
    send("127.0.0.2", b"<13>quiet", 10)
    failing.heal()
    wait_number(node, "waiting", 0, 90)
    assert readers.lines(node.events_dir, "in").count(b"<13>quiet") == 10


@pytest.mark.parametrize("protocol, path", [("http", b"/events/in"), ("otlp", b"/v1/logs")])
def test_a_proxy_header_names_the_sender(net, protocol, path):
    node = input_node(net, protocol, allow_from=["127.0.0.9"]).start()
    text = b"PROXY TCP4 127.0.0.9 127.0.0.1 1 2\r\n"
    binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes([127, 0, 0, 9, 127, 0, 0, 1, 0, 1, 0, 2])
    body = logs(resource([record("x")]))

    def answer(header):
        with connect(node) as sender:
            sender.sendall(header + b"POST %s HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
                           % (path, len(body), body))
            return sender.makefile("rb").read()
    assert b"proxy_protocol = true" in answer(text) and b"proxy_protocol = true" in answer(binary)
    node.tables["input"][0]["proxy_protocol"] = True
    assert reload(node) is None
    assert [answer(header).split()[1] for header in (text, binary, text.replace(b".9", b".8"))] == [b"200", b"200", b"403"]
    assert len(stored(node, "in", 2)) == 2


def test_white_space_around_a_token_in_its_file_is_ignored(net, tmp_path):
    secret = tmp_path / "token"
    secret.write_text("\n s3cret \t\r\n \n")
    node = input_node(net, "http", token=[{"name": "a", "secret": {"file": secret}}]).start()
    logins = ["Bearer s3cret", "Basic " + base64.b64encode(b"a:s3cret ").decode(), "Bearer s3cre"]
    assert [post(node, "/events/a", b"x", {"Authorization": login}).status for login in logins] == [200, 200, 401]


def test_the_former_default_of_request_max_is_no_error_for_syslog(net):
    node = input_node(net, "syslog", request_max="8MiB")
    assert node.command("config", "check", str(node.config_path)).returncode == 0
