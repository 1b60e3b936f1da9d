"""[[agent.directory]], container formats and encodings (docs/agent.md)."""
import json
import os
import pathlib
import re
import shutil
import tomllib

import pytest

from harness.appending import alarms, append, audited, wait_lines, wait_total
from harness.senders import reload
from harness.waiting import eventually, wait_until

TIME = "2026-12-27T07:36:59.123456789Z"


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs"


def reader(net, *directories, **agent):
    return net.node("gw", agent={"dir": None, "mode": None, "directory": list(directories), **agent}, receiver={"link": None},
                    routes=[{"name": "all", "to": ["files"]}])


def wait_skipped(node, expected):
    """`expected` has a part of the reason of each skipped file, by its path."""
    def skipped():
        return {row["path"]: row["reason"] for row in node.status()["skipped_files"]}
    wait_until(lambda: set(skipped()) == set(map(str, expected)), 20, skipped)

    @eventually
    def _():
        assert all(part in skipped()[str(path)] for path, part in expected.items()), skipped()


def cri(*records):
    return "".join(f"{TIME} {record}\n" for record in records)


def docker(*records):
    return "".join(json.dumps({"log": text, "stream": stream, "time": TIME}) + "\n" for stream, text in records)


def test_each_file_of_several_trees_has_its_own_category(net, logs):
    names = {"nginx/access.log": "nginx_access", "nginx/error.log": "nginx_error", "apache/access.log": "apache_access",
             "apache/a/b/c/журнал.log": "apache_a_b_c_журнал"}
    for name in list(names)[:3]:
        append(logs / name, f"{name}\n")
    node = reader(net, {"dir": logs / "nginx"}, {"dir": logs / "apache"}).start()
    append(logs / "apache/a/b/c/журнал.log", "apache/a/b/c/журнал.log\n")
    assert [wait_lines(node, category, 1, 10) for category in names.values()] == [[name] for name in names]
    node.kill(mid_flight=True)
    append(logs / "nginx/access.log", "late\n")
    (logs / "nginx/access.log").rename(logs / "nginx/access.log.1")
    append(logs / "nginx/access.log", "new\n")
    assert wait_lines(node.start(), "nginx_access", 3) == ["nginx/access.log", "late", "new"]
    assert len([path for path in logs.rglob("*") if path.is_file()]) == 5 and not (logs / "nginx/.posthouse").exists()
    explained = node.command("route", "explain", str(logs / "nginx/error.log.2"), "-c", str(node.config_path))
    assert "category nginx_error" in explained.stdout


def test_a_copy_by_logrotate_is_not_read_twice(net, logs):
    node = reader(net, {"dir": logs, "category": "{1}"}).start()
    append(logs / "a/x.log", "one\n")
    wait_total(node, "delivered", 1)
    node.stop()
    append(logs / "a/x.log", "two\n")
    shutil.copy(logs / "a/x.log", logs / "a/x.log.1")
    (logs / "a/x.log").write_text("3\n")
    assert sorted(wait_lines(node.start(), "a", 3)) == ["3", "one", "two"]


def test_links_of_the_kubelet_select_files_and_follow_their_rotations(net, logs):
    target = logs / "pods/shop_cart_1f/app/0.log"
    append(target, cri("stdout F one"))
    append(logs / "pods/other/app/0.log", cri("stdout F not linked"))
    (logs / "containers").mkdir()
    node = reader(net, {"dir": logs / "containers", "links_into": [logs / "pods"], "format": "cri",
                        "path_regex": "^([^_]+)_([^_]+)_", "category": "{2}.{1}"}).start()
    (logs / "containers/cart_shop_app-9a.log").symlink_to("../pods/shop_cart_1f/app/0.log")
    wait_lines(node, "shop.cart", 1, 10)
    append(target, cri("stdout F two"))
    wait_lines(node, "shop.cart", 2, 10)  # less than the interval of scans
    node.kill(mid_flight=True)
    append(target, cri("stdout F three"))
    target.rename(target.with_name("0.log.20261227-073659"))
    append(target, cri("stdout F four"))
    assert wait_lines(node.start(), "shop.cart", 4) == ["one", "two", "three", "four"]
    assert node.total("in") == 4 and node.status()["skipped_files"] == []


