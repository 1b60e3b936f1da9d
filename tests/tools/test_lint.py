"""Each lint rule finds a small tree that breaks it and accepts one that does not."""
import pathlib
import shutil
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/lint"))

import classes  # noqa: E402
import documents  # noqa: E402
import floors  # noqa: E402
import language  # noqa: E402
import text  # noqa: E402


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "appliance").mkdir()
    shutil.copy(TREE / "appliance/floors.toml", tmp_path / "appliance")

    def write(**files):
        for name, content in files.items():
            path = tmp_path / "appliance" / name.replace("__", "/").replace("_h", ".h").replace("_cc", ".cc")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
        names = [str(p.relative_to(tmp_path)) for p in tmp_path.rglob("*") if p.suffix in (".h", ".cc")]
        return floors.check(tmp_path, sorted(names))

    return write


H = "// What it is.\n#pragma once\n"


@pytest.mark.parametrize("source, why", [
    ('#include "base/x.h"\n', None),
    ('#include "core/one/y.h"\n', None),
    ('// #include "service/a/z.h"\n', None),
    ('#include "core/two/x.h"\n', "another room of its own floor"),
    ('#include "service/a/x.h"\n', "a floor above"),
    ('#include "core/none.h"\n', "not a file"),
    ("#include <boost/asio.hpp>\n", "only in io"),
    ("#include <boost/asio/ip/tcp.hpp>\n", "only in io"),
    ("#include <mbedtls/ssl.h>\n", "only in io"),
    ("#include <leveldb/db.h>\n", "only in io"),
    ("#include <sys/inotify.h>\n", "only in io"),
    ("#include <fcntl.h>\n", "only in io"),
    ("#include <boost/json.hpp>\n", "service/admin"),
    ("#include <thread>\n", "no thread"),
    ("int64_t n = std::chrono::steady_clock::now().count();\n", "reads a clock"),
    ("auto t = time(nullptr);\n", "reads a clock"),
    ('auto t = "time(nullptr)";  // system_clock::now\n', None),
])
def test_a_core(tree, source, why):
    found = tree(base__x_h=H, core__one__y_h=H, core__two__x_h=H, service__a__x_h=H, core__one__z_cc=source)
    if why is None:
        assert found == []
    else:
        assert len(found) == 1 and why in found[0], found


def test_exceptions_hold(tree):
    assert tree(store__commit__c_h=H, store__spool__s_h=H + '#include "store/commit/c.h"\n',
                io__t_cc='#include <boost/asio.hpp>\n#include <fcntl.h>\nauto t = std::chrono::steady_clock::now();\n',
                service__admin__j_cc="#include <boost/json.hpp>\n",
                main_cc='#include "io/t.h"\n#include <CLI/CLI.hpp>\n', io__t_h=H) == [
        'appliance/io/t.cc:1: its own header "io/t.h" comes first']


@pytest.mark.parametrize("here, there, faults", [
    ("core/settings", "core/session", 0), ("core/session", "core/settings", 1), ("service/fleet", "service/admin", 0),
    ("service/fleet", "service/tally", 1), ("service/http", "service/events", 1), ("core/settings", "store/commit", 1),
    ("store/spool", "store/tally", 0), ("store/tally", "store/spool", 1),
])
def test_a_room_includes_only_lower_layers_and_its_exceptions(tree, here, there, faults):
    assert len(tree(**{f"{here}/a.h": H + f'#include "{there}/b.h"\n', f"{there}/b.h": H})) == faults


def test_the_other_way_round_is_no_exception(tree):
    assert len(tree(store__commit__c_h=H + '#include "store/spool/s.h"\n', store__spool__s_h=H)) == 1


