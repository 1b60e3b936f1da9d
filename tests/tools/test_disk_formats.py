"""The rule for disk formats: a version writes only formats that the release before it reads."""
import pathlib
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))

import formats  # noqa: E402

TABLE = """readable_from = "{readable_from}"
[format]
cursor = {{ file = "store/x.cc", writes = "kVersion" }}
mark = {{ file = "store/x.cc", writes = "kMarkVersion", reads = "kMarkNewestVersion" }}
[release."0.1.0"]
cursor = 1
mark = 1
[release."0.2.0"]
cursor = {cursor}
mark = 2
{added}
"""
REFERENCE = """#[log]

# Minimum level
# (of all rooms).
# (string: "info" or
# {level}; default "info")
#level = "info"

# (integer: 1 .. {lines_max}; default 1)
#lines = 1
{keys}"""
RELEASED_KEYS = 'log table\nlog.level string: "info" or "warn"\nlog.lines integer: 1 .. 9\n'
NEW_KEY = "\n# (boolean; default false)\n#color = false\n"


def row(since="0.2.0", **members):
    texts = "".join(f'.{member} = "{text}",\n' for member, text in members.items())
    return f'{{.name = "new", .since = "{since}", {texts} .restricts_access = false}},'


@pytest.fixture
def check(tmp_path):
    def run(project="0.2.0", cursor=1, writes=1, readable_from="0.1.0", more="", rows="", new_format=False, keys="",
            level='"warn"', lines_max=9):
        for name, text in {
            formats.FEATURES: rows,
            formats.REFERENCE: REFERENCE.format(keys=keys, level=level, lines_max=lines_max),
            f"{formats.RECORDINGS}/releases.toml": "".join(f'[[release]]\nname = "r"\nversion = "0.{n}.0"\n' for n in (1, 2)),
            f"{formats.RECORDINGS}/r/keys.txt": RELEASED_KEYS,
        }.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        table = TABLE.format(readable_from=readable_from, cursor=cursor, added="other = 1" if new_format else "")
        if new_format:
            table = table.replace("[format]\n", '[format]\nother = { file = "store/x.cc", writes = "kOtherVersion" }\n')
            more = "constexpr char kOtherVersion = 1;\n"
        (tmp_path / "appliance/store").mkdir(parents=True, exist_ok=True)
        (tmp_path / "CMakeLists.txt").write_text(f"project(posthouse VERSION {project} LANGUAGES CXX)\n")
        (tmp_path / "appliance/disk_formats.toml").write_text(table)
        (tmp_path / "appliance/store/x.cc").write_text(
            f"constexpr uint8_t kVersion = {cursor};\nconstexpr char kMarkVersion = {writes};\n"
            f"constexpr char kMarkNewestVersion = 2;\n{more}")
        return "\n".join(formats.check(tmp_path, ["appliance/store/x.cc"]))

    return run


def test_a_format_can_be_read_one_version_before_it_is_written(check):
    assert check() == ""


def test_a_format_that_the_last_release_cannot_read_is_a_fault(check):
    assert "release 0.1.0 cannot read what this version writes: cursor" in check(cursor=2, readable_from="0.2.0")
    assert "release 0.1.0 cannot read what this version writes: mark" in check(writes=2, readable_from="0.2.0")


def test_a_format_is_written_one_version_after_the_one_that_reads_it(check):
    new_release = check(project="0.3.0", writes=2, readable_from="0.2.0")
    assert new_release.startswith("appliance/disk_formats.toml: the entry of this version must be")
    assert 'release."0.3.0"' in new_release and "cannot read" not in new_release and "readable_from" not in new_release


def test_an_update_may_not_skip_the_version_that_reads_the_format(check):
    assert 'readable_from must be "0.2.0"' in check(project="0.3.0", writes=2, readable_from="0.1.0")


def test_a_new_format_must_be_listed(check):
    assert "kOtherVersion is the version of a disk format" in check(more="inline constexpr uint32_t kOtherVersion = 1;\n")


def test_a_new_kind_of_record_needs_a_row(check):
    assert "release 0.1.0 cannot read what this version writes: other" in check(new_format=True)
    assert "cannot read" in check(new_format=True, rows=row("0.1.0", format="other"))
    assert check(new_format=True, rows=row(format="other")) == ""


def test_an_unreadable_version_of_a_format_needs_a_key_that_enables_it(check):
    assert "cannot read what this version writes: cursor" in check(cursor=2, rows=row(format="cursor"))
    assert check(cursor=2, keys=NEW_KEY, rows=row(format="cursor", key="log.color")) == ""


def test_a_data_level_may_enable_a_new_version_of_a_format(check):
    assert check(cursor=2, rows=row(format="cursor").replace("false", "false, .needs_level = true")) == ""


def test_a_new_key_needs_a_row(check):
    assert "release 0.1.0 lacks the key log.color" in check(keys=NEW_KEY)
    assert "release 0.1.0 lacks the key log.color" in check(keys=NEW_KEY, rows=row("0.1.0", key="log.color"))
    assert check(keys=NEW_KEY, rows=row(key="log.color")) == ""


def test_the_row_of_a_new_table_covers_its_keys(check):
    assert "lacks the key log.file " in check(keys="\n#[[log.file]]\n" + NEW_KEY, rows=row(key="log.file.color"))
    assert check(keys="\n#[[log.file]]\n" + NEW_KEY, rows=row(key="log.file")) == ""


def test_a_new_value_or_range_needs_a_row(check):
    assert 'lacks log.level = "trace"' in check(level='"warn" or "trace"')
    assert check(level='"warn" or "trace"', rows=row(key="log.level", value="trace")) == ""
    assert "lacks the key log.lines or its range" in check(lines_max=10)


def test_a_row_is_complete_and_names_what_exists(check):
    assert "there is no key log.colour" in check(rows=row(key="log.colour"))
    assert "there is no format other" in check(rows=row(format="other"))
    for incomplete in (row(), row("0.9.0", key="log.level"), '{.name = "new", .since = "0.2.0", .key = "log.level"}'):
        assert "needs a version" in check(rows=incomplete)


def test_the_tree_keeps_the_rule():
    names = [str(path.relative_to(TREE)) for path in (TREE / "appliance").rglob("*") if path.suffix in (".h", ".cc")]
    assert formats.check(TREE, names) == []
