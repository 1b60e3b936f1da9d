"""A pattern that would let a secret, a file or a category pass is an error with its remedy."""
import subprocess

from harness.toml_text import document
import pytest


def check(program, folder, categories=("app*",), exclude=("*.gz",), **patterns):
    (folder / "logs/private").mkdir(parents=True)
    tables = {"agent": {"directory": [{"dir": folder / "logs", "include": ["*"], "exclude": list(exclude), "category": "app"}]},
              "upstream": [{"name": "far", "addresses": ["127.0.0.1:3706"], "tls": False}],
              "route": [{"name": "app", "categories": list(categories), "to": ["far"], "filter": [patterns or {"mask": "pw"}]},
                        {"name": "rest", "to": ["far"]}]}
    return subprocess.run([program, "config", "check"], input=document(tables), capture_output=True, text=True)


@pytest.mark.parametrize("keys, remedy", [
    ({"mask": "\bpw=\\S+"}, "single quotes"),
    ({"drop": "DEBUG\n"}, "closing quotes"),
    ({"mask": r"/pw=\S+/i"}, "(?i)"),
    ({"mask": "pw=(?P<secret>.*?)"}, "remove the last ?"),
    ({"mask": r"pw=\S+?"}, "remove the last ?"),
    ({"mask": r"pw=(?P<secret>(\S))+"}, "into the group"),
    *(({"categories": [text]}, "only wildcard") for text in ("app?", "app[0-9]", "a,b", "a|b", "^app$", "!pay")),
    *(({"exclude": [text]}, "only wildcard") for text in ("secret?.log", "{secret,auth}.log", r".*\.key")),
    ({"exclude": ["./secret.log"]}, "first name below"),
    ({"exclude": ["**/secret.log"]}, "any depth"),
    ({"exclude": ["private/"]}, 'write "private/*"'),
    ({"exclude": ["private"]}, 'write "private/*"'),
])
def test_the_check_refuses(program, tmp_path, keys, remedy):
    done = check(program, tmp_path, **keys)
    assert done.returncode == 2 and remedy in done.stderr, done


@pytest.mark.parametrize("keys", [
    {"mask": r'\bpw="(?P<secret>.*?)"'}, {"mask": r"pw=(?P<secret>\S+)?"}, {"mask": r"(pw=)+(?P<secret>\w\*?)"},
    {"drop": r"/users/\d+/"}, {"drop": "[/]a/i"}, {"keep": "ERROR.*?"},
    {"categories": ["app.v2", "a-b_*"]}, {"exclude": ["private/*", "debug/**", "secret.log"]},
])
def test_the_check_accepts(program, tmp_path, keys):
    done = check(program, tmp_path, **keys)
    assert done.returncode == 0, done.stderr