@pytest.mark.parametrize("name, content, faults", [
    ("appliance/core/x/plan.h", H, 0),
    ("appliance/core/x/utils.h", H, 1),
    ("appliance/core/common/plan.h", H, 1),
    ("appliance/core/x/queue_manager.cc", "", 1),
    ("appliance/core/x/commonly.cc", "", 0),
    ("appliance/core/x/Plan.cc", "", 1),
    ("appliance/core/x/plan.h", "#pragma once\n", 1),
    ("appliance/core/x/plan.h", "// What.\n", 1),
    ("README.md", "see /" + "work/x\n", 1),
])
def test_names_and_text(tmp_path, name, content, faults):
    path = tmp_path / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content)
    assert len(text.check(tmp_path, [name])) == faults


def test_lengths_of_functions(tmp_path):
    (tmp_path / "a.cc").write_text("namespace ph {\nvoid short_one() {\n}\nvoid f(int a) {\n" + "  g();\n" * 80 + "}\n}\n")
    assert text.lengths(tmp_path, ["a.cc"]) == ["a.cc:4: a function of 82 lines (aim: under 70)"]


PLAIN = "The loop writes the queue of each connection at the end of an iteration. " * 15


@pytest.mark.parametrize("name, source", [
    ("a.cc", 'auto text = "who // knows";  // {}\n'),
    ("a.h", "/* {} */\n"),
    ("a.py", '"""{}"""\nsay = "what"  # short\n'),
    ("a.sh", "# {}\necho what\n"),
    ("a.md", "{} `what`\n```\nwho\n```\n"),
])
def test_vague_words(tmp_path, name, source):
    def faults(text, changed):
        (tmp_path / name).write_text(source.replace("{}", text))
        return language.check(tmp_path, [name], changed)[1]

    assert faults(PLAIN, {name}) == []
    assert len(faults(PLAIN + "Nobody knows what.", {name})) == 1
    assert faults(PLAIN + "Nobody knows.", {name}) == [], "tolerated"
    assert faults(PLAIN + "Nobody knows what.", set()) == []
    assert faults("Nobody knows.", {name}) == [], "too short for a density"


def test_density_of_rooms(tmp_path):
    for room, text in ("base", PLAIN), ("core/link", "The sender knows."):
        path = tmp_path / "appliance" / room / "a.h"
        path.parent.mkdir(parents=True)
        path.write_text(f"// {text}\n")
    notes, _ = language.check(tmp_path, ["appliance/base/a.h", "appliance/core/link/a.h"], set())
    assert notes == ["4.7 vague words per 1,000 in comments and documents; above 3: core/link 333"]


