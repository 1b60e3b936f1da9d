"""The two layouts of a bucket, and buckets that have both (docs/object-storage.md)."""
import json
import re
import time

import pytest

from harness import s3, servers
from harness.appending import append, wait_total
from harness.faketime import shifted_clock
from harness.recipes import Recipe
from harness.s3 import events, payloads, upload
from harness.waiting import wait_until

CONSUME = ("read", "clicks", "--consumer", "billing", "--exec", "cat", "--fail-on-gap")
OWN = {"date": "1999-01-01", "category": "shoes", "writer": "Ann"}


def switch(node, layout):
    if node.process:
        node.stop()
    node.tables["upstream"][0]["layout"] = layout
    node.write_config()
    return node.start()


def test_no_folder_has_the_name_of_a_member(bucket):
    node = bucket.writer(layout="sql").start()
    upload(node, "a")
    (name,) = bucket.names("")
    assert re.fullmatch(r"posthouse_category=clicks/posthouse_date=[-\d]{10}/part-dc-\w+-0000000001\.ndjson\.zst", name)
    assert not set(re.findall(r"(\w+)=", name)) & {*json.loads(bucket.text("")), *OWN}


@servers.needs_servers
@pytest.mark.parametrize("envelope", [True, False])
def test_duckdb_reads_the_members_of_events_and_the_partitions(bucket, net, envelope):
    node, categories = bucket.writer(layout="sql", envelope=envelope).start(), ["007", "NULL", "a b", "clicks", "größe"]
    for category in categories:
        upload(node, json.dumps(OWN), category=category)
    bucket.download(net.folder)
    rows = s3.duckdb("SELECT * FROM read_json('s3://events/*/*/*.zst', hive_partitioning = true) ORDER BY posthouse_category",
                     net.folder)
    today = time.strftime("%F", time.gmtime())
    assert [(row.pop("posthouse_category"), row.pop("posthouse_date")) for row in rows] == [(c, today) for c in categories]
    if not envelope:
        assert rows == [OWN] * len(categories)
        return
    assert [(row["category"], row["payload"]) for row in rows] == [(category, OWN) for category in categories]
    query = Recipe("Query with SQL", "object-storage.md").blocks["sql"][0]
    assert s3.duckdb(query, net.folder) == [{"posthouse_date": today, "category": "clicks", "events": 1}]


def test_a_consumer_gets_each_event_once_while_the_layouts_change(each_bucket):
    one, two = each_bucket.writer("one"), each_bucket.writer("two").start()
    for turn, layout in enumerate(["classic", "sql", "sql", "classic"]):
        upload(switch(one, layout), f"a{turn}")
        upload(two, f"b{turn}")
        upload(one, f"c{turn}")
        got = payloads(events(two if turn % 2 else one, *CONSUME).stdout)
        assert [text for text in got if text[0] != "b"] == [f"a{turn}", f"c{turn}"] and len(set(got)) == len(got) == 3
    assert len(each_bucket.names("posthouse_category=")) == 4 and events(one, *CONSUME).stdout == ""
    of_one = [text for text in payloads(events(one, "read", "clicks", "--fail-on-gap").stdout) if text[0] != "b"]
    assert of_one == [f"{letter}{turn}" for turn in range(4) for letter in "ac"]


@pytest.mark.parametrize("before, after", [("classic", "sql"), ("sql", "classic")])
def test_a_deletion_just_before_the_change_is_a_gap(bucket, before, after):
    node = bucket.writer(layout=before).start()
    upload(node, "a")
    events(node, *CONSUME)
    upload(node, "b")
    bucket.delete(bucket.names("")[-1])
    upload(switch(node, after), "c")
    assert events(node, *CONSUME, code=3).stdout == ""


def test_the_days_of_both_layouts_come_in_order(fake_s3):
    fake_s3.server.checks_clock = False
    node = fake_s3.writer()
    for days, layout in ((9, "classic"), (7, "sql"), (5, "classic"), (0, "sql")):
        fake_s3.server.offset = -days * 86400
        node.tables["upstream"][0]["layout"] = layout
        node.write_config()
        upload(node.launch(**shifted_clock(f"-{days}d")).wait_ready(), str(days))
        node.stop()
        if days == 9:
            events(node, *CONSUME)
    assert payloads(events(node, *CONSUME).stdout) == [7, 5, 0]


def test_an_unanswered_upload_keeps_its_key_when_the_layout_changes(fake_s3):
    fake_s3.server.responds = lambda *_: False
    node = fake_s3.writer().start()
    append(node.source_dir / "clicks/1.log", "a\n")
    wait_until(lambda: fake_s3.server.objects)
    node.kill(mid_flight=True)
    fake_s3.server.responds = lambda *_: True
    wait_total(switch(node, "sql"), "delivered", 1)
    upload(node, "b")
    assert payloads(events(node, *CONSUME).stdout) == ["a", "b"]


def test_a_reader_finds_the_writers_behind_a_long_series(each_bucket):
    folder = time.strftime("posthouse_category=clicks/posthouse_date=%F/", time.gmtime())
    series = {"a-1": 130, "a-1x-1": 1, "b-2": 2}
    names = [f"part-{writer}-{n:010}.ndjson" for writer, count in series.items() for n in range(1, count + 1)]
    urls = [each_bucket.url(folder + name) for name in [*names, "part-00000.parquet", "_SUCCESS"]]
    each_bucket.put(b"x\n", *urls)
    node = each_bucket.writer()
    assert [len(events(node, *CONSUME).stdout.split()) for _ in range(2)] == [len(names), 0]
    if not servers.REAL:
        each_bucket.server.requests.clear()
        events(node, *CONSUME)
        assert each_bucket.server.requests.count(("GET", "")) < 15, "the listings leave out the objects that were read"


def test_a_policy_for_the_classic_folders_still_suffices_for_their_readers(fake_s3):
    fake_s3.server.listable = "category="
    node = fake_s3.writer().start()
    upload(node, "a")
    done = events(node, *CONSUME)
    assert payloads(done.stdout) == ["a"] and "posthouse_category=clicks/ may not be listed" in done.stderr
    assert "AccessDenied" in events(switch(node, "sql"), *CONSUME, code=1).stderr
