"""Rules for the files of the tests."""
import pathlib
import re

TREE = pathlib.Path(__file__).resolve().parents[2]


def test_no_file_imports_a_test_file():
    """Shared code belongs in tests/harness."""
    pattern = re.compile(r"^\s*(?:from|import) (?:\w+\.)*(?:test_\w+|conftest)\b.*", re.M)
    files = [*TREE.glob("tests/**/*.py"), *TREE.glob("tools/**/*.py")]
    assert not [f"{path}: {line.strip()}" for path in files for line in pattern.findall(path.read_text())]
