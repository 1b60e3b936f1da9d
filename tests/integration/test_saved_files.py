"""Files as editors and spreadsheets save them give the result of a clean file, or a message with the cause."""
import hashlib
import json
import subprocess
import time

import pytest
from harness.access import gateway, hash_of  # noqa: F401
from harness.devices import try_connect
from harness.tokens import hs, token
from harness.waiting import patience, wait_until

FORMS = {"mark": lambda text: text.encode("utf-8-sig"),
         "windows": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
         "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
         "utf-16-be": lambda text: ("\ufeff" + text).encode("utf-16-be")}
BCRYPT = "$2b$04$abcdefghijklmnopqrstuu"  # cost and salt


def run(node, *words, given=b"", code=0):
    done = subprocess.run([str(node.program), *map(str, words)], input=given, capture_output=True, timeout=patience(120))
    assert done.returncode == code, done.stderr
    return (done.stdout + done.stderr).decode()


def verb(node, *words, **how):
    return run(node, *words, "-c", node.config_path, **how)


def accepted(node, user, password):
    node.host = "127.0.0.1"
    return try_connect(node, "c", durable=False, user=user, password=password).connack.reason == 0


@pytest.mark.parametrize("form", FORMS)
def test_each_file_of_a_node_may_have_each_encoding(gateway, tmp_path, form):  # noqa: F811
    def saved(name, text):
        (tmp_path / name).write_bytes(FORMS[form](text))
        return tmp_path / name
    digest = hash_of(tmp_path, "x", "word")
    node = gateway({"authn": {"password_file": saved("passwd", f"ann:{digest}\n  bob:{digest}\n")},
                    "jwt": {"secret_file": saved("secret", "key\n"), "no_audience": True}, "authz": {"no_match": "allow"}},
                   {"allow_anonymous": False}, start=False)
    node.config_path.write_bytes(FORMS[form](node.config_path.read_text()))
    node.start()
    verb(node, "users", "import", saved("more", f"eve:{digest}\n"))
    verb(node, "users", "add", "max", "--stdin", "--iterations", 10, given=FORMS[form]("word\n"))
    assert all(accepted(node, name, "word") for name in ("ann", "bob", "eve", "max"))
    assert accepted(node, "t", token({"sub": "t", "exp": time.time() + 600}, hs(b"key"), "HS256"))
    acl = saved("acl", "user ann\ntopic read a\n")
    assert "imported 1 rule" in verb(node, "acl", "import", acl)
    converted = run(node, "migrate", "mosquitto", saved("mosquitto.conf", f"acl_file {acl}\nlistener 1883\n"))
    assert 'username = "ann"\ntopics = ["a"]' in converted


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf16_without_a_mark_is_refused_but_stops_no_node_that_ran_with_it(gateway, tmp_path, encoding):  # noqa: F811
    passwords = tmp_path / "passwd"
    passwords.write_text(f"ann:{hash_of(tmp_path, 'x', 'word')}\n")
    node = gateway({"authn": {"password_file": passwords}}, {"allow_anonymous": False})
    node.stop()
    passwords.write_text(passwords.read_text(), encoding)
    said = run(node, "config", "check", node.config_path, code=2)
    assert f"{passwords}: the text is in UTF-16 without a byte order mark" in said
    node.config_path.write_text(node.config_path.read_text(), encoding)
    assert "byte order mark" in run(node, "config", "check", node.config_path, code=2)
    node.start()
    assert accepted(node, "ann", "word")
    assert "byte order mark" in verb(node, "users", "import", passwords, code=2)


@pytest.mark.parametrize("text, named", [
    ("[[listener]]\nbind = \u201c127.0.0.1:1883\u201d\n", "quot"), ("[broker]\npacket_max = 10MB\n", '"10MB"'),
    ('[[listener]]\nbind = "mqtt://host:1883"\n', "host:1883")])
def test_a_typing_mistake_in_the_configuration_is_named(gateway, tmp_path, text, named):  # noqa: F811
    (tmp_path / "typed.toml").write_text(text)
    said = run(gateway(start=False), "config", "check", tmp_path / "typed.toml", code=2)
    assert "typed.toml:2:" in said and named in said and "IPv6" not in said, said


