"""eventually() of tests/harness/waiting.py."""
import itertools

import pytest

from harness import waiting
from harness.waiting import eventually


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(waiting, "patience", lambda seconds: 0.1)


def test_all_assertions_must_pass_in_the_same_run():
    numbers = itertools.count(1)

    @eventually
    def found():
        number = next(numbers)
        assert number % 2 == 0
        assert {3: True, 6: True}[number]
        return number
    assert found == 6 and next(numbers) == 7


def test_the_last_failure_fails_the_test_and_is_no_missed_deadline(impatient):
    runs = []
    with pytest.raises(AssertionError) as failure:
        @eventually(seconds=1)
        def _():
            runs.append(None)
            assert not runs, f"run {len(runs)}"
    assert len(runs) > 1 and str(failure.value).splitlines()[0] == f"run {len(runs)}"
    assert failure.type is AssertionError and "not within" in failure.value.__notes__[0]


def test_another_error_fails_at_once():
    divisors = iter([0, 1])
    with pytest.raises(ZeroDivisionError):
        eventually(lambda: 1 / next(divisors))
