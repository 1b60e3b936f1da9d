"""The output to object storage (docs/object-storage.md). test_output_contract.py has the rules of all outputs."""
import json
import re
import shutil
import ssl
import time

import pytest

from harness import mqtt, s3
from harness.appending import alarms, append, audited, text_of, wait_total
from harness.connect_proxy import ConnectProxy
from harness.faketime import shifted_clock
from harness.pki import Pki
from harness.reloads import reload
from harness.s3 import events, payloads, upload
from harness.s3_model import error
from harness.waiting import eventually, holds_for, wait_until


def wait_refusal(node, cause):
    wait_until(lambda: cause in alarms(node).get("upstream_refuses", ""), 40, lambda: alarms(node))
    assert node.waiting() and node.total("dead_lettered") == 0  # once


def crash_during_upload(fake_s3, node, line, stored=True):
    """Kills the node before it learns the result of its upload."""
    server = fake_s3.server
    usual, before = (server.before, server.responds), len(server.requests)
    server.responds = lambda *_: False
    server.before = lambda *_: None if stored else error(500, "InternalError")
    append(node.source_dir / "clicks/1.log", line + "\n")
    wait_until(lambda: len(server.requests) > before + 1)
    node.kill(mid_flight=True)
    server.before, server.responds = usual


@pytest.mark.parametrize("compress, suffix", [(None, ".zst"), ("gzip", ".gz"), ("none", "")])
def test_other_programs_read_the_objects(bucket, compress, suffix):
    node = bucket.writer(compress=compress, prefix="logs/fra").start()
    many = [f"line {number} {number ** 9:x}" for number in range(20_000)]
    upload(node, '{"a": 1}', 'a "quote"')
    upload(node, *many)
    for number, name in enumerate(bucket.names("logs"), 1):
        assert re.fullmatch(rf"logs/fra/category=clicks/date=[-\d]{{10}}/writer=dc-\w+/{number:010}\.ndjson{suffix}", name)
    text = bucket.text("logs")
    assert payloads(text) == [{"a": 1}, 'a "quote"', *many] and events(node, "read", "clicks").stdout == text
    audited(node)


def test_each_category_has_a_folder_of_its_own(bucket):
    node = bucket.writer().start()
    categories = ["a b", "a+b", "a%20b", "a=b&<c>?#", "größe", "007", "=" * 199 + "a", "=" * 199 + "b"]
    for category in categories:
        upload(node, "of " + category, category=category)
    assert len(bucket.names("category=größe/")) == 1
    for category in categories:
        assert payloads(events(node, "read", category).stdout) == ["of " + category]


@pytest.mark.parametrize("key, cause", [("password", "SignatureDoesNotMatch"), ("username", "InvalidAccessKeyId"),
                                        ("bucket", "NoSuchBucket")])
def test_events_wait_while_a_setting_is_wrong(bucket, key, cause):
    node = bucket.writer(**{key: "mistake"}).start()
    append(node.source_dir / "clicks.log", "a\nb\n")
    wait_refusal(node, cause)
    assert cause in events(node, "read", "clicks", code=1).stderr
    node.tables["upstream"][0].update(bucket.keys)
    assert reload(node, node.tables) is None
    wait_total(node, "delivered", 2)
    wait_until(lambda: "upstream_refuses" not in alarms(node))
    assert payloads(bucket.text()) == ["a", "b"] and bucket.secret not in node.log()


def test_events_wait_while_the_clock_is_wrong(bucket):
    node = bucket.writer().launch(**shifted_clock("-3d")).wait_ready()
    append(node.source_dir / "clicks.log", "a\n")
    wait_refusal(node, "the clock of this machine is 4320 min behind")
    wait_total(node.restart(), "delivered", 1)
    assert payloads(bucket.text(time.strftime("category=clicks/date=%F/", time.gmtime()))) == ["a"]


