"""eventually() and the pauses of tests/harness/waiting.py."""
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


def test_the_last_failure_fails_the_test(impatient):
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


def test_a_long_wait_polls_rarely_and_ends_at_most_a_tenth_late():
    waited, polls = 0, 0
    while waited < 60:
        pause = waiting.pause(None, waited, 0)
        assert waiting.STEP <= pause <= max(waiting.STEP, waited / 10)
        waited, polls = waited + pause, polls + 1
    assert polls < 300 and waiting.pause(0.01, waited, 0) == 0.01
