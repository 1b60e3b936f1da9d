"""A receiver drops an event with a known id for good only if a sample confirms that it is a copy. Default settings.

No test can restore the memory of a process, so a hand-made origin sends both of its histories, each to another relay."""
import pytest
from harness import link, readers
from harness.waiting import holds_for, wait_until


def text(word, first, count):
    return b"".join(b"%s %04d\n" % (word, number) for number in range(first, first + count))


BACKLOG, FORGOTTEN = text(b"old", 0, 100), text(b"was", 100, 100)


class Origin:
    def __init__(self, relay, node=None):
        self.peer = link.Peer.resumed(int(relay.link.rsplit(":", 1)[1]), node)
        self.position = 0

    def send(self, lines):
        self.peer.send_events(link.events("log", lines, self.position, self.peer.node))
        self.peer.wait_for(link.ACK)
        self.position += len(lines)


@pytest.fixture
def paths(net):
    """Returns a datacenter that has the backlog and the later lines as one block, its other relay, and the origin there."""
    dc = net.receiver("dc").start()
    first, second = (net.relay(name, [dc]).start() for name in ("first", "second"))
    earlier = Origin(first)
    earlier.send(BACKLOG + FORGOTTEN)
    expect(dc, BACKLOG + FORGOTTEN)
    later = Origin(second, earlier.peer.node)
    yield dc, second, later
    earlier.peer.close()
    later.peer.close()


def expect(dc, lines, seconds=30):
    wait_until(lambda: set(readers.lines_so_far(dc.events_dir, "log")) == set(lines.splitlines()), seconds, dc.status)


def spare_records(node):
    return sum(row["spare_records"] for row in node.status()["spool"])


@pytest.mark.parametrize("then", ["further lines", "silence"])
def test_new_lines_behind_a_backlog_arrive_through_another_relay(paths, then):
    dc, relay, origin = paths
    new = text(b"new", 100, 10)
    origin.send(BACKLOG + new)
    wait_until(lambda: relay.total("delivered") == 110, 30, relay.status)
    dc.restart()
    if then == "further lines":
        origin.send(further := text(b"new", 110, 100))
        new += further
    expect(dc, BACKLOG + FORGOTTEN + new, 200)
    assert relay.total("maybe_duplicate") == 110, "the backlog arrives twice"
    wait_until(lambda: spare_records(relay) == 0, 30, relay.status)


def test_a_second_copy_that_is_cut_elsewhere_is_stored_once(paths):
    dc, relay, origin = paths
    origin.send(BACKLOG + text(b"was", 100, 10))
    wait_until(lambda: spare_records(relay) == 1, 30, relay.status)
    dc.restart()
    holds_for(lambda: spare_records(relay) == 1, 5)
    origin.send(text(b"was", 110, 90))
    wait_until(lambda: relay.total("delivered") == 200 and spare_records(relay) == 0, 30, relay.status)
    assert readers.lines(dc.events_dir, "log") == (BACKLOG + FORGOTTEN).splitlines()
    assert relay.total("maybe_duplicate") == 0
