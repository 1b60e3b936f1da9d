"""Logs that others rotate by copying and emptying them, again and again, in every usual way: each line arrives once."""
import contextlib
import os
import subprocess
import threading
import time

import pytest
from harness import readers, writers
from harness.forms import cases
from harness.waiting import holds_for, patience, wait_until


def run(*arguments, **more):
    subprocess.run([str(part) for part in arguments], check=True, **more)


class Log:
    """A log with numbered lines, and its method of rotation. No line is written between copying and truncating, because
    such lines are always lost."""

    def __init__(self, folder, name, way, random):
        self.path, self.name, self.way, self.random = folder / f"{name}.log", name, way, random
        self.written = 0   # lines
        self.copied = 0  # of those, the lines in the previous copy
        self.turns = 0
        self.path.touch()

    @property
    def needed(self):
        """The lines below this number must have been delivered before the next rotation takes their last place away."""
        return {"chain": 0, "dateext": 0, "copychain": 0, "compressed": self.written}.get(self.way, self.copied)

    def first_heads(self, count):
        return [b"%s %06d" % (self.name.encode(), n) for n in range(count)]

    def heads_of(self, lines):
        return [one[:len(self.name) + 7] for one in lines]

    def awaited(self, got):
        """Returns the needed lines that have not arrived. A count does not tell, because new lines can overtake a copy."""
        return sorted(set(self.first_heads(self.needed)) - set(self.heads_of(got)))

    def write(self):
        count = self.random.choice([1, 3, 40, 700])
        writers.append(self.path, b"".join(b"%s %06d %s\n" % (self.name.encode(), n, b"x" * self.random.randrange(80))
                                           for n in range(self.written, self.written + count)))
        self.written += count

    def rotate(self):
        copy = self.path.with_name(self.path.name + ".1")
        getattr(self, self.way)(copy)
        run("truncate", "-s", "0", self.path)
        if self.way == "compressed":
            run("gzip", "-f", copy)
        self.copied = self.written
        self.turns += 1

    def cp(self, copy):
        run("cp", self.path, copy)

    compressed = cp

    def cat(self, copy):
        with open(copy, "wb") as out:
            run("cat", self.path, stdout=out)

    def slowly(self, copy):
        """The copier is stopped in the middle."""
        data = self.path.read_bytes()
        cut = self.random.randrange(len(data) + 1)
        with open(copy, "wb", buffering=0) as out:
            time.sleep(self.random.choice([0, 0.05]))
            out.write(data[:cut])
            time.sleep(self.random.choice([0, 0.05, 0.05, 2.5]))
            out.write(data[cut:])

    def install(self, copy):
        run("install", "-m", "644", self.path, copy)

    def rsync(self, copy):
        part = copy.with_name(f".{copy.name}.Xy12Ab")
        run("cp", self.path, part)
        run("mv", "-f", part, copy)

    def chain(self, copy):
        """logrotate with copytruncate: older copies are renamed up first."""
        for n in range(self.turns, 0, -1):
            older = self.path.with_name(f"{self.path.name}.{n}")
            if older.exists():
                os.rename(older, self.path.with_name(f"{self.path.name}.{n + 1}"))
        run("cp", self.path, copy)

    def copychain(self, copy):
        for n in range(self.turns, 0, -1):
            older = self.path.with_name(f"{self.path.name}.{n}")
            if older.exists():
                run("cp", older, self.path.with_name(f"{self.path.name}.{n + 1}"))
        run("cp", self.path, copy)

    def dateext(self, copy):
        run("cp", self.path, self.path.with_name(f"{self.path.name}-20240131-{1_700_000_000 + self.turns}"))


def check(log, got, finished):
    want, heads = log.first_heads(log.written), log.heads_of(got)
    known = set(heads)
    assert len(known) == len(heads), (log.way, "twice", sorted({one for one in heads if heads.count(one) > 1})[:3], log.turns)
    assert known <= set(want), (log.way, "foreign", sorted(known - set(want))[:3])
    assert not finished or known == set(want), (log.way, "lost", sorted(set(want) - known)[:3], log.turns)


WAYS = ("cp", "cat", "slowly", "install", "rsync", "chain", "dateext", "compressed")


@contextlib.contextmanager
def killed_again_and_again(edge, random):
    over, errors = threading.Event(), []

    def kill():
        try:
            while not over.wait(random.uniform(0.2, patience(1.5))):  # some lives must be long enough to deliver lines
                edge.kill(mid_flight=True)
                over.wait(random.choice([0, 0.3]))
                edge.start()
        except BaseException as error:  # reported to the test
            errors.append(error)

    killer = threading.Thread(target=kill, daemon=True)
    killer.start()
    try:
        yield
    finally:
        over.set()
        killer.join(patience(30))
        assert not errors and not killer.is_alive(), errors