def test_each_file_that_is_not_read_has_a_reason(net, logs, tmp_path):
    for name in ("wtmp", "a.log.2.gz", "debug/x.log", ".git/x.log"):
        append(logs / name, "no\n")
    append(tmp_path / "shadow", "secret\n")
    os.mkfifo(logs / "fifo.log")
    for name, target in {"out.log": tmp_path / "shadow", "up.log": "../shadow", "loop.log": "loop.log", "dir.log": "debug",
                         "gone.log": "x"}.items():
        (logs / name).symlink_to(target)
    node = reader(net, {"dir": logs, "exclude": ["debug/*"]}, {"dir": tmp_path / "missing"}, dir=tmp_path / "spool", mode="spool")
    append(tmp_path / "spool/clicks/2026/12/a.log", "nested\n")
    wait_skipped(node.start(), {
        logs / "wtmp": "include", logs / "a.log.2.gz": "compressed", logs / "debug": "exclude", logs / ".git": "dot",
        logs / "fifo.log": "regular",
        logs / "out.log": "links_into", logs / "up.log": "links_into", logs / "loop.log": "chain",
        logs / "dir.log": "no regular file",
        logs / "gone.log": "does not exist", tmp_path / "spool/clicks/2026/12/a.log": "deeper"})

    @eventually
    def _():
        assert "files: 11 not read" in node.command("status", "-c", str(node.config_path)).stdout
    assert node.total("in") == 0  # once
    wait_until(lambda: "missing" in alarms(node).get("file_unreadable", ""), 20, node.status)


def test_a_link_of_a_user_reaches_no_foreign_file(net, logs):
    if os.geteuid() != 0:
        pytest.skip("needs root, for files of other users")
    append(logs / "private/key", "secret\n")
    append(logs / "user/own", "own\n")
    (logs / "user/steal.log").symlink_to(logs / "private/key")
    (logs / "user/fine.log").symlink_to("own")
    for name in ("user", "user/own", "user/steal.log", "user/fine.log"):
        os.lchown(logs / name, 1234, 1234)
    node = reader(net, {"dir": logs, "category": "{name}"}).start()
    assert wait_lines(node, "fine", 1) == ["own"] and node.total("in") == 1
    assert {"path": str(logs / "user/steal.log"),
            "reason": "a symbolic link to a file of another user"} in node.status()["skipped_files"]


@pytest.mark.parametrize("format, first, rest", [
    ("cri", cri("stdout F a  b", "stdout P lo", "stderr F between"),
     cri("stdout P n", "stdout F g", "stdout F ") + "no record\n"),
    ("docker", docker(("stdout", "a  b\n"), ("stdout", "lo"), ("stderr", "between\n")),
     docker(("stdout", "n"), ("stdout", "g\n"), ("stdout", "\n")) + "no record\n")], ids=["cri", "docker"])
def test_split_lines_of_containers_are_joined_over_a_crash(net, logs, format, first, rest):
    append(logs / "c.log", first)
    node = reader(net, {"dir": logs, "format": format}).start()
    wait_lines(node, "logs_c", 1)
    node.kill(mid_flight=True)
    append(logs / "c.log", rest)
    assert wait_lines(node.start(), "logs_c", 5) == ["a  b", "between", "long", "", "no record"]
    audited(node)


RUNTIMES = {"cri": ("pods/shop_cart_1f/web/0.log", ".20261227-092800"), "docker": ("containers/3f1a/3f1a-json.log", ".1")}


def parts(format, *records):
    """A text that ends with a newline is the last part of its line."""
    if format == "docker":
        return docker(*records)
    return cri(*(f"{stream} {'F' if text.endswith(chr(10)) else 'P'} {text.rstrip()}" for stream, text in records))


def masking_reader(net, logs, **tree):
    return net.node("gw", agent={"dir": None, "mode": None, "directory": [{"dir": logs, "category": "app", **tree}]},
                    receiver={"link": None},
                    routes=[{"name": "all", "to": ["files"], "filter": [{"mask": r"pw=(?P<secret>\w+)"}]}])


def all_lines(node, count):
    wait_lines(node, "app", count)
    assert node.command("flush", "-c", str(node.config_path)).returncode == 0
    return wait_lines(node, "app", count)


@pytest.mark.parametrize("format", RUNTIMES)
def test_the_trees_of_runtimes_need_no_format_and_no_other_file_is_guessed(net, logs, format):
    text = parts(format, ("stdout", "login pw=hun"), ("stdout", "ter2\n"))
    append(logs / RUNTIMES[format][0], text)
    node = masking_reader(net, logs).start()
    assert all_lines(node, 1) == ["login pw=***"]
    append(logs / "other/0.log", text)
    assert all_lines(node, 3)[1:] == text.replace("hun", "***").splitlines()


