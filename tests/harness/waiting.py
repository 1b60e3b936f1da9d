"""Waits until a condition is true, instead of sleeping. Timeouts are for an idle machine, and grow with its load, so
that a test does not fail because of other processes."""
import functools
import os
import resource
import time

STEP = 0.02
LEAST = 10  # no wait for a condition fails before


def patience(seconds):
    """So long on this machine as it is now."""
    return seconds * max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1))


def cpu_seconds():
    """Returns the CPU time of this thread and of the programs that have ended."""
    return time.thread_time() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def wait_until(condition, seconds=20, what=None, step=STEP, failure=AssertionError):
    """The first true value of condition(), asked again and again; fails with `what` (text or a function that makes it)."""
    begun = time.monotonic()
    while True:
        late = time.monotonic() - begun > patience(max(seconds, LEAST))
        spent = cpu_seconds()
        value = condition()
        if value:
            return value
        if late:  # asked once more after the time was over
            text = what() if callable(what) else what
            raise failure(f"not within {patience(max(seconds, LEAST)):.0f} s: {text or condition}")
        # A condition that starts a program or reads large files must leave the CPU to the nodes.
        time.sleep(max(step, min(10 * (cpu_seconds() - spent), 5 * step)))


def eventually(block=None, *, seconds=20, step=STEP):
    """Runs a block of assertions until all of them pass in one run, and returns its result. At the timeout, the last failure
    fails the test. A missing key or index counts as a failed assertion. As a decorator, it runs the block at once:

        @eventually
        def _():
            assert edge.total("delivered") == 100
            assert "gap" in alarms(far)["events_missing"]

    A node reaches related facts one after the other, so a wait for one of them says nothing about the next. The block
    must only read. Keep what must never happen out of it: a wrong state that passes by would go unnoticed."""
    if block is None:
        return functools.partial(eventually, seconds=seconds, step=step)
    result = failure = None

    def passes():
        nonlocal result, failure
        try:
            result = block()
        except (AssertionError, LookupError) as error:
            failure = error
            return False
        return True

    def last_failure(text):
        failure.add_note(text)
        return failure
    wait_until(passes, seconds, "the assertions pass", step, last_failure)
    return result


def check_deadline(begun, seconds, what="the step"):
    """Fails if more than `seconds` have passed since the monotonic time `begun`. Compare the data separately."""
    if (took := time.monotonic() - begun) >= patience(seconds):
        raise AssertionError(f"{took:.1f} s instead of {patience(seconds):.1f} s: {what}")


def holds_for(condition, seconds, what=None):
    """condition() stays true that long."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        if not condition():
            raise AssertionError(f"did not stay so for {seconds} s: {what or condition}")
        time.sleep(STEP)