def test_an_object_in_a_day_that_readers_have_left_does_not_count(fake_s3):
    fake_s3.server.checks_clock = False
    node = fake_s3.writer().launch(**shifted_clock("-3d")).wait_ready()
    position = json.loads(events(node, "read", "clicks", "--json").stdout)["position"]
    append(node.source_dir / "clicks.log", "a\n")
    wait_refusal(node, "clock")
    wait_total(node.restart(), "delivered", 1)
    assert payloads(events(node, "read", "clicks", "--after", position).stdout) == ["a"]

    @eventually
    def _():
        assert node.total("maybe_duplicate") > 0


def test_the_success_of_another_web_server_delivers_nothing(fake_s3):
    fake_s3.server.before = lambda *_: (200, {}, b"<html>welcome</html>")
    node = fake_s3.writer().start()
    append(node.source_dir / "clicks.log", "a\n")
    wait_refusal(node, "no answer of S3")
    assert "no answer of S3" in events(node, "read", "clicks", code=1).stderr


def test_a_changed_credentials_file_needs_no_reload(fake_s3, net):
    path = net.folder / "credentials"
    path.write_text(f"[default]\naws_access_key_id = {s3.KEY_ID}\naws_secret_access_key = {fake_s3.secret}\n")
    node = fake_s3.writer(username=None, password=None, credentials_file=path).start()
    upload(node, "a")
    fake_s3.server.logins = {"second": ("other", "to/ken==")}
    path.write_text("[default]\ncut")
    append(node.source_dir / "clicks/1.log", "b\n")
    wait_refusal(node, f"{path}: line 2")
    path.write_text("[role]\r\naws_access_key_id=second\r\naws_secret_access_key=other\r\naws_session_token=to/ken==", "utf-16")
    wait_total(node, "delivered", 2)
    assert payloads(events(node, "read", "clicks").stdout) == ["a", "b"]


def test_host_style_with_tls_through_a_proxy(fake_s3, net):
    files = Pki(net, "pki").issue("store", "--dns", "events.localhost")
    fake_s3.end()
    fake_s3.server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    fake_s3.server.tls.load_cert_chain(files["cert"], files["key"])
    fake_s3.start()
    with ConnectProxy({f"events.localhost:{fake_s3.port}": fake_s3.port}, "Basic YTpi") as proxy:
        node = fake_s3.writer(addresses=[f"https://localhost:{fake_s3.port}"], path_style=False, ca=files["ca"],
                              proxy=f"http://a:b@127.0.0.1:{proxy.port}").start()
        upload(node, "a")
        assert payloads(events(node, "read", "clicks").stdout) == ["a"]
        proxy.authorization = "another"
        assert "407" in events(node, "read", "clicks", code=1).stderr


def test_a_second_address_replaces_the_first(bucket, net):
    node = bucket.writer(addresses=[f"http://127.0.0.1:{net.ports.take()}", bucket.address]).start()
    upload(node, "a")
    assert payloads(events(node, "read", "clicks").stdout) == ["a"]


@pytest.mark.parametrize("conditions", ["obeyed", "ignored", "refused", "refused with 400"])
def test_a_lost_response_makes_no_second_object(fake_s3, conditions):
    fake_s3.server.conditions = conditions
    fake_s3.server.responds = lambda method, key: method != "PUT" or key not in fake_s3.server.objects
    node = fake_s3.writer().start()
    upload(node, "a")
    upload(node, "b")
    assert payloads(fake_s3.text()) == ["a", "b"]


def test_a_lost_response_makes_no_second_object_in_an_archive(fake_s3):
    fake_s3.server.responds = lambda method, key: method != "PUT"
    node = fake_s3.writer(headers=["x-amz-storage-class: DEEP_ARCHIVE"]).start()
    upload(node, "a")
    upload(node, "b")
    assert len(fake_s3.server.archived) == 2
    fake_s3.server.archived.clear()
    assert payloads(fake_s3.text()) == ["a", "b"]