def test_a_log_that_was_begun_as_plain_lines_is_recognized_from_its_next_file_on(net, logs):
    log = logs / RUNTIMES["cri"][0]
    append(log, cri("stdout F one"))
    node = masking_reader(net, logs, format="lines").start()
    wait_lines(node, "app", 1)
    del node.tables["agent"]["directory"][0]["format"]
    assert reload(node) is None
    append(log, cri("stdout F two"))
    log.rename(f"{log}.1")
    append(log, cri("stdout F three"))
    assert all_lines(node, 3) == [*cri("stdout F one", "stdout F two").splitlines(), "three"]


@pytest.mark.parametrize("state", ["running", "stopped", "killed", "new"])
@pytest.mark.parametrize("format", RUNTIMES)
def test_a_line_in_parts_arrives_once_wherever_the_rotation_is(net, logs, format, state):
    records = [("stdout", "a" * 16384), ("stdout", "+pw=hun"), ("stderr", "e"), ("stderr", "rror\n"), ("stdout", "ter2"),
               ("stdout", "!\n")]
    name, suffix = RUNTIMES[format]
    files = {cut: logs / str(cut) / name for cut in range(1, len(records))}
    node = masking_reader(net, logs, format=format)
    for cut, log in files.items():
        append(log, parts(format, ("stdout", "one\n"), *records[:cut]))
    if state != "new":
        wait_lines(node.start(), "app", len(files))
    if state in ("stopped", "killed"):
        node.stop() if state == "stopped" else node.kill(mid_flight=True)
    for cut, log in files.items():
        log.rename(f"{log}{suffix}")
        append(log, parts(format, *records[cut:], *[("stdout", "last\n")] * (cut % 2)))
    if state != "running":
        node.start()
    expected = ["one", "error", "a" * 16384 + "+pw=***!"] * len(files) + ["last"] * 3
    assert sorted(all_lines(node, len(expected))) == sorted(expected)
    audited(node)


def test_a_last_part_that_comes_late_and_in_the_next_file_repeats_nothing_and_shows_no_secret(net, logs):
    append(logs / "0.log", cri("stdout P login pw=hun"))
    node = masking_reader(net, logs, format="cri").start()
    wait_lines(node, "app", 1)
    (logs / "0.log").rename(logs / "0.log.1")
    append(logs / "0.log", cri("stdout F ter2 done"))
    assert all_lines(node, 2) == ["login pw=***", "*** done"]


def test_the_dated_files_of_a_log_have_one_category(net, logs):
    names = {"app": ["app.log", "app-2027-01-02.log", "app.2027-01-03.1.log", "2027-01-04_app.log", "app20270105.log",
                     "2027/01/06/app.log", "app-2027-01-07T03-04-05.000.log", "app-01-08-2027-2.log", "app_2027-02.log"],
             "web-1": ["web-1.log", "web-1-20270102.log"], "web-2": ["web-2.log"], "eu_db": ["eu/2027-01-02/db.log"],
             "10.0.0.1": ["2027-01-02_10.0.0.1.log"], "order-12345678": ["order-12345678.log"], "": ["2027-01-02.log"]}
    for name in sum(names.values(), []):
        append(logs / name, f"{name}\n")
    node = reader(net, {"dir": logs}).start()
    wait_total(node, "delivered", sum(map(len, names.values())))
    expected = {f"logs_{category}".rstrip("_"): sorted(files) for category, files in names.items()}
    assert {name: sorted(wait_lines(node, name, len(files))) for name, files in expected.items()} == expected
    assert {path.name for path in node.events_dir.glob("[!.]*")} == expected.keys()


@pytest.mark.parametrize("shop, payroll, refused", [
    ({}, {}, True), ({"include": ["a*"]}, {}, True), ({"include": ["a*"]}, {"include": ["b*"]}, False),
    ({"category": "shop_{path}"}, {}, False), ({"category": "all_{path}"}, {"category": "all_{path}"}, False)])
def test_two_directories_of_one_name_share_no_category_by_accident(net, shop, payroll, refused):
    node = reader(net, {"dir": "/srv/shop/logs", **shop}, {"dir": "/srv/payroll/logs", **payroll})
    done = node.command("config", "check", str(node.config_path))
    assert (done.returncode != 0, "the same categories" in done.stdout + done.stderr) == (refused, refused)