def test_users_of_emqx_are_imported(gateway, tmp_path):  # noqa: F811
    node = gateway(listener={"allow_anonymous": False})
    bcrypt = subprocess.run(["perl", "-e", "print crypt('one', $ARGV[0])", BCRYPT], capture_output=True, text=True,
                            check=True).stdout
    files = {"csv": f"Users of plant 1;;;\n;;;\nuser_id;password_hash;salt;is_superuser\n\nb;{bcrypt};;FALSE\n;;;\n"
                    f"s;{hashlib.sha256(b'saltone').hexdigest()};salt;FALSE\n",
             "json": "// exported\n" + json.dumps([{"user_id": "p", "password": "one", "is_superuser": False,
                                                    "remarks": "hall 2"}], indent=2)}
    for name, text in files.items():
        (tmp_path / name).write_bytes(FORMS["windows"](text))
        verb(node, "users", "import", tmp_path / name)
    node.restart()
    assert [(accepted(node, name, "one"), accepted(node, name, "two")) for name in "bsp"] == [(True, False)] * 3
    assert "directory" in verb(node, "users", "import", tmp_path, code=2)
    for empty in (b"", b"\r\n", b"# nothing\n", b"[]", b"user_id,password\n"):
        assert "imported 0 users" in verb(node, "users", "import", "-", given=empty)


def test_a_deny_rule_behind_four_mebibytes_is_imported(gateway, tmp_path):  # noqa: F811
    node = gateway({"authz": {"no_match": "deny"}})
    (tmp_path / "acl").write_text("topic readwrite #\n" + "# a comment\n" * 400_000 + "topic deny secret\n")
    verb(node, "acl", "import", tmp_path / "acl")
    node.host = "127.0.0.1"
    assert try_connect(node, "c").subscribe(["secret", "other"]) == [0x87, 0]


def test_a_deny_rule_that_a_present_rule_would_overrule_is_refused(gateway):  # noqa: F811
    node, first = gateway({"authz": {"no_match": "deny"}}), b"user ann\ntopic a/#\ntopic deny a/old\n"
    for _ in range(2):
        verb(node, "acl", "import", "-", given=first)
    assert "`deny a/new` would have no effect" in verb(node, "acl", "import", "-", given=first + b"topic deny a/new\n", code=2)
    assert "no-break space" in verb(node, "acl", "import", "-", given="topic deny\u00a0a\n".encode(), code=2)
    assert "not UTF-8" in verb(node, "users", "import", "-", given=b"user_id;password\nu;p\xe4\n", code=2)


@pytest.mark.parametrize("words", [["users", "import", "-"], ["acl", "import", "-"], ["publish", "t"], ["restore"],
                                   ["users", "add", "x", "--stdin"]])
def test_an_endless_input_is_refused(gateway, words):  # noqa: F811
    node = gateway()
    with open("/dev/zero", "rb") as endless:
        done = subprocess.run([str(node.program), *words, "-c", str(node.config_path)], stdin=endless, capture_output=True,
                              text=True, timeout=patience(60))
    assert done.returncode == 2 and "bad_alloc" not in done.stderr, done.stderr


def test_a_newline_of_a_client_forges_no_line_in_tap_and_trace(gateway, tmp_path):  # noqa: F811
    node = gateway(receiver={"dir": tmp_path / "events"}, route=[{"name": "all", "topics": ["#"], "to": ["files"]}])
    node.host = "127.0.0.1"
    for name, words in (("tap", ["tap", "all"]), ("trace", ["trace", "--address", "127.0.0.1", "--payload", "20"])):
        with open(tmp_path / name, "wb") as out:
            process = subprocess.Popen([str(node.program), *words, "-c", str(node.config_path)], stdout=out, stderr=out)
        try:
            def shown():
                try_connect(node, "id\nFORGED", durable=False).publish("t\nFORGED", "p\nFORGED", 1)
                return "FORGED" in (tmp_path / name).read_text()
            wait_until(shown, 20, (tmp_path / name).read_text)
        finally:
            process.kill()
            process.wait()
        assert "\nFORGED" not in (tmp_path / name).read_text()