@pytest.mark.parametrize("stored", [True, False])
@pytest.mark.parametrize("change", [{}, {"compress": "gzip", "batch_max": "16KiB"}])
def test_a_crash_makes_no_second_object(fake_s3, stored, change):
    fake_s3.server.conditions = "ignored"
    node = fake_s3.writer().start()
    upload(node, "a")
    crash_during_upload(fake_s3, node, "b", stored)
    append(node.source_dir / "clicks/1.log", "c\n")
    node.tables["upstream"][0].update(change)
    node.write_config()
    wait_total(node.start(), "delivered", 3)
    done = events(node, "read", "clicks", "--fail-on-gap")
    assert payloads(fake_s3.text()) == payloads(done.stdout) == ["a", "b", "c"]


def test_a_crash_within_a_batch_of_many_categories_repeats_none(fake_s3, net):
    server = fake_s3.server
    dc = net.node("dc", receiver={"dir": None}, upstreams={"lake": {**fake_s3.keys, "batch_interval": "2s"}},
                  routes=[{"name": "all", "to": ["lake"]}])
    edge = net.edge("edge", [dc])
    for number in range(30):
        append(edge.source_dir / f"c{number}.log", f"{number}\n")
    server.responds = lambda *_: len(server.objects) < 12
    net.start()
    wait_until(lambda: len(server.objects) >= 12)
    dc.kill(mid_flight=True)
    server.responds = lambda *_: True
    wait_total(dc.start(), "delivered", 30)
    assert sorted(payloads(fake_s3.text())) == list(range(30))


def test_a_restored_disk_overwrites_nothing(fake_s3, net):
    fake_s3.server.conditions = "ignored"
    node = fake_s3.writer().start()
    first = "a" * 5000  # the agent recognizes the file by its beginning
    upload(node, first)
    crash_during_upload(fake_s3, node, "b", stored=False)
    shutil.copytree(node.data, net.folder / "snapshot")
    for lines in (["b", "c"], ["x", "y"]):
        shutil.rmtree(node.data)
        shutil.copytree(net.folder / "snapshot", node.data)
        (node.source_dir / "clicks/1.log").write_text(text_of([first, *lines]))
        node.start()
        wait_until(lambda lines=lines: set(lines) <= set(payloads(fake_s3.text())), 60, node.status, step=0.2)
        node.stop()
    assert set(payloads(events(node, "read", "clicks", "--fail-on-gap").stdout)) == {first, *"bcxy"}


def test_a_key_that_a_clone_of_the_process_has_taken_is_left_alone(bucket):
    node = bucket.writer().start()
    upload(node, "a")
    taken = bucket.url(bucket.names()[0].replace("1.ndjson", "2.ndjson"))
    bucket.ask("-X", "PUT", "-H", "Content-Length: 0", taken)
    upload(node, "b")
    assert bucket.ask(taken) == b""
    bucket.delete(bucket.names()[1])
    assert payloads(bucket.text()) == ["a", "b"]


def test_a_far_acknowledgement_waits_for_the_object_and_does_not_hurry_it(fake_s3, net):
    node = net.node("gw", listener=True, upstreams={"lake": {**fake_s3.keys, "batch_interval": "4s"}},
                    routes=[{"name": "a", "topics": ["t"], "to": ["lake"], "ack": "far"}])
    client = mqtt.Client(node.start().mqtt_port)
    begun = time.time()
    client.publish("t", b"two\nlines", 1)
    ((key, one),) = fake_s3.server.objects.items()
    client.close()
    assert payloads(s3.unpacked(key, one.body).decode()) == ["two\nlines"] and one.modified - begun > 3
    holds_for(lambda: fake_s3.server.requests == [("PUT", key)], 2)


def test_a_short_expiry_shortens_the_batches(fake_s3, net):
    node = net.node("gw", listener=True, upstreams={"lake": {**fake_s3.keys, "batch_interval": "1h"}},
                    routes=[{"name": "a", "topics": ["t"], "to": ["lake"], "spool": {"expire_after": "20s"}}])
    client = mqtt.Client(node.start().mqtt_port)
    client.publish("t", b"a", 1)
    client.close()
    wait_total(node, "delivered", 1)
    assert payloads(fake_s3.text()) == ["a"]