def test_a_last_line_is_listed_and_arrives_when_its_tree_is_deleted(net, logs):
    append(logs / "a.log", "one\nlast")
    os.utime(logs / "a.log", (1, 1))
    os.link(logs / "a.log", logs / "b.log")
    node = reader(net, {"dir": logs, "category": "a"}, rescan_interval="1s").start()
    wait_until(lambda: [row["reason"] for row in node.status()["kept_files"]] == ["its last line waits for a newline"], 20,
               node.status)

    @eventually
    def _():
        assert "another name of" in node.status()["skipped_files"][0]["reason"]
    shutil.rmtree(logs)
    assert wait_lines(node, "a", 2) == ["one", "last"]


@pytest.mark.parametrize("keys, message", [
    ({"dir": "/var/log/*/app"}, "has a wildcard"), ({"include": ["/var/log/*.log"]}, "has an absolute path"),
    ({"category": "{2}", "path_regex": "(a)"}, "{2} is none of"), ({"links_into": ["pods"]}, "is no absolute path")])
def test_a_wrong_key_is_named(net, keys, message):
    node = reader(net, {"dir": "/var/log", **keys})
    done = node.command("config", "check", str(node.config_path))
    assert done.returncode != 0 and message in done.stdout + done.stderr


def test_a_part_without_its_end_is_delivered_later(net, logs):
    append(logs / "c.log", cri("stdout P prompt>", "stderr F error"))
    assert wait_lines(reader(net, {"dir": logs, "format": "cri"}).start(), "logs_c", 2) == ["prompt>", "error"]


def test_many_long_lines_and_stack_traces_of_a_container(net, logs):
    node = reader(net, {"dir": logs, "format": "cri"},
                  category=[{"match": ["*"], "multiline_start": r"\S", "multiline_timeout": "100ms"}])
    part = "x" * 16384
    append(logs / "c.log", "".join(cri(f"stdout P {n}{part}", f"stdout P {part}", f"stderr F e{n}", "stdout F !",
                                       "stdout F  at f") for n in range(100)))
    assert wait_lines(node.start(), "logs_c", 200) == [line for n in range(100)
                                                       for line in (f"e{n}", f"{n}{part}{part}!\\n at f")]


@pytest.mark.parametrize("setting, codec, mark", [
    ("utf-8", "utf-8", "\ufeff"), ("utf-16", "utf-16le", ""), ("utf-16", "utf-16be", "\ufeff"), ("utf-16be", "utf-16be", ""),
    ("utf-8", "utf-16le", "\ufeff")])
def test_files_of_windows_become_utf8(net, logs, setting, codec, mark):
    lines = ["上\u010a\u0a00\u0100 😀", "", "grün"]  # with the bytes of a newline in UTF-16
    content = (mark + "\r\n".join(lines) + "\r\n").encode(codec)
    node = reader(net, {"dir": logs, "encoding": setting}, line_max="1KiB").start()
    append(logs / "w.log", content[:-1])
    wait_lines(node, "logs_w", 2)
    node.restart()
    append(logs / "w.log", content[-1:] + ("z" * 1500 + "\r\nend\r\n").encode(codec))
    wait_until(lambda: wait_lines(node, "logs_w", 5)[-1] == "end")
    got = wait_lines(node, "logs_w", 5)
    assert got[:3] == lines and "".join(got[3:-1]) == "z" * 1500


def test_a_reload_adds_a_tree_and_refuses_one_with_the_nodes_own_files(net, logs, tmp_path):
    node = reader(net, {"dir": logs}).start()
    append(tmp_path / "more/a.log", "one\n")
    node.tables["agent"]["directory"].append({"dir": tmp_path / "more"})
    assert reload(node) is None and wait_lines(node, "more_a", 1) == ["one"]
    node.tables["agent"]["directory"].append({"dir": tmp_path})
    assert reload(node) and "overlap" in node.log()


def test_the_manuals_example_for_links_makes_no_category_of_a_container_id(net, logs):
    manual = (pathlib.Path(__file__).resolve().parents[2] / "docs/agent.md").read_text()
    example, = (part for part in re.findall(r"```toml\n(.*?)```", manual, re.S) if "/var/log/containers" in part)
    (logs / "containers").mkdir()
    for pod in "ab":
        target = logs / f"pods/my-shop_cart-{pod}_1f/web-app/0.log"
        append(target, cri(f"stdout F {pod}"))
        (logs / f"containers/cart-{pod}_my-shop_web-app-{pod * 64}.log").symlink_to(target)
    node = reader(net, *tomllib.loads(example.replace("/var/log", str(logs)))["agent"]["directory"]).start()
    assert sorted(wait_lines(node, "k8s_my-shop_web-app", 2)) == ["a", "b"]
