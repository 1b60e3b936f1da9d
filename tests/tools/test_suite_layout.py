"""Rules for the files of the tests, and for the table `affects` of tests/suite.toml."""
import fnmatch
import pathlib
import re
import tomllib

TREE = pathlib.Path(__file__).resolve().parents[2]
RULES = tomllib.loads((TREE / "tests/suite.toml").read_text())


def matches(path, patterns):
    name = str(path.relative_to(TREE))
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


def test_no_file_imports_a_test_file():
    """Shared code belongs in tests/harness."""
    pattern = re.compile(r"^\s*(?:from|import) (?:\w+\.)*(?:test_\w+|conftest)\b.*", re.M)
    files = [*TREE.glob("tests/**/*.py"), *TREE.glob("tools/**/*.py")]
    assert not [f"{path}: {line.strip()}" for path in files for line in pattern.findall(path.read_text())]


def test_only_the_release_check_runs_earlier_releases():
    """Building one takes a quarter of an hour. A file that sets PH_RELEASES itself builds none."""
    pattern = re.compile(r"\.program\(program\)")
    texts = {path: path.read_text() for path in TREE.glob("tests/**/test_*.py") if not matches(path, RULES["release_only"])}
    assert not [path for path, text in texts.items() if pattern.search(text) and '"PH_RELEASES"' not in text]


def test_each_room_has_a_row():
    sources = [path for path in TREE.glob("appliance/**/*") if path.suffix in (".h", ".cc")]
    assert sources and not {str(path.parent) for path in sources if not matches(path, RULES["affects"])}


def test_each_test_with_processes_is_in_a_row():
    names = {name for row in (RULES["smoke"], *RULES["affects"].values()) for name in row} - {"."}
    entries = [f"{kind}.{path.stem.removeprefix('test_')}" for kind in ("integration", "jobs", "spec", "interop")
               for path in TREE.glob(f"tests/{kind}/test_*.py") if not matches(path, RULES["release_only"])]
    assert entries and not [entry for entry in entries if not any(re.match(name, entry) for name in names)]
