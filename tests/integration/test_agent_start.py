"""start_at and ignore_older skip the history of tailed files, and no later line."""
import gzip
import os
import shutil
import time

import pytest

from harness.appending import append, audited, wait_lines
from harness.senders import TO_FILES, reload


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs"


@pytest.fixture(params=["files", "link"])
def tail(net, logs, request):
    """Returns a function that starts an agent, and returns it and the node with the files."""
    def start(**keys):
        agent = {"dir": None, "mode": None, "directory": [{"dir": logs, "category": "app", **keys}]}
        if request.param == "link":
            far = net.receiver().start()
            return net.edge("gw", [far], agent=agent).start(), far
        node = net.node("gw", agent=agent, receiver={"link": None}, routes=TO_FILES).start()
        return node, node
    return start


def check(node, far, *expected):
    wait_lines(far, "app", len(expected))
    node.wait_idle()
    assert sorted(wait_lines(far, "app", len(expected))) == sorted(expected)
    audited(node)


def write_old(path):
    append(path, f"history of {path.name}\n")
    os.utime(path, (time.time() - 7200,) * 2)
    return path


@pytest.mark.parametrize("rotation", ["rename", "copytruncate", "gzip"])
def test_only_the_first_start_skips_to_the_end(tail, logs, rotation):
    for name in ("a.log.5", "a.log", "quiet.log"):
        append(logs / name, f"history of {name}\n" * 500)
    node, far = tail(start_at="end")
    append(logs / "new.log", "new file\n")
    check(node, far, "new file")
    node.kill(mid_flight=True)
    append(logs / "a.log", "before\n")
    if rotation == "gzip":
        (logs / "a.log.1.gz").write_bytes(gzip.compress((logs / "a.log").read_bytes()))
        (logs / "a.log").unlink()
    else:
        (shutil.copy if rotation == "copytruncate" else os.rename)(logs / "a.log", logs / "a.log.1")
    (logs / "a.log").write_text("after\n")
    append(logs / "pod/b.log", "while stopped\n")
    check(node.start(), far, "new file", "before", "after", "while stopped")


def test_the_first_file_of_a_directory_is_read_after_a_restart(tail, logs):
    node, far = tail(start_at="end")
    node.stop()
    append(logs / "a.log", "one\n")
    check(node.start(), far, "one")


def test_the_setting_skips_nothing_in_a_directory_that_is_read_already(tail, logs):
    append(logs / "a.log", "one\n")
    node, far = tail()
    check(node, far, "one")
    node.stop()
    append(logs / "b.log", "two\n")
    node.tables["agent"]["start_at"] = "end"
    node.write_config()
    check(node.start(), far, "one", "two")


def test_a_reload_adds_a_directory_at_its_end(tail, tmp_path):
    node, far = tail()
    append(tmp_path / "more/a.log", "history\n")
    node.tables["agent"]["directory"].append({"dir": tmp_path / "more", "category": "app", "start_at": "end"})
    assert reload(node) is None
    append(tmp_path / "more/a.log", "one\n")
    check(node, far, "one")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16le", "utf-16be"])
def test_an_unfinished_line_arrives_whole(tail, logs, encoding):
    begun = "\u010a" * 3000  # with the byte of a newline in UTF-16
    append(logs / "a.log", f"history\n{begun}".encode(encoding))
    node, far = tail(start_at="end", encoding=encoding)
    append(logs / "a.log", "!\n".encode(encoding))
    check(node, far, begun + "!")


def test_old_files_deliver_only_their_new_lines(tail, logs, tmp_path):
    write_old(logs / "a.log")
    append(logs / "b.log", "recent\n")
    node, far = tail(ignore_older="1h")
    check(node, far, "recent")
    write_old(tmp_path / "c.log").rename(logs / "c.log")
    append(logs / "a.log", "woken\n")
    check(node, far, "recent", "woken")
    assert node.status()["agent"]["ignored_bytes"] == 2 * len("history of a.log\n")
    node.stop()
    append(logs / "c.log", "while stopped\n")
    check(node.start(), far, "recent", "woken", "while stopped")


def test_a_stop_for_longer_than_the_age_limit_loses_no_file(tail, logs):
    node, far = tail(ignore_older="1s")
    node.stop()
    append(logs / "a.log", "one\n")
    time.sleep(1.2)
    check(node.start(), far, "one")


def test_files_of_a_spool_are_never_skipped(net):
    node = net.node("gw", agent={"start_at": "end", "ignore_older": "1h", "category": [{"match": ["other"], "mode": "tail"}]},
                    receiver={"link": None}, routes=TO_FILES)
    write_old(node.source_dir / "app/a.log")
    write_old(node.source_dir / "other/b.log")
    check(node.start(), node, "history of a.log")
    assert node.total("in") == 1
