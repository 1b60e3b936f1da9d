"""Keeps tests/promises.toml true: each sentence is on its page, and each test exists."""
import pathlib
import re
import tomllib

TREE = pathlib.Path(__file__).resolve().parents[2]
PAGES = tomllib.loads((TREE / "tests/promises.toml").read_text())


def exists(test):
    file, name = test.split("::")
    return re.search(rf"^(def {name}\(|TEST(_F)?\(\w+, {name}\))", (TREE / "tests" / file).read_text(), re.M)


def test_each_promise_is_on_its_page():
    for page, promises in PAGES.items():
        text = " ".join(re.sub(r"\[([^][]+)\]\([^)]+\)", r"\1", (TREE / page).read_text()).split())
        assert promises and not [words for words in promises if words not in text], page


def test_each_promise_has_tests_that_exist():
    for promises in PAGES.values():
        for words, tests in promises.items():
            assert tests and not [test for test in tests if not exists(test)], words