@pytest.mark.parametrize("end", cases(["none", "stop", "kill", "freeze", "killed at any time"],
                                      short=["stop", "killed at any time"]))
def test_copies_over_copies_are_delivered_once(net, rng, end, full):
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail", "rescan_interval": "2s"})
    logs = [Log(edge.source_dir, way, way, rng) for way in WAYS]
    net.start()

    def received(log):
        return readers.lines_so_far(far.events_dir, log.name)

    turns = 60 if full else 24
    anytime = killed_again_and_again(edge, rng.__class__(rng.randrange(1 << 32))) if end == "killed at any time" else None
    with anytime or contextlib.nullcontext():
        rotate_all(edge, logs, received, end, turns, rng)
    for log in logs:
        wait_until(lambda log=log: len(received(log)) >= log.written, 60, lambda log=log: str(
            (log.way, len(received(log)), log.written)) + edge.log()[-1500:])
        check(log, received(log), True)
    holds_for(lambda: all(len(received(log)) == log.written for log in logs), 5)
    assert sum(log.turns for log in logs) > turns
    assert set(path.name for path in far.events_dir.iterdir()) == set(WAYS)
    if end in ("none", "stop", "freeze"):
        assert edge.route("all")["dropped_bytes"] == 0
    edge.balanced()
    net.stop()


def rotate_all(edge, logs, received, end, turns, rng):
    for turn in range(turns):
        rng.shuffle(logs)
        away = end in ("stop", "kill", "freeze") and turn % 4 == 3
        if away and end == "freeze":
            edge.freeze(mid_flight=True)
        elif away:
            getattr(edge, end)()
        for log in logs:
            if rng.random() < 0.8:
                log.write()
            for _ in range(rng.choice([0, 1, 1, 2])):
                # Lines that the rotation removes must have been readable before: otherwise the loss is its fault.
                if log.awaited(received(log)):
                    if away:
                        break
                    wait_until(lambda log=log: not log.awaited(received(log)), 30, lambda log=log: str(
                        (log.awaited(received(log))[:3], log.needed)) + edge.log()[-1500:])
                log.rotate()
                if rng.random() < 0.5:
                    log.write()
        if away and end == "freeze":
            edge.thaw()
        elif away:
            edge.start()
        time.sleep(rng.choice([0, 0, 0.02, 0.2]))
        for log in logs:
            check(log, received(log), False)


def test_a_chain_of_copies_is_delivered_once(net, rng):
    """`cp .1 .2; cp log .1; truncate log`: every older copy is copied again."""
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail", "rescan_interval": "2s"})
    log = Log(edge.source_dir, "copychain", "copychain", rng)
    net.start()
    for _ in range(6):
        log.write()
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, log.name)) >= log.written, 30)
        check(log, readers.lines_so_far(far.events_dir, log.name), True)
        log.rotate()
        time.sleep(rng.choice([0, 0.1, 2.5]))
    time.sleep(6)
    check(log, readers.lines_so_far(far.events_dir, log.name), True)
    net.stop()


@pytest.mark.parametrize("longer", [False, True])
def test_what_was_delivered_is_not_dropped_when_its_file_is_written_anew(net, longer):
    """While the agent is frozen: the next look sees a file that shrank, or one that seems to have grown."""
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail", "rescan_interval": "2s"})
    log = edge.source_dir / "app.log"
    writers.append_lines(log, "a", 0, 100)
    net.start()
    for turn in range(3):
        net.wait_drained(flush=False)
        edge.freeze(mid_flight=True)
        os.truncate(log, 0)
        writers.append_lines(log, "bcd"[turn], 0, 100 + (50 if longer else -50) * (turn + 1) // (1 if longer else 2))
        edge.thaw()
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "app")) == writers.appended[log], 30)
    assert edge.route("all")["dropped_bytes"] == edge.status()["agent"]["dropped_bytes"] == 0  # once
    net.stop()


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_what_arrived_before_the_agent_ended_is_not_dropped_with_its_file(net, end):
    """The receiver stops between writing lines and acknowledging them, and the file is emptied while the agent is down."""
    far = net.receiver("far")
    edge = net.edge("edge", [far], agent={"mode": "tail", "rescan_interval": "2s"})
    log = edge.source_dir / "app.log"
    net.start()
    for turn in range(5):
        writers.append_lines(log, "abcde"[turn], 0, 100)
        wait_until(lambda: len(readers.lines_so_far(far.events_dir, "app")) == writers.appended[log], 30)
        far.freeze(mid_flight=True)
        getattr(edge, end)()
        os.truncate(log, 0)
        far.thaw()
        edge.start()
    writers.append_lines(log, "last", 0, 1)
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "app")) == writers.appended[log], 30)
    wait_until(lambda: edge.route("all")["queued_bytes"] == 0, 30)
    assert edge.route("all")["dropped_bytes"] == edge.status()["agent"]["dropped_bytes"] == 0  # once
    net.stop()