def test_documents_exist(tmp_path):
    for name, content in (("appliance/core/docs/plan.md", ""), ("appliance/core/a.h", "// docs/plan.md, plan.md\n"),
                          ("README.md", "[plan](appliance/core/docs/plan.md) https://host.example/none.md\n"),
                          ("appliance/b.cc", "\n// none.md\n")):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
    names = [str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*.*") if path.is_file()]
    assert documents.missing_documents(tmp_path, names) == [
        "appliance/b.cc:2: names none.md, which is not in the repository"]


def test_subjects_name_each_room(tmp_path):
    for room in ("core/door", "service/door"):
        (tmp_path / "appliance" / room).mkdir(parents=True)

    def faults(folders):
        (tmp_path / "ARCHITECTURE.md").write_text(f"| subject | folders |\n| --- | --- |\n| doors | {folders} |\n\n`service/door`\n")
        return documents.wrong_subjects(tmp_path, ["appliance/core/door/a.cc", "appliance/service/door/a.cc", "appliance/cli/a.cc"])

    assert faults("`core/door` `service/door`") == []
    assert faults("`core/door` `core/bell`") == ["ARCHITECTURE.md:1: no subject has the room service/door",
                                                 "ARCHITECTURE.md:1: a subject names core/bell, which is no folder"]


def test_routes_name_functions_that_exist(tmp_path):
    (tmp_path / "a.cc").write_text("namespace ph {\nclass Door { void open() {} };\nvoid Door::close() {}\nvoid ring() {}\n}\n")
    table = "| step | function | file |\n| --- | --- | --- |\n| 1 | {} | [a.cc](a.cc) |\n"
    tags = classes.Tags(tmp_path, ["a.cc"])

    def faults(functions):
        (tmp_path / "ARCHITECTURE.md").write_text(table.replace("{}", functions))
        return documents.missing_functions(tmp_path, documents.ROUTES, tags)

    assert faults("`Door::open`, `Door::close`, `ring`") == []
    assert faults("`Door::lock`") == ["ARCHITECTURE.md:3: a.cc does not define Door::lock"]
    assert len(faults("open the door")) == 1
    (tmp_path / "ARCHITECTURE.md").write_text("no table\n")
    assert len(documents.missing_functions(tmp_path, documents.ROUTES, tags)) == 1


def test_inherited_members_count(tmp_path):
    def lines(pattern, count):
        return "".join(pattern.format(i) for i in range(count))

    (tmp_path / "a.h").write_text(
        "namespace ph::low {\nstruct Root {\n" + lines("int r{};\n", 10) + "};\n"
        "template <class A, class B> struct Middle : Root {\n" + lines("int m{};\n", 10) + "};\n"
        "class Mixin {\npublic:\nMixin();\nstatic void make();\n" + lines("void f{}();\n", 30) + "private:\nvoid own();\n};\n"
        "struct Port {\n" + lines("virtual void v{}() {{}}\n", 30) + "};\n}\n"
        "namespace ph::high {\nstruct Root {};\n"
        "struct Data : private low::Middle<int, Root>, std::exception {\n" + lines("int d{};\n", 6) + "};\n"
        "struct Code final : public low::Mixin {\n" + lines("void g{}();\n", 11) + "};\n"
        "struct Adapter : low::Port, Root {\n" + lines("void v{}() override;\n", 20) + lines("int a{};\n", 25) +
        lines("void h{}();\n", 20) + "};\n}\n")
    (tmp_path / "appliance").mkdir()
    (tmp_path / classes.RECORD).write_text("")
    faults = classes.check(tmp_path, classes.Tags(tmp_path, ["a.h"]))
    assert sorted(fault.split(": ")[1] for fault in faults) == [
        "high::Code has 41 functions and 0 data members; at most 40 and 25",
        "high::Data has 0 functions and 26 data members; at most 40 and 25"]


def test_large_classes(tmp_path):
    body = "{{\n{}}};\n"
    members = "".join(f"  int m{i}_;\n" for i in range(26))
    functions = "".join(f"  void f{i}(int a{('', ' = 1', ' = {}', ' = g(1, 2)')[i % 4]});\n" for i in range(41))
    (tmp_path / "a.h").write_text("class Members " + body.format(members) + "class Functions " + body.format(functions) +
                                  "class Small {\n  void f(int a);\n  int m_;\n};\n" +
                                  "// Large class: one member per key.\nstruct Options " + body.format(members))
    # Definitions do not count again.
    (tmp_path / "a.cc").write_text("".join(f"void Functions::f{i}(int b) {{}}\n" for i in range(41)))
    (tmp_path / "appliance").mkdir()

    def faults(record):
        (tmp_path / classes.RECORD).write_text(record)
        return classes.check(tmp_path, classes.Tags(tmp_path, ["a.h", "a.cc"]))

    assert sorted(faults("")) == ["a.h:1: Members has 0 functions and 26 data members; at most 40 and 25: split it",
                                  "a.h:29: Functions has 41 functions and 0 data members; at most 40 and 25: split it",
                                  "a.h:77: Options has 0 functions and 26 data members; at most 40 and 25: split it"]
    record = "Members = { members = 26 }\nOptions = { members = 26 }\n"
    assert faults(record + "Functions = { functions = 41 }") == []
    assert "lower its entry" in faults(record + "Functions = { functions = 42 }")[0]
    assert "Small is no large class" in faults(record + "Functions = { functions = 41 }\nSmall = { members = 26 }")[0]
