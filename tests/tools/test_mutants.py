"""The mutants of the cluster simulator still fit the sources."""
import pathlib
import sys

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools"))

import mutants  # noqa: E402


@pytest.mark.parametrize("name", mutants.load())
def test_mutant_changes_its_file_and_has_a_directed_test(name):
    mutant = mutants.load()[name]
    assert mutants.mutate(mutant) != (TREE / "appliance" / mutant["file"]).read_text()
    assert mutant.get("seed", 1) > 0
    test = f"({mutants.directed_test(mutant).replace('.', ', ')}) {{"
    assert any(test in path.read_text() for path in (TREE / "tests/sim").glob("cluster_*test.cc"))


@pytest.mark.parametrize("name", mutants.load("audit"))
def test_audit_mutant_changes_its_file_and_its_test_exists(name):
    assert "PH_SIM_MUTANT" in mutants.mutate(mutants.load("audit")[name])
    assert f"TEST({mutants.AUDIT_TEST.replace('.', ', ')})" in (TREE / "tests/sim/deployment_test.cc").read_text()


@pytest.mark.parametrize("kind, name", [(kind, name) for kind in ("ledger", "presence") for name in mutants.load(kind)])
def test_mutant_removes_its_text_and_its_test_exists(kind, name):
    mutant = mutants.load(kind)[name]
    assert mutant["old"] not in mutants.mutate(mutant)
    test = f"({mutant['test'].replace('.', ', ')}) {{"
    assert any(test in path.read_text() for path in (TREE / "tests/sim").glob("*_test.cc"))
